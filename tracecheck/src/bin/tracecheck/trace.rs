//! A trace that can be read more than once. Building a page takes one pass for the verdict and
//! another for the events.

use crate::Status;
use crate::files::{self, Files, InputError};
use crate::input;
use std::cell::RefCell;
use std::io::BufRead;
use tracecheck::cli::checker::{Checker, Waivers};
use tracecheck::linear::formats::{Annotations, Format, LoadError, Loaded, load_annotated};
use tracecheck::outages::{Outage, Outages};
use tracecheck::schema::{Header, Record};

/// A single file, or the per-process files of one run.
pub(crate) struct Trace<'a> {
    path: &'a str,
    paths: &'a [String],
    /// Remarks on lines that are not judged. Empty until the files have been read.
    pub(crate) notes: RefCell<Vec<String>>,
}

impl<'a> Trace<'a> {
    /// # Errors
    ///
    /// Returns an error if a pipe cannot be read.
    ///
    /// # Panics
    ///
    /// Panics if `paths` is empty, which the command line prevents.
    pub(crate) fn new(paths: &'a [String]) -> Result<Trace<'a>, InputError> {
        for path in paths {
            input::retain(path).map_err(|error| (format!("{error:#}"), Status::Unreadable))?;
        }
        Ok(Trace { path: &paths[0], paths, notes: RefCell::default() })
    }

    pub(crate) fn name(&self) -> &'a str {
        input::name(self.path)
    }

    /// Whether the run consists of several files.
    fn is_merged(&self) -> bool {
        self.paths.len() > 1
    }

    /// Creates the judge for these files.
    pub(crate) fn judge(&self, waivers: &Waivers) -> Result<Checker, InputError> {
        let (header, files) = Files::of_run(self.paths)?;
        Checker::of_files(&header, &files, self.path, waivers)
    }

    fn input(&self) -> Result<Box<dyn BufRead>, InputError> {
        input::open(self.path).map_err(|error| (error.to_string(), Status::Unreadable))
    }

    /// Loads the history if the file is in a third-party format.
    pub(crate) fn history(&self) -> Result<Option<(Loaded, Annotations)>, InputError> {
        if self.is_merged() {
            return Ok(None);
        }
        let Ok(mut input) = self.input() else { return Ok(None) };
        if files::has_steps(&mut input) {
            return Ok(None);
        }
        match load_annotated(input, None) {
            Ok((Loaded { format: Format::Raftlab | Format::Tracing, .. }, _)) => Ok(None),
            Err(LoadError::Trace(_) | LoadError::Empty | LoadError::NoFormat(_)) => Ok(None),
            Ok(loaded) => Ok(Some(loaded)),
            Err(error) => Err((format!("{}: {error}", self.name()), Status::Unreadable)),
        }
    }

    pub(crate) fn header(&self) -> Result<Header, InputError> {
        Files::of_run(self.paths).map(|(header, _)| header)
    }

    /// Calls `on_record` with each record and its line, in the judge's order. Returns a message
    /// if the file ends in the middle of a line.
    pub(crate) fn for_each_record(
        &self,
        mut on_record: impl FnMut(u64, Record),
    ) -> Result<Option<String>, InputError> {
        let (header, mut files) = Files::of_run(self.paths)?;
        files.ignore_real_clocks(&header);
        let result = std::iter::from_fn(|| files.next_record())
            .try_for_each(|next| next.map(|(location, record)| on_record(location, record)));
        self.finish(files, result)
    }

    /// Keeps the notes of a pass, and tells a truncated file from an unreadable one.
    fn finish(
        &self,
        files: Files,
        result: Result<(), InputError>,
    ) -> Result<Option<String>, InputError> {
        *self.notes.borrow_mut() = files.notes;
        match result {
            Ok(()) => Ok(None),
            Err((message, Status::Unknown)) => {
                Ok(Some(message.trim_start_matches(&format!("{}: ", self.name())).to_owned()))
            }
            Err(error) => Err(error),
        }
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
        let (_, mut files) = Files::of_run(self.paths)?;
        let result = files.in_causal_order().try_for_each(|next| next.map(&mut on_record));
        self.finish(files, result)
    }
}

/// Reads a run in advance, for what only later records show. Reads nothing from a pipe, which
/// cannot be read a second time.
pub(crate) fn read_ahead(paths: &[String], on_record: impl FnMut(Record)) {
    if paths.iter().all(|path| input::can_reopen(path))
        && let Ok((_, mut files)) = Files::of_run(paths)
    {
        files.in_causal_order().flatten().for_each(on_record);
    }
}
