//! The files of a server's trace: `PREFIX-START.jsonl`, then `PREFIX-START.2.jsonl` and so on.
//!
//! START is the number of times that the server has started, unless files with that number or a
//! higher one exist: a restored or replaced server counts from 1 again, but its files continue the
//! series. The files of one start are its *parts*. The header's `seed` field, which a simulation
//! uses for its random seed, holds the cluster's ID here.
//!
//! Invariants
//! - Every file begins with a header, also after another program has truncated it.
//! - A record is written before the server acts on it, so a killed server loses none.
//! - The server's log reports every deleted file and a failed write.
//!
//! Decision: this module rolls the files over itself. Rejected: `tracing-appender`, which rolls over
//! by time and not by size, cannot begin a file with a header, and deletes files without a message.

use crate::storage::directory::ignore_not_found;
use labrpc::schema::{Header, Record, write_header, write_record};
use labrpc::{Sink, private};
use std::cell::RefCell;
use std::fs::{self, File};
use std::io::{self, Seek, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The size limit is divided among this many files, so most of the trace survives a deletion.
const FILES_PER_LIMIT: u64 = 8;
/// The lowest limit. A lower one would create a file for every few records.
const MIN_BYTES: u64 = 64 << 10;
/// The number of digits of the largest seed.
const SEED_DIGITS: usize = 20;

/// The trace of one start of a server.
pub(crate) struct TraceFiles {
    /// The time since 1970 at `opened_at`.
    epoch: Duration,
    opened_at: Instant,
    writer: RefCell<Writer>,
}

struct Writer {
    prefix: PathBuf,
    start: u32,
    max_bytes: u64,
    header: Header,
    /// The number of the current file, starting at 1.
    part: u32,
    file: File,
    /// The size of the current file after the last write.
    bytes: u64,
    line: Vec<u8>,
    /// The first failure. Nothing is written after it, so that the trace has no gap.
    error: Option<io::Error>,
}

/// Identifies a file of the trace. Older files sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FileNumber {
    start: u32,
    part: u32,
}

impl TraceFiles {
    /// Creates the first file. `max_bytes` limits all files with this prefix, of any start.
    pub(crate) fn create(
        prefix: &Path,
        incarnation: u32,
        max_bytes: u64,
        header: Header,
    ) -> io::Result<TraceFiles> {
        // The directory may have been moved away together with the old data.
        private::create_dir_all(&folder_of(prefix))?;
        let last_start = list_files(prefix)?.last().map_or(0, |file| file.start);
        let start = incarnation.max(last_start.saturating_add(1));

        let file = create_file(&path(prefix, start, 1))?;
        let mut writer = Writer {
            prefix: prefix.to_owned(),
            start,
            max_bytes: max_bytes.max(MIN_BYTES),
            header,
            part: 1,
            file,
            bytes: 0,
            line: Vec::new(),
            error: None,
        };
        writer.begin_file()?;

        let epoch = kv_cluster::trace::epoch();
        Ok(TraceFiles { epoch, opened_at: Instant::now(), writer: RefCell::new(writer) })
    }

    /// Adds the cluster's ID to the headers. A new cluster has none until its servers have met.
    pub(crate) fn set_cluster_id(&self, id: u64) {
        let writer = &mut *self.writer.borrow_mut();
        if writer.header.run.seed != id {
            writer.header.run.seed = id;
            writer.write_unless_failed(Writer::replace_headers);
        }
    }

    /// Returns the failure that has ended the trace early, if any.
    pub(crate) fn finish(&self) -> io::Result<()> {
        self.writer.borrow_mut().error.take().map_or(Ok(()), Err)
    }
}

impl Sink for TraceFiles {
    fn now_ns(&self) -> u64 {
        u64::try_from((self.epoch + self.opened_at.elapsed()).as_nanos()).unwrap_or(u64::MAX)
    }

    fn take(&self, record: Record) {
        self.writer.borrow_mut().write_unless_failed(|writer| writer.append(&record));
    }

    fn keeps(&self) -> bool {
        true
    }
}

impl Writer {
    /// Runs a write, unless an earlier one has failed. Logs and stores the first failure.
    fn write_unless_failed(&mut self, write: impl FnOnce(&mut Writer) -> io::Result<()>) {
        if self.error.is_none()
            && let Err(error) = write(self)
        {
            tracing::error!(
                "cannot write the trace {}: {error}. It ends here; restart the server to resume it",
                self.path().display()
            );
            self.error = Some(error);
        }
    }

