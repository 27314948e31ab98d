//! The servers' HTTP API as a store, with one persistent connection per client.
//!
//! It uses its own minimal HTTP client to keep overhead low. It supports only one request at a time
//! and responses with a Content-Length, which is all that these servers send.

use crate::store::{Client, OperationError, Store};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use raftlab_types::{KvCall, KvOutcome};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Maximum size of a response: a one-megabyte value in JSON, with every byte escaped as six
/// characters.
const MAX_RESPONSE_BYTES: usize = 8 << 20;

/// Characters that must be escaped in a path.
const RESERVED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');

/// The HTTP API of a set of servers.
#[derive(Clone, Debug)]
pub struct Http {
    /// The addresses, as `host:port`.
    pub servers: Vec<String>,
    /// Timeout for a request, including the time to connect.
    pub timeout: Duration,
}

/// A client of [`Http`]. After an error, it fails over to the next server.
pub struct HttpClient {
    http: Http,
    /// The index of the current server.
    server_index: usize,
    connection: Option<TcpStream>,
    buffer: Vec<u8>,
}

impl Store for Http {
    type Client = HttpClient;

    async fn connect(&self, clients: Range<usize>) -> anyhow::Result<Vec<HttpClient>> {
        if self.servers.is_empty() {
            anyhow::bail!("no server address given; specify at least one");
        }
        // An unreachable server delays only the first client, and leaves time for the others.
        let time_per_server = self.timeout.div_f64(self.servers.len() as f64);
        let mut errors = BTreeMap::new();
        let mut connected = Vec::new();
        for number in clients {
            let mut client = HttpClient {
                http: self.clone(),
                server_index: number % self.servers.len(),
                connection: None,
                buffer: Vec::new(),
            };
            client.open_any(time_per_server, &mut errors).await?;
            connected.push(client);
        }
        Ok(connected)
    }
}

struct RequestBody {
    content_type: &'static str,
    text: String,
}

impl RequestBody {
    /// Returns the body of the request for a call, if it needs one.
    fn for_call(call: &KvCall) -> Option<RequestBody> {
        let json = match call {
            KvCall::Get { .. } | KvCall::Delete { .. } => return None,
            KvCall::Put { value, .. } => {
                return Some(RequestBody { content_type: "text/plain", text: value.clone() });
            }
            KvCall::Append { value, .. } => serde_json::json!({ "append": value }),
            KvCall::Cas { from, to, .. } => {
                // In a call, an empty value stands for a missing key. In JSON, `null` does.
                let from = if from.is_empty() { None } else { Some(from) };
                serde_json::json!({ "value": to, "if": from })
            }
        };
        Some(RequestBody { content_type: "application/json", text: json.to_string() })
    }
}

/// The response fields that this client uses.
#[derive(Deserialize)]
struct ResponseBody {
    value: Option<String>,
    error: Option<String>,
}

/// The status of a response, and the position of its body in the buffer.
struct ResponseHead {
    status: u16,
    body_start: usize,
    body_end: usize,
}

impl HttpClient {
    fn server(&self) -> &str {
        &self.http.servers[self.server_index % self.http.servers.len()]
    }

    async fn open(&mut self, limit: Duration) -> io::Result<()> {
        let connect_future = timeout(limit, TcpStream::connect(self.server().to_owned()));
        let stream = connect_future.await.map_err(|_| io::Error::from(ErrorKind::TimedOut))??;
        stream.set_nodelay(true)?;
        self.connection = Some(stream);
        Ok(())
    }

    /// Connects to the first server that accepts, starting with the current one. Skips the servers
    /// in `errors`, and adds those that fail.
    async fn open_any(
        &mut self,
        time_per_server: Duration,
        errors: &mut BTreeMap<String, io::Error>,
    ) -> anyhow::Result<()> {
        for _ in 0..self.http.servers.len() {
            if !errors.contains_key(self.server()) {
                let Err(error) = self.open(time_per_server).await else { return Ok(()) };
                errors.insert(self.server().to_owned(), error);
            }
            self.fail_over();
        }
        anyhow::bail!("cannot connect to {}: {}", self.server(), errors[self.server()])
    }

    /// Whether the connection is still open. Servers close idle ones.
    fn is_connected(&self) -> bool {
        let Some(stream) = &self.connection else { return false };
        stream.try_read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    }

    /// Closes the connection. The next request goes to the next server.
    fn fail_over(&mut self) {
        self.connection = None;
        self.server_index += 1;
    }

