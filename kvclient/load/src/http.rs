//! The servers' HTTP API as a store, with one persistent connection per client.
//!
//! It uses its own minimal HTTP client to keep overhead low. It supports only one request at a time
//! and responses with a Content-Length, which is all that these servers send.

use crate::store::{Client, OperationError, Store};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use raftlab_types::{KvCall, KvOutcome};
use serde::Deserialize;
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
        let mut entries = Vec::new();
        for number in clients {
            let mut client = HttpClient {
                http: self.clone(),
                server_index: number % self.servers.len(),
                connection: None,
                buffer: Vec::new(),
            };
            let mut last_error = String::new();
            for _ in 0..self.servers.len() {
                match client.open().await {
                    Ok(()) => break,
                    Err(error) => {
                        last_error = format!("cannot connect to {}: {error}", client.server())
                    }
                }
                client.server_index += 1;
            }
            anyhow::ensure!(client.connection.is_some(), last_error);
            entries.push(client);
        }
        Ok(entries)
    }
}

/// The response fields that this client uses.
#[derive(Deserialize)]
struct ResponseBody {
    value: Option<String>,
    error: Option<String>,
}

impl HttpClient {
    fn server(&self) -> &str {
        &self.http.servers[self.server_index % self.http.servers.len()]
    }

    async fn open(&mut self) -> io::Result<()> {
        let connect_future =
            timeout(self.http.timeout, TcpStream::connect(self.server().to_owned()));
        let stream = connect_future.await.map_err(|_| io::Error::from(ErrorKind::TimedOut))??;
        stream.set_nodelay(true)?;
        self.connection = Some(stream);
        Ok(())
    }

    /// Writes the request into the buffer.
    fn write(&mut self, call: &KvCall) {
        let (method, body) = match call {
            KvCall::Get { .. } => ("GET", None),
            KvCall::Delete { .. } => ("DELETE", None),
            KvCall::Put { value, .. } => ("PUT", Some(("text/plain", value.clone()))),
            KvCall::Append { value, .. } => (
                "PUT",
                Some(("application/json", serde_json::json!({ "append": value }).to_string())),
            ),
            KvCall::Cas { from, to, .. } => {
                let from = (!from.is_empty()).then_some(from);
                let body = serde_json::json!({ "value": to, "if": from });
                ("PUT", Some(("application/json", body.to_string())))
            }
        };
        let mut out = std::mem::take(&mut self.buffer);
        out.clear();
        let key = utf8_percent_encode(call.key(), RESERVED);
        let result = write!(out, "{method} /kv/{key} HTTP/1.1\r\nhost: {}\r\n", self.server());
        let result = result.and_then(|()| match body {
            Some((kind, body)) => {
                write!(out, "content-type: {kind}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
            }
            None => write!(out, "\r\n"),
        });
        result.expect("writing to memory cannot fail");
        self.buffer = out;
    }

    /// Sends the buffer and reads the response into it. Returns the status and the offset of the
    /// body.
    async fn exchange(&mut self) -> io::Result<(u16, usize)> {
        let stream = self.connection.as_mut().ok_or(ErrorKind::NotConnected)?;
        stream.write_all(&self.buffer).await?;
        self.buffer.clear();
        loop {
            if stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            if let Some((status, body_start, end)) = parse_head(&self.buffer)? {
                while self.buffer.len() < end {
                    if stream.read_buf(&mut self.buffer).await? == 0 {
                        return Err(ErrorKind::UnexpectedEof.into());
                    }
                }
                return Ok((status, body_start));
            }
        }
    }
}

/// Returns the response status and the start and end offsets of the body, or `None` if the header
/// is incomplete.
fn parse_head(bytes: &[u8]) -> io::Result<Option<(u16, usize, usize)>> {
    let invalid_data_error = |error: &str| io::Error::new(ErrorKind::InvalidData, error.to_owned());
    let mut headers = [httparse::EMPTY_HEADER; 32];
    let mut response = httparse::Response::new(&mut headers);
    let status = response
        .parse(bytes)
        .map_err(|error| invalid_data_error(&format!("invalid HTTP response: {error}")))?;
    let httparse::Status::Complete(body_start) = status else { return Ok(None) };
    let length =
        response.headers.iter().find(|header| header.name.eq_ignore_ascii_case("content-length"));
    let length = length
        .and_then(|header| std::str::from_utf8(header.value).ok()?.trim().parse::<usize>().ok());
    let length = length.ok_or_else(|| invalid_data_error("the response has no Content-Length"))?;
    if length > MAX_RESPONSE_BYTES {
        return Err(invalid_data_error("the response is too large"));
    }
    Ok(Some((response.code.unwrap_or_default(), body_start, body_start + length)))
}

impl Client for HttpClient {
    async fn operate(&mut self, call: KvCall) -> Result<KvOutcome, OperationError> {
        if self.connection.is_none()
            && let Err(error) = self.open().await
        {
            self.server_index += 1;
            return Err(OperationError::refused(format!("cannot connect: {}", error.kind())));
        }
        self.write(&call);
        let limit = self.http.timeout;
        let response = timeout(limit, self.exchange()).await;
        let (status, body_start) =
            match response.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())) {
                Ok(response) => response,
                Err(error) => {
                    // Any data still in flight on this connection belongs to an earlier request.
                    self.connection = None;
                    self.server_index += 1;
                    return Err(OperationError::unknown(format!("no response: {}", error.kind())));
                }
            };
        let outcome = outcome(&call, status, &self.buffer[body_start..]);
        if outcome.is_err() {
            // This server may be partitioned, so try the next one.
            self.connection = None;
            self.server_index += 1;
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
