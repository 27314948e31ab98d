//! The service under test, and helpers for all test cases.

use labrpc::schema::{Node, Server, Stamp};
use labrpc::tcp::{Connection, Listener, Options, serve};
use labrpc::{End, Incoming, ServiceHandler};
use real_tokio::net::TcpSocket;
use real_tokio::sync::Semaphore;
use std::cell::{Cell, RefCell};
use std::future::Future;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;
use tarpc::client::RpcError;
use tarpc::client::stub::Stub;
use tarpc::context::Context;

/// Far more time than any machine needs: reaching this timeout means that something is hanging.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) const CLIENT: Node = Node::Client(7);
pub(super) const SERVER: Node = Node::Server(Server(1));

#[tarpc::service]
pub(super) trait Echo {
    /// Returns the text.
    async fn echo(text: String) -> String;
    /// Replies with this stamp instead of the server's last one.
    async fn reply_with(stamp: Stamp) -> ();
    /// Waits until the test releases it.
    async fn wait() -> u64;
    /// Returns this many bytes.
    async fn bytes(count: u64) -> Vec<u8>;
    /// Rejects the call.
    async fn refuse() -> ();
    /// Fails like a student's code would.
    async fn fail(unimplemented: bool) -> ();
    /// Allows the reply to be delayed.
    async fn delay() -> ();
}

/// The server, with access to its state for tests.
#[derive(Clone)]
pub(super) struct EchoServer(Rc<EchoState>);

pub(super) struct EchoState {
    /// A permit for every `wait` that has started.
    pub(super) started: Semaphore,
    /// A permit for every `wait` that may complete.
    pub(super) gate: Semaphore,
    /// A permit for every `wait` that has completed.
    pub(super) finished: Semaphore,
    /// Number of `wait` calls that were dropped before they completed.
    pub(super) dropped: Cell<u32>,
    /// The last request.
    pub(super) incoming: RefCell<Option<Incoming>>,
}

impl Default for EchoServer {
    fn default() -> Self {
        EchoServer(Rc::new(EchoState {
            started: Semaphore::new(0),
            gate: Semaphore::new(0),
            finished: Semaphore::new(0),
            dropped: Cell::new(0),
            incoming: RefCell::new(None),
        }))
    }
}

impl std::ops::Deref for EchoServer {
    type Target = EchoState;
    fn deref(&self) -> &EchoState {
        &self.0
    }
}

/// Counts a `wait` as dropped, unless the call completes and forgets this guard.
struct DropCounter(EchoServer);

impl Drop for DropCounter {
    fn drop(&mut self) {
        self.0.dropped.set(self.0.dropped.get() + 1);
    }
}

impl Echo for EchoServer {
    async fn echo(self, _: Context, text: String) -> String {
        self.incoming.replace(labrpc::incoming());
        text
    }

    async fn reply_with(self, _: Context, stamp: Stamp) {
        labrpc::reply_with_stamp(stamp);
    }

    async fn delay(self, _: Context) {
        labrpc::allow_delayed_reply();
    }

    async fn wait(self, _: Context) -> u64 {
        let guard = DropCounter(self.clone());
        self.started.add_permits(1);
        consume_permits(&self.gate, 1).await;
        self.finished.add_permits(1);
        std::mem::forget(guard);
        42
    }

    async fn bytes(self, _: Context, count: u64) -> Vec<u8> {
        vec![7; usize::try_from(count).expect("the count is small")]
    }

    async fn refuse(self, _: Context) {
        labrpc::refuse(std::io::ErrorKind::PermissionDenied, "not you".to_owned()).await
    }

    async fn fail(self, _: Context, unimplemented: bool) {
        if unimplemented {
            labrpc::not_implemented!("everything");
        }
        panic!("as planned");
    }
}

impl EchoServer {
    /// Creates a handler for the simulated network or for TCP. Its last record is always
    /// [`server_stamp`].
    pub(super) fn handler(
        &self,
    ) -> ServiceHandler<
        impl tarpc::server::Serve<Req = EchoRequest, Resp = EchoResponse> + Clone + 'static,
    > {
        ServiceHandler::new(SERVER, Rc::new(|| Some(server_stamp())), self.clone().serve())
    }

    /// Serves over TCP at `address`.
    pub(super) async fn start(&self, address: SocketAddr) -> labrpc::tcp::Server {
        serve(Listener::bind(address).await.expect("the port is free"), self.handler())
    }
}

pub(super) fn stamp(node: Node, seq: u64) -> Stamp {
    Stamp { node, inc: 1, seq }
}

/// Returns the stamp of the client's last record.
pub(super) fn client_stamp() -> Stamp {
    stamp(CLIENT, 3)
}

/// Returns the stamp of the server's last record.
pub(super) fn server_stamp() -> Stamp {
    stamp(SERVER, 5)
}

/// Timeouts long enough that no call times out before the test does.
pub(super) fn long_timeouts() -> Options {
    Options { connect_timeout: TEST_TIMEOUT, call_timeout: TEST_TIMEOUT, ..Options::default() }
}

/// Short timeouts, for calls that are expected to time out.
pub(super) fn short_timeouts() -> Options {
    Options { call_timeout: Duration::from_millis(200), ..long_timeouts() }
}

pub(super) type EchoEnd = End<EchoRequest, EchoResponse>;

pub(super) fn end(address: SocketAddr, options: Options) -> EchoEnd {
    End::over_tcp(CLIENT, Rc::new(|| Some(client_stamp())), Connection::new(address, options))
}

pub(super) fn client<E: Stub<Req = EchoRequest, Resp = EchoResponse>>(end: E) -> EchoClient<E> {
    EchoClient::from(end)
}

/// Starts a server on a free port. Returns its state, its handle, and a client with
/// [`long_timeouts`].
pub(super) async fn server_and_client() -> (EchoServer, labrpc::tcp::Server, EchoClient<EchoEnd>) {
    let server = EchoServer::default();
    let listener = server.start(any_port()).await;
    let client = client(end(listener.local_addr(), long_timeouts()));
    (server, listener, client)
}

/// Waits for `count` semaphore permits and consumes them.
pub(super) async fn consume_permits(semaphore: &Semaphore, count: u32) {
    semaphore.acquire_many(count).await.expect("no test closes a semaphore").forget();
}

/// Retries a call until it succeeds.
pub(super) async fn until_ok<T>(mut call: impl AsyncFnMut() -> Result<T, RpcError>) -> T {
    loop {
        match call().await {
            Ok(value) => return value,
            // Only paces the attempts; the duration does not matter.
            Err(_) => real_tokio::time::sleep(Duration::from_millis(5)).await,
        }
    }
}

/// Reserves a free port on which nothing is listening. On Linux, no other process gets the port
/// while the socket exists, but a server can still listen on it. On other systems, the port is
/// merely likely to stay free.
pub(super) fn reserve_port() -> (Option<TcpSocket>, SocketAddr) {
    let socket = TcpSocket::new_v4().expect("a socket can be created");
    socket.set_reuseaddr(true).expect("every system has this option");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port is free");
    let address = socket.local_addr().expect("the socket is bound");
    (cfg!(target_os = "linux").then_some(socket), address)
}

/// Any free port.
pub(super) fn any_port() -> SocketAddr {
    ([127, 0, 0, 1], 0).into()
}

/// Runs a test the way a node runs: on one thread, with local tasks.
pub(super) fn run_local<T>(test: impl Future<Output = T>) -> T {
    let test = async { real_tokio::time::timeout(TEST_TIMEOUT, test).await };
    labrpc::real::run(test).expect("the runtime starts").expect("the test hangs")
}
