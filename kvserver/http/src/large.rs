//! Large responses. They are encoded as the client reads them, and share a limited amount of memory
//! until then.

use crate::answer::{ApiError, set_content_headers};
use axum::body::{Body, Bytes};
use axum::response::Response;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, mpsc};

/// The approximate size of the parts in which a response is sent.
const CHUNK_BYTES: usize = 64 << 10;
/// Results that take more memory than this are large.
pub(crate) const SMALL_RESULT_BYTES: usize = 256 << 10;
/// How many pairs the writes without a reservation may add to each other's results.
const MAX_GROWTH: usize = 1_024;
/// The memory for large results, unless an eighth of the quota is less.
const MAX_MEMORY_BYTES: usize = 64 << 20;
const MIN_MEMORY_BYTES: usize = 4 << 20;
/// How long a client may leave a large result unread while others wait for memory.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The pieces of a response, which are encoded on demand.
pub(crate) type Texts = Box<dyn Iterator<Item = String> + Send>;
pub(crate) type Chunks = BoxStream<'static, io::Result<Bytes>>;

/// The memory for large results. Clones share it.
#[derive(Clone)]
pub(crate) struct ResultMemory {
    available: Arc<Semaphore>,
    /// A single result never counts as more than this, so two always fit.
    max_reservation: usize,
    /// What is left of [`MAX_GROWTH`].
    growth: Arc<Semaphore>,
}

/// The memory reserved for one result, released when this is dropped.
pub(crate) struct Reservation {
    /// `None` if the result is small.
    permit: Option<OwnedSemaphorePermit>,
}

impl ResultMemory {
    /// `quota` is the server's memory quota in bytes; 0 if it has none.
    pub(crate) fn new(quota: usize) -> ResultMemory {
        let bytes = if quota == 0 { MAX_MEMORY_BYTES } else { quota / 8 };
        let bytes = bytes.clamp(MIN_MEMORY_BYTES, MAX_MEMORY_BYTES).next_multiple_of(4);
        ResultMemory {
            // Results have even sizes, so only one that waits takes the last byte. That is how
            // `stream_chunks` notices it.
            available: Arc::new(Semaphore::new(bytes + 1)),
            max_reservation: bytes / 2,
            growth: Arc::new(Semaphore::new(MAX_GROWTH)),
        }
    }

    /// Waits until a write without a reservation may add this many pairs to the results of others.
    pub(crate) async fn limit_growth(&self, pairs: usize) -> Option<SemaphorePermit<'_>> {
        self.growth.acquire_many(pairs.min(MAX_GROWTH) as u32).await.ok()
    }

    /// Waits for the memory for a result of this size.
    pub(crate) async fn reserve(&self, bytes: usize) -> Reservation {
        if bytes <= SMALL_RESULT_BYTES {
            return Reservation { permit: None };
        }
        let permits = bytes.min(self.max_reservation) as u32;
        Reservation { permit: self.available.clone().acquire_many_owned(permits).await.ok() }
    }

    /// Reserves the memory for a result of this size, if it is available now.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        if bytes <= SMALL_RESULT_BYTES {
            return Some(Reservation { permit: None });
        }
        let permits = bytes.min(self.max_reservation) as u32;
        let permit = self.available.clone().try_acquire_many_owned(permits).ok()?;
        Some(Reservation { permit: Some(permit) })
    }

    /// Calls `read`, and reserves the memory for its result. If no memory is available, drops the
    /// result, waits, and reads again.
    pub(crate) async fn read<T, F: Future<Output = Result<T, ApiError>>>(
        &self,
        read: impl Fn() -> F,
        size: fn(&T) -> usize,
    ) -> Result<(T, Reservation), ApiError> {
        let result = read().await?;
        let bytes = size(&result);
        if let Some(reservation) = self.try_reserve(bytes) {
            return Ok((result, reservation));
        }
        drop(result);
        let reservation = self.reserve(bytes).await;
        Ok((read().await?, reservation))
    }
}

impl Reservation {
    /// Joins texts into chunks, and keeps the memory until the client has read them.
    pub(crate) fn into_chunks(self, texts: Texts) -> Chunks {
        match self.permit {
            Some(permit) => unless_stalled(texts, permit, STALL_TIMEOUT),
            None => chunks(texts).boxed(),
        }
    }

