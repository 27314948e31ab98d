//! The point at which the original and mutated runs diverge, and what the server does there.

use crate::run::{Step, Trace};
use tracecheck::phrase;
use tracecheck::schema::{Event, Record, Role, State};

/// Maximum number of phrases in a choice. Longer choices are truncated.
const MAX_PHRASES: usize = 4;

/// What a server does in a step, as short phrases.
pub type Outcome = Vec<String>;

/// Formats these outcomes as choices. Phrases common to all of them are omitted.
pub fn choices(outcomes: &[Outcome]) -> Vec<String> {
    outcomes.iter().map(|outcome| format_choice(outcome, outcomes)).collect()
}

fn format_choice(outcome: &Outcome, all_outcomes: &[Outcome]) -> String {
    let mut phrases: Vec<&str> = outcome
        .iter()
        .filter(|phrase| !all_outcomes.iter().all(|other| other.contains(phrase)))
        .map(String::as_str)
        .collect();
    if phrases.is_empty() {
        return "none of these".to_owned();
    }
    if phrases.len() > MAX_PHRASES {
        phrases.truncate(MAX_PHRASES);
        phrases.push("…");
    }
    phrases.join("; ")
}

/// A step in which a server behaves differently after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fork {
    /// The step.
    pub step: Step,
    /// The index of the first record at which the runs differ.
    pub position: usize,
}

impl Fork {
    /// Returns the step in which two runs diverge. `records` is the original run, and `other` the
    /// changed run from position `index` on. Returns `None` if the difference does not belong to
    /// one step, for example if only the time differs.
    pub fn at(records: &[Record], index: usize, other: &[Record]) -> Option<Fork> {
        let original_step = Step::from_record(records.get(index)?);
        let other_step = Step::from_record(other.first()?);

        // If either run continues the previous step, they diverge there. The other one may already
        // have moved on.
        if let Some(previous) = records[..index].last().map(Step::from_record)
            && (previous == original_step || previous == other_step)
        {
            return Some(Fork { step: previous, position: index });
        }

        // Otherwise, both must begin the same new step.
        if original_step != other_step {
            return None;
        }
        Some(Fork { step: original_step, position: index })
    }

    /// Returns the step in which a server behaves differently in the other run, if there is one.
    pub fn between(original: &Trace, other: &Trace) -> Option<Fork> {
        let (index, other_records) = original.diverges_from(other)?;
        let records = original.records();
        let fork = Fork::at(&records, index, &other_records)?;
        if fork.outcome(&records[index..]) == fork.outcome(&other_records) {
            return None;
        }
        Some(fork)
    }

    /// Returns the position of the step's last record.
    pub fn end(self, records: &[Record]) -> usize {
        let same_time_records =
            records[self.position..].iter().take_while(|record| record.t_ns == self.step.t_ns);
        let mut end = self.position;
        for (offset, record) in same_time_records.enumerate() {
            if record.at.node == self.step.node {
                end = self.position + offset;
            }
        }
        end
    }

    /// Returns what the server does from this position on, as short phrases.
    pub fn outcome(self, rest: &[Record]) -> Outcome {
        let step: Vec<&Record> = self.step.remaining_records(rest).collect();
        let mut phrases = Outcome::new();
        for (index, record) in step.iter().enumerate() {
            let is_superseded =
                step[index + 1..].iter().any(|next| supersedes(&next.event, &record.event));
            let phrase = phrase(record);
            if is_action(&record.event) && !is_superseded && !phrases.contains(&phrase) {
                phrases.push(phrase);
            }
        }
        phrases
    }
}

/// Whether an event represents a server action. All other events are low-level details, such as a
/// message being sent or received, or a write becoming durable.
pub fn is_action(event: &Event) -> bool {
    !matches!(
        event,
        Event::Send { .. }
            | Event::Recv { .. }
            | Event::KvSend { .. }
            | Event::KvRecv { .. }
            | Event::Durable { .. }
            | Event::Printed { .. }
            | Event::TimerFired { .. }
            | Event::ServerJoining { .. }
            | Event::ServerJoined { .. }
            | Event::KvslibStart { .. }
            | Event::KvslibStop { .. }
            | Event::Told { .. }
            | Event::RunEnd { .. }
            | Event::RunFailed { .. }
    )
}

/// Whether the later event makes the earlier one redundant.
fn supersedes(later: &Event, earlier: &Event) -> bool {
    let is_progress = |event: &Event| {
        matches!(
            event,
            Event::CoordCommit { .. } | Event::ServerCommit { .. } | Event::Apply { .. }
        )
    };
    is_progress(earlier) && later.action() == earlier.action()
}

/// Describes the state of a server in one line.
pub fn describe_state(state: &State) -> String {
    let State { term, role, voted_for, leader_id, commit_index, last_index, last_term } = *state;
    let role = match (role, leader_id) {
        (Role::Leader, _) => format!("is the leader in term {term}"),
        (Role::Candidate, _) => format!("is a candidate in term {term}"),
        (Role::PreCandidate, _) => format!("is a pre-candidate in term {term}"),
        (Role::Follower, Some(leader)) => format!("follows {leader} in term {term}"),
        (Role::Follower, None) => format!("is a follower in term {term} without a known leader"),
    };
    let vote = voted_for
        .map_or_else(|| "has not voted".to_owned(), |server| format!("has voted for {server}"));
    let log = match last_index {
        0 => "its log is empty".to_owned(),
        last => {
            format!(
                "its last entry is {last} (term {last_term}), and its commit index is \
                 {commit_index}"
            )
        }
    };
    format!("{role} and {vote}; {log}")
}
