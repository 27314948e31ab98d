//! A connection that ends when the server at its other end loses its rights, because that server
//! was removed or its certificate is no longer trusted. The handshake checks those rights only
//! once, so this stream checks them again at every read.

use labrpc::tcp::Stream;
use real_tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Sleep, sleep};

/// A stream that delivers no more data once `is_allowed` has returned false.
pub(crate) struct RevocableStream<F> {
    stream: Box<dyn Stream>,
    is_allowed: F,
    /// How long responses to earlier requests can still be sent.
    grace_period: Duration,
    /// Runs during the grace period; `None` while the other server is allowed.
    close_timer: Option<Pin<Box<Sleep>>>,
}

impl<F: FnMut() -> bool + Unpin + 'static> RevocableStream<F> {
    pub(crate) fn wrap(
        stream: Box<dyn Stream>,
        grace_period: Duration,
        is_allowed: F,
    ) -> Box<dyn Stream> {
        Box::new(RevocableStream { stream, is_allowed, grace_period, close_timer: None })
    }
}

impl<F: FnMut() -> bool + Unpin> AsyncRead for RevocableStream<F> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.close_timer.is_none() {
            let filled = buffer.filled().len();
            ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
            if (self.is_allowed)() {
                return Poll::Ready(Ok(()));
            }
            // Discard the bytes that were just read, because their sender is no longer trusted.
            buffer.set_filled(filled);
        }

        // Fail once the grace period is over.
        let grace_period = self.grace_period;
        let timer = self.close_timer.get_or_insert_with(|| Box::pin(sleep(grace_period)));
        ready!(timer.as_mut().poll(context));
        Poll::Ready(Err(io::Error::new(
            ErrorKind::PermissionDenied,
            "the other server is no longer trusted",
        )))
    }
}

impl<F: Unpin> AsyncWrite for RevocableStream<F> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
