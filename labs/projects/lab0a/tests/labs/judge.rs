//! The rules for detectors. They compare each server's opinions with the faults in the trace.

use crate::explain::Calls;
use labrpc::schema::{self, Record, Stamp};
use protocol::{Event, NodeId, Rule, Server, Trace, Violation};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The events with which a test says whether healthy servers can rely on the network.
pub(crate) const UNRELIABLE: &str = "The network is unreliable";
pub(crate) const RELIABLE: &str = "The network is reliable";

pub(crate) const FEW_CALLS: &str = "A server makes at most ten calls per second to each peer.";
pub(crate) const MAX_CALLS_PER_S: u64 = 10;
/// At that pace, a single second may have an extra call at each end.
const MAX_CALLS_IN_ANY_SECOND: usize = MAX_CALLS_PER_S as usize + 2;
const MIN_REPLIES: usize = 5;

pub(crate) fn detection() -> Rule {
    Rule::named("detection", "A peer that has been silent for 2 s is suspected.")
        .check(|trace| check_opinions(trace, Opinion::Suspected))
}

pub(crate) fn accuracy() -> Rule {
    Rule::named("accuracy", "A peer that has been healthy for 1.5 s is trusted.")
        .check(|trace| check_opinions(trace, Opinion::Trusted))
}

pub(crate) fn calls() -> Rule {
    Rule::named("calls", "Every server keeps calling every peer.").check(check_calls)
}

pub(crate) fn few_calls() -> Rule {
    Rule::named("few-calls", FEW_CALLS).check(check_call_rate)
}

pub(crate) fn explanation() -> Rule {
    let description = "Before a server records \"Suspected\", it records another event with the \
                       same `peer`.";
    Rule::named("explanation", description).check(check_explanations)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Opinion {
    Suspected,
    Trusted,
}

impl Opinion {
    fn of(event: &Event) -> Option<Opinion> {
        [Opinion::Suspected, Opinion::Trusted].into_iter().find(|kind| event.name == kind.event())
    }

    fn event(self) -> &'static str {
        match self {
            Opinion::Suspected => "Suspected",
            Opinion::Trusted => "Trusted",
        }
    }

    /// Returns how long a server may take to reach this opinion.
    fn time_limit(self) -> Duration {
        match self {
            Opinion::Suspected => Duration::from_millis(2_000),
            Opinion::Trusted => Duration::from_millis(1_500),
        }
    }
}

/// Reads the field `peer`, which may be a server or its number.
fn peer_of(event: &Event) -> Result<Server, Violation> {
    event.get("peer").or_else(|error| event.get("peer").map(Server).or(Err(error)))
}

/// The faults at one point of a run.
#[derive(Default)]
struct Faults {
    /// The incarnation of each server that has started.
    incarnations: BTreeMap<Server, u32>,
    down: BTreeSet<Server>,
    paused: BTreeSet<Server>,
    cut: BTreeSet<(Server, Server)>,
    is_unreliable: bool,
}

impl Faults {
    /// Returns whether the record changes anything.
    fn update(&mut self, record: &Record) -> bool {
        match &record.event {
            schema::Event::Crash { server_id } => {
                self.paused.remove(server_id);
                self.down.insert(*server_id)
            }
            schema::Event::Pause { server_id } => self.paused.insert(*server_id),
            schema::Event::Resume { server_id } => self.paused.remove(server_id),
            schema::Event::Cut { from, to } => self.cut.insert((*from, *to)),
            schema::Event::Heal { from, to } => self.cut.remove(&(*from, *to)),
            schema::Event::Logged { name, .. } if record.at.node == NodeId::Run => {
                self.is_unreliable = name == UNRELIABLE || (self.is_unreliable && name != RELIABLE);
                true
            }
            _ => {
                let Some(server) = record.server() else { return false };
                let is_new = self.incarnations.insert(server, record.at.inc) != Some(record.at.inc);
                if is_new {
                    self.down.remove(&server);
                }
                is_new
            }
        }
    }

    fn is_running(&self, server: Server) -> bool {
        self.incarnations.contains_key(&server)
            && !self.down.contains(&server)
            && !self.paused.contains(&server)
    }

