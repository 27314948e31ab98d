//! Waits for events of the run, and keeps track of the types that occur.

use labrpc::schema::{Action, Event, Node, Record, Role};
use labrpc_sim::Latch;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

/// A type of event. Sending a vote is a different type from sending entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EventType {
    action: Action,
    /// The kind of message, or 0.
    detail: u8,
}

impl From<Action> for EventType {
    fn from(action: Action) -> EventType {
        EventType { action, detail: 0 }
    }
}

/// Where an event happened.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Occurrence {
    pub(crate) node: Node,
    /// The other node that the event concerns, such as the sender of a message.
    pub(crate) peer: Option<Node>,
}

/// Where events count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Anywhere,
    Node(Node),
    /// Any server that believes to be the leader.
    Leader,
}

impl Location {
    fn contains(self, record: &Record) -> bool {
        match self {
            Location::Anywhere => true,
            Location::Node(node) => node == record.at.node,
            Location::Leader => record.state.is_some_and(|state| state.role == Role::Leader),
        }
    }
}

/// The `count`-th next event of a type.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trigger {
    pub(crate) event: EventType,
    pub(crate) at: Location,
    pub(crate) count: u64,
}

enum Reaction {
    Release(Latch),
    Wake(Rc<Alarm>),
}

impl Reaction {
    fn run(&self, occurrence: Occurrence) {
        match self {
            Reaction::Release(latch) => latch.release(),
            Reaction::Wake(alarm) => {
                alarm.occurrence.set(Some(occurrence));
                if let Some(waker) = alarm.waker.take() {
                    waker.wake();
                }
            }
        }
    }
}

#[derive(Default)]
struct Alarm {
    occurrence: Cell<Option<Occurrence>>,
    waker: Cell<Option<Waker>>,
}

#[derive(Default)]
pub(crate) struct Events {
    /// The types that nodes have recorded so far, in that order.
    seen_types: RefCell<Vec<EventType>>,
    /// For each action, a bit for each detail in `seen_types`, and the triggers that wait for it.
    by_action: RefCell<Vec<ActionState>>,
}

#[derive(Default)]
struct ActionState {
    details: u32,
    pending_triggers: Vec<(Trigger, Reaction)>,
}

/// Returns one of the 32 details. Names that share one count as the same type.
fn name_detail(name: &str) -> u8 {
    let name = name.bytes().take_while(|byte| byte.is_ascii_alphabetic() || b" _".contains(byte));
    (name.fold(0_u32, |hash, byte| (hash * 31 + u32::from(byte)) % 65_521) % 32) as u8
}

fn describe(event: &Event) -> (u8, Option<Node>) {
    match event {
        Event::Send { kind, to: peer, .. } | Event::Recv { kind, from: peer, .. } => {
            (*kind as u8, Some((*peer).into()))
        }
        Event::KvSend { kind, to: peer, .. } | Event::KvRecv { kind, from: peer, .. } => {
            (*kind as u8, Some(*peer))
        }
        Event::ShardSend { to: peer, .. } | Event::ShardRecv { from: peer, .. } => (0, Some(*peer)),
        Event::RpcSend { to: peer, method, is_reply, .. }
        | Event::RpcRecv { from: peer, method, is_reply, .. } => {
            (name_detail(method) ^ u8::from(*is_reply), Some(*peer))
        }
        Event::Logged { name, .. } => (name_detail(name), None),
        Event::VoteConfirm { candidate_server_id: peer, .. }
        | Event::AppendConfirm { to: peer, .. }
        | Event::AppendReject { to: peer, .. }
        | Event::PutFwd { to: peer, .. }
        | Event::PutFwdRecvd { from: peer, .. } => (0, Some((*peer).into())),
        _ => (0, None),
    }
}

impl Events {
    pub(crate) fn observe(&self, record: &Record) {
        let node = record.at.node;
        if matches!(node, Node::Net | Node::Run) || matches!(record.event, Event::Printed { .. }) {
            return;
        }

        let (detail, peer) = describe(&record.event);
        let event = EventType { action: record.event.action(), detail };
        self.with_state(event, |state| {
            if state.details & (1 << detail) == 0 {
                state.details |= 1 << detail;
                self.seen_types.borrow_mut().push(event);
            }

            state.pending_triggers.retain_mut(|(trigger, reaction)| {
                if trigger.event == event && trigger.at.contains(record) {
                    trigger.count -= 1;
                }
                if trigger.count == 0 {
                    reaction.run(Occurrence { node, peer });
                }
                trigger.count > 0
            });
        });
    }

    fn with_state(&self, event: EventType, change: impl FnOnce(&mut ActionState)) {
        let mut states = self.by_action.borrow_mut();
        states.resize_with(Action::ALL.len(), ActionState::default);
        change(&mut states[event.action as usize]);
    }

    pub(crate) fn seen_types(&self) -> Vec<EventType> {
        self.seen_types.borrow().clone()
    }

    /// Completes at the instant of the event, right after the node's turn.
    pub(crate) async fn next(&self, trigger: Trigger) -> Occurrence {
        let alarm = Rc::new(Alarm::default());
        self.with_state(trigger.event, |state| {
            state.pending_triggers.push((trigger, Reaction::Wake(alarm.clone())))
        });
        poll_fn(|context| {
            alarm.waker.set(Some(context.waker().clone()));
            alarm.occurrence.get().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    pub(crate) fn release_at(&self, trigger: Trigger, latch: Latch) {
        self.with_state(trigger.event, |state| {
            state.pending_triggers.push((trigger, Reaction::Release(latch)))
        });
    }

    /// Releases all messages that are held.
    pub(crate) fn release_all(&self) {
        for state in self.by_action.borrow_mut().iter_mut() {
            state.pending_triggers.retain(|(_, reaction)| match reaction {
                Reaction::Release(latch) => {
                    latch.release();
                    false
                }
                Reaction::Wake(alarm) => Rc::strong_count(alarm) > 1,
            });
        }
    }
}
