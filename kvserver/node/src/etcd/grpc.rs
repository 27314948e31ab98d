//! gRPC over HTTP/2. A call is a POST request whose body contains messages; the trailers contain
//! the status. All other HTTP/2 requests go to the [gateway](gateway).
//!
//! Deviations from gRPC's `PROTOCOL-HTTP2.md`:
//! - An expired deadline ends the call with DEADLINE_EXCEEDED instead of resetting it, which tells
//!   the caller more.
//! - Other content types get 404 instead of 415, because the gateway shares the port.
//! - A unary call does not wait for the end of its request, so it ignores further messages.
//! - Dead connections are detected with TCP keepalive instead of PING frames.
//!
//! The connection and its calls run on the server's own thread, so that a request does not have to
//! wake another thread.

use crate::etcd::context::ServerContext;
use crate::etcd::encoding::{Encoding, PREFIX_BYTES, Protobuf};
use crate::etcd::exchange::{ResponseStream, run_cancellable};
use crate::etcd::framing::Body;
use crate::etcd::gateway;
use crate::etcd::methods::{self, Call};
use crate::etcd::status::Status;
use bytes::Bytes;
use futures::future::poll_fn;
use futures::{FutureExt, Stream, StreamExt};
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::StreamBody;
use hyper::body::Frame;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use prost::Message;
use real_tokio::io::{AsyncRead, AsyncWrite};
use serde::Serialize;
use std::io;
use std::pin::pin;
use std::time::Duration;
use tokio::time::timeout;

/// The flow-control window for data from the caller.
const WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 * WINDOW_BYTES;
/// The limit for h2's bookkeeping of unread frames. h2 charges up to 256 bytes for each, and closes
/// a connection that exceeds the limit. This value lets a caller fill the whole window with empty
/// messages, one per frame.
const FRAME_BUDGET: usize = CONNECTION_WINDOW_BYTES as usize / PREFIX_BYTES * 256;
/// The maximum size of a request's headers. h2's default is 16 MiB.
const MAX_HEADER_BYTES: u32 = 256 << 10;
/// The maximum number of streams. Each watch stream and each lease keep-alive uses one.
const MAX_STREAMS: u32 = 100_000;
/// The maximum number of calls that can be cancelled before this server has read them. Clients
/// legitimately cancel many calls at once, for example when an upstream request ends. Exceeding
/// this limit is treated as an attack.
const MAX_CANCELLED_STREAMS: usize = 10_000;
/// How long a response of the gateway waits for the end of a request that it does not need.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);

// Header names and values are constants, because text would be parsed again for every call.
const STATUS: HeaderName = HeaderName::from_static("grpc-status");
const HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");
const STATUS_OK: HeaderValue = HeaderValue::from_static("0");
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

// The values of h2's parameter `end_of_stream`.
const END_OF_STREAM: bool = true;
const MORE_FOLLOWS: bool = false;

