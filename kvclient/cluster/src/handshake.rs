//! The handshake at the start of every connection: who is connecting, to which cluster, and for
//! what purpose. Nothing is read before the handshake, and nothing is sent after a rejection.
//!
//! The client (the side that opens the connection, often another server) sends a hello: 8 magic
//! bytes ("raftlab"), a 4-byte protocol version, a 2-byte big-endian length, and a postcard-encoded
//! body. The response is a 2-byte length and a `Result`. This framing never changes, so that any
//! two versions can reject each other with an error message. Both messages may end with an
//! extension, which is ignored by versions that do not understand it.

use crate::auth::Credentials;
use crate::timeouts::RESPONSE_TIMEOUT;
use crate::tls::{ANY_SERVER, PeerCertificate, Tls, explain_tls_error, reject_tls, server_name};
use labrpc::schema::Node;
use labrpc::tcp::{Connector, Stream};
use labrpc::{LocalBoxFuture, encode, system};
use portable_tokio::time::{sleep, timeout};
use raftlab_types::Server;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::io::{self, ErrorKind};
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const MAGIC: [u8; 8] = *b"raftlab\n";
/// The only protocol version that this program supports.
pub const PROTOCOL: u32 = 1;
/// Maximum length of a hello.
const MAX_HELLO_BYTES: u16 = 4096;
/// Maximum length of a response, which contains at most an error message with two cluster names.
/// The first two bytes of an HTTP response decode to a larger length.
const MAX_REPLY_BYTES: u16 = 4 * MAX_HELLO_BYTES;
/// The first bytes of a TLS server's response to a plaintext client. Interpreted as a length, they
/// are larger than any response with a realistic cluster name.
const TLS_ALERT_PREFIX: [u8; 2] = [0x15, 0x03];
/// How long a new connection may stay silent before another one is tried too.
const RECONNECT_DELAY: Duration = Duration::from_secs(2);

/// The sender's name on a connection that does not belong to a client with an assigned ID.
pub(crate) const ANONYMOUS_CLIENT: Node = Node::Client(0);

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// Raft messages between servers.
    Raft,
    /// The key/value protocol.
    Kv,
    /// [`NodeRpc`](crate::protocol::NodeRpc).
    Node,
    /// Other requests between servers.
    Peer,
    /// Server-to-server requests about the cluster itself. A server can send these even before it
    /// has joined a cluster.
    Control,
    /// Client requests that servers forward to the leader.
    Replica,
    /// Lease requests from servers to the leader.
    Store,
    /// Raft messages between servers that run the store. Servers that run the lab service would be
    /// unable to read the store's log.
    StoreRaft,
    /// A new machine presents its [join token](crate::join). The extensions carry the request and
    /// the response.
    Enroll,
}

/// The extension of a client's hello. Earlier versions send none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientExtension {
    /// How the client logs in.
    pub credentials: Option<Credentials>,
    /// Whether the client asks for a [`Reservation`](crate::Reservation).
    pub wants_client_id: bool,
}

/// The client's part of the handshake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The expected cluster. Optional for clients.
    pub cluster: Option<String>,
    /// The sender.
    pub from: Node,
    /// The expected server, if the client knows it.
    pub to: Option<Server>,
    /// The purpose of the connection.
    pub purpose: Purpose,
    /// The sender's identity, if it is a server. The field keeps its original name because external
    /// programs use it.
    pub card: Option<ServerIdentity>,
}

/// The identity of a server and its disk, which other servers use to decide whether it may
/// participate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerIdentity {
    /// The ID of the disk.
    pub disk: u64,
    /// The number of times the server has started from this disk.
    pub start: u32,
    /// A random number generated at startup.
    pub drawn: u64,
    /// The initial members of its cluster.
    pub members: Vec<Server>,
}

/// The server's part of the handshake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    /// The server's cluster.
    pub cluster: String,
    /// The server's ID.
    pub server: Server,
    /// The server's identity.
    pub card: ServerIdentity,
}

/// Validates a server's response. Returns an error message to reject the server.
pub type Check = Rc<dyn Fn(&Welcome) -> Result<(), String>>;

/// The client's side of the handshake on each new connection. If either side rejects the other, the
/// result is an error of kind `PermissionDenied` with a message.
pub struct Handshake {
    /// The hello to send.
    pub hello: Hello,
    /// Checks the response.
    pub check: Check,
    /// The TLS configuration, if the cluster uses TLS.
    pub tls: Option<Tls>,
    /// The extension to send.
    pub extension: Vec<u8>,
}

impl Handshake {
    /// Creates a handshake that sends `hello` and accepts any server that does not reject it.
    pub fn new(hello: Hello, tls: Option<Tls>) -> Handshake {
        Handshake { hello, check: Rc::new(|_| Ok(())), tls, extension: Vec::new() }
    }

