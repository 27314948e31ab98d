//! Commands for single keys, and `kv list`.

use crate::Failure;
use crate::bytes::{as_text_pair, bytes_parser, quoted};
use crate::input::read_input;
use crate::reads::{Pages, Selection};
use crate::requester::Requester;
use crate::show::{escape_line, is_closed, print, print_bytes, print_json, print_value};
use anyhow::ensure;
use clap::Args;
use kv_cluster::json::{KeyValue, key_value};
use kv_cluster::protocol::{
    Consistency, HIGHEST_REQUEST_LIMIT, MAX_REQUEST_BYTES, ReadInfo, TEXT_ONLY_MESSAGE,
};
use kv_store::{
    Bytes, Command, Compare, Delete, Done, Keys, LeaseId, Operand, Operation, Pair, Put, Read,
    Relation, Txn,
};
use raftlab_types::KvCall;
use serde::Serialize;
use std::io::{self, IsTerminal};
use std::path::PathBuf;

/// The size of an encoded put without its key and value. A lease or a user's name adds to it.
const MIN_PUT_BYTES: usize = 7;
/// How much of an oversized key an error message quotes.
const MAX_QUOTED_KEY_BYTES: usize = 200;
/// The most columns that a tab takes in a terminal.
const TAB_COLUMNS: usize = 8;
/// Ends a line that has been shortened to fit the terminal.
const ELLIPSIS: &str = " …";

/// A value from the command line, a file or standard input.
#[derive(Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Value {
    /// The value; `-` reads it from standard input.
    #[arg(allow_negative_numbers = true, value_parser = bytes_parser())]
    pub(crate) value: Option<Bytes>,
    /// Read the value from a file.
    #[arg(long)]
    pub(crate) file: Option<PathBuf>,
}

/// The output format for a value.
pub(crate) enum OutputFormat {
    Text,
    Json,
    /// The exact bytes.
    Raw,
}

impl OutputFormat {
    pub(crate) fn new(json: bool, raw: bool) -> OutputFormat {
        if json {
            OutputFormat::Json
        } else if raw {
            OutputFormat::Raw
        } else {
            OutputFormat::Text
        }
    }
}

pub(crate) async fn get(
    requester: &Requester,
    key: Bytes,
    consistency: Consistency,
    format: OutputFormat,
) -> Result<(), Failure> {
    #[derive(Serialize)]
    struct GetOutput {
        #[serde(flatten)]
        pair: KeyValue,
        #[serde(flatten)]
        read_info: ReadInfo,
    }
    if consistency == Consistency::Strong
        && let Some(value) = requester.traced_get(&key).await?
    {
        match format {
            OutputFormat::Text => return print_value(value.as_bytes()),
            OutputFormat::Raw => return print_bytes(value.as_bytes()),
            // Only an ordinary read reports its log index.
            OutputFormat::Json => {}
        }
    }

    let (value, read_info) = requester.read(&key, consistency).await?;
    let value = value.ok_or_else(|| Failure::No(format!("key not found: {}", quoted(&key))))?;
    match format {
        OutputFormat::Text => print_value(&value),
        OutputFormat::Json => {
            print_json(&GetOutput { pair: key_value(Some(&key), Some(&value)), read_info })
        }
        OutputFormat::Raw => print_bytes(&value),
    }
}

pub(crate) async fn get_at(
    requester: &Requester,
    key: Bytes,
    revision: i64,
    consistency: Consistency,
    format: OutputFormat,
) -> Result<(), Failure> {
    let pair = crate::store::get_at(requester, &key, revision, consistency).await?;
    match format {
        OutputFormat::Text => print_value(&pair.value),
        OutputFormat::Json => print_json(&kv_cluster::json::pair(&pair)),
        OutputFormat::Raw => print_bytes(&pair.value),
    }
}

impl Requester {
    /// Sets a key to arbitrary bytes, which requires the store.
    pub(crate) async fn put_bytes(
        &self,
        key: Bytes,
        value: Bytes,
        lease: Option<LeaseId>,
    ) -> Result<(), Failure> {
        check_size(&key, &value)?;
        // In a put, lease 0 detaches the key from its lease, whereas `None` would keep the lease.
        let put = Put { key, value: Some(value), lease: Some(lease.unwrap_or(0)), previous: false };
        self.execute(&Command::Do(Operation::Put(put))).await.map(drop)
    }

