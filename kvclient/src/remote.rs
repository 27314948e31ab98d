//! Both ends of the protocol. [`Remote`] sends calls, [`KvService`] answers them, and both record
//! every message (KvSend, KvRecv).
//!
//! A call ends at its deadline. A response that arrives later is dropped.
//!
//! Decision: the kit records messages here, below the student's code, just as it records the start,
//! end and execution of each operation. The judge compares the student's records against the kit's.
//! Rejected: trusting the student's records; deriving all of them, which would leave nothing to
//! learn in lab 1.

use crate::protocol::{
    KvEnd, KvRpc, KvRpcRequest, KvRpcResponse, Op, Request, Response, Server, Status,
};
use futures::future::{Either, select};
use labrpc::schema::{Event, KvKind, Node, Stamp};
use labrpc::{Host, Incoming, incoming, refuse, reply_with_stamp};
use std::future::Future;
use std::io::ErrorKind;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tarpc::context::Context;

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use crate::deprecated::Recorded;

/// Returns the output of `future`, or `None` if it is not ready by `deadline`.
pub async fn until<T>(
    host: &dyn Host,
    deadline: Duration,
    future: impl Future<Output = T>,
) -> Option<T> {
    match select(pin!(future), host.sleep_until(deadline)).await {
        Either::Left((value, _)) => Some(value),
        Either::Right(_) => None,
    }
}

/// A connection from a client or server to a server.
#[derive(Clone)]
pub struct Remote {
    to: Server,
    end: KvEnd,
    host: Rc<dyn Host>,
}

impl Remote {
    /// Creates a connection from `host`'s node to server `to`.
    pub fn new(host: Rc<dyn Host>, to: Server, end: KvEnd) -> Remote {
        Remote { to, end, host }
    }

    /// Returns the server's ID.
    pub fn server(&self) -> Server {
        self.to
    }

    /// Sends a client's request and waits for the response until `deadline`. `None` means
    /// that no response arrived, so the outcome is unknown.
    pub async fn request(&self, request: &Request, deadline: Duration) -> Option<Response> {
        let rpc = KvRpcRequest::Request { request: request.clone() };
        let call = self.call_and_record(request.op, KvKind::Request, KvKind::Reply, rpc, deadline);
        match call.await? {
            KvRpcResponse::Request(response) => Some(response),
            _ => None,
        }
    }

    /// Forwards a client's request and waits for the response until `deadline`.
    pub async fn forward(&self, request: &Request, deadline: Duration) -> Option<Response> {
        let rpc = KvRpcRequest::Forward { request: request.clone() };
        let op = request.op;
        let call = self.call_and_record(op, KvKind::Forward, KvKind::ForwardReply, rpc, deadline);
        match call.await? {
            KvRpcResponse::Forward(response) => Some(response),
            _ => None,
        }
    }

    /// Makes a call, and records the request as `kind` and the response as `response_kind`.
    async fn call_and_record(
        &self,
        op: Op,
        kind: KvKind,
        response_kind: KvKind,
        rpc: KvRpcRequest,
        deadline: Duration,
    ) -> Option<KvRpcResponse> {
        let recorder = self.host.recorder();
        let stamp = recorder.record(Event::KvSend { kind, to: self.to.into(), op }, None, None);
        // Send no stamp without a trace: the receiver would name a cause that is recorded nowhere.
        let stamp = if recorder.is_enabled() { Some(stamp) } else { None };
        let (cause, response) = self.call(stamp, rpc, deadline).await?;
        let event = Event::KvRecv { kind: response_kind, from: self.to.into(), op };
        recorder.record(event, None, cause);
        Some(response)
    }

    /// Notifies the server that `me` has just started. Returns whether the server responded.
    pub async fn announce(&self, me: Server, deadline: Duration) -> bool {
        let rpc = KvRpcRequest::ServerJoin { server: me };
        self.call(self.host.recorder().last(), rpc, deadline).await.is_some()
    }

    /// Requests the server's status. The response includes the stamp of the server's last record.
    pub async fn status(&self, deadline: Duration) -> Option<(Status, Option<Stamp>)> {
        match self.call(self.host.recorder().last(), KvRpcRequest::Status {}, deadline).await? {
            (stamp, KvRpcResponse::Status(status)) => Some((status, stamp)),
            _ => None,
        }
    }

    async fn call(
        &self,
        stamp: Option<Stamp>,
        rpc: KvRpcRequest,
        deadline: Duration,
    ) -> Option<(Option<Stamp>, KvRpcResponse)> {
        until(&*self.host, deadline, self.end.call_stamped(stamp, rpc)).await?.ok()
    }
}

/// Handles the calls on a server. Students write the implementation.
#[allow(async_fn_in_trait, reason = "all tasks of a server run on one thread")]
pub trait Handlers: Clone {
    /// Handles a client's request.
    async fn request(&self, request: Request) -> Response;
    /// Handles a client request forwarded by another server.
    async fn forward(&self, from: Server, request: Request) -> Response;
    /// Handles the announcement that another server has just started.
    fn server_join(&self, server: Server);
    /// Returns this server's status.
    fn status(&self) -> Status;
}

