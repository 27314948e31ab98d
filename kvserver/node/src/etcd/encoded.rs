//! Encodes the responses that can be very large: those with pairs, events or other long lists.
//!
//! Building such a response as one message would copy all its keys and values, and block the
//! server's thread. So the small fields are encoded first, as an [`Outline`] with gaps for the
//! pairs. [`Output`] then encodes the pairs by hand, one chunk at a time, as fast as the caller
//! reads them. Until then, they share their memory with the store.
//!
//! Each response exists as protobuf for gRPC, and as JSON for the gateway. The [`Pacer`] makes long
//! work take turns with other tasks, and counts the memory of results that have not been sent.
//!
//! A watch's response in JSON is sent as exactly one chunk if the memory allows it, because clients
//! such as etcd3gw parse each HTTP chunk as a document.

use crate::etcd::context::ServerContext;
use crate::etcd::convert::{self, EVENT_DELETE};
use crate::etcd::exchange::ResponseStream;
use crate::etcd::framing::{PREFIX_BYTES, UNCOMPRESSED};
use crate::etcd::messages::{
    DeleteRangeResponse, PutResponse, RangeResponse, ResponseHeader, TxnResponse, WatchResponse,
};
use crate::etcd::status::{Code, Status};
use crate::replication::pacer::{LARGE_RESULT, Pacer};
use bytes::Bytes;
use kv_cluster::tls::warn_limited;
use kv_store::{Answer, Done, Event, Pair, ReadResult};
use prost::Message;
use prost::encoding::{encode_varint, encoded_len_varint, int64};
use serde::Serialize;
use std::borrow::Cow;
use std::mem::take;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// The size at which a chunk is sent. It may exceed this by one pair or event.
const CHUNK_BYTES: usize = 64 << 10;
/// Responses up to this size do not wait for others on their connection.
const SMALL_RESPONSE_BYTES: usize = 4 << 10;
/// How long a caller may leave a chunk unread while other reads wait for memory.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// A watch's response in JSON up to this size needs no reserved memory. Every watcher may hold a
/// few of them.
const UNRESERVED_LINE_BYTES: usize = 256 << 10;
/// How long a larger one waits for memory before it is sent in several chunks.
const RESERVATION_TIMEOUT: Duration = Duration::from_secs(10);
/// The approximate size of the field names and numbers of an event in JSON.
const JSON_EVENT_BYTES: usize = 256;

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
    // `ResponseOp`
    pub(super) const RESPONSE_RANGE: u8 = 1;
    pub(super) const RESPONSE_PUT: u8 = 2;
    pub(super) const RESPONSE_DELETE_RANGE: u8 = 3;
    pub(super) const RESPONSE_TXN: u8 = 4;
    // `TxnResponse` and `WatchResponse`
    pub(super) const TXN_RESPONSES: u8 = 3;
    pub(super) const WATCH_EVENTS: u8 = 11;
}

/// The field of a response that contains its pairs.
struct PairsField {
    number: u8,
    /// The JSON before and after the pairs.
    json_start: &'static str,
    json_end: &'static str,
}

