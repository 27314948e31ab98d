//! The network: carries calls over links that delay, lose, duplicate and reorder messages.

use crate::clock::{Action, Clock, register};
use crate::fifo::Fifo;
use crate::incarnation::Incarnation;
use crate::intercept::{Handling, Interceptor, Message, MessageType};
use crate::link::{Link, Links};
use crate::nodes::Nodes;
use crate::plan::FaultCounter;
use crate::random::Stream;
use labrpc::schema::{Event, Kind, Node};
use labrpc::{CANCELLATION_SERVICE, LocalBoxFuture, NoReply, Packet, Recorder, Wire};
use raftlab_types::sorted::SortedMap;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::task::{Poll, Waker};
use tarpc::ServerError;
use tarpc::client::RpcError;

/// Returns the kind of a serialized message, so that the trace can identify lost messages. The flag
/// is true for replies.
pub type Describe = fn(&[u8], bool) -> Option<Kind>;

/// Network traffic since the start of the run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Number of requests sent, including lost ones. Duplicates and cancellations are not counted.
    pub rpcs: u64,
    /// Bytes of requests and replies sent, not counting stamps.
    pub bytes: u64,
}

pub(crate) struct Network {
    pub(crate) clock: Rc<Clock>,
    pub(crate) nodes: Rc<Nodes>,
    pub(crate) faults: Rc<FaultCounter>,
    /// Records lost messages.
    recorder: Recorder,
    pub(crate) links: Links,
    pub(crate) fifo: Fifo,
    pub(crate) interceptor: RefCell<Option<Interceptor>>,
    rng: RefCell<Stream>,
    counters: RefCell<Counters>,
    /// The cancellations that were not counted as requests.
    cancellations: Cell<u64>,
    /// The requests that each node has sent to each service.
    sent_requests: RefCell<SortedMap<(Node, &'static str), Counters>>,
}

impl Network {
    pub(crate) fn new(
        seed: u64,
        nodes: Rc<Nodes>,
        faults: Rc<FaultCounter>,
        recorder: Recorder,
    ) -> Self {
        Network {
            clock: nodes.clock.clone(),
            nodes,
            faults,
            recorder,
            links: Links::default(),
            fifo: Fifo::default(),
            interceptor: RefCell::default(),
            rng: RefCell::new(Stream::new(seed, "network")),
            counters: RefCell::default(),
            cancellations: Cell::default(),
            sent_requests: RefCell::default(),
        }
    }

    pub(crate) fn counters(&self) -> Counters {
        *self.counters.borrow()
    }

    /// Returns the request traffic from `node` to `service`.
    pub(crate) fn sent_by(&self, node: Node, service: &'static str) -> Counters {
        self.sent_requests.borrow().get(&(node, service)).copied().unwrap_or_default()
    }

    pub(crate) fn draw(&self, range: &RangeInclusive<u64>) -> u64 {
        self.rng.borrow_mut().draw(range.clone())
    }

    pub(crate) fn chance(&self, per_mille: u16) -> bool {
        // No random number is drawn if nothing can be lost, as on reliable links.
        per_mille > 0 && self.rng.borrow_mut().chance(per_mille)
    }

    /// Picks a random delay for a message.
    pub(crate) fn delay(&self, range: &RangeInclusive<u64>) -> u64 {
        // Draw even if the plan asks for the minimum, so that later random numbers stay the same.
        let delay = self.draw(range);
        if self.faults.plan().prompt { *range.start() } else { delay }
    }

    /// Adds a request to the total traffic, and to that from its sender to `service`.
    pub(crate) fn count_request(&self, from: Node, service: &'static str, bytes: usize) {
        let mut total = self.counters.borrow_mut();
        // Each call pays for one cancellation, so that they cannot carry unlimited traffic.
        if service == CANCELLATION_SERVICE && self.cancellations.get() < total.rpcs {
            self.cancellations.set(self.cancellations.get() + 1);
        } else {
            total.rpcs += 1;
        }
        total.bytes += bytes as u64;

        let mut sent_requests = self.sent_requests.borrow_mut();
        let sent = sent_requests.get_or_default((from, service));
        sent.rpcs += 1;
        sent.bytes += bytes as u64;
    }

    pub(crate) fn count_reply(&self, bytes: usize) {
        self.counters.borrow_mut().bytes += bytes as u64;
    }

    /// Asks the test what to do with a message. Returns `None` if it is sent as usual.
    pub(crate) fn ask_interceptor(&self, message: &Message) -> Option<Handling> {
        match &mut *self.interceptor.borrow_mut() {
            Some(interceptor) => interceptor(message),
            None => None,
        }
    }

