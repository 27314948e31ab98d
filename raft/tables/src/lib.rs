//! Tables: scenarios that try every small case of one kind, and so do not depend on a seed.
//!
//! Each row steps the cores of a few servers directly (`cluster`, `actions`). A table stops at the
//! first row that fails, and returns the trace of that row alone (`judged`).
//!
//! Decision: the many rows of `membership` and the long ones of `outages` are first searched
//! without a trace, in the process that has the student's code, like an exploration. Only some
//! samples and the row that fails are played under the judge. Rejected: judging every row, which
//! takes fifty times as long and starts 40,000 processes in the grader.
//!
//! Decision: this is not part of `raft-explore`, because lab 3A has a table too, and a first build
//! of the service's tests should not include the explorer.

mod actions;
mod cluster;
mod judged;
mod late_replies;
mod membership;
mod outages;
mod requests;
mod safety;
mod set;
mod trace;

use cluster::Cluster;
use labrpc::{decode, encode};
use raft::core::{Config, Durability};
use scenario::{Ending, Run, ScenarioResult, unmet};
use set::Set;

/// The part of the course that a row belongs to. It runs no code of later parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Part {
    /// Lab 2A.
    Elections,
    /// Lab 2B.
    Replication,
    /// Lab 2D.
    Snapshots,
    /// Lab 3A.
    Reads,
    /// Lab 4A.
    Membership,
}

impl Part {
    fn config(self, voters: Set) -> Config {
        let durability =
            if self == Part::Snapshots { Durability::Real } else { Durability::Assumed };
        Config {
            replicate: self != Part::Elections,
            members: self == Part::Membership,
            max_chunk: 512,
            ..Config::new(voters.iter(), durability)
        }
    }
}

/// One case of a table.
struct Row {
    /// The sentence that names the row in a report.
    description: String,
    servers: Set,
    config: Config,
    play: Box<dyn Fn(&mut Cluster) -> ScenarioResult>,
}

/// Delivers each kind of reply of this part one and two terms late, to a server in each role.
pub fn late_replies(name: &'static str, part: Part) -> Run {
    judged::play_all(name, late_replies::rows(part))
}

/// Sends requests that a server must refuse, or that change nothing.
pub fn unusual_requests(name: &'static str) -> Run {
    judged::play_all(name, requests::rows())
}

/// Disconnects servers for longer than any limit on retries would last.
pub fn long_outages(name: &'static str, part: Part) -> Run {
    Search::Outages(part).run(name)
}

/// Tries every membership change among up to four servers. Reads are checked if the core has them.
pub fn membership_changes(name: &'static str) -> Run {
    Search::Changes { has_reads: has_reads(name) }.run(name)
}

/// Returns whether the core answers a read when nothing is in the way. `raft::can_read` would ask
/// the core in this process, which the grader does not have.
pub fn has_reads(name: &'static str) -> bool {
    has_passed(&judged::play(name, membership::read_trial()))
}

/// Like [`membership_changes`], but never checks reads.
pub fn membership_changes_without_reads(name: &'static str) -> Run {
    Search::Changes { has_reads: false }.run(name)
}

/// The prefix of a request for a search. Requests to a core never start with this byte.
const SEARCH_PREFIX: &[u8] = b"table ";

/// Answers a request of the judging program for a search. Returns `None` for other requests.
pub fn answer(request: &[u8]) -> Option<Vec<u8>> {
    let name = request.strip_prefix(SEARCH_PREFIX)?;
    let parts = [Part::Elections, Part::Replication, Part::Snapshots, Part::Membership];
    let changes = [false, true].map(|has_reads| Search::Changes { has_reads });
    let mut searches = parts.map(Search::Outages).into_iter().chain(changes);
    let search = searches.find(|search| format!("{search:?}").as_bytes() == name)?;
    Some(encode(&search.first_failure()))
}

fn has_passed(run: &Run) -> bool {
    matches!(run.ending, Ending::Completed)
}

/// A table that is searched without a trace. Its rows have numbers.
#[derive(Clone, Copy, Debug)]
enum Search {
    Outages(Part),
    Changes { has_reads: bool },
}

impl Search {
    fn run(self, name: &'static str) -> Run {
        let samples = match self {
            Search::Outages(part) => outages::rows(part, outages::SHORT_MS),
            Search::Changes { has_reads } => membership::samples(has_reads),
        };
        let sample_run = judged::play_all(name, samples);
        // If a sample only breaks a rule, the search may find a smaller row that does so.
        if matches!(
            sample_run.ending,
            Ending::Aborted(_) | Ending::Stuck(_) | Ending::ProcessLost { .. }
        ) {
            return sample_run;
        }

        let request = [SEARCH_PREFIX, format!("{self:?}").as_bytes()].concat();
        let failure = match judged::ask_other_process(name, request) {
            None => self.first_failure(),
            Some(Ok(response)) => decode(&response).unwrap_or(Some(u64::MAX)),
            Some(Err(ended)) => return *ended,
        };
        let Some(number) = failure else { return sample_run };

        let run = self.row(number).map_or(sample_run, |row| judged::play(name, row));
        if !has_passed(&run) {
            return run;
        }
        let failure = unmet(
            "the handout",
            "The core failed a case of this test, but passed when the same case was repeated.",
            "A core should always behave the same way for the same inputs, so store its state in \
             its fields rather than in a static variable.",
            Vec::new(),
        );
        Run { ending: Ending::Expectation(failure), ..run }
    }

    fn first_failure(self) -> Option<u64> {
        match self {
            Search::Changes { has_reads } => membership::first_failure(has_reads),
            Search::Outages(part) => {
                let fails = |row: &Row| {
                    let start = || Cluster::start(row.servers, &row.config, None);
                    attempt(|| (row.play)(&mut start())).is_none()
                };
                outages::rows(part, outages::LONG_MS).iter().position(fails).map(|row| row as u64)
            }
        }
    }

    fn row(self, number: u64) -> Option<Row> {
        match self {
            Search::Changes { has_reads } => membership::row(number, has_reads),
            Search::Outages(part) => {
                outages::rows(part, outages::LONG_MS).into_iter().nth(number as usize)
            }
        }
    }
}

/// Runs a part of a row without a trace. Returns `None` if it fails or the core panics.
fn attempt<T>(steps: impl FnOnce() -> Result<T, scenario::Expectation>) -> Option<T> {
    labrpc_sim::run_standalone(steps).ok()?.ok()
}
