//! Serves etcd's methods as JSON over HTTP, like etcd's own gateway: for example `POST
//! /v3/kv/range`. Streaming methods return one response per line. GET and HEAD requests are for the
//! version, health checks and metrics.

use crate::etcd::context::ServerContext;
use crate::etcd::encoded::off_thread;
use crate::etcd::encoding::Json;
use crate::etcd::exchange::{RequestStream, ResponseStream};
use crate::etcd::json;
use crate::etcd::maintenance::{CLUSTER_VERSION, VERSION};
use crate::etcd::methods::{self, Call};
use crate::etcd::status::{Code, Status};
use crate::etcd::upload::{SMALL_REQUEST_BYTES, receive};
use bytes::{Buf, BufMut, Bytes};
use futures::stream::{self, BoxStream, StreamExt};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use kv_cluster::json::check_size;
use kv_cluster::protocol::NodeError;
use kv_http::metrics::{Format, RequestOutcome};
use kv_store::Requirement;
use prost::Message;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::error::Error;
use std::pin::pin;
use tokio::sync::mpsc;

/// Responses larger than this are encoded on another thread.
const LARGE_RESPONSE_BYTES: usize = 64 << 10;
const JSON: HeaderValue = HeaderValue::from_static("application/json");
const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");

/// The body of a response.
pub(super) enum Body {
    Whole(Bytes),
    /// The output of a call that is still running. Dropping it cancels the call.
    Pieces(BoxStream<'static, Result<Piece, Status>>),
}

pub(super) struct Piece {
    pub(super) bytes: Bytes,
    /// The number of bytes that later pieces add to a watch's line.
    pub(super) missing_bytes: usize,
}

impl Body {
    pub(super) fn into_stream(self) -> BoxStream<'static, Bytes> {
        match self {
            Body::Whole(bytes) => stream::iter([bytes]).boxed(),
            Body::Pieces(pieces) => pieces.map(|it| it.unwrap_or_else(error_line).bytes).boxed(),
        }
    }
}

fn text_response(
    status: StatusCode,
    content_type: HeaderValue,
    body: impl Into<Bytes>,
) -> Response<Body> {
    let mut response = Response::new(Body::Whole(body.into()));
    *response.status_mut() = status;
    response.headers_mut().insert("content-type", content_type);
    response
}

fn error_response(error: &Status) -> Response<Body> {
    let Status { code, text, .. } = error;
    let body = json!({"error": text, "message": text, "code": *code as u16});
    text_response(code.http_status(), JSON, body.to_string())
}

