//! A blocking HTTP/1.0 client. Each request has its own connection, and the response ends when that
//! is closed.

use crate::TIMEOUT;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

/// A request. It has no headers except `content-length` and those that the test adds.
pub struct Request<'a> {
    head: String,
    body: &'a [u8],
    timeout: Duration,
}

/// A response.
pub struct Response {
    /// The status code.
    pub status: u16,
    headers: Vec<(String, String)>,
    /// The body, with invalid UTF-8 replaced.
    pub body: String,
    /// The body as it was sent.
    pub bytes: Vec<u8>,
}

impl<'a> Request<'a> {
    /// Creates a request without a body.
    pub fn new(method: &str, path: &str) -> Self {
        Request { head: format!("{method} {path} HTTP/1.0\r\n"), body: &[], timeout: TIMEOUT }
    }

    /// Adds headers.
    pub fn headers<'h>(mut self, headers: impl IntoIterator<Item = (&'h str, &'h str)>) -> Self {
        self.head.extend(headers.into_iter().map(|(name, value)| format!("{name}: {value}\r\n")));
        self
    }

    /// Sets the body.
    pub fn body(self, body: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        Request { body: body.as_ref(), ..self }
    }

    /// Sets how long the server may be silent.
    pub fn timeout(self, timeout: Duration) -> Self {
        Request { timeout, ..self }
    }

    /// Sends the request. Returns the response without its body, and a reader for a body that may
    /// never end.
    pub fn open(self, address: impl ToSocketAddrs) -> io::Result<(Response, BufReader<TcpStream>)> {
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(self.timeout))?;
        stream.write_all(
            format!("{}content-length: {}\r\n\r\n", self.head, self.body.len()).as_bytes(),
        )?;
        // A server that rejects a body may not read it.
        let _ = stream.write_all(self.body);

        // Read the head, which ends with an empty line.
        let mut reader = BufReader::new(stream);
        let mut head = Vec::new();
        for line in reader.by_ref().lines() {
            let line = line?;
            if line.is_empty() {
                break;
            }
            head.push(line);
        }

        // Its first line has the status, as in `HTTP/1.0 200 OK`. The others are headers.
        let Some(status) = head.first().and_then(|line| line.split(' ').nth(1)?.parse().ok())
        else {
            return Err(io::Error::other(format!("not an HTTP response: {head:?}")));
        };
        let headers = head[1..]
            .iter()
            .filter_map(|line| line.split_once(": "))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        Ok((Response { status, headers, body: String::new(), bytes: Vec::new() }, reader))
    }

    /// Sends the request and reads the whole response.
    pub fn send(self, address: impl ToSocketAddrs) -> io::Result<Response> {
        let (mut response, mut reader) = self.open(address)?;
        reader.read_to_end(&mut response.bytes)?;
        response.body = String::from_utf8_lossy(&response.bytes).into_owned();
        Ok(response)
    }
}

impl Response {
    /// Returns the value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Parses the body, and panics if it is not JSON.
    #[track_caller]
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.body))
    }
}
