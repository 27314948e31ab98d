//! A store accessed through the etcd protocol: Put, Range and Txn over gRPC. It uses HTTP/2
//! directly, so that the client has as little overhead as our native client.
//!
//! A gRPC call is a POST request whose body is a message with a five-byte prefix. The `grpc-status`
//! trailer carries the result.

use crate::proto;
use h2::client::SendRequest;
use http::{HeaderMap, HeaderValue, Method, Request};
use kv_load::{Client, OperationError, Store};
use raftlab_types::{KvCall, KvOutcome};
use std::io::{self, Cursor, ErrorKind};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::timeout;

pub(crate) type Sender = SendRequest<Cursor<Vec<u8>>>;

/// How puts and gets are executed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RequestStyle {
    /// A put is a plain Put, and a get is a single-key Range.
    Single,
    /// A put is a transaction that compares the key first.
    Transaction,
    /// A get is a Range over all keys that share its prefix up to the last `/`.
    Folder,
}

/// Servers that support the etcd protocol.
#[derive(Clone, Debug)]
pub(crate) struct Etcd {
    /// The addresses of the servers: `host:port`.
    pub(crate) servers: Vec<String>,
    pub(crate) style: RequestStyle,
    /// Number of clients that share a connection.
    pub(crate) share: usize,
    /// Timeout for a request.
    pub(crate) timeout: Duration,
    /// The login token, if authentication is enabled.
    pub(crate) token: Option<HeaderValue>,
}

/// A connection to one server, opened on first use.
struct LazyConnection {
    server: String,
    sender: Mutex<Option<Sender>>,
}

/// A client of [`Etcd`]. After an error, it fails over to the next server.
#[derive(Clone)]
pub(crate) struct EtcdClient {
    connections: Rc<Vec<LazyConnection>>,
    server_index: usize,
    style: RequestStyle,
    timeout: Duration,
    token: Option<HeaderValue>,
}

impl Store for Etcd {
    type Client = EtcdClient;

    async fn connect(&self, clients: Range<usize>) -> anyhow::Result<Vec<EtcdClient>> {
        let connections = || {
            let connection_to = |server: &String| LazyConnection {
                server: server.clone(),
                sender: Mutex::default(),
            };
            Rc::new(self.servers.iter().map(connection_to).collect::<Vec<_>>())
        };
        let mut etcd_clients: Vec<EtcdClient> = Vec::new();
        for number in clients {
            // Every connection to a server is shared by the same number of clients.
            let shared = etcd_clients
                .last()
                .filter(|_| !etcd_clients.len().is_multiple_of(self.share * self.servers.len()));
            let connections = shared.map_or_else(connections, |client| client.connections.clone());
            let at = number % self.servers.len();
            let style = self.style;
            let timeout = self.timeout;
            let client = EtcdClient {
                connections,
                server_index: at,
                style,
                timeout,
                token: self.token.clone(),
            };
            client
                .sender()
                .await
                .map_err(|error| anyhow::anyhow!("cannot connect to a server: {error}"))?;
            etcd_clients.push(client);
        }
        Ok(etcd_clients)
    }
}

/// The message of a successful response.
type CallResult = Result<Vec<u8>, OperationError>;

impl EtcdClient {
    /// Returns the connection to the current server.
    pub(crate) async fn sender(&self) -> io::Result<Sender> {
        let line = &self.connections[self.server_index % self.connections.len()];
        let mut cached_sender = line.sender.lock().await;
        if let Some(sender) = &*cached_sender {
            return Ok(sender.clone());
        }
        let stream = TcpStream::connect(&line.server).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = h2::client::Builder::new()
            .initial_window_size(1 << 20)
            .initial_connection_window_size(16 << 20)
            .handshake(stream)
            .await
            .map_err(io::Error::other)?;
        tokio::task::spawn_local(async move {
            // Pending calls fail when the connection breaks.
            let _ = connection.await;
        });
        Ok(cached_sender.insert(sender).clone())
    }

    /// Calls a method with a message.
    pub(crate) async fn call(&mut self, method: &str, message: Vec<u8>) -> CallResult {
        let sender = match self.sender().await {
            Ok(sender) => sender,
            Err(error) => {
                self.server_index += 1;
                return Err(OperationError::refused(format!("cannot connect: {}", error.kind())));
            }
        };
        let limit = self.timeout;
        let answer = timeout(limit, exchange(sender, self.request(method), message)).await;
        let answer = answer.unwrap_or_else(|_| Err(OperationError::unknown("request timed out")));
        if answer.is_err() {
            *self.connections[self.server_index % self.connections.len()].sender.lock().await =
                None;
            self.server_index += 1;
        }
        answer
    }