    /// Returns the opinion that an observer must reach if nothing changes.
    fn required(&self, observer: Server, peer: Server) -> Option<Opinion> {
        if !self.is_running(observer) {
            None
        } else if !self.is_running(peer) || self.cut.contains(&(peer, observer)) {
            Some(Opinion::Suspected)
        } else if self.is_unreliable || self.cut.contains(&(observer, peer)) {
            None
        } else {
            Some(Opinion::Trusted)
        }
    }

    fn describe(&self, observer: Server, peer: Server) -> &'static str {
        if self.down.contains(&peer) {
            "down"
        } else if self.paused.contains(&peer) {
            "paused"
        } else if self.cut.contains(&(peer, observer)) {
            "cut off"
        } else {
            "healthy"
        }
    }
}

/// What one server thinks of another, and has to.
struct View {
    observer: Server,
    peer: Server,
    opinion: Opinion,
    /// The event that last changed the opinion, and its time.
    changed: Option<(Stamp, Duration)>,
    /// The record since which the checked opinion has been required, and its time.
    required_since: Option<(Stamp, Duration)>,
}

/// Checks that every server reaches the `wanted` opinion in time, and keeps it.
fn check_opinions(trace: &Trace<'_>, wanted: Opinion) -> Result<usize, Violation> {
    let mut views = Vec::new();
    for &observer in trace.servers {
        for &peer in trace.servers.iter().filter(|peer| **peer != observer) {
            let opinion = Opinion::Trusted;
            views.push(View { observer, peer, opinion, changed: None, required_since: None });
        }
    }
    let mut faults = Faults::default();
    let mut events = trace.events.iter().filter(|event| Opinion::of(event).is_some()).peekable();
    let mut checked = 0;
    // No view can be wrong until this time, unless something changes.
    let mut next_check = Duration::MAX;

    for record in trace.records {
        let now = Duration::from_nanos(record.t_ns);

        // Check the views whose time limit has passed.
        if now > next_check {
            next_check = Duration::MAX;
            for view in &views {
                let Some((_, since)) = view.required_since else { continue };
                let deadline = since + wanted.time_limit();
                if now <= deadline {
                    next_check = next_check.min(deadline);
                } else if view.opinion == wanted {
                    checked += 1;
                } else {
                    return Err(wrong_opinion(trace, view, wanted, &faults, record));
                }
            }
        }

        // A fault or its end changes what is required.
        if faults.update(record) {
            for view in &mut views {
                if faults.down.contains(&view.observer) {
                    view.opinion = Opinion::Trusted;
                    view.changed = None;
                }
                let is_required = faults.required(view.observer, view.peer) == Some(wanted);
                let since = view.required_since.unwrap_or((record.at, now));
                view.required_since = is_required.then_some(since);
            }
            next_check = next_check.min(now + wanted.time_limit());
        }

        // An opinion that is due must not change.
        let Some(event) = events.next_if(|event| event.stamp() == record.at) else { continue };
        let peer = peer_of(event)?;
        let is_affected =
            |view: &&mut View| event.node == view.observer.into() && view.peer == peer;
        if let Some(view) = views.iter_mut().find(is_affected)
            && let Some(opinion) = Opinion::of(event).filter(|opinion| *opinion != view.opinion)
        {
            view.opinion = opinion;
            view.changed = Some((record.at, now));
            let is_due = view.required_since.is_some_and(|(_, at)| now > at + wanted.time_limit());
            if is_due && opinion != wanted {
                return Err(wrong_opinion(trace, view, wanted, &faults, record));
            }
        }
    }
    Ok(checked)
}

/// Describes a view that is wrong at the time of the record `last`.
fn wrong_opinion(
    trace: &Trace<'_>,
    view: &View,
    wanted: Opinion,
    faults: &Faults,
    last: &Record,
) -> Violation {
    let View { observer, peer, changed, .. } = *view;
    let (cause, since) = view.required_since.expect("only a required opinion can be wrong");
    let state = faults.describe(observer, peer);
    let start = format!("{peer} counts as {state} from here on");
    let now = Duration::from_nanos(last.t_ns);
    let calls = Calls::until(trace, observer, peer, last);

    if changed.is_some_and(|(change, _)| change == last.at) {
        let (verb, mut violation) = match wanted {
            Opinion::Trusted => ("suspected", calls.why_suspected()),
            Opinion::Suspected => ("trusted", calls.why_trusted(now)),
        };
        violation.message = format!(
            "{observer} {verb} {peer}, which had been {state} for {:.1} s, {}.",
            (now - since).as_secs_f64(),
            violation.message
        );
        return violation.shown_at(cause, start).shown_at(last.at, format!("{peer} is {state}"));
    }

    // Looking the event up makes the report point out a misspelled one.
    let name = wanted.event();
    let stem = name[..4].to_lowercase();
    if trace.events.iter().any(|event| event.name.to_lowercase().contains(&stem)) {
        trace.named(name).next();
    }
    let limit = wanted.time_limit();
    let mut violation = calls.why_unchanged(since, since + limit).shown_at(cause, start);
    let seconds = limit.as_secs_f64();
    violation.message = format!(
        "{peer} had been {state} for {seconds} s, but {observer} had not recorded \"{name}\" for \
         it: {}.",
        violation.message
    );
    if let Some((change, _)) = changed {
        violation = violation.shown_at(change, format!("{observer}'s last opinion of {peer}"));
    }
    violation.shown_at(last.at, format!("more than {seconds} s later"))
}

