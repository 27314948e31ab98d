//! The `body` of a record: an event's fields as a JSON object, with names in camel case.
//!
//! - Choice: fields are read and written one by one, with code for each type of field.
//! - Reason: serde's derived code for every event took two thirds of this crate's build time.

use serde::de::{DeserializeOwned, Deserializer, Error as _, MapAccess, Visitor};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Error, Result};
use std::borrow::Cow;
use std::fmt;

/// Returns the bytes of a field's name in JSON, given its name in Rust.
fn camel_case(name: &str) -> impl Iterator<Item = u8> {
    let mut follows_underscore = false;
    name.bytes().filter_map(move |byte| {
        let starts_word = follows_underscore;
        follows_underscore = byte == b'_';
        match byte {
            b'_' => None,
            _ if starts_word => Some(byte.to_ascii_uppercase()),
            _ => Some(byte),
        }
    })
}

fn quoted(name: &str) -> String {
    format!("`{}`", camel_case(name).map(char::from).collect::<String>())
}

/// A field's value.
pub(crate) trait Value {
    fn write(&self, out: &mut Vec<u8>) -> Result<()>;
}

impl<T: Serialize> Value for T {
    fn write(&self, out: &mut Vec<u8>) -> Result<()> {
        serde_json::to_writer(out, self)
    }
}

/// Appends an object with these fields to `out`.
#[inline(never)]
pub(crate) fn write(out: &mut Vec<u8>, fields: &[(&str, &dyn Value)]) -> Result<()> {
    out.push(b'{');
    for (index, (name, value)) in fields.iter().enumerate() {
        out.extend_from_slice(if index == 0 { b"\"" } else { b",\"" });
        out.extend(camel_case(name));
        out.extend_from_slice(b"\":");
        value.write(out)?;
    }
    out.push(b'}');
    Ok(())
}

/// The fields of an object, not parsed yet.
pub(crate) struct Fields<'a>(Vec<(Key<'a>, &'a RawValue)>);

impl<'de: 'a, 'a> Deserialize<'de> for Fields<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        deserializer.deserialize_any(FieldsVisitor)
    }
}

impl<'a> Fields<'a> {
    /// Parses a field. A missing field counts as `null`, which only optional fields accept.
    #[inline(never)]
    pub(crate) fn get<T: DeserializeOwned>(&mut self, name: &str) -> Result<T> {
        match self.take(name) {
            Some(json) => serde_json::from_str(json).or_else(|error| {
                let empty = if json == "null" { empty_collection() } else { None };
                empty.ok_or_else(|| invalid_field(name, &error))
            }),
            None => serde_json::from_str("null").map_err(|_| missing_field(name)),
        }
    }

    /// Removes a field, so that the next one is usually the first that is compared.
    fn take(&mut self, name: &str) -> Option<&'a str> {
        let index = self.0.iter().position(|(Key(key), _)| camel_case(name).eq(key.bytes()))?;
        let (_, value) = self.0.remove(index);
        Some(value.get())
    }
}

/// Returns the empty list or map, if `T` is one. Go writes them as `null`.
#[cold]
fn empty_collection<T: DeserializeOwned>() -> Option<T> {
    serde_json::from_str("[]").or_else(|_| serde_json::from_str("{}")).ok()
}

#[cold]
fn invalid_field(name: &str, cause: &Error) -> Error {
    Error::custom(format!("invalid field {}: {cause}", quoted(name)))
}

#[cold]
fn missing_field(name: &str) -> Error {
    Error::custom(format!("missing field {}", quoted(name)))
}

#[derive(Deserialize)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

/// The most fields that an event has.
const MAX_FIELDS: usize = 6;

struct FieldsVisitor;

impl<'a> Visitor<'a> for FieldsVisitor {
    type Value = Fields<'a>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object with the fields of an event")
    }

    fn visit_unit<E>(self) -> std::result::Result<Fields<'a>, E> {
        Ok(Fields(Vec::new()))
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> std::result::Result<Fields<'a>, A::Error> {
        let mut fields: Vec<(Key<'a>, _)> = Vec::with_capacity(MAX_FIELDS);
        while let Some(Key(key)) = map.next_key()? {
            // Only the first few are compared, so that a huge object takes linear time.
            if fields.iter().take(MAX_FIELDS).any(|(Key(other), _)| *other == key) {
                return Err(A::Error::custom(format!("duplicate field `{key}`")));
            }
            fields.push((Key(key), map.next_value()?));
        }
        Ok(Fields(fields))
    }
}
