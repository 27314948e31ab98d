//! The exploration engine: a model checker that tries every order of messages, timeouts and crashes
//! in a small Raft cluster, and checks the safety properties in each state. A *history* is a
//! sequence of such events, and a *script* is a history as text.
//!
//! The engine calls the core directly and does not depend on the simulated world. In the grader, it
//! can therefore run in the process that hosts the student's code, and report its results to the
//! *judging program*, which contains none of that code.
//!
//! - `bounds`: limits on how many times each kind of event can occur
//! - `server`: one server, and the effect of an event on it
//! - `states`: the states of the cluster, and the possible actions in each of them
//! - `search`: a breadth-first search through the states
//! - `script_writer`: converts a history to a script
//! - `properties` and `language`: the safety properties and the script language, which the scripted
//!   tests also use

#![allow(missing_docs, reason = "public only for the tests of lab 2")]

mod actions;
pub mod bounds;
pub mod language;
pub mod properties;
pub mod script_writer;
pub mod search;
mod server;
mod states;
mod summary;

use bounds::Bounds;
use labrpc::{decode, encode};
use properties::PropertyViolation;
use raft::attacks;
use raft::core::UnsafeMode;
use script_writer::{NotDeterministic, checked_script};
use search::SearchResult;

/// The result of an exploration, with its histories as scripts:
///
/// - `Ok((scripts, None))`: no violation. The scripts are some samples and the last history.
/// - `Ok((scripts, Some((property, source, message))))`: the only script violates this property.
/// - `Err(Some(reason))`: the search stopped at a limit.
/// - `Err(None)`: the core is not deterministic.
pub type ExplorationResult =
    Result<(Vec<String>, Option<(String, String, String)>), Option<String>>;

/// The number of states that fit into a test's memory. A larger search would exceed the memory
/// limit, and the report would wrongly blame a leak in the student's code.
const MAX_STATES: u64 = 8_000_000;

/// Explores within the bounds. If no violation is found, returns `samples` histories in addition to
/// the last one.
pub fn explore(bounds: &Bounds, samples: u32) -> ExplorationResult {
    let wants_digest = false;
    let (_, result) =
        search::search(&bounds.with_max_states(MAX_STATES), wants_digest, samples, &mut |_| {});
    match result {
        SearchResult::NoViolation(paths) => {
            let mut scripts = Vec::new();
            for path in &paths {
                scripts.push(checked_script(bounds, path).map_err(|NotDeterministic| None)?);
            }
            Ok((scripts, None))
        }
        SearchResult::Counterexample(path, PropertyViolation { property, source, message }) => {
            let script = script_writer::script(bounds, &path).map_err(|NotDeterministic| None)?;
            Ok((vec![script], Some((property.to_owned(), source.to_owned(), message))))
        }
        SearchResult::Unfinished(reason) => Err(Some(reason)),
    }
}

/// The number of sample histories sent to the judging program, which replays them on cores that
/// share no state with the exploration.
const SAMPLES: u32 = 20;

/// The prefix of an exploration request. Requests to a core never start with this byte.
const EXPLORE_PREFIX: &[u8] = b"explore ";

/// Asks the other process to explore within the bounds of a preset.
pub fn explore_remotely(
    preset: &str,
    transport: &mut scenario::RequestHandler,
) -> ExplorationResult {
    let response = transport(&[EXPLORE_PREFIX, preset.as_bytes()].concat());
    decode(&response).unwrap_or_else(|_| panic!("the exploration response cannot be decoded"))
}

/// The prefix of a request for [`students_script`].
const SCRIPT_PREFIX: &[u8] = b"script ";

/// Returns the script that the student has written in lab 4B to break a cluster in this unsafe
/// mode. Fetches it from whichever process contains the student's code.
pub fn students_script(mode: UnsafeMode) -> String {
    let Some(mut transport) = scenario::connect(0) else { return script(mode) };
    let response = transport(&[SCRIPT_PREFIX, mode.to_string().as_bytes()].concat());
    decode(&response).unwrap_or_else(|_| panic!("the script cannot be decoded"))
}

fn script(mode: UnsafeMode) -> String {
    match mode {
        UnsafeMode::NoJoint => attacks::no_joint(),
        UnsafeMode::NoNoopBarrier => attacks::no_noop_barrier(),
        UnsafeMode::EarlyVote => attacks::early_vote(),
    }
}

/// Returns the request handler for the separate process. It serves requests for a server's core, an
/// exploration, a table or a script.
pub fn answer() -> scenario::RequestHandler {
    let mut core = raft::isolated_core::TestedCoreServer::default();
    Box::new(move |request| {
        if let Some(response) = raft_tables::answer(request) {
            return response;
        }
        if let Some(mode) = request.strip_prefix(SCRIPT_PREFIX) {
            let mode = String::from_utf8_lossy(mode).parse();
            return encode(&script(mode.expect("the judging program sends a valid mode")));
        }
        let Some(preset) = request.strip_prefix(EXPLORE_PREFIX) else {
            return core.answer(request);
        };
        let bounds = Bounds::parse(&String::from_utf8_lossy(preset));
        encode(&explore(&bounds.expect("the judging program sends valid bounds"), SAMPLES))
    })
}
