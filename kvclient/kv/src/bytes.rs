//! Keys and values on the command line: arbitrary bytes, usually text.

use clap::builder::{OsStringValueParser, TypedValueParser};
use kv_store::Bytes;
use kvclient::protocol::MAX_OPERATION_BYTES;

/// Parses an argument as raw bytes, even if it is not UTF-8.
pub(crate) fn bytes_parser() -> impl TypedValueParser<Value = Bytes> {
    OsStringValueParser::new().map(|argument| Bytes::from(argument.into_encoded_bytes()))
}

/// Formats a key for a message.
pub(crate) fn quoted(key: &[u8]) -> String {
    match std::str::from_utf8(key) {
        Ok(text) => format!("{text:?}"),
        Err(_) => format!("\"{}\"", key.escape_ascii()),
    }
}

/// Returns the key and value if the session-based client can write them: non-empty text of up to
/// one megabyte. Such writes are preferred because they can be retried safely.
pub(crate) fn as_text_pair<'a>(key: &'a [u8], value: &'a [u8]) -> Option<(&'a str, &'a str)> {
    if value.is_empty() || key.len() + value.len() > MAX_OPERATION_BYTES {
        return None;
    }
    Some((std::str::from_utf8(key).ok()?, std::str::from_utf8(value).ok()?))
}
