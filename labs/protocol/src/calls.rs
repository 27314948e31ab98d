//! Both ends of a call. They record each message, and pass the caller's span to the server.

use crate::cancellation::{Cancellation, RunningHandlers};
use crate::deadline::Timeout;
use crate::{errors, events};
use labrpc::schema::{Event, Kind, Node, Server, Stamp};
use labrpc::{
    CANCELLATION_SERVICE, Handler, Host, LocalBoxFuture, NoReply, Packet, Recorder, Wire, decode,
    encode,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::any::type_name;
use std::cell::Cell;
use std::fmt::{self, Debug, Write};
use std::marker::PhantomData;
use std::rc::Rc;
use tarpc::client::RpcError;
use tarpc::context::Context;
use tarpc::server::Serve;
use tarpc::{RequestName, ServerError};
use tracing::Instrument;

/// The trace has at most this many characters of a message's arguments or result.
pub const MAX_MESSAGE_CHARS: usize = 200;

/// Returns the kind of a lost message. The flag is true for replies.
pub(crate) type Describe = fn(&[u8], bool) -> Option<Kind>;

/// Carries a node's calls. The simulation and TCP implement this trait.
pub trait Network {
    /// Returns a connection for one call of `method`.
    fn wire(&self, to: Server, service: &'static str, method: &str) -> Rc<dyn Wire>;

    /// Works like [`wire`](Self::wire), for a server or a client.
    ///
    /// # Panics
    /// By default, panics unless `to` is a server.
    fn wire_to(&self, to: Node, service: &'static str, method: &str) -> Rc<dyn Wire> {
        self.wire(to.server().expect("this network can call only servers"), service, method)
    }

    /// Returns a connection for a library that records its own messages, such as Raft.
    fn raw_wire(&self, to: Server, service: &'static str, _describe: Describe) -> Rc<dyn Wire> {
        self.wire(to, service, service)
    }

    /// Passes the requests for `service` to `handler`.
    fn serve(&self, service: &'static str, handler: Rc<dyn Handler>);

    /// Returns the connection to the node's [device](crate::Node::call_device), if it has one.
    fn device(&self) -> Option<Rc<dyn Wire>> {
        None
    }
}

/// What a node needs to make calls.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) host: Rc<dyn Host>,
    pub(crate) network: Rc<dyn Network>,
    pub(crate) uses_tarpc_semantics: Rc<Cell<bool>>,
}

impl Caller {
    /// Sends a cancellation from a new task, which never runs if the call was dropped by a crash.
    fn cancel(&self, to: Node, cancellation: Cancellation) {
        let network = self.network.clone();
        let recorder = self.host.recorder().clone();
        self.host.spawn(Box::pin(async move {
            let wire = network.wire_to(to, CANCELLATION_SERVICE, &cancellation.name);
            cancellation.send(&recorder, to, &*wire).await;
        }));
    }
}

/// The caller's end of a connection. After an error, the server may or may not have handled the
/// request.
///
/// The client of a service `MyService` has the type
/// `MyServiceClient<Stub<MyServiceRequest, MyServiceResponse>>`.
pub struct Stub<Request, Response> {
    caller: Caller,
    to: Node,
    types: PhantomData<fn(Request) -> Response>,
}

impl<Request, Response> Stub<Request, Response> {
    pub(crate) fn new(caller: Caller, to: Node) -> Self {
        Stub { caller, to, types: PhantomData }
    }
}

impl<Request, Response> Clone for Stub<Request, Response> {
    fn clone(&self) -> Self {
        Stub::new(self.caller.clone(), self.to)
    }
}

impl<Request, Response> tarpc::client::stub::Stub for Stub<Request, Response>
where
    Request: Serialize + RequestName + Debug,
    Response: DeserializeOwned + Debug,
{
    type Req = Request;
    type Resp = Response;

    async fn call(&self, context: Context, request: Request) -> Result<Response, RpcError> {
        let caller = &self.caller;
        let to = self.to;
        let timeout = Timeout::of(&context);
        let method = method_name(&request);
        let event = Event::RpcSend {
            to,
            method: method.clone(),
            is_reply: false,
            text: summarize(&request),
        };
        let sent = caller.host.recorder().record(event, None, None);

        let mut call = PendingCall { caller, to, method: &method, sent, has_ended: false };
        let result = self.exchange(&request, &method, sent, timeout).await;
        call.has_ended = true;

        // The trace gets the original error, which says more than `Shutdown`.
        let Err(error) = &result else { return result };
        call.record_failure(errors::describe(error));
        if caller.uses_tarpc_semantics.get()
            && errors::is_disconnection(error, to, type_name::<Request>())
        {
            return Err(RpcError::Shutdown);
        }
        result
    }
}

impl<Request: Serialize, Response: DeserializeOwned + Debug> Stub<Request, Response> {
    /// Sends the request that was recorded as `sent`, waits for the reply, and records that.
    async fn exchange(
        &self,
        request: &Request,
        method: &str,
        sent: Stamp,
        timeout: Timeout,
    ) -> Result<Response, RpcError> {
        // The request comes first, because the simulation takes the first byte for the method.
        let body = encode(&(request, events::current_span(), timeout));
        let recorder = self.caller.host.recorder();
        let wire = self.caller.network.wire_to(self.to, type_name::<Request>(), method);
        let call = wire.call(Packet { from: recorder.node(), stamp: Some(sent), body });
        let mut time_limit = timeout.duration();
        if self.caller.uses_tarpc_semantics.get() {
            time_limit += timeout.grace();
        }
        let reply = match tokio::time::timeout(time_limit, call).await {
            // Over TCP, the server's timer can be noticed before the caller's.
            Ok(Err(RpcError::Server(error))) if error == NoReply::Unwanted.error() => {
                return Err(RpcError::DeadlineExceeded);
            }
            Ok(reply) => reply?,
            Err(_) => return Err(RpcError::DeadlineExceeded),
        };

        let response: Response = decode(&reply.body).map_err(errors::invalid_data)?;
        let text = summarize(&response);
        let event =
            Event::RpcRecv { from: self.to, method: method.to_owned(), is_reply: true, text };
        recorder.record(event, None, reply.stamp);
        Ok(response)
    }
}

/// Records and cancels a call whose future is dropped before it has ended.
struct PendingCall<'a> {
    caller: &'a Caller,
    to: Node,
    method: &'a str,
    sent: Stamp,
    has_ended: bool,
}

impl PendingCall<'_> {
    fn record_failure(&self, error: String) {
        let event = Event::RpcFailed { to: self.to, method: self.method.to_owned(), error };
        self.caller.host.recorder().record(event, None, Some(self.sent));
    }
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        if self.has_ended {
            return;
        }
        self.record_failure("the caller gave up".to_owned());
        // A panic may have left the runtime, where spawning a task would abort the process.
        if self.caller.uses_tarpc_semantics.get() && !std::thread::panicking() {
            self.caller.cancel(self.to, Cancellation::new(self.method, self.sent));
        }
    }
}

