//! The link to the next page of a list.
//!
//! Invariant: the server accepts every link that it returns. A key may be longer than any URL, so
//! the link then contains the start of the key and a checksum, by which the server finds it.

use crate::App;
use crate::answer::{ApiError, consistency_name};
use crate::query::{DEFAULT_LIMIT, Query};
use axum::http::StatusCode;
use kv_store::Bytes;
use labrpc::context;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

/// The longest path and query that hyper accepts.
const MAX_URL_BYTES: usize = 65_534;

/// The characters to escape in a parameter's value.
const RESERVED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/').remove(b':');

/// Returns the path of the page after this key.
pub(crate) fn next_page_path(query: &Query, after: &[u8], limit: u32) -> Result<String, ApiError> {
    let prefix = percent_encode(&query.prefix, RESERVED);
    let consistency = consistency_name(query.consistency);
    let base = format!("/kv?prefix={prefix}&limit={limit}&consistency={consistency}");
    let path = format!("{base}&after={}", percent_encode(after, RESERVED));
    if path.len() <= MAX_URL_BYTES {
        return Ok(path);
    }

    let base = format!("{base}&after_checksum={}&after=", crc32fast::hash(after));
    let Some(space) = MAX_URL_BYTES.checked_sub(base.len()) else {
        let reason = "cannot link to the next page: the prefix is too long. Use a shorter one";
        return Err(ApiError::new(StatusCode::URI_TOO_LONG, reason));
    };
    // An encoded byte takes up to three characters. The start must not be the whole key.
    let start = &after[..(space / 3).min(after.len() - 1)];
    Ok(format!("{base}{}", percent_encode(start, RESERVED)))
}

/// Returns the key after which the page starts. If a shortened key has been deleted since, the page
/// starts at the first key that starts like it, so that none is missed.
pub(crate) async fn resolve_after(app: &App, query: &Query) -> Result<Option<Bytes>, ApiError> {
    let (Some(start), Some(checksum)) = (&query.after, query.after_checksum) else {
        return Ok(query.after.clone());
    };

    // Both are prefixes of the key.
    let prefix = if start.len() > query.prefix.len() { start } else { &query.prefix };
    let mut after = None;
    loop {
        let call =
            app.node.pairs(context(), prefix.clone(), after, DEFAULT_LIMIT, query.consistency);
        let page = app.await_response(call).await??;
        if let Some(pair) = page.pairs.iter().find(|pair| crc32fast::hash(&pair.key) == checksum) {
            return Ok(Some(pair.key.clone()));
        }
        match page.pairs.last() {
            Some(last) if page.more => after = Some(last.key.clone()),
            _ => return Ok(Some(start.clone())),
        }
    }
}