    /// Finds out whether the servers would accept a put of this size, without changing anything.
    pub(crate) async fn try_put_size(&self, key: &[u8], value: &[u8]) -> Result<(), Failure> {
        /// What a transaction adds to the size of its only operation.
        const TXN_BYTES: usize = 4;

        // A transaction without conditions never executes its second branch.
        let put = Put::new(key, &value[..value.len().saturating_sub(TXN_BYTES)]);
        let txn = Txn { failure: vec![Operation::Put(put)], ..Txn::default() };
        self.execute(&Command::Do(Operation::Txn(txn))).await.map(drop)
    }

    async fn require_store(&self) -> Result<(), Failure> {
        if self.runs_store().await? {
            Ok(())
        } else {
            Err(Failure::Usage(TEXT_ONLY_MESSAGE.to_owned()))
        }
    }

    /// Sets a key to the value that `change` computes from its current one. Returns false if
    /// `change` returns `None`.
    async fn update(
        &self,
        key: &Bytes,
        change: impl Fn(Option<&Bytes>) -> Option<Bytes>,
    ) -> Result<bool, Failure> {
        self.require_store().await?;
        loop {
            let read = Read::of(Keys::One(key.clone()));
            let result = self.find_in_store(&read, Consistency::Strong).await?.unwrap_or_default();
            let pair = result.pairs.first();
            let Some(value) = change(pair.map(|pair| &pair.value)) else { return Ok(false) };
            check_size(key, &value)?;

            // Write only if the key is still as it was read. A missing key has revision 0.
            let to = Operand::Modified(pair.map_or(0, |pair| pair.modified));
            let compare = vec![Compare { keys: Keys::One(key.clone()), is: Relation::Equal, to }];
            let put = Put { key: key.clone(), value: Some(value), lease: Some(0), previous: false };
            let txn = Txn { compare, success: vec![Operation::Put(put)], failure: Vec::new() };
            let answer = self.execute(&Command::Do(Operation::Txn(txn))).await?;

            // If the comparison fails, another client has changed the key in the meantime, so
            // retry.
            if let Done::Txn(true, _) = answer.done {
                return Ok(true);
            }
        }
    }
}

fn check_size(key: &[u8], value: &[u8]) -> Result<(), Failure> {
    validate_pair(key, value).map_err(|error| Failure::Usage(error.to_string()))
}

/// Returns how much of a request's size limit is left for this key and value.
fn room_in(request_bytes: usize, key: &[u8], value: &[u8]) -> usize {
    // Servers limit the encoded request, in which a length takes one byte for every seven bits.
    let length_bytes = |field: &[u8]| field.len().max(1).ilog2() as usize / 7 + 1;
    request_bytes - MIN_PUT_BYTES - length_bytes(key) - length_bytes(value)
}

/// Whether only servers with a raised limit accept this pair.
pub(crate) fn needs_raised_limit(key: &[u8], value: &[u8]) -> bool {
    key.len() + value.len() > room_in(MAX_REQUEST_BYTES, key, value)
}

/// Checks that the key is not empty, and that servers with the highest limit would accept the pair.
pub(crate) fn validate_pair(key: &[u8], value: &[u8]) -> anyhow::Result<()> {
    let bytes = key.len() + value.len();
    ensure!(!key.is_empty(), "the key must not be empty");

    let limit = room_in(HIGHEST_REQUEST_LIMIT, key, value);
    ensure!(
        bytes <= limit,
        "{} and its value total {bytes} bytes, but no server accepts more than {limit}. Split the value",
        quoted_start(key)
    );
    Ok(())
}

/// Quotes a key that may be too long for a message.
pub(crate) fn quoted_start(key: &[u8]) -> String {
    quoted(&key[..key.len().min(MAX_QUOTED_KEY_BYTES)])
}

pub(crate) async fn put(
    requester: &Requester,
    key: Bytes,
    value: Value,
    lease: Option<i64>,
) -> Result<(), Failure> {
    let value = requester.wait_for_input(|| read_value(value))?;
    check_size(&key, &value)?;
    if lease.is_none()
        && let Some((key, value)) = as_text_pair(&key, &value)
    {
        let put = KvCall::Put { key: key.to_owned(), value: value.to_owned() };
        return requester.write(put).await.map(drop);
    }
    requester.require_store().await?;
    requester.put_bytes(key, value, lease).await
}

