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
    /// Distinguishes events with the same action: the kind of message, or a hash of the name of a
    /// method or a logged event. It is below 32, and 0 for actions that are not subdivided.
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

/// The nodes whose events count towards a trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Anywhere,
    Node(Node),
    /// Any server that believes that it is the leader.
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

/// What happens when a trigger's event occurs.
enum Reaction {
    /// Delivers a held message.
    Release(Latch),
    /// Wakes a task that waits in [`Events::next`].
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

/// Passes an occurrence to the task that waits for it.
#[derive(Default)]
struct Alarm {
    occurrence: Cell<Option<Occurrence>>,
    waker: Cell<Option<Waker>>,
}

#[derive(Default)]
pub(crate) struct Events {
    /// The types that nodes have recorded so far, in that order.
    seen_types: RefCell<Vec<EventType>>,
    /// Indexed by action.
    by_action: RefCell<Vec<ActionState>>,
}

#[derive(Default)]
struct ActionState {
    /// A bit for each detail of this action that is in `seen_types`.
    seen_details: u32,
    pending_triggers: Vec<(Trigger, Reaction)>,
}

/// Hashes the leading words of a name to one of the 32 details. Names with the same hash count as
/// the same type.
fn name_detail(name: &str) -> u8 {
    const MULTIPLIER: u32 = 31;
    /// The largest prime below 2^16. It keeps the hash from overflowing.
    const MODULUS: u32 = 65_521;

    let mut hash = 0_u32;
    for byte in name.bytes() {
        if !byte.is_ascii_alphabetic() && !b" _".contains(&byte) {
            break;
        }
        hash = (hash * MULTIPLIER + u32::from(byte)) % MODULUS;
    }
    (hash % u32::BITS) as u8
}

/// Returns an event's [detail](EventType::detail), and the other node that it concerns.
fn detail_and_peer(event: &Event) -> (u8, Option<Node>) {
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
            // The lowest bit distinguishes a method's replies from its requests.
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
    /// Notes the type of a node's event, and runs the reactions that have waited for it.
    pub(crate) fn observe(&self, record: &Record) {
        let node = record.at.node;
        if matches!(node, Node::Net | Node::Run) || matches!(record.event, Event::Printed { .. }) {
            return;
        }

        let (detail, peer) = detail_and_peer(&record.event);
        let event = EventType { action: record.event.action(), detail };
        self.with_state(event, |state| {
            // Remember the type when it first occurs.
            let bit = 1 << detail;
            if state.seen_details & bit == 0 {
                state.seen_details |= bit;
                self.seen_types.borrow_mut().push(event);
            }

            // Count the event for each matching trigger, and remove those that are complete.
            for (trigger, reaction) in &mut state.pending_triggers {
                if trigger.event == event && trigger.at.contains(record) {
                    trigger.count -= 1;
                }
                if trigger.count == 0 {
                    reaction.run(Occurrence { node, peer });
                }
            }
            state.pending_triggers.retain(|(trigger, _)| trigger.count > 0);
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

    /// Releases all messages that are held, and drops the alarms that no task waits for.
    pub(crate) fn release_all(&self) {
        for state in self.by_action.borrow_mut().iter_mut() {
            state.pending_triggers.retain(|(_, reaction)| match reaction {
                Reaction::Release(latch) => {
                    latch.release();
                    false
                }
                // A waiting task holds the other reference.
                Reaction::Wake(alarm) => Rc::strong_count(alarm) > 1,
            });
        }
    }
}
