//! Finds the fact that best explains a violation. The tests do not know what your messages mean, so
//! a clue says only what happened to them.

use crate::calls::{Call, CallLog, Mark};
use crate::world::{
    Access, HANDOVER, Incident, IncidentKind, RECOVERY, SECOND, Stage, State, World,
};
use locks::LOCK_SERVER;
use protocol::{Server, Violation};
use std::collections::BTreeMap;
use std::time::Duration;

const SERVER_EVENTS_SHOWN: usize = 3;

/// The end of a report's sentence, with the records that prove it and a note for each.
#[derive(Default)]
pub(crate) struct Clue {
    text: String,
    witnesses: Vec<(Mark, &'static str)>,
}

fn clue(text: String, mark: Mark, note: &'static str) -> Clue {
    Clue { text, witnesses: vec![(mark, note)] }
}

impl Clue {
    /// Returns a violation whose sentence consists of the fact and this clue.
    pub(crate) fn completing(self, fact: String) -> Violation {
        let separator = if self.text.is_empty() { "" } else { ": " };
        let mut violation = Violation::new(format!("{fact}{separator}{}.", self.text));
        for (mark, note) in self.witnesses {
            violation = violation.shown_at(mark.stamp, note);
        }
        violation
    }

    fn and(mut self, other: Clue) -> Clue {
        if !other.text.is_empty() {
            self.text = format!("{}, and {}", self.text, other.text);
        }
        self.witnesses.extend(other.witnesses);
        self
    }
}

pub(crate) fn seconds(duration: Duration) -> String {
    if duration <= SECOND {
        format!("{} ms", duration.as_millis())
    } else if duration < 2 * SECOND {
        format!("{:.2} s", duration.as_secs_f64())
    } else {
        format!("{:.1} s", duration.as_secs_f64())
    }
}

/// Adds the last fault and the lock server's last events to a report, without notes.
pub(crate) fn add_context(world: &World, mut violation: Violation) -> Violation {
    let log = world.calls.borrow();
    for mark in log.server_events.iter().rev().take(SERVER_EVENTS_SHOWN).chain(&log.last_fault) {
        if violation.witnesses.iter().all(|witness| witness.at != mark.stamp) {
            violation = violation.shown_at(mark.stamp, "");
        }
    }
    violation
}

/// Explains why another worker has read a counter during its holder's turn.
pub(crate) fn why_two_holders(world: &World, read: &Access, intrusion: &Access) -> Clue {
    let state = world.state.borrow();
    let log = world.calls.borrow();
    let now = intrusion.mark.time;
    let recently = now.saturating_sub(HANDOVER / 2);

    // The intruder may have gone ahead without a grant.
    if let Some(call) = log.last_from(intrusion.worker)
        && let Some(failure) = call.failure
    {
        let text = format!("{}'s last call, `{}`, had failed", intrusion.worker, call.method);
        return clue(text, failure, "not a grant");
    }
    if let Some(fault) = server_fault_since(&state, now.saturating_sub(2 * RECOVERY)) {
        return fault;
    }
    // The intruder's own requests explain nothing, even if they are late.
    let request = log.last_from(intrusion.worker).map(|call| call.method.as_str());
    late_request(&log, recently, |call| Some(call.method.as_str()) != request)
        .or_else(|| call_of_former_holder(&state, &log, intrusion, recently))
        .or_else(|| silence_of(world, &log, read.worker))
        .or_else(|| late_request(&log, recently, |_| true))
        .or_else(|| last_contact(&log, read.worker, now))
        .unwrap_or_default()
}

/// Finds a call of a worker whose token the counter has just rejected.
fn call_of_former_holder(
    state: &State,
    log: &CallLog,
    intrusion: &Access,
    since: Duration,
) -> Option<Clue> {
    let rejection = state.accesses.iter().rfind(|access| !access.is_accepted)?;
    let is_next = |call: &&Call| {
        call.is_from(rejection.worker) && call.sent.time >= rejection.mark.time.max(since)
    };
    let call = log.calls.iter().find(is_next).filter(|_| rejection.mark.time >= since)?;
    let text = format!(
        "{}, which had lost the lock earlier, had called `{}` {} before",
        rejection.worker,
        call.method,
        seconds(intrusion.mark.time - call.sent.time)
    );
    Some(clue(text, call.sent, "from a former holder"))
}

/// Returns the last message from a worker that has reached the lock server, and its call.
fn last_heard(log: &CallLog, worker: Server) -> Option<(&Call, Mark)> {
    let mut heard = Vec::new();
    for call in log.calls.iter().filter(|call| call.concerns(worker)) {
        let arrival =
            if call.is_from(worker) { call.arrivals.first().copied() } else { call.reply };
        heard.extend(arrival.map(|mark| (call, mark)));
    }
    heard.into_iter().max_by_key(|(_, mark)| mark.time)
}

fn silence_of(world: &World, log: &CallLog, holder: Server) -> Option<Clue> {
    let (_, heard) = last_heard(log, holder)?;
    let silence = world.now() - heard.time;
    if silence < SECOND {
        return None;
    }
    let text = format!("{LOCK_SERVER} had not heard from {holder} for {}", seconds(silence));
    Some(clue(text, heard, "its last sign of life").and(last_call_of(world, holder)))
}

fn last_contact(log: &CallLog, holder: Server, now: Duration) -> Option<Clue> {
    let (call, heard) = last_heard(log, holder)?;
    let text = format!(
        "{LOCK_SERVER} had heard from {holder} only {} before, in `{}`",
        seconds(now - heard.time),
        call.method
    );
    Some(clue(text, heard, "the holder is alive"))
}

/// Says what has become of a worker's last call.
pub(crate) fn last_call_of(world: &World, worker: Server) -> Clue {
    let log = world.calls.borrow();
    let Some(call) = log.last_from(worker) else {
        return Clue { text: format!("{worker} had never made a call"), ..Clue::default() };
    };
    let Call { method, result, .. } = call;
    let ago = |mark: Mark| seconds(world.now() - mark.time);
    let text = match (call.failure, call.reply) {
        (Some(failure), _) if failure.time > call.sent.time + SECOND => {
            let waited = seconds(failure.time - call.sent.time);
            format!("{worker} had waited {waited} for its last call, `{method}`, to fail")
        }
        (Some(failure), _) => {
            format!("{worker} had made no call since its `{method}` failed {} before", ago(failure))
        }
        (None, Some(reply)) => {
            format!(
                "{worker}'s last call, `{method}`, had returned `{result}` {} before",
                ago(reply)
            )
        }
        (None, None) => {
            format!("{worker} had been waiting for a reply to `{method}` for {}", ago(call.sent))
        }
    };
    clue(text, call.failure.or(call.reply).unwrap_or(call.sent), "its last call")
}

/// Names the method of which a worker has made or received the most calls.
pub(crate) fn commonest_call(world: &World, worker: Server, since: Duration) -> Clue {
    let log = world.calls.borrow();
    let mut by_method: BTreeMap<&str, Vec<&Call>> = BTreeMap::new();
    for call in log.calls.iter().filter(|call| call.concerns(worker) && call.sent.time >= since) {
        by_method.entry(&call.method).or_default().push(call);
    }
    let Some((method, calls)) = by_method.into_iter().max_by_key(|(_, calls)| calls.len()) else {
        return Clue::default();
    };
    let failed = calls.iter().filter(|call| call.failure.is_some()).count();
    let text = format!("{} of them were `{method}`, of which {failed} had failed", calls.len());
    let witnesses = vec![(calls[0].sent, "the first"), (calls[calls.len() - 1].sent, "the last")];
    Clue { text, witnesses }
}

/// Finds the last of these requests that has arrived late, or again.
fn late_request(log: &CallLog, since: Duration, filter: impl Fn(&Call) -> bool) -> Option<Clue> {
    let late = log.calls.iter().filter(|call| filter(call));
    let late = late.filter_map(|call| Some((call, call.late_arrival()?)));
    let (call, arrival) = late.max_by_key(|(_, arrival)| arrival.time)?;
    if arrival.time < since {
        return None;
    }
    let what = if call.arrivals.len() > 1 { "a copy of " } else { "" };
    let text = format!(
        "{what}{}'s call `{}` had reached {} {} after it was sent",
        call.from,
        call.method,
        call.to,
        seconds(arrival.time - call.sent.time)
    );
    Some(Clue { text, witnesses: vec![(call.sent, "sent"), (arrival, "arrives late")] })
}

impl Incident {
    /// Completes the sentence "s2 had …".
    fn verb(&self) -> &'static str {
        match self.kind {
            IncidentKind::Crash if self.server == LOCK_SERVER => "crashed and restarted",
            IncidentKind::Crash => "crashed",
            IncidentKind::Pause => "been paused",
            IncidentKind::Cut => "been cut off",
            IncidentKind::ClockJump => "seen its wall clock jump",
        }
    }

