//! Splits the body of a gRPC request into messages.

use crate::etcd::context::ServerContext;
use crate::etcd::encoding::{PREFIX_BYTES, UNCOMPRESSED};
use crate::etcd::exchange::RequestStream;
use crate::etcd::status::{Code, Status};
use crate::etcd::upload::{SMALL_REQUEST_BYTES, Upload, receive};
use bytes::{Buf, Bytes, BytesMut};
use flate2::read::MultiGzDecoder;
use h2::RecvStream;
use http::HeaderName;
use http::request::Parts;
use kv_cluster::json::MAX_FIELDS;
use kv_cluster::protocol::NodeError;
use kv_store::CommandError;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use serde::de::DeserializeOwned;
use std::io::Read;

/// The flag in the prefix of a compressed message.
const COMPRESSED: u8 = 1;

const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// The messages from a caller.
pub(super) struct Body<'a> {
    ctx: &'a ServerContext,
    stream: RecvStream,
    buffer: BytesMut,
    /// The memory that is reserved for a large message while it arrives.
    upload: Option<Upload<'a>>,
    /// The bytes still to come of a message that was refused for lack of memory. They are discarded
    /// before the error is returned, because h2 closes a connection that sends much data on streams
    /// that have ended.
    refused_bytes: usize,
    /// Whether messages may be compressed.
    is_gzip: bool,
    /// Whether the method is `Txn`, whose fields are counted before they are decoded.
    is_txn: bool,
}

impl<'a> Body<'a> {
    /// Returns an error if the headers name an unsupported compression.
    pub(super) fn new(
        ctx: &'a ServerContext,
        head: &Parts,
        stream: RecvStream,
    ) -> Result<Self, Status> {
        let is_gzip = match head.headers.get(ENCODING) {
            Some(name) if name == "gzip" => true,
            Some(name) if name != "identity" => {
                let message =
                    format!("grpc: Decompressor is not installed for grpc-encoding {name:?}");
                return Err(Status::new(Code::Unimplemented, message));
            }
            _ => false,
        };
        let is_txn = head.uri.path().ends_with("/Txn");
        let buffer = BytesMut::new();
        Ok(Body { ctx, stream, buffer, upload: None, refused_bytes: 0, is_gzip, is_txn })
    }

    /// Returns the next message if it has been fully received.
    fn take_message(&mut self) -> Result<Option<Bytes>, Status> {
        let Some((&[flag, length @ ..], rest)) = self.buffer.split_first_chunk::<PREFIX_BYTES>()
        else {
            return Ok(None);
        };

        let length = u32::from_be_bytes(length) as usize;
        let max_bytes = self.ctx.limits().max_message_bytes();
        if length > max_bytes {
            let message =
                format!("grpc: received message larger than max ({length} vs. {max_bytes})");
            return Err(Status::new(Code::ResourceExhausted, message));
        }
        let missing_bytes = length.saturating_sub(rest.len());
        if missing_bytes > 0 {
            if length > SMALL_REQUEST_BYTES && self.upload.is_none() {
                self.begin_upload(length, missing_bytes);
            }
            return Ok(None);
        }

        self.upload = None;
        self.buffer.advance(PREFIX_BYTES);
        let message = self.buffer.split_to(length).freeze();
        match flag {
            UNCOMPRESSED => Ok(Some(message)),
            COMPRESSED if self.is_gzip => decompress(&message, max_bytes).map(Some),
            COMPRESSED => {
                Err(malformed_error("compressed flag set with identity or empty encoding"))
            }
            _ => Err(malformed_error(format!("received unexpected payload format {flag}"))),
        }
    }

    /// Reserves memory for the rest of a large message. If there is none, refuses the message.
    fn begin_upload(&mut self, length: usize, missing_bytes: usize) {
        self.upload = self.ctx.admit_upload(length);
        if self.upload.is_some() {
            self.buffer.reserve(missing_bytes);
        } else {
            self.buffer = BytesMut::new();
            self.refused_bytes = missing_bytes;
        }
    }
}