/// Serves a connection until it ends.
pub(crate) async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    ctx: ServerContext,
) -> io::Result<()> {
    let mut connection = h2::server::Builder::new()
        .initial_window_size(WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .data_frame_budget(FRAME_BUDGET)
        .max_header_list_size(MAX_HEADER_BYTES)
        .max_concurrent_streams(MAX_STREAMS)
        .max_pending_accept_reset_streams(MAX_CANCELLED_STREAMS)
        .handshake(stream)
        .await
        .map_err(io::Error::other)?;

    let mut shutdown = pin!(ctx.wait_for_shutdown().fuse());
    loop {
        let accepted = tokio::select! {
            biased;
            accepted = connection.accept() => accepted,
            // GOAWAY tells the client which calls will still be answered. It can retry the others
            // elsewhere.
            () = &mut shutdown => {
                connection.graceful_shutdown();
                continue;
            }
        };

        let Some(accepted) = accepted else { return Ok(()) };
        let (request, respond) = accepted.map_err(io::Error::other)?;
        // Boxed, because spawning and finishing a task copy its future several times.
        tokio::task::spawn_local(Box::pin(handle(ctx.clone(), request, respond)));
    }
}

/// Handles one HTTP/2 request.
async fn handle(ctx: ServerContext, request: Request<RecvStream>, respond: SendResponse<Bytes>) {
    let (head, body) = request.into_parts();
    let mut responses = Reply { respond, stream: None };

    // Pass anything that is not gRPC to the gateway.
    let content_type = head.headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    let Some(subtype) = content_type.and_then(|name| name.strip_prefix(b"application/grpc")) else {
        let request = Request::from_parts(head, body);
        // Sending fails if the caller has disconnected.
        let _ = Box::pin(pass_to_gateway(ctx, request, responses)).await;
        return;
    };

    // Accept only protobuf, which is also the default, with or without parameters.
    if !matches!(subtype.strip_prefix(b"+proto").unwrap_or(subtype), [] | [b';', ..]) {
        return responses.reject(StatusCode::UNSUPPORTED_MEDIA_TYPE);
    }
    if head.method != Method::POST {
        return responses.reject(StatusCode::METHOD_NOT_ALLOWED);
    }

    // Run the call, and end the stream with its status.
    let ctx = ctx.for_request(&head.headers);
    let run_call = async {
        let method = head.uri.path().trim_start_matches('/');
        let refuse = |error| methods::refuse(&ctx, method, error);
        let call = Call {
            method,
            needs_leader: head.headers.get(HAS_LEADER).is_some_and(|value| value == "true"),
            timeout: methods::parse_timeout(&head.headers).map_err(refuse)?,
        };
        let requests = Body::new(&ctx, &head, body).map_err(refuse)?;
        methods::handle_call(&ctx, &call, requests, &mut responses).await
    };
    let result = run_call.await;
    // Sending fails if the caller has disconnected.
    let _ = responses.end(result);
}

/// Returns the body of a non-gRPC request.
fn body_frames(body: &mut RecvStream) -> impl Stream<Item = Result<Frame<Bytes>, h2::Error>> {
    futures::stream::unfold(body, |body| async move {
        let chunk = body.data().await?;
        let frame = chunk.and_then(|chunk| {
            body.flow_control().release_capacity(chunk.len())?;
            Ok(Frame::data(chunk))
        });
        Some((frame, body))
    })
}

/// Handles a non-gRPC request, until its caller gives up.
async fn pass_to_gateway(
    ctx: ServerContext,
    request: Request<RecvStream>,
    mut reply: Reply,
) -> Result<(), Status> {
    let (head, mut upload) = request.into_parts();
    let is_head = head.method == Method::HEAD;
    let response = {
        let request = Request::from_parts(head, StreamBody::new(body_frames(&mut upload)));
        run_cancellable(&mut reply, pin!(gateway::handle(ctx, request).map(Ok))).await?
    };

    // h2 resets a stream whose request has not ended, and curl then discards the response.
    if !upload.is_end_stream() {
        let mut frames = pin!(body_frames(&mut upload));
        let discard = async { while let Some(Ok(_)) = frames.next().await {} };
        let _ = timeout(DISCARD_TIMEOUT, discard).await;
    }

    // The response to HEAD ends with its headers.
    let (head, body) = response.into_parts();
    let mut stream = reply.respond.send_response(Response::from_parts(head, ()), is_head)?;
    if is_head {
        return Ok(());
    }

    let mut chunks = body.into_stream();
    loop {
        let chunk = tokio::select! {
            chunk = chunks.next() => chunk,
            _ = poll_fn(|context| stream.poll_reset(context)) => return Ok(()),
        };
        match chunk {
            Some(chunk) => send_when_ready(&mut stream, chunk).await?,
            None => return Ok(stream.send_data(Bytes::new(), END_OF_STREAM)?),
        }
    }
}

/// Sends bytes once the caller has received the preceding data.
async fn send_when_ready(stream: &mut SendStream<Bytes>, bytes: Bytes) -> Result<(), Status> {
    stream.reserve_capacity(bytes.len());
    while stream.capacity() == 0 {
        let capacity = poll_fn(|context| stream.poll_capacity(context)).await;
        capacity.ok_or_else(Status::disconnected)??;
    }
    Ok(stream.send_data(bytes, MORE_FOLLOWS)?)
}

/// The messages to a caller.
struct Reply {
    respond: SendResponse<Bytes>,
    /// Set once the first message has been sent.
    stream: Option<SendStream<Bytes>>,
}

impl Reply {
    /// Responds to a request that is not a valid call.
    fn reject(mut self, status: StatusCode) {
        let mut response = Response::new(());
        *response.status_mut() = status;
        // Sending fails if the caller has disconnected.
        let _ = self.respond.send_response(response, END_OF_STREAM);
    }

    /// Ends the call with its gRPC status.
    fn end(&mut self, result: Result<(), Status>) -> Result<(), h2::Error> {
        let mut trailers = HeaderMap::with_capacity(2);
        match result {
            Ok(()) => {
                trailers.insert(STATUS, STATUS_OK);
            }
            Err(Status { code, text, .. }) => {
                trailers.insert(STATUS, HeaderValue::from(code as u16));
                trailers.insert("grpc-message", encode_header_value(&text));
            }
        }

        if let Some(stream) = &mut self.stream {
            return stream.send_trailers(trailers);
        }

        // No headers have been sent yet, so the status goes in them: a trailers-only response.
        let mut response = Response::new(());
        *response.headers_mut() = trailers;
        response.headers_mut().insert(CONTENT_TYPE, GRPC);
        response.headers_mut().insert("grpc-accept-encoding", HeaderValue::from_static("gzip"));
        self.respond.send_response(response, END_OF_STREAM).map(drop)
    }
}

/// Percent-encodes text for a gRPC header.
fn encode_header_value(text: &str) -> HeaderValue {
    const ESCAPED: AsciiSet = CONTROLS.add(b'%');

    let escaped = utf8_percent_encode(text, &ESCAPED).to_string();
    HeaderValue::from_str(&escaped).unwrap_or(HeaderValue::from_static(""))
}

/// Encodes messages, each with its prefix.
fn encode_frames(responses: &[impl Message + Serialize]) -> Result<Bytes, Status> {
    let mut bytes = Vec::new();
    for response in responses {
        let length = response.encoded_len();
        bytes.reserve(PREFIX_BYTES + length);
        Protobuf::start_response(length, &mut bytes)?;
        Protobuf::open(response, &mut bytes);
    }
    Ok(bytes.into())
}

impl ResponseStream for Reply {
    type Encoding = Protobuf;

    async fn send_bytes(&mut self, bytes: Bytes) -> Result<(), Status> {
        if let Some(stream) = &mut self.stream {
            // The first message is queued immediately. Later messages wait until the caller has
            // received the previous ones.
            return send_when_ready(stream, bytes).await;
        }

        let mut response = Response::new(());
        response.headers_mut().insert(CONTENT_TYPE, GRPC);
        let mut stream = self.respond.send_response(response, MORE_FOLLOWS)?;
        stream.send_data(bytes, MORE_FOLLOWS)?;
        self.stream = Some(stream);
        Ok(())
    }

    async fn send(&mut self, response: impl Message + Serialize + 'static) -> Result<(), Status> {
        self.send_bytes(encode_frames(&[response])?).await
    }

    async fn send_all(
        &mut self,
        responses: Vec<impl Message + Serialize + 'static>,
    ) -> Result<(), Status> {
        self.send_bytes(encode_frames(&responses)?).await
    }

    async fn disconnected(&mut self) {
        match &mut self.stream {
            Some(stream) => drop(poll_fn(|context| stream.poll_reset(context)).await),
            None => drop(poll_fn(|context| self.respond.poll_reset(context)).await),
        }
    }
}