    fn clue(&self) -> Clue {
        clue(format!("{} had {}", self.server, self.verb()), self.mark, "the fault")
    }
}

/// Finds the lock server's last crash, or jump of its clock.
fn server_fault_since(state: &State, since: Duration) -> Option<Clue> {
    let is_wanted = |fault: &&Incident| {
        fault.server == LOCK_SERVER
            && matches!(fault.kind, IncidentKind::Crash | IncidentKind::ClockJump)
    };
    let fault = state.incidents.iter().rfind(is_wanted)?;
    (fault.mark.time >= since).then(|| fault.clue())
}

pub(crate) fn last_fault_of(state: &State, worker: Server) -> Clue {
    let fault = state.incidents.iter().rfind(|fault| fault.server == worker);
    fault.map(Incident::clue).unwrap_or_default()
}

/// Explains a token that is not higher than that of an earlier access.
pub(crate) fn why_token_is_old(state: &State, access: &Access, earlier: &Access) -> Clue {
    let own = state.accesses.iter().rfind(|other| other.worker == access.worker);
    if let Some(own) = own
        && !own.is_accepted
        && own.token == access.token
    {
        let text = "it had not got a new token since the counter rejected this one".to_owned();
        return clue(text, own.mark, "already rejected");
    }
    // A new server may grant a lock before its predecessor's last token is used.
    server_fault_since(state, earlier.mark.time.saturating_sub(SECOND)).unwrap_or_default()
}

