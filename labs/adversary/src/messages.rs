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

/// When a held message arrives.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Release {
    pub(crate) event: EventType,
    /// Whether the event must happen at the caller, or else at the node that was called.
    pub(crate) at_caller: bool,
    /// The message waits for up to so many events.
    pub(crate) max_count: u64,
}

/// What happens to some messages.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    pub(crate) fault: MessageFault,
    pub(crate) is_reply: bool,
    /// The only method that the rule applies to, if any.
    pub(crate) method: Option<MessageType>,
    pub(crate) percent: u64,
    /// If this is `None`, each message gets its own.
    pub(crate) release: Option<Release>,
}

/// The calls that a rule applies to.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Scope {
    pub(crate) caller: Option<Node>,
    pub(crate) callee: Option<Node>,
}

#[derive(Default)]
pub(crate) struct Messages {
    rules: RefCell<Vec<Rc<(Rule, Scope)>>>,
    /// How many of 100 replies to held requests are held too.
    pub(crate) held_twice_percent: Cell<u64>,
    /// The methods that have been called so far, and how often.
    pub(crate) methods: RefCell<Vec<(MessageType, u64)>>,
    /// The number of requests that each node has sent.
    pub(crate) requests: RefCell<SortedMap<Node, u64>>,
}

impl Messages {
    /// Applies a rule until the result is [removed](Messages::remove).
    pub(crate) fn add(&self, rule: Rule, scope: Scope) -> Rc<(Rule, Scope)> {
        let entry = Rc::new((rule, scope));
        self.rules.borrow_mut().push(entry.clone());
        entry
    }

    pub(crate) fn remove(&self, entry: &Rc<(Rule, Scope)>) {
        self.rules.borrow_mut().retain(|other| !Rc::ptr_eq(other, entry));
    }

    pub(crate) fn clear(&self) {
        self.rules.take();
        self.held_twice_percent.take();
    }

    fn count(&self, caller: Node, method: MessageType) {
        *self.requests.borrow_mut().get_or_default(caller) += 1;
        let mut methods = self.methods.borrow_mut();
        match methods.iter_mut().find(|(known_method, _)| *known_method == method) {
            Some((_, count)) => *count += 1,
            None => methods.push((method, 1)),
        }
    }
}

impl Adversary {
    pub(crate) fn intercept(&self, message: &Message) -> Option<Handling> {
        let Message { from, to, kind, answers_held } = *message;
        let (caller, callee) = if kind.is_reply { (to, from) } else { (from, to) };
        let method = MessageType { is_reply: false, ..kind };
        if !kind.is_reply {
            self.messages.count(caller, method);
        }
        let latch = |Release { event, at_caller, max_count }| {
            let latch = Latch::default();
            let at = Location::Node(if at_caller { caller } else { callee });
            self.events.release_at(
                Trigger { event, at, count: self.dice.draw(1..=max_count) },
                latch.clone(),
            );
            latch
        };
        // Such a reply is recent, but is about an old request.
        if answers_held && self.dice.percent(self.messages.held_twice_percent.get()) {
            let release = Release { event: self.draw_milestone(), at_caller: true, max_count: 3 };
            return Some(Handling::Hold(latch(release)));
        }
        let rules = self.messages.rules.borrow();
        let (rule, _) = &**rules.iter().find(|entry| {
            let (rule, scope) = &***entry;
            rule.is_reply == kind.is_reply
                && scope.caller.is_none_or(|required| required == caller)
                && scope.callee.is_none_or(|required| required == callee)
                && rule.method.is_none_or(|required| required == method)
                && self.dice.percent(rule.percent)
        })?;
        let pick_release = || rule.release.unwrap_or_else(|| self.draw_release());
        Some(match rule.fault {
            MessageFault::Lose => Handling::Lose,
            MessageFault::Hold => Handling::Hold(latch(pick_release())),
            MessageFault::Repeat => Handling::Repeat(latch(pick_release())),
        })
    }

    pub(crate) fn draw_release(&self) -> Release {
        match self.target.election.filter(|_| self.dice.percent(40)) {
            Some(election) => {
                Release { event: election.into(), at_caller: self.dice.percent(85), max_count: 1 }
            }
            None => Release {
                event: self.draw_event(),
                at_caller: self.dice.percent(50),
                max_count: self.dice.pick(&[1, 2, 4]),
            },
        }
    }

    pub(crate) fn draw_rule(&self) -> Rule {
        let dice = &self.dice;
        let methods = self.messages.methods.borrow();
        let repeat = if self.target.repeats { MessageFault::Repeat } else { MessageFault::Hold };
        let hold = MessageFault::Hold;
        let fault = dice.pick(&[MessageFault::Lose, hold, hold, hold, repeat, repeat]);
        Rule {
            fault,
            is_reply: fault != MessageFault::Repeat && dice.percent(50),
            method: (!methods.is_empty() && dice.percent(35)).then(|| dice.pick(&methods).0),
            percent: dice.pick(&[25, 60, 100]),
            release: dice.percent(50).then(|| self.draw_release()),
        }
    }

    /// Interferes with some methods everywhere. A rare method is hit more often, so that each gets
    /// its share of trouble.
    pub(crate) fn disturb_methods(&self) {
        let methods = self.messages.methods.borrow().clone();
        let total: u64 = methods.iter().map(|(_, count)| count).sum();
        for (method, count) in methods.into_iter().filter(|_| self.dice.percent(50)) {
            let rule = self.draw_rule();
            let share = if 5 * count > total { 15 } else { 40 };
            let percent = if rule.fault == MessageFault::Repeat { 2 * share } else { share };
            self.messages.add(
                Rule { method: Some(method), percent, release: None, ..rule },
                Scope::default(),
            );
        }
        self.messages.held_twice_percent.set(self.dice.pick(&[0, 70, 100, 100]));
    }
}
