//! Connections that behave like TCP on the simulated links: bytes arrive once and in order, or the
//! connection breaks.
//!
//! A segment that is lost or meets a cut link is sent again after a timeout that doubles each time,
//! and holds up all later ones. When a process dies, its sockets are closed. When a whole machine
//! does, the other end hears nothing until the machine is back and resets the connection.

use crate::clock::register;
use crate::incarnation::Incarnation;
use crate::intercept::{Handling, Message, MessageType};
use crate::link::MS;
use crate::network::Network;
use labrpc::schema::Node;
use real_tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

/// Linux's `TCP_RTO_MIN` and `TCP_RTO_MAX`.
const RETRANSMISSION_NS: std::ops::RangeInclusive<u64> = 200 * MS..=120_000 * MS;
/// The number of bytes that can be written before the other end has read them.
const WINDOW_BYTES: usize = 256 << 10;
/// How many of 1,000 segments a test may intercept. Each can break or stall a whole connection.
const INTERCEPTED_PER_MILLE: u16 = 30;
/// The timeout is not doubled more often than this, because it has reached its maximum by then.
const MAX_DOUBLINGS: u32 = 10;
/// Segments are lost this many times less often than the link's requests.
const LOSS_DIVISOR: u16 = 4;
/// How many of 1,000 crashes kill only the process, and not its machine.
const PROCESS_CRASHES_PER_MILLE: u16 = 500;

/// One end of a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Caller,
    Server,
}

impl Side {
    fn other(self) -> Side {
        match self {
            Side::Caller => Side::Server,
            Side::Server => Side::Caller,
        }
    }
}

struct Segment {
    arrival_ns: u64,
    /// Empty for the end of the stream.
    bytes: Vec<u8>,
}

/// One direction of a connection.
#[derive(Default)]
struct Direction {
    in_flight: RefCell<VecDeque<Segment>>,
    received: RefCell<VecDeque<u8>>,
    /// The bytes that have been written but not read, whether they have arrived or not.
    unread_bytes: Cell<usize>,
    /// How often the first segment in flight has been lost.
    retries: Cell<u32>,
    is_write_closed: Cell<bool>,
    /// Whether the end of the stream has arrived.
    is_at_end: Cell<bool>,
    /// Whether the receiving end has been dropped or reset.
    is_broken: Cell<bool>,
    reader: RefCell<Option<Waker>>,
    writer: RefCell<Option<Waker>>,
}

struct Connection {
    network: Rc<Network>,
    /// The caller and the server.
    endpoints: [Incarnation; 2],
    /// What each of them sends.
    directions: [Direction; 2],
}

/// What a program holds of a connection.
pub(crate) struct Socket {
    connection: Rc<Connection>,
    side: Side,
}

/// Returns the caller's and the server's end of a new connection.
pub(crate) fn pair(network: Rc<Network>, endpoints: [Incarnation; 2]) -> [Socket; 2] {
    let connection = Rc::new(Connection { network, endpoints, directions: Default::default() });
    [Side::Caller, Side::Server].map(|side| Socket { connection: connection.clone(), side })
}

