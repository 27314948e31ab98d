//! Plans: which faults, losses and clients are left out of a run. Shrinking a failing run means
//! searching for such a plan.
//!
//! A plan removes events from the run that the same seed would otherwise produce, without the
//! scenario knowing. A suppressed event still draws as many random numbers as before, so that the
//! rest of the run changes as little as possible. Rejected: replaying a list of faults instead of
//! the scenario's code, because faults depend on which server is the leader; using fewer seeds,
//! which does not shrink a run.
//!
//! Invariants: the default plan changes nothing. Any other plan yields a run that the same test
//! could have produced under better conditions. Healing is never left out.

use crate::clock::Clock;
use crate::link::{Link, MS};
use labrpc::schema::Node;
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::rc::Rc;

/// What is left out of a run. The default leaves out nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Plan {
    /// The numbers of the faults to inject, or `None` for all of them. A fault is a crash, a pause,
    /// a partition, an isolation, or all links that are cut (or degraded) at the same instant.
    /// Faults are numbered from 1 in call order; a call that changes nothing still gets a number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub faults: Option<BTreeSet<u64>>,
    /// The numbers of the losses to inject, or `None` for all of them. A loss is a message that is
    /// randomly lost, duplicated or delayed. Losses are numbered from 1 in chronological order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub losses: Option<BTreeSet<u64>>,
    /// Whether every message gets its link's minimum delay.
    #[serde(skip_serializing_if = "is_false")]
    pub prompt: bool,
    /// The clients that never run.
    #[serde(rename = "rest", skip_serializing_if = "BTreeSet::is_empty")]
    pub idle_clients: BTreeSet<u32>,
    /// Maximum duration of a single wait by the test, in virtual milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait_ms: Option<u64>,
}

fn is_false(value: &bool) -> bool {
    !value
}

impl Plan {
    /// Returns whether the plan leaves the run unchanged.
    pub fn is_default(&self) -> bool {
        *self == Plan::default()
    }
}

/// A fault or a loss that happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// The fault's number.
    pub number: u64,
    /// The time, in virtual nanoseconds since the start of the run.
    pub t_ns: u64,
    /// A short description, such as `crash s2`.
    pub what: String,
}

/// Everything in a run that a plan can remove.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FaultLog {
    /// The faults that happened, in order.
    pub faults: Vec<Fault>,
    /// The losses that happened, in order.
    pub losses: Vec<Loss>,
    /// The clients that ran.
    pub clients: BTreeSet<u32>,
}

/// A message that was randomly lost, duplicated or delayed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The loss's number.
    pub number: u64,
    /// The time, in virtual nanoseconds since the start of the run.
    pub t_ns: u64,
    /// The sender.
    pub from: Node,
    /// The recipient.
    pub to: Node,
    /// What happened to the message, such as `lose a request`.
    pub action: &'static str,
}

impl Loss {
    /// Converts the loss to a [`Fault`].
    pub fn as_fault(&self) -> Fault {
        let description = format!("{} {}→{}", self.action, self.from, self.to);
        Fault { number: self.number, t_ns: self.t_ns, what: description }
    }
}

/// Kinds of calls that count as one fault if they happen at the same instant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Group {
    Cuts,
    Links,
}

/// Numbers the faults and losses of a run, checks each against the plan, and records those that
/// happen.
pub(crate) struct FaultCounter {
    clock: Rc<Clock>,
    plan: Plan,
    fault_count: Cell<u64>,
    loss_count: Cell<u64>,
    /// The group of the last fault, and when it happened.
    last_group: Cell<Option<Group>>,
    last_fault_ns: Cell<u64>,
    log: RefCell<FaultLog>,
    /// Whether all further faults and losses are left out.
    pub(crate) has_ended: Cell<bool>,
}

impl FaultCounter {
    pub(crate) fn new(clock: Rc<Clock>, plan: Plan) -> Self {
        FaultCounter {
            clock,
            plan,
            fault_count: Cell::default(),
            loss_count: Cell::default(),
            last_group: Cell::default(),
            last_fault_ns: Cell::default(),
            log: RefCell::default(),
            has_ended: Cell::default(),
        }
    }

