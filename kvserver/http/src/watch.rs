//! `/watch`. A revision is delivered as one batch, however many keys it has changed, so large
//! batches share a limited amount of memory until their clients have read them.

use crate::App;
use crate::answer::{ApiError, set_content_headers};
use crate::query::Query;
use crate::store::{chunks, keys, to_json};
use axum::body::{Body, Bytes};
use axum::http::{HeaderValue, Uri};
use axum::response::Response;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryStreamExt};
use kv_cluster::json;
use kv_cluster::protocol::Events;
use kv_store::{Event, Keys, Revision};
use labrpc::context;
use std::io;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

/// Maximum time that the server may hold a watch request. After that, the stream sends a keep-alive
/// line.
const WATCH_TIMEOUT_MS: u64 = 4_000;
/// Batches of more than this size share [`LARGE_BATCHES_BYTES`], and wait until there is space.
const SMALL_BATCH_BYTES: usize = 256 << 10;
pub(crate) const LARGE_BATCHES_BYTES: usize = 64 << 20;
/// How long a client may leave a large batch unread while others wait for memory.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

type Lines = BoxStream<'static, io::Result<Bytes>>;

/// Returns the next events for these keys, and the revision to resume from.
async fn next_batch(
    app: &App,
    keys: &Keys,
    from: Option<Revision>,
    timeout_ms: u64,
) -> Result<(Lines, Revision), ApiError> {
    let fetch = async |from| -> Result<Events, ApiError> {
        Ok(app
            .await_response(app.node.events(context(), keys.clone(), from, timeout_ms))
            .await???)
    };
    let Events { events, next } = fetch(from).await?;
    if events.is_empty() && timeout_ms > 0 {
        return Ok((stream::iter([Ok("\n".into())]).boxed(), next));
    }
    let bytes = size_of_val(&events[..]);
    if bytes <= SMALL_BATCH_BYTES {
        return Ok((lines(events).boxed(), next));
    }

    let share = bytes.min(LARGE_BATCHES_BYTES / 2) as u32;
    if let Ok(permit) = app.large_batches.clone().try_acquire_many_owned(share) {
        return Ok((unless_stalled(events, permit, STALL_TIMEOUT), next));
    }
    let from = events.first().map(Event::revision);
    drop(events);
    let permit = app.large_batches.clone().acquire_many_owned(share).await;
    let permit = permit.expect("the semaphore is never closed");
    let Events { events, next } = fetch(from).await?;
    Ok((unless_stalled(events, permit, STALL_TIMEOUT), next))
}

fn lines(events: Vec<Event>) -> impl Stream<Item = io::Result<Bytes>> {
    chunks(events.into_iter().map(|event| to_json(&json::event(&event)) + "\n"))
}

/// Like [`lines`], but ends with an error if the client stalls while others need the memory. That
/// takes a task, because a body is not polled until its client reads.
fn unless_stalled(events: Vec<Event>, permit: OwnedSemaphorePermit, timeout: Duration) -> Lines {
    let (sender, mut receiver) = mpsc::channel(1);
    let task = tokio::spawn(async move {
        let mut lines = lines(events);
        loop {
            match tokio::time::timeout(timeout, sender.reserve()).await {
                Ok(Ok(slot)) => slot.send(lines.next().await?),
                Err(_) if permit.semaphore().available_permits() > 0 => {}
                _ => return Some(io::Error::from(io::ErrorKind::TimedOut)),
            }
        }
    });
    let error = stream::once(task)
        .filter_map(async |ended| ended.unwrap_or_else(|error| Some(error.into())).map(Err));
    stream::poll_fn(move |context| receiver.poll_recv(context)).chain(error).boxed()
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

#[tokio::test]
async fn a_stalled_client_loses_its_batch_only_if_another_one_needs_the_memory() {
    let memory = std::sync::Arc::new(tokio::sync::Semaphore::new(3));
    let start = async || {
        let permit = memory.clone().acquire_many_owned(2).await.expect("it is open");
        unless_stalled(
            vec![Event::Delete("key".into(), 2, None); 10_000],
            permit,
            Duration::from_millis(5),
        )
    };
    let stalled = start().await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(memory.available_permits(), 1);
    let second =
        tokio::time::timeout(Duration::from_secs(60), start()).await.expect("it gets memory");
    let chunks: Vec<Bytes> = second.try_collect().await.expect("the batch is complete");
    assert_eq!(chunks.concat().iter().filter(|byte| **byte == b'\n').count(), 10_000);
    assert!(stalled.try_collect::<Vec<_>>().await.is_err());
}
