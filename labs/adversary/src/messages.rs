//! Faults of single messages: they are lost, held back until an event, or repeated at an event.

use crate::Adversary;
use crate::events::{EventType, Location, Trigger};
use labrpc::schema::Node;
use labrpc_sim::{Handling, Latch, Message, MessageType};
use raftlab_types::sorted::SortedMap;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageFault {
    Lose,
    Hold,
    Repeat,
}

/// One of the two nodes of a call.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Side {
    Caller,
    Callee,
}

/// When a held or repeated message arrives.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Release {
    pub(crate) event: EventType,
    /// Where the event must happen.
    pub(crate) at: Side,
    /// The maximum number of such events that the message waits for.
    pub(crate) max_count: u64,
}

/// What happens to some messages.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    pub(crate) fault: MessageFault,
    /// Whether the rule applies to replies instead of requests.
    pub(crate) is_reply: bool,
    /// The only method that the rule applies to, if any.
    pub(crate) method: Option<MessageType>,
    /// The percentage of matching messages that are affected.
    pub(crate) percent: u64,
    /// If this is `None`, a release is drawn for each message.
    pub(crate) release: Option<Release>,
}

/// The calls that a rule applies to.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Scope {
    pub(crate) caller: Option<Node>,
    pub(crate) callee: Option<Node>,
}

/// A rule that is in force.
pub(crate) struct ActiveRule {
    rule: Rule,
    scope: Scope,
}

/// The call that a request or reply belongs to.
#[derive(Clone, Copy)]
struct Call {
    caller: Node,
    callee: Node,
    /// The type of the call's request.
    method: MessageType,
}

impl ActiveRule {
    fn applies_to(&self, call: Call) -> bool {
        self.scope.caller.is_none_or(|caller| caller == call.caller)
            && self.scope.callee.is_none_or(|callee| callee == call.callee)
            && self.rule.method.is_none_or(|method| method == call.method)
    }
}

/// The rules in force, and counts of the requests so far.
#[derive(Default)]
pub(crate) struct Messages {
    rules: RefCell<Vec<Rc<ActiveRule>>>,
    /// The percentage of replies to held requests that are held too.
    pub(crate) held_twice_percent: Cell<u64>,
    /// The methods that have been called so far, and how often.
    pub(crate) methods: RefCell<Vec<(MessageType, u64)>>,
    /// The number of requests that each node has sent.
    pub(crate) requests: RefCell<SortedMap<Node, u64>>,
}

impl Messages {
    /// Applies a rule until the result is [removed](Messages::remove).
    pub(crate) fn add(&self, rule: Rule, scope: Scope) -> Rc<ActiveRule> {
        let entry = Rc::new(ActiveRule { rule, scope });
        self.rules.borrow_mut().push(entry.clone());
        entry
    }

    pub(crate) fn remove(&self, entry: &Rc<ActiveRule>) {
        self.rules.borrow_mut().retain(|other| !Rc::ptr_eq(other, entry));
    }

    pub(crate) fn clear(&self) {
        self.rules.borrow_mut().clear();
        self.held_twice_percent.set(0);
    }

    fn count_request(&self, caller: Node, method: MessageType) {
        *self.requests.borrow_mut().get_or_default(caller) += 1;
        let mut methods = self.methods.borrow_mut();
        match methods.iter_mut().find(|(known_method, _)| *known_method == method) {
            Some((_, count)) => *count += 1,
            None => methods.push((method, 1)),
        }
    }
}