    fn path(&self) -> PathBuf {
        path(&self.prefix, self.start, self.part)
    }

    fn append(&mut self, record: &Record) -> io::Result<()> {
        if self.bytes >= self.max_bytes / FILES_PER_LIMIT {
            self.part += 1;
            self.file = create_file(&self.path())?;
            self.begin_file()?;
        }

        self.line.clear();
        write_record(record, &mut self.line);
        self.file.write_all(&self.line)?;

        // If the file now has only this record, it was truncated and needs its header again. A
        // check before the write could miss a truncation that happens between the two.
        self.bytes = self.file.stream_position()?;
        if self.bytes == self.line.len() as u64 {
            tracing::warn!("the trace {} was truncated by another program", self.path().display());
            let content = [self.header_line(), self.line.clone()].concat();
            private::create(&self.path())?.write_all(&content)?;
        }
        Ok(())
    }

    fn begin_file(&mut self) -> io::Result<()> {
        let header = self.header_line();
        self.file.write_all(&header)?;
        self.bytes = header.len() as u64;
        self.delete_oldest_files()
    }

    /// Returns the header, padded with spaces so that its length does not depend on the seed. That
    /// lets `replace_headers` overwrite it in place.
    fn header_line(&self) -> Vec<u8> {
        let mut line = Vec::new();
        write_header(&self.header, &mut line);
        // Insert the padding before the line break.
        line.pop();
        line.resize(line.len() + SEED_DIGITS - self.header.run.seed.to_string().len(), b' ');
        line.push(b'\n');
        line
    }

    /// Overwrites the header in each remaining file of this start.
    fn replace_headers(&mut self) -> io::Result<()> {
        for part in 1..=self.part {
            let file = File::options().write(true).open(path(&self.prefix, self.start, part));
            if let Some(mut file) = ignore_not_found(file)? {
                file.write_all(&self.header_line())?;
            }
        }
        Ok(())
    }

    /// Deletes files until the current one can grow to its full size within the limit.
    fn delete_oldest_files(&self) -> io::Result<()> {
        // Add up the sizes from the newest file to the oldest, and delete those beyond the limit.
        let mut bytes = self.max_bytes / FILES_PER_LIMIT;
        for FileNumber { start, part } in self.earlier_files()?.into_iter().rev() {
            let path = path(&self.prefix, start, part);
            bytes += fs::metadata(&path).map_or(0, |metadata| metadata.len());
            if bytes <= self.max_bytes {
                continue;
            }
            let was_deleted = ignore_not_found(fs::remove_file(&path))?.is_some();
            if was_deleted {
                tracing::warn!(
                    "deleted {}: the trace has reached its size limit. To keep more of it, raise \
                     storage.trace-size",
                    path.display()
                );
            }
        }
        Ok(())
    }

    /// Returns the files before the current one, oldest first.
    fn earlier_files(&self) -> io::Result<Vec<FileNumber>> {
        let current = FileNumber { start: self.start, part: self.part };
        let mut files = list_files(&self.prefix)?;
        files.retain(|file| *file < current);
        Ok(files)
    }
}

/// Returns the files with this prefix, oldest first.
fn list_files(prefix: &Path) -> io::Result<Vec<FileNumber>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder_of(prefix))? {
        let name = entry?.file_name();
        if let Some(file) = parse_file_name(&name.to_string_lossy())
            && path(prefix, file.start, file.part).file_name() == Some(&name)
        {
            files.push(file);
        }
    }
    files.sort_unstable();
    Ok(files)
}

fn folder_of(prefix: &Path) -> PathBuf {
    // The prefix may end in a slash, so its own parent would be wrong.
    let file = path(prefix, 1, 1);
    file.parent().filter(|folder| *folder != Path::new("")).unwrap_or(Path::new(".")).to_owned()
}

/// Opens the file for appending, so that a write after a truncation leaves no hole.
fn create_file(path: &Path) -> io::Result<File> {
    private::options().append(true).create_new(true).open(path)
}

/// Returns the path of a part of the trace of a start.
fn path(prefix: &Path, start: u32, part: u32) -> PathBuf {
    let part = if part == 1 { String::new() } else { format!(".{part}") };
    let mut name = prefix.as_os_str().to_owned();
    name.push(format!("-{start}{part}.jsonl"));
    name.into()
}

