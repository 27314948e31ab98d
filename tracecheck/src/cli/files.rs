//! Reads records from one file, or from several files that belong to the same run.
//!
//! Each real process writes a separate file. Records are merged in timestamp order, so that few
//! records have to wait for their causes. The processes do not share a clock, but this is harmless
//! because the sequencer orders records only by their causes. After a restart, a process's new file
//! is read after its earlier files.

use super::Status;
use super::input;
use crate::read::{Problem, ReadError, Reader};
use crate::schema::{Action, Header, Node, Record};
use crate::sequence::Sequencer;
use std::collections::{BTreeSet, VecDeque};
use std::io::BufRead;

/// The location of a record: the file number in the high bits, the line number in the low bits.
pub type Location = u64;

/// The number of bits used for the line number.
const LINE_BITS: u32 = 40;

/// Splits a location into its file number (zero-based) and line number (one-based).
pub fn split_location(location: Location) -> (usize, u64) {
    (
        usize::try_from(location >> LINE_BITS).unwrap_or(usize::MAX),
        location & ((1 << LINE_BITS) - 1),
    )
}

struct File {
    name: String,
    /// The position on the command line.
    number: u64,
    reader: Reader<Box<dyn BufRead>>,
    next: Option<(u64, Record)>,
    /// The node and incarnation that wrote the file, taken from its first record.
    first: Option<(Node, u32)>,
}

/// One or more files of a run, read as a single sequence.
pub struct Files {
    merged: bool,
    files: Vec<File>,
    /// One note for each file that ends early because its process was killed.
    pub notes: Vec<String>,
}

/// An error message for an unreadable file, and the resulting exit status.
pub type InputError = (String, Status);

impl Files {
    /// Opens the file or the files of one run.
    pub fn of_run(paths: &[String]) -> Result<(Header, Files), InputError> {
        if let [path] = paths { Files::single(path) } else { Files::merged(paths) }
    }

    /// Opens one file.
    pub fn single(path: &str) -> Result<(Header, Files), InputError> {
        let mut files = Files { merged: false, files: Vec::new(), notes: Vec::new() };
        let header = files.open(0, path)?;
        Ok((header.expect("an unmerged file always has a header"), files))
    }

    /// Opens several files from the same run.
    pub fn merged(paths: &[String]) -> Result<(Header, Files), InputError> {
        let mut files = Files { merged: true, files: Vec::new(), notes: Vec::new() };
        let mut merged: Option<(&str, Header)> = None;
        for (number, path) in paths.iter().enumerate() {
            let Some(header) = files.open(number as u64, path)? else { continue };
            match &mut merged {
                None => merged = Some((input::name(path), header)),
                Some((first, first_header)) => {
                    if let Some(field) = header_mismatch(first_header, &header) {
                        let name = input::name(path);
                        let reason = format!(
                            "{name}: the {field} does not match {first}; only files from the same \
                             run can be merged"
                        );
                        return Err((reason, Status::Unreadable));
                    }
                    let new = header
                        .scripted
                        .iter()
                        .filter(|server| !first_header.scripted.contains(server));
                    let new: Vec<_> = new.copied().collect();
                    first_header.scripted.extend(new);
                }
            }
        }
        for file in &mut files.files {
            let (next, note) = read(file, true)?;
            file.first = next.as_ref().map(|(_, record)| (record.at.node, record.at.inc));
            file.next = next;
            files.notes.extend(note);
        }
        let no_header_error = || {
            (
                "none of the files has a complete header, so nothing can be judged".to_owned(),
                Status::Unknown,
            )
        };
        Ok((merged.ok_or_else(no_header_error)?.1, files))
    }

    /// Returns the events that the headers say their recorders write, if any has such a list.
    pub fn declared_events(&self) -> Option<Vec<Action>> {
        let lists = self.files.iter().filter_map(|file| file.reader.declared_events());
        let lists: Vec<&[Action]> = lists.collect();
        (!lists.is_empty()).then(|| lists.concat())
    }

    /// Opens a file and reads its header, which may be missing if the process was killed early.
    fn open(&mut self, number: u64, path: &str) -> Result<Option<Header>, InputError> {
        let name = input::name(path).to_owned();
        let input = input::open(path).map_err(|error| (error.to_string(), Status::Unreadable))?;
        match Reader::open(input) {
            Ok((header, reader)) => {
                self.files.push(File { name, number, reader, next: None, first: None });
                Ok(Some(header))
            }
            Err(error)
                if self.merged && (error.is_cut() || matches!(error.problem, Problem::Empty)) =>
            {
                self.notes.push(format!(
                    "{name} has no complete header: its process was killed at startup"
                ));
                Ok(None)
            }
            Err(error) => Err(input_error(&name, &error)),
        }
    }