impl Adversary {
    /// Decides what happens to a message. Returns `None` if the network should handle it as usual.
    pub(crate) fn intercept(&self, message: &Message) -> Option<Handling> {
        let Message { from, to, kind, answers_held } = *message;
        let (caller, callee) = if kind.is_reply { (to, from) } else { (from, to) };
        let call = Call { caller, callee, method: MessageType { is_reply: false, ..kind } };
        if !kind.is_reply {
            self.messages.count_request(caller, call.method);
        }

        // Also hold some replies to held requests. Such a reply is recent, but is about an old
        // request.
        if answers_held && self.dice.percent(self.messages.held_twice_percent.get()) {
            let release = Release { event: self.draw_milestone(), at: Side::Caller, max_count: 3 };
            return Some(Handling::Hold(self.latch_until(Some(release), call)));
        }

        // Give each matching rule its chance. The first one that hits decides.
        for entry in self.messages.rules.borrow().iter() {
            let rule = &entry.rule;
            let is_match = rule.is_reply == kind.is_reply && entry.applies_to(call);
            if is_match && self.dice.percent(rule.percent) {
                return Some(match rule.fault {
                    MessageFault::Lose => Handling::Lose,
                    MessageFault::Hold => Handling::Hold(self.latch_until(rule.release, call)),
                    MessageFault::Repeat => Handling::Repeat(self.latch_until(rule.release, call)),
                });
            }
        }
        None
    }

    /// Returns a latch that opens at this release, or at a random one if there is none.
    fn latch_until(&self, release: Option<Release>, call: Call) -> Latch {
        let Release { event, at, max_count } = release.unwrap_or_else(|| self.draw_release());
        let node = match at {
            Side::Caller => call.caller,
            Side::Callee => call.callee,
        };
        let count = self.dice.draw(1..=max_count);

        let latch = Latch::default();
        self.events.release_at(Trigger { event, at: Location::Node(node), count }, latch.clone());
        latch
    }

    /// Draws the caller in `caller_percent` of 100 cases, and otherwise the callee.
    pub(crate) fn draw_side(&self, caller_percent: u64) -> Side {
        if self.dice.percent(caller_percent) { Side::Caller } else { Side::Callee }
    }

    /// Draws a release. Many wait for an election, which makes the message outdated.
    pub(crate) fn draw_release(&self) -> Release {
        if let Some(election) = self.target.election
            && self.dice.percent(40)
        {
            return Release { event: election.into(), at: self.draw_side(85), max_count: 1 };
        }
        Release {
            event: self.draw_event(),
            at: self.draw_side(50),
            max_count: self.dice.pick(&[1, 2, 4]),
        }
    }

    /// Draws a rule. Values are listed several times to make them more likely.
    pub(crate) fn draw_rule(&self) -> Rule {
        use MessageFault::{Hold, Lose, Repeat};
        let dice = &self.dice;

        // Only requests are repeated, and only if the target allows it.
        let repeat = if self.target.repeats { Repeat } else { Hold };
        let fault = dice.pick(&[Lose, Hold, Hold, Hold, repeat, repeat]);
        let is_reply = fault != Repeat && dice.percent(50);

        // Restrict some rules to one of the methods that have been called.
        let methods = self.messages.methods.borrow();
        let mut method = None;
        if !methods.is_empty() && dice.percent(35) {
            let (chosen_method, _) = dice.pick(&methods);
            method = Some(chosen_method);
        }

        let percent = dice.pick(&[25, 60, 100]);
        let release = if dice.percent(50) { Some(self.draw_release()) } else { None };
        Rule { fault, is_reply, method, percent, release }
    }

    /// Adds a rule on all links for about half of the methods.
    pub(crate) fn disturb_methods(&self) {
        let methods = self.messages.methods.borrow().clone();
        let total: u64 = methods.iter().map(|(_, count)| count).sum();
        for (method, count) in methods {
            if !self.dice.percent(50) {
                continue;
            }
            let rule = self.draw_rule();

            // Hit a larger share of a rare method's messages, so that it is affected at all. A
            // method is frequent if it makes up more than a fifth of the calls.
            let is_frequent = 5 * count > total;
            let base_percent = if is_frequent { 15 } else { 40 };
            // Double that for duplicates, since the original message still arrives.
            let percent =
                if rule.fault == MessageFault::Repeat { 2 * base_percent } else { base_percent };
            self.messages.add(
                Rule { method: Some(method), percent, release: None, ..rule },
                Scope::default(),
            );
        }
        self.messages.held_twice_percent.set(self.dice.pick(&[0, 70, 100, 100]));
    }
}
