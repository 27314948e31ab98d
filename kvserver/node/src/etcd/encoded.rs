//! Responses that contain pairs or events. They are encoded in chunks as the caller reads them, and
//! share their keys and values with the store until then.

use crate::etcd::context::ServerContext;
use crate::etcd::convert;
use crate::etcd::exchange::ResponseStream;
use crate::etcd::messages::{
    DeleteRangeResponse, PutResponse, RangeResponse, ResponseHeader, TxnResponse, WatchResponse,
};
use crate::etcd::status::{Code, Status};
use crate::replication::pacer::{LARGE_RESULT, Pacer};
use bytes::Bytes;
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

/// Returns the encoded length of a field with content of this length, and a number below 16.
fn field_length(length: usize) -> usize {
    1 + encoded_len_varint(length as u64) + length
}

fn start_field(field: u8, length: usize, buffer: &mut Vec<u8>) {
    buffer.push(field << 3 | 2);
    encode_varint(length as u64, buffer);
}

/// Returns the length of a pair as a `KeyValue`.
fn pair_length(Pair { key, value, created, modified, version, lease }: &Pair) -> usize {
    let number =
        |number: &i64| if *number == 0 { 0 } else { 1 + encoded_len_varint(*number as u64) };
    let bytes = |bytes: &[u8]| if bytes.is_empty() { 0 } else { field_length(bytes.len()) };
    bytes(key) + number(created) + number(modified) + number(version) + bytes(value) + number(lease)
}

fn encode_pair(field: u8, pair: &Pair, buffer: &mut Vec<u8>) {
    start_field(field, pair_length(pair), buffer);
    for (field, bytes) in [(1, &pair.key), (5, &pair.value)] {
        if !bytes.is_empty() {
            start_field(field, bytes.len(), buffer);
            buffer.extend_from_slice(bytes);
        }
    }
    for (field, number) in
        [(2, pair.created), (3, pair.modified), (4, pair.version), (6, pair.lease)]
    {
        if number != 0 {
            buffer.push(field << 3);
            encode_varint(number as u64, buffer);
        }
    }
}

/// Calls `f` with the parts of an event: the encoding of its type, its pair and the previous pair.
fn with_parts<T>(event: &Event, f: impl FnOnce(&[u8], &Pair, Option<&Pair>) -> T) -> T {
    match event {
        Event::Put(new, old) => f(&[], new, old.as_ref()),
        Event::Delete(key, modified, old) => {
            let deleted = Pair { key: key.clone(), modified: *modified, ..Pair::default() };
            f(&[1 << 3, 1], &deleted, old.as_ref())
        }
    }
}

fn event_content_length(event: &Event, with_previous: bool) -> usize {
    with_parts(event, |kind, new, old| {
        let pairs = [new].into_iter().chain(old.filter(|_| with_previous));
        kind.len() + pairs.map(|pair| field_length(pair_length(pair))).sum::<usize>()
    })
}

/// Returns the length of an event as a field of a [`WatchResponse`].
pub(crate) fn event_length(event: &Event, with_previous: bool) -> usize {
    field_length(event_content_length(event, with_previous))
}

fn encode_event(event: &Event, with_previous: bool, buffer: &mut Vec<u8>) {
    start_field(11, event_content_length(event, with_previous), buffer);
    with_parts(event, |kind, new, old| {
        buffer.extend(kind);
        encode_pair(2, new, buffer);
        if let Some(old) = old.filter(|_| with_previous) {
            encode_pair(3, old, buffer);
        }
    });
}

fn write_json(value: &impl Serialize, buffer: &mut Vec<u8>) {
    serde_json::to_writer(buffer, value).expect("messages can be written as JSON");
}

/// Writes a message with a header, so that further fields can follow.
fn open(is_json: bool, head: &(impl Message + Serialize), buffer: &mut Vec<u8>) {
    if is_json {
        write_json(head, buffer);
        buffer.pop();
    } else {
        head.encode_raw(buffer);
    }
}

/// An answer in which everything but the pairs has been encoded.
#[derive(Default)]
struct Outline {
    /// The lists of pairs, each with the bytes before it and its field number.
    lists: Vec<(Vec<u8>, u8, Vec<Pair>)>,
    tail: Vec<u8>,
    /// The length of the lists and the bytes before them, as protobuf.
    lists_length: usize,
}

