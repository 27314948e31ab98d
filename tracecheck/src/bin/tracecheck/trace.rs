//! A trace that can be read more than once. Building a page takes one pass for the verdict and
//! another for the events.

use crate::Status;
use crate::files::{Files, InputError, input_error};
use crate::input;
use std::cell::RefCell;
use std::io::{BufRead, Cursor, Read};
use std::path::Path;
use tracecheck::cli::checker::Checker;
use tracecheck::linear::formats::{Format, LoadError, Loaded, load};
use tracecheck::outages::{Outage, Outages};
use tracecheck::read::Reader;
use tracecheck::schema::{Action, Header, Record};
use tracecheck::sequence::Sequencer;

/// A single file, or the per-process files of one run.
pub(crate) struct Trace<'a> {
    path: &'a str,
    other_paths: &'a [String],
    /// One note for each merged file that ends early. Empty until the files have been read.
    pub(crate) notes: RefCell<Vec<String>>,
    /// The contents of standard input, which can be read only once.
    stdin_bytes: Option<Vec<u8>>,
}

impl<'a> Trace<'a> {
    /// # Errors
    ///
    /// Returns an error if standard input cannot be read.
    ///
    /// # Panics
    ///
    /// Panics if `paths` is empty, which the command line prevents.
    pub(crate) fn new(paths: &'a [String]) -> Result<Trace<'a>, InputError> {
        let (path, other_paths) = paths.split_first().expect("the command line requires a file");
        let mut trace = Trace { path, other_paths, notes: RefCell::default(), stdin_bytes: None };
        if path == "-" && other_paths.is_empty() {
            let mut bytes = Vec::new();
            if let Err(error) = std::io::stdin().read_to_end(&mut bytes) {
                return Err((format!("cannot read standard input: {error}"), Status::Unreadable));
            }
            trace.stdin_bytes = Some(bytes);
        } else if paths.iter().any(|path| path == "-") {
            let reason = "cannot merge standard input with other traces; save it to a file first";
            return Err((reason.to_owned(), Status::Unreadable));
        }
        Ok(trace)
    }

    pub(crate) fn name(&self) -> &'a str {
        input::name(self.path)
    }

    /// Whether the run consists of several files.
    fn is_merged(&self) -> bool {
        !self.other_paths.is_empty()
    }

    /// Opens all files as one run.
    fn open_merged(&self) -> Result<(Header, Files), InputError> {
        let mut paths = vec![self.path.to_owned()];
        paths.extend_from_slice(self.other_paths);
        Files::merged(&paths)
    }

    /// Creates the judge for these files.
    pub(crate) fn judge(&self, header: &Header) -> Checker {
        Checker::new(header, self.declared_events().as_deref(), self.path, self.is_merged())
    }

    /// Returns the events that the headers list. Ignores errors, which reading the records reports.
    fn declared_events(&self) -> Option<Vec<Action>> {
        if self.is_merged() {
            let (_, files) = self.open_merged().ok()?;
            return files.declared_events();
        }
        let (_, reader) = self.open().ok()?;
        reader.declared_events().map(<[Action]>::to_vec)
    }

    fn input(&self) -> Result<Box<dyn BufRead + '_>, InputError> {
        Ok(match &self.stdin_bytes {
            Some(bytes) => Box::new(Cursor::new(bytes)),
            None => {
                input::open(self.path).map_err(|error| (error.to_string(), Status::Unreadable))?
            }
        })
    }

    fn open(&self) -> Result<(Header, Reader<Box<dyn BufRead + '_>>), InputError> {
        Reader::open(self.input()?).map_err(|error| input_error(self.name(), &error))
    }

    /// Loads the history if the file is in a third-party format.
    pub(crate) fn history(&self) -> Result<Option<Loaded>, InputError> {
        if self.is_merged() {
            return Ok(None);
        }
        let Ok(input) = self.input() else { return Ok(None) };
        match load(input, None) {
            Ok(Loaded { format: Format::Raftlab | Format::Tracing, .. }) => Ok(None),
            Err(LoadError::Trace(_) | LoadError::Empty | LoadError::NoFormat(_)) => Ok(None),
            Ok(loaded) => Ok(Some(loaded)),
            Err(error) => Err((format!("{}: {error}", self.name()), Status::Unreadable)),
        }
    }

    pub(crate) fn header(&self) -> Result<Header, InputError> {
        if self.is_merged() {
            self.open_merged().map(|(header, _)| header)
        } else {
            self.open().map(|(header, _)| header)
        }
    }

    /// Calls `on_record` with each record and its line, in the judge's order. Returns a message
    /// if the file ends in the middle of a line.
    pub(crate) fn for_each_record(
        &self,
        mut on_record: impl FnMut(u64, Record),
    ) -> Result<Option<String>, InputError> {
        if self.is_merged() {
            let (header, mut files) = self.open_merged()?;
            files.ignore_real_clocks(&header);
            while let Some(next) = files.next_record() {
                let (location, record) = next?;
                on_record(location, record);
            }
            *self.notes.borrow_mut() = files.notes;
            return Ok(None);
        }
        let (_, mut reader) = self.open()?;
        while let Some(next) = reader.next_record() {
            match next {
                Ok((line, record)) => on_record(line, record),
                Err(error) if error.is_cut() => return Ok(Some(error.to_string())),
                Err(error) => return Err(input_error(self.name(), &error)),
            }
        }
        Ok(None)
    }

    /// Like [`Trace::for_each_record`], but in causal order, and with a record for each outage.
    pub(crate) fn for_each_with_outages(
        &self,
        mut on_record: impl FnMut(Record),
    ) -> Result<Option<String>, InputError> {
        let mut outages = Outages::default();
        // The second pass reports any error, after the records that precede it.
        let _ = self.for_each_in_causal_order(|record| outages.observe(&record));
        let outages = outages.finish();
        self.for_each_in_causal_order(|record| {
            let outage = outages.get(&record.at).map(Outage::record);
            on_record(record);
            if let Some(outage) = outage {
                on_record(outage);
            }
        })
    }

    fn for_each_in_causal_order(
        &self,
        mut on_record: impl FnMut(Record),
    ) -> Result<Option<String>, InputError> {
        if self.is_merged() {
            let (_, mut files) = self.open_merged()?;
            for next in files.in_causal_order() {
                on_record(next?);
            }
            *self.notes.borrow_mut() = files.notes;
            return Ok(None);
        }
        let mut sequencer = Sequencer::new();
        let truncation = self.for_each_record(|_, record| {
            sequencer.push((), record, |(), record| on_record(record))
        })?;
        sequencer.finish(|(), record| on_record(record));
        Ok(truncation)
    }
}

/// Reads a run in advance, for what only later records show. Reads nothing from a pipe, which
/// cannot be read a second time.
pub(crate) fn read_ahead(paths: &[String], on_record: impl FnMut(Record)) {
    if paths.iter().all(|path| path != "-" && Path::new(path).is_file())
        && let Ok((_, mut files)) = Files::of_run(paths)
    {
        files.in_causal_order().flatten().for_each(on_record);
    }
}