    /// Returns a JSON response that consists of these texts.
    pub(crate) fn into_json_response(self, mut texts: Texts) -> Response {
        let first_chunk = next_chunk(&mut texts).unwrap_or_default();
        // A short first chunk is the whole response, which then needs no stream.
        let body = if first_chunk.len() < CHUNK_BYTES {
            Body::from(first_chunk)
        } else {
            Body::from_stream(self.into_chunks(Box::new([first_chunk].into_iter().chain(texts))))
        };
        let mut response = Response::new(body);
        set_content_headers(&mut response, "application/json");
        response
    }
}

pub(crate) fn to_json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("responses are always serializable")
}

/// Returns `before`, the items separated by commas, and `after`.
pub(crate) fn list(
    before: String,
    items: impl Iterator<Item = String> + Send + 'static,
    after: &'static str,
) -> Texts {
    let items =
        items.enumerate().map(|(index, item)| if index == 0 { item } else { format!(",{item}") });
    Box::new([before].into_iter().chain(items).chain([after.to_owned()]))
}

/// Joins texts until they fill a chunk. Returns `None` if no text is left.
fn next_chunk(texts: &mut Texts) -> Option<String> {
    let mut chunk = texts.next()?;
    while chunk.len() < CHUNK_BYTES
        && let Some(text) = texts.next()
    {
        chunk += &text;
    }
    Some(chunk)
}

fn chunks(mut texts: Texts) -> impl Stream<Item = io::Result<Bytes>> {
    stream::iter(std::iter::from_fn(move || Some(Ok(next_chunk(&mut texts)?.into()))))
}

/// Like [`chunks`], but ends with an error if the client stalls while others need the memory. That
/// takes a task, because a body is not polled until its client reads.
fn unless_stalled(texts: Texts, permit: OwnedSemaphorePermit, timeout: Duration) -> Chunks {
    let (sender, mut receiver) = mpsc::channel(1);
    let task = tokio::spawn(stream_chunks(texts, sender, permit, timeout));

    // After the last chunk, yield the task's error if it has failed or panicked.
    let error = stream::once(task).filter_map(async |ended| match ended {
        Ok(Ok(())) => None,
        Ok(Err(error)) => Some(Err(error)),
        Err(panicked) => Some(Err(panicked.into())),
    });
    stream::poll_fn(move |context| receiver.poll_recv(context)).chain(error).boxed()
}

/// Sends each chunk once the client is ready for it, and holds `permit` until the end.
async fn stream_chunks(
    texts: Texts,
    sender: mpsc::Sender<io::Result<Bytes>>,
    permit: OwnedSemaphorePermit,
    timeout: Duration,
) -> io::Result<()> {
    let mut chunks = chunks(texts);
    loop {
        match tokio::time::timeout(timeout, sender.reserve()).await {
            Ok(Ok(slot)) => match chunks.next().await {
                Some(chunk) => slot.send(chunk),
                None => return Ok(()),
            },
            // The client stalls, but no other result is waiting for memory.
            Err(_) if permit.semaphore().available_permits() > 0 => {}
            // The client stalls while others wait, or it has disconnected.
            Err(_) | Ok(Err(_)) => return Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

#[tokio::test]
async fn the_memory_is_used_up_only_while_a_result_waits() {
    for quota in [0, 1, 100_000_008] {
        let memory = ResultMemory::new(quota);
        let _largest = [memory.reserve(usize::MAX).await, memory.reserve(usize::MAX).await];
        assert_ne!(memory.available.available_permits(), 0);
        let mut waiting = Box::pin(memory.reserve(usize::MAX));
        assert!(futures::FutureExt::now_or_never(&mut waiting).is_none());
        assert_eq!(memory.available.available_permits(), 0);
    }
}

#[tokio::test]
async fn a_stalled_client_loses_its_result_only_if_another_one_needs_the_memory() {
    use futures::TryStreamExt;

    let memory = Arc::new(Semaphore::new(3));
    let start = async || {
        let permit = memory.clone().acquire_many_owned(2).await.expect("it is open");
        let lines = std::iter::repeat_n("x".repeat(40) + "\n", 10_000);
        unless_stalled(Box::new(lines), permit, Duration::from_millis(5))
    };
    let stalled = start().await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(memory.available_permits(), 1);
    let second =
        tokio::time::timeout(Duration::from_secs(60), start()).await.expect("it gets memory");
    let chunks: Vec<Bytes> = second.try_collect().await.expect("the result is complete");
    assert_eq!(chunks.concat().iter().filter(|byte| **byte == b'\n').count(), 10_000);
    assert!(stalled.try_collect::<Vec<_>>().await.is_err());
}
