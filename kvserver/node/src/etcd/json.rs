//! The JSON encoding of messages, compatible with etcd's gateway: 64-bit numbers are strings, bytes
//! are base64, and zero or empty fields are omitted.

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use std::fmt::Display;
use std::marker::PhantomData;
use std::str::FromStr;

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// 64-bit numbers. They are written as strings, because some programs cannot represent them as
/// numbers. Both forms are accepted.
pub(crate) mod number {
    use super::*;

    pub(crate) fn serialize<T: Display, S: Serializer>(
        value: &T,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_str(value)
    }

    pub(crate) fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
    where
        T: FromStr,
        D: Deserializer<'de>,
    {
        let value = Value::deserialize(deserializer)?;
        let mut text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        // Accept `60.0` and `6e1`, but no number that may have been rounded: Lua keeps 14 digits.
        if text.contains(['.', 'e', 'E'])
            && let Ok(number @ -1e14..1e14) = text.parse::<f64>()
        {
            text = number.to_string();
        }
        text.parse().map_err(|_| {
            D::Error::custom(format!("invalid number {value}; expected a 64-bit integer"))
        })
    }
}

/// Bytes as base64.
pub(crate) mod base64 {
    use super::*;
    use ::base64::Engine;
    use ::base64::alphabet::{STANDARD, URL_SAFE};
    use ::base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
    use bytes::Bytes;

    const LENIENT_BASE64: GeneralPurposeConfig = GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true);

    pub(crate) fn encode(bytes: &[u8]) -> String {
        ::base64::engine::general_purpose::STANDARD.encode(bytes)
    }

    /// Accepts either base64 alphabet, with or without padding and line breaks.
    pub(super) fn decode<E: Error>(text: &str) -> Result<Bytes, E> {
        let alphabet = if text.contains(['-', '_']) { URL_SAFE } else { STANDARD };
        let engine = GeneralPurpose::new(&alphabet, LENIENT_BASE64);
        let result = engine.decode(text).or_else(|_| engine.decode(text.replace(['\r', '\n'], "")));
        result
            .map(Bytes::from)
            .map_err(|error| E::custom(format!("invalid base64 `{text}`: {error}")))
    }

    pub(crate) fn serialize<S: Serializer>(
        bytes: &Bytes,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&encode(bytes))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Bytes, D::Error> {
        decode(&String::deserialize(deserializer)?)
    }
}

/// Lists of byte strings as base64.
pub(crate) mod base64_list {
    use super::*;
    use bytes::Bytes;

    pub(crate) fn serialize<S: Serializer>(
        values: &[Bytes],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(values.iter().map(|bytes| base64::encode(bytes)))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<Bytes>, D::Error> {
        Vec::<String>::deserialize(deserializer)?.iter().map(|text| base64::decode(text)).collect()
    }
}

/// The names of an enumeration's values.
pub(crate) trait ValueNames {
    /// The names, starting with the value 0.
    const NAMES: &'static [&'static str];
}

/// An enumeration that is serialized by name. Both names and numbers are accepted as input.
pub(crate) struct EnumByName<W>(PhantomData<W>);

impl<W: ValueNames> EnumByName<W> {
    fn to_name(value: i32) -> Value {
        let name = usize::try_from(value).ok().and_then(|value| W::NAMES.get(value));
        name.map_or_else(|| value.into(), |name| (*name).into())
    }

    fn to_number<E: Error>(value: &Value) -> Result<i32, E> {
        let index_of_name =
            |name: &str| W::NAMES.iter().position(|known| *known == name).map(|index| index as i32);
        let number = match value {
            Value::String(name) => index_of_name(name),
            value => value.as_i64().and_then(|value| i32::try_from(value).ok()),
        };
        number.ok_or_else(|| {
            E::custom(format!("invalid value {value}; expected one of {}", W::NAMES.join(", ")))
        })
    }

    pub(crate) fn serialize<S: Serializer>(value: &i32, serializer: S) -> Result<S::Ok, S::Error> {
        Self::to_name(*value).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i32, D::Error> {
        Self::to_number(&Value::deserialize(deserializer)?)
    }
}

/// A list of enumeration values.
pub(crate) struct EnumListByName<W>(PhantomData<W>);

impl<W: ValueNames> EnumListByName<W> {
    pub(crate) fn serialize<S: Serializer>(
        values: &[i32],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(values.iter().map(|value| EnumByName::<W>::to_name(*value)))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<i32>, D::Error> {
        Vec::<Value>::deserialize(deserializer)?.iter().map(EnumByName::<W>::to_number).collect()
    }
}

/// Fields whose protobuf names contain capital letters.
const MIXED_CASE_FIELDS: &[&str] =
    &["permType", "hashedPassword", "peerURLs", "isLearner", "memberID", "targetID", "grantedTTL"];

/// Decodes a message. Field names may be in either style (`range_end` or `rangeEnd`), and null is
/// treated as a missing field.
pub(crate) fn read<T: DeserializeOwned>(value: Value) -> Result<T, serde_json::Error> {
    serde_json::from_value(normalize(value))
}

fn normalize(value: Value) -> Value {
    match value {
        Value::Array(values) => values.into_iter().map(normalize).collect(),
        Value::Object(fields) => {
            let non_null_fields = fields.into_iter().filter(|(_, value)| !value.is_null());
            non_null_fields
                .map(|(name, value)| (normalize_field_name(name), normalize(value)))
                .collect()
        }
        value => value,
    }
}

fn normalize_field_name(name: String) -> String {
    if MIXED_CASE_FIELDS.contains(&&*name)
        || !name.starts_with(|first: char| first.is_ascii_lowercase())
    {
        return name;
    }
    let mut snake_case = String::with_capacity(name.len() + 2);
    for character in name.chars() {
        if character.is_ascii_uppercase() {
            snake_case.push('_');
        }
        snake_case.push(character.to_ascii_lowercase());
    }
    snake_case
}
