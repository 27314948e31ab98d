//! Turns a complete trace into the ones that less thorough recorders would have written.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use tracecheck::schema::{Action, Event, Header, Line, Record, read_line};

/// A trace in memory.
#[derive(Clone)]
pub(crate) struct Run {
    /// What was recorded or, after a reduction, what was left out.
    pub(crate) name: String,
    pub(crate) header: Header,
    /// The `events` of the header.
    pub(crate) declared: Option<Vec<Action>>,
    pub(crate) records: Vec<Record>,
}

/// What becomes of the cause of an omitted record.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Causes {
    /// The node's next record names it.
    Kept,
    Lost,
}

/// The events that the book requires from a Raft that has the feature.
pub(crate) const REQUIRED: [Action; 4] =
    [Action::RunEnd, Action::GroupFormed, Action::PreVoteRequest, Action::ConfigChange];

/// The events that each level of `record-events.md` adds. The second adds the state.
const LEVELS: [&[Action]; 6] = {
    use Action::*;
    [
        &[Recv, PreVoteConfirm, PreVoteReject, ConfigEntry],
        &[],
        &[LogWrite, Restored, SnapshotTaken, SnapshotWrite, SnapshotInstalled, LogCompact],
        &[Apply],
        &[Send],
        &[Durable],
    ]
};

/// The optional fields. The `votedFor` of a write is not among them: without it, no vote is stored.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Field {
    State,
    VotedFor,
    LeaderId,
    Cause,
    VotesFor,
    MatchIndex,
    Says,
    Reason,
}

impl Field {
    const ALL: [Field; 8] = {
        use Field::*;
        [State, VotedFor, LeaderId, Cause, VotesFor, MatchIndex, Says, Reason]
    };

    fn clear(self, record: &mut Record) {
        match (self, &mut record.event, &mut record.state) {
            (Field::State, _, state) => *state = None,
            (Field::VotedFor, _, Some(state)) => state.voted_for = None,
            (Field::LeaderId, _, Some(state)) => state.leader_id = None,
            (Field::Cause, ..) => record.cause = None,
            (Field::VotesFor, Event::Send { votes_for, .. }, _) => *votes_for = None,
            (Field::MatchIndex, Event::Send { match_index, .. }, _) => *match_index = None,
            (Field::Says, Event::Send { says, .. } | Event::Recv { says, .. }, _) => *says = None,
            (Field::Reason, Event::VoteReject { reason, .. }, _)
            | (Field::Reason, Event::PreVoteReject { reason, .. }, _) => *reason = None,
            _ => {}
        }
    }
}

/// Returns the recorded demos of the labs, correct and faulty, and [`more_runs`].
pub(crate) fn lab_runs() -> Vec<Run> {
    [runs_in(&testkit::workspace_root().join("labs/demos")), more_runs()].concat()
}

/// Returns any traces in the folder that `MORE_TRACES` names.
pub(crate) fn more_runs() -> Vec<Run> {
    std::env::var_os("MORE_TRACES").map_or_else(Vec::new, |folder| runs_in(Path::new(&folder)))
}

fn runs_in(folder: &Path) -> Vec<Run> {
    let files = folder.read_dir().expect("the folder exists");
    let paths: BTreeSet<_> = files.map(|file| file.expect("it is readable").path()).collect();
    let traces = paths.iter().filter(|path| path.extension().is_some_and(|it| it == "jsonl"));
    traces.map(|path| Run::read(path)).collect()
}

impl Run {
    /// Returns the trace as another recorder's, without the test's own verdict. It has no vector
    /// clocks, which would count omitted records.
    pub(crate) fn new(name: String, mut header: Header, mut records: Vec<Record>) -> Run {
        header.kit = "my-recorder".to_owned();
        for record in &mut records {
            record.clock = None;
        }
        let run = Run { name: String::new(), header, declared: None, records };
        Run { name, ..run.without(&[Action::RunFailed], Causes::Lost) }
    }

    fn read(path: &Path) -> Run {
        let text = std::fs::read_to_string(path).expect("the trace is readable");
        let mut header = None;
        let mut records = Vec::new();
        for line in text.lines() {
            match read_line(line, header.is_none()).expect("the trace is valid") {
                Line::Header(first) => header = Some(first),
                Line::Record(record) => records.push(record),
            }
        }
        let name = path.file_stem().expect("it has a name").display().to_string();
        Run::new(name, header.expect("it has a header"), records)
    }

    /// Returns the kinds of events that occur and may be omitted.
    pub(crate) fn optional_events(&self) -> BTreeSet<Action> {
        let actions = self.records.iter().map(|record| record.event.action());
        actions.filter(|action| !REQUIRED.contains(action) && *action != Action::Printed).collect()
    }

    /// Replaces these events by one that no rule reads, so that all stamps stay the same.
    pub(crate) fn without(&self, omitted: &[Action], causes: Causes) -> Run {
        let mut run =
            Run { name: format!("without {omitted:?}, causes {causes:?}"), ..self.clone() };
        let mut inherited = BTreeMap::new();
        for record in &mut run.records {
            let node = record.at.node;
            if !omitted.contains(&record.event.action()) {
                record.cause = record.cause.or(inherited.remove(&node));
                continue;
            }
            record.event = Event::Printed { by: node, line: String::new() };
            record.state = None;
            record.cause.take_if(|cause| causes == Causes::Lost || cause.node == node);
            inherited.extend(record.cause.map(|cause| (node, cause)));
        }

        // A recorder must say so if it omits events of the design. Listing SystemReady would
        // promise that it occurs.
        if omitted.iter().any(|action| Action::DESIGN.contains(action)) {
            let is_listed = |it: &Action| !omitted.contains(it) && *it != Action::SystemReady;
            run.declared = Some(Action::DESIGN.iter().copied().filter(is_listed).collect());
        }
        run
    }

    pub(crate) fn without_field(&self, field: Field) -> Run {
        let mut run = Run { name: format!("without the field {field:?}"), ..self.clone() };
        for record in &mut run.records {
            field.clear(record);
        }
        run
    }

    /// Keeps what the book asks for up to this level.
    fn at_level(&self, level: usize) -> Run {
        let recorded = [Action::DESIGN, &LEVELS[..=level].concat()].concat();
        let mut omitted = Vec::from_iter(self.optional_events());
        omitted.retain(|action| !recorded.contains(action));

        let mut run = self.without(&omitted, Causes::Lost);
        run = run.without_field(Field::Says).without_field(Field::Reason);
        if level == 0 {
            run = run.without_field(Field::State);
        }

        Run { name: format!("at level {level}"), ..run }
    }

    /// Returns the trace without each kind of event, without each optional field, and at each level.
    pub(crate) fn reductions(&self) -> Vec<Run> {
        let mut runs = Vec::new();
        for action in self.optional_events() {
            runs.push(self.without(&[action], Causes::Lost));
            if self.records.iter().any(|it| it.event.action() == action && it.cause.is_some()) {
                runs.push(self.without(&[action], Causes::Kept));
            }
        }
        runs.extend(Field::ALL.map(|field| self.without_field(field)));
        runs.extend((0..LEVELS.len()).map(|level| self.at_level(level)));
        runs.retain(|run| run.records != self.records);
        runs.dedup_by(|run, previous| run.records == previous.records);
        runs
    }
}