    /// Builds the request headers for a call.
    pub(crate) fn request(&self, method: &str) -> Request<()> {
        let request = Request::builder().method(Method::POST).uri(format!("http://etcd/{method}"));
        let mut request =
            request.header("content-type", "application/grpc").header("te", "trailers");
        if let Some(token) = &self.token {
            request = request.header("token", token);
        }
        request.body(()).expect("the method name is a valid path")
    }
}

async fn exchange(sender: Sender, request: Request<()>, message: Vec<u8>) -> CallResult {
    let transport_error = |error: h2::Error| {
        let kind = error.get_io().map_or(ErrorKind::Other, io::Error::kind);
        OperationError::unknown(format!("no response: {kind}"))
    };
    let mut sender = sender.ready().await.map_err(transport_error)?;
    let (response, mut body) = sender.send_request(request, false).map_err(transport_error)?;
    body.send_data(Cursor::new(message), true).map_err(transport_error)?;
    let response = response.await.map_err(transport_error)?;
    // If an error response has no body, its status is in the headers.
    check_status(response.headers())?;
    let mut body = response.into_body();
    let mut response_body = Vec::new();
    while let Some(chunk) = body.data().await {
        let chunk = chunk.map_err(transport_error)?;
        response_body.extend_from_slice(&chunk);
        body.flow_control().release_capacity(chunk.len()).map_err(transport_error)?;
    }
    if let Some(trailers) = body.trailers().await.map_err(transport_error)? {
        check_status(&trailers)?;
    }
    Ok(response_body)
}

/// Checks the gRPC status, if it is present.
fn check_status(headers: &HeaderMap) -> Result<(), OperationError> {
    match headers.get("grpc-status") {
        Some(status) if status != "0" => {
            let reason = headers
                .get("grpc-message")
                .and_then(|reason| reason.to_str().ok())
                .unwrap_or("no reason given");
            Err(OperationError::unknown(reason.to_owned()))
        }
        _ => Ok(()),
    }
}

/// Encodes a message with the gRPC prefix: the compression flag and the length.
pub(crate) fn message(fields: &[(u8, &[u8])]) -> Vec<u8> {
    with_prefix(&encode_embedded(fields))
}

/// Adds the gRPC prefix to an encoded message.
pub(crate) fn with_prefix(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).expect("messages are small");
    [&[0][..], &length.to_be_bytes(), message].concat()
}

/// Encodes an embedded message.
pub(crate) fn encode_embedded(fields: &[(u8, &[u8])]) -> Vec<u8> {
    let mut message = Vec::new();
    for (field, value) in fields {
        proto::put_bytes(&mut message, *field, value);
    }
    message
}

/// Returns a transaction that puts a value unless the key has been written 2^40 times.
pub(crate) fn transaction(key: &[u8], value: &[u8]) -> Vec<u8> {
    const NOT_EQUAL: u64 = 3;
    let mut compare = encode_embedded(&[(3, key)]);
    proto::put_uint(&mut compare, 1, NOT_EQUAL);
    proto::put_uint(&mut compare, 4, 1 << 40);
    message(&[
        (1, &compare),
        (2, &encode_embedded(&[(2, &encode_embedded(&[(1, key), (2, value)]))])),
    ])
}

impl Client for EtcdClient {
    async fn operate(&mut self, call: KvCall) -> Result<KvOutcome, OperationError> {
        match call {
            KvCall::Put { key, value } => {
                let key = key.as_bytes();
                let value = value.as_bytes();
                let (method, message) = match self.style {
                    RequestStyle::Transaction => ("etcdserverpb.KV/Txn", transaction(key, value)),
                    RequestStyle::Single | RequestStyle::Folder => {
                        ("etcdserverpb.KV/Put", message(&[(1, key), (2, value)]))
                    }
                };
                self.call(method, message).await?;
                Ok(KvOutcome::Done {})
            }
            // Linearizable by default.
            KvCall::Get { key } => {
                let message = match (self.style, key.rsplit_once('/')) {
                    // The character after `/` is `0`.
                    (RequestStyle::Folder, Some((folder, _))) => message(&[
                        (1, format!("{folder}/").as_bytes()),
                        (2, format!("{folder}0").as_bytes()),
                    ]),
                    _ => message(&[(1, key.as_bytes())]),
                };
                let answer = self.call("etcdserverpb.KV/Range", message).await?;
                let range = answer.get(5..).and_then(|range| proto::bytes(range, 2));
                let value = range.and_then(|pair| proto::bytes(pair, 5)).unwrap_or_default();
                Ok(KvOutcome::Value { value: String::from_utf8_lossy(value).into_owned() })
            }
            other => Err(OperationError::refused(format!(
                "operation not supported by this benchmark: {other}"
            ))),
        }
    }
}
