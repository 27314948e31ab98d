//! Intercepts the messages of controllers and groups, so that a scenario can hold them back or
//! repeat them.

use futures::channel::oneshot;
use kvclient::protocol::{KvRpcRequest, SERVICE};
use kvclient::shards::protocol::GROUP_SERVICE;
use kvclient::shards::{GroupId, Shard};
use labrpc::{LocalBoxFuture, Packet, Wire, decode};
use serde::Deserialize;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use tarpc::client::RpcError;

/// An encoded request and its receiver. A retry is the same message, even if it goes to another
/// server of the group.
pub(super) type Message = (GroupId, Vec<u8>);
/// The distinct commands that have been sent.
pub(super) type SentCommands = Rc<RefCell<BTreeSet<Message>>>;

/// The start of a `GroupRpcRequest`. The step that follows has a type of the student's, which the
/// grader's judge does not know.
#[derive(Deserialize)]
enum RequestHead {
    Command { shard: Shard, config: u64 },
}

/// What a message changes. Messages in different lanes commute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    Layout,
    Shard(Shard),
}

/// The number of messages that may pass in each lane.
pub(super) type Quota = BTreeMap<Lane, usize>;

/// Decides when a controller's messages leave it. A new gate is open.
#[derive(Default)]
pub(super) struct Gate {
    is_closed: Cell<bool>,
    /// `None` if there is no limit.
    quota: RefCell<Option<Quota>>,
    /// The distinct messages in each lane, in the order of their first attempts.
    lanes: RefCell<BTreeMap<Lane, Vec<Message>>>,
    held: RefCell<Vec<HeldCall>>,
}

type Response = LocalBoxFuture<'static, Result<Packet<Vec<u8>>, RpcError>>;

/// A call that has not left its controller yet.
struct HeldCall {
    position: Option<(Lane, usize)>,
    wire: Rc<dyn Wire>,
    request: Packet<Vec<u8>>,
    caller: oneshot::Sender<Response>,
}

impl Gate {
    /// Holds back all messages, including reads.
    pub(super) fn close(&self) {
        self.is_closed.set(true);
    }

    /// Lets reads pass, and other messages up to the quota.
    pub(super) fn open(&self, quota: Option<Quota>) {
        self.is_closed.set(false);
        self.quota.replace(quota);
        // Sent from here, so that their order does not depend on how the controller polls them.
        for call in self.held.take().into_iter().filter(|call| !call.caller.is_canceled()) {
            self.send_or_hold(call);
        }
    }

    fn send_or_hold(&self, call: HeldCall) {
        if self.is_closed.get() || !self.allows(call.position) {
            return self.held.borrow_mut().push(call);
        }
        // The caller is still waiting.
        let _ = call.caller.send(call.wire.call(call.request));
    }

    /// Returns the lanes in which a message exceeds the quota.
    pub(super) fn blocked_lanes(&self) -> Vec<Lane> {
        let lanes = self.lanes.borrow();
        let over_quota = lanes
            .iter()
            .filter(|(lane, messages)| !self.allows(Some((**lane, messages.len() - 1))));
        over_quota.map(|(lane, _)| *lane).collect()
    }

    /// Lets one more message pass in a lane.
    pub(super) fn admit(&self, lane: Lane) {
        let mut quota = self.quota.take();
        if let Some(quota) = &mut quota {
            *quota.entry(lane).or_default() += 1;
        }
        self.open(quota);
    }

    /// Describes the first message that exceeds a lane's quota. `step_name` decodes a command.
    pub(super) fn describe_blocked(
        &self,
        lane: Lane,
        step_name: impl FnOnce(Vec<u8>) -> Option<String>,
    ) -> String {
        let passed_count =
            self.quota.borrow().as_ref().and_then(|quota| quota.get(&lane).copied()).unwrap_or(0);
        let (group, bytes) = &self.lanes.borrow()[&lane][passed_count];
        match (lane, decode(bytes)) {
            (Lane::Shard(shard), Ok(RequestHead::Command { config, .. })) => {
                let step = step_name(bytes.clone()).unwrap_or_default();
                format!("`{step}` shard {shard} at {group}, for configuration {config}")
            }
            _ => "write the layout".to_owned(),
        }
    }

    /// Returns a message's position in its lane.
    fn enqueue(&self, lane: Lane, message: Message) -> (Lane, usize) {
        let mut lanes = self.lanes.borrow_mut();
        let messages = lanes.entry(lane).or_default();
        if !messages.contains(&message) {
            messages.push(message.clone());
        }
        (lane, messages.iter().take_while(|other| **other != message).count())
    }

    fn allows(&self, position: Option<(Lane, usize)>) -> bool {
        let quota = self.quota.borrow();
        quota
            .as_ref()
            .zip(position)
            .is_none_or(|(quota, (lane, index))| quota.get(&lane).is_some_and(|n| index < *n))
    }
}

/// A connection to a group that notes the commands that are sent over it.
pub(super) struct CommandWire {
    pub(super) wire: Rc<dyn Wire>,
    pub(super) group: GroupId,
    pub(super) sent: SentCommands,
}

impl Wire for CommandWire {
    fn call(&self, request: Packet<Vec<u8>>) -> Response {
        self.sent.borrow_mut().insert((self.group, request.body.clone()));
        self.wire.call(request)
    }
}

/// A connection that sends its messages through a gate.
pub(super) struct GatedWire {
    pub(super) wire: Rc<dyn Wire>,
    pub(super) group: GroupId,
    pub(super) service: &'static str,
    pub(super) gate: Rc<Gate>,
}

impl GatedWire {
    /// Returns a message's lane, or `None` if it changes nothing.
    fn lane(&self, body: &[u8]) -> Option<Lane> {
        match self.service {
            GROUP_SERVICE => {
                decode(body).ok().map(|RequestHead::Command { shard, .. }| Lane::Shard(shard))
            }
            SERVICE => {
                matches!(decode(body), Ok(KvRpcRequest::Request { .. })).then_some(Lane::Layout)
            }
            _ => None,
        }
    }
}

impl Wire for GatedWire {
    fn call(&self, request: Packet<Vec<u8>>) -> Response {
        let message = (self.group, request.body.clone());
        let gate = self.gate.clone();
        let position = self.lane(&request.body).map(|lane| gate.enqueue(lane, message));
        let (caller, response) = oneshot::channel();
        gate.send_or_hold(HeldCall { position, wire: self.wire.clone(), request, caller });
        Box::pin(async move {
            let response = response.await.expect("the gate outlives this future");
            drop(gate);
            response.await
        })
    }
}
