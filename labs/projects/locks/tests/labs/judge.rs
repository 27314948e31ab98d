//! The requirements of the handout. Each check ends the run if its requirement is violated.

use crate::explain::{self, seconds};
use crate::world::{Access, Level, Stage, State, TICK, World};
use locks::LOCK_SERVER;
use locks::counter::Request;
use protocol::{NodeId, Server, Violation};
use protocol_sim::Message;
use std::time::Duration;
use tracing::warn;

/// How often a worker may get a lock while another one keeps waiting for it.
const MAX_OVERTAKES: usize = 2;

/// A requirement's name and its sentence.
#[derive(Clone, Copy)]
pub(crate) struct Requirement(&'static str, &'static str);

const USAGE: Requirement =
    Requirement("usage", "For each job, a worker reads the counter, and writes its value plus 1.");
const ROUTES: Requirement = Requirement("routes", "Workers call only the lock server.");
const EXCLUSION: Requirement = Requirement(
    "exclusion",
    "A holder keeps its lock until its write has ended, unless a fault lasts longer than 1 s.",
);
const INTEGRITY: Requirement = Requirement("integrity", "No update of a counter is ever lost.");
const TOKENS: Requirement =
    Requirement("tokens", "Each new holder of a lock has a higher token than the earlier ones.");
const PROGRESS: Requirement = Requirement(
    "progress",
    "While a worker waits, its counter is unused for at most 1 s, or 5 s for each serious fault.",
);
const FAIRNESS: Requirement = Requirement(
    "fairness",
    "Once a worker has waited as long as `progress` allows, no other gets the lock more than twice.",
);
pub(crate) const FEW_CALLS: Requirement =
    Requirement("few-calls", "A worker and the lock server exchange at most 50 calls in any 2 s.");

impl World {
    pub(crate) fn fail(&self, Requirement(name, description): Requirement, violation: Violation) {
        self.cluster.fail(name, description, explain::add_context(self, violation));
    }

    /// Returns the calling worker, unless it misuses its jobs or counters.
    pub(crate) fn check_request(&self, node: NodeId, request: &Request) -> Option<Server> {
        let Some(mistake) = find_misuse(&self.state.borrow(), node, request) else {
            return node.server();
        };
        warn!(?request, "Invalid request");
        let violation = Violation::new(format!("{node} {mistake}."));
        self.fail(USAGE, violation.shown_at(self.last_mark().stamp, "not allowed now"));
        None
    }

    /// Otherwise, a worker could be the real lock server, and escape the faults of s1.
    pub(crate) fn check_route(&self, Message { from, to, .. }: &Message) {
        if ![*from, *to].contains(&LOCK_SERVER.into()) {
            let violation = Violation::new(format!("{from} called {to}, and both are workers."));
            self.fail(ROUTES, violation.shown_at(self.last_mark().stamp, "this call"));
        }
    }

    /// Checks an access that has been recorded, but has not taken effect yet.
    pub(crate) fn check_access(&self, access: &Access) {
        let state = self.state.borrow();
        if !access.is_accepted {
            self.check_rejection(&state, access);
        } else if let Some(value) = access.written {
            self.check_value(&state, access, value);
        } else {
            self.check_exclusion(&state, access);
            self.check_token(&state, access);
            self.check_fairness(&state, access);
        }
    }

    /// Returns whether no fault can have cost this worker its lock.
    fn is_protected(&self, state: &State, worker: Server) -> bool {
        let read = state.accesses.iter().rfind(|access| access.worker == worker);
        let worker = &state.workers[&worker];
        let since = match read {
            Some(read) if matches!(worker.stage, Stage::HasRead | Stage::Writing) => read.mark.time,
            _ => self.now(),
        };
        since > worker.excused_until
    }

    fn check_exclusion(&self, state: &State, intrusion: &Access) {
        let Access { worker: intruder, counter, .. } = *intrusion;
        for (&holder, worker) in &state.workers {
            if holder != intruder
                && worker.holds(counter)
                && self.is_protected(state, holder)
                && let Some(read) = state.history(counter).find(|read| read.worker == holder)
            {
                let held_for = seconds(intrusion.mark.time - read.mark.time);
                let fact = format!(
                    "{intruder} read `{counter}` while {holder} had held it for {held_for}"
                );
                let violation = explain::why_two_holders(self, read, intrusion)
                    .completing(fact)
                    .shown_at(read.mark.stamp, format!("{holder} holds the lock from here on"))
                    .shown_at(intrusion.mark.stamp, "a second holder");
                self.fail(EXCLUSION, violation);
            }
        }
    }

    fn check_value(&self, state: &State, write: &Access, value: u64) {
        let Access { worker, counter, token, .. } = *write;
        let current = state.counters[counter].value;
        if Some(value) == current.checked_add(1) {
            return;
        }

        let mut since_read = state.history(counter).take_while(|other| other.worker != worker);
        let Some(lost) = since_read.find(|other| other.written.is_some()) else {
            let message = format!("{worker} changed `{counter}` from {current} to {value}.");
            let violation = Violation::new(message);
            return self.fail(USAGE, violation.shown_at(write.mark.stamp, "not the value plus 1"));
        };
        let fact = format!(
            "{worker} overwrote {}'s update of `{counter}`, because its token {token} was not lower \
             than {0}'s token {}",
            lost.worker, lost.token
        );
        let mut violation = explain::last_fault_of(state, worker).completing(fact);
        if let Some(read) = state.history(counter).find(|read| read.worker == worker) {
            violation = violation.shown_at(read.mark.stamp, "the value that it adds 1 to");
        }
        let violation = violation
            .shown_at(lost.mark.stamp, "this update is lost")
            .shown_at(write.mark.stamp, "should have been rejected");
        self.fail(INTEGRITY, violation);
    }