/// Returns the start and the part in a file name.
fn parse_file_name(name: &str) -> Option<FileNumber> {
    let (_, numbers) = name.strip_suffix(".jsonl")?.rsplit_once('-')?;
    let (start, part) = numbers.split_once('.').unwrap_or((numbers, "1"));
    Some(FileNumber { start: start.parse().ok()?, part: part.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use labrpc::Recorder;
    use labrpc::schema::{Event, Server};
    use std::rc::Rc;
    use tracecheck::read::Reader;

    fn open(folder: &Path, incarnation: u32, max_bytes: u64) -> (Rc<TraceFiles>, Recorder) {
        let header = kv_cluster::trace::header("kv", 0, vec![Server(1)], vec![Server(1)]);
        let trace = TraceFiles::create(&folder.join("s1"), incarnation, max_bytes, header);
        let trace = Rc::new(trace.expect("the directory is writable"));
        (trace.clone(), Recorder::new(trace, Server(1).into(), incarnation))
    }

    fn record(recorder: &Recorder, count: usize) {
        for _ in 0..count {
            recorder.record(Event::CoordFail { server_id: Server(1) }, None, None);
        }
    }

    /// Returns the seed of a file, and the numbers of its records.
    fn read(path: &Path) -> (u64, Vec<u64>) {
        let bytes = fs::read(path).expect("the file exists");
        let (header, mut reader) = Reader::open(&bytes[..]).expect("a header");
        let records = std::iter::from_fn(|| reader.next_record());
        (header.run.seed, records.map(|next| next.expect("a record").1.at.seq).collect())
    }

    #[test]
    fn the_oldest_files_of_any_start_are_deleted_at_the_limit() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let others = ["s11-1.jsonl", "s1-1.jsonl.gz", "s1-old-1.jsonl", "s1-01.jsonl"];
        for name in others {
            fs::write(folder.path().join(name), "").expect("the directory is writable");
        }
        record(&open(folder.path(), 9, 80_000).1, 300);
        let (trace, recorder) = open(folder.path(), 10, 80_000);
        record(&recorder, 2_000);

        let mut files = trace.writer.borrow().earlier_files().expect("a directory");
        files.push(FileNumber { start: 10, part: trace.writer.borrow().part });
        assert!(files.iter().all(|file| file.start == 10), "{files:?}");
        let paths = files.iter().map(|file| path(&folder.path().join("s1"), 10, file.part));
        let bytes: u64 = paths.clone().map(|path| path.metadata().expect("a file").len()).sum();
        assert!((60_000..=80_200).contains(&bytes), "{bytes}");
        let numbers: Vec<u64> = paths.flat_map(|path| read(&path).1).collect();
        assert_eq!(numbers, (numbers[0]..=2_000).collect::<Vec<_>>());
        assert!(others.iter().all(|name| folder.path().join(name).exists()));
    }

    #[test]
    fn a_truncated_file_begins_with_the_header_again() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let (trace, recorder) = open(folder.path(), 1, 1 << 20);
        let file = folder.path().join("s1-1.jsonl");
        for first in [1, 4, 7] {
            fs::write(&file, "").expect("the file is writable");
            record(&recorder, 3);
            assert_eq!(read(&file).1, [first, first + 1, first + 2]);
        }
        trace.finish().expect("nothing has failed");
    }

    #[test]
    fn the_id_of_the_cluster_is_added_to_earlier_files() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let (trace, recorder) = open(folder.path(), 1, MIN_BYTES);
        record(&recorder, 100);
        let before = read(&folder.path().join("s1-1.jsonl")).1;
        trace.set_cluster_id(u64::MAX);
        record(&recorder, 100);
        assert_eq!(read(&folder.path().join("s1-1.jsonl")), (u64::MAX, before));
        assert_eq!(read(&folder.path().join("s1-1.2.jsonl")).0, u64::MAX);
        assert_eq!(read(&folder.path().join("s1-1.3.jsonl")).0, u64::MAX);
    }

    #[test]
    fn a_failed_write_ends_the_trace_and_is_reported() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let (trace, recorder) = open(folder.path(), 1, MIN_BYTES);
        fs::create_dir(folder.path().join("s1-1.2.jsonl")).expect("the directory is writable");
        record(&recorder, 300);
        assert!(trace.finish().is_err() && !folder.path().join("s1-1.3.jsonl").exists());
    }
}
