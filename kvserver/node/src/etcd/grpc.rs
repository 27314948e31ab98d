//! gRPC over HTTP/2. A call is a POST request whose body contains messages, each with a 5-byte prefix; the trailers
//! contain the status. All other HTTP/2 requests go to the [gateway](gateway).
//!
//! The connection and its calls run on the server's own thread, so that a request does not have to wake another thread.

use crate::etcd::exchange::{RequestStream, ResponseStream};
use crate::etcd::gateway;
use crate::etcd::methods::{self, Call};
use crate::etcd::node::{Node, ServerContext};
use crate::etcd::status::{Code, Status};
use bytes::{Buf, Bytes, BytesMut};
use futures::Stream;
use futures::future::poll_fn;
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use prost::Message;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;
use tokio::io::{AsyncRead, AsyncWrite};

/// The length of a message's prefix: the compression flag and the message length.
const PREFIX_BYTES: usize = 5;
/// The maximum size of a received message, as in etcd.
const MAX_MESSAGE_BYTES: usize = 2 << 20;
/// The flow-control window for data from the caller.
const WINDOW_BYTES: u32 = 1 << 20;
/// The maximum number of streams. Each watch stream and each lease keep-alive uses one.
const MAX_STREAMS: u32 = 100_000;
/// The maximum number of calls that can be cancelled before this server has read them. Clients legitimately cancel many
/// calls at once, for example when an upstream request ends. Exceeding this limit is treated as an attack.
const MAX_CANCELLED_STREAMS: usize = 10_000;

/// Responses larger than this are encoded on another thread, so that the server's thread can keep sending heartbeats.
const LARGE_RESPONSE_BYTES: usize = 4 << 20;

// A name that is passed as text would be parsed for every call.
const STATUS: HeaderName = HeaderName::from_static("grpc-status");
const HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

/// Serves a connection until it ends.
pub(crate) async fn serve<N: Node>(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    ctx: ServerContext<N>,
) -> io::Result<()> {
    let mut connection = h2::server::Builder::new()
        .initial_window_size(WINDOW_BYTES)
        .initial_connection_window_size(16 * WINDOW_BYTES)
        .max_concurrent_streams(MAX_STREAMS)
        .max_pending_accept_reset_streams(MAX_CANCELLED_STREAMS)
        .handshake(stream)
        .await
        .map_err(io::Error::other)?;
    while let Some(accepted) = connection.accept().await {
        let (request, respond) = accepted.map_err(io::Error::other)?;
        // Boxed, because spawning and finishing a task copy its future several times.
        tokio::task::spawn_local(Box::pin(handle(ctx.clone(), request, respond)));
    }
    Ok(())
}

async fn handle<N: Node>(ctx: ServerContext<N>, request: Request<RecvStream>, respond: SendResponse<Bytes>) {
    let (head, body) = request.into_parts();
    let mut responses = Reply { respond, stream: None };
    let is_grpc = |kind: &HeaderValue| kind.as_bytes().starts_with(b"application/grpc");
    if !head.headers.get(CONTENT_TYPE).is_some_and(is_grpc) {
        let request = Request::from_parts(head, StreamBody::new(body_frames(body)));
        // Sending fails if the caller has disconnected.
        let _ =
            Box::pin(async { respond_with(responses.respond, gateway::handle(ctx, request).await).await })
                .await;
        return;
    }
    let ctx = ctx.for_request(&head.headers);
    let call = Call {
        method: head.uri.path().trim_start_matches('/').to_owned(),
        needs_leader: head.headers.get(HAS_LEADER).is_some_and(|value| value == "true"),
    };
    let requests = Body { body, buffer: BytesMut::new() };
    let ended = methods::handle_call(&ctx, &call, requests, &mut responses).await;
    // Sending fails if the caller has disconnected.
    let _ = responses.end(ended);
}

/// Returns the body of a non-gRPC request.
fn body_frames(body: RecvStream) -> impl Stream<Item = Result<Frame<Bytes>, h2::Error>> {
    futures::stream::unfold(body, async |mut body| {
        let piece = body.data().await?;
        let taken = piece.and_then(|piece| {
            body.flow_control().release_capacity(piece.len())?;
            Ok(Frame::data(piece))
        });
        Some((taken, body))
    })
}

/// Sends the response to a non-gRPC request.
async fn respond_with(
    mut respond: SendResponse<Bytes>,
    response: Response<gateway::Body>,
) -> Result<(), Status> {
    let (head, mut body) = response.into_parts();
    let mut stream = respond.send_response(Response::from_parts(head, ()), false).map_err(disconnected)?;
    loop {
        let frame = tokio::select! {
            frame = body.frame() => frame,
            _ = poll_fn(|context| stream.poll_reset(context)) => return Ok(()),
        };
        match frame {
            Some(Ok(frame)) => {
                let Ok(piece) = frame.into_data() else { continue };
                if !piece.is_empty() {
                    send(&mut stream, piece).await?;
                }
            }
            Some(Err(never)) => match never {},
            None => return stream.send_data(Bytes::new(), true).map_err(disconnected),
        }
    }
}

/// Sends bytes once the caller has received the preceding data.
async fn send(stream: &mut SendStream<Bytes>, bytes: Bytes) -> Result<(), Status> {
    stream.reserve_capacity(bytes.len());
    while stream.capacity() == 0 {
        match poll_fn(|context| stream.poll_capacity(context)).await {
            Some(Ok(_)) => {}
            Some(Err(why)) => return Err(disconnected(why)),
            None => return Err(Status::disconnected()),
        }
    }
    stream.send_data(bytes, false).map_err(disconnected)
}

