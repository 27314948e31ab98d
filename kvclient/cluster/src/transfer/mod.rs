//! Import and export formats for a store. Exports are JSON. Imports also accept JSON lines, CSV,
//! and exports from Consul and etcd.
//!
//! Invariants
//! - Entries are streamed, so a file can be larger than memory. An entry that is far too large is
//!   refused before the rest of it is read.
//! - [`read`] returns exactly the entries that [`Export`] wrote.
//! - Data that a store cannot hold causes an error with the line number. Nothing is silently
//!   dropped.
//! - A file is read only if its format is unambiguous. Lines in other formats can look like CSV,
//!   and records can look like keys and values.
//! - An empty value is valid, unless no entry has a value: the file then lists only keys, and
//!   importing it would clear them.
//!
//! This crate does not access any server. The caller writes the entries, in [batches](send).

mod batch;
mod csv;
mod export;
mod json;
mod keys_only;
mod limit;
mod quotes;
mod skipped_keys;

pub use batch::{Batch, BinaryBatch, send, send_all, send_within};
pub use export::Export;
pub use skipped_keys::SkippedKeys;

use crate::protocol::MAX_REQUEST_BYTES;
use crate::transfer::csv::FormatEvidence;
use crate::transfer::keys_only::{KeysOnlyGuard, ValueField};
use crate::transfer::limit::EntryLimit;
use labrpc::schema::text::Text;
use std::io::{BufRead, Read};

/// How to export from etcd in a format that can be imported.
const ETCD_EXPORT_HINT: &str = r#"To export from etcd, run `etcdctl get "" --prefix -w json`"#;

/// A key and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub key: String,
    /// Its value.
    pub value: String,
}

impl Entry {
    /// Creates an entry, checking that a store can hold it.
    ///
    /// # Errors
    /// Returns an error if the key or the value is empty.
    pub fn new(key: String, value: String) -> Result<Entry, EntryError> {
        if key.is_empty() {
            return Err(EntryError::NoKey);
        }
        if value.is_empty() {
            return Err(EntryError::NoValue { key });
        }
        Ok(Entry { key, value })
    }
}

/// An entry from a file, for a store with revisions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AnyEntry {
    /// Text.
    Text(Entry),
    /// A key and its value, at least one of which is binary or empty, as exported by Consul, etcd
    /// or [`Export::add_other`].
    Other(Vec<u8>, Vec<u8>),
}

impl AnyEntry {
    /// Creates an entry from a Consul or etcd export.
    fn from_export(key: Vec<u8>, value: Vec<u8>) -> AnyEntry {
        match (String::from_utf8(key), String::from_utf8(value)) {
            (Ok(key), Ok(value)) if !value.is_empty() => AnyEntry::Text(Entry { key, value }),
            (key, value) => AnyEntry::Other(into_bytes(key), into_bytes(value)),
        }
    }

    /// Returns the key and the value.
    fn as_bytes(&self) -> (&[u8], &[u8]) {
        match self {
            AnyEntry::Text(Entry { key, value }) => (key.as_bytes(), value.as_bytes()),
            AnyEntry::Other(key, value) => (key, value),
        }
    }

    /// Returns the bytes of memory that the entry takes.
    fn size(&self) -> usize {
        let (key, value) = self.as_bytes();
        size_of::<AnyEntry>() + key.len() + value.len()
    }

    /// Converts the entry to text.
    fn into_text(self) -> Result<Entry, NotText> {
        let (key, value) = match self {
            AnyEntry::Text(entry) => return Ok(entry),
            AnyEntry::Other(key, value) => (String::from_utf8(key), String::from_utf8(value)),
        };
        let key = key.map_err(|_| NotText("a key".to_owned()))?;
        let value = value.map_err(|_| NotText(format!("the value of {key:?}")))?;
        Ok(Entry { key, value })
    }
}

/// Returns the bytes that were passed to `String::from_utf8`, whether or not they were valid.
fn into_bytes(text: Result<String, std::string::FromUtf8Error>) -> Vec<u8> {
    text.map_or_else(std::string::FromUtf8Error::into_bytes, String::into_bytes)
}

/// A key or value that is not valid UTF-8, as the error message refers to it.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0} is not valid UTF-8. This cluster supports only text; remove the entry from the file, or \
     encode the value"
)]
struct NotText(String);

/// Why an entry cannot be stored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    /// The key is empty.
    #[error("the key must not be empty")]
    NoKey,
    /// The value is empty.
    #[error("the value of {key:?} must not be empty. Delete the key instead, or set a value")]
    NoValue {
        /// The key.
        key: String,
    },
}

