//! Judges the files of one run by the kit's rules, and by those of the project that wrote them.

use crate::sequence::Sequencer;
use crate::{LocatedViolation, Offline, Verdict, Verdicts, is_from_real_cluster};
use std::path::Path;
use tracecheck_rules::{Rule, recorded};
use tracecheck_schema::{Action, Event, Header, Node, Record, Server, Stamp, Trace};

pub struct Checker {
    judge: Offline,
    is_merged: bool,
    servers: Vec<Server>,
    /// The argument that selects these files in a command.
    files: String,
    count: u64,
    /// The location and time of the last record, if it is from a real process that was stopped.
    open_end: Option<(u64, u64)>,
    /// The records in causal order, if the run is a project's.
    project: Option<(Sequencer<()>, Vec<Record>)>,
}

pub struct Checked {
    pub verdicts: Verdicts,
    /// The violations of the kit's rules, in the order in which they were found.
    pub violations: Vec<LocatedViolation>,
    /// Empty unless the run is a project's.
    pub records: Vec<Record>,
}

impl Checker {
    /// Creates a checker for the file `path`, or for merged files of which it is one.
    /// `declared` is the header's list of events.
    pub fn new(
        header: &Header,
        declared: Option<&[Action]>,
        path: &str,
        is_merged: bool,
    ) -> Checker {
        let mut judge = if is_merged { Offline::merging(header) } else { Offline::new(header) };
        if declared.is_some() || !header.is_from_kit() {
            judge = judge.for_other_recorder(declared);
        }
        let (servers, files) = (header.servers.clone(), path.to_owned());
        Checker { judge, is_merged, servers, files, count: 0, open_end: None, project: None }
    }

    /// Adds the record that was read from this location.
    pub fn push(&mut self, location: u64, record: Record) {
        let is_real = is_from_real_cluster(&record);
        let has_ended = matches!(record.event, Event::RunEnd { .. });
        self.open_end = (is_real && !has_ended).then_some((location, record.t_ns));
        self.count += 1;
        // A project's trace starts with its rules, or with the start of a node.
        if self.project.is_none() && record.event.action().trace() == Trace::Utrace {
            self.project = Some((Sequencer::new(), Vec::new()));
            if let Some(directory) = Path::new(&self.files).parent().filter(|_| is_real) {
                let directory = directory.to_str().filter(|directory| !directory.is_empty());
                self.files = directory.unwrap_or(".").to_owned();
            }
        }
        if let Some((sequencer, records)) = &mut self.project {
            sequencer.push((), record.clone(), |(), record| records.push(record));
        }
        self.judge.push(location, record);
    }

    /// Returns the verdicts. `cut` means that the files could not be read to the end, and `rules`
    /// are those of the running program.
    pub fn finish(mut self, cut: bool, rules: &'static [Rule]) -> Checked {
        // Real servers do not all stop at the same time. Each writes a record before performing the
        // action it describes, so even a killed server's trace contains everything that matters.
        if let Some((location, t_ns)) = self.open_end.filter(|_| self.is_merged && !cut) {
            let at = Stamp { node: Node::Run, inc: 1, seq: 1 };
            let event = Event::RunEnd { records: self.count, completed: false };
            let end = Record { at, t_ns, event, state: None, cause: None, clock: None };
            self.judge.push(location + 1, end);
        }
        let (mut verdicts, violations) = self.judge.finish(cut);
        let Some((mut sequencer, mut records)) = self.project else {
            return Checked { verdicts, violations, records: Vec::new() };
        };
        sequencer.finish(|(), record| records.push(record));
        for (rule, verdict) in recorded::judge(&records, &self.servers, rules, &self.files) {
            // The trace of a failed test repeats the violation as the reason for the failure.
            if let Verdict::Fail(violation) = &verdict {
                verdicts.retain(|info, other| {
                    !matches!(other, Verdict::Fail(other)
                        if info.id == "run" && other.sentence == violation.sentence)
                });
            }
            verdicts.push(rule, verdict);
        }
        Checked { verdicts, violations, records }
    }
}
