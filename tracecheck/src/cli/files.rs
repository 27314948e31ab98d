//! Reads records from one file, or from several files that belong to the same run.
//!
//! Each real process writes a separate file. Records are merged in timestamp order, so that few
//! records have to wait for their causes. The processes do not share a clock, but this is harmless
//! because the sequencer orders records only by their causes. The files of one node are read one
//! after the other.

use super::Status;
use super::input;
use crate::is_from_real_cluster;
use crate::read::{Problem, ReadError, Reader};
use crate::schema::{Action, Header, Node, Record, Server, Stamp};
use crate::sequence::Sequencer;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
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
    /// The next record and its line, read ahead so that files can be merged.
    next: Option<(u64, Record)>,
}

impl File {
    /// Reads the header.
    fn open(number: u64, path: &str, input: Box<dyn BufRead>) -> Result<(Header, File), ReadError> {
        let (header, reader) = Reader::open(input)?;
        Ok((header, File { name: input::name(path).to_owned(), number, reader, next: None }))
    }

    /// Reads one record ahead. An incomplete last line ends the file, and adds a note to `notes`.
    fn advance(&mut self, notes: &mut Vec<String>) -> Result<(), InputError> {
        match self.reader.next_record().transpose() {
            Ok(next) => self.next = next,
            Err(error) if error.is_cut() => notes.push(format!(
                "{}: line {} is incomplete: its process was killed while writing it",
                self.name, error.line
            )),
            Err(error) => return Err(input_error(&self.name, &error)),
        }
        Ok(())
    }

    fn peek(&self) -> Option<&Record> {
        self.next.as_ref().map(|(_, record)| record)
    }
}

/// How the next of several files to read from is chosen.
#[derive(Clone, Copy, Default)]
enum MergeOrder {
    /// Take the record with the lowest time.
    #[default]
    ByTime,
    /// Ignore the times. `current` is the node whose file was read last, or `Run` at the start.
    ByCauses { current: Node },
}

/// One or more files of a run, read as a single sequence.
#[derive(Default)]
pub struct Files {
    /// The file, unless several are merged.
    single: Option<File>,
    /// The merged files that have records left, in order, by the node of their first record.
    queues: BTreeMap<Node, VecDeque<File>>,
    order: MergeOrder,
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
        let input = open_input(path)?;
        let (header, file) =
            File::open(0, path, input).map_err(|error| input_error(input::name(path), &error))?;
        Ok((header, Files { single: Some(file), ..Files::default() }))
    }

    /// Opens several files from the same run.
    pub fn merged(paths: &[String]) -> Result<(Header, Files), InputError> {
        let mut files = Files::default();
        let mut headers = Vec::new();
        let mut opened = Vec::new();
        for (number, path) in (0..).zip(paths) {
            let name = input::name(path);
            match File::open(number, path, open_input(path)?) {
                Ok((header, mut file)) => {
                    file.advance(&mut files.notes)?;
                    headers.push((name, header));
                    opened.push(file);
                }
                Err(error) if error.is_cut() || matches!(error.problem, Problem::Empty) => {
                    files.notes.push(format!(
                        "{name} has no complete header: its process was killed at startup"
                    ));
                }
                Err(error) => return Err(input_error(name, &error)),
            }
        }

        // Queue each node's files in the order of their first records.
        opened.sort_by_key(|file| file.peek().map(|record| record.at));
        for file in opened {
            if let Some(first) = file.peek() {
                files.queues.entry(first.at.node).or_default().push_back(file);
            }
        }
        Ok((merge_headers(headers, files.is_real())?, files))
    }

    /// Returns the events that the headers say their recorders write, if any has such a list.
    pub fn declared_events(&self) -> Option<Vec<Action>> {
        let files = self.single.iter().chain(self.queues.values().flatten());
        let lists: Vec<&[Action]> =
            files.filter_map(|file| file.reader.declared_events()).collect();
        if lists.is_empty() { None } else { Some(lists.concat()) }
    }

    /// Merges the files of real processes by their causes alone, so that no clock can change the
    /// order in which the judge sees concurrent records.
    pub fn ignore_real_clocks(&mut self, header: &Header) {
        // A project's rules may depend on time, so its records stay in the order of their clocks.
        let is_project = !header.scripted.is_empty();
        self.order = if self.is_real() && !is_project {
            MergeOrder::ByCauses { current: Node::Run }
        } else {
            MergeOrder::ByTime
        };
    }

    fn is_real(&self) -> bool {
        self.queues.values().flatten().filter_map(File::peek).any(is_from_real_cluster)
    }

    /// Returns the next record and its location, or `None` at the end. Reading cannot continue
    /// after an error.
    pub fn next_record(&mut self) -> Option<Result<(Location, Record), InputError>> {
        if let Some(file) = &mut self.single {
            let next = file.reader.next_record()?;
            return Some(next.map_err(|error| input_error(&file.name, &error)));
        }

        let node = self.next_node()?;
        if let MergeOrder::ByCauses { current } = &mut self.order {
            *current = node;
        }

        // Take the record from the node's first file, and read ahead.
        let queue = self.queues.get_mut(&node)?;
        let file = queue.front_mut()?;
        let (line, record) = file.next.take()?;
        let location = file.number << LINE_BITS | line;
        if let Err(input_error) = file.advance(&mut self.notes) {
            return Some(Err(input_error));
        }

        if file.next.is_none() {
            queue.pop_front();
        }
        if queue.is_empty() {
            self.queues.remove(&node);
        }
        Some(Ok((location, record)))
    }

    /// Returns the node whose files provide the next record.
    fn next_node(&self) -> Option<Node> {
        if let MergeOrder::ByCauses { current } = self.order {
            return self.next_node_by_causes(current);
        }
        let earliest = self
            .queues
            .iter()
            .min_by_key(|(_, queue)| first_record(queue).map(|record| record.t_ns));
        earliest.map(|(node, _)| *node)
    }

    /// Stays with the current node until it needs a cause that has not been read, and then tries
    /// the others in a circle. If all of them need one, returns the lowest.
    fn next_node_by_causes(&self, current: Node) -> Option<Node> {
        for (node, queue) in self.queues.range(current..).chain(self.queues.range(..current)) {
            let cause = first_record(queue).and_then(|record| record.cause);
            if !cause.is_some_and(|cause| self.is_unread(cause)) {
                return Some(*node);
            }
        }
        self.queues.keys().next().copied()
    }

    /// Whether the files of this stamp's node have not been read up to it.
    fn is_unread(&self, stamp: Stamp) -> bool {
        let next = self.queues.get(&stamp.node).and_then(first_record);
        next.is_some_and(|next| next.at.node == stamp.node && next.at <= stamp)
    }

    /// Returns the records with causes before their effects, and an error last, if there is one.
    pub fn in_causal_order(&mut self) -> impl Iterator<Item = Result<Record, InputError>> {
        let first_records = self.queues.values().flatten().filter_map(File::peek);
        let incarnations = first_records.map(|record| (record.at.node, record.at.inc)).collect();
        CausalOrder {
            files: self,
            incarnations,
            sequencer: Some(Sequencer::new()),
            ready: VecDeque::new(),
        }
    }
}

