//! Encodes the responses that can be very large: those with pairs, events or other long lists.
//!
//! Building such a response as one message would copy all its keys and values, and block the
//! server's thread. So the small fields are encoded first, as an [`Outline`] with gaps for the
//! pairs. [`Output`] then encodes the pairs by hand, one chunk at a time, as fast as the caller
//! reads them. Until then, they share their memory with the store.
//!
//! The [`Pacer`] makes long work take turns with other tasks, and counts the memory of results that
//! have not been sent.

use crate::etcd::context::ServerContext;
use crate::etcd::encoding::{
    Encoding, Field, Framing, Item, Json, PREFIX_BYTES, Protobuf, WatchEvent, field_length,
};
use crate::etcd::exchange::{ResponseStream, unless_stalled};
use crate::etcd::messages::{
    DeleteRangeResponse, PutResponse, RangeResponse, ResponseHeader, ResponseOp, TxnResponse,
    WatchResponse,
};
use crate::etcd::status::{Code, Status};
use crate::replication::pacer::{LARGE_RESULT, Pacer};
use bytes::Bytes;
use kv_store::{Answer, Done, Event, Pair, ReadResult};
use prost::Message;
use prost::encoding::int64;
use serde::Serialize;
use std::mem::take;
use std::pin::pin;
use tokio::sync::OwnedSemaphorePermit;

/// The size at which a chunk is sent. It may exceed this by one pair or event.
const CHUNK_BYTES: usize = 64 << 10;
/// Responses up to this size do not wait for others on their connection.
const SMALL_RESPONSE_BYTES: usize = 4 << 10;
/// A line of JSON up to this size is sent in one piece, so it need not be measured first.
const SHORT_LINE_BYTES: usize = 256 << 10;

const TXN_RESPONSES: Field = Field::List(3, "responses");
const WATCH_EVENTS: Field = Field::List(11, "events");

/// Returns the length of an event as a field of a [`WatchResponse`].
pub(crate) fn event_length(event: &Event, with_previous: bool) -> usize {
    field_length(WatchEvent { event, with_previous }.protobuf_length())
}

/// Pairs that have not been encoded yet.
struct PairList {
    /// The encoded bytes between the previous list and this one.
    before: Vec<u8>,
    field: Field,
    pairs: Vec<Pair>,
}

/// An answer in which everything but the pairs has been encoded.
#[derive(Default)]
struct Outline {
    lists: Vec<PairList>,
    /// The encoded bytes after the last list.
    tail: Vec<u8>,
    /// The length of the lists and the bytes before them, as protobuf.
    lists_length: usize,
}

impl Outline {
    fn new<E: Encoding>(done: Done, header: Option<ResponseHeader>) -> Outline {
        let mut outline = Outline::default();
        let tail = &mut outline.tail;
        match done {
            Done::Read(ReadResult { pairs, more, count }) => {
                let count = count as i64;
                E::open(&RangeResponse { header, kvs: Vec::new(), more, count }, tail);
                outline.end_with_pairs::<E>(Field::List(2, "kvs"), pairs);
            }
            Done::Put(old) => {
                E::open(&PutResponse { header, prev_kv: None }, tail);
                outline.end_with_pairs::<E>(Field::Single(2, "prev_kv"), Vec::from_iter(old));
            }
            Done::Delete(count, old) => {
                let deleted = count as i64;
                E::open(&DeleteRangeResponse { header, deleted, prev_kvs: Vec::new() }, tail);
                outline.end_with_pairs::<E>(Field::List(3, "prev_kvs"), old);
            }
            Done::Txn(succeeded, answers) => {
                E::open(&TxnResponse { header, succeeded, responses: Vec::new() }, tail);
                outline.end_with_answers::<E>(answers);
            }
            Done::Settled => unreachable!("only operations have pairs"),
        }
        outline
    }

    /// Adds the only list of an answer that is not a transaction.
    fn end_with_pairs<E: Encoding>(&mut self, field: Field, pairs: Vec<Pair>) {
        let count = pairs.len();
        if count > 0 {
            self.lists_length = self.tail.len() + list_length(&pairs);
            self.lists.push(PairList { before: take(&mut self.tail), field, pairs });
        }
        E::close(field, count, &mut self.tail);
    }

    /// Adds the answers to the operations of a transaction, each as a nested outline.
    fn end_with_answers<E: Encoding>(&mut self, answers: Vec<Answer>) {
        let count = answers.len();
        for (index, Answer { revision, done }) in answers.into_iter().enumerate() {
            // Outline the answer. In etcd, a nested header contains only the revision, and that of
            // a nested transaction is empty.
            let (field, revision) = match done {
                Done::Read(_) => (Field::Single(1, "response_range"), revision),
                Done::Put(_) => (Field::Single(2, "response_put"), revision),
                Done::Delete(..) => (Field::Single(3, "response_delete_range"), revision),
                _ => (Field::Single(4, "response_txn"), 0),
            };
            let header = ResponseHeader { revision, ..ResponseHeader::default() };
            let mut inner = Outline::new::<E>(done, Some(header));

            // Start the message that wraps the answer.
            E::start_item(TXN_RESPONSES, index, field_length(inner.length()), &mut self.tail);
            E::open(&ResponseOp::default(), &mut self.tail);
            E::start_item(field, 0, inner.length(), &mut self.tail);

            // Merge the nested outline into this one. If it has pairs, the bytes encoded so far
            // must be sent before its first list.
            if let Some(PairList { before, .. }) = inner.lists.first_mut() {
                self.lists_length += self.tail.len() + inner.lists_length;
                before.splice(..0, take(&mut self.tail));
            }
            self.lists.append(&mut inner.lists);
            self.tail.append(&mut inner.tail);
            E::close(field, 1, &mut self.tail);
        }
        E::close(TXN_RESPONSES, count, &mut self.tail);
    }

