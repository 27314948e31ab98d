//! Groups entries into batches whose writes can run concurrently.
//!
//! Invariants
//! - A key appears at most once per batch, and batches are in file order, so writing them
//!   sequentially leaves each key with its last value.
//! - Entries that precede an error are delivered before that error.

use crate::protocol::MAX_REQUEST_BYTES;
use crate::transfer::{AnyEntry, Entry, Format, ReadError, read, read_within};
use std::collections::BTreeMap;
use std::io::Read;
use tokio::sync::mpsc::Sender;

/// Keys and their new values. Values may be empty: see
/// [`SkippedKeys`](crate::transfer::SkippedKeys).
pub type Batch = BTreeMap<String, String>;
/// Keys and values that are binary or intentionally empty: see [`AnyEntry::Other`].
pub type BinaryBatch = BTreeMap<Vec<u8>, Vec<u8>>;

/// Maximum number of keys in a batch.
const MAX_BATCH_KEYS: usize = 256;
/// The size in bytes at which a batch is full.
const FULL_BATCH_BYTES: usize = 1 << 20;

/// Reads a file and sends its batches, followed by an error if reading fails. Stops when the
/// receiver is dropped. This blocks, so call it on a separate thread.
pub fn send(input: impl Read, format: Option<Format>, sender: &Sender<Result<Batch, String>>) {
    let read_into =
        |on_entry: &mut EntrySink<'_>| read(input, format, |entry| on_entry(AnyEntry::Text(entry)));
    send_batches(read_into, |texts, _| texts, sender);
}

/// Like [`send`], for a store with revisions, which accepts arbitrary bytes.
pub fn send_all(
    input: impl Read,
    format: Option<Format>,
    sender: &Sender<Result<(Batch, BinaryBatch), String>>,
) {
    send_within(input, format, MAX_REQUEST_BYTES, sender);
}

/// Like [`send_all`], for servers with another limit for a request.
pub fn send_within(
    input: impl Read,
    format: Option<Format>,
    request_bytes: usize,
    sender: &Sender<Result<(Batch, BinaryBatch), String>>,
) {
    send_batches(
        |on_entry| read_within(input, format, request_bytes, on_entry),
        |texts, binary| (texts, binary),
        sender,
    );
}

/// The receiver was dropped.
struct ReceiverDropped;

type EntrySink<'a> = dyn FnMut(AnyEntry) -> Result<(), ReceiverDropped> + 'a;

/// The entries that have not been sent yet.
#[derive(Default)]
struct PendingBatch {
    texts: Batch,
    binary: BinaryBatch,
    bytes: usize,
}

impl PendingBatch {
    /// Whether the batch has room for the entry, and does not contain its key yet.
    fn accepts(&self, entry: &AnyEntry) -> bool {
        let (key, _) = entry.as_bytes();
        let has_key = self.binary.contains_key(key)
            || std::str::from_utf8(key).is_ok_and(|key| self.texts.contains_key(key));
        let is_full = self.texts.len() + self.binary.len() >= MAX_BATCH_KEYS
            || self.bytes >= FULL_BATCH_BYTES;
        !has_key && !is_full
    }

    fn add(&mut self, entry: AnyEntry) {
        match entry {
            AnyEntry::Text(Entry { key, value }) => {
                self.bytes += key.len() + value.len();
                self.texts.insert(key, value);
            }
            AnyEntry::Other(key, value) => {
                self.bytes += key.len() + value.len();
                self.binary.insert(key, value);
            }
        }
    }
}

/// Calls `read` with a sink for its entries, and sends a batch whenever the next entry does not
/// fit. `make_batch` builds the message from a batch's text and binary entries.
fn send_batches<T>(
    read: impl FnOnce(&mut EntrySink<'_>) -> Result<(), ReadError<ReceiverDropped>>,
    make_batch: impl Fn(Batch, BinaryBatch) -> T,
    sender: &Sender<Result<T, String>>,
) {
    let mut pending = PendingBatch::default();
    let result = read(&mut |entry| {
        if !pending.accepts(&entry) {
            let PendingBatch { texts, binary, .. } = std::mem::take(&mut pending);
            sender.blocking_send(Ok(make_batch(texts, binary))).map_err(|_| ReceiverDropped)?;
        }
        pending.add(entry);
        Ok(())
    });
    let error = match result {
        Ok(()) => None,
        Err(ReadError::Invalid(reason)) => Some(reason),
        Err(ReadError::Stopped(ReceiverDropped)) => return,
    };

    // Send the last batch, and then the error if reading has failed.
    let PendingBatch { texts, binary, bytes } = pending;
    if bytes > 0 {
        let Ok(()) = sender.blocking_send(Ok(make_batch(texts, binary))) else { return };
    }
    if let Some(reason) = error {
        // This fails only if the receiver has been dropped.
        let _ = sender.blocking_send(Err(reason));
    }
}