    /// Identifies the caller as a client, which may log in with these credentials.
    pub fn for_client(self, credentials: Option<Credentials>) -> Handshake {
        Handshake {
            extension: encode(&ClientExtension { credentials, wants_client_id: false }),
            ..self
        }
    }

    /// Performs the handshake on a new connection.
    pub fn perform(
        &self,
        socket: Box<dyn Stream>,
    ) -> LocalBoxFuture<'static, io::Result<Box<dyn Stream>>> {
        let hello = self.hello.clone();
        let check = self.check.clone();
        let tls = self.tls.clone();
        let extension = self.extension.clone();
        Box::pin(async move {
            let (stream, reply) = call(socket, &hello, &extension, tls.as_ref()).await?;
            let welcome = reply.answer.map_err(permission_denied_error)?;
            check(&welcome).map_err(permission_denied_error)?;
            Ok(stream)
        })
    }
}

impl Connector for Handshake {
    fn open(
        self: Rc<Self>,
        address: String,
    ) -> LocalBoxFuture<'static, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            let attempt = async || {
                let (socket, _) = system::connect(&address).await?;
                self.perform(socket).await
            };
            repeat_while_silent(attempt).await
        })
    }

    fn pass(&self, socket: TcpStream) -> LocalBoxFuture<'static, io::Result<Box<dyn Stream>>> {
        self.perform(Box::new(socket))
    }
}

/// Makes an attempt to connect, and starts afresh at intervals while it has no result. A proxy may
/// have lost the connection, and TCP would notice the end of a long outage late. The first attempt
/// continues, because it may just be slow.
pub(crate) async fn repeat_while_silent<T, E>(
    attempt: impl AsyncFn() -> Result<T, E>,
) -> Result<T, E> {
    let later_attempts = async {
        sleep(RECONNECT_DELAY).await;
        loop {
            match timeout(RESPONSE_TIMEOUT, Box::pin(attempt())).await {
                Ok(Ok(connection)) => return Ok(connection),
                // The server may have refused only because it is busy with the first attempt.
                Ok(Err(_)) => sleep(RECONNECT_DELAY).await,
                Err(_) => {}
            }
        }
    };
    portable_tokio::select! {
        biased;
        result = attempt() => result,
        result = later_attempts => result,
    }
}

/// A server's response to a hello.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The server's identity, or its reason for rejecting the client.
    pub answer: Result<Welcome, String>,
    /// The extension that follows the response; empty if the peer's version has no extensions.
    pub extension: Vec<u8>,
}

/// Performs the handshake on a new socket, with TLS if the cluster uses it.
///
/// # Errors
/// Returns an error if [`exchange`] fails or one side rejects the other's certificate.
pub async fn call(
    socket: impl Stream + 'static,
    hello: &Hello,
    extension: &[u8],
    tls: Option<&Tls>,
) -> io::Result<(Box<dyn Stream>, Reply)> {
    let (stream, reply, _) = call_with_certificate(socket, hello, extension, tls).await?;
    Ok((stream, reply))
}

/// Like [`call`]. Also returns the server's certificate.
///
/// # Errors
/// Fails in the same cases as [`call`].
pub async fn call_with_certificate(
    socket: impl Stream + 'static,
    hello: &Hello,
    extension: &[u8],
    tls: Option<&Tls>,
) -> io::Result<(Box<dyn Stream>, Reply, Option<PeerCertificate>)> {
    let (mut stream, certificate): (Box<dyn Stream>, _) = match tls {
        Some(tls) => {
            let expected_name = hello.to.map_or(ANY_SERVER.to_owned(), server_name);
            let stream = tls.connect(socket, &expected_name).await?;
            let (_, connection) = stream.get_ref();
            let certificate = PeerCertificate::of(connection);
            (Box::new(stream), certificate)
        }
        None => (Box::new(socket), None),
    };
    // The client learns that the server rejected its certificate only after its own TLS handshake
    // has succeeded.
    let reply = exchange(&mut *stream, hello, extension).await.map_err(explain_tls_error)?;
    Ok((stream, reply, certificate))
}

fn permission_denied_error(reason: String) -> io::Error {
    io::Error::new(ErrorKind::PermissionDenied, reason)
}

/// Sends a hello and waits for the response.
///
/// # Errors
/// Returns an error if the connection breaks or the server rejects the client.
pub async fn say_hello(stream: &mut (impl Stream + ?Sized), hello: &Hello) -> io::Result<Welcome> {
    exchange(stream, hello, &[]).await?.answer.map_err(permission_denied_error)
}