    /// Returns the length of the whole answer as protobuf.
    fn length(&self) -> usize {
        self.lists_length + self.tail.len()
    }
}

fn list_length(items: &[impl Item]) -> usize {
    items.iter().map(|item| field_length(item.protobuf_length())).sum()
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

/// Runs `waiting`, a future that depends on the caller reading its responses. Fails if the caller
/// stalls while unsent results use up the memory that other reads need.
async fn wait_for_caller<T>(pacer: &Pacer, waiting: impl Future<Output = T>) -> Result<T, Status> {
    unless_stalled(pin!(waiting), || pacer.is_full()).await.ok_or_else(Status::unread)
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
        if self.buffer.is_empty() {
            return Ok(());
        }
        let bytes = take(&mut self.buffer).into();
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

    fn start_message(&mut self, length: usize) -> Result<(), Status> {
        self.buffer.reserve(length.min(CHUNK_BYTES) + PREFIX_BYTES);
        R::Encoding::start_response(length, &mut self.buffer)
    }

    /// Writes values of a field, given with their indexes, and sends each chunk when it is full.
    async fn write_items(
        &mut self,
        field: Field,
        items: impl Iterator<Item = (usize, impl Item)>,
    ) -> Result<(), Status> {
        for (index, item) in items {
            self.flush_if_full().await?;
            R::Encoding::write_item(field, index, &item, &mut self.buffer);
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

        // Encode everything but the pairs, on another thread if there are many.
        let encode = move || Outline::new::<R::Encoding>(done, header);
        let outline = if count < LARGE_RESULT { encode() } else { off_thread(encode).await? };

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
            self.write_items(field, pairs.into_iter().enumerate()).await?;
        }
        drop(unsent);

        // Send the last chunk, which releases the permit once it has left the server.
        self.buffer.extend(outline.tail);
        let bytes = match permit {
            Some(_permit) => Bytes::from_owner(Chunk { bytes: self.buffer, _permit }),
            None => self.buffer.into(),
        };
        self.responses.send_bytes(bytes).await
    }

    /// Sends a response that ends with a list.
    pub(crate) async fn send_list<T: Item>(
        mut self,
        head: &(impl Message + Serialize),
        field: Field,
        items: Vec<T>,
    ) -> Result<(), Status> {
        let count = items.len();
        let _unsent = self.ctx.replica()?.pacer.count_as_unsent::<T>(count);
        self.start_message(head.encoded_len() + list_length(&items))?;
        R::Encoding::open(head, &mut self.buffer);
        self.write_items(field, items.into_iter().enumerate()).await?;
        R::Encoding::close(field, count, &mut self.buffer);
        self.flush().await
    }

    /// Writes a small response for each of these watches. Protobuf is encoded only once.
    pub(crate) async fn write_events_for_all(
        &mut self,
        head: &WatchResponse,
        events: &[Event],
        with_previous: bool,
        ids: &[i64],
    ) -> Result<(), Status> {
        const WATCH_ID: u32 = 2;
        let events = events.iter().map(|event| WatchEvent { event, with_previous }).enumerate();
        if let Framing::Lines = R::Encoding::FRAMING {
            for &watch_id in ids {
                self.send_line(&WatchResponse { watch_id, ..head.clone() }, events.clone()).await?;
            }
            return Ok(());
        }

        let mut common = head.encode_to_vec();
        for (index, event) in events {
            Protobuf::write_item(WATCH_EVENTS, index, &event, &mut common);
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
        let events = events.iter().map(|event| WatchEvent { event, with_previous }).enumerate();
        if let Framing::Lines = R::Encoding::FRAMING {
            return self.send_line(head, events).await;
        }

        self.flush_if_full().await?;
        self.start_message(head.encoded_len() + length)?;
        Protobuf::open(head, &mut self.buffer);
        self.write_items(WATCH_EVENTS, events).await
    }

    /// Sends a watch's response as a line of JSON.
    async fn send_line(
        &mut self,
        head: &WatchResponse,
        mut events: impl ExactSizeIterator<Item = (usize, impl Item)> + Clone,
    ) -> Result<(), Status> {
        let end = if events.len() == 0 { "}}\n" } else { "]}}\n" };
        self.buffer.reserve(SMALL_RESPONSE_BYTES);
        self.buffer.extend_from_slice(br#"{"result":"#);
        Json::open(head, &mut self.buffer);
        while self.buffer.len() < SHORT_LINE_BYTES
            && let Some((index, event)) = events.next()
        {
            Json::write_item(WATCH_EVENTS, index, &event, &mut self.buffer);
        }

        // Measure the rest of a long line, and encode it again as the caller reads it. Keeping it
        // would let callers that stall use up the memory.
        let mut length = self.buffer.len() + end.len();
        let mut measured = Vec::new();
        for (index, event) in events.clone() {
            Json::write_item(WATCH_EVENTS, index, &event, &mut measured);
            if measured.len() >= CHUNK_BYTES {
                length += take(&mut measured).len();
                self.ctx.replica()?.pacer.next_turn().await;
            }
        }
        self.responses.start_line(length + measured.len());

        self.write_items(WATCH_EVENTS, events).await?;
        self.buffer.extend(end.bytes());
        // After a full chunk, this also lets other tasks run.
        self.flush_if_full().await?;
        self.flush().await
    }
}

/// Runs work that grows with a result on another thread.
pub(crate) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let result = Box::pin(labrpc::system::run_blocking(work)).await;
    result.map_err(|error| Status::new(Code::Unknown, error.to_string()))
}
