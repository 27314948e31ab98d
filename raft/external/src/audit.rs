//! Detects hidden state in a student's Raft core that runs as a separate program. One process hosts
//! all servers of a test, so they could share memory, which real servers cannot.
//!
//! An *incarnation* is one server from a start to a crash. The audit sends the lines that an
//! incarnation received to another process, and compares the answers with those in the run. They
//! differ if the core keeps anything outside the server, or reads a clock.
//!
//! After a failed run, the last incarnations are replayed, so that the report does not blame Raft
//! for what shared state has caused. A random sample is replayed after passing runs too. In the
//! grader, the core cannot predict that sample.

use crate::exchange::{self, Breach, Exchange, ask};
use crate::process::{self, Process};
use crate::wire::Line;
use raft::core::Server;
use scenario::Ending;
use scenario::external::{self, FinishedRun, Sample};
use scenario::last_result::SEEDS;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;
use std::sync::{Mutex, PoisonError};

/// The number of latest incarnations that are replayed after a failed run.
const MAX_AFTER_FAILURE: usize = 10;
/// The size of the sample when all incarnations are requested, as with `--apart`.
const MAX_SAMPLE: usize = 64;

/// Processes that have only replayed incarnations, all without a difference.
static REPLAYERS: Mutex<Vec<Process>> = Mutex::new(Vec::new());

/// One server, from a start to a crash.
#[derive(Clone)]
pub(crate) struct Incarnation {
    pub(crate) me: Server,
    is_restarted: bool,
    /// The lines that it has received, and its answers.
    pub(crate) history: Vec<Rc<Exchange>>,
}

/// The incarnations of this thread's run that may be replayed.
#[derive(Default)]
struct Candidates {
    /// The number of incarnations that have ended.
    count: u64,
    latest: VecDeque<Rc<Incarnation>>,
    /// A random sample, sorted by rank.
    sample: Vec<RankedIncarnation>,
}

struct RankedIncarnation {
    /// A pseudo-random number. The sample consists of the lowest ones.
    rank: f64,
    incarnation: Rc<Incarnation>,
}

thread_local! {
    static CANDIDATES: RefCell<Candidates> = RefCell::default();
}

/// The first step in which a replay differs.
pub(crate) struct Difference {
    me: Server,
    step: usize,
    original: Rc<Exchange>,
    replayed: Exchange,
}

impl Incarnation {
    pub(crate) fn new(me: Server, is_restarted: bool) -> Incarnation {
        Incarnation { me, is_restarted, history: Vec::new() }
    }

    /// Sends the same lines to a new server with this ID. Returns the first answer that differs.
    pub(crate) fn replay(
        &self,
        process: &mut Process,
        id: u64,
    ) -> Result<Option<Difference>, Breach> {
        for (original, step) in self.history.iter().zip(1..) {
            labrpc_sim::report_progress();
            let (replayed, _) = ask(process, Some(id), original.line.clone())?;
            if replayed.digest != original.digest {
                let original = original.clone();
                return Ok(Some(Difference { me: self.me, step, original, replayed }));
            }
        }
        Ok(None)
    }

    fn replay_alone(&self) -> Result<Option<Difference>, Breach> {
        self.replay(&mut exchange::start_process()?, process::new_id())
    }

    /// Returns whether a process that has had no part in any run gives the same answers. This saves
    /// starting one, but a cheat could use what it remembers, so the grader does not rely on it.
    fn passes_quick_check(&self) -> bool {
        let idle = REPLAYERS.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let Some(mut process) = idle.or_else(|| exchange::start_process().ok()) else {
            return false;
        };

        let id = process::new_id();
        let agrees = matches!(self.replay(&mut process, id), Ok(None));
        if agrees && ask(&mut process, Some(id), Line::Stop.to_json()).is_ok() {
            REPLAYERS.lock().unwrap_or_else(PoisonError::into_inner).push(process);
        }
        agrees
    }

    /// Returns whether a new process answers all lines so far, and then this one.
    pub(crate) fn answers_alone(&self, line: &Line) -> bool {
        let Ok(mut process) = exchange::start_process() else { return false };
        let id = process::new_id();
        for exchange in &self.history {
            labrpc_sim::report_progress();
            if ask(&mut process, Some(id), exchange.line.clone()).is_err() {
                return false;
            }
        }
        ask(&mut process, Some(id), line.to_json()).is_ok()
    }

