//! `/export` and `/import`: the whole store as a stream.
//!
//! Invariants
//! - Both hold at most one page of keys in memory, regardless of the size of the store or the body.
//! - An export that fails is truncated, so that the result is invalid JSON and cannot be mistaken
//!   for a complete export.
//! - An import sets keys in the order they appear in the body, so it is safe to retry.

use crate::App;
use crate::answer::{ApiError, add_index_header, add_read_headers, json, set_content_headers};
use crate::query::Query;
use crate::store::execute;
use crate::update::{put, runs_store};
use crate::write::Write;
use axum::body::{Body, BodyDataStream, Bytes};
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use futures::StreamExt;
use futures::future::join_all;
use kv_cluster::protocol::{Consistency, NodeError, Pairs, TEXT_ONLY_MESSAGE};
use kv_cluster::transfer::{Batch, BinaryBatch, Export, Format, SkippedKeys};
use kv_store::{Command, Revision};
use labrpc::context;
use serde::Serialize;
use std::io::{self, Read};
use std::time::Duration;
use tokio::sync::mpsc;

/// Number of keys per page. The server returns fewer if they are large.
const PAGE_SIZE: u32 = 10_000;
/// How long the rest of a rejected body is read and discarded.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn export(app: App, uri: Uri) -> Result<Response, ApiError> {
    let query = Query::parse(&uri, &["prefix", "consistency"])?;

    // Read the first page before sending the header, so that a missing leader can be reported.
    let first_page = fetch_page(&app, &query.prefix, None, query.consistency).await?;
    let read_info = first_page.how;
    if read_info.may_miss_writes() {
        return Err(ApiError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "this server has no leader, so the export could be missing committed writes. To save \
             its data anyway, run `kv --consistency stale export`",
        ));
    }

    let exporter = Exporter::new(app, query, first_page);
    let chunks = futures::stream::try_unfold(Some(exporter), async |exporter| match exporter {
        Some(exporter) => exporter.next_chunk().await.map(Some),
        None => Ok(None),
    });
    let mut response = Response::new(Body::from_stream(chunks));
    set_content_headers(&mut response, "application/json");
    add_read_headers(&mut response, &read_info);
    Ok(response)
}

/// One of the two passes over the keys.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    /// Writes the pairs that are non-empty text.
    Text,
    /// Writes the pairs that are empty or not text. Runs only if the first pass has met any.
    Binary,
}

/// An export in progress.
struct Exporter {
    app: App,
    query: Query,
    /// The store's revision when the first page was read.
    start_revision: Revision,
    pass: Pass,
    needs_binary_pass: bool,
    /// The page to write next.
    page: Pairs,
    export: Export,
    /// The output that has not been sent yet.
    json: Vec<u8>,
}

impl Exporter {
    fn new(app: App, query: Query, first_page: Pairs) -> Exporter {
        let mut json = Vec::new();
        let export = Export::begin(first_page.how.index, &mut json);
        Exporter {
            app,
            query,
            start_revision: first_page.revision,
            pass: Pass::Text,
            needs_binary_pass: false,
            page: first_page,
            export,
            json,
        }
    }

    /// Encodes the current page and fetches the next. Returns the output, and the exporter unless
    /// the export is complete.
    async fn next_chunk(mut self) -> io::Result<(Bytes, Option<Exporter>)> {
        self.write_page();

        // Continue after the last key, start over for the binary pass, or end the export.
        let after = match self.page.pairs.last() {
            Some(last) if self.page.more => Some(last.key.clone()),
            _ if self.pass == Pass::Text && self.needs_binary_pass => {
                self.pass = Pass::Binary;
                None
            }
            _ => {
                self.export.end(&mut self.json);
                return Ok((Bytes::from(self.json), None));
            }
        };

        let next = fetch_page(&self.app, &self.query.prefix, after, self.query.consistency).await;
        self.page = next.map_err(|error| io::Error::other(format!("{error:?}")))?;
        let chunk = Bytes::from(std::mem::take(&mut self.json));
        Ok((chunk, Some(self)))
    }

    /// Writes those pairs of the current page that belong to the current pass.
    fn write_page(&mut self) {
        for pair in &self.page.pairs {
            let text = pair.text().filter(|(_, value)| !value.is_empty());
            match (self.pass, text) {
                (Pass::Text, Some((key, value))) => self.export.add(key, value, &mut self.json),
                (Pass::Text, None) => self.needs_binary_pass = true,
                // Already exported, unless it became text after the export began.
                (Pass::Binary, Some(_)) if pair.modified <= self.start_revision => {}
                (Pass::Binary, _) => {
                    self.export.add_other(&pair.key, &pair.value, pair.modified, &mut self.json)
                }
            }
        }
    }
}

async fn fetch_page(
    app: &App,
    prefix: &kv_store::Bytes,
    after: Option<kv_store::Bytes>,
    consistency: Consistency,
) -> Result<Pairs, ApiError> {
    Ok(app
        .await_response(app.node.pairs(context(), prefix.clone(), after, PAGE_SIZE, consistency))
        .await??)
}