    pub(crate) fn schedule(&self, delay: u64, action: impl FnOnce() + 'static) {
        self.schedule_boxed(delay, Box::new(action));
    }

    fn schedule_boxed(&self, delay: u64, action: Box<dyn FnOnce()>) {
        self.clock.schedule(self.clock.now() + delay, Action::Callback(action));
    }
}

/// The connection from one incarnation to a service on another node.
#[derive(Clone)]
pub(crate) struct SimWire {
    pub(crate) network: Rc<Network>,
    pub(crate) caller: Incarnation,
    pub(crate) to: Node,
    pub(crate) service: &'static str,
    pub(crate) describe: Describe,
    /// The method of all calls, if the caller records its messages as `RpcSend`.
    pub(crate) traced_method: Option<Rc<str>>,
}

type CallResult = Result<Packet<Vec<u8>>, RpcError>;

/// Receives the reply to a call, and wakes the caller.
#[derive(Default)]
struct Slot {
    result: RefCell<Option<CallResult>>,
    waker: RefCell<Option<Waker>>,
}

impl Slot {
    /// Stores the first reply. The second reply to a duplicated request is ignored.
    fn fill(&self, result: CallResult) {
        self.result.borrow_mut().get_or_insert(result);
        if let Some(waker) = self.waker.borrow_mut().take() {
            waker.wake();
        }
    }
}

impl Wire for SimWire {
    fn call(&self, request: Packet<Vec<u8>>) -> LocalBoxFuture<'static, CallResult> {
        if !self.caller.is_alive() {
            return Box::pin(std::future::pending());
        }
        let slot = Rc::new(Slot::default());
        // Requests are variants of an enum, whose encoding begins with the variant's number.
        let method = request.body.first().copied().unwrap_or(0);
        let call =
            Call { wire: self.clone(), slot: slot.clone(), method, was_held: Cell::new(false) };
        Rc::new(call).send(request);

        Box::pin(poll_fn(move |cx| match slot.result.borrow_mut().take() {
            Some(result) => Poll::Ready(result),
            None => {
                register(&slot.waker, cx);
                Poll::Pending
            }
        }))
    }
}

/// One of the two messages of a call.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Leg {
    Request,
    Reply,
}

/// The reasons for a loss, as they appear in the trace.
const CUT: &str = "the link is cut";
const CUT_IN_FLIGHT: &str = "the link was cut while the message was in flight";
const DROPPED: &str = "dropped at random";

/// An in-flight call: the request to the server, and the reply.
struct Call {
    wire: SimWire,
    slot: Rc<Slot>,
    /// See [`MessageType::method`].
    method: u8,
    /// Whether the test has delayed the request; see [`Handling::Hold`].
    was_held: Cell<bool>,
}

impl Call {
    /// Asks the test what to do with the request or the reply. Returns `None` if it is sent as
    /// usual.
    fn intercept(&self, leg: Leg) -> Option<Handling> {
        let network = &self.wire.network;
        let (from, to) = self.sender_and_receiver(leg);
        let is_reply = leg == Leg::Reply;
        let kind = MessageType { service: self.wire.service, method: self.method, is_reply };
        let message = Message { from, to, kind, answers_held: self.was_held.get() };
        let handling = network.ask_interceptor(&message)?;

        // The test's choice counts as a loss, so the plan can skip it.
        let action = match (&handling, leg) {
            (Handling::Lose, Leg::Request) => "lose a request",
            (Handling::Lose, Leg::Reply) => "lose a reply",
            (Handling::Hold(_), Leg::Request) => "delay a request",
            (Handling::Hold(_), Leg::Reply) => "delay a reply",
            (Handling::Repeat(_), Leg::Request) if !network.fifo.is_enabled() => "repeat a request",
            (Handling::Repeat(_), _) => return None,
        };
        if network.faults.try_inject_loss(from, to, action) { Some(handling) } else { None }
    }

    fn sender_and_receiver(&self, leg: Leg) -> (Node, Node) {
        let caller = self.wire.caller.node;
        let server = self.wire.to;
        match leg {
            Leg::Request => (caller, server),
            Leg::Reply => (server, caller),
        }
    }

