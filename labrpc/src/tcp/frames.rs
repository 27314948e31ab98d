//! Messages on a byte stream. Each is a frame: a 4-byte big-endian length, followed by the
//! postcard-encoded message.
//!
//! Invariants
//! - Memory use grows with the bytes received, not with the length that a peer declares.
//! - A received message is accepted or rejected as a whole. No input can cause a panic.
//! - Messages are written in order, as many bytes at a time as the socket accepts.

use super::Stream;
use serde::{Serialize, de::DeserializeOwned};
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Size of a frame's header.
const HEADER_BYTES: usize = 4;
/// Minimum number of bytes to read at once.
const MIN_READ_BYTES: usize = 64 << 10;
/// The most that a buffer keeps after a large message.
const MAX_IDLE_BYTES: usize = 2 * MIN_READ_BYTES;

/// The frames of one stream, in both directions.
pub(super) struct Frames {
    stream: Box<dyn Stream>,
    max_frame_bytes: usize,
    /// Received bytes; `input[start..end]` has not been consumed yet.
    input: Vec<u8>,
    start: usize,
    end: usize,
    /// Outgoing bytes, of which the first `written` have been sent.
    output: Vec<u8>,
    written: usize,
}

impl Frames {
    /// Creates a stream with frames of up to `max_frame_bytes` bytes in either direction.
    pub(super) fn new(stream: Box<dyn Stream>, max_frame_bytes: usize) -> Self {
        Frames {
            stream,
            max_frame_bytes,
            input: Vec::new(),
            start: 0,
            end: 0,
            output: Vec::new(),
            written: 0,
        }
    }

    /// Returns the next message, or the error that ended the stream. End of file also counts as an
    /// error.
    pub(super) fn poll_message<T: DeserializeOwned>(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        loop {
            let buffered = &self.input[self.start..self.end];
            let mut needed = HEADER_BYTES;
            if let Some((head, rest)) = buffered.split_first_chunk::<HEADER_BYTES>() {
                let length = u32::from_be_bytes(*head) as usize;
                if length > self.max_frame_bytes {
                    let reason = format!(
                        "a frame is {length} bytes long, but the limit is {}",
                        self.max_frame_bytes
                    );
                    return Poll::Ready(Err(io::Error::new(ErrorKind::InvalidData, reason)));
                }
                if let Some(message) = rest.get(..length) {
                    let message = decode_frame(message);
                    self.start += HEADER_BYTES + length;
                    return Poll::Ready(message);
                }
                needed += length;
            }
            ready!(self.poll_fill(cx, needed))?;
        }
    }

    /// Reads the bytes that are available. `needed` is the length of the frame at the start of the
    /// buffer.
    fn poll_fill(&mut self, cx: &mut Context<'_>, needed: usize) -> Poll<io::Result<()>> {
        if self.start > 0 {
            self.input.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }
        // Grow to at most twice the bytes received: a declared length is no guarantee that the data
        // will arrive.
        let capacity = needed.min(self.end * 2).max(self.end + MIN_READ_BYTES);
        let is_too_small = self.input.len() < capacity;
        let is_too_large = self.end < MIN_READ_BYTES && self.input.len() > MAX_IDLE_BYTES;
        if is_too_small || is_too_large {
            self.input.resize(capacity, 0);
            self.input.shrink_to(capacity);
        }

        let mut buffer = ReadBuf::new(&mut self.input[self.end..]);
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
        match buffer.filled().len() {
            0 => Poll::Ready(Err(ErrorKind::UnexpectedEof.into())),
            count => {
                self.end += count;
                Poll::Ready(Ok(()))
            }
        }
    }

    /// Queues the frames in `frames`, and empties the buffer.
    pub(super) fn enqueue(&mut self, frames: &mut Vec<u8>) {
        if self.output.is_empty() {
            std::mem::swap(&mut self.output, frames);
        } else {
            self.output.drain(..self.written);
            self.written = 0;
            self.output.append(frames);
            frames.shrink_to(MAX_IDLE_BYTES);
        }
    }

    /// Returns the number of bytes that have not been written yet.
    pub(super) fn unwritten(&self) -> usize {
        self.output.len() - self.written
    }

    /// Writes until the output buffer is empty.
    pub(super) fn poll_flush_frames(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.output.is_empty() {
            return Poll::Ready(Ok(()));
        }
        while self.written < self.output.len() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.output[self.written..]))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.written = 0;
        self.output.clear();
        self.output.shrink_to(MAX_IDLE_BYTES);
        Poll::Ready(Ok(()))
    }
}

/// Why a message cannot be sent.
#[derive(Debug, thiserror::Error)]
pub(super) enum EncodeError {
    #[error(transparent)]
    Serialize(#[from] postcard::Error),
    #[error("it exceeds the limit of {limit} bytes")]
    TooLarge { limit: usize },
    #[error("it exceeds 4 GiB")]
    LengthOverflow,
}

/// Appends to a buffer until it exceeds `max_length`, so that an oversized message is not encoded
/// in full.
struct LimitedWriter<'a> {
    buffer: &'a mut Vec<u8>,
    max_length: usize,
}

impl io::Write for LimitedWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() > self.max_length { Ok(0) } else { self.buffer.write(bytes) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Appends a message to `out` as a frame. If that fails, `out` is unchanged.
pub(super) fn encode_frame<T: Serialize>(
    message: &T,
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    // Serialize the message after a placeholder for its length.
    let start = out.len();
    out.extend_from_slice(&[0; HEADER_BYTES]);
    let max_length = out.len().saturating_add(limit);
    let serialized = postcard::to_io(message, LimitedWriter { buffer: out, max_length }).map(drop);

    // Check the length first, because exceeding it also makes serialization fail.
    let length = out.len() - start - HEADER_BYTES;
    let error = if length > limit {
        EncodeError::TooLarge { limit }
    } else if let Err(error) = serialized {
        error.into()
    } else if let Ok(length) = u32::try_from(length) {
        out[start..start + HEADER_BYTES].copy_from_slice(&length.to_be_bytes());
        return Ok(());
    } else {
        EncodeError::LengthOverflow
    };
    out.truncate(start);
    Err(error)
}

fn decode_frame<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    let invalid_data_error = |reason: String| io::Error::new(ErrorKind::InvalidData, reason);
    match postcard::take_from_bytes(bytes) {
        Ok((message, [])) => Ok(message),
        Ok((_, rest)) => {
            Err(invalid_data_error(format!("a frame has {} trailing bytes", rest.len())))
        }
        Err(error) => Err(invalid_data_error(error.to_string())),
    }
}
