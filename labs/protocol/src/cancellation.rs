//! Drops the handlers of calls that have expired or were cancelled.
//!
//! - Choice: a cancellation is a request to a service of its own, and identifies a call by the
//!   stamp of its `RpcSend`, which is unique across restarts.
//! - Reason: every network can carry, delay and lose it, and a released peer just rejects it.
//! - Rejected: a new kind of frame, which each network would have to implement.

use crate::deadline::CALL_TIMEOUT;
use crate::errors;
use labrpc::schema::{Event, LEVEL_FIELD, Node, Stamp};
use labrpc::{Handler, LocalBoxFuture, NoReply, Packet, Recorder, Wire, decode, encode};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tarpc::ServerError;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// The warning that a node records when it drops a handler. Its fields are `method`, `caller` and
/// `why`, and its cause is the request's `RpcRecv`.
pub const HANDLER_DROPPED: &str = "Handler dropped";

/// The space keeps it distinct from the methods of any trait.
const METHOD_PREFIX: &str = "cancel ";

/// Returns whether a recorded message with this method, such as `cancel ping`, is a cancellation.
pub fn is_cancellation(method: &str) -> bool {
    method.starts_with(METHOD_PREFIX)
}

/// The message with which a caller reports that it has dropped a call.
#[derive(Serialize, Deserialize)]
pub(crate) struct Cancellation {
    /// The name of this message in traces.
    pub(crate) name: String,
    request: Stamp,
}

impl Cancellation {
    pub(crate) fn new(method: &str, request: Stamp) -> Cancellation {
        Cancellation { name: format!("{METHOD_PREFIX}{method}"), request }
    }

    /// Sends it once. If it is lost, the handler still ends at its deadline.
    pub(crate) async fn send(self, recorder: &Recorder, to: Node, wire: &dyn Wire) {
        let body = encode(&self);
        let event = Event::RpcSend { to, method: self.name, is_reply: false, text: String::new() };
        let stamp = Some(recorder.record(event, None, Some(self.request)));
        // No reply is needed, but TCP connects and sends only while the call is polled.
        let call = wire.call(Packet { from: recorder.node(), stamp, body });
        let _ = timeout(CALL_TIMEOUT, call).await;
    }
}

/// A node's handlers that can be cancelled. As a [`Handler`], it receives the cancellations.
pub(crate) struct RunningHandlers {
    recorder: Recorder,
    /// The handlers of a repeated request share one signal.
    signals: RefCell<BTreeMap<Stamp, Rc<Notify>>>,
}

impl RunningHandlers {
    pub(crate) fn new(recorder: Recorder) -> RunningHandlers {
        RunningHandlers { recorder, signals: RefCell::default() }
    }

    /// Runs the handler of `request` until it returns, its time is up, or the caller cancels it.
    pub(crate) async fn run<T>(
        &self,
        request: Stamp,
        method: &str,
        time_limit: Duration,
        mut handler: LocalBoxFuture<'_, Result<T, ServerError>>,
    ) -> Result<T, ServerError> {
        let signal = self.signals.borrow_mut().entry(request).or_default().clone();
        let registration = Registration { handlers: self, request, signal };

        let why = tokio::select! {
            // After a pause, an expired handler must not take another step.
            biased;
            () = registration.signal.notified() => "the caller cancelled",
            () = sleep(time_limit) => "the deadline passed",
            response = &mut handler => return response,
        };

        let caller = request.node.to_string();
        let fields = [("method", method), ("caller", &caller), ("why", why), (LEVEL_FIELD, "WARN")];
        let fields = fields.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
        let event = Event::Logged { name: HANDLER_DROPPED.to_owned(), fields, span: None };
        self.recorder.record(event, None, None);
        Err(NoReply::Unwanted.error())
    }

    fn cancel(&self, packet: &Packet<Vec<u8>>) -> Result<Packet<Vec<u8>>, ServerError> {
        let Cancellation { name, request } = decode(&packet.body).map_err(errors::invalid_data)?;
        let from = packet.from;
        let event = Event::RpcRecv { from, method: name, is_reply: false, text: String::new() };
        self.recorder.record(event, None, packet.stamp);

        if let Some(signal) = self.signals.borrow().get(&request) {
            signal.notify_waiters();
        }
        Err(NoReply::Unwanted.error())
    }
}

impl Handler for RunningHandlers {
    fn handle(
        &self,
        packet: Packet<Vec<u8>>,
    ) -> LocalBoxFuture<'static, Result<Packet<Vec<u8>>, ServerError>> {
        Box::pin(std::future::ready(self.cancel(&packet)))
    }
}

/// Removes a request's signal when its last handler ends.
struct Registration<'a> {
    handlers: &'a RunningHandlers,
    request: Stamp,
    signal: Rc<Notify>,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        // One reference is the table's, and one is this handler's.
        if Rc::strong_count(&self.signal) == 2 {
            self.handlers.signals.borrow_mut().remove(&self.request);
        }
    }
}
