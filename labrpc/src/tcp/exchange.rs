//! The calls in flight on one connection.
//!
//! Each call queues its frame and waits. A single task writes everything that was queued since it
//! last ran, and passes each reply to its caller, so many calls share one system call.

use super::Stream;
use super::codec::{ToClient, ToServer};
use super::frames::{Frames, encode_frame};
use serde::{Serialize, de::DeserializeOwned};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll, Waker};
use tarpc::ServerError;
use tarpc::client::RpcError;
use tokio::sync::{Semaphore, oneshot};

/// Receives the reply to a call.
type Caller<Resp> = oneshot::Sender<Result<Resp, ServerError>>;

/// The calls on one connection.
pub(super) struct Exchange<Resp> {
    max_frame_bytes: usize,
    /// One permit for each additional call that can be in flight.
    permits: Semaphore,
    write_buffer: RefCell<Vec<u8>>,
    /// Wakes the writing task.
    writer: RefCell<Option<Waker>>,
    /// The waiting callers, by call ID. `None` if the connection has failed.
    callers: RefCell<Option<BTreeMap<u64, Caller<Resp>>>>,
    next_id: Cell<u64>,
}

/// Removes a call whose caller is gone.
struct CallGuard<'a, Resp> {
    exchange: &'a Exchange<Resp>,
    id: u64,
}

impl<Resp> Drop for CallGuard<'_, Resp> {
    fn drop(&mut self) {
        if let Some(waiting) = &mut *self.exchange.callers.borrow_mut() {
            waiting.remove(&self.id);
        }
    }
}

impl<Resp: DeserializeOwned> Exchange<Resp> {
    pub(super) fn new(max_frame_bytes: usize, max_in_flight: usize) -> Self {
        Exchange {
            max_frame_bytes,
            permits: Semaphore::new(max_in_flight.clamp(1, Semaphore::MAX_PERMITS)),
            write_buffer: RefCell::default(),
            writer: RefCell::default(),
            callers: RefCell::new(Some(BTreeMap::new())),
            next_id: Cell::new(1),
        }
    }

    /// Sends a request and waits for its reply.
    pub(super) async fn call<Req: Serialize>(&self, request: &Req) -> Result<Resp, RpcError> {
        let _permit = self.permits.acquire().await.map_err(|_| RpcError::Shutdown)?;

        // Register the caller, queue the frame, and wake the task that writes it.
        let id = self.next_id.get();
        self.next_id.set(id + 1);
        let (caller, reply) = oneshot::channel();
        match &mut *self.callers.borrow_mut() {
            Some(callers) => callers.insert(id, caller),
            None => return Err(RpcError::Shutdown),
        };
        let _guard = CallGuard { exchange: self, id };
        encode_frame(
            &ToServer::Call { id, message: request },
            self.max_frame_bytes,
            &mut self.write_buffer.borrow_mut(),
        )
        .map_err(|error| RpcError::Send(format!("cannot send the request: {error}").into()))?;
        if let Some(writer) = self.writer.borrow_mut().take() {
            writer.wake();
        }

        match reply.await {
            Ok(reply) => reply.map_err(RpcError::Server),
            Err(_) => Err(RpcError::Shutdown),
        }
    }

    /// Writes requests and reads replies until the stream fails.
    pub(super) async fn run(&self, stream: Box<dyn Stream>) -> io::Error {
        let mut frames = Frames::new(stream, self.max_frame_bytes);
        let error = poll_fn(|cx| self.poll(&mut frames, cx)).await;
        // This notifies all waiting callers.
        self.callers.replace(None);
        error
    }

    fn poll(&self, frames: &mut Frames, cx: &mut Context<'_>) -> Poll<io::Error> {
        // Pass each reply that has arrived to its caller.
        loop {
            match frames.poll_message::<ToClient<Resp>>(cx) {
                Poll::Ready(Ok(message)) => {
                    let (id, reply) = message.into_reply();
                    let caller =
                        self.callers.borrow_mut().as_mut().and_then(|waiting| waiting.remove(&id));
                    if let Some(caller) = caller {
                        // Ignore the error if the caller is gone.
                        let _ = caller.send(reply);
                    }
                }
                Poll::Ready(Err(error)) => return Poll::Ready(error),
                Poll::Pending => break,
            }
        }

        // Write the queued requests, until none are left or the socket is full.
        loop {
            match frames.poll_flush_frames(cx) {
                Poll::Ready(Ok(())) if self.write_buffer.borrow().is_empty() => break,
                Poll::Ready(Ok(())) => frames.enqueue(&mut self.write_buffer.borrow_mut()),
                Poll::Ready(Err(error)) => return Poll::Ready(error),
                Poll::Pending => break,
            }
        }
        *self.writer.borrow_mut() = Some(cx.waker().clone());
        Poll::Pending
    }
}
