//! A test client for gRPC and JSON that gives full control over its messages.

use bytes::{BufMut, Bytes, BytesMut};
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, Request};
use prost::Message;
use serde::Serialize;
use serde_json::Value;
use std::net::SocketAddr;

/// Why a call failed: the code and the message. The code is `u16::MAX` if the connection or the
/// stream broke.
pub type CallError = (u16, String);

/// A connection to a server.
pub struct Client {
    sender: SendRequest<Bytes>,
}

/// Returns a message with gRPC's prefix.
pub fn encode_frame(message: &impl Message) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_u8(0);
    bytes.put_u32(message.encoded_len() as u32);
    message.encode(&mut bytes).expect("the buffer grows as needed");
    bytes.freeze()
}

fn transport_error(error: h2::Error) -> CallError {
    (u16::MAX, error.to_string())
}

fn call_error(headers: &HeaderMap) -> Option<CallError> {
    let get_header = |name| {
        headers
            .get(name)
            .map(|value: &http::HeaderValue| value.to_str().expect("the text is valid UTF-8"))
    };
    let code = get_header("grpc-status")?.parse().expect("the code is a number");
    (code != 0).then(|| (code, get_header("grpc-message").unwrap_or_default().to_owned()))
}

impl Client {
    /// Connects to a real or a simulated server that is listening.
    pub async fn connect(address: impl ToString) -> Client {
        let (stream, _) =
            labrpc::system::connect(&address.to_string()).await.expect("the server is listening");
        Client::over(stream).await.expect("the server supports HTTP/2")
    }

    /// Starts HTTP/2 on a stream.
    pub async fn over(stream: Box<dyn labrpc::tcp::Stream>) -> Result<Client, h2::Error> {
        // A test may leave many small responses unread.
        let mut builder = h2::client::Builder::new();
        let (sender, connection) = builder.data_frame_budget(1 << 30).handshake(stream).await?;
        tokio::task::spawn_local(connection);
        Ok(Client { sender })
    }

    /// Sends a non-gRPC request: a GET, or a POST if there is a body. Returns the response status
    /// and body.
    pub async fn http(&self, path: &str, headers: &[(&str, &str)], body: &str) -> (u16, String) {
        let method = if body.is_empty() { "GET" } else { "POST" };
        let mut request = Request::builder().method(method).uri(format!("http://etcd{path}"));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let mut sender = self.sender.clone().ready().await.expect("the connection is open");
        let request = request.body(()).expect("the path is valid");
        let (response, mut requests) =
            sender.send_request(request, body.is_empty()).expect("the connection is open");
        if !body.is_empty() {
            requests.send_data(body.to_owned().into(), true).expect("the connection is open");
        }
        let response = response.await.expect("the server answers");
        let status = response.status().as_u16();
        let mut responses = response.into_body();
        let mut text = Vec::new();
        while let Some(chunk) = responses.data().await {
            let chunk = chunk.expect("the stream continues");
            responses
                .flow_control()
                .release_capacity(chunk.len())
                .expect("the data has been received");
            text.extend_from_slice(&chunk);
        }
        (status, String::from_utf8(text).expect("the text is valid UTF-8"))
    }

    /// Opens a call on which messages can then be sent.
    pub async fn open(&self, method: &str) -> Stream {
        self.open_with(method, &[]).await
    }

    /// Like `open`, with metadata.
    pub async fn open_with(&self, method: &str, metadata: &[(&str, &str)]) -> Stream {
        self.try_open(method, metadata).await.expect("the connection is open")
    }

    /// Like `open_with`. Returns an error if the server accepts no more calls on this connection.
    pub async fn try_open(
        &self,
        method: &str,
        metadata: &[(&str, &str)],
    ) -> Result<Stream, h2::Error> {
        let mut request = Request::post(format!("http://etcd/{method}"))
            .header("content-type", "application/grpc");
        for (name, value) in metadata {
            request = request.header(*name, *value);
        }
        let mut sender = self.sender.clone().ready().await?;
        let (response, requests) =
            sender.send_request(request.body(()).expect("the path is valid"), false)?;
        Ok(Stream { response: Some(response), requests, responses: None, buffer: BytesMut::new() })
    }