/// The server's end.
pub(crate) struct Service<S> {
    pub(crate) service: S,
    pub(crate) recorder: Recorder,
    pub(crate) handlers: Rc<RunningHandlers>,
    pub(crate) uses_tarpc_semantics: Rc<Cell<bool>>,
}

impl<S> Handler for Service<S>
where
    S: Serve<Req: DeserializeOwned + Debug, Resp: Serialize + Debug> + Clone + 'static,
{
    fn handle(
        &self,
        packet: Packet<Vec<u8>>,
    ) -> LocalBoxFuture<'static, Result<Packet<Vec<u8>>, ServerError>> {
        let service = self.service.clone();
        let recorder = self.recorder.clone();
        let handlers = self.handlers.clone();
        let is_cancellable = self.uses_tarpc_semantics.get();
        Box::pin(async move {
            let (request, span, timeout): (S::Req, events::CallerSpan, Timeout) =
                decode(&packet.body).map_err(errors::invalid_data)?;
            let from = packet.from;
            let method = method_name(&request);
            let event = Event::RpcRecv {
                from,
                method: method.clone(),
                is_reply: false,
                text: summarize(&request),
            };
            let received = recorder.record(event, None, packet.stamp);

            // Run the handler in the caller's span, with the request as the cause of its events.
            let handler =
                service.serve(timeout.context(), request).instrument(events::continue_span(span));
            let response = match packet.stamp {
                Some(sent) if is_cancellable => {
                    let handler =
                        handlers.run(sent, &method, timeout.duration(), Box::pin(handler));
                    labrpc::with_cause(received, handler).await?
                }
                _ => labrpc::with_cause(received, handler).await?,
            };

            let event =
                Event::RpcSend { to: from, method, is_reply: true, text: summarize(&response) };
            let stamp = Some(recorder.record(event, None, Some(received)));
            Ok(Packet { from: recorder.node(), stamp, body: encode(&response) })
        })
    }
}

/// tarpc names a request `Service.method`.
fn method_name(request: &impl RequestName) -> String {
    request.name().rsplit('.').next().unwrap_or_default().to_owned()
}

/// Returns the arguments or the result: `txn: 7` for `Vote { txn: 7 }`, and `true` for
/// `Vote(true)`.
fn summarize(message: &dyn Debug) -> String {
    // Formatting stops at the limit, so a large message costs no more than a small one.
    let mut writer = LimitedWriter::default();
    let is_complete = write!(writer, "{message:?}").is_ok();

    // Remove the name and the brackets. Incomplete text has no closing bracket.
    let text = writer.text.trim_start_matches(|character| !matches!(character, '(' | '{'));
    let end = if is_complete { text.len().saturating_sub(1) } else { text.len() };
    let text = text.get(1..end).unwrap_or_default().trim();

    if is_complete && text.chars().count() <= MAX_MESSAGE_CHARS {
        return text.to_owned();
    }
    text.chars().take(MAX_MESSAGE_CHARS - 1).chain(['…']).collect()
}

/// Collects formatted text, and fails once it has more than the trace can show.
#[derive(Default)]
struct LimitedWriter {
    text: String,
}

impl Write for LimitedWriter {
    fn write_str(&mut self, piece: &str) -> fmt::Result {
        // Both limits leave room for the method's name. A character has up to four bytes.
        const MAX_PIECE_CHARS: usize = 2 * MAX_MESSAGE_CHARS;
        const MAX_TOTAL_BYTES: usize = 5 * MAX_MESSAGE_CHARS;

        self.text.extend(piece.chars().take(MAX_PIECE_CHARS));
        let is_truncated = piece.chars().nth(MAX_PIECE_CHARS).is_some();
        if is_truncated || self.text.len() > MAX_TOTAL_BYTES {
            return Err(fmt::Error);
        }
        Ok(())
    }
}