pub(crate) async fn append(requester: &Requester, key: Bytes, value: Value) -> Result<(), Failure> {
    let suffix = requester.wait_for_input(|| read_value(value))?;
    check_size(&key, &suffix)?;

    // Try the session-based client first. It changes nothing if the result would be too large.
    if let Some((key, suffix)) = as_text_pair(&key, &suffix) {
        let call = KvCall::Append { key: key.to_owned(), value: suffix.to_owned() };
        let is_applied = requester.write(call).await?;
        if is_applied {
            return Ok(());
        }
    }

    // Only the store supports bytes, and values of more than one megabyte.
    let append_suffix = |value: Option<&Bytes>| match value {
        Some(value) => Some([&value[..], &suffix[..]].concat().into()),
        None => Some(suffix.clone()),
    };
    requester.update(&key, append_suffix).await.map(drop)
}

pub(crate) async fn delete(requester: &Requester, key: Bytes) -> Result<(), Failure> {
    check_size(&key, &[])?;
    let Ok(text) = std::str::from_utf8(&key) else {
        requester.require_store().await?;
        let delete = Delete { keys: Keys::One(key), previous: false };
        return requester.execute(&Command::Do(Operation::Delete(delete))).await.map(drop);
    };
    requester.write(KvCall::Delete { key: text.to_owned() }).await.map(drop)
}

pub(crate) async fn cas(
    requester: &Requester,
    key: Bytes,
    from: Bytes,
    to: Bytes,
) -> Result<(), Failure> {
    check_size(&key, &to)?;
    let swapped = compare_and_swap(requester, &key, &from, &to).await?;
    if swapped {
        return Ok(());
    }

    let actual = if from.is_empty() {
        "already exists".to_owned()
    } else {
        format!("does not have the value {}", quoted(&from))
    };
    Err(Failure::No(format!("{} {actual}; nothing was changed", quoted(&key))))
}

/// Sets a key to `to` if its value is `from`, or if `from` is empty and the key does not exist.
/// Returns whether it did.
async fn compare_and_swap(
    requester: &Requester,
    key: &Bytes,
    from: &Bytes,
    to: &Bytes,
) -> Result<bool, Failure> {
    // Use the session-based client if everything is text that fits into one of its operations.
    if let Some((key_text, to)) = as_text_pair(key, to)
        && let Ok(from) = std::str::from_utf8(from)
        && key.len() + from.len() + to.len() <= kvclient::protocol::MAX_OPERATION_BYTES
    {
        // That client treats an empty value as a missing key, so check first that none exists.
        if from.is_empty() {
            let (value, _) = requester.read(key, Consistency::Strong).await?;
            if value.is_some() {
                return Ok(false);
            }
        }
        let call =
            KvCall::Cas { key: key_text.to_owned(), from: from.to_owned(), to: to.to_owned() };
        return requester.write(call).await;
    }

    let expected = if from.is_empty() { None } else { Some(from) };
    requester.update(key, |value| if value == expected { Some(to.clone()) } else { None }).await
}

pub(crate) async fn list(
    requester: &Requester,
    selection: Selection<'_>,
    as_json: bool,
) -> Result<(), Failure> {
    let width = terminal_width().unwrap_or(usize::MAX);
    let mut pages = Pages::new(requester, selection);
    while !is_closed()
        && let Some(page) = pages.next().await?
    {
        for Pair { key, value, .. } in &page.pairs {
            if as_json {
                print_json(&key_value(Some(key), Some(value)))?;
                continue;
            }
            let line = format!("{}\t{}", escape_line(key), escape_line(value));
            print(&(shorten(line, width) + "\n"))?;
        }
    }
    Ok(())
}

/// Shortens a line that contains one tab, so that it fits into `width` columns.
fn shorten(line: String, width: usize) -> String {
    if line.chars().count() + TAB_COLUMNS <= width {
        return line;
    }
    let length = width.saturating_sub(TAB_COLUMNS + ELLIPSIS.chars().count());
    line.chars().take(length).collect::<String>() + ELLIPSIS
}

/// Returns the number of columns, if standard output is a terminal.
fn terminal_width() -> Option<usize> {
    if !io::stdout().is_terminal() {
        return None;
    }
    let (width, _height) = terminal_size::terminal_size()?;
    Some(width.0.into())
}

/// Reads the value from the argument, a file or standard input.
fn read_value(value: Value) -> Result<Bytes, Failure> {
    match (value.value, value.file) {
        (Some(value), _) if *value != *b"-" => Ok(value),
        // Without a file, the value is `-`, which stands for standard input.
        (_, file) => {
            read_input(&file.unwrap_or("-".into()), HIGHEST_REQUEST_LIMIT).map(Bytes::from)
        }
    }
}