const RANGE_KVS: PairsField = PairsField { number: 2, json_start: r#","kvs":["#, json_end: "]" };
const PUT_PREV_KV: PairsField =
    PairsField { number: 2, json_start: r#","prev_kv":"#, json_end: "" };
const DELETE_PREV_KVS: PairsField =
    PairsField { number: 3, json_start: r#","prev_kvs":["#, json_end: "]" };

/// Returns the encoded length of a field with `length` bytes of content: its tag, its length and
/// its content. The tag takes one byte, because all field numbers here are below 16.
fn field_length(length: usize) -> usize {
    1 + encoded_len_varint(length as u64) + length
}

/// Writes the tag and the length of a field. Its content must follow.
fn start_field(field: u8, length: usize, buffer: &mut Vec<u8>) {
    buffer.push(field << 3 | LENGTH_DELIMITED);
    encode_varint(length as u64, buffer);
}

/// Returns the length of a pair as a `KeyValue`.
fn pair_length(Pair { key, value, created, modified, version, lease }: &Pair) -> usize {
    bytes_length(key)
        + integer_length(*created)
        + integer_length(*modified)
        + integer_length(*version)
        + bytes_length(value)
        + integer_length(*lease)
}

/// Returns the number of bytes that [`encode_bytes`] writes.
fn bytes_length(bytes: &[u8]) -> usize {
    if bytes.is_empty() { 0 } else { field_length(bytes.len()) }
}

/// Returns the number of bytes that [`encode_integer`] writes.
fn integer_length(value: i64) -> usize {
    if value == 0 { 0 } else { 1 + encoded_len_varint(value as u64) }
}

/// Writes a pair as a field with this number. Protobuf omits empty and zero values.
fn encode_pair(number: u8, pair: &Pair, buffer: &mut Vec<u8>) {
    start_field(number, pair_length(pair), buffer);
    encode_bytes(field::KEY, &pair.key, buffer);
    encode_bytes(field::VALUE, &pair.value, buffer);
    encode_integer(field::CREATE_REVISION, pair.created, buffer);
    encode_integer(field::MOD_REVISION, pair.modified, buffer);
    encode_integer(field::VERSION, pair.version, buffer);
    encode_integer(field::LEASE, pair.lease, buffer);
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

/// Calls `f` with the fields of an event: the encoding of its type, its pair and the previous pair.
fn with_event_fields<T>(event: &Event, f: impl FnOnce(&[u8], &Pair, Option<&Pair>) -> T) -> T {
    match event {
        Event::Put(new, old) => f(&[], new, old.as_ref()),
        Event::Delete(key, modified, old) => {
            let deleted = Pair { key: key.clone(), modified: *modified, ..Pair::default() };
            f(&[field::EVENT_TYPE << 3 | VARINT, EVENT_DELETE as u8], &deleted, old.as_ref())
        }
    }
}

fn event_content_length(event: &Event, with_previous: bool) -> usize {
    with_event_fields(event, |encoded_type, new, old| {
        let mut length = encoded_type.len() + field_length(pair_length(new));
        if with_previous && let Some(old) = old {
            length += field_length(pair_length(old));
        }
        length
    })
}

/// Returns the length of an event as a field of a [`WatchResponse`].
pub(crate) fn event_length(event: &Event, with_previous: bool) -> usize {
    field_length(event_content_length(event, with_previous))
}

fn encode_event(event: &Event, with_previous: bool, buffer: &mut Vec<u8>) {
    start_field(field::WATCH_EVENTS, event_content_length(event, with_previous), buffer);
    with_event_fields(event, |encoded_type, new, old| {
        buffer.extend(encoded_type);
        encode_pair(field::EVENT_KV, new, buffer);
        if with_previous && let Some(old) = old {
            encode_pair(field::EVENT_PREV_KV, old, buffer);
        }
    });
}

fn write_json(value: &impl Serialize, buffer: &mut Vec<u8>) {
    serde_json::to_writer(buffer, value).expect("messages can be written as JSON");
}

/// Writes the fields of `head`, and leaves the message open so that further fields can follow. In
/// JSON, `head` must not be empty, because the next field starts with a comma.
fn open_message(is_json: bool, head: &(impl Message + Serialize), buffer: &mut Vec<u8>) {
    if is_json {
        write_json(head, buffer);
        // Remove the closing brace.
        buffer.pop();
    } else {
        head.encode_raw(buffer);
    }
}

/// Pairs that have not been encoded yet.
struct PairList {
    /// The encoded bytes between the previous list and this one.
    before: Vec<u8>,
    /// The field number of each pair.
    field: u8,
    pairs: Vec<Pair>,
}

/// An answer in which everything but the pairs has been encoded.
#[derive(Default)]
struct Outline {
    is_json: bool,
    lists: Vec<PairList>,
    /// The encoded bytes after the last list.
    tail: Vec<u8>,
    /// The length of the lists and the bytes before them, as protobuf.
    lists_length: usize,
}

impl Outline {
    fn new(is_json: bool, done: Done, header: Option<ResponseHeader>) -> Outline {
        let mut outline = Outline { is_json, ..Outline::default() };
        let tail = &mut outline.tail;
        match done {
            Done::Read(ReadResult { pairs, more, count }) => {
                let count = count as i64;
                let head = RangeResponse { header, kvs: Vec::new(), more, count };
                open_message(is_json, &head, tail);
                outline.add_pairs(RANGE_KVS, pairs);
            }
            Done::Put(old) => {
                open_message(is_json, &PutResponse { header, prev_kv: None }, tail);
                outline.add_pairs(PUT_PREV_KV, old.into_iter().collect());
            }
            Done::Delete(count, old) => {
                let deleted = count as i64;
                let head = DeleteRangeResponse { header, deleted, prev_kvs: Vec::new() };
                open_message(is_json, &head, tail);
                outline.add_pairs(DELETE_PREV_KVS, old);
            }
            Done::Txn(succeeded, answers) => {
                let head = TxnResponse { header, succeeded, responses: Vec::new() };
                open_message(is_json, &head, tail);
                outline.add_answers(answers);
            }
            Done::Settled => unreachable!("only operations have pairs"),
        }
        outline.add_json(&["}"]);
        outline
    }

    /// Adds the only list of an answer that is not a transaction.
    fn add_pairs(&mut self, field: PairsField, pairs: Vec<Pair>) {
        if pairs.is_empty() {
            return;
        }
        self.add_json(&[field.json_start]);
        let lengths = pairs.iter().map(|pair| field_length(pair_length(pair)));
        self.lists_length = self.tail.len() + lengths.sum::<usize>();
        self.lists.push(PairList { before: take(&mut self.tail), field: field.number, pairs });
        self.add_json(&[field.json_end]);
    }

    /// Adds these texts if the answer is JSON.
    fn add_json(&mut self, texts: &[&str]) {
        if self.is_json {
            self.tail.extend(texts.iter().flat_map(|text| text.bytes()));
        }
    }

    /// Adds the answers to the operations of a transaction, each as a nested outline.
    fn add_answers(&mut self, answers: Vec<Answer>) {
        let is_json = self.is_json;
        let count = answers.len();
        for (number, Answer { revision, done }) in (1..).zip(answers) {
            // Outline the answer. In etcd, a nested header contains only the revision, and that of
            // a nested transaction is empty.
            let (inner_field, name, revision) = match done {
                Done::Read(_) => (field::RESPONSE_RANGE, "range", revision),
                Done::Put(_) => (field::RESPONSE_PUT, "put", revision),
                Done::Delete(..) => (field::RESPONSE_DELETE_RANGE, "delete_range", revision),
                _ => (field::RESPONSE_TXN, "txn", 0),
            };
            let header = ResponseHeader { revision, ..ResponseHeader::default() };
            let mut inner = Outline::new(is_json, done, Some(header));

            // Start the `ResponseOp` that wraps the answer.
            let separator = if number == 1 { r#","responses":["# } else { "," };
            self.add_json(&[separator, r#"{"response_"#, name, r#"":"#]);
            if !is_json {
                start_field(field::TXN_RESPONSES, field_length(inner.length()), &mut self.tail);
                start_field(inner_field, inner.length(), &mut self.tail);
            }

            // Merge the nested outline into this one. If it has pairs, the bytes encoded so far
            // must be sent before its first list.
            if let Some(PairList { before, .. }) = inner.lists.first_mut() {
                self.lists_length += self.tail.len() + inner.lists_length;
                before.splice(..0, take(&mut self.tail));
            }
            self.lists.append(&mut inner.lists);
            self.tail.append(&mut inner.tail);
            self.add_json(&[if number == count { "}]" } else { "}" }]);
        }
    }

    /// Returns the length of the whole answer as protobuf.
    fn length(&self) -> usize {
        self.lists_length + self.tail.len()
    }
}

fn pair_count(done: &Done) -> usize {
    match done {
        Done::Read(ReadResult { pairs, .. }) | Done::Delete(_, pairs) => pairs.len(),
        Done::Txn(_, answers) => answers.iter().map(|answer| pair_count(&answer.done)).sum(),
        Done::Put(_) | Done::Settled => 0,
    }
}

/// The last chunk of a response, which keeps its permit until it has left the server.
struct Chunk {
    bytes: Vec<u8>,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

fn attach_permit(bytes: Vec<u8>, permit: Option<OwnedSemaphorePermit>) -> Bytes {
    match permit {
        Some(_permit) => Bytes::from_owner(Chunk { bytes, _permit }),
        None => bytes.into(),
    }
}

/// Runs `waiting`, a future that depends on the caller reading its responses. Fails if it has taken
/// [`STALL_TIMEOUT`] or longer while unsent results use up the memory that other reads need.
async fn wait_for_caller<T>(pacer: &Pacer, waiting: impl Future<Output = T>) -> Result<T, Status> {
    let mut waiting = std::pin::pin!(waiting);

    // Try without a timer first, because there is usually nothing to wait for.
    if let Some(result) = futures::FutureExt::now_or_never(&mut waiting) {
        return Ok(result);
    }
    loop {
        if let Ok(result) = tokio::time::timeout(STALL_TIMEOUT, &mut waiting).await {
            return Ok(result);
        }
        if pacer.is_full() {
            let message =
                "the response was not read in time, and other reads need its memory; retry it";
            return Err(Status::new(Code::Unavailable, message));
        }
    }
}

/// An item of the list that ends a response.
pub(crate) trait ListItem {
    /// The number of the list's field in protobuf.
    const FIELD_NUMBER: u8;
    /// The name of the list's field in JSON.
    const FIELD_NAME: &str;

    fn protobuf(&self) -> Cow<'_, [u8]>;

    fn json(&self) -> impl Serialize;
}

/// Writes responses to a caller.
pub(crate) struct Output<'a, R> {
    ctx: &'a ServerContext,
    pub(crate) responses: &'a mut R,
    buffer: Vec<u8>,
}

impl<'a, R: ResponseStream> Output<'a, R> {
    pub(crate) fn new(ctx: &'a ServerContext, responses: &'a mut R) -> Self {
        Output { ctx, responses, buffer: Vec::new() }
    }

    /// Sends what has been written.
    pub(crate) async fn flush(&mut self) -> Result<(), Status> {
        self.flush_with(None).await
    }

    /// Sends what has been written, and keeps the permit until it has left the server.
    async fn flush_with(&mut self, permit: Option<OwnedSemaphorePermit>) -> Result<(), Status> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let bytes = attach_permit(take(&mut self.buffer), permit);
        wait_for_caller(&self.ctx.replica()?.pacer, self.responses.send_bytes(bytes)).await?
    }

    /// Sends the chunk if it is full, and lets other tasks run before the next one.
    async fn flush_if_full(&mut self) -> Result<(), Status> {
        if self.buffer.len() >= CHUNK_BYTES {
            Box::pin(self.flush()).await?;
            self.ctx.replica()?.pacer.next_turn().await;
            self.buffer.reserve(CHUNK_BYTES + SMALL_RESPONSE_BYTES);
        }
        Ok(())
    }

    /// Writes gRPC's prefix for an uncompressed message of this length. JSON has no prefix.
    fn start_message(&mut self, length: usize) -> Result<(), Status> {
        if !R::IS_JSON {
            let message = "the response exceeds gRPC's limit of 4 GiB; request fewer keys";
            let too_large = |_| Status::new(Code::ResourceExhausted, message);
            self.buffer.reserve(length.min(CHUNK_BYTES) + PREFIX_BYTES);
            self.buffer.push(UNCOMPRESSED);
            self.buffer.extend(u32::try_from(length).map_err(too_large)?.to_be_bytes());
        }
        Ok(())
    }

    /// Sends the response to a range, a deletion or a transaction.
    pub(crate) async fn send_answer(
        mut self,
        Answer { revision, done }: Answer,
    ) -> Result<(), Status> {
        let pacer = &self.ctx.replica()?.pacer;
        let header = self.ctx.header(revision);
        let count = pair_count(&done);
        let unsent = pacer.count_as_unsent::<Pair>(count);
        let is_json = R::IS_JSON;

        // Encode everything but the pairs, on another thread if there are many.
        let outline = if count < LARGE_RESULT {
            Outline::new(is_json, done, header)
        } else {
            off_thread(move || Outline::new(is_json, done, header)).await?
        };

        // Unless the response is small, wait until the connection has room for it.
        let mut permit = None;
        if outline.length() > SMALL_RESPONSE_BYTES {
            let permits = self.ctx.connection.send_permits.clone();
            permit = Box::pin(wait_for_caller(pacer, permits.acquire_owned())).await?.ok();
        }

        // Encode the pairs, and send each chunk when it is full.
        self.start_message(outline.length())?;
        for PairList { before, field, pairs } in outline.lists {
            self.buffer.extend(before);
            for (index, pair) in pairs.into_iter().enumerate() {
                self.flush_if_full().await?;
                if is_json {
                    if index > 0 {
                        self.buffer.push(b',');
                    }
                    write_json(&convert::pair_message(pair), &mut self.buffer);
                } else {
                    encode_pair(field, &pair, &mut self.buffer);
                }
            }
        }
        drop(unsent);

        // Send the last chunk, which releases the permit once it has left the server.
        self.buffer.extend(outline.tail);
        self.responses.send_bytes(attach_permit(self.buffer, permit)).await
    }

    /// Sends a response that ends with a list.
    pub(crate) async fn send_list<T: ListItem>(
        mut self,
        head: &(impl Message + Serialize),
        items: Vec<T>,
    ) -> Result<(), Status> {
        let _unsent = self.ctx.replica()?.pacer.count_as_unsent::<T>(items.len());
        let name = T::FIELD_NAME;
        let length: usize = items.iter().map(|item| field_length(item.protobuf().len())).sum();
        self.start_message(head.encoded_len() + length)?;
        open_message(R::IS_JSON, head, &mut self.buffer);

        for (index, item) in items.iter().enumerate() {
            self.flush_if_full().await?;
            if R::IS_JSON {
                let separator = if index == 0 { &format!(r#","{name}":["#) } else { "," };
                self.buffer.extend(separator.bytes());
                write_json(&item.json(), &mut self.buffer);
            } else {
                let bytes = item.protobuf();
                start_field(T::FIELD_NUMBER, bytes.len(), &mut self.buffer);
                self.buffer.extend_from_slice(&bytes);
            }
        }
        if R::IS_JSON {
            self.buffer.extend(if items.is_empty() { "}" } else { "]}" }.bytes());
        }
        self.flush().await
    }

    /// Writes a small response as protobuf for each of these watches, but encodes it only once.
    pub(crate) async fn write_events_for_all(
        &mut self,
        head: &WatchResponse,
        events: &[Event],
        with_previous: bool,
        ids: &[i64],
    ) -> Result<(), Status> {
        const WATCH_ID: u32 = 2;
        let mut common = head.encode_to_vec();
        for event in events {
            encode_event(event, with_previous, &mut common);
        }
        for id in ids {
            self.flush_if_full().await?;
            self.start_message(common.len() + int64::encoded_len(WATCH_ID, id))?;
            self.buffer.extend_from_slice(&common);
            int64::encode(WATCH_ID, id, &mut self.buffer);
        }
        Ok(())
    }

    /// Writes a watch's response. `length` is the sum of [`event_length`] for its events.
    pub(crate) async fn write_events(
        &mut self,
        head: &WatchResponse,
        events: &[Event],
        length: usize,
        with_previous: bool,
    ) -> Result<(), Status> {
        if R::IS_JSON {
            return self.send_json_events(head, events, length, with_previous).await;
        }

        self.flush_if_full().await?;
        self.start_message(head.encoded_len() + length)?;
        head.encode_raw(&mut self.buffer);
        for event in events {
            self.flush_if_full().await?;
            encode_event(event, with_previous, &mut self.buffer);
        }
        Ok(())
    }

    /// Sends a watch's response as a line of JSON.
    async fn send_json_events(
        &mut self,
        head: &WatchResponse,
        events: &[Event],
        length: usize,
        with_previous: bool,
    ) -> Result<(), Status> {
        // Reserve memory for a large line, unless it cannot be split anyway. Base64 adds a third.
        let line_bytes = length / 3 * 4 + events.len() * JSON_EVENT_BYTES;
        let is_large = line_bytes > UNRESERVED_LINE_BYTES && events.len() > 1;
        let permit = if is_large { self.reserve_line(line_bytes).await } else { None };
        let must_split = is_large && permit.is_none();
        if must_split {
            warn_limited(
                "sent a large watch response in several HTTP chunks for lack of memory, which some \
                 JSON clients cannot parse. Change fewer keys per request, or watch with `fragment`",
            );
        } else {
            self.buffer.reserve(line_bytes);
        }

        // Encode the events, and let other tasks run in between.
        self.buffer.extend_from_slice(br#"{"result":"#);
        open_message(R::IS_JSON, head, &mut self.buffer);
        let mut turn_end = CHUNK_BYTES;
        for (index, event) in events.iter().enumerate() {
            if must_split {
                self.flush_if_full().await?;
            } else if self.buffer.len() >= turn_end {
                self.ctx.replica()?.pacer.next_turn().await;
                turn_end = self.buffer.len() + CHUNK_BYTES;
            }
            self.buffer.extend(if index == 0 { r#","events":["# } else { "," }.bytes());
            write_json(&convert::event_message(event.clone(), with_previous), &mut self.buffer);
        }
        self.buffer.extend(if events.is_empty() { "}}\n" } else { "]}}\n" }.bytes());

        let is_turn_over = self.buffer.len() >= turn_end;
        self.flush_with(permit).await?;
        if is_turn_over {
            self.ctx.replica()?.pacer.next_turn().await;
        }
        Ok(())
    }

    /// Waits for the memory to hold a line of this size. Returns `None` if it is not available.
    async fn reserve_line(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let capacity = &self.ctx.session.node.router.engine.capacity;
        if bytes > capacity.max_result_bytes {
            return None;
        }
        let reservation = capacity.watch_lines.clone().acquire_many_owned(bytes.try_into().ok()?);
        tokio::time::timeout(RESERVATION_TIMEOUT, reservation).await.ok()?.ok()
    }
}

/// Runs work that grows with a result on another thread.
pub(crate) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let result = Box::pin(labrpc::system::run_blocking(work)).await;
    result.map_err(|error| Status::new(Code::Unknown, error.to_string()))
}