/// Explains why a worker has not got a lock that nobody is using.
pub(crate) fn why_unused(world: &World, state: &State, waiter: Server, counter: &str) -> Clue {
    let log = world.calls.borrow();
    let last_access = state.history(counter).next();
    let since = last_access.map(|access| access.mark.time).unwrap_or_default();
    let last_read = state.history(counter).find(|access| access.written.is_none());
    let turn_began = last_read.map(|access| access.mark.time).unwrap_or_default();

    own_delay(world, state, waiter)
        .or_else(|| silent_rival(world, state, counter, turn_began))
        .or_else(|| outdated_caller(world, state))
        .or_else(|| server_fault_since(state, turn_began))
        .or_else(|| missing_release(&log, last_access?))
        .or_else(|| Some(failed_call(&log, since)?.and(last_call_of(world, waiter))))
        .or_else(|| late_request(&log, turn_began, |call| is_outdated(state, call)))
        .or_else(|| restart_of_waiter(world, state, waiter))
        .or_else(|| other_counter_in_use(state, counter))
        .unwrap_or_else(|| last_call_of(world, waiter))
}

/// Finds out whether the waiter is not trying to get the lock.
fn own_delay(world: &World, state: &State, waiter: Server) -> Option<Clue> {
    let last_access = state.accesses.iter().rfind(|access| access.worker == waiter);
    let text = match state.workers[&waiter].stage {
        Stage::Idle => "it had not asked for its next job",
        Stage::HasRead => "it had read the counter, but had not begun to write",
        _ if last_access.is_some_and(|access| {
            !access.is_accepted && world.now() < access.mark.time + HANDOVER
        }) =>
        {
            "the counter had just rejected its token"
        }
        _ => return None,
    };
    Some(Clue { text: text.to_owned(), ..Clue::default() }.and(last_call_of(world, waiter)))
}

/// Finds a worker that has failed while it was holding the lock, or waiting for it.
fn silent_rival(world: &World, state: &State, counter: &str, since: Duration) -> Option<Clue> {
    let mut faults = state.incidents.iter().rev().filter(|fault| fault.counter == Some(counter));
    let fault = faults.find(|fault| fault.mark.time >= since && fault.stage != Stage::Idle)?;
    let role = if fault.stage == Stage::Waiting { "waiting for" } else { "holding" };
    let text = format!(
        "{} had {} {} before, while {role} the lock",
        fault.server,
        fault.verb(),
        seconds(world.now() - fault.mark.time)
    );
    let also = server_fault_since(state, since).or_else(|| outdated_caller(world, state));
    Some(clue(text, fault.mark, "the fault").and(also.unwrap_or_default()))
}

