//! `/watch`. A revision is delivered as one batch, however many keys it has changed.

use crate::App;
use crate::answer::{ApiError, set_content_headers};
use crate::large::{Chunks, Reservation, to_json};
use crate::query::Query;
use crate::store::{flatten_errors, keys};
use axum::body::Body;
use axum::http::{HeaderValue, Uri};
use axum::response::Response;
use futures::{StreamExt, TryStreamExt, stream};
use kv_cluster::json;
use kv_cluster::protocol::Events;
use kv_store::{Event, Keys, Revision};
use labrpc::context;
use std::io;

/// Maximum time that the server may hold a watch request. After that, the stream sends a keep-alive
/// line.
const WATCH_TIMEOUT_MS: u64 = 4_000;
/// The timeout that makes the server respond at once, even if it has no events.
const NO_WAIT_MS: u64 = 0;

/// Streams events, one per line, until the client disconnects. Empty lines serve as keep-alives.
pub(crate) async fn watch(app: App, uri: Uri) -> Result<Response, ApiError> {
    let query = Query::parse(&uri, &["key", "prefix", "revision"])?;
    let keys = keys(&query);

    // Fetch the existing events before sending the header, so that an error can set the status.
    let (Events { events, next }, reservation) =
        fetch_and_reserve(&app, &keys, query.revision, NO_WAIT_MS).await?;
    let first_batch = encode(events, reservation);

    // Fetch each further batch when the client has read the previous one.
    let later_batches = stream::try_unfold(next, move |from| {
        let app = app.clone();
        let keys = keys.clone();
        async move {
            let batch = wait_for_batch(&app, &keys, from).await;
            batch.map(Some).map_err(|error| io::Error::other(format!("{error:?}")))
        }
    });

    let body = Body::from_stream(first_batch.chain(later_batches.try_flatten()));
    let mut response = Response::new(body);
    set_content_headers(&mut response, "application/x-ndjson");
    // nginx would otherwise buffer events.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

/// Waits for events at or after the revision `from`. Returns their lines, or a keep-alive line if
/// none arrive in time, and the revision to resume from.
async fn wait_for_batch(
    app: &App,
    keys: &Keys,
    from: Revision,
) -> Result<(Chunks, Revision), ApiError> {
    let (Events { events, next }, reservation) =
        fetch_and_reserve(app, keys, Some(from), WATCH_TIMEOUT_MS).await?;
    if events.is_empty() {
        let keep_alive = stream::iter([Ok("\n".into())]).boxed();
        return Ok((keep_alive, next));
    }
    Ok((encode(events, reservation), next))
}

/// Fetches a batch of events and reserves the memory for it.
async fn fetch_and_reserve(
    app: &App,
    keys: &Keys,
    from: Option<Revision>,
    timeout_ms: u64,
) -> Result<(Events, Reservation), ApiError> {
    let batch = fetch(app, keys, from, timeout_ms).await?;
    let bytes = size_of_val(&batch.events[..]);
    if let Some(reservation) = app.result_memory.try_reserve(bytes) {
        return Ok((batch, reservation));
    }

    // Drop the batch, wait for memory, and fetch the batch again. Start at its first event, because
    // a watch without a start revision would otherwise skip these events.
    let first_revision = batch.events.first().map(Event::revision);
    drop(batch);
    let reservation = app.result_memory.reserve(bytes).await;
    let batch = fetch(app, keys, first_revision.or(from), timeout_ms).await?;
    Ok((batch, reservation))
}

async fn fetch(
    app: &App,
    keys: &Keys,
    from: Option<Revision>,
    timeout_ms: u64,
) -> Result<Events, ApiError> {
    let call = app.node.events(context(), keys.clone(), from, timeout_ms);
    flatten_errors(app.await_response(call).await?)
}

/// Encodes events as lines of JSON.
fn encode(events: Vec<Event>, reservation: Reservation) -> Chunks {
    let lines = events.into_iter().map(|event| to_json(&json::event(&event)) + "\n");
    reservation.into_chunks(Box::new(lines))
}