fn check_calls(trace: &Trace<'_>) -> Result<usize, Violation> {
    let mut replies: BTreeMap<(NodeId, NodeId), usize> = BTreeMap::new();
    for record in trace.records {
        if let schema::Event::RpcRecv { from, is_reply: true, .. } = record.event {
            *replies.entry((record.at.node, from)).or_default() += 1;
        }
    }
    if !trace.is_complete {
        return Ok(replies.len());
    }

    for &observer in trace.servers {
        for &peer in trace.servers.iter().filter(|peer| **peer != observer) {
            let count = replies.get(&(observer.into(), peer.into())).copied().unwrap_or(0);
            let last = trace.records.iter().rfind(|record| record.server() == Some(observer));
            if count < MIN_REPLIES
                && let Some(last) = last
            {
                let message = format!(
                    "In 10 s without faults, {peer} replied to {count} of {observer}'s calls. At \
                     least {MIN_REPLIES} are required."
                );
                let note = format!("the last event of {observer}");
                return Err(Violation::new(message).shown_at(last.at, note));
            }
        }
    }
    Ok(replies.len())
}

fn check_call_rate(trace: &Trace<'_>) -> Result<usize, Violation> {
    // The calls of the last second, for each incarnation of a server and each peer.
    let mut windows: BTreeMap<_, VecDeque<&Record>> = BTreeMap::new();
    for record in trace.records {
        let schema::Event::RpcSend { to, method, is_reply: false, .. } = &record.event else {
            continue;
        };
        if protocol::is_cancellation(method) {
            continue;
        }

        let calls = windows.entry((record.at.node, record.at.inc, to)).or_default();
        calls.retain(|call| Duration::from_nanos(record.t_ns - call.t_ns) < Duration::from_secs(1));
        calls.push_back(record);
        if calls.len() > MAX_CALLS_IN_ANY_SECOND {
            let message =
                format!("{} called {to} {} times within 1 s.", record.at.node, calls.len());
            let violation = Violation::new(message).shown_at(calls[0].at, "the first call");
            return Err(violation.shown_at(record.at, "the last call"));
        }
    }
    Ok(windows.len())
}

fn check_explanations(trace: &Trace<'_>) -> Result<usize, Violation> {
    // A server that resumes may suspect its peers at once, and its pause explains that.
    let mut resumed = BTreeSet::new();
    for record in trace.records {
        if let schema::Event::Resume { server_id } = record.event {
            resumed.insert(NodeId::from(server_id));
        }
    }

    let mut explained = BTreeSet::new();
    let mut suspicions = 0;
    for event in &trace.events {
        match Opinion::of(event) {
            None => {
                if let Ok(peer) = peer_of(event) {
                    explained.insert((event.node, peer));
                }
            }
            Some(Opinion::Trusted) => {}
            Some(Opinion::Suspected) => {
                let peer = peer_of(event)?;
                if !explained.contains(&(event.node, peer)) && !resumed.contains(&event.node) {
                    let message = format!(
                        "{} suspected {peer}, but none of its earlier events has the field \
                         peer={peer}.",
                        event.node
                    );
                    return Err(Violation::new(message).shown_by(event, "why?"));
                }
                suspicions += 1;
            }
        }
    }
    if suspicions == 0 && trace.is_complete {
        return Err(Violation::new("A peer was silent, but no server recorded \"Suspected\"."));
    }
    Ok(suspicions)
}
