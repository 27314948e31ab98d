//! Parses the query string of a URL.
//!
//! Invariant: an unknown parameter is an error. Otherwise, a misspelt `consistency` would silently
//! result in a strong read.

use crate::answer::ApiError;
use axum::extract::{FromRequestParts, Path};
use axum::http::Uri;
use axum::http::request::Parts;
use kv_cluster::protocol::Consistency;
use kv_store::Bytes;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::str::FromStr;

/// The number of pairs in a list, unless the request sets a limit.
pub(crate) const DEFAULT_LIMIT: u32 = 1_000;

/// The parameters of a request.
#[derive(Debug, Default)]
pub(crate) struct Query {
    pub(crate) consistency: Consistency,
    /// Whether to return only the value, without JSON.
    pub(crate) raw: bool,
    pub(crate) verbose: bool,
    pub(crate) prefix: Bytes,
    pub(crate) after: Option<Bytes>,
    /// If `after` is only the start of a key: the checksum of the whole key.
    pub(crate) after_checksum: Option<u32>,
    pub(crate) limit: Option<u32>,
    pub(crate) key: Option<Bytes>,
    pub(crate) revision: Option<i64>,
}

impl Query {
    /// Checks that a write has no parameters. Its conditions belong in the body.
    pub(crate) fn parse_for_write(uri: &Uri) -> Result<Query, ApiError> {
        let hint = "; to compare first, use {\"if\":\"old\"} in the body";
        Query::parse(uri, &[]).map_err(|error| error.with_suffix(hint))
    }

    /// Parses the parameters, rejecting any that are not in `allowed`.
    pub(crate) fn parse(uri: &Uri, allowed: &[&str]) -> Result<Query, ApiError> {
        let mut query = Query::default();
        let mut seen = BTreeMap::new();
        for pair in uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            if !allowed.contains(&name) {
                return Err(unknown_parameter_error(name, allowed));
            }
            if seen.insert(name, value).is_some_and(|earlier| earlier != value) {
                return Err(ApiError::bad_request(format!("expected only one `{name}`")));
            }

            let bytes = decode(&value.replace('+', " "));
            let value = String::from_utf8_lossy(&bytes);
            match name {
                "consistency" => query.consistency = value.parse().map_err(ApiError::invalid)?,
                "raw" => query.raw = parse_flag(name, &value)?,
                "verbose" => query.verbose = parse_flag(name, &value)?,
                "prefix" => query.prefix = bytes,
                "after" => query.after = Some(bytes),
                "after_checksum" => {
                    let invalid = |_| ApiError::bad_request("`after_checksum` must be a number");
                    query.after_checksum = Some(value.parse().map_err(invalid)?);
                }
                "key" if bytes.is_empty() => {
                    return Err(ApiError::invalid("the key must not be empty"));
                }
                "key" => query.key = Some(bytes),
                "revision" => query.revision = Some(parse_positive(name, &value)?),
                "limit" => query.limit = Some(parse_positive(name, &value)?),
                _ => {}
            }
        }
        if seen.contains_key("key") && seen.contains_key("prefix") {
            return Err(ApiError::bad_request("expected either `key` or `prefix`"));
        }
        Ok(query)
    }
}

/// The variable parts of a path that accepts no parameters. axum's own response to invalid ones
/// would not be JSON.
pub(crate) struct Names<T>(pub(crate) T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Names<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        Query::parse(&parts.uri, &[])?;
        let Path(names) =
            Path::from_request_parts(parts, state).await.map_err(ApiError::invalid)?;
        Ok(Names(names))
    }
}

fn unknown_parameter_error(name: &str, allowed: &[&str]) -> ApiError {
    let expected = if allowed.is_empty() {
        "none".to_owned()
    } else {
        format!("one of: {}", allowed.join(", "))
    };
    let name = name.escape_debug();
    ApiError::bad_request(format!("unknown parameter `{name}`; expected {expected}"))
}

/// Parses a flag: `?raw`, `?raw=true` and `?raw=1` are equivalent.
fn parse_flag(name: &str, value: &str) -> Result<bool, ApiError> {
    match value {
        "" | "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(ApiError::bad_request(format!("`{name}` must be true or false"))),
    }
}

fn parse_positive<T: FromStr + Default + PartialOrd>(
    name: &str,
    value: &str,
) -> Result<T, ApiError> {
    let number = value.parse().ok().filter(|number| *number > T::default());
    number.ok_or_else(|| ApiError::bad_request(format!("`{name}` must be a positive integer")))
}

/// Decodes a percent-encoded part of a URL.
pub(crate) fn decode(part: &str) -> Bytes {
    percent_decode_str(part).collect::<Vec<u8>>().into()
}
