//! Determines how many copies of each message must be in flight at each point of a recorded run, so
//! that every arrival can be replayed. A message that the network duplicated, or that never
//! arrived, is indistinguishable from any other with the same content.

use super::from_run::{MessageKey, arriving_message, key_of};
use super::world::{Packet, Tag};
use crate::record::{RecordedInput, RecordedStep};
use raft::core::{Durability, Durable, Effect, Input, Saved, Server};
use raft::stepping::ServerIo;
use raft::storage;
use std::collections::BTreeMap;

/// For each message, the points in the run at which it is sent or arrives, in order.
pub(super) struct RequiredCopies(BTreeMap<MessageKey, Vec<Point>>);

/// A point at which a message is sent or arrives.
struct Point {
    /// The position in the run.
    position: usize,
    is_arrival: bool,
    /// The number of copies that must be in flight just before it. Set by [`count_copies`].
    copies: usize,
}

impl RequiredCopies {
    pub(super) fn from_recording(
        recording: &[RecordedStep],
        durability: Durability,
    ) -> RequiredCopies {
        let mut points: BTreeMap<MessageKey, Vec<Point>> = BTreeMap::new();
        let mut senders: BTreeMap<Server, Sender> = BTreeMap::new();
        for (position, (input, effects)) in recording.iter().enumerate() {
            let (RecordedInput::Start(me, _) | RecordedInput::Input(me, _)) = *input;
            let sender = senders.entry(me).or_default();
            match input {
                RecordedInput::Start(_, saved) => *sender = Sender::new(saved),
                RecordedInput::Input(_, input) => {
                    sender.handle_input(me, input);
                    if let Some(key) = arriving_message(me, input) {
                        let arrival = Point { position, is_arrival: true, copies: 0 };
                        points.entry(key).or_default().push(arrival);
                    }
                }
            }
            for packet in sender.released_messages(me, effects, durability) {
                let send = Point { position, is_arrival: false, copies: 0 };
                points.entry(key_of(&packet)).or_default().push(send);
            }
        }

        for points in points.values_mut() {
            count_copies(points);
        }
        RequiredCopies(points)
    }

    /// Returns how many copies of a message must be in flight after the event at this position.
    pub(super) fn count_after(&self, position: usize, key: &MessageKey) -> usize {
        self.points_after(position, key).first().map_or(0, |next| next.copies)
    }

    /// Returns whether a message arrives again after this position.
    pub(super) fn arrives_after(&self, position: usize, key: &MessageKey) -> bool {
        self.points_after(position, key).iter().any(|point| point.is_arrival)
    }

    fn points_after(&self, position: usize, key: &MessageKey) -> &[Point] {
        let Some(points) = self.0.get(key) else { return &[] };
        &points[points.partition_point(|point| point.position <= position)..]
    }
}

/// Counts backwards from the end: each arrival needs one more copy, and each send provides one.
fn count_copies(points: &mut [Point]) {
    let mut needed = 0_usize;
    for point in points.iter_mut().rev() {
        needed = if point.is_arrival { needed + 1 } else { needed.saturating_sub(1) };
        point.copies = needed;
    }
}

/// Tracks which messages a server sends and when. Most are held until its writes are durable, and a
/// crash discards those.
#[derive(Default)]
struct Sender {
    io: ServerIo<Tag>,
    /// The disk after all writes so far, durable or not.
    image: Saved,
    /// For each unsynced write, the state that is durable once a sync has covered it.
    durable_after: Vec<Durable>,
}

impl Sender {
    fn new(disk: &Saved) -> Sender {
        Sender { io: ServerIo::new(disk.clone()), image: disk.clone(), durable_after: Vec::new() }
    }

    fn handle_input(&mut self, me: Server, input: &Input) {
        match input {
            Input::Request { from, call, req } => {
                self.io.calls.insert(*call, Packet::request(*from, me, req.clone()));
            }
            Input::Written(durable) => {
                if let Some(last) = self.durable_after.iter().rposition(|after| after == durable) {
                    self.durable_after.drain(..=last);
                    self.io.sync(last + 1);
                }
            }
            _ => {}
        }
    }

    /// Performs the effects of a step, and returns the messages that leave the server.
    fn released_messages(
        &mut self,
        me: Server,
        effects: &[Effect],
        durability: Durability,
    ) -> Vec<Packet> {
        let mut released = Vec::new();
        for effect in effects.iter().cloned() {
            match effect {
                Effect::Write(write) if durability == Durability::Real => {
                    storage::apply(&mut self.image, &write);
                    self.durable_after.push(storage::durable(&self.image));
                    self.io.write(write);
                }
                effect => released.extend(self.io.release.offer(effect)),
            }
        }
        released.extend(std::iter::from_fn(|| self.io.release.pop()));
        released.into_iter().filter_map(|effect| self.io.packet(me, effect)).collect()
    }
}
