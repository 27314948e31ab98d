//! Events and ranges in their wire format. An event that is sent to several watches is encoded only
//! once.

use crate::etcd::convert;
use crate::etcd::messages::{Event, RangeResponse, WatchResponse};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kv_store::{Pair, Revision};
use prost::encoding::{DecodeContext, WireType, encoded_len_varint, int64, message, skip_field};
use prost::{DecodeError, Message};
use serde::{Serialize, Serializer};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// The field number of `watch_id` in a [`WatchResponse`].
const WATCH_ID_FIELD: u32 = 2;
/// The field number of `events` in a [`WatchResponse`].
const EVENTS_FIELD: u32 = 11;
/// The field number of `kvs` in a [`RangeResponse`].
const PAIRS_FIELD: u8 = 2;
/// The maximum number of cached events.
const MAX_CACHED_EVENTS: usize = 256;
/// The maximum size of a cached event in bytes.
const MAX_CACHED_BYTES: usize = 4 << 10;

/// An event, together with its encoding as a field of a response.
#[derive(Debug)]
pub(crate) struct EncodedEvent {
    pub(crate) event: Event,
    bytes: Bytes,
}

impl EncodedEvent {
    pub(crate) fn length(&self) -> usize {
        self.bytes.len()
    }
}

/// Identifies an encoded event. The flags say whether it is a put, because a revision may both put
/// and delete a key, and whether the previous pair is included.
type EventKey = (Revision, kv_store::Bytes, bool, bool);

/// The cache of recently encoded events.
#[derive(Clone, Default)]
pub(crate) struct EventCache(Rc<RefCell<BTreeMap<EventKey, Arc<EncodedEvent>>>>);

impl EventCache {
    pub(crate) fn encode(&self, event: kv_store::Event, with_previous: bool) -> Arc<EncodedEvent> {
        let key = (
            event.revision(),
            event.key().clone(),
            matches!(event, kv_store::Event::Put(..)),
            with_previous,
        );
        let mut cache = self.0.borrow_mut();
        if let Some(cached) = cache.get(&key) {
            return cached.clone();
        }

        let event = convert::event(event, with_previous);
        let mut bytes = BytesMut::with_capacity(message::encoded_len(EVENTS_FIELD, &event));
        message::encode(EVENTS_FIELD, &event, &mut bytes);
        let encoded = Arc::new(EncodedEvent { event, bytes: bytes.freeze() });

        if encoded.length() <= MAX_CACHED_BYTES {
            cache.insert(key, encoded.clone());
            if cache.len() > MAX_CACHED_EVENTS {
                cache.pop_first();
            }
        }
        encoded
    }
}

/// A [`WatchResponse`] with encoded events. Its copies for different watches share everything but
/// the ID.
#[derive(Clone, Debug, Default)]
pub(crate) struct EncodedResponse {
    pub(crate) watch_id: i64,
    pub(crate) content: Arc<ResponseContent>,
}

/// The part of a response that is the same for all watches.
#[derive(Debug, Default)]
pub(crate) struct ResponseContent {
    /// The response without its ID and events.
    pub(crate) head: WatchResponse,
    pub(crate) events: Vec<Arc<EncodedEvent>>,
    encoded_head: Vec<u8>,
    length: usize,
}

impl EncodedResponse {
    pub(crate) fn new(mut head: WatchResponse, events: Vec<Arc<EncodedEvent>>) -> EncodedResponse {
        let watch_id = std::mem::take(&mut head.watch_id);
        let encoded_head = head.encode_to_vec();
        let length = encoded_head.len() + events.iter().map(|event| event.length()).sum::<usize>();
        EncodedResponse {
            watch_id,
            content: Arc::new(ResponseContent { head, events, encoded_head, length }),
        }
    }
}

impl Message for EncodedResponse {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        buffer.put_slice(&self.content.encoded_head);
        if self.watch_id != 0 {
            int64::encode(WATCH_ID_FIELD, &self.watch_id, buffer);
        }
        for event in &self.content.events {
            buffer.put_slice(&event.bytes);
        }
    }

    fn encoded_len(&self) -> usize {
        self.content.length
            + if self.watch_id == 0 {
                0
            } else {
                int64::encoded_len(WATCH_ID_FIELD, &self.watch_id)
            }
    }

    /// The server never decodes responses.
    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        skip_field(wire_type, tag, buffer, context)
    }

    fn clear(&mut self) {
        *self = EncodedResponse::default();
    }
}

impl Serialize for EncodedResponse {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let events = self.content.events.iter().map(|event| event.event.clone()).collect();
        WatchResponse { watch_id: self.watch_id, events, ..self.content.head.clone() }
            .serialize(serializer)
    }
}

/// A [`RangeResponse`] whose pairs are encoded straight from the store's.
#[derive(Clone, Debug, Default)]
pub(crate) struct EncodedRange {
    /// The response without its pairs.
    pub(crate) head: RangeResponse,
    pub(crate) pairs: Vec<Pair>,
}

