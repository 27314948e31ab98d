//! `kv export` and `kv import`.

use crate::Failure;
use crate::bytes::{as_text_pair, quoted};
use crate::keys::{needs_raised_limit, quoted_start, validate_pair};
use crate::output::{Output, is_stdout};
use crate::reads::{Pages, Selection};
use crate::requester::Requester;
use crate::show::note;
use futures::future::{join_all, try_join_all};
use futures::{StreamExt, TryStreamExt, stream};
use kv_cluster::protocol::{Consistency, HIGHEST_REQUEST_LIMIT, Pairs, TEXT_ONLY_MESSAGE};
use kv_cluster::transfer::{
    AnyEntry, Batch, BinaryBatch, Entry, Export, Format, ReadError, SkippedKeys,
};
use kv_store::Pair;
use kvclient::KvClient;
use std::cell::{Cell, OnceCell};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::Path;
use tokio::sync::mpsc;

/// Number of concurrent clients for an import.
const IMPORT_CLIENTS: usize = 32;
/// Follows the number of keys in the message of a failed import.
const PROGRESS: &str = "imported before the error; it is safe to rerun the import";

pub(crate) async fn export(
    requester: &Requester,
    file: Option<&Path>,
    selection: Selection<'_>,
) -> Result<(), Failure> {
    let path = file.unwrap_or(Path::new("-"));
    let mut pages = Pages::new(requester, selection);
    // An export that may be missing writes has the same exit code, so the message must differ.
    let first_page = pages.next().await.map_err(|error| match error {
        Failure::Cluster(reason) => Failure::Cluster(format!("nothing was exported: {reason}")),
        error => error,
    })?;
    let may_miss_writes = selection.revision.is_none()
        && selection.consistency == Consistency::Stale
        && !requester.has_majority(selection.prefix).await;
    if may_miss_writes && !is_stdout(path) && path.is_file() {
        let path = path.display();
        return Err(Failure::Usage(format!(
            "{path} already exists and was not replaced, because this export may be missing \
             committed writes. Choose another file name"
        )));
    }

    let mut out = Output::create(path)?;
    let count = write(first_page, pages, Pages::new(requester, selection), &mut out).await?;
    let name = out.name.clone();
    out.finish()?;
    if !is_stdout(path) {
        note!("exported {} to {name}", format_key_count(count));
    }
    if may_miss_writes {
        let reason = "a majority of the servers did not respond, so the export may be missing \
                      committed writes";
        return Err(Failure::Cluster(reason.to_owned()));
    }
    Ok(())
}

/// Returns the key and value if both are non-empty text. An export lists these pairs first,
/// followed by all others.
fn as_text(pair: &Pair) -> Option<(&str, &str)> {
    pair.text().filter(|(_, value)| !value.is_empty())
}

/// Writes all pages. If any pairs are not text, reads the pages of `second_pass` to append them.
/// Returns the number of keys.
async fn write(
    first_page: Option<Pairs>,
    mut pages: Pages<'_>,
    mut second_pass: Pages<'_>,
    out: &mut Output,
) -> Result<u64, Failure> {
    let mut json = Vec::new();
    let mut count = 0;
    let mut has_binary = false;
    let index = first_page.as_ref().map_or(0, |page| page.how.index);
    // A service without revisions reports 0.
    let start_revision =
        first_page.as_ref().map(|page| page.revision).filter(|revision| *revision > 0);
    let mut export = Export::begin(index, &mut json);

    // First pass: write the text pairs.
    let mut next = first_page;
    while let Some(Pairs { pairs, .. }) = next {
        count += pairs.len() as u64;
        for pair in &pairs {
            match as_text(pair) {
                Some((key, value)) => export.add(key, value, &mut json),
                None => has_binary = true,
            }
        }
        out.write_all(&json).map_err(|error| out.write_error(&error))?;
        json.clear();
        next = pages.next().await?;
    }

    // Second pass: append the other pairs. Include those that have changed since the export
    // started, because a pair that became text may have been missed in the first pass.
    while has_binary && let Some(Pairs { pairs, .. }) = second_pass.next().await? {
        for pair in &pairs {
            let has_changed = start_revision.is_some_and(|start| pair.modified > start);
            if has_changed || as_text(pair).is_none() {
                export.add_other(&pair.key, &pair.value, pair.modified, &mut json);
            }
        }
        out.write_all(&json).map_err(|error| out.write_error(&error))?;
        json.clear();
    }

    export.end(&mut json);
    out.write_all(&json).map_err(|error| out.write_error(&error))?;
    Ok(count)
}

