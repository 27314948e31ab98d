//! Parses the body of a write, and converts it for the store or the legacy service.
//!
//! - A JSON body is an object: `{"value":"new"}`, with `"if":"old"` to set the key only if it has
//!   that value (`null`: only if it does not exist), or `{"append":"more"}`. Binary data goes in
//!   `valueBase64`, `ifBase64` and `appendBase64`.
//! - Any other body is the value itself.
//! - A deletion has no body, or `{"if":"old"}`.
//!
//! curl labels every body as a form by default, so a body that is not declared as
//! `application/json` or `text/…` is treated as JSON if it starts with `{`. To store such text
//! verbatim, the client must send `Content-Type: text/plain`. Guessing whether an object is meant
//! as a value was rejected, because a misspelt field would become part of a value.

use crate::answer::ApiError;
use kv_cluster::json::bytes;
use kv_store::Bytes;
use kvclient::protocol::MAX_OPERATION_BYTES;
use raftlab_types::KvCall;
use serde::Deserialize;

/// A write to a single key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Write {
    Put(Bytes),
    Append(Bytes),
    /// Sets the key to `to`, or deletes it for `None`, if its value equals `from`. If `from` is
    /// `None`, the key must not exist.
    Swap {
        from: Option<Bytes>,
        to: Option<Bytes>,
    },
    Delete,
}

/// What a write does to a key, given its current value.
pub(crate) enum NewValue {
    Set(Bytes),
    Delete,
    ConditionFailed,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Body {
    value: Option<String>,
    value_base64: Option<String>,
    append: Option<String>,
    append_base64: Option<String>,
    /// `Some(None)`: the key must not exist.
    #[serde(default, rename = "if", deserialize_with = "deserialize_present")]
    only_if: Option<Option<String>>,
    if_base64: Option<String>,
}

/// Deserializes `null` as `Some(None)`, to distinguish it from a missing field.
fn deserialize_present<'de, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}

const EXPECTED_BODY: &str =
    r#"expected {"value":"new"}, with "if":"old" to compare first, or {"append":"more"}"#;

/// Returns the bytes of a field that may be given as base64; `None` if it is missing.
fn text_or_base64(
    name: &str,
    text: Option<String>,
    base64: Option<String>,
) -> Result<Option<Bytes>, ApiError> {
    if text.is_none() && base64.is_none() {
        return Ok(None);
    }
    bytes(name, text, base64).map(Some).map_err(ApiError::invalid)
}

/// The condition in the body of a write.
enum Condition {
    Unconditional,
    /// The key must have this value. `None`: the key must not exist.
    Expect(Option<Bytes>),
}

/// Parses the fields `if` and `ifBase64`.
fn condition(text: Option<Option<String>>, base64: Option<String>) -> Result<Condition, ApiError> {
    match (text, base64) {
        (None, None) => Ok(Condition::Unconditional),
        (Some(None), None) => Ok(Condition::Expect(None)),
        (Some(None), Some(_)) => Err(ApiError::bad_request("expected either `if` or `ifBase64`")),
        (text, base64) => Ok(Condition::Expect(text_or_base64("if", text.flatten(), base64)?)),
    }
}

/// Parses the body of a write.
pub(crate) fn parse_write(body: &[u8], content_type: Option<&str>) -> Result<Write, ApiError> {
    let content_type = content_type.unwrap_or_default();
    let media_type = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let is_declared_json = media_type == "application/json" || media_type.ends_with("+json");
    let is_type_undeclared = !is_declared_json
        && !media_type.starts_with("text/")
        && media_type != "application/octet-stream";
    let json = strip_bom(body);
    let starts_like_json = json.trim_ascii_start().first() == Some(&b'{');
    if is_declared_json || (is_type_undeclared && starts_like_json) {
        parse_json_body(json, is_declared_json)
    } else {
        Ok(Write::Put(body.into()))
    }
}

fn parse_json_body(json: &[u8], is_declared_json: bool) -> Result<Write, ApiError> {
    let body: Body = serde_json::from_slice(json).map_err(|error| {
        let hint = if is_declared_json {
            ""
        } else {
            "; to store this text as the value, send it with Content-Type: text/plain"
        };
        ApiError::bad_request(format!("{EXPECTED_BODY}: {error}{hint}"))
    })?;
    let value = text_or_base64("value", body.value, body.value_base64)?;
    let append = text_or_base64("append", body.append, body.append_base64)?;
    match (value, append, condition(body.only_if, body.if_base64)?) {
        (Some(to), None, Condition::Expect(from)) => Ok(Write::Swap { from, to: Some(to) }),
        (Some(value), None, Condition::Unconditional) => Ok(Write::Put(value)),
        (None, Some(suffix), Condition::Unconditional) => Ok(Write::Append(suffix)),
        _ => Err(ApiError::bad_request(EXPECTED_BODY)),
    }
}

/// Removes the byte order mark that Windows programs add to JSON.
fn strip_bom(body: &[u8]) -> &[u8] {
    body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body)
}

