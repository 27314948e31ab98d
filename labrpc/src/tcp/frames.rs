//! Messages on a byte stream. Each is a frame: a 4-byte big-endian length, followed by the postcard-encoded message.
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

/// The frames of one stream, in both directions.
pub(super) struct Frames {
    stream: Box<dyn Stream>,
    most: usize,
    /// Received bytes; `read[begin..end]` has not been consumed yet.
    read: Vec<u8>,
    begin: usize,
    end: usize,
    /// Outgoing bytes, of which the first `written` have been sent.
    out: Vec<u8>,
    written: usize,
}

impl Frames {
    /// Creates a stream with frames of up to `most` bytes in either direction.
    pub(super) fn new(stream: Box<dyn Stream>, most: usize) -> Self {
        Frames { stream, most, read: Vec::new(), begin: 0, end: 0, out: Vec::new(), written: 0 }
    }

    /// Returns the next message, or the error that ended the stream. End of file also counts as an error.
    pub(super) fn poll_message<T: DeserializeOwned>(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        loop {
            let there = &self.read[self.begin..self.end];
            let mut needed = HEADER_BYTES;
            if let Some((head, rest)) = there.split_first_chunk::<HEADER_BYTES>() {
                let length = u32::from_be_bytes(*head) as usize;
                if length > self.most {
                    let why = format!("a frame is {length} bytes long, but the limit is {}", self.most);
                    return Poll::Ready(Err(io::Error::new(ErrorKind::InvalidData, why)));
                }
                if let Some(message) = rest.get(..length) {
                    let message = decode_frame(message);
                    self.begin += HEADER_BYTES + length;
                    return Poll::Ready(message);
                }
                needed += length;
            }
            ready!(self.poll_fill(cx, needed))?;
        }
    }

    /// Reads the bytes that are available. `needed` is the length of the frame at the start of the buffer.
    fn poll_fill(&mut self, cx: &mut Context<'_>, needed: usize) -> Poll<io::Result<()>> {
        if self.begin > 0 {
            self.read.copy_within(self.begin..self.end, 0);
            self.end -= self.begin;
            self.begin = 0;
        }
        // Grow to at most twice the bytes received: a declared length is no guarantee that the data will arrive.
        let room = needed.min(self.end * 2).max(self.end + MIN_READ_BYTES);
        if self.read.len() < room || (self.end < MIN_READ_BYTES && self.read.len() > 16 * MIN_READ_BYTES) {
            self.read.resize(room, 0);
            self.read.shrink_to(room);
        }
        let mut buffer = ReadBuf::new(&mut self.read[self.end..]);
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
        match buffer.filled().len() {
            0 => Poll::Ready(Err(ErrorKind::UnexpectedEof.into())),
            more => {
                self.end += more;
                Poll::Ready(Ok(()))
            }
        }
    }

    /// Queues the frames in `frames`, and empties the buffer.
    pub(super) fn enqueue(&mut self, frames: &mut Vec<u8>) {
        if self.out.is_empty() {
            std::mem::swap(&mut self.out, frames);
        } else {
            self.out.append(frames);
        }
    }

    /// Returns the number of bytes that have not been written yet.
    pub(super) fn unwritten(&self) -> usize {
        self.out.len() - self.written
    }

    /// Writes until the output buffer is empty.
    pub(super) fn poll_flush_frames(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.out.is_empty() {
            return Poll::Ready(Ok(()));
        }
        while self.written < self.out.len() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.out[self.written..]))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                some => self.written += some,
            }
        }
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.written = 0;
        self.out.clear();
        self.out.shrink_to(16 * MIN_READ_BYTES);
        Poll::Ready(Ok(()))
    }
}

/// Appends a message to `out` as a frame. If that fails, `out` is unchanged.
pub(super) fn encode_frame<T: Serialize>(message: &T, most: usize, out: &mut Vec<u8>) -> Result<(), String> {
    let begin = out.len();
    out.extend_from_slice(&[0; HEADER_BYTES]);
    let written = postcard::to_io(message, &mut *out).map(|_| ()).map_err(|why| why.to_string());
    let length = out.len() - begin - HEADER_BYTES;
    let written = written.and_then(|()| {
        if length > most {
            Err(format!("it is {length} bytes long, but the limit is {most}"))
        } else {
            Ok(())
        }
    });
    match written {
        Ok(()) => {
            let length = u32::try_from(length).map_err(|_| "it exceeds 4 GiB".to_owned())?;
            out[begin..begin + HEADER_BYTES].copy_from_slice(&length.to_be_bytes());
        }
        Err(_) => out.truncate(begin),
    }
    written
}

fn decode_frame<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    let invalid = |why: String| io::Error::new(ErrorKind::InvalidData, why);
    match postcard::take_from_bytes(bytes) {
        Ok((message, [])) => Ok(message),
        Ok((_, rest)) => Err(invalid(format!("a frame has {} trailing bytes", rest.len()))),
        Err(why) => Err(invalid(why.to_string())),
    }
}