/// Sends a hello with an extension and waits for the response.
///
/// # Errors
/// Returns an error if the connection breaks or the other side does not speak this protocol.
pub async fn exchange(
    stream: &mut (impl Stream + ?Sized),
    hello: &Hello,
    extension: &[u8],
) -> io::Result<Reply> {
    let payload = [&encode(hello), extension].concat();
    let Ok(length @ ..=MAX_HELLO_BYTES) = u16::try_from(payload.len()) else {
        return Err(invalid_data_error("the cluster name or the login is too long"));
    };
    let message = [&MAGIC[..], &PROTOCOL.to_be_bytes(), &length.to_be_bytes(), &payload].concat();
    stream.write_all(&message).await?;
    read_reply(stream).await
}

/// Reads the response to a hello.
async fn read_reply(stream: &mut (impl Stream + ?Sized)) -> io::Result<Reply> {
    let length = stream.read_u16().await.map_err(|error| match error.kind() {
        ErrorKind::UnexpectedEof => io::Error::new(
            ErrorKind::ConnectionAborted,
            "the server closed the connection during the handshake. Make sure this is the port \
             used by servers and `kv` rather than the HTTP port, and check whether the server \
             requires TLS",
        ),
        _ => error,
    })?;
    if length.to_be_bytes() == TLS_ALERT_PREFIX {
        return Err(invalid_data_error(
            "the server requires TLS, but no certificate is configured. For `kv`, set --tls; for a \
             server, set --security-authority, --security-certificate and --security-key",
        ));
    }
    if length > MAX_REPLY_BYTES {
        return Err(protocol_error());
    }

    let mut payload = vec![0; usize::from(length)];
    stream.read_exact(&mut payload).await?;
    let (answer, extension) = split_extension(&payload).map_err(|_| protocol_error())?;
    Ok(Reply { answer, extension })
}

fn protocol_error() -> io::Error {
    invalid_data_error(
        "unexpected response: not a raftlab server, or an incompatible version. Check the address; \
         it may be the HTTP port",
    )
}

/// Splits a message from its trailing extension.
fn split_extension<T: DeserializeOwned>(bytes: &[u8]) -> postcard::Result<(T, Vec<u8>)> {
    postcard::take_from_bytes(bytes).map(|(message, rest)| (message, rest.to_vec()))
}

/// Reads a client's hello.
///
/// # Errors
/// Returns an error if the data is not a hello, in which case no response should be sent, or if the
/// version is not supported, in which case a response has already been sent.
pub async fn read_hello(stream: &mut (impl Stream + ?Sized)) -> io::Result<Hello> {
    read_extended_hello(stream).await.map(|(hello, _)| hello)
}

/// Reads a client's hello and its extension, which is empty for versions without extensions.
///
/// # Errors
/// Fails in the same cases as [`read_hello`].
pub async fn read_extended_hello(
    stream: &mut (impl Stream + ?Sized),
) -> io::Result<(Hello, Vec<u8>)> {
    let mut magic = [0; MAGIC.len()];
    stream.read_exact(&mut magic).await?;
    reject_tls(&magic)?;
    if magic != MAGIC {
        return Err(invalid_data_error(
            "not a raftlab client: the connection does not start with a handshake",
        ));
    }

    let version = stream.read_u32().await?;
    let length = stream.read_u16().await?;
    if length > MAX_HELLO_BYTES {
        return Err(invalid_data_error("not a raftlab client: the handshake is too long"));
    }
    let mut payload = vec![0; usize::from(length)];
    stream.read_exact(&mut payload).await?;

    // The framing is the same in every version, so the client can read this rejection.
    if version != PROTOCOL {
        let reason = format!(
            "protocol version mismatch: this server uses version {PROTOCOL}, but the client uses \
             version {version}. Run the same release on both sides"
        );
        refuse(stream, &reason).await?;
        return Err(invalid_data_error(&reason));
    }
    split_extension(&payload)
        .map_err(|error| invalid_data_error(&format!("cannot parse the handshake: {error}")))
}

/// Accepts the client.
///
/// # Errors
/// Returns an error if the connection breaks.
pub async fn welcome(stream: &mut (impl Stream + ?Sized), welcome: Welcome) -> io::Result<()> {
    reply(stream, Reply { answer: Ok(welcome), extension: Vec::new() }).await
}

/// Rejects the client with a reason.
///
/// # Errors
/// Returns an error if the connection breaks.
pub async fn refuse(stream: &mut (impl Stream + ?Sized), reason: &str) -> io::Result<()> {
    reply(stream, Reply { answer: Err(reason.to_owned()), extension: Vec::new() }).await
}

/// Responds to a hello.
///
/// # Errors
/// Returns an error if the connection breaks.
pub async fn reply(stream: &mut (impl Stream + ?Sized), reply: Reply) -> io::Result<()> {
    let payload = [encode(&reply.answer), reply.extension].concat();
    let length =
        u16::try_from(payload.len()).map_err(|_| invalid_data_error("the response is too long"))?;
    stream.write_all(&[&length.to_be_bytes()[..], &payload].concat()).await?;
    stream.flush().await
}

fn invalid_data_error(reason: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason.to_owned())
}
