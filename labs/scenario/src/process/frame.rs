//! Socket framing: a four-byte length, a one-byte kind, and the payload.

use serde::{Deserialize, Serialize};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;

/// Maximum length of a frame from a server's process, which is not trusted.
pub(super) const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// Frames to the process are limited only by their length field, because one has the whole disk.
pub(super) const MAX_REQUEST_BYTES: usize = u32::MAX as usize;
/// Size of the length and kind fields, in bytes.
const HEADER_BYTES: usize = 5;
/// Number of bytes to read at once.
const CHUNK_BYTES: usize = 16 << 10;

/// The first frame sent to a server's process: its random seed and a CPU number.
pub(super) const BEGIN: u8 = 0;
/// To the process: the virtual time, the CPU time limit, the wall clock's offset, and a request.
pub(super) const REQUEST: u8 = 1;
/// From the process: the response.
pub(super) const RESPONSE: u8 = 2;
/// From the process: what the code has printed. An empty one says that a search is advancing.
pub(super) const PRINTED: u8 = 3;
/// The last frame from the process: how the code under test terminated it.
pub(super) const ENDED: u8 = 4;
/// The only frame if no process could be started: the system's error message.
pub(super) const NOT_STARTED: u8 = 5;

/// Sends the concatenation of `pieces` as one frame.
pub(super) fn send(mut stream: &UnixStream, kind: u8, pieces: &[&[u8]]) -> io::Result<()> {
    let length: usize = pieces.iter().map(|piece| piece.len()).sum();
    let length_field = u32::try_from(length).map_err(|_| too_long_error(length))?;
    let mut frame = Vec::with_capacity(HEADER_BYTES + length);
    frame.extend_from_slice(&length_field.to_le_bytes());
    frame.push(kind);
    for piece in pieces {
        frame.extend_from_slice(piece);
    }
    stream.write_all(&frame)
}

fn too_long_error(length: usize) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("a frame of {length} bytes is too long"))
}

/// Reads frames from a socket.
pub(super) struct Reader {
    /// Bytes received but not yet consumed.
    received: Vec<u8>,
    chunk: Box<[u8]>,
    /// Maximum length of a payload.
    max_bytes: usize,
}

impl Reader {
    pub(super) fn new(max_bytes: usize) -> Reader {
        Reader { received: Vec::new(), chunk: vec![0; CHUNK_BYTES].into_boxed_slice(), max_bytes }
    }

    /// Returns the kind and payload of the next frame.
    pub(super) fn next(&mut self, mut stream: &UnixStream) -> io::Result<(u8, Vec<u8>)> {
        loop {
            // Return the first frame if it has been received in full.
            if let Some((header, rest)) = self.received.split_first_chunk::<HEADER_BYTES>() {
                let [length_bytes @ .., kind] = *header;
                let length = u32::from_le_bytes(length_bytes) as usize;
                if length > self.max_bytes {
                    return Err(too_long_error(length));
                }
                if let Some(content) = rest.get(..length) {
                    let frame = (kind, content.to_vec());
                    self.received.drain(..HEADER_BYTES + length);
                    return Ok(frame);
                }
            }

            // Otherwise wait for more bytes.
            match stream.read(&mut self.chunk) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(count) => self.received.extend_from_slice(&self.chunk[..count]),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// How the code under test terminated its process.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Termination {
    NotImplemented { what: String, place: String },
    Panicked { message: String, place: String },
    Misused { what: Misuse, place: Option<String> },
    Stuck { reason: Stuck, location: Option<String>, functions: Vec<String> },
}

/// [`labrpc_sim::Misuse`] in a serializable form.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Misuse {
    Sleep(std::time::Duration),
    Thread,
    Wait,
    SpawnBlocking,
    BlockInPlace,
}

/// [`labrpc_interpose::Stuck`] in a serializable form.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Stuck {
    Loop,
    Lock,
    Memory,
    Stack,
    Exit,
    Signal(String),
}