/// Returns the length of a pair as a `KeyValue`. All of its field numbers fit into one byte.
fn pair_length(Pair { key, value, created, modified, version, lease }: &Pair) -> usize {
    let number =
        |number: &i64| if *number == 0 { 0 } else { 1 + encoded_len_varint(*number as u64) };
    let bytes = |bytes: &[u8]| {
        if bytes.is_empty() { 0 } else { number(&(bytes.len() as i64)) + bytes.len() }
    };
    bytes(key) + number(created) + number(modified) + number(version) + bytes(value) + number(lease)
}

fn encode_pair(pair: &Pair, buffer: &mut Vec<u8>) {
    fn put_varint(mut number: u64, buffer: &mut Vec<u8>) {
        while number >= 0x80 {
            buffer.push(number as u8 | 0x80);
            number >>= 7;
        }
        buffer.push(number as u8);
    }

    let encode_field =
        |buffer: &mut Vec<u8>, encode_field: u8, wire_type: WireType, number: u64, bytes: &[u8]| {
            if number != 0 {
                buffer.push(encode_field << 3 | wire_type as u8);
                put_varint(number, buffer);
                buffer.extend_from_slice(bytes);
            }
        };

    // The key is never empty, so neither is the pair.
    encode_field(buffer, PAIRS_FIELD, WireType::LengthDelimited, pair_length(pair) as u64, &[]);
    encode_field(buffer, 1, WireType::LengthDelimited, pair.key.len() as u64, &pair.key);
    encode_field(buffer, 2, WireType::Varint, pair.created as u64, &[]);
    encode_field(buffer, 3, WireType::Varint, pair.modified as u64, &[]);
    encode_field(buffer, 4, WireType::Varint, pair.version as u64, &[]);
    encode_field(buffer, 5, WireType::LengthDelimited, pair.value.len() as u64, &pair.value);
    encode_field(buffer, 6, WireType::Varint, pair.lease as u64, &[]);
}

impl Message for EncodedRange {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        self.head.encode_raw(buffer);
        let mut encoded =
            Vec::with_capacity(self.pairs.first().map_or(0, |first| pair_length(first) + 32));
        for pair in &self.pairs {
            encode_pair(pair, &mut encoded);
            buffer.put_slice(&encoded);
            encoded.clear();
        }
    }

    fn encoded_len(&self) -> usize {
        let lengths = self
            .pairs
            .iter()
            .map(pair_length)
            .map(|length| 1 + encoded_len_varint(length as u64) + length);
        self.head.encoded_len() + lengths.sum::<usize>()
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.head.merge_field(tag, wire_type, buffer, context)
    }

    fn clear(&mut self) {
        *self = EncodedRange::default();
    }
}

impl Serialize for EncodedRange {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        RangeResponse {
            kvs: self.pairs.iter().cloned().map(convert::pair).collect(),
            ..self.head.clone()
        }
        .serialize(serializer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watch_response_decodes_with_its_own_id() {
        let deletion = kv_store::Event::Delete("key".into(), 7, None);
        let event = EventCache::default().encode(deletion, false);
        let head = WatchResponse { watch_id: 5, fragment: true, ..WatchResponse::default() };
        let mut response = EncodedResponse::new(head.clone(), vec![event.clone(); 2]);
        for watch_id in [5, 0, -1, 300] {
            response.watch_id = watch_id;
            let bytes = response.encode_to_vec();
            let events = vec![event.event.clone(); 2];
            assert_eq!(bytes.len(), response.encoded_len());
            assert_eq!(
                WatchResponse::decode(&bytes[..]),
                Ok(WatchResponse { watch_id, events, ..head.clone() })
            );
        }
    }

    #[test]
    fn a_range_decodes_to_its_pairs() {
        let mut rng = fastrand::Rng::with_seed(1);
        for count in 0..200 {
            let random_pair = |_| {
                let [created, modified, version, lease] =
                    [(); 4].map(|()| rng.i64(..) >> rng.u32(..64));
                let [key, value] = [1, 0].map(|min_length| {
                    vec![7; min_length + (rng.usize(..20_000) >> rng.u32(..16))].into()
                });
                Pair { key, value, created, modified, version, lease }
            };
            let head = RangeResponse { count, more: true, ..RangeResponse::default() };
            let range = EncodedRange {
                head: head.clone(),
                pairs: (0..count % 7).map(random_pair).collect(),
            };
            let bytes = range.encode_to_vec();
            let kvs = range.pairs.iter().cloned().map(convert::pair).collect();
            assert_eq!(bytes.len(), range.encoded_len());
            assert_eq!(RangeResponse::decode(&bytes[..]), Ok(RangeResponse { kvs, ..head }));
        }
    }
}