    fn check_token(&self, state: &State, read: &Access) {
        if self.level >= Level::Fencing
            && let Some(earlier) = state.history(read.counter).next()
            && earlier.worker != read.worker
            && earlier.token == read.token
        {
            self.fail_token(state, read, earlier);
        }
    }

    fn check_rejection(&self, state: &State, access: &Access) {
        if self.is_protected(state, access.worker)
            && let Some(earlier) = state.history(access.counter).next()
        {
            self.fail_token(state, access, earlier);
        }
    }

    fn fail_token(&self, state: &State, access: &Access, earlier: &Access) {
        let Access { worker, counter, token, .. } = *access;
        let verb = if access.written.is_some() { "wrote" } else { "read" };
        let fact = format!(
            "{worker} {verb} `{counter}` with token {token}, although {} had already used token {}",
            earlier.worker, earlier.token
        );
        let violation = explain::why_token_is_old(state, access, earlier)
            .completing(fact)
            .shown_at(earlier.mark.stamp, "the highest token so far")
            .shown_at(access.mark.stamp, "needs a higher token");
        self.fail(TOKENS, violation);
    }

    /// Returns since when a worker has been waiting without any fault, if it is waiting now.
    fn waiting_since(&self, state: &State, server: Server) -> Option<Duration> {
        let worker = &state.workers[&server];
        let is_waiting = !worker.jobs.is_empty()
            && worker.stage != Stage::Writing
            && !self.is_silent(state, server)
            && state.disturbances == 0;
        is_waiting.then_some(worker.waits_since.max(state.calm_since))
    }

    fn check_fairness(&self, state: &State, read: &Access) {
        let Access { worker: winner, counter, .. } = *read;
        for (&waiter, worker) in &state.workers {
            let is_rival = waiter != winner && worker.counter() == Some(counter);
            let Some(since) = self.waiting_since(state, waiter) else { continue };
            if self.level < Level::Leases || !is_rival {
                continue;
            }

            // A waiter gets some time to make itself known.
            let start = since + self.time_limit.get();
            let turns: Vec<&Access> = state
                .history(counter)
                .take_while(|access| access.mark.time > start)
                .filter(|access| access.worker == winner && access.written.is_some())
                .collect();
            // The earliest of these writes may have begun before that.
            if turns.len() > MAX_OVERTAKES {
                let fact = format!(
                    "{waiter} had been waiting for `{counter}` for {}, while {winner} got the lock \
                     again and again",
                    seconds(self.now() - since)
                );
                let mut violation = explain::last_call_of(self, waiter).completing(fact);
                for turn in turns.into_iter().chain([read]) {
                    violation = violation.shown_at(turn.mark.stamp, format!("{winner}'s turn"));
                }
                self.fail(FAIRNESS, violation);
            }
        }
    }

    /// Runs at every tick.
    pub(crate) fn check_time_limits(&self) {
        self.extend_time_limits();
        let state = self.state.borrow();
        for (&waiter, worker) in &state.workers {
            let Some(counter) = worker.counter() else { continue };
            let Some(since) = self.waiting_since(&state, waiter) else { continue };
            let since = since.max(state.used_at.get(counter).copied().unwrap_or_default());
            if self.now() > since + self.time_limit.get() {
                let fact = format!(
                    "{waiter} had been waiting for {} while no running worker was using `{counter}`",
                    seconds(self.now() - since)
                );
                let clue = explain::why_unused(self, &state, waiter, counter);
                return self.fail(PROGRESS, clue.completing(fact));
            }
        }
    }

    /// Moves the start of each time limit that is not running yet to the next tick.
    fn extend_time_limits(&self) {
        let next_tick = self.now() + TICK;
        for server in self.workers() {
            let is_silent = self.is_silent(&self.state.borrow(), server);
            let state = &mut *self.state.borrow_mut();
            let worker = state.workers.entry(server).or_default();
            if is_silent {
                worker.waits_since = next_tick;
            } else if worker.stage == Stage::Writing && !worker.is_superseded {
                state.used_at.insert(worker.jobs[0].counter, next_tick);
            }
        }
    }
}

/// Returns what is wrong with a request, to complete the sentence "s2 …".
fn find_misuse(state: &State, node: NodeId, request: &Request) -> Option<&'static str> {
    let Some(worker) = node.server().and_then(|server| state.workers.get(&server)) else {
        return Some("asked for a job or used a counter, but it is not a worker");
    };
    let last_access = state.accesses.iter().rfind(|access| node == access.worker.into());
    let was_rejected = last_access.is_some_and(|access| !access.is_accepted);

    match (request, worker.stage) {
        (_, Stage::Writing) => Some("went on before its write had ended, which it cannot cancel"),
        (Request::NextJob, Stage::Waiting) if was_rejected => {
            Some("asked for the next job, although the counter had rejected its token for this one")
        }
        (Request::NextJob, Stage::HasRead) => Some("asked for the next job without a write"),
        (Request::NextJob, _) => None,
        (Request::Read { counter, .. } | Request::Write { counter, .. }, stage)
            if stage == Stage::Idle || worker.counter() != Some(counter) =>
        {
            Some("used a counter again, although it had accepted the write of that job")
        }
        (Request::Write { .. }, Stage::Waiting) if was_rejected => {
            Some("wrote without reading the counter again after it had rejected a token")
        }
        (Request::Write { .. }, Stage::Waiting) => Some("wrote without reading the counter first"),
        (Request::Read { .. } | Request::Write { .. }, _) => None,
    }
}