/// Parses the body of a deletion.
pub(crate) fn parse_deletion(body: &[u8]) -> Result<Write, ApiError> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields, rename_all = "camelCase")]
    struct Body {
        #[serde(default, rename = "if", deserialize_with = "deserialize_present")]
        only_if: Option<Option<String>>,
        if_base64: Option<String>,
    }
    if body.is_empty() {
        return Ok(Write::Delete);
    }

    let body: Body = serde_json::from_slice(strip_bom(body)).map_err(invalid_deletion_error)?;
    match condition(body.only_if, body.if_base64)? {
        Condition::Expect(from) => Ok(Write::Swap { from, to: None }),
        Condition::Unconditional => Err(invalid_deletion_error("`if` is missing")),
    }
}

fn invalid_deletion_error(cause: impl std::fmt::Display) -> ApiError {
    ApiError::bad_request(format!(
        r#"expected an empty body, or {{"if":"old"}} to delete the key only if it has that value: {cause}"#
    ))
}

fn to_text(bytes: &[u8]) -> Option<String> {
    std::str::from_utf8(bytes).ok().map(str::to_owned)
}

fn to_non_empty_text(bytes: &[u8]) -> Option<String> {
    to_text(bytes).filter(|text| !text.is_empty())
}

impl Write {
    /// Adds the condition that the key must not exist.
    pub(crate) fn only_if_absent(self) -> Result<Write, ApiError> {
        match self {
            Write::Put(value) => Ok(Write::Swap { from: None, to: Some(value) }),
            Write::Swap { from: None, to: Some(_) } => Ok(self),
            _ => Err(ApiError::bad_request(
                "`If-None-Match: *` can only be combined with a new value. Remove either the \
                 header or the other fields in the body",
            )),
        }
    }

    /// Returns the number of bytes to write.
    pub(crate) fn len(&self) -> usize {
        match self {
            Write::Put(value) | Write::Append(value) | Write::Swap { to: Some(value), .. } => {
                value.len()
            }
            Write::Swap { to: None, .. } | Write::Delete => 0,
        }
    }

    /// Returns the equivalent call for the legacy service, which supports only text and treats an
    /// empty value as a missing key. `None` if there is no equivalent.
    pub(crate) fn to_legacy_call(&self, key: &[u8]) -> Option<KvCall> {
        let key = to_text(key)?;
        let call = match self {
            Write::Put(value) => KvCall::Put { key, value: to_non_empty_text(value)? },
            Write::Append(value) => KvCall::Append { key, value: to_non_empty_text(value)? },
            Write::Swap { from, to } => {
                let from = to_text(from.as_deref().unwrap_or_default())?;
                let to = match to {
                    Some(to) => to_non_empty_text(to)?,
                    None => String::new(),
                };
                KvCall::Cas { key, from, to }
            }
            Write::Delete => KvCall::Delete { key },
        };

        let compared_bytes =
            if let Write::Swap { from: Some(from), .. } = self { from.len() } else { 0 };
        if call.key().len() + self.len() + compared_bytes > MAX_OPERATION_BYTES {
            return None;
        }
        Some(call)
    }

    /// Returns what the write does to a key of the store that has this value.
    pub(crate) fn new_value(&self, current: Option<&Bytes>) -> NewValue {
        let current_bytes: &[u8] = current.map_or(&[], |current| current);
        match self {
            Write::Put(value) => NewValue::Set(value.clone()),
            Write::Append(suffix) => NewValue::Set([current_bytes, suffix].concat().into()),
            Write::Delete => NewValue::Delete,
            Write::Swap { from, to } => {
                let is_met = match from {
                    None => current.is_none(),
                    // Older clients also use an empty string to mean a missing key.
                    Some(from) => current_bytes == &**from,
                };
                if !is_met {
                    return NewValue::ConditionFailed;
                }
                match to {
                    Some(value) => NewValue::Set(value.clone()),
                    None => NewValue::Delete,
                }
            }
        }
    }
}
