//! Faults of single messages: they are lost, held back until an event, or repeated at an event.

use crate::Adversary;
use crate::events::{EventType, Trigger};
use labrpc::schema::Node;
use labrpc_sim::{Handling, Latch, Message, MessageType};
use raftlab_types::sorted::SortedMap;
use std::cell::RefCell;
use std::rc::Rc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Treatment {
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
    /// Each message waits for up to so many events. With more than one, the messages trickle in.
    pub(crate) max_count: u64,
}

/// What happens to some messages.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    pub(crate) treatment: Treatment,
    /// Whether the rule applies to the calls that a node makes, or else to those that it serves.
    pub(crate) is_caller: bool,
    pub(crate) is_reply: bool,
    /// The only method that the rule applies to, if any.
    pub(crate) method: Option<MessageType>,
    pub(crate) percent: u64,
    pub(crate) release: Release,
    /// If set, the reply to a request that was held is held too.
    pub(crate) release_of_reply: Option<Release>,
}

/// A rule that applies to the messages between a node and a peer, or between the node and all others.
pub(crate) struct Filter {
    pub(crate) rule: Rule,
    pub(crate) node: Node,
    pub(crate) peer: Option<Node>,
}

#[derive(Default)]
pub(crate) struct Messages {
    filters: RefCell<Vec<Rc<Filter>>>,
    /// How to release the replies to the requests that have been held, by caller.
    replies: RefCell<SortedMap<Node, Release>>,
    /// The types of requests that have been sent so far.
    methods: RefCell<Vec<MessageType>>,
    /// The number of requests that each node has sent.
    pub(crate) requests: RefCell<SortedMap<Node, u64>>,
}

impl Messages {
    pub(crate) fn add(&self, filter: Rc<Filter>) {
        self.filters.borrow_mut().push(filter);
    }

    pub(crate) fn remove(&self, filter: &Rc<Filter>) {
        self.filters.borrow_mut().retain(|other| !Rc::ptr_eq(other, filter));
    }

    pub(crate) fn clear(&self) {
        self.filters.take();
        self.replies.take();
    }

    pub(crate) fn methods(&self) -> Vec<MessageType> {
        self.methods.borrow().clone()
    }
}

impl Adversary {
    pub(crate) fn intercept(&self, message: &Message) -> Option<Handling> {
        let Message { from, to, kind, answers_held } = *message;
        let (caller, callee) = if kind.is_reply { (to, from) } else { (from, to) };
        let method = MessageType { is_reply: false, ..kind };
        if !kind.is_reply {
            *self.messages.requests.borrow_mut().get_or_default(from) += 1;
            let mut methods = self.messages.methods.borrow_mut();
            if !methods.contains(&method) {
                methods.push(method);
            }
        }
        let latch = |Release { event, at_caller, max_count }| {
            let (latch, at) = (Latch::default(), Some(if at_caller { caller } else { callee }));
            self.events
                .release_at(Trigger { event, at, count: self.dice.draw(1..=max_count) }, latch.clone());
            latch
        };
        if let Some(release) = self.messages.replies.borrow().get(&caller).filter(|_| answers_held) {
            return Some(Handling::Hold(latch(*release)));
        }
        let filters = self.messages.filters.borrow();
        let Filter { rule, .. } = &**filters.iter().find(|filter| {
            let Filter { rule, node, peer } = &***filter;
            let (own, other) = if rule.is_caller { (caller, callee) } else { (callee, caller) };
            own == *node
                && rule.is_reply == kind.is_reply
                && peer.is_none_or(|peer| peer == other)
                && rule.method.is_none_or(|only| only == method)
                && self.dice.percent(rule.percent)
        })?;
        Some(match rule.treatment {
            Treatment::Lose => Handling::Lose,
            Treatment::Repeat => Handling::Repeat(latch(rule.release)),
            Treatment::Hold => {
                if let Some(release) = rule.release_of_reply {
                    self.messages.replies.borrow_mut().insert(caller, release);
                }
                Handling::Hold(latch(rule.release))
            }
        })
    }
}
