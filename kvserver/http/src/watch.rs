//! `/watch`. A revision is delivered as one batch, however many keys it has changed.

use crate::App;
use crate::answer::{ApiError, set_content_headers};
use crate::large::{Chunks, to_json};
use crate::query::Query;
use crate::store::{flatten_errors, keys};
use axum::body::Body;
use axum::http::{HeaderValue, Uri};
use axum::response::Response;
use futures::{StreamExt, TryStreamExt, stream};
use kv_cluster::json;
use kv_cluster::protocol::Events;
use kv_store::{Keys, Revision};
use labrpc::context;
use std::io;
use std::sync::OnceLock;

/// Maximum time that the server may hold a watch request. After that, the stream sends a keep-alive
/// line.
const WATCH_TIMEOUT_MS: u64 = 4_000;

/// Returns the next events for these keys, and the revision to resume from.
async fn next_batch(
    app: &App,
    keys: &Keys,
    from: Option<Revision>,
    timeout_ms: u64,
) -> Result<(Chunks, Revision), ApiError> {
    // The events are fetched again if there is no memory for them at first. Remember where they
    // began, so that the second attempt returns the same ones even if the watch has no start.
    let first_revision = OnceLock::new();
    let fetch = || async {
        let from = first_revision.get().copied().or(from);
        let call = app.node.events(context(), keys.clone(), from, timeout_ms);
        let batch = flatten_errors(app.await_response(call).await?)?;
        if let Some(event) = batch.events.first() {
            first_revision.get_or_init(|| event.revision());
        }
        Ok(batch)
    };
    let (Events { events, next }, share) =
        app.results.read(fetch, |batch| size_of_val(&batch.events[..])).await?;

    if events.is_empty() && timeout_ms > 0 {
        return Ok((stream::iter([Ok("\n".into())]).boxed(), next));
    }
    let lines = events.into_iter().map(|event| to_json(&json::event(&event)) + "\n");
    Ok((share.chunks(Box::new(lines)), next))
}

/// Streams events, one per line, until the client disconnects. Empty lines serve as keep-alives.
pub(crate) async fn watch(app: App, uri: Uri) -> Result<Response, ApiError> {
    let query = Query::parse(&uri, &["key", "prefix", "revision"])?;
    let keys = keys(&query);
    // Errors must be detected before the header is sent.
    let (first_batch, next) = next_batch(&app, &keys, query.revision, 0).await?;
    let batches = stream::try_unfold(next, move |from| {
        let (app, keys) = (app.clone(), keys.clone());
        async move {
            let batch = next_batch(&app, &keys, Some(from), WATCH_TIMEOUT_MS).await;
            batch.map(Some).map_err(|error| io::Error::other(format!("{error:?}")))
        }
    });
    let mut response = Response::new(Body::from_stream(first_batch.chain(batches.try_flatten())));
    set_content_headers(&mut response, "application/x-ndjson");
    // nginx would otherwise buffer events.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}
