//! Groups entries into batches whose writes can run concurrently.
//!
//! Invariants
//! - A key appears at most once per batch, and batches are in file order, so writing them
//!   sequentially leaves each key with its last value.
//! - Entries that precede an error are delivered before that error.

use crate::transfer::{AnyEntry, Entry, Format, ReadError, read, read_all};
use std::collections::BTreeMap;
use std::io::Read;
use tokio::sync::mpsc::Sender;

/// Keys and their new values. Values may be empty: see
/// [`SkippedKeys`](crate::transfer::SkippedKeys).
pub type Batch = BTreeMap<String, String>;
/// Keys and values that are binary or intentionally empty: see [`AnyEntry::Other`].
pub type BinaryBatch = BTreeMap<Vec<u8>, Vec<u8>>;

/// Maximum number of keys in a batch, and the size in bytes at which a batch is full.
const MAX_BATCH: (usize, usize) = (256, 1 << 20);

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
    send_batches(
        |on_entry| read_all(input, format, on_entry),
        |texts, binary| (texts, binary),
        sender,
    );
}

/// The receiver was dropped.
struct ReceiverDropped;

type EntrySink<'a> = dyn FnMut(AnyEntry) -> Result<(), ReceiverDropped> + 'a;

fn send_batches<T>(
    read: impl FnOnce(&mut EntrySink<'_>) -> Result<(), ReadError<ReceiverDropped>>,
    make_batch: impl Fn(Batch, BinaryBatch) -> T,
    sender: &Sender<Result<T, String>>,
) {
    let mut texts = Batch::new();
    let mut binary = BinaryBatch::new();
    let mut bytes = 0;
    let result = read(&mut |entry| {
        let (key, length) = match &entry {
            AnyEntry::Text(Entry { key, value }) => (key.as_bytes(), key.len() + value.len()),
            AnyEntry::Other(key, value) => (&key[..], key.len() + value.len()),
        };
        let exists = binary.contains_key(key)
            || std::str::from_utf8(key).is_ok_and(|key| texts.contains_key(key));
        if texts.len() + binary.len() >= MAX_BATCH.0 || bytes >= MAX_BATCH.1 || exists {
            bytes = 0;
            let full_batch = make_batch(std::mem::take(&mut texts), std::mem::take(&mut binary));
            sender.blocking_send(Ok(full_batch)).map_err(|_| ReceiverDropped)?;
        }
        bytes += length;
        match entry {
            AnyEntry::Text(Entry { key, value }) => drop(texts.insert(key, value)),
            AnyEntry::Other(key, value) => drop(binary.insert(key, value)),
        }
        Ok(())
    });
    let error = match result {
        Ok(()) => None,
        Err(ReadError::Invalid(reason)) => Some(Err(reason)),
        Err(ReadError::Stopped(ReceiverDropped)) => return,
    };
    let rest = Some(Ok(make_batch(texts, binary))).filter(|_| bytes > 0);
    for last in rest.into_iter().chain(error) {
        if sender.blocking_send(last).is_err() {
            return;
        }
    }
}