impl Outline {
    fn new(is_json: bool, done: Done, header: Option<ResponseHeader>) -> Outline {
        let mut outline = Outline::default();
        let tail = &mut outline.tail;
        match done {
            Done::Read(ReadResult { pairs, more, count }) => {
                let count = count as i64;
                open(is_json, &RangeResponse { header, kvs: Vec::new(), more, count }, tail);
                outline.add_pairs(is_json, 2, [r#","kvs":["#, "]"], pairs);
            }
            Done::Put(old) => {
                open(is_json, &PutResponse { header, prev_kv: None }, tail);
                outline.add_pairs(is_json, 2, [r#","prev_kv":"#, ""], old.into_iter().collect());
            }
            Done::Delete(count, old) => {
                let deleted = count as i64;
                open(is_json, &DeleteRangeResponse { header, deleted, prev_kvs: Vec::new() }, tail);
                outline.add_pairs(is_json, 3, [r#","prev_kvs":["#, "]"], old);
            }
            Done::Txn(succeeded, answers) => {
                open(is_json, &TxnResponse { header, succeeded, responses: Vec::new() }, tail);
                outline.add_answers(is_json, answers);
            }
            Done::Settled => unreachable!("only operations have pairs"),
        }
        outline.add_json(is_json, &["}"]);
        outline
    }

    /// Adds the only list of an answer that is not a transaction. In protobuf, it has the number
    /// `field`; in JSON, it is between `before` and `after`.
    fn add_pairs(
        &mut self,
        is_json: bool,
        field: u8,
        [before, after]: [&str; 2],
        pairs: Vec<Pair>,
    ) {
        if pairs.is_empty() {
            return;
        }
        self.add_json(is_json, &[before]);
        let lengths = pairs.iter().map(|pair| field_length(pair_length(pair)));
        self.lists_length = self.tail.len() + lengths.sum::<usize>();
        self.lists.push((take(&mut self.tail), field, pairs));
        self.add_json(is_json, &[after]);
    }

    fn add_json(&mut self, is_json: bool, texts: &[&str]) {
        if is_json {
            self.tail.extend(texts.iter().flat_map(|text| text.bytes()));
        }
    }

    fn add_answers(&mut self, is_json: bool, answers: Vec<Answer>) {
        let count = answers.len();
        for (number, Answer { revision, done }) in (1..).zip(answers) {
            // Here etcd's header contains only the revision, and for a transaction not even that.
            let (field, name, revision) = match done {
                Done::Read(_) => (1, "range", revision),
                Done::Put(_) => (2, "put", revision),
                Done::Delete(..) => (3, "delete_range", revision),
                _ => (4, "txn", 0),
            };
            let header = ResponseHeader { revision, ..ResponseHeader::default() };
            let mut inner = Outline::new(is_json, done, Some(header));

            let separator = if number == 1 { r#","responses":["# } else { "," };
            self.add_json(is_json, &[separator, r#"{"response_"#, name, r#"":"#]);
            if !is_json {
                start_field(3, field_length(inner.length()), &mut self.tail);
                start_field(field, inner.length(), &mut self.tail);
            }

            // What has been encoded so far comes before the first of the inner lists.
            if let Some((before, ..)) = inner.lists.first_mut() {
                self.lists_length += self.tail.len() + inner.lists_length;
                before.splice(..0, take(&mut self.tail));
            }
            self.lists.append(&mut inner.lists);
            self.tail.append(&mut inner.tail);
            self.add_json(is_json, &[if number == count { "}]" } else { "}" }]);
        }
    }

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

/// Waits for a caller, unless it is slow while other reads need the memory of unsent results.
async fn unless_stalled<T>(pacer: &Pacer, waiting: impl Future<Output = T>) -> Result<T, Status> {
    let mut waiting = std::pin::pin!(waiting);
    let mut result = futures::FutureExt::now_or_never(&mut waiting);
    while result.is_none() {
        result = tokio::time::timeout(STALL_TIMEOUT, &mut waiting).await.ok();
        if pacer.is_full() {
            break;
        }
    }
    let message = "the response was not read in time, and other reads need its memory; retry it";
    result.ok_or_else(|| Status::new(Code::Unavailable, message))
}

/// An item of the list that ends a response.
pub(crate) trait ListItem {
    /// The number and the name of the list's field.
    const FIELD: (u8, &str);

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
        let bytes = take(&mut self.buffer).into();
        unless_stalled(&self.ctx.replica()?.pacer, self.responses.send_bytes(bytes)).await?
    }

    /// Sends the chunk if it is full, and lets other tasks run before the next one.
    async fn make_room(&mut self) -> Result<(), Status> {
        if self.buffer.len() >= CHUNK_BYTES {
            Box::pin(self.flush()).await?;
            self.ctx.replica()?.pacer.turn().await;
            self.buffer.reserve(CHUNK_BYTES + SMALL_RESPONSE_BYTES);
        }
        Ok(())
    }

    fn start_message(&mut self, length: usize) -> Result<(), Status> {
        if !R::IS_JSON {
            let message = "the response exceeds gRPC's limit of 4 GiB; request fewer keys";
            let too_large = |_| Status::new(Code::ResourceExhausted, message);
            self.buffer.reserve(length.min(CHUNK_BYTES) + 5);
            self.buffer.push(0);
            self.buffer.extend(u32::try_from(length).map_err(too_large)?.to_be_bytes());
        }
        Ok(())
    }

    /// Sends the response to a range, a deletion or a transaction.
    pub(crate) async fn answer(mut self, Answer { revision, done }: Answer) -> Result<(), Status> {
        let pacer = &self.ctx.replica()?.pacer;
        let (header, count) = (self.ctx.header(revision), pair_count(&done));
        let (unsent, is_json) = (pacer.unsent::<Pair>(count), R::IS_JSON);
        let outline = move || Outline::new(is_json, done, header);
        let outline = if count < LARGE_RESULT { outline() } else { off_thread(outline).await? };

        let mut permit = None;
        if outline.length() > SMALL_RESPONSE_BYTES {
            let senders = self.ctx.connection.senders.clone();
            permit = Box::pin(unless_stalled(pacer, senders.acquire_owned())).await?.ok();
        }
        self.start_message(outline.length())?;
        for (before, field, pairs) in outline.lists {
            self.buffer.extend(before);
            for (index, pair) in pairs.into_iter().enumerate() {
                self.make_room().await?;
                if is_json {
                    self.buffer.extend((index > 0).then_some(b','));
                    write_json(&convert::pair(pair), &mut self.buffer);
                } else {
                    encode_pair(field, &pair, &mut self.buffer);
                }
            }
        }
        drop(unsent);
        self.buffer.extend(outline.tail);
        let bytes = match (self.buffer, permit) {
            (bytes, Some(_permit)) => Bytes::from_owner(Chunk { bytes, _permit }),
            (bytes, None) => bytes.into(),
        };
        self.responses.send_bytes(bytes).await
    }

    /// Sends a response that ends with a list.
    pub(crate) async fn list<T: ListItem>(
        mut self,
        head: &(impl Message + Serialize),
        items: Vec<T>,
    ) -> Result<(), Status> {
        let _unsent = self.ctx.replica()?.pacer.unsent::<T>(items.len());
        let (field, name) = T::FIELD;
        let length: usize = items.iter().map(|item| field_length(item.protobuf().len())).sum();
        self.start_message(head.encoded_len() + length)?;
        open(R::IS_JSON, head, &mut self.buffer);

        for (index, item) in items.iter().enumerate() {
            self.make_room().await?;
            if R::IS_JSON {
                let separator = if index == 0 { &format!(r#","{name}":["#) } else { "," };
                self.buffer.extend(separator.bytes());
                write_json(&item.json(), &mut self.buffer);
            } else {
                let bytes = item.protobuf();
                start_field(field, bytes.len(), &mut self.buffer);
                self.buffer.extend_from_slice(&bytes);
            }
        }
        if R::IS_JSON {
            self.buffer.extend(if items.is_empty() { "}" } else { "]}" }.bytes());
        }
        self.flush().await
    }

    /// Writes a small response as protobuf for each of these watches, but encodes it only once.
    pub(crate) async fn events_for_all(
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
            self.make_room().await?;
            self.start_message(common.len() + int64::encoded_len(WATCH_ID, id))?;
            self.buffer.extend_from_slice(&common);
            int64::encode(WATCH_ID, id, &mut self.buffer);
        }
        Ok(())
    }

    /// Writes a watch's response. `length` is the sum of [`event_length`] for its events.
    pub(crate) async fn events(
        &mut self,
        head: &WatchResponse,
        (events, length): (&[Event], usize),
        with_previous: bool,
    ) -> Result<(), Status> {
        self.make_room().await?;
        self.start_message(head.encoded_len() + length)?;
        self.buffer.extend(if R::IS_JSON { &br#"{"result":"#[..] } else { &[] });
        open(R::IS_JSON, head, &mut self.buffer);
        for (index, event) in events.iter().enumerate() {
            self.make_room().await?;
            let buffer = &mut self.buffer;
            if R::IS_JSON {
                buffer.extend(if index == 0 { r#","events":["# } else { "," }.bytes());
                write_json(&convert::event(event.clone(), with_previous), buffer);
                continue;
            }
            encode_event(event, with_previous, buffer);
        }
        if R::IS_JSON {
            self.buffer.extend(if events.is_empty() { "}}\n" } else { "]}}\n" }.bytes());
        }
        Ok(())
    }
}

/// Runs work that grows with a result on another thread.
pub(crate) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let result = Box::pin(labrpc::system::run_blocking(work)).await;
    result.map_err(|error| Status::new(Code::Unknown, error.to_string()))
}