/// Counts the fields in an encoded transaction, including nested ones, without decoding it. A field
/// of two bytes takes hundreds once it is decoded, so their number must be limited first.
///
/// Transactions and their operations alternate: `message` is a transaction if `depth` is even, and
/// an operation if it is odd.
fn count_fields(mut message: &[u8], depth: u32) -> usize {
    /// The decoder rejects anything deeper.
    const MAX_DEPTH: u32 = 100;
    const TXN_SUCCESS: u32 = 2;
    const TXN_FAILURE: u32 = 3;
    const OPERATION_TXN: u32 = 4;

    let mut count = 0;
    while let Ok((tag, wire_type)) = decode_key(&mut message) {
        // Skip the field, but remember where it starts.
        let mut field = message;
        if skip_field(wire_type, tag, &mut message, DecodeContext::default()).is_err() {
            break;
        }
        count += 1;

        // Descend from a transaction to its operations, and from an operation to its transaction.
        let is_nested = match depth % 2 {
            0 => tag == TXN_SUCCESS || tag == TXN_FAILURE,
            _ => tag == OPERATION_TXN,
        };
        if is_nested && depth < MAX_DEPTH && wire_type == WireType::LengthDelimited {
            let Ok(_length) = decode_varint(&mut field) else { continue };
            let content = &field[..field.len() - message.len()];
            count += count_fields(content, depth + 1);
        }
    }
    count
}

fn malformed_error(cause: impl std::fmt::Display) -> Status {
    Status::new(Code::Internal, format!("grpc: {cause}"))
}

fn decompress(compressed: &[u8], max_bytes: usize) -> Result<Bytes, Status> {
    let mut message = Vec::new();
    // One byte beyond the limit is enough to detect a message that is too large.
    let result =
        MultiGzDecoder::new(compressed).take(max_bytes as u64 + 1).read_to_end(&mut message);
    result.map_err(|error| {
        malformed_error(format!("failed to decompress the received message: {error}"))
    })?;

    if message.len() > max_bytes {
        let message =
            format!("grpc: received message after decompression larger than max {max_bytes}");
        return Err(Status::new(Code::ResourceExhausted, message));
    }
    Ok(message.into())
}

impl Body<'_> {
    /// Returns the next message without decoding it, or `None` at the end of the body. Unlike
    /// `next`, this is not generic, so it is not compiled again for each type of message.
    async fn next_encoded(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(message) = self.take_message()? {
                // A field takes at least one byte, so only a long message needs to be counted.
                let is_long_txn = self.is_txn && message.len() > MAX_FIELDS;
                if is_long_txn && count_fields(&message, 0) > MAX_FIELDS {
                    return Err(CommandError::TooManyOperations.into());
                }
                return Ok(Some(message));
            }

            // The message is incomplete. Wait for the next chunk, and let the caller send more.
            let chunk = match receive(self.upload.as_ref(), self.stream.data()).await? {
                Some(chunk) => chunk?,
                None if self.buffer.is_empty() && self.refused_bytes == 0 => return Ok(None),
                None => return Err(malformed_error("the request ends in the middle of a message")),
            };
            self.stream.flow_control().release_capacity(chunk.len())?;

            // Discard the chunk if it belongs to a refused message, and otherwise buffer it.
            if self.refused_bytes > chunk.len() {
                self.refused_bytes -= chunk.len();
            } else if self.refused_bytes > 0 {
                return Err(NodeError::Busy.into());
            } else if self.buffer.is_empty() {
                // Usually a message arrives in one piece and need not be copied.
                self.buffer = chunk.into();
            } else {
                self.buffer.extend_from_slice(&chunk);
            }
        }
    }
}

fn decode_error(error: prost::DecodeError) -> Status {
    malformed_error(format!("error unmarshalling request: {error}"))
}

impl RequestStream for Body<'_> {
    async fn next<M: Message + Default + DeserializeOwned>(&mut self) -> Result<Option<M>, Status> {
        let Some(message) = self.next_encoded().await? else { return Ok(None) };
        M::decode(message).map(Some).map_err(decode_error)
    }

    async fn single_message<M: Message + Default + DeserializeOwned>(
        &mut self,
    ) -> Result<M, Status> {
        let message = self.next().await?;
        // The buffer shares the message's memory, and would keep it while the call waits.
        self.buffer = BytesMut::new();
        message.ok_or_else(|| malformed_error("the request contains no message"))
    }
}
