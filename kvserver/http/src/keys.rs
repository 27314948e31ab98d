//! `/kv`: reads and writes keys.

use crate::App;
use crate::answer::{
    ApiError, ReadFields, add_index_header, add_read_headers, json, set_content_headers,
};
use crate::body::collect_for_write;
use crate::conditions::only_if_absent;
use crate::metrics::RequestKind;
use crate::pages::{next_page_path, resolve_after};
use crate::query::{DEFAULT_LIMIT, Query, decode};
use crate::update::{WriteOutcome, update};
use crate::write::{Write, parse_deletion, parse_write};
use axum::Extension;
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use kv_cluster::json::{JsonPair, KeyValue, key_value, pair};
use kv_cluster::protocol::Pairs;
use kv_store::Pair;
use labrpc::context;
use serde::Serialize;
use std::collections::BTreeMap;

pub(crate) async fn read(app: App, uri: Uri) -> Result<Response, ApiError> {
    #[derive(Serialize)]
    struct ValueResponse {
        #[serde(flatten)]
        value: KeyValue,
        #[serde(flatten)]
        read_fields: ReadFields,
    }
    #[derive(Serialize)]
    struct NotFoundResponse {
        success: bool,
        error: String,
        #[serde(flatten)]
        read_fields: ReadFields,
    }

    let key = key(&uri);
    let query = Query::parse(&uri, &["consistency", "raw"])?;
    // List one key with this prefix. If the key exists, it sorts first among them.
    let call = app.node.pairs(context(), key.clone(), None, 1, query.consistency);
    let Pairs { pairs, how: read_info, .. } = app.await_response(call).await??;

    let read_fields = ReadFields::from(&read_info);
    let mut response = match pairs.into_iter().next().filter(|pair| pair.key == key) {
        None => {
            let error = format!("key not found: {:?}", String::from_utf8_lossy(&key));
            json(StatusCode::NOT_FOUND, &NotFoundResponse { success: false, error, read_fields })
        }
        Some(pair) if query.raw => {
            let is_text = std::str::from_utf8(&pair.value).is_ok();
            let mut response = Response::new(Body::from(pair.value.to_vec()));
            set_content_headers(
                &mut response,
                if is_text { "text/plain; charset=utf-8" } else { "application/octet-stream" },
            );
            response
        }
        Some(pair) => json(
            StatusCode::OK,
            &ValueResponse { value: key_value(None, Some(&pair.value)), read_fields },
        ),
    };
    add_read_headers(&mut response, &read_info);
    Ok(response)
}

pub(crate) async fn write(app: App, request: Request) -> Result<Response, ApiError> {
    let (parts, body) = collect_for_write(&app, request).await?;
    let content_type = parts.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let write = parse_write(&body, content_type)?;
    let write = if only_if_absent(&parts.headers) { write.only_if_absent()? } else { write };
    Ok(respond_to_write(&app, &parts.uri, write).await)
}

pub(crate) async fn delete(app: App, request: Request) -> Result<Response, ApiError> {
    let (parts, body) = collect_for_write(&app, request).await?;
    Ok(respond_to_write(&app, &parts.uri, parse_deletion(&body)?).await)
}

/// Executes a write, and names its kind for the metrics if the method does not imply it.
async fn respond_to_write(app: &App, uri: &Uri, write: Write) -> Response {
    let kind = match write {
        Write::Append(_) => Some(Extension(RequestKind::Append)),
        Write::Swap { .. } => Some(Extension(RequestKind::Cas)),
        Write::Put(_) | Write::Delete => None,
    };
    (kind, execute_write(app, uri, write).await).into_response()
}

/// Executes a write.
async fn execute_write(app: &App, uri: &Uri, write: Write) -> Result<Response, ApiError> {
    #[derive(Serialize)]
    struct WriteResponse {
        success: bool,
        #[serde(skip_serializing_if = "Option::is_none")]
        error: Option<&'static str>,
        index: u64,
    }

    let WriteOutcome { success, index } = update(app, key(uri), write).await?;
    let (status, error) = if success {
        (StatusCode::OK, None)
    } else {
        (
            StatusCode::CONFLICT,
            Some("the key's current value does not match `if`; nothing was changed"),
        )
    };
    let mut response = json(status, &WriteResponse { success, error, index });
    add_index_header(&mut response, index);
    Ok(response)
}

pub(crate) async fn list(app: App, uri: Uri) -> Result<Response, ApiError> {
    #[derive(Serialize)]
    struct ListResponse<'a> {
        /// The pairs whose key and value are both text.
        keys: BTreeMap<&'a str, &'a str>,
        /// The pairs whose key or value is not text.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        others: Vec<JsonPair>,
        more: bool,
        /// The path of the next page, if there is one.
        #[serde(skip_serializing_if = "Option::is_none")]
        next: Option<String>,
        #[serde(flatten)]
        read_fields: ReadFields,
    }

    let query = Query::parse(&uri, &["prefix", "after", "after_checksum", "limit", "consistency"])?;
    let prefix = query.prefix.clone();
    let limit = query.limit.unwrap_or(DEFAULT_LIMIT);
    let after = resolve_after(&app, &query).await?;
    let call = app.node.pairs(context(), prefix, after, limit, query.consistency);
    let Pairs { pairs, more, how: read_info, .. } = app.await_response(call).await??;

    let last = if more { pairs.last() } else { None };
    let page = ListResponse {
        keys: pairs.iter().filter_map(Pair::text).collect(),
        others: pairs.iter().filter(|pair| pair.text().is_none()).map(pair).collect(),
        more,
        next: last.map(|last| next_page_path(&query, &last.key, limit)).transpose()?,
        read_fields: ReadFields::from(&read_info),
    };
    let mut response = json(StatusCode::OK, &page);
    add_read_headers(&mut response, &read_info);
    Ok(response)
}

/// Returns the key in a path: everything after `/kv/`, so keys may contain slashes.
fn key(uri: &Uri) -> kv_store::Bytes {
    decode(uri.path().strip_prefix("/kv/").unwrap_or_default())
}
