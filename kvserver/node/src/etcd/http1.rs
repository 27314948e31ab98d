//! Serves the [gateway] over HTTP/1.
//!
//! Each response of a watch is exactly one HTTP chunk, because clients such as etcd3gw parse each
//! chunk as a document.
//!
//! Decision: a watch borrows the connection from hyper, and writes long chunks piece by piece.
//! Rejected: passing them to hyper, which needs each in memory until its client has read all of it.

use crate::etcd::context::ServerContext;
use crate::etcd::gateway::{self, Body, Piece, error_line};
use crate::etcd::status::Status;
use bytes::Buf;
use futures::FutureExt;
use futures::stream::{BoxStream, StreamExt};
use http::header::CONNECTION;
use http::response::Parts;
use http::{Request, Response, Version};
use http_body_util::{Either, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::TokioIo;
use real_tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, copy, sink, split};
use std::convert::Infallible;
use std::io::{self, Write};
use std::pin::pin;

/// The limit for a connection's buffers, which it keeps while its request waits, and so for headers.
const MAX_BUFFER_BYTES: usize = 64 << 10;

/// The response to a watch.
struct Watch {
    head: Parts,
    pieces: BoxStream<'static, Result<Piece, Status>>,
    closes_connection: bool,
}

/// Serves a connection until it ends.
pub(super) async fn serve(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    ctx: ServerContext,
) -> io::Result<()> {
    while let Some(mut watch) = serve_until_watch(&mut stream, &ctx).await? {
        // Reading only shows when the client disconnects.
        let (mut reader, writer) = split(&mut stream);
        tokio::select! {
            sent = watch.send(writer) => sent?,
            ended = async { copy(&mut reader, &mut sink()).await } => return ended.map(drop),
        }
        if watch.closes_connection {
            return stream.shutdown().await;
        }
    }
    Ok(())
}

/// Lets hyper serve a connection until it ends, or a watch needs it.
async fn serve_until_watch(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    ctx: &ServerContext,
) -> io::Result<Option<Watch>> {
    let (sender, mut watches) = futures::channel::mpsc::unbounded();
    let handle = async |request: Request<Incoming>| {
        let has_chunks = request.version() == Version::HTTP_11;
        let is_watch = request.uri().path().ends_with("/watch");
        let option = request.headers().get(CONNECTION).map(|value| value.as_bytes());
        let closes_connection = option.is_some_and(|it| it.eq_ignore_ascii_case(b"close"));

        let (head, body) = gateway::handle(ctx.clone(), request).await.into_parts();
        let to_frame = |bytes| Ok::<_, Infallible>(Frame::data(bytes));
        let body = match body {
            Body::Whole(bytes) => Either::Left(Full::new(bytes)),
            Body::Pieces(pieces) if is_watch && has_chunks => {
                // The receiver outlives the connection.
                let _ = sender.unbounded_send(Watch { head, pieces, closes_connection });
                return std::future::pending().await;
            }
            body => Either::Right(StreamBody::new(body.into_stream().map(to_frame).boxed())),
        };
        Ok::<_, Infallible>(Response::from_parts(head, body))
    };

    let mut builder = hyper::server::conn::http1::Builder::new();
    builder.max_buf_size(MAX_BUFFER_BYTES);
    // This timeout would also close idle connections. etcd keeps them, and clients do not repeat a
    // POST that meets a closing connection.
    builder.header_read_timeout(None);
    let service = hyper::service::service_fn(handle);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    let mut shutdown = pin!(ctx.wait_for_shutdown().fuse());
    loop {
        tokio::select! {
            // hyper closes a connection at once if it has not read from it yet.
            biased;
            ended = &mut connection => return ended.map(|()| None).map_err(io::Error::other),
            watch = watches.next() => return Ok(watch),
            () = &mut shutdown => connection.as_mut().graceful_shutdown(),
        }
    }
}

impl Watch {
    /// Writes the head, and then a chunk for each line (RFC 9112, §7.1).
    async fn send(&mut self, mut writer: impl AsyncWrite + Unpin) -> io::Result<()> {
        let mut output = format!("HTTP/1.1 {}\r\n", self.head.status).into_bytes();
        for (name, value) in &self.head.headers {
            write!(output, "{name}: {}\r\n", value.to_str().map_err(io::Error::other)?)?;
        }
        output.extend(b"transfer-encoding: chunked\r\n\r\n");

        let mut is_in_chunk = false;
        while let Some(piece) = self.pieces.next().await {
            let Piece { bytes, missing_bytes } = match piece {
                // The chunk cannot be completed.
                Err(error) if is_in_chunk => return Err(io::Error::other(error.text)),
                piece => piece.unwrap_or_else(error_line),
            };
            if !is_in_chunk {
                write!(output, "{:X}\r\n", bytes.len() + missing_bytes)?;
            }
            is_in_chunk = missing_bytes > 0;
            let end = if is_in_chunk { "" } else { "\r\n" };
            writer.write_all_buf(&mut output.as_slice().chain(bytes).chain(end.as_bytes())).await?;
            writer.flush().await?;
            output.clear();
        }
        output.extend(b"0\r\n\r\n");
        writer.write_all(&output).await?;
        writer.flush().await
    }
}