    /// Makes a unary call.
    pub async fn call<A: Message + Default + std::fmt::Debug>(
        &self,
        method: &str,
        message: &impl Message,
    ) -> Result<A, CallError> {
        self.call_with(method, &[], message).await
    }

    /// Like `call`, with metadata.
    pub async fn call_with<A: Message + Default + std::fmt::Debug>(
        &self,
        method: &str,
        metadata: &[(&str, &str)],
        message: &impl Message,
    ) -> Result<A, CallError> {
        let mut stream = self.try_open(method, metadata).await.map_err(transport_error)?;
        // If this fails, so does reading the response.
        let _ = stream.requests.send_data(encode_frame(message), true);
        let response = stream.next().await?.expect("the server answers");
        match stream.next::<A>().await? {
            None => Ok(response),
            Some(extra) => panic!("unexpected second response: {extra:?}"),
        }
    }
}

/// A call in progress.
pub struct Stream {
    response: Option<h2::client::ResponseFuture>,
    requests: SendStream<Bytes>,
    responses: Option<RecvStream>,
    buffer: BytesMut,
}

impl Stream {
    /// Cancels the call.
    pub fn cancel(mut self) {
        self.requests.send_reset(h2::Reason::CANCEL);
    }

    /// Sends a message. If the stream has ended, [`next`](Self::next) reports that.
    pub fn send_message(&mut self, message: &impl Message) {
        let _ = self.requests.send_data(encode_frame(message), false);
    }

    /// Sends bytes as they are, and ends the request.
    pub fn send_body(&mut self, body: Vec<u8>) {
        self.requests.send_data(body.into(), true).expect("the connection is open");
    }

    /// Returns the next response, or `None` if the stream ended successfully.
    pub async fn next<A: Message + Default>(&mut self) -> Result<Option<A>, CallError> {
        if let Some(response) = &mut self.response {
            let response = response.await.map_err(transport_error)?;
            self.response = None;
            if let Some(error) = call_error(response.headers()) {
                return Err(error);
            }
            self.responses = Some(response.into_body());
        }
        let responses = self.responses.as_mut().expect("the response has started");
        loop {
            if let Some((head, rest)) = self.buffer.split_first_chunk::<5>() {
                let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize;
                if rest.len() >= length {
                    let message = self.buffer.split_to(5 + length).freeze().slice(5..);
                    return Ok(Some(A::decode(message).expect("the message is valid")));
                }
            }
            match responses.data().await {
                Some(chunk) => {
                    let chunk = chunk.map_err(transport_error)?;
                    responses
                        .flow_control()
                        .release_capacity(chunk.len())
                        .map_err(transport_error)?;
                    self.buffer.extend_from_slice(&chunk);
                }
                None => {
                    let trailers = responses
                        .trailers()
                        .await
                        .map_err(transport_error)?
                        .expect("the trailers are present");
                    return call_error(&trailers).map_or(Ok(None), Err);
                }
            }
        }
    }
}

/// Sends the same call as JSON. Returns the response or the error.
pub fn json(address: SocketAddr, path: &str, request: &impl Serialize) -> Result<Value, CallError> {
    json_with(address, path, None, request)
}

/// Like `json`, with a login token.
pub fn json_with(
    address: SocketAddr,
    path: &str,
    token: Option<&str>,
    request: &impl Serialize,
) -> Result<Value, CallError> {
    let body = serde_json::to_string(request).expect("the JSON is valid");
    let request = testkit::http::Request::new("POST", &format!("/v3/{path}")).body(&body);
    let request = request.headers(token.map(|token| ("Authorization", token)));
    let response = request.send(address).expect("the server answers").json();
    // Debian builds etcd with a later gateway, which has no field `error`.
    match response["message"].as_str() {
        Some(message) => {
            Err((response["code"].as_u64().unwrap_or_default() as u16, message.to_owned()))
        }
        None => Ok(response),
    }
}
