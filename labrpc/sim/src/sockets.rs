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
    unread_bytes: Cell<usize>,
    /// How often the first segment in flight has been sent in vain.
    retries: Cell<u32>,
    is_write_closed: Cell<bool>,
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

/// One end of a connection.
pub(crate) struct Socket {
    connection: Rc<Connection>,
    side: usize,
}

/// Returns the caller's and the server's end of a new connection.
pub(crate) fn pair(network: Rc<Network>, endpoints: [Incarnation; 2]) -> [Socket; 2] {
    let connection = Rc::new(Connection { network, endpoints, directions: Default::default() });
    [0, 1].map(|side| Socket { connection: connection.clone(), side })
}

fn wake(waker: &RefCell<Option<Waker>>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

impl Network {
    /// Whether this incarnation has ended together with its machine, which is still down.
    pub(crate) fn is_silent(&self, incarnation: &Incarnation) -> bool {
        if incarnation.is_alive() {
            return false;
        }
        let closes_sockets = incarnation.closes_sockets.get().unwrap_or_else(|| self.chance(500));
        incarnation.closes_sockets.set(Some(closes_sockets));
        !closes_sockets && !self.nodes.is_up(incarnation.node)
    }
}

impl Connection {
    fn send(self: &Rc<Self>, side: usize, bytes: Vec<u8>) {
        let Connection { network, endpoints, directions } = &**self;
        let delay_ns = network
            .links
            .read(endpoints[side].node, endpoints[1 - side].node, |link| link.delay_ns.clone());
        let delay_ns = network.delay(&delay_ns);
        network.count(bytes.len(), (side == 0).then_some((endpoints[side].node, "tcp")));
        let mut in_flight = directions[side].in_flight.borrow_mut();
        in_flight.push_back(Segment { arrival_ns: network.clock.now() + delay_ns, bytes });
        if in_flight.len() == 1 {
            self.deliver_after(side, delay_ns);
        }
    }

    fn deliver_after(self: &Rc<Self>, side: usize, delay_ns: u64) {
        let connection = self.clone();
        self.network.schedule(delay_ns, move || connection.deliver(side));
    }

    /// Delivers the segments that are due, and schedules the next call if any are left.
    fn deliver(self: &Rc<Self>, side: usize) {
        let Connection { network, endpoints, directions } = &**self;
        let direction = &directions[side];
        let from = endpoints[side].node;
        let to = endpoints[1 - side].node;

        // A machine that has died retransmits nothing.
        if direction.retries.get() > 0 && endpoints[side].closes_sockets.get() == Some(false) {
            return;
        }

        // A lost segment is retransmitted, with a timeout that doubles each time.
        let loss = network.links.read(from, to, |link| link.lose_requests);
        if network.links.is_cut(from, to)
            || network.is_silent(&endpoints[1 - side])
            || (network.chance(loss / 4) && network.faults.next_loss(from, to, "lose a segment"))
        {
            let retries = direction.retries.replace(direction.retries.get() + 1);
            let timeout_ns =
                (RETRANSMISSION_NS.start() << retries.min(10)).min(*RETRANSMISSION_NS.end());
            return self.deliver_after(side, timeout_ns);
        }
        direction.retries.set(0);

        if direction.is_broken.get() {
            return self.reset();
        }
        if network.chance(INTERCEPTED_PER_MILLE) {
            let kind = MessageType { service: "tcp", method: 0, is_reply: side == 1 };
            let message = Message { from, to, kind, answers_held: false };
            let handling =
                network.interceptor.borrow_mut().as_mut().and_then(|intercept| intercept(&message));
            match handling {
                Some(Handling::Lose)
                    if network.faults.next_loss(from, to, "reset a connection") =>
                {
                    return self.reset();
                }
                Some(Handling::Hold(latch))
                    if network.faults.next_loss(from, to, "stall a connection") =>
                {
                    let connection = self.clone();
                    return latch.hold(move || connection.deliver_after(side, 0));
                }
                _ => {}
            }
        }

        self.receive_due_segments(side);
    }

    /// Passes the segments that have arrived to the reader.
    fn receive_due_segments(self: &Rc<Self>, side: usize) {
        let direction = &self.directions[side];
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
        let delay_ns =
            self.network
                .links
                .read(self.endpoints[0].node, self.endpoints[1].node, |link| *link.delay_ns.end());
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
    fn close(&self) {
        if !self.connection.directions[self.side].is_write_closed.replace(true) {
            self.connection.send(self.side, Vec::new());
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let Connection { network, endpoints, directions } = &*self.connection;
        directions[1 - self.side].is_broken.set(true);
        if !network.is_silent(&endpoints[self.side]) {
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
        let direction = &self.connection.directions[1 - self.side];
        let mut received = direction.received.borrow_mut();
        if received.is_empty() && !direction.is_at_end.get() {
            if direction.is_broken.get() {
                return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
            }
            register(&direction.reader, context);
            return Poll::Pending;
        }
        let length = received.as_slices().0.len().min(buffer.remaining());
        buffer.put_slice(&received.as_slices().0[..length]);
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
        let Connection { endpoints, directions, .. } = &*self.connection;
        let direction = &directions[self.side];
        let is_reset = directions[1 - self.side].is_broken.get();
        if is_reset || direction.is_write_closed.get() || !endpoints[self.side].is_alive() {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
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
