//! The records of one file, or of one process in a file that holds a whole real run.

use crate::read::{HeaderLine, ReadError, Reader};
use crate::schema::{Event, Node, Record};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::BufRead;

/// A sequence of records, each with its line.
pub(super) struct Source {
    /// The file's name.
    pub(super) name: String,
    /// The file's position on the command line.
    pub(super) number: u64,
    /// The header that precedes the first record.
    pub(super) header: HeaderLine,
    /// The records that have been read ahead.
    pub(super) ahead: VecDeque<(u64, Record)>,
    /// The error that follows them.
    pub(super) error: Option<ReadError>,
    /// The rest of the file.
    pub(super) reader: Option<Reader<Box<dyn BufRead>>>,
}

impl Source {
    /// Reads the header and the first record.
    pub(super) fn open(
        number: u64,
        name: &str,
        input: Box<dyn BufRead>,
    ) -> Result<Source, ReadError> {
        let (_, reader) = Reader::open(input)?;
        let mut source = Source::empty(number, name, &reader.headers[0]);
        source.reader = Some(reader);
        source.read_ahead();
        Ok(source)
    }

    fn empty(number: u64, name: &str, header: &HeaderLine) -> Source {
        Source {
            name: name.to_owned(),
            number,
            header: header.clone(),
            ahead: VecDeque::new(),
            error: None,
            reader: None,
        }
    }

    /// Reads one more record ahead. Returns false at the end, and after an error.
    pub(super) fn read_ahead(&mut self) -> bool {
        if self.error.is_some() {
            return false;
        }
        match self.reader.as_mut().and_then(Reader::next_record) {
            Some(Ok(next)) => self.ahead.push_back(next),
            Some(Err(error)) => self.error = Some(error),
            None => return false,
        }
        self.error.is_none()
    }

    pub(super) fn peek(&self) -> Option<&Record> {
        self.ahead.front().map(|(_, record)| record)
    }

    /// Returns the next record without reading ahead.
    pub(super) fn next_record(&mut self) -> Option<Result<(u64, Record), ReadError>> {
        if let Some(next) = self.ahead.pop_front() {
            return Some(Ok(next));
        }
        if let Some(error) = self.error.take() {
            return Some(Err(error));
        }
        self.reader.as_mut()?.next_record()
    }

    /// Whether the real records that were read ahead take the place of one file for each process.
    /// They do not if they are one process's share of a run, or if one recorder has ended the run.
    pub(super) fn holds_all_processes(&self) -> bool {
        let is_concatenated = self.reader.as_ref().is_some_and(|reader| reader.headers.len() > 1);
        let records = || self.ahead.iter().map(|(_, record)| record);
        let has_ended = records().any(|record| matches!(record.event, Event::RunEnd { .. }));
        let servers = records().filter_map(Record::server).collect::<BTreeSet<_>>().len();
        let is_cluster = servers > 1 || servers == self.header.header.servers.len();
        is_concatenated || (is_cluster && !has_ended)
    }

    /// Moves the records that were read ahead into one source for each header and node.
    pub(super) fn split(&mut self) -> Vec<Source> {
        let Some(Reader { headers, .. }) = &self.reader else { return Vec::new() };
        let mut parts: BTreeMap<(usize, Node), Source> = BTreeMap::new();
        for (line, record) in std::mem::take(&mut self.ahead) {
            let index = headers.partition_point(|header| header.line < line).saturating_sub(1);
            let new_part = || Source::empty(self.number, &self.name, &headers[index]);
            let part = parts.entry((index, record.at.node)).or_insert_with(new_part);
            part.ahead.push_back((line, record));
        }
        parts.into_values().collect()
    }
}