    /// Writes the request into the buffer.
    fn encode_request(&mut self, call: &KvCall) {
        let method = match call {
            KvCall::Get { .. } => "GET",
            KvCall::Delete { .. } => "DELETE",
            KvCall::Put { .. } | KvCall::Append { .. } | KvCall::Cas { .. } => "PUT",
        };

        let mut out = std::mem::take(&mut self.buffer);
        out.clear();
        let key = utf8_percent_encode(call.key(), RESERVED);
        write!(out, "{method} /kv/{key} HTTP/1.1\r\nhost: {}\r\n", self.server())
            .expect("writing to memory cannot fail");
        let result = match RequestBody::for_call(call) {
            Some(RequestBody { content_type, text }) => {
                let length = text.len();
                write!(
                    out,
                    "content-type: {content_type}\r\ncontent-length: {length}\r\n\r\n{text}"
                )
            }
            None => write!(out, "\r\n"),
        };
        result.expect("writing to memory cannot fail");
        self.buffer = out;
    }

    /// Sends the buffer and reads the response into it.
    async fn exchange(&mut self) -> io::Result<ResponseHead> {
        let stream = self.connection.as_mut().ok_or(ErrorKind::NotConnected)?;
        stream.write_all(&self.buffer).await?;
        self.buffer.clear();

        loop {
            if stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            if let Some(head) = parse_head(&self.buffer)?
                && self.buffer.len() >= head.body_end
            {
                return Ok(head);
            }
        }
    }
}

/// Parses the start of a response. Returns `None` if the header is incomplete.
fn parse_head(bytes: &[u8]) -> io::Result<Option<ResponseHead>> {
    let invalid_data_error = |error: &str| io::Error::new(ErrorKind::InvalidData, error.to_owned());
    let mut headers = [httparse::EMPTY_HEADER; 32];
    let mut response = httparse::Response::new(&mut headers);
    let status = response
        .parse(bytes)
        .map_err(|error| invalid_data_error(&format!("invalid HTTP response: {error}")))?;
    let httparse::Status::Complete(body_start) = status else { return Ok(None) };

    let length = content_length(response.headers)
        .ok_or_else(|| invalid_data_error("the response has no Content-Length"))?;
    if length > MAX_RESPONSE_BYTES {
        return Err(invalid_data_error("the response is too large"));
    }
    let status = response.code.unwrap_or_default();
    Ok(Some(ResponseHead { status, body_start, body_end: body_start + length }))
}

fn content_length(headers: &[httparse::Header<'_>]) -> Option<usize> {
    let header =
        headers.iter().find(|header| header.name.eq_ignore_ascii_case("content-length"))?;
    std::str::from_utf8(header.value).ok()?.trim().parse().ok()
}

impl Client for HttpClient {
    async fn operate(&mut self, call: KvCall) -> Result<KvOutcome, OperationError> {
        if !self.is_connected()
            && let Err(error) = self.open(self.http.timeout).await
        {
            self.fail_over();
            return Err(OperationError::refused(format!("cannot connect: {}", error.kind())));
        }

        self.encode_request(&call);
        let response = timeout(self.http.timeout, self.exchange()).await;
        let head = match response.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())) {
            Ok(head) => head,
            Err(error) => {
                // Any data still in flight on this connection belongs to an earlier request.
                self.fail_over();
                return Err(OperationError::unknown(format!("no response: {}", error.kind())));
            }
        };

        let outcome = outcome(&call, head.status, &self.buffer[head.body_start..]);
        if outcome.is_err() {
            // This server may be partitioned, so try the next one.
            self.fail_over();
        }
        outcome
    }
}

/// Converts a response to an outcome.
fn outcome(call: &KvCall, status: u16, body: &[u8]) -> Result<KvOutcome, OperationError> {
    match (call, status) {
        (KvCall::Get { .. }, 404) => return Ok(KvOutcome::Value { value: String::new() }),
        (KvCall::Cas { .. }, 200 | 409) => {
            return Ok(KvOutcome::Swapped { swapped: status == 200 });
        }
        (KvCall::Put { .. } | KvCall::Append { .. } | KvCall::Delete { .. }, 200) => {
            return Ok(KvOutcome::Done {});
        }
        _ => {}
    }
    match serde_json::from_slice::<ResponseBody>(body) {
        Ok(ResponseBody { value: Some(value), .. }) if status == 200 => {
            Ok(KvOutcome::Value { value })
        }
        Ok(ResponseBody { error: Some(error), .. }) => {
            let kind = format!("HTTP {status}: {error}");
            // These status codes mean that the operation was not applied.
            let refused = (400..500).contains(&status) || matches!(status, 503 | 507);
            Err(if refused { OperationError::refused(kind) } else { OperationError::unknown(kind) })
        }
        _ => Err(OperationError::unknown(format!("HTTP {status} with an unexpected response"))),
    }
}
