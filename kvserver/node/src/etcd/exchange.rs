//! A transport-independent view of a call: a stream of requests and a stream of responses.

use crate::etcd::encoding::Encoding;
use crate::etcd::status::Status;
use futures::FutureExt;
use prost::Message;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::pin::pin;
use std::time::Duration;
use tokio::time::timeout;

/// How long a caller may neither send nor read while others need the memory that it holds.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The messages from the caller.
pub(crate) trait RequestStream {
    /// Returns the next message, or `None` after the last one. This method is cancel-safe.
    fn next<M>(&mut self) -> impl Future<Output = Result<Option<M>, Status>>
    where
        M: Message + Default + DeserializeOwned;

    /// Returns the message of a method that takes exactly one.
    fn single_message<M>(&mut self) -> impl Future<Output = Result<M, Status>>
    where
        M: Message + Default + DeserializeOwned;
}

/// The messages to the caller.
pub(crate) trait ResponseStream {
    type Encoding: Encoding;

    /// Announces that the next `length` bytes are one line, even if they are sent in pieces.
    fn start_line(&mut self, _length: usize) {}

    /// Like [`send`](Self::send), for encoded messages or a part of one.
    fn send_bytes(&mut self, bytes: bytes::Bytes) -> impl Future<Output = Result<(), Status>>;

    /// Sends a message as soon as the caller is ready to receive it.
    ///
    /// # Errors
    /// Returns an error if the caller has disconnected.
    fn send(
        &mut self,
        response: impl Message + Serialize + 'static,
    ) -> impl Future<Output = Result<(), Status>>;

    /// Sends several messages, together if the transport can.
    ///
    /// # Errors
    /// Returns an error if the caller has disconnected.
    fn send_all(
        &mut self,
        responses: Vec<impl Message + Serialize + 'static>,
    ) -> impl Future<Output = Result<(), Status>> {
        async {
            for response in responses {
                self.send(response).await?;
            }
            Ok(())
        }
    }

    /// Completes when the caller has disconnected.
    fn disconnected(&mut self) -> impl Future<Output = ()>;
}

/// Handles a unary call: one request, one response. The call is cancelled when the caller gives up.
pub(crate) async fn unary<Req, Resp>(
    mut requests: impl RequestStream,
    responses: &mut impl ResponseStream,
    handler: impl AsyncFnOnce(Req) -> Result<Resp, Status>,
) -> Result<(), Status>
where
    Req: Message + Default + DeserializeOwned,
    Resp: Message + Serialize + 'static,
{
    let request = requests.single_message().await?;
    let response = run_cancellable(responses, pin!(handler(request))).await?;
    responses.send(response).await
}

/// Runs `work` until the caller gives up. A write that no leader has accepted by then is never
/// proposed.
///
/// The caller pins `work`, because an `async fn` takes twice the space of a future that it receives
/// by value.
pub(crate) async fn run_cancellable<T>(
    responses: &mut impl ResponseStream,
    work: impl Future<Output = Result<T, Status>> + Unpin,
) -> Result<T, Status> {
    tokio::select! {
        biased;
        () = responses.disconnected() => Err(Status::disconnected()),
        result = work => result,
    }
}

/// Waits for something that depends on the caller. Returns `None` if that has taken
/// [`STALL_TIMEOUT`] or longer, and others need the memory that the call holds.
pub(super) async fn unless_stalled<T>(
    mut waiting: impl Future<Output = T> + Unpin,
    is_memory_needed: impl Fn() -> bool,
) -> Option<T> {
    // Try without a timer first, because there is usually nothing to wait for.
    if let Some(result) = (&mut waiting).now_or_never() {
        return Some(result);
    }
    loop {
        // Boxed, to keep every call small.
        let result = Box::pin(timeout(STALL_TIMEOUT, &mut waiting)).await.ok();
        if result.is_some() || is_memory_needed() {
            return result;
        }
    }
}

/// Like [`unary`], for a method with several steps that must not stop halfway.
pub(crate) async fn unary_uncancellable<Req, Resp>(
    mut requests: impl RequestStream,
    responses: &mut impl ResponseStream,
    handler: impl AsyncFnOnce(Req) -> Result<Resp, Status>,
) -> Result<(), Status>
where
    Req: Message + Default + DeserializeOwned,
    Resp: Message + Serialize + 'static,
{
    responses.send(handler(requests.single_message().await?).await?).await
}