/// Serves these calls: records every message and passes it to the handlers. tarpc generates
/// `serve()`.
#[derive(Clone)]
pub struct KvService<H> {
    host: Rc<dyn Host>,
    handlers: H,
}

impl<H: Handlers> KvService<H> {
    /// Serves these handlers on `host`'s node.
    pub fn new(host: Rc<dyn Host>, handlers: H) -> Self {
        KvService { host, handlers }
    }

    /// Records the arrival of a call.
    fn record_request(&self, kind: KvKind, call: Incoming, op: Op) {
        self.host.recorder().record(Event::KvRecv { kind, from: call.from, op }, None, call.stamp);
    }

    /// Records that the response is being sent, and attaches the record's stamp to it.
    fn record_response(&self, kind: KvKind, to: Node, op: Op) {
        let recorder = self.host.recorder();
        let stamp = recorder.record(Event::KvSend { kind, to, op }, None, None);
        // Send no stamp without a trace: the caller would name a cause that is recorded nowhere.
        if recorder.is_enabled() {
            reply_with_stamp(stamp);
        }
    }
}

// `refuse` ends the handler and sends the caller an error in place of a response. Student code
// therefore never receives a request that is too large to fit in a server-to-server message.
impl<H: Handlers> KvRpc for KvService<H> {
    async fn request(self, _: Context, request: Request) -> Response {
        if let Err(error) = request.check_size() {
            return refuse(ErrorKind::InvalidInput, error.to_string()).await;
        }
        let Some(call) = incoming() else {
            return refuse(ErrorKind::PermissionDenied, "the sender is unknown".to_owned()).await;
        };

        let op = request.op;
        self.record_request(KvKind::Request, call, op);
        let response = self.handlers.request(request).await;
        self.record_response(KvKind::Reply, call.from, op);
        response
    }

    async fn forward(self, _: Context, request: Request) -> Response {
        if let Err(error) = request.check_size() {
            return refuse(ErrorKind::InvalidInput, error.to_string()).await;
        }
        let Some(call @ Incoming { from: Node::Server(server), .. }) = incoming() else {
            let reason = "only servers may forward requests".to_owned();
            return refuse(ErrorKind::PermissionDenied, reason).await;
        };

        let op = request.op;
        self.record_request(KvKind::Forward, call, op);
        let response = self.handlers.forward(server, request).await;
        self.record_response(KvKind::ForwardReply, server.into(), op);
        response
    }

    async fn server_join(self, _: Context, server: Server) {
        self.handlers.server_join(server);
    }

    async fn status(self, _: Context) -> Status {
        self.handlers.status()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::{KvCall, KvOutcome};
    use futures::FutureExt;
    use labrpc::schema::Record;
    use labrpc::{Disk, Handler, LocalBoxFuture, Packet, Recorder, ServiceHandler, Sink, encode};
    use std::ops::RangeInclusive;

    struct TestSink {
        is_enabled: bool,
    }

    impl Sink for TestSink {
        fn now_ns(&self) -> u64 {
            0
        }

        fn take(&self, _: Record) {}

        fn keeps(&self) -> bool {
            self.is_enabled
        }
    }

    /// A host that provides only a recorder.
    struct TestHost(Recorder);

    impl Host for TestHost {
        fn recorder(&self) -> &Recorder {
            &self.0
        }

        fn now(&self) -> Duration {
            unreachable!()
        }

        fn sleep_until(&self, _: Duration) -> LocalBoxFuture<'static, ()> {
            unreachable!()
        }

        fn spawn(&self, _: LocalBoxFuture<'static, ()>) {
            unreachable!()
        }

        fn draw(&self, _: RangeInclusive<u64>) -> u64 {
            unreachable!()
        }

        fn disk(&self) -> Rc<dyn Disk> {
            unreachable!()
        }
    }

    #[derive(Clone)]
    struct TestHandlers;

    impl Handlers for TestHandlers {
        async fn request(&self, _: Request) -> Response {
            Response::Done(KvOutcome::Done {})
        }

        async fn forward(&self, _: Server, _: Request) -> Response {
            unreachable!()
        }

        fn server_join(&self, _: Server) {}

        fn status(&self) -> Status {
            unreachable!()
        }
    }

    /// Sends one request to a server, and returns the stamp of its response.
    fn response_stamp(sink: TestSink) -> Option<Stamp> {
        let me = Node::Server(Server(1));
        let recorder = Recorder::new(Rc::new(sink), me, 1);
        let service = KvService::new(Rc::new(TestHost(recorder.clone())), TestHandlers);
        let handler = ServiceHandler::new(me, recorder.stamps(), service.serve());

        let op = Op { client_id: 1, op_id: 1 };
        let request = Request { op, call: KvCall::Delete { key: "k".to_owned() } };
        let body = encode(&KvRpcRequest::Request { request });
        let response = handler.handle(Packet { from: Node::Client(1), stamp: None, body });
        response.now_or_never().expect("the handlers never wait").expect("it is valid").stamp
    }

    #[test]
    fn a_response_has_a_stamp_only_if_the_server_records_a_trace() {
        assert!(response_stamp(TestSink { is_enabled: true }).is_some());
        assert_eq!(response_stamp(TestSink { is_enabled: false }), None);
    }
}