async fn handle_get(
    ctx: &ServerContext,
    path: &str,
    query: &str,
) -> Result<Response<Body>, Status> {
    // Clients choose the protocol version before they log in.
    if ctx.session.lacks_certificate() && path != "/version" {
        ctx.authorize(Requirement::Login).await?;
    }

    match path {
        "/version" => {
            let body = format!(r#"{{"etcdserver":"{VERSION}","etcdcluster":"{CLUSTER_VERSION}"}}"#);
            Ok(text_response(StatusCode::OK, JSON, body))
        }
        "/health" => {
            let (status, body) = ctx.health(query).await;
            Ok(text_response(status, JSON, body))
        }
        "/metrics" => {
            let status = ctx.node_status().await;
            let metrics = &ctx.session.node.router.engine.meter.metrics;
            if let Some(tls) = &ctx.session.node.admission.tls {
                metrics.set_certificate_expiry(&tls.expiry());
            }
            let body = ctx.with_store(|store| metrics.render_for_etcd(&status, store))?;
            let content_type = HeaderValue::from_static(Format::Text.content_type());
            Ok(text_response(StatusCode::OK, content_type, body))
        }
        _ => match ctx.run_probe(path, query).await {
            Some((status, body)) => Ok(text_response(status, TEXT, body)),
            None => Err(Status::new(Code::NotFound, "Not Found")),
        },
    }
}

/// Handles one HTTP request, which may have arrived over HTTP/1.1 or HTTP/2.
pub(super) async fn handle<B>(ctx: ServerContext, request: Request<B>) -> Response<Body>
where
    B: hyper::body::Body,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    let ctx = ctx.for_request(request.headers());
    let path = request.uri().path();
    if matches!(*request.method(), Method::GET | Method::HEAD) {
        let response = handle_get(&ctx, path, request.uri().query().unwrap_or_default()).await;
        return response.unwrap_or_else(|error| error_response(&error));
    }

    let method = match methods::method_for_path(path) {
        Some(name) if request.method() == Method::POST => name,
        _ => return error_response(&Status::new(Code::NotFound, "Not Found")),
    };
    let refuse = |error| error_response(&methods::refuse(&ctx, method, error));

    // Refuse browsers. Otherwise any web page could send requests to a server that is running on
    // the visitor's machine.
    if request.headers().contains_key("origin") {
        let message =
            "requests from web pages are not accepted here; use the server's native HTTP API";
        return refuse(Status::new(Code::PermissionDenied, message));
    }

    let needs_leader =
        request.headers().get("grpc-metadata-hasleader").is_some_and(|value| value == "true");
    let timeout = match methods::parse_timeout(request.headers()) {
        Ok(timeout) => timeout,
        Err(error) => return refuse(Status::invalid(error.text)),
    };
    match read_body(&ctx, request.into_body()).await {
        Ok(body) => respond(ctx, Call { method, needs_leader, timeout }, body).await,
        Err(error) => refuse(error),
    }
}

/// Reads a request's body. Refuses a large one if other uploads have used up the memory.
async fn read_body<B>(ctx: &ServerContext, body: B) -> Result<Bytes, Status>
where
    B: hyper::body::Body,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    // The limit is higher than gRPC's, because base64 adds a third.
    let mut body = pin!(Limited::new(body, ctx.limits().max_message_bytes() / 2 * 3));
    let declared_length = hyper::body::Body::size_hint(&*body).lower() as usize;

    let mut admitted_length = SMALL_REQUEST_BYTES;
    let mut buffer = Vec::new();
    let mut upload = None;
    let mut is_refused = false;
    while let Some(frame) = receive(upload.as_ref(), body.frame()).await? {
        let frame =
            frame.map_err(|error| Status::invalid(format!("cannot read the body: {error}")))?;
        let Ok(chunk) = frame.into_data() else { continue };
        // A refused body is read to its end, or its sender might not see the response.
        if is_refused {
            continue;
        }

        // A body without a declared length reserves its memory piece by piece.
        let length = declared_length.max(buffer.len() + chunk.remaining());
        if length > admitted_length {
            admitted_length = length;
            drop(upload.take());
            upload = ctx.admit_upload(admitted_length);
            if upload.is_none() {
                is_refused = true;
                buffer = Vec::new();
                continue;
            }
        }
        buffer.reserve(length - buffer.len());
        buffer.put(chunk);
    }
    if is_refused { Err(NodeError::Busy.into()) } else { Ok(buffer.into()) }
}