/// The format of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// An export, including exports from Consul and etcd; an array of entries; a sequence of
    /// entries such as `{"key":"a","value":"1"}`; or an object that maps keys to values, such as
    /// `{"a":"1"}`.
    Json,
    /// Two columns, with or without a header.
    Csv {
        /// The delimiter, or `None` to detect it.
        delimiter: Option<u8>,
    },
    /// JSON, or two columns with a header.
    JsonOrCsvWithHeader,
}

/// Why reading a file failed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError<E> {
    /// The file is invalid. The message contains the line number.
    #[error("{0}")]
    Invalid(String),
    /// The callback returned an error.
    #[error("{0}")]
    Stopped(E),
}

impl<E> ReadError<E> {
    fn invalid(reason: impl ToString) -> ReadError<E> {
        ReadError::Invalid(reason.to_string())
    }
}

/// Reads a file and passes each entry to `on_entry`, including entries with an empty value. If no
/// format is given, the first character determines it: `{` or `[` means JSON. Anything else must be
/// recognizable as CSV, either by its header or because every key is a single word.
///
/// # Errors
/// Returns an error if the file is invalid or `on_entry` fails. Entries already passed to
/// `on_entry` remain valid.
pub fn read<E>(
    input: impl Read,
    format: Option<Format>,
    mut on_entry: impl FnMut(Entry) -> Result<(), E>,
) -> Result<(), ReadError<E>> {
    read_entries(input, format, false, EntryLimit { request_bytes: MAX_REQUEST_BYTES }, |entry| {
        on_entry(entry.into_text().expect("non-text entries have already been rejected"))
    })
}

/// Like [`read`], for a store with revisions, which accepts arbitrary bytes and empty values.
///
/// # Errors
/// Fails in the same cases as [`read`], and also if no entry has a value, which means that the file
/// lists only keys.
pub fn read_all<E>(
    input: impl Read,
    format: Option<Format>,
    on_entry: impl FnMut(AnyEntry) -> Result<(), E>,
) -> Result<(), ReadError<E>> {
    read_within(input, format, MAX_REQUEST_BYTES, on_entry)
}

/// Like [`read_all`], for servers with another limit for a request.
///
/// # Errors
/// Fails in the same cases.
pub fn read_within<E>(
    input: impl Read,
    format: Option<Format>,
    request_bytes: usize,
    on_entry: impl FnMut(AnyEntry) -> Result<(), E>,
) -> Result<(), ReadError<E>> {
    read_entries(input, format, true, EntryLimit { request_bytes }, on_entry)
}

/// Reads a file. Unless `allow_binary` is set, a non-text entry is an error.
fn read_entries<E>(
    input: impl Read,
    format: Option<Format>,
    allow_binary: bool,
    limit: EntryLimit,
    mut on_entry: impl FnMut(AnyEntry) -> Result<(), E>,
) -> Result<(), ReadError<E>> {
    let mut text = Text::new(std::io::BufReader::new(input));
    // A failed export may leave an empty file, which must not be imported.
    if text.fill_buf().map_err(ReadError::invalid)?.is_empty() {
        return Err(ReadError::Invalid("the file is empty".to_owned()));
    }
    let (delimiter, evidence) = match format {
        Some(Format::Json) => return json::read(text, allow_binary, limit, on_entry),
        Some(Format::Csv { delimiter }) => (delimiter, FormatEvidence::Declared),
        _ if starts_with_json(&mut text).map_err(ReadError::invalid)? => {
            return json::read(text, allow_binary, limit, on_entry);
        }
        Some(Format::JsonOrCsvWithHeader) => (None, FormatEvidence::None),
        None => (None, FormatEvidence::SingleWordKeys),
    };
    let mut guard = KeysOnlyGuard::new(allow_binary);
    csv::read(text, delimiter, evidence, limit, |entry| {
        let value_field =
            if entry.value.is_empty() { ValueField::Missing } else { ValueField::Present };
        guard.forward(AnyEntry::Text(entry), value_field, &mut on_entry)
    })?;
    guard.end().map_err(ReadError::invalid)
}

/// Returns whether the first character starts an object or an array.
fn starts_with_json(text: &mut impl BufRead) -> std::io::Result<bool> {
    let first = text.fill_buf()?.iter().find(|byte| !byte.is_ascii_whitespace());
    Ok(matches!(first, Some(b'{' | b'[')))
}