    pub(crate) fn plan(&self) -> &Plan {
        &self.plan
    }

    pub(crate) fn fault_log(&self) -> FaultLog {
        self.log.borrow().clone()
    }

    /// Counts a fault. Returns its number, or `None` if the plan leaves it out.
    pub(crate) fn next_fault(&self, group: Option<Group>) -> Option<u64> {
        let now = self.clock.now();
        let continues_last_fault =
            group.is_some() && group == self.last_group.get() && now == self.last_fault_ns.get();
        if !continues_last_fault {
            self.fault_count.set(self.fault_count.get() + 1);
        }
        self.last_group.set(group);
        self.last_fault_ns.set(now);

        let number = self.fault_count.get();
        let is_included = !self.has_ended.get()
            && self.plan.faults.as_ref().is_none_or(|faults| faults.contains(&number));
        if is_included { Some(number) } else { None }
    }

    /// Records a fault that had an effect, as `verb description`. Further calls with the same
    /// number extend its description.
    pub(crate) fn record_fault(&self, number: u64, verb: &str, description: &str) {
        let faults = &mut self.log.borrow_mut().faults;
        match faults.last_mut() {
            Some(last) if last.number == number => last.what.push_str(&format!(", {description}")),
            _ => faults.push(Fault {
                number,
                t_ns: self.clock.now(),
                what: format!("{verb} {description}"),
            }),
        }
    }

    /// Counts and records a loss. Returns false if the plan skips it.
    pub(crate) fn try_inject_loss(&self, from: Node, to: Node, action: &'static str) -> bool {
        let number = self.loss_count.get() + 1;
        self.loss_count.set(number);
        let is_included = !self.has_ended.get()
            && self.plan.losses.as_ref().is_none_or(|losses| losses.contains(&number));
        if is_included {
            let loss = Loss { number, t_ns: self.clock.now(), from, to, action };
            self.log.borrow_mut().losses.push(loss);
        }
        is_included
    }

    /// Records that a client is starting. Returns false if the plan skips it.
    pub(crate) fn try_start_client(&self, number: u32) -> bool {
        let is_included = !self.plan.idle_clients.contains(&number);
        if is_included {
            self.log.borrow_mut().clients.insert(number);
        }
        is_included
    }
}

/// Briefly describes how a link was degraded, or returns `None` if it was not.
pub(crate) fn describe_degradation(before: &Link, after: &Link) -> Option<String> {
    let mut changes = Vec::new();
    if after.cut && !before.cut {
        changes.push("cut".to_owned());
    }

    if after.lose_requests > before.lose_requests {
        changes.push(format!("loses {} in 1000 requests", after.lose_requests));
    }
    if after.lose_replies > before.lose_replies {
        changes.push(format!("loses {} in 1000 replies", after.lose_replies));
    }
    if after.duplicate_requests > before.duplicate_requests {
        changes.push(format!("duplicates {} in 1000 requests", after.duplicate_requests));
    }

    let (late_per_mille, late_ns) = &after.late_replies;
    let (late_per_mille_before, _) = &before.late_replies;
    if late_per_mille > late_per_mille_before {
        changes.push(format!("delays {late_per_mille} in 1000 replies by {}", format_ms(late_ns)));
    }
    if after.delay_ns.end() > before.delay_ns.end() {
        changes.push(format!("takes {}", format_ms(&after.delay_ns)));
    }
    if let Some(rate) = after.bytes_per_s
        && rate < before.bytes_per_s.unwrap_or(u64::MAX)
    {
        changes.push(format!("carries {rate} bytes/s"));
    }
    if after.failure_ns.end() > before.failure_ns.end() {
        changes.push(format!("reports failures after {}", format_ms(&after.failure_ns)));
    }

    if changes.is_empty() { None } else { Some(changes.join(", ")) }
}

fn format_ms(range_ns: &RangeInclusive<u64>) -> String {
    format!("{}–{} ms", range_ns.start() / MS, range_ns.end() / MS)
}