pub(crate) async fn import(app: App, request: Request) -> Result<Response, ApiError> {
    #[derive(Serialize)]
    struct ImportResponse {
        success: bool,
        imported: u64,
        index: u64,
        /// The number of keys with an empty value.
        #[serde(skip_serializing_if = "Option::is_none")]
        left_out: Option<u64>,
        /// The first few of these keys.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        left_out_keys: Vec<String>,
    }

    let (parts, body) = request.into_parts();
    Query::parse(&parts.uri, &[])?;
    let Ok(_permit) = app.imports.clone().try_acquire_owned() else {
        return Err(NodeError::Busy.into());
    };
    let is_csv = parts
        .headers
        .get(CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().to_ascii_lowercase().starts_with(b"text/csv"));
    let format = if is_csv { Format::Csv { delimiter: None } } else { Format::Json };

    let mut progress = ImportProgress::default();
    write_all(&app, body, format, &mut progress)
        .await
        .map_err(|error| error.with_imported(progress.imported))?;

    let index = app.await_response(app.node.status(context())).await?.applied_index;
    let ImportProgress { imported, left_out: SkippedKeys { count, keys } } = progress;
    let left_out = if count > 0 { Some(count) } else { None };
    let summary = ImportResponse { success: true, imported, index, left_out, left_out_keys: keys };
    let mut response = json(StatusCode::OK, &summary);
    add_index_header(&mut response, index);
    Ok(response)
}

/// The progress of an import.
#[derive(Default)]
struct ImportProgress {
    imported: u64,
    left_out: SkippedKeys,
}

impl ImportProgress {
    /// Counts the writes that have succeeded, and returns the first error of the others.
    fn count<T>(&mut self, results: Vec<Result<T, ApiError>>) -> Result<(), ApiError> {
        self.imported += results.iter().flatten().count() as u64;
        results.into_iter().try_for_each(|result| result.map(drop))
    }
}

/// Parses entries on a blocking thread, and writes them from this task one batch at a time.
async fn write_all(
    app: &App,
    body: Body,
    format: Format,
    progress: &mut ImportProgress,
) -> Result<(), ApiError> {
    let (chunk_sender, chunks) = mpsc::channel(4);
    let (batch_sender, mut batches) = mpsc::channel(2);
    let body = body.into_data_stream();
    let request_bytes = app.limits.request_bytes;
    tokio::task::spawn_blocking(move || {
        kv_cluster::transfer::send_within(
            ChunkReader { chunks, current: Bytes::new() },
            Some(format),
            request_bytes,
            &batch_sender,
        );
    });

    // When writing ends, the channel closes. This stops the parser, and with it the task that feeds
    // the parser.
    let write_loop = async move {
        while let Some(batch) = batches.recv().await {
            let (texts, binary) = batch.map_err(|error| {
                ApiError::bad_request(format!("cannot import the data: {error}"))
            })?;
            write_batch(app, texts, binary, progress).await?;
        }
        Ok(())
    };
    let ((), result) = futures::join!(feed(body, chunk_sender, app.limits.body), write_loop);
    result
}

/// Writes a batch, which contains each key only once.
async fn write_batch(
    app: &App,
    texts: Batch,
    mut binary: BinaryBatch,
    progress: &mut ImportProgress,
) -> Result<(), ApiError> {
    // Text that is empty or too large for a plain put needs the store, like binary data.
    let mut puts = Vec::new();
    for (key, value) in texts {
        match Write::Put(value.as_str().into()).to_legacy_call(key.as_bytes()) {
            Some(put) => puts.push(put),
            None => {
                binary.insert(key.into_bytes(), value.into_bytes());
            }
        }
    }
    write_binary(app, binary, progress).await?;

    let writes = puts.into_iter().map(|put| async {
        app.await_response(app.node.operate(context(), put)).await?.map_err(ApiError::from)
    });
    progress.count(join_all(writes).await)
}

/// Sets keys to arbitrary bytes. If the cluster does not run the store, skips keys with an empty
/// value and rejects all others.
async fn write_binary(
    app: &App,
    binary: BinaryBatch,
    progress: &mut ImportProgress,
) -> Result<(), ApiError> {
    if binary.is_empty() {
        return Ok(());
    }
    if !runs_store(app).await? {
        let mut empty = Batch::new();
        for (key, value) in binary {
            match String::from_utf8(key) {
                Ok(key) if value.is_empty() => empty.insert(key, String::new()),
                _ => return Err(ApiError::bad_request(TEXT_ONLY_MESSAGE)),
            };
        }
        progress.left_out.take_from(&mut empty);
        return Ok(());
    }

    let puts = binary
        .into_iter()
        .map(async |(key, value)| execute(app, Command::Do(put(key.into(), value.into()))).await);
    progress.count(join_all(puts).await)
}

/// Feeds a body to the parser, chunk by chunk, until it ends or the parser stops.
async fn feed(
    mut body: BodyDataStream,
    sender: mpsc::Sender<io::Result<Bytes>>,
    timeout: Duration,
) {
    loop {
        let chunk = match tokio::time::timeout(timeout, body.next()).await {
            Ok(None) => return,
            Ok(Some(chunk)) => {
                chunk.map_err(|_| io::Error::other("the request body is incomplete"))
            }
            Err(_) => Err(io::Error::other("timed out while reading the request body")),
        };
        let failed = chunk.is_err();
        let parser_stopped = sender.send(chunk).await.is_err();
        if parser_stopped || failed {
            // Drain the body: closing a connection with unread data resets it, and the client may
            // lose the error.
            tokio::spawn(tokio::time::timeout(DRAIN_TIMEOUT, body.count()));
            return;
        }
    }
}

/// A reader for a body whose chunks arrive from another thread.
struct ChunkReader {
    chunks: mpsc::Receiver<io::Result<Bytes>>,
    current: Bytes,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            match self.chunks.blocking_recv() {
                None => return Ok(0),
                Some(chunk) => self.current = chunk?,
            }
        }
        let count = buffer.len().min(self.current.len());
        buffer[..count].copy_from_slice(&self.current.split_to(count));
        Ok(count)
    }
}