/// Sends the responses as they are produced, one per line if the method streams. The first response
/// determines the HTTP status, so the headers are delayed until it arrives.
async fn respond(ctx: ServerContext, call: Call<'static>, body: Bytes) -> Response<Body> {
    // Choose the code for an undecodable request to a streaming method, as etcd does. `Observe` has
    // a single request, which etcd decodes before the stream starts.
    let decode_error_code =
        if call.method.ends_with("Observe") { Code::InvalidArgument } else { Code::Unknown };

    // As with gRPC, the call has its own task, and decides whether it stops if its caller leaves.
    let is_streaming = methods::is_streaming(call.method);
    let (sender, mut receiver) = mpsc::channel(1);
    tokio::task::spawn_local(Box::pin(async move {
        let mut responses = JsonStream { sender, is_streaming, missing_bytes: 0 };
        if let Err(error) =
            methods::handle_call(&ctx, &call, Messages { unread: body }, &mut responses).await
        {
            // Sending fails if the caller has disconnected.
            let _ = responses.sender.send(Err(error)).await;
        }
    }));
    let first_response = receiver.recv().await;
    let is_complete = receiver.is_closed() && receiver.is_empty();

    // Send a complete response at once. Otherwise choose the status of the stream.
    let status = match &first_response {
        Some(Ok(piece)) if is_complete && !is_streaming => {
            return text_response(StatusCode::OK, JSON, piece.bytes.clone());
        }
        Some(Err(error)) if !is_streaming => return error_response(error),
        None if !is_streaming => return error_response(&NodeError::Unknown.into()),
        // A missing login has this code too.
        Some(Err(error))
            if error.code == Code::InvalidArgument && error.outcome != RequestOutcome::Denied =>
        {
            return error_response(&Status::new(decode_error_code, error.text.clone()));
        }
        Some(Err(error)) => error.code.http_status(),
        _ => StatusCode::OK,
    };

    let rest = stream::poll_fn(move |context| receiver.poll_recv(context));
    let pieces = stream::iter(first_response).chain(rest);
    let mut response = Response::new(Body::Pieces(pieces.boxed()));
    *response.status_mut() = status;
    response.headers_mut().insert("content-type", JSON);
    // Otherwise nginx would buffer the lines.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}

/// Returns the line that ends a stream with an error.
pub(super) fn error_line(error: Status) -> Piece {
    let status = error.code.http_status();
    let code = error.code as u16;
    let details = json!({
        "grpc_code": code,
        "http_code": status.as_u16(),
        "message": error.text,
        "http_status": status.canonical_reason(),
    });
    Piece { bytes: format!("{}\n", json!({"error": details})).into(), missing_bytes: 0 }
}

/// The messages in a body, in order.
struct Messages {
    unread: Bytes,
}

impl RequestStream for Messages {
    async fn next<M: Message + Default + DeserializeOwned>(&mut self) -> Result<Option<M>, Status> {
        check_size(&self.unread).map_err(Status::invalid)?;
        let mut values = serde_json::Deserializer::from_slice(&self.unread).into_iter::<Value>();
        let Some(value) = values.next() else { return Ok(None) };
        let end = values.byte_offset();
        let message = value.and_then(json::read);
        self.unread.advance(end);
        message.map(Some).map_err(|error| Status::invalid(error.to_string()))
    }

    /// An empty body stands for `{}`.
    async fn single_message<M: Message + Default + DeserializeOwned>(
        &mut self,
    ) -> Result<M, Status> {
        let message = self.next().await?;
        // Free the body, because the call may have to wait.
        self.unread = Bytes::new();
        Ok(message.unwrap_or_default())
    }
}

/// The responses to a call.
struct JsonStream {
    sender: mpsc::Sender<Result<Piece, Status>>,
    is_streaming: bool,
    /// The part of the announced line that has not been sent.
    missing_bytes: usize,
}

impl ResponseStream for JsonStream {
    type Encoding = Json;

    fn start_line(&mut self, length: usize) {
        self.missing_bytes = length;
    }

    async fn send_bytes(&mut self, bytes: Bytes) -> Result<(), Status> {
        self.missing_bytes = self.missing_bytes.saturating_sub(bytes.len());
        let piece = Piece { bytes, missing_bytes: self.missing_bytes };
        self.sender.send(Ok(piece)).await.map_err(|_| Status::disconnected())
    }

    async fn send(&mut self, response: impl Message + Serialize + 'static) -> Result<(), Status> {
        let is_large = response.encoded_len() > LARGE_RESPONSE_BYTES;
        let is_streaming = self.is_streaming;
        let encode = move || {
            let text = serde_json::to_string(&response).expect("messages can be written as JSON");
            if is_streaming { format!("{{\"result\":{text}}}\n") } else { text }
        };
        let text = if is_large { off_thread(encode).await? } else { encode() };
        self.send_bytes(text.into()).await
    }

    async fn disconnected(&mut self) {
        self.sender.closed().await;
    }
}