/// The iterator of [`Files::in_causal_order`].
struct CausalOrder<'a> {
    files: &'a mut Files,
    /// The incarnations that are known to have records in the files.
    incarnations: BTreeSet<(Node, u32)>,
    /// Holds back records, each with its original cause. `None` once the files have ended.
    sequencer: Option<Sequencer<Option<Stamp>>>,
    /// What the sequencer has released.
    ready: VecDeque<Result<Record, InputError>>,
}

impl Iterator for CausalOrder<'_> {
    type Item = Result<Record, InputError>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.ready.is_empty() {
            let sequencer = self.sequencer.as_mut()?;
            let release = |cause, record| self.ready.push_back(Ok(Record { cause, ..record }));
            match self.files.next_record() {
                Some(Ok((_, mut record))) => {
                    self.incarnations.insert((record.at.node, record.at.inc));

                    // Hide a cause from the sequencer if its process has no file. Waiting for it
                    // would hold back all later records.
                    let cause = record.cause;
                    let is_merged = self.files.single.is_none();
                    if is_merged
                        && cause.is_some_and(|at| !self.incarnations.contains(&(at.node, at.inc)))
                    {
                        record.cause = None;
                    }
                    sequencer.push(cause, record, release);
                }
                // At the end or after an error, release the records that are still held back.
                end => {
                    sequencer.finish(release);
                    self.sequencer = None;
                    if let Some(Err(error)) = end {
                        self.ready.push_back(Err(error));
                    }
                }
            }
        }
        self.ready.pop_front()
    }
}

fn first_record(queue: &VecDeque<File>) -> Option<&Record> {
    queue.front()?.peek()
}

fn open_input(path: &str) -> Result<Box<dyn BufRead>, InputError> {
    input::open(path).map_err(|error| (error.to_string(), Status::Unreadable))
}

/// Converts a read error in the named file to an [`InputError`].
pub fn input_error(name: &str, error: &ReadError) -> InputError {
    let status = if error.is_cut() { Status::Unknown } else { Status::Unreadable };
    (format!("{name}: {error}"), status)
}

/// Returns the header of the run that these files belong to.
fn merge_headers(headers: Vec<(&str, Header)>, is_real: bool) -> Result<Header, InputError> {
    // Start with a header that identifies its real cluster by a seed, or else with the first.
    let identified = headers.iter().find(|(_, header)| is_real && header.run.seed != 0);
    let Some((first_name, mut merged)) = identified.or(headers.first()).cloned() else {
        let reason = "none of the files has a complete header, so nothing can be judged";
        return Err((reason.to_owned(), Status::Unknown));
    };

    for (name, mut header) in headers {
        if is_real && header.run.seed == 0 {
            // During an upgrade, only some servers identify their cluster.
            header.run.seed = merged.run.seed;
        }
        if is_real {
            // A real server lists only the servers that it knew when it started.
            add_servers(&mut merged.servers, &header.servers);
            header.servers.clone_from(&merged.servers);
        }
        if let Some(field) = header_mismatch(&merged, &header) {
            let reason = format!(
                "{name}: the {field} does not match {first_name}; only files from the same run \
                 can be merged"
            );
            return Err((reason, Status::Unreadable));
        }
        add_servers(&mut merged.scripted, &header.scripted);
    }
    Ok(merged)
}

fn add_servers(servers: &mut Vec<Server>, others: &[Server]) {
    servers.extend(others);
    servers.sort();
    servers.dedup();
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
