//! The two encodings of responses, in steps that can write a message piece by piece.

use crate::etcd::convert::pair_message;
use crate::etcd::messages;
use crate::etcd::status::{Code, Status};
use kv_store::{Event, Pair};
use prost::Message;
use prost::encoding::{encode_varint, encoded_len_varint};
use serde::Serialize;

/// The size of gRPC's prefix: a compression flag, and the message's length in big-endian order.
pub(super) const PREFIX_BYTES: usize = 5;
pub(super) const UNCOMPRESSED: u8 = 0;

// The types of events.
const EVENT_PUT: i64 = 0;
const EVENT_DELETE: i64 = 1;

// Protobuf's wire types. A field starts with `number << 3 | wire type`.
const VARINT: u8 = 0;
const LENGTH_DELIMITED: u8 = 2;

/// The numbers of the fields that are encoded by hand. They must match `messages.rs`.
mod field {
    // `KeyValue`
    pub(super) const KEY: u8 = 1;
    pub(super) const CREATE_REVISION: u8 = 2;
    pub(super) const MOD_REVISION: u8 = 3;
    pub(super) const VERSION: u8 = 4;
    pub(super) const VALUE: u8 = 5;
    pub(super) const LEASE: u8 = 6;
    // `Event`
    pub(super) const EVENT_TYPE: u8 = 1;
    pub(super) const EVENT_KV: u8 = 2;
    pub(super) const EVENT_PREV_KV: u8 = 3;
}

/// A field with its number in protobuf and its name in JSON. They must match `messages.rs`.
#[derive(Clone, Copy)]
pub(crate) enum Field {
    Single(u8, &'static str),
    List(u8, &'static str),
}

/// A value of a [`Field`].
pub(crate) trait Item {
    fn protobuf_length(&self) -> usize;

    fn write_protobuf(&self, buffer: &mut Vec<u8>);

    fn json(&self) -> impl Serialize;
}

/// How the messages of a stream are separated.
pub(crate) enum Framing {
    Prefixes,
    Lines,
}

/// Writes the parts of a response. All lengths are those in protobuf, because JSON needs none.
pub(crate) trait Encoding: Send + 'static {
    const FRAMING: Framing;

    fn start_response(_length: usize, _buffer: &mut Vec<u8>) -> Result<(), Status> {
        Ok(())
    }

    /// Starts a message with the fields of `head`. Further fields can follow.
    fn open(head: &(impl Message + Serialize), buffer: &mut Vec<u8>);

    /// Starts the value at this index of a field. Its content must follow.
    fn start_item(field: Field, index: usize, length: usize, buffer: &mut Vec<u8>);

    fn write_content(item: &impl Item, buffer: &mut Vec<u8>);

    fn write_item(field: Field, index: usize, item: &impl Item, buffer: &mut Vec<u8>) {
        Self::start_item(field, index, item.protobuf_length(), buffer);
        Self::write_content(item, buffer);
    }

    /// Ends a message, whose last field has this number of values.
    fn close(_last: Field, _count: usize, _buffer: &mut Vec<u8>) {}
}

/// The encoding of gRPC.
pub(crate) struct Protobuf;

impl Encoding for Protobuf {
    const FRAMING: Framing = Framing::Prefixes;

    fn start_response(length: usize, buffer: &mut Vec<u8>) -> Result<(), Status> {
        let message = "the response exceeds gRPC's limit of 4 GiB; request fewer keys";
        let too_large = |_| Status::new(Code::ResourceExhausted, message);
        buffer.push(UNCOMPRESSED);
        buffer.extend(u32::try_from(length).map_err(too_large)?.to_be_bytes());
        Ok(())
    }

    fn open(head: &(impl Message + Serialize), buffer: &mut Vec<u8>) {
        // `encode` would compute the length again.
        head.encode_raw(buffer);
    }

    fn start_item(field: Field, _: usize, length: usize, buffer: &mut Vec<u8>) {
        let (Field::Single(number, _) | Field::List(number, _)) = field;
        start_field(number, length, buffer);
    }

    fn write_content(item: &impl Item, buffer: &mut Vec<u8>) {
        item.write_protobuf(buffer);
    }
}

/// The encoding of the gateway.
pub(crate) struct Json;

impl Encoding for Json {
    const FRAMING: Framing = Framing::Lines;

    fn open(head: &(impl Message + Serialize), buffer: &mut Vec<u8>) {
        serde_json::to_writer(&mut *buffer, head).expect("messages can be written as JSON");
        // Remove the closing brace.
        buffer.pop();
    }