fn wake(waker: &RefCell<Option<Waker>>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

impl Network {
    /// Whether this incarnation has ended together with its machine, which is still down. The
    /// first call after a crash decides at random whether the machine has died too.
    pub(crate) fn is_silent(&self, incarnation: &Incarnation) -> bool {
        if incarnation.is_alive() {
            return false;
        }
        let closes_sockets = incarnation
            .closes_sockets
            .get()
            .unwrap_or_else(|| self.chance(PROCESS_CRASHES_PER_MILLE));
        incarnation.closes_sockets.set(Some(closes_sockets));
        !closes_sockets && !self.nodes.is_up(incarnation.node)
    }
}

impl Connection {
    fn endpoint(&self, side: Side) -> &Incarnation {
        &self.endpoints[side as usize]
    }

    /// Returns the direction in which this side sends.
    fn sent_by(&self, side: Side) -> &Direction {
        &self.directions[side as usize]
    }

    /// Returns the sender and the receiver of what this side sends.
    fn link(&self, side: Side) -> (Node, Node) {
        (self.endpoint(side).node, self.endpoint(side.other()).node)
    }

    fn send(self: &Rc<Self>, side: Side, bytes: Vec<u8>) {
        let network = &self.network;
        let (from, to) = self.link(side);
        let delay_range = network.links.read(from, to, |link| link.delay_ns.clone());
        let delay_ns = network.delay(&delay_range);
        match side {
            Side::Caller => network.count_request(from, "tcp", bytes.len()),
            Side::Server => network.count_reply(bytes.len()),
        }

        // Only the first segment in flight has a delivery scheduled. That one schedules the next.
        let mut in_flight = self.sent_by(side).in_flight.borrow_mut();
        in_flight.push_back(Segment { arrival_ns: network.clock.now() + delay_ns, bytes });
        if in_flight.len() == 1 {
            self.deliver_after(side, delay_ns);
        }
    }

    fn deliver_after(self: &Rc<Self>, side: Side, delay_ns: u64) {
        let connection = self.clone();
        self.network.schedule(delay_ns, move || connection.deliver(side));
    }

    /// Delivers the segments that are due, and schedules the next call if any are left.
    fn deliver(self: &Rc<Self>, side: Side) {
        let direction = self.sent_by(side);
        let retries = direction.retries.get();

        // A machine that has died retransmits nothing.
        let has_machine_died = self.endpoint(side).closes_sockets.get() == Some(false);
        if retries > 0 && has_machine_died {
            return;
        }

        // A lost segment is retransmitted, with a timeout that doubles each time.
        if self.loses_segment(side) {
            direction.retries.set(retries + 1);
            let timeout_ns = RETRANSMISSION_NS.start() << retries.min(MAX_DOUBLINGS);
            return self.deliver_after(side, timeout_ns.min(*RETRANSMISSION_NS.end()));
        }
        direction.retries.set(0);

        // A receiver whose socket is gone answers with a reset.
        if direction.is_broken.get() {
            return self.reset();
        }

        // The test may reset or stall the connection, unless the plan skips that.
        let (from, to) = self.link(side);
        let faults = &self.network.faults;
        match self.intercept(side) {
            Some(Handling::Lose) => {
                let is_planned = faults.try_inject_loss(from, to, "reset a connection");
                if is_planned {
                    return self.reset();
                }
            }
            Some(Handling::Hold(latch)) => {
                let is_planned = faults.try_inject_loss(from, to, "stall a connection");
                if is_planned {
                    let connection = self.clone();
                    return latch.hold(move || connection.deliver_after(side, 0));
                }
            }
            Some(Handling::Repeat(_)) | None => {}
        }
        self.receive_due_segments(side);
    }

    /// Decides whether this side's next segment is lost.
    fn loses_segment(&self, side: Side) -> bool {
        let network = &self.network;
        let (from, to) = self.link(side);
        if network.links.is_cut(from, to) || network.is_silent(self.endpoint(side.other())) {
            return true;
        }
        let per_mille = network.links.read(from, to, |link| link.lose_requests) / LOSS_DIVISOR;
        network.chance(per_mille) && network.faults.try_inject_loss(from, to, "lose a segment")
    }

    /// Now and then, asks the test what to do with this side's next segment.
    fn intercept(&self, side: Side) -> Option<Handling> {
        if !self.network.chance(INTERCEPTED_PER_MILLE) {
            return None;
        }
        let (from, to) = self.link(side);
        let kind = MessageType { service: "tcp", method: 0, is_reply: side == Side::Server };
        self.network.ask_interceptor(&Message { from, to, kind, answers_held: false })
    }

    /// Passes the segments that have arrived to the reader.
    fn receive_due_segments(self: &Rc<Self>, side: Side) {
        let direction = self.sent_by(side);
        let mut in_flight = direction.in_flight.borrow_mut();
        let now = self.network.clock.now();
        while let Some(segment) = in_flight.front() {
            if segment.arrival_ns > now {
                self.deliver_after(side, segment.arrival_ns - now);
                break;
            }
            direction.is_at_end.set(segment.bytes.is_empty());
            direction.received.borrow_mut().extend(&segment.bytes);
            in_flight.pop_front();
        }
        wake(&direction.reader);
    }

    /// Breaks the connection, once what is on its way from a closed end has had time to arrive.
    fn reset(self: &Rc<Self>) {
        let connection = self.clone();
        let (from, to) = self.link(Side::Caller);
        let delay_ns = self.network.links.read(from, to, |link| *link.delay_ns.end());
        self.network.schedule(delay_ns, move || {
            for direction in &connection.directions {
                direction.is_broken.set(true);
                wake(&direction.reader);
                wake(&direction.writer);
            }
        });
    }
}

impl Socket {
    /// Sends the end of the stream, unless it has been sent already.
    fn close(&self) {
        let outgoing = self.connection.sent_by(self.side);
        if !outgoing.is_write_closed.get() {
            outgoing.is_write_closed.set(true);
            self.connection.send(self.side, Vec::new());
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let connection = &self.connection;
        let incoming = connection.sent_by(self.side.other());
        incoming.is_broken.set(true);
        // A writer that waits for room probes the window, and the answer to that is a reset.
        if incoming.unread_bytes.get() == WINDOW_BYTES {
            connection.send(self.side.other(), Vec::new());
        }
        if !connection.network.is_silent(connection.endpoint(self.side)) {
            self.close();
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let direction = self.connection.sent_by(self.side.other());
        let mut received = direction.received.borrow_mut();
        if received.is_empty() && !direction.is_at_end.get() {
            if direction.is_broken.get() {
                return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
            }
            register(&direction.reader, context);
            return Poll::Pending;
        }

        let (contiguous, _) = received.as_slices();
        let length = contiguous.len().min(buffer.remaining());
        buffer.put_slice(&contiguous[..length]);
        received.drain(..length);
        direction.unread_bytes.set(direction.unread_bytes.get() - length);
        wake(&direction.writer);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let direction = self.connection.sent_by(self.side);
        let is_reset = self.connection.sent_by(self.side.other()).is_broken.get();
        let is_alive = self.connection.endpoint(self.side).is_alive();
        if is_reset || direction.is_write_closed.get() || !is_alive {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }

        // Send as much as fits in the window, or wait for the reader if it is full.
        let length = bytes.len().min(WINDOW_BYTES - direction.unread_bytes.get());
        if length > 0 {
            direction.unread_bytes.set(direction.unread_bytes.get() + length);
            self.connection.send(self.side, bytes[..length].to_vec());
        } else if !bytes.is_empty() {
            register(&direction.writer, context);
            return Poll::Pending;
        }
        Poll::Ready(Ok(length))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.close();
        Poll::Ready(Ok(()))
    }
}