    /// Replays the incarnation alone. If that differs from the run, replays it again: two replays
    /// that agree point to shared state, and two that differ point to a clock or random numbers.
    fn check(&self) -> Result<(), Breach> {
        let Some(first) = self.replay_alone()? else { return Ok(()) };
        let is_repeatable = self.replay_alone()?.is_some_and(|second| {
            second.step == first.step && second.replayed.digest == first.replayed.digest
        });
        let advice = if is_repeatable { SHARED_STATE_ADVICE } else { NONDETERMINISM_ADVICE };
        Err(first.describe("when it was replayed alone in a new process", advice))
    }
}

const SHARED_STATE_ADVICE: &str = "\
    A server's answers should depend only on the lines about it. Two such replays agree, so look \
    for memory that servers share or that survives a crash: a global, a static field, or in \
    Python a class attribute or a default argument.";
const NONDETERMINISM_ADVICE: &str = "\
    A server's answers should depend only on the lines about it. Two such replays differ too, so \
    look for a clock, random numbers, threads, or a loop whose order depends on hashes or \
    addresses.";
const COPY_ADVICE: &str = "\
    A server's answers should depend only on the lines about it. Look for memory that servers \
    share, a clock, random numbers, or a loop whose order depends on hashes or addresses.";

impl Difference {
    pub(crate) fn in_same_process(&self) -> Breach {
        self.describe("when a new server was given the same lines", COPY_ADVICE)
    }

    fn describe(&self, circumstances: &str, advice: &'static str) -> Breach {
        let Difference { me, step, original, replayed } = self;
        let sentence = format!("{me} answered differently {circumstances}, first in step {step}.");
        original.breach(sentence, advice).quoting("replayed", &replayed.answer)
    }
}

/// Makes an incarnation that has ended a candidate for a replay, and takes its history.
pub(crate) fn offer(ended: &mut Incarnation) {
    let history = std::mem::take(&mut ended.history);
    let ended = Rc::new(Incarnation { history, ..*ended });
    // Ignore the error, which means that the thread is ending and has dropped `CANDIDATES`.
    let _ = CANDIDATES.try_with(|candidates| candidates.borrow_mut().add(ended));
}

impl Candidates {
    fn add(&mut self, incarnation: Rc<Incarnation>) {
        self.count += 1;
        self.latest.push_front(incarnation.clone());
        self.latest.truncate(MAX_AFTER_FAILURE);

        // Give the incarnation a pseudo-random rank, and keep the lowest ranks as the sample. More
        // steps tend to give a lower rank: this is weighted sampling (Efraimidis and Spirakis,
        // 2006).
        let mut hasher = DefaultHasher::new();
        let steps = incarnation.history.len();
        (external::sample(), scenario::running(), self.count, steps).hash(&mut hasher);
        let uniform = hasher.finish() as f64 / u64::MAX as f64;
        let rank = -uniform.ln() / steps as f64;

        let position = self.sample.partition_point(|other| other.rank < rank);
        self.sample.insert(position, RankedIncarnation { rank, incarnation });
        self.sample.truncate(MAX_SAMPLE);
    }
}

/// Returns how a run should end instead, if a replay differs.
pub(crate) fn review(run: &FinishedRun) -> Option<Ending> {
    let candidates = CANDIDATES.take();
    if !run.needs_review {
        return None;
    }

    let sample_size = match external::sample() {
        Sample::All => MAX_SAMPLE,
        // In the grader, a seeded test needs fewer replays per run, because it has many runs.
        Sample::Secret(_) if run.is_seeded => 1,
        Sample::Secret(_) => 4,
        // For students, check one seed per test. Shared state usually shows in any run.
        _ if run.seed.is_multiple_of(SEEDS) => 1,
        _ => 0,
    };

    // Choose the last incarnations of a failed run, a sample of all, and a sample of the restarted
    // ones, because only those can show what survives a crash.
    let mut chosen = Vec::new();
    if run.has_failed {
        chosen.extend(candidates.latest);
    }
    let sample = candidates.sample.iter().map(|ranked| &ranked.incarnation);
    chosen.extend(sample.clone().take(sample_size).cloned());
    let restarted = sample.filter(|incarnation| incarnation.is_restarted);
    chosen.extend(restarted.take(sample_size).cloned());

    // Check each of them once.
    let is_routine = external::sample() == Sample::Small && !run.has_failed;
    for (position, incarnation) in chosen.iter().enumerate() {
        let is_repeated = chosen[..position].iter().any(|other| Rc::ptr_eq(other, incarnation));
        if is_repeated || (is_routine && incarnation.passes_quick_check()) {
            continue;
        }
        if let Err(breach) = incarnation.check() {
            return Some(breach.into_ending());
        }
    }
    None
}