pub(crate) async fn import(
    requester: &Requester,
    file: &Path,
    delimiter: Option<char>,
) -> Result<(), Failure> {
    let format = match delimiter {
        None => format_from_name(file),
        Some(delimiter) if delimiter.is_ascii() => {
            Some(Format::Csv { delimiter: Some(delimiter as u8) })
        }
        Some(_) => {
            let reason = "the delimiter must be an ASCII character, for example ; or a tab";
            return Err(Failure::Usage(reason.to_owned()));
        }
    };
    let Input { name, reader, largest } = requester.wait_for_input(|| open(file, format))?;
    if let Some(LargePair { key, value }) = largest {
        requester.try_put_size(&key, &value).await.map_err(|failure| match failure {
            Failure::Usage(reason) => Failure::Usage(format!(
                "{name}: {}: {reason}. Nothing was written",
                quoted_start(&key)
            )),
            failure => failure,
        })?;
    }

    let (sender, mut batches) = mpsc::channel(2);
    // Not a blocking task: after an error, the runtime would wait for it until the input ends.
    std::thread::spawn(move || {
        kv_cluster::transfer::send_within(reader, format, HIGHEST_REQUEST_LIMIT, &sender)
    });

    let clients = requester.clients(IMPORT_CLIENTS).await?;
    let mut import =
        Import { requester, clients, skipped: SkippedKeys::default(), refused: Refused::default() };

    let mut count = 0;
    while let Some(batch) = batches.recv().await {
        let (texts, binary) = batch.map_err(|error| match count {
            0 => Failure::Usage(format!("{name}: {error}")),
            _ => {
                Failure::Usage(format!("{name}: {error} ({} {PROGRESS})", format_key_count(count)))
            }
        })?;

        // The writes are concurrent, so any of them may have succeeded when one fails.
        let sent = format_key_count(count + (texts.len() + binary.len()) as u64);
        count += import.write(texts, binary).await.map_err(|error| {
            let message = format!("{error} (up to {sent} {PROGRESS})");
            match error {
                Failure::Cluster(_) => Failure::Cluster(message),
                Failure::Usage(_) | Failure::No(_) => Failure::Usage(message),
            }
        })?;
    }

    let Import { clients, skipped, refused, .. } = import;
    join_all(clients.into_iter().map(|client| requester.cluster.release_client(client))).await;
    note!("imported {} from {name}", format_key_count(count));
    if skipped.count > 0 {
        note!("{skipped}");
    }
    refused.finish()
}

/// Returns the format implied by a file name, or `None` for a stream.
fn format_from_name(file: &Path) -> Option<Format> {
    let extension = file.extension().map(|extension| extension.to_ascii_lowercase());
    match extension.as_deref().and_then(OsStr::to_str) {
        // Report errors in such a file as JSON errors, regardless of its first character.
        Some("json") => Some(Format::Json),
        Some("csv" | "tsv" | "tab") => Some(Format::Csv { delimiter: None }),
        _ if file != Path::new("-") && file.is_file() => Some(Format::JsonOrCsvWithHeader),
        _ => None,
    }
}

/// An import in progress.
struct Import<'a> {
    requester: &'a Requester,
    /// These clients apply each write at most once. A duplicate could undo a later write by another
    /// client.
    clients: Vec<KvClient>,
    skipped: SkippedKeys,
    refused: Refused,
}

/// The keys that the cluster has refused, for example for lack of a permission.
#[derive(Default)]
struct Refused {
    count: Cell<u64>,
    /// The first key, and the reason.
    example: OnceCell<String>,
}

impl Refused {
    fn add(&self, key: &[u8], reason: &Failure) {
        self.count.set(self.count.get() + 1);
        self.example.get_or_init(|| format!("{}: {reason}", quoted(key)));
    }

    fn finish(self) -> Result<(), Failure> {
        let Some(example) = self.example.into_inner() else { return Ok(()) };
        let count = format_key_count(self.count.get());
        Err(Failure::Usage(format!("cannot import {count}, including {example}")))
    }
}