    fn start_item(field: Field, index: usize, _: usize, buffer: &mut Vec<u8>) {
        if !buffer.ends_with(b"{") {
            buffer.push(b',');
        }
        let texts = match field {
            Field::Single(_, name) => ["\"", name, "\":"],
            Field::List(_, name) if index == 0 => ["\"", name, "\":["],
            Field::List(..) => return,
        };
        buffer.extend(texts.into_iter().flat_map(str::bytes));
    }

    fn write_content(item: &impl Item, buffer: &mut Vec<u8>) {
        serde_json::to_writer(buffer, &item.json()).expect("messages can be written as JSON");
    }

    fn close(last: Field, count: usize, buffer: &mut Vec<u8>) {
        if count > 0 && matches!(last, Field::List(..)) {
            buffer.push(b']');
        }
        buffer.push(b'}');
    }
}

/// Returns the encoded length of a field with `length` bytes of content: its tag, its length and
/// its content. The tag takes one byte, because all field numbers here are below 16.
pub(super) fn field_length(length: usize) -> usize {
    1 + encoded_len_varint(length as u64) + length
}

/// Writes the tag and the length of a field. Its content must follow.
fn start_field(field: u8, length: usize, buffer: &mut Vec<u8>) {
    buffer.push(field << 3 | LENGTH_DELIMITED);
    encode_varint(length as u64, buffer);
}

/// Returns the number of bytes that [`encode_bytes`] writes.
fn bytes_length(bytes: &[u8]) -> usize {
    if bytes.is_empty() { 0 } else { field_length(bytes.len()) }
}

/// Returns the number of bytes that [`encode_integer`] writes.
fn integer_length(value: i64) -> usize {
    if value == 0 { 0 } else { 1 + encoded_len_varint(value as u64) }
}

fn encode_bytes(field: u8, bytes: &[u8], buffer: &mut Vec<u8>) {
    if !bytes.is_empty() {
        start_field(field, bytes.len(), buffer);
        buffer.extend_from_slice(bytes);
    }
}

fn encode_integer(field: u8, value: i64, buffer: &mut Vec<u8>) {
    if value != 0 {
        buffer.push(field << 3 | VARINT);
        encode_varint(value as u64, buffer);
    }
}

/// A `KeyValue`. Protobuf omits empty and zero values.
impl Item for Pair {
    fn protobuf_length(&self) -> usize {
        bytes_length(&self.key)
            + bytes_length(&self.value)
            + integer_length(self.created)
            + integer_length(self.modified)
            + integer_length(self.version)
            + integer_length(self.lease)
    }

    fn write_protobuf(&self, buffer: &mut Vec<u8>) {
        encode_bytes(field::KEY, &self.key, buffer);
        encode_bytes(field::VALUE, &self.value, buffer);
        encode_integer(field::CREATE_REVISION, self.created, buffer);
        encode_integer(field::MOD_REVISION, self.modified, buffer);
        encode_integer(field::VERSION, self.version, buffer);
        encode_integer(field::LEASE, self.lease, buffer);
    }

    fn json(&self) -> impl Serialize {
        pair_message(self.clone())
    }
}

/// An event as a watch has asked for it.
pub(super) struct WatchEvent<'a> {
    pub(super) event: &'a Event,
    pub(super) with_previous: bool,
}

impl WatchEvent<'_> {
    /// Calls `f` with the event's type, its pair and the previous pair.
    fn with_fields<T>(&self, f: impl FnOnce(i64, &Pair, Option<&Pair>) -> T) -> T {
        let (Event::Put(_, old) | Event::Delete(_, _, old)) = self.event;
        let old = if self.with_previous { old.as_ref() } else { None };
        match self.event {
            Event::Put(new, _) => f(EVENT_PUT, new, old),
            Event::Delete(key, modified, _) => {
                let deleted = Pair { key: key.clone(), modified: *modified, ..Pair::default() };
                f(EVENT_DELETE, &deleted, old)
            }
        }
    }
}

impl Item for WatchEvent<'_> {
    fn protobuf_length(&self) -> usize {
        let length = |pair: &Pair| field_length(pair.protobuf_length());
        self.with_fields(|kind, new, old| {
            integer_length(kind) + length(new) + old.map_or(0, length)
        })
    }

    fn write_protobuf(&self, buffer: &mut Vec<u8>) {
        self.with_fields(|kind, new, old| {
            encode_integer(field::EVENT_TYPE, kind, buffer);
            start_field(field::EVENT_KV, new.protobuf_length(), buffer);
            new.write_protobuf(buffer);
            if let Some(old) = old {
                start_field(field::EVENT_PREV_KV, old.protobuf_length(), buffer);
                old.write_protobuf(buffer);
            }
        });
    }

    fn json(&self) -> impl Serialize {
        self.with_fields(|kind, new, old| messages::Event {
            r#type: kind as i32,
            kv: Some(pair_message(new.clone())),
            prev_kv: old.cloned().map(pair_message),
        })
    }
}
