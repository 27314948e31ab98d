//! A minimal HTTP server that serves a single page locally.
//!
//! - It listens only on the loopback interface, and its URL contains a random secret, so other web
//!   pages and other users cannot access it.
//! - Request size is limited, and slow clients are disconnected.
//!
//! Each connection serves one request, which is parsed by httparse. A server crate was rejected
//! because it would slow down every student's first build.

use crate::error::CliError;
use serde::de::DeserializeOwned;
use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

/// The maximum size of the request line and headers.
const MAX_HEAD_BYTES: usize = 16 << 10;
const MAX_HEADERS: usize = 64;
const MAX_BODY_BYTES: usize = 8 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The server that serves the page.
pub(super) struct HttpServer {
    listener: TcpListener,
    address: SocketAddr,
    secret: String,
}

/// An HTTP request. Its path starts after the secret.
pub(super) struct Request {
    pub(super) method: String,
    pub(super) path: String,
    body: Vec<u8>,
}

/// An HTTP response.
pub(super) struct Response {
    status: &'static str,
    content_type: &'static str,
    body: Vec<u8>,
}

impl Request {
    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, CliError> {
        serde_json::from_slice(&self.body)
            .map_err(|error| CliError::usage(format!("invalid request: {error}")))
    }
}

impl Response {
    fn new(status: &'static str, content_type: &'static str, body: impl Into<Vec<u8>>) -> Response {
        Response { status, content_type, body: body.into() }
    }

    pub(super) fn html(page: String) -> Response {
        Response::new("200 OK", "text/html; charset=utf-8", page)
    }

    pub(super) fn json(text: String) -> Response {
        Response::new("200 OK", "application/json", text)
    }

    pub(super) fn text(text: String) -> Response {
        Response::new("200 OK", "text/plain; charset=utf-8", text)
    }

    pub(super) fn bad_request(message: String) -> Response {
        Response::new("400 Bad Request", "text/plain; charset=utf-8", message)
    }

    pub(super) fn not_found() -> Response {
        Response::new("404 Not Found", "text/plain; charset=utf-8", "not found")
    }
}

impl HttpServer {
    /// Listens on this port; 0 selects a free one.
    pub(super) fn open(port: u16) -> Result<HttpServer, CliError> {
        let listen_error = |error| {
            CliError::usage(format!(
                "cannot listen on port {port}: {error}. Choose another port with --port"
            ))
        };
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(listen_error)?;
        let address = listener.local_addr().map_err(listen_error)?;
        // The keys of `RandomState` come from the system's random number generator.
        let random_u64 = || RandomState::new().build_hasher().finish();
        Ok(HttpServer {
            listener,
            address,
            secret: format!("{:016x}{:016x}", random_u64(), random_u64()),
        })
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}/{}/", self.address, self.secret)
    }

    /// Serves requests until the process ends.
    pub(super) fn serve(
        self,
        handler: impl Fn(Request) -> Response + Send + Sync + 'static,
    ) -> Result<ExitCode, CliError> {
        let handler = Arc::new(handler);
        let HttpServer { listener, address, secret } = self;
        for stream in listener.incoming() {
            // The client has already disconnected.
            let Ok(stream) = stream else { continue };
            let handler = handler.clone();
            let secret = secret.clone();
            std::thread::spawn(move || {
                // The client has disconnected or sent an invalid request. Neither needs to be
                // reported.
                let _ = handle(stream, &secret, address, &*handler);
            });
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn handle(
    mut stream: TcpStream,
    secret: &str,
    address: SocketAddr,
    handler: &dyn Fn(Request) -> Response,
) -> io::Result<()> {
    stream.set_read_timeout(Some(READ_TIMEOUT))?;
    stream.set_nodelay(true)?;
    let reply = match read(&mut stream, secret, address)? {
        Some(request) => handler(request),
        None => Response::not_found(),
    };
    let head = format!(
        "HTTP/1.1 {}\r\nContent-Type: {}\r\nContent-Length: {}\r\nCache-Control: no-store\r\n\
         X-Content-Type-Options: nosniff\r\n\
         Referrer-Policy: no-referrer\r\nConnection: close\r\n\r\n",
        reply.status,
        reply.content_type,
        reply.body.len()
    );
    stream.write_all(head.as_bytes())?;
    stream.write_all(&reply.body)?;
    stream.flush()
}

/// Reads a request. Returns `None` if its host or secret is wrong.
fn read(stream: &mut impl Read, secret: &str, address: SocketAddr) -> io::Result<Option<Request>> {
    let mut bytes = Vec::new();
    let mut buffer = [0; 4096];
    loop {
        // Read until the request line and the headers are complete.
        let count = stream.read(&mut buffer)?;
        if count == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        bytes.extend_from_slice(&buffer[..count]);
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut head = httparse::Request::new(&mut headers);
        let status = head.parse(&bytes).map_err(|reason| invalid_data(&reason.to_string()))?;
        let httparse::Status::Complete(head_length) = status else {
            if bytes.len() > MAX_HEAD_BYTES {
                return Err(invalid_data("the request head is too long"));
            }
            continue;
        };

        let Some(path) = authorized_path(&head, secret, address) else { return Ok(None) };
        let method = head.method.unwrap_or_default().to_owned();
        let length = body_length(&head)?;

        // Read the rest of the body, whose start may have arrived with the head.
        let mut body = bytes.split_off(head_length);
        let remaining = length.saturating_sub(body.len());
        stream.take(remaining as u64).read_to_end(&mut body)?;
        body.truncate(length);
        return Ok(Some(Request { method, path, body }));
    }
}

/// Returns the path after the secret, or `None` if the host or the secret is wrong.
fn authorized_path(
    head: &httparse::Request<'_, '_>,
    secret: &str,
    address: SocketAddr,
) -> Option<String> {
    // Checking the host prevents DNS rebinding attacks.
    let host = header(head, "host")?;
    let own_hosts = [address.to_string(), format!("localhost:{}", address.port())];
    if !own_hosts.iter().any(|own_host| own_host == host) {
        return None;
    }
    head.path?.strip_prefix(&format!("/{secret}/")).map(str::to_owned)
}

fn body_length(head: &httparse::Request<'_, '_>) -> io::Result<usize> {
    let Some(text) = header(head, "content-length") else { return Ok(0) };
    match text.parse() {
        Ok(length) if length <= MAX_BODY_BYTES => Ok(length),
        _ => Err(invalid_data("the request body is too long")),
    }
}

fn header<'a>(head: &httparse::Request<'_, 'a>, name: &str) -> Option<&'a str> {
    let header = head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
    std::str::from_utf8(header.value).ok()
}

fn invalid_data(reason: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason)
}
