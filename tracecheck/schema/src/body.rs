//! The `body` of a record: an event's fields as a JSON object, with names in camel case.
//!
//! - Choice: fields are read and written one by one, with code for each type of field.
//! - Reason: serde's derived code for every event took two thirds of this crate's build time.

use serde::de::{DeserializeOwned, Deserializer, Error as _, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Error, Result};
use std::borrow::Cow;
use std::fmt;

/// Returns the bytes of a field's name in JSON, given its name in Rust.
fn camel_case(name: &str) -> impl Iterator<Item = u8> {
    let mut starts_word = false;
    name.bytes().filter_map(move |byte| {
        let is_capital = std::mem::replace(&mut starts_word, byte == b'_');
        (!starts_word).then(|| if is_capital { byte.to_ascii_uppercase() } else { byte })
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
pub(crate) struct Fields<'a>(Vec<(&'static str, &'a RawValue)>);

impl<'a> Fields<'a> {
    /// Splits an object into its fields, and skips those that are not among `names`.
    #[inline(never)]
    pub(crate) fn split(body: &'a str, names: &'static [&'static str]) -> Result<Fields<'a>> {
        serde_json::Deserializer::from_str(body).deserialize_map(FieldsVisitor(names))
    }

    /// Parses a field. A missing field counts as `null`, which only optional fields accept.
    #[inline(never)]
    pub(crate) fn get<T: DeserializeOwned>(&self, name: &str) -> Result<T> {
        let value = self.0.iter().find(|(other, _)| *other == name).map(|(_, value)| value.get());
        serde_json::from_str(value.unwrap_or("null"))
            .map_err(|error| field_error(name, value.and(Some(error))))
    }
}

#[cold]
fn field_error(name: &str, cause: Option<Error>) -> Error {
    Error::custom(match cause {
        Some(cause) => format!("invalid field {}: {cause}", quoted(name)),
        None => format!("missing field {}", quoted(name)),
    })
}

#[derive(Deserialize)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

struct FieldsVisitor(&'static [&'static str]);

impl<'a> Visitor<'a> for FieldsVisitor {
    type Value = Fields<'a>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object with the fields of an event")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> std::result::Result<Fields<'a>, A::Error> {
        let mut fields = Vec::with_capacity(self.0.len());
        while let Some(Key(key)) = map.next_key()? {
            let Some(&name) = self.0.iter().find(|name| camel_case(name).eq(key.bytes())) else {
                map.next_value::<IgnoredAny>()?;
                continue;
            };
            if fields.iter().any(|(other, _)| *other == name) {
                return Err(A::Error::custom(format!("duplicate field `{key}`")));
            }
            fields.push((name, map.next_value()?));
        }
        Ok(Fields(fields))
    }
}