/// The messages from a caller.
struct Body {
    body: RecvStream,
    buffer: BytesMut,
}

impl Body {
    /// Returns the next message if it has been fully received.
    fn message(&mut self) -> Result<Option<Bytes>, Status> {
        let Some((head, rest)) = self.buffer.split_first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
        let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize;
        if head[0] != 0 {
            return Err(Status::new(Code::Unimplemented, "compressed messages are not supported"));
        }
        if length > MAX_MESSAGE_BYTES {
            return Err(Status::new(
                Code::ResourceExhausted,
                format!("grpc: received message larger than max ({length} vs. {MAX_MESSAGE_BYTES})"),
            ));
        }
        if rest.len() < length {
            return Ok(None);
        }
        self.buffer.advance(PREFIX_BYTES);
        Ok(Some(self.buffer.split_to(length).freeze()))
    }
}

fn disconnected(_: h2::Error) -> Status {
    Status::disconnected()
}

impl RequestStream for Body {
    async fn next<M: Message + Default + DeserializeOwned>(&mut self) -> Result<Option<M>, Status> {
        loop {
            if let Some(message) = self.message()? {
                let read = M::decode(message);
                return read
                    .map(Some)
                    .map_err(|why| Status::invalid(format!("cannot decode the message: {why}")));
            }
            let Some(piece) = self.body.data().await else { return Ok(None) };
            let piece = piece.map_err(disconnected)?;
            self.body.flow_control().release_capacity(piece.len()).map_err(disconnected)?;
            if self.buffer.is_empty() {
                // Usually a message arrives in one piece and need not be copied.
                self.buffer = piece.into();
            } else {
                self.buffer.extend_from_slice(&piece);
            }
        }
    }
}

/// The messages to a caller.
struct Reply {
    respond: SendResponse<Bytes>,
    /// Set once the first message has been sent.
    stream: Option<SendStream<Bytes>>,
}

impl Reply {
    fn end(&mut self, ended: Result<(), Status>) -> Result<(), h2::Error> {
        let mut trailers = HeaderMap::with_capacity(2);
        match ended {
            Ok(()) => drop(trailers.insert(STATUS, HeaderValue::from_static("0"))),
            Err(Status { code, text }) => {
                trailers.insert(STATUS, HeaderValue::from(code as u16));
                trailers.insert("grpc-message", encode_header_value(&text));
            }
        }
        if let Some(stream) = &mut self.stream {
            return stream.send_trailers(trailers);
        }
        let mut response = Response::new(());
        *response.headers_mut() = trailers;
        response.headers_mut().insert(CONTENT_TYPE, GRPC);
        self.respond.send_response(response, true).map(drop)
    }
}

/// Percent-encodes text for a gRPC header.
fn encode_header_value(text: &str) -> HeaderValue {
    const ESCAPED: AsciiSet = CONTROLS.add(b'%');
    let escaped = utf8_percent_encode(text, &ESCAPED).to_string();
    HeaderValue::from_str(&escaped).unwrap_or(HeaderValue::from_static(""))
}

/// Encodes messages, each with its prefix. `length` is their total length.
fn framed(answers: &[impl Message], length: usize) -> Bytes {
    let mut bytes = Vec::with_capacity(answers.len() * PREFIX_BYTES + length);
    for answer in answers {
        let start = bytes.len() + PREFIX_BYTES;
        bytes.resize(start, 0);
        // `encode` would compute the length again.
        answer.encode_raw(&mut bytes);
        let length = (bytes.len() - start) as u32;
        bytes[start - 4..start].copy_from_slice(&length.to_be_bytes());
    }
    bytes.into()
}

impl Reply {
    async fn send_messages<M: Message>(
        &mut self,
        answers: impl AsRef<[M]> + Send + 'static,
    ) -> Result<(), Status> {
        let length = answers.as_ref().iter().map(Message::encoded_len).sum();
        let bytes = if length < LARGE_RESPONSE_BYTES {
            framed(answers.as_ref(), length)
        } else {
            let framing = tokio::task::spawn_blocking(move || framed(answers.as_ref(), length));
            framing.await.map_err(|why| Status::new(Code::Unknown, why.to_string()))?
        };
        if let Some(stream) = &mut self.stream {
            // The first message is queued immediately. Later messages wait until the caller has received the previous
            // ones.
            return send(stream, bytes).await;
        }
        let mut response = Response::new(());
        response.headers_mut().insert(CONTENT_TYPE, GRPC);
        let mut stream = self.respond.send_response(response, false).map_err(disconnected)?;
        stream.send_data(bytes, false).map_err(disconnected)?;
        self.stream = Some(stream);
        Ok(())
    }
}

impl ResponseStream for Reply {
    async fn send(&mut self, answer: impl Message + Serialize + 'static) -> Result<(), Status> {
        self.send_messages([answer]).await
    }

    async fn send_all(&mut self, answers: Vec<impl Message + Serialize + 'static>) -> Result<(), Status> {
        self.send_messages(answers).await
    }

    async fn disconnected(&mut self) {
        match &mut self.stream {
            Some(stream) => drop(poll_fn(|context| stream.poll_reset(context)).await),
            None => drop(poll_fn(|context| self.respond.poll_reset(context)).await),
        }
    }
}