impl Import<'_> {
    /// Writes a batch, which contains each key only once. Returns the number of keys that were set.
    async fn write(&mut self, texts: Batch, mut binary: BinaryBatch) -> Result<u64, Failure> {
        // The clients write only non-empty text of limited size. Everything else needs the store.
        let mut plain = Vec::new();
        for (key, value) in texts {
            if as_text_pair(key.as_bytes(), value.as_bytes()).is_some() {
                plain.push(Entry { key, value });
            } else {
                binary.insert(key.into_bytes(), value.into_bytes());
            }
        }
        if !binary.is_empty() && !self.requester.runs_store().await? {
            self.skip_unsupported(&mut binary)?;
        }

        let count = (plain.len() + binary.len()) as u64;
        let refused_before = self.refused.count.get();
        self.put_texts(&plain).await?;
        self.put_binary(binary).await?;
        Ok(count - (self.refused.count.get() - refused_before))
    }

    /// Divides the entries among the clients, which write concurrently.
    async fn put_texts(&mut self, entries: &[Entry]) -> Result<(), Failure> {
        let per_client = entries.len().div_ceil(self.clients.len()).max(1);
        let assignments = self.clients.iter_mut().zip(entries.chunks(per_client));
        let writes = assignments.map(async |(client, chunk)| {
            for Entry { key, value } in chunk {
                let Err(error) = client.put(key, value).await else { continue };
                match Failure::from(error.clone()) {
                    reason @ Failure::Usage(_) => self.refused.add(key.as_bytes(), &reason),
                    _ => return Err(error),
                }
            }
            Ok(())
        });
        match try_join_all(writes).await {
            Ok(_) => Ok(()),
            Err(error) => Err(self.requester.explain(error).await),
        }
    }

    /// Writes the pairs to the store, several at a time.
    async fn put_binary(&self, binary: BinaryBatch) -> Result<(), Failure> {
        let puts = binary.into_iter().map(async |(key, value)| {
            // Invalid input ends the import, as it does for a file that can be validated first.
            validate_pair(&key, &value).map_err(|error| Failure::Usage(error.to_string()))?;
            let may_be_too_large = needs_raised_limit(&key, &value);
            match self.requester.put_bytes(key[..].into(), value.into(), None).await {
                Err(reason @ Failure::Usage(_)) if !may_be_too_large => {
                    self.refused.add(&key, &reason)
                }
                result => result?,
            }
            Ok(())
        });
        stream::iter(puts).buffer_unordered(IMPORT_CLIENTS).try_collect::<()>().await
    }

    /// Skips keys with an empty value and rejects all others. Called if the cluster does not run
    /// the store.
    fn skip_unsupported(&mut self, binary: &mut BinaryBatch) -> Result<(), Failure> {
        let mut empty = Batch::new();
        for (key, value) in std::mem::take(binary) {
            match String::from_utf8(key) {
                Ok(key) if value.is_empty() => empty.insert(key, String::new()),
                _ => return Err(Failure::Usage(TEXT_ONLY_MESSAGE.to_owned())),
            };
        }
        self.skipped.take_from(&mut empty);
        Ok(())
    }
}

/// What is imported.
struct Input {
    /// Its name in messages.
    name: String,
    reader: Box<dyn Read + Send>,
    /// Its largest pair, if it could be validated and that pair exceeds the default limit.
    largest: Option<LargePair>,
}

struct LargePair {
    key: Vec<u8>,
    value: Vec<u8>,
}

/// Opens a file. A regular file is validated first, so that nothing is imported from an invalid one.
fn open(path: &Path, format: Option<Format>) -> Result<Input, Failure> {
    if path == Path::new("-") {
        let name = "standard input".to_owned();
        return Ok(Input { name, reader: Box::new(io::stdin()), largest: None });
    }
    let name = path.display().to_string();
    let read_error = |error: io::Error| Failure::Usage(format!("cannot read {name}: {error}"));
    let mut file = File::open(path).map_err(read_error)?;
    let mut largest = None;
    if file.metadata().map_err(read_error)?.is_file() {
        largest = validate(&file, format)
            .map_err(|error| Failure::Usage(format!("{name}: {error}. Nothing was written")))?;
        file.rewind().map_err(read_error)?;
    }
    Ok(Input { name, reader: Box::new(file), largest })
}

/// Validates a file. Returns its largest pair if only the servers can tell whether it is too large.
fn validate(
    file: &File,
    format: Option<Format>,
) -> Result<Option<LargePair>, ReadError<anyhow::Error>> {
    let mut largest = None;
    let mut largest_bytes = 0;
    let validate_entry = |entry| {
        let (key, value) = match entry {
            AnyEntry::Text(Entry { key, value }) => (key.into_bytes(), value.into_bytes()),
            AnyEntry::Other(key, value) => (key, value),
        };
        validate_pair(&key, &value)?;
        if needs_raised_limit(&key, &value) && key.len() + value.len() > largest_bytes {
            largest_bytes = key.len() + value.len();
            largest = Some(LargePair { key, value });
        }
        Ok(())
    };
    kv_cluster::transfer::read_within(file, format, HIGHEST_REQUEST_LIMIT, validate_entry)?;
    Ok(largest)
}

fn format_key_count(count: u64) -> String {
    if count == 1 { "1 key".to_owned() } else { format!("{count} keys") }
}