    /// Puts the request on its link.
    fn send(self: Rc<Self>, request: Packet<Vec<u8>>) {
        let network = &self.wire.network;
        let (from, to) = self.sender_and_receiver(Leg::Request);
        network.count_request(from, self.wire.service, request.body.len());
        let Link { lose_requests, duplicate_requests, delay_ns, cut, .. } =
            network.links.read(from, to, Link::clone);
        if cut {
            return self.lose(Some(&request), Leg::Request, CUT);
        }

        // Let the test decide first.
        match self.intercept(Leg::Request) {
            None => {}
            Some(Handling::Lose) => return self.lose(Some(&request), Leg::Request, DROPPED),
            Some(Handling::Hold(latch)) => {
                self.was_held.set(true);
                let serve = self.in_order(Leg::Request, |call| call.serve(request));
                let network = network.clone();
                return latch.hold(move || network.schedule(0, serve));
            }
            Some(Handling::Repeat(latch)) => {
                let call = self.clone();
                let copy = request.clone();
                latch.hold(move || call.wire.network.clone().schedule(0, move || call.serve(copy)));
            }
        }

        // Lose or duplicate the request at random. Draw before asking the plan, so that a skipped
        // fault uses the same random numbers.
        if network.chance(lose_requests) {
            if network.faults.try_inject_loss(from, to, "lose a request") {
                return self.lose(Some(&request), Leg::Request, DROPPED);
            }
            let delay = self.delay_without_loss(&delay_ns);
            return self.clone().arrive_after(delay, request);
        }
        if network.chance(duplicate_requests) && !network.fifo.is_enabled() {
            let delay = network.delay(&delay_ns);
            if network.faults.try_inject_loss(from, to, "repeat a request") {
                self.clone().arrive_after(delay, request.clone());
            }
        }

        let delay = network.delay(&delay_ns);
        self.clone().arrive_after(delay, request);
    }

    fn arrive_after(self: Rc<Self>, delay: u64, request: Packet<Vec<u8>>) {
        let delay = delay + self.enqueue_for_transmission(request.body.len(), Leg::Request);
        let arrive = self.in_order(Leg::Request, |call| call.arrive(request));
        self.wire.network.schedule_boxed(delay, arrive);
    }

    /// Returns what to call when the request or the reply reaches the end of its link. On a FIFO
    /// link, `deliver` then waits for the earlier messages.
    fn in_order(
        self: &Rc<Self>,
        leg: Leg,
        deliver: impl FnOnce(Rc<Self>) + 'static,
    ) -> Box<dyn FnOnce()> {
        let Network { fifo, clock, .. } = &*self.wire.network;
        let call = self.clone();
        fifo.send(clock, self.sender_and_receiver(leg), move || deliver(call))
    }

    /// Queues a message behind the earlier ones on its link. Returns the time until it is sent.
    fn enqueue_for_transmission(&self, bytes: usize, leg: Leg) -> u64 {
        let network = &self.wire.network;
        let (from, to) = self.sender_and_receiver(leg);
        network.links.enqueue(from, to, bytes, network.clock.now())
    }

    fn arrive(self: Rc<Self>, request: Packet<Vec<u8>>) {
        let (from, to) = self.sender_and_receiver(Leg::Request);
        if self.wire.network.links.is_cut(from, to) {
            return self.lose(Some(&request), Leg::Request, CUT_IN_FLIGHT);
        }
        self.serve(request);
    }

    /// Starts a task on the server that handles the request and replies.
    fn serve(self: Rc<Self>, request: Packet<Vec<u8>>) {
        let network = &self.wire.network;
        let Some((server, handler)) = network.nodes.handler(self.wire.to, self.wire.service) else {
            let reason = if network.nodes.incarnation(self.wire.to).is_alive() {
                &format!("{} {}", labrpc::schema::NOT_SERVED, self.wire.service)
            } else {
                "the receiver is down"
            };
            return self.lose(Some(&request), Leg::Request, reason);
        };

        let mut guard = ReplyGuard { call: Some(self.clone()) };
        let incarnation = server.clone();
        let serve_future = async move {
            let response = handler.handle(request).await;
            // Reply only if the server is still up. A handler that crashes it at a crash point of
            // the disk runs on until it yields.
            if incarnation.is_alive() {
                guard.reply(response);
            }
        };
        network.nodes.executor.spawn(server, Box::pin(serve_future));
    }