    /// Returns the next record and its location, or `None` at the end. Reading cannot continue
    /// after an error.
    pub fn next_record(&mut self) -> Option<Result<(Location, Record), InputError>> {
        if !self.merged {
            let file = self.files.first_mut()?;
            return Some(match read(file, false) {
                Ok((next, _)) => Ok(next?),
                Err(input_error) => Err(input_error),
            });
        }
        let next_file =
            (0..self.files.len()).filter(|index| self.is_ready(*index)).min_by_key(|index| {
                self.files[*index].next.as_ref().map_or(u64::MAX, |(_, record)| record.t_ns)
            })?;
        let file = &mut self.files[next_file];
        let (line, record) = file.next.take()?;
        let location = file.number << LINE_BITS | line;
        match read(file, true) {
            Ok((next, note)) => {
                file.next = next;
                self.notes.extend(note);
                Some(Ok((location, record)))
            }
            Err(input_error) => Some(Err(input_error)),
        }
    }

    /// Returns the records with causes before their effects, and an error last, if there is one.
    pub fn in_causal_order(&mut self) -> impl Iterator<Item = Result<Record, InputError>> {
        let mut recorded: BTreeSet<_> = self.files.iter().filter_map(|file| file.first).collect();
        let mut sequencer = Some(Sequencer::new());
        let mut ready = VecDeque::new();
        std::iter::from_fn(move || {
            while ready.is_empty() {
                let open_sequencer = sequencer.as_mut()?;
                let release = |cause, record| ready.push_back(Ok(Record { cause, ..record }));
                match self.next_record() {
                    Some(Ok((_, mut record))) => {
                        // Waiting for a process without a file would hold back all later records.
                        recorded.insert((record.at.node, record.at.inc));
                        let cause = record.cause;
                        record
                            .cause
                            .take_if(|at| self.merged && !recorded.contains(&(at.node, at.inc)));
                        open_sequencer.push(cause, record, release);
                    }
                    end => {
                        sequencer.take()?.finish(release);
                        ready.extend(end.and_then(Result::err).map(Err));
                    }
                }
            }
            ready.pop_front()
        })
    }

    /// Whether this file has records left and the files from its node's earlier incarnations are
    /// exhausted.
    fn is_ready(&self, index: usize) -> bool {
        let file = &self.files[index];
        let is_earlier = |other: &File| match (other.first, file.first) {
            (Some((node, inc)), Some((own_node, own_inc))) => {
                node == own_node && inc < own_inc && other.next.is_some()
            }
            _ => false,
        };
        file.next.is_some() && !self.files.iter().any(is_earlier)
    }
}

/// The next record and its line number, if any, and an optional note.
type NextRecord = (Option<(u64, Record)>, Option<String>);

/// Reads the next record from a file. When merging, an incomplete last line is treated as the end
/// of the file and produces a note.
fn read(file: &mut File, merged: bool) -> Result<NextRecord, InputError> {
    match file.reader.next_record() {
        None => Ok((None, None)),
        Some(Ok(next)) => Ok((Some(next), None)),
        Some(Err(error)) if merged && error.is_cut() => {
            let line = error.line;
            let note = format!(
                "{}: line {line} is incomplete: its process was killed while writing it",
                file.name
            );
            Ok((None, Some(note)))
        }
        Some(Err(error)) => Err(input_error(&file.name, &error)),
    }
}

/// Converts a read error in the named file to an [`InputError`].
pub fn input_error(name: &str, error: &ReadError) -> InputError {
    let status = if error.is_cut() { Status::Unknown } else { Status::Unreadable };
    (format!("{name}: {error}"), status)
}

/// Returns the name of the first header field that differs between the files but must be the same
/// throughout a run.
fn header_mismatch(first: &Header, second: &Header) -> Option<&'static str> {
    if first.run != second.run {
        Some("run")
    } else if first.servers != second.servers {
        Some("set of servers")
    } else if first.voters != second.voters {
        Some("set of voters")
    } else if first.durability != second.durability {
        Some("durability setting")
    } else {
        None
    }
}