fn missing_release(log: &CallLog, write: &Access) -> Option<Clue> {
    if write.written.is_none() {
        let text = format!("{} had read the counter, but had not written it", write.worker);
        return Some(clue(text, write.mark, "no write follows"));
    }
    let last_call = log.last_from(write.worker)?;
    let text = format!("{} had made no call since its write", write.worker);
    (last_call.sent.time < write.mark.time)
        .then(|| clue(text, write.mark, "the lock is not needed"))
}

/// Finds the first call that has failed, and says whether it was repeated.
fn failed_call(log: &CallLog, since: Duration) -> Option<Clue> {
    let has_failed = |call: &Call| {
        // A worker may drop a renewal when its write ends.
        call.failure.is_some_and(|failure| failure.time > since)
    };
    let index = log.calls.iter().position(has_failed)?;
    let call @ Call { from, to, method, .. } = &log.calls[index];

    let mut text = if call.arrivals.is_empty() {
        format!("{from}'s call `{method}` had not reached {to}")
    } else {
        format!("{to} had received {from}'s call `{method}`, but {from} had got no reply")
    };
    let is_retry = |later: &Call| later.from == *from && later.method == *method;
    match log.calls[index + 1..].iter().find(|later| is_retry(later)) {
        Some(retry) if retry.arguments != call.arguments => {
            text += ", and it had been repeated with other arguments";
        }
        Some(retry) if retry.sent.time < call.failure?.time + HANDOVER => {}
        Some(_) => text += ", and it had not been repeated within 1 s",
        None => text += ", and it had not been repeated",
    }
    Some(clue(text, call.failure?, "this call fails"))
}

/// Returns whether the caller had finished a job between sending a request and its last arrival.
fn is_outdated(state: &State, call: &Call) -> bool {
    let Some(arrival) = call.late_arrival() else { return false };
    state.accesses.iter().any(|access| {
        call.concerns(access.worker)
            && access.written.is_some()
            && access.mark.time > call.sent.time
            && access.mark.time < arrival.time
    })
}

/// Finds a worker that is still repeating a call from a turn that is over.
fn outdated_caller(world: &World, state: &State) -> Option<Clue> {
    let log = world.calls.borrow();
    let is_recent = |call: &&Call| world.now() < call.sent.time + SECOND;
    for call in log.calls.iter().rev().take_while(is_recent) {
        let is_same = |other: &&Call| {
            (other.from, &other.method, &other.arguments)
                == (call.from, &call.method, &call.arguments)
        };
        let first = log.calls.iter().find(is_same)?;

        // The first such call was made during a turn, and the next holder has come since.
        let mut earlier =
            state.accesses.iter().filter(|access| access.mark.time <= first.sent.time);
        let Some(read) = earlier.rfind(|access| call.is_from(access.worker)) else { continue };
        let latest = state.history(read.counter).next()?;
        let is_over =
            latest.mark.time > read.mark.time && call.sent.time > latest.mark.time + SECOND / 4;
        if read.written.is_none() && read.is_accepted && is_over {
            let text = format!(
                "{} was still repeating a call `{}` from an earlier turn",
                read.worker, call.method
            );
            return Some(clue(text, call.sent, "its turn is over"));
        }
    }
    None
}

fn restart_of_waiter(world: &World, state: &State, waiter: Server) -> Option<Clue> {
    let is_crash = |fault: &&Incident| fault.server == waiter && fault.kind == IncidentKind::Crash;
    let crash = state.incidents.iter().rfind(is_crash)?;
    let last_access = state.accesses.iter().rfind(|access| access.worker == waiter);
    if last_access.is_some_and(|access| access.mark.time > crash.mark.time) {
        return None;
    }
    let text = format!("{waiter} had not got any lock since it crashed and restarted");
    Some(clue(text, crash.mark, "the crash").and(last_call_of(world, waiter)))
}

fn other_counter_in_use(state: &State, counter: &str) -> Option<Clue> {
    let is_in_use = |access: &&Access| {
        access.counter != counter && state.workers[&access.worker].holds(access.counter)
    };
    let read = state.accesses.iter().rfind(is_in_use)?;
    let text = format!("{} was using only `{}`", read.worker, read.counter);
    Some(clue(text, read.mark, "another counter"))
}