    /// Puts the reply on its link.
    fn reply(self: Rc<Self>, response: Result<Packet<Vec<u8>>, ServerError>) {
        if response.as_ref().is_err_and(|error| *error == NoReply::Unwanted.error()) {
            return;
        }

        let network = &self.wire.network;
        let (from, to) = self.sender_and_receiver(Leg::Reply);
        let packet = response.as_ref().ok();
        let bytes = packet.map_or(0, |packet| packet.body.len());
        network.count_reply(bytes);
        let Link { lose_replies, late_replies, delay_ns, cut, .. } =
            network.links.read(from, to, Link::clone);
        if cut {
            return self.lose(packet, Leg::Reply, CUT);
        }

        // Let the test decide first.
        match self.intercept(Leg::Reply) {
            None | Some(Handling::Repeat(_)) => {}
            Some(Handling::Lose) => return self.lose(packet, Leg::Reply, DROPPED),
            Some(Handling::Hold(latch)) => {
                let result = response.map_err(RpcError::Server);
                return latch.hold(self.in_order(Leg::Reply, |call| call.slot.fill(result)));
            }
        }

        // Lose or delay the reply at random.
        let delay = if network.chance(lose_replies) {
            if network.faults.try_inject_loss(from, to, "lose a reply") {
                return self.lose(packet, Leg::Reply, DROPPED);
            }
            self.delay_without_loss(&delay_ns)
        } else {
            network.delay(&delay_ns) + self.extra_reply_delay(late_replies)
        };
        let delay = delay + self.enqueue_for_transmission(bytes, Leg::Reply);
        let arrive = self.in_order(Leg::Reply, |call| call.deliver_reply(response));
        network.schedule_boxed(delay, arrive);
    }

    /// Returns the additional delay of a reply, which is 0 unless it is one of the late ones.
    fn extra_reply_delay(&self, (per_mille, late_ns): (u16, RangeInclusive<u64>)) -> u64 {
        let network = &self.wire.network;
        if !network.chance(per_mille) {
            return 0;
        }
        let delay = network.draw(&late_ns);
        let (from, to) = self.sender_and_receiver(Leg::Reply);
        if network.faults.try_inject_loss(from, to, "delay a reply") { delay } else { 0 }
    }

    fn deliver_reply(&self, response: Result<Packet<Vec<u8>>, ServerError>) {
        let (from, to) = self.sender_and_receiver(Leg::Reply);
        if self.wire.network.links.is_cut(from, to) {
            return self.lose(response.as_ref().ok(), Leg::Reply, CUT_IN_FLIGHT);
        }
        self.slot.fill(response.map_err(RpcError::Server));
    }

    /// Returns the minimum delay, for a message that would have been dropped but that the plan
    /// delivers. Draws the same number of random values as a drop would, so that the rest of the
    /// run changes as little as possible.
    fn delay_without_loss(&self, delay: &RangeInclusive<u64>) -> u64 {
        self.draw_time_to_failure();
        *delay.start()
    }

    fn draw_time_to_failure(&self) -> u64 {
        let network = &self.wire.network;
        let (from, to) = self.sender_and_receiver(Leg::Request);
        let delay = network.links.read(from, to, |link| link.failure_ns.clone());
        network.draw(&delay)
    }

    /// Records a lost message. The caller learns later that its call failed.
    fn lose(&self, packet: Option<&Packet<Vec<u8>>>, leg: Leg, reason: &str) {
        let (from, to) = self.sender_and_receiver(leg);
        let is_reply = leg == Leg::Reply;

        // Record a call with a named method as RpcLost, and any other between servers as Lost.
        if let Some(method) = &self.wire.traced_method {
            let event = Event::RpcLost {
                from,
                to,
                method: method.to_string(),
                is_reply,
                why: reason.to_owned(),
            };
            self.wire.network.recorder.record(event, None, packet.and_then(|packet| packet.stamp));
        } else if let Some(from) = from.server()
            && let Some(to) = to.server()
            && let Some(Packet { body, .. }) = packet
            && !body.is_empty()
        {
            let kind = (self.wire.describe)(body, is_reply);
            self.wire.network.recorder.record(
                Event::Lost { kind, from, to, why: reason.to_owned() },
                None,
                None,
            );
        }
        self.fail();
    }

    /// Lets the caller time out after a random delay.
    fn fail(&self) {
        let delay = self.draw_time_to_failure();
        let slot = self.slot.clone();
        let error = RpcError::Server(NoReply::Lost.error());
        self.wire.network.schedule(delay, move || slot.fill(Err(error)));
    }
}

/// Held by the task that serves a request. If the task is dropped before it replies, the call
/// fails.
struct ReplyGuard {
    /// `None` once the reply has been sent.
    call: Option<Rc<Call>>,
}

impl ReplyGuard {
    fn reply(&mut self, response: Result<Packet<Vec<u8>>, ServerError>) {
        if let Some(call) = self.call.take() {
            call.reply(response);
        }
    }
}

impl Drop for ReplyGuard {
    fn drop(&mut self) {
        if let Some(call) = self.call.take() {
            call.fail();
        }
    }
}
