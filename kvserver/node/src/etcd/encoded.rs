//! Events in their wire format. An event that is sent to several watches is encoded only once.

use crate::etcd::convert;
use crate::etcd::messages::{Event, WatchResponse};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kv_store::Revision;
use prost::encoding::{DecodeContext, WireType, message};
use prost::{DecodeError, Message};
use serde::{Serialize, Serializer};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// The field number of `events` in a [`WatchResponse`].
const EVENTS_FIELD: u32 = 11;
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

/// Identifies an encoded event. The flags say whether it is a put, because a revision may both put and delete a key, and
/// whether the previous pair is included.
type EventKey = (Revision, kv_store::Bytes, bool, bool);

/// The cache of recently encoded events.
#[derive(Clone, Default)]
pub(crate) struct EventCache(Rc<RefCell<BTreeMap<EventKey, Arc<EncodedEvent>>>>);

impl EventCache {
    pub(crate) fn encode(&self, event: kv_store::Event, with_previous: bool) -> Arc<EncodedEvent> {
        let name =
            (event.revision(), event.key().clone(), matches!(event, kv_store::Event::Put(..)), with_previous);
        let mut cache = self.0.borrow_mut();
        if let Some(known) = cache.get(&name) {
            return known.clone();
        }
        let event = convert::event(event, with_previous);
        let mut bytes = BytesMut::with_capacity(message::encoded_len(EVENTS_FIELD, &event));
        message::encode(EVENTS_FIELD, &event, &mut bytes);
        let encoded = Arc::new(EncodedEvent { event, bytes: bytes.freeze() });
        if encoded.length() <= MAX_CACHED_BYTES {
            cache.insert(name, encoded.clone());
            if cache.len() > MAX_CACHED_EVENTS {
                cache.pop_first();
            }
        }
        encoded
    }
}

/// A [`WatchResponse`] with encoded events.
#[derive(Clone, Debug, Default)]
pub(crate) struct EncodedResponse {
    /// The response without its events.
    pub(crate) head: WatchResponse,
    pub(crate) events: Vec<Arc<EncodedEvent>>,
}

impl Message for EncodedResponse {
    fn encode_raw(&self, to: &mut impl BufMut) {
        self.head.encode_raw(to);
        self.events.iter().for_each(|event| to.put_slice(&event.bytes));
    }

    fn encoded_len(&self) -> usize {
        self.head.encoded_len() + self.events.iter().map(|event| event.length()).sum::<usize>()
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        from: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.head.merge_field(tag, wire_type, from, context)
    }

    fn clear(&mut self) {
        *self = EncodedResponse::default();
    }
}

impl Serialize for EncodedResponse {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let events = self.events.iter().map(|event| event.event.clone()).collect();
        WatchResponse { events, ..self.head.clone() }.serialize(to)
    }
}
