//! The messages between callers and servers.
//!
//! tarpc's deadline and trace context are never sent. Only the caller enforces timeouts, and a
//! deadline decoded from untrusted bytes could overflow the clock and cause a panic.

use super::frames::encode_frame;
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use tarpc::ServerError;

/// A message from a caller. `T` is a reference when it is serialized, and a value when it is
/// deserialized.
#[derive(Serialize, Deserialize)]
pub(super) enum ToServer<T> {
    Call {
        id: u64,
        message: T,
    },
    /// The caller has given up. Only earlier versions send this message, and it is ignored.
    Cancel {
        id: u64,
    },
}

/// A message from a server. tarpc's own type serializes an error's kind as `i32` and deserializes
/// it as `u32`. postcard encodes these differently, so every kind would be decoded incorrectly.
#[derive(Serialize, Deserialize)]
pub(super) enum ToClient<T> {
    Answer { id: u64, message: T },
    Failure { id: u64, kind: u8, detail: String },
}

/// The error kinds that are preserved on the wire. Each is sent as its index in this table.
const ERROR_KINDS: [ErrorKind; 17] = [
    ErrorKind::NotFound,
    ErrorKind::PermissionDenied,
    ErrorKind::ConnectionRefused,
    ErrorKind::ConnectionReset,
    ErrorKind::ConnectionAborted,
    ErrorKind::NotConnected,
    ErrorKind::AddrInUse,
    ErrorKind::AddrNotAvailable,
    ErrorKind::BrokenPipe,
    ErrorKind::AlreadyExists,
    ErrorKind::WouldBlock,
    ErrorKind::InvalidInput,
    ErrorKind::InvalidData,
    ErrorKind::TimedOut,
    ErrorKind::WriteZero,
    ErrorKind::Interrupted,
    ErrorKind::UnexpectedEof,
];

impl<T> ToClient<T> {
    /// Returns the call ID and the result.
    pub(super) fn into_reply(self) -> (u64, Result<T, ServerError>) {
        match self {
            ToClient::Answer { id, message } => (id, Ok(message)),
            ToClient::Failure { id, kind, detail } => {
                let kind = ERROR_KINDS.get(usize::from(kind)).copied().unwrap_or(ErrorKind::Other);
                (id, Err(ServerError::new(kind, detail)))
            }
        }
    }
}

/// Appends the reply to call `id`. If the reply cannot be sent, the caller receives an error
/// instead: returning an error here would close the connection and fail every other call.
pub(super) fn encode_reply<T: Serialize>(
    id: u64,
    reply: Result<T, ServerError>,
    max_frame_bytes: usize,
    out: &mut Vec<u8>,
) {
    let error = match reply {
        Ok(message) => {
            match encode_frame(&ToClient::Answer { id, message }, max_frame_bytes, out) {
                Ok(()) => return,
                Err(error) => ServerError::new(
                    ErrorKind::InvalidData,
                    format!("cannot send the response: {error}"),
                ),
            }
        }
        Err(error) => error,
    };
    let index = ERROR_KINDS.iter().position(|kind| *kind == error.kind);
    // Any number outside the table stands for `Other`.
    let kind = index.and_then(|index| u8::try_from(index).ok()).unwrap_or(u8::MAX);
    // An error message always fits.
    let _ =
        encode_frame(&ToClient::<()>::Failure { id, kind, detail: error.detail }, usize::MAX, out);
}
