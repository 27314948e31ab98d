//! Determines how many copies of each message must be in flight at each point of a recorded run, so
//! that every arrival can be replayed. A message that the network duplicated, or that never
//! arrived, is indistinguishable from any other with the same content.

use super::from_run::{MessageKey, arriving_message, key};
use super::message::Message;
use crate::record::{RecordedInput, RecordedStep};
use raft::core::{Call, Durability, Durable, Effect, Input, Req, Saved, Server};
use raft::release::Release;
use raft::storage;
use std::collections::{BTreeMap, VecDeque};

/// For each message, the positions in the run at which it is sent or arrives, and how many copies
/// must be in flight just before each position.
pub(super) struct RequiredCopies(BTreeMap<MessageKey, Vec<(usize, usize)>>);

impl RequiredCopies {
    pub(super) fn from_recording(
        recording: &[RecordedStep],
        durability: Durability,
    ) -> RequiredCopies {
        let mut events: BTreeMap<MessageKey, Vec<(usize, bool)>> = BTreeMap::new();
        let mut senders: BTreeMap<Server, Sender> = BTreeMap::new();
        for (index, (input, effects)) in recording.iter().enumerate() {
            let me = match input {
                RecordedInput::Start(me, saved) => {
                    senders.insert(*me, Sender { image: (**saved).clone(), ..Sender::default() });
                    *me
                }
                RecordedInput::Input(me, input) => {
                    if let Some(key) = arriving_message(*me, input) {
                        events.entry(key).or_default().push((index, true));
                    }
                    *me
                }
            };
            let sender = senders.entry(me).or_default();
            if let RecordedInput::Input(_, input) = input {
                sender.handle_input(input);
            }
            for (to, message) in sender.released_messages(effects, durability) {
                events.entry(key(me, to, &message)).or_default().push((index, false));
            }
        }
        RequiredCopies(
            events.into_iter().map(|(key, events)| (key, count_copies(&events))).collect(),
        )
    }

    /// Returns how many copies of a message must be in flight after the event at this position.
    pub(super) fn count_after(&self, index: usize, key: &MessageKey) -> usize {
        let Some(counts) = self.0.get(key) else { return 0 };
        let next = counts.partition_point(|(at, _)| *at <= index);
        counts.get(next).map_or(0, |(_, needed)| *needed)
    }

    /// Returns whether a message arrives again after this position.
    pub(super) fn arrives_after(&self, index: usize, key: &MessageKey) -> bool {
        // At least one copy is needed immediately before an arrival.
        self.0
            .get(key)
            .is_some_and(|moves| moves.iter().rev().any(|(at, needed)| *at > index && *needed > 0))
    }
}

/// Counts backwards from the end: each arrival needs one more copy, and each send provides one.
fn count_copies(events: &[(usize, bool)]) -> Vec<(usize, usize)> {
    let mut needed = 0_usize;
    let mut counts = Vec::new();
    for (index, is_arrival) in events.iter().rev() {
        needed = if *is_arrival { needed + 1 } else { needed.saturating_sub(1) };
        counts.push((*index, needed));
    }
    counts.reverse();
    counts
}

/// Tracks which messages a server sends and when. Most are held until its writes are durable, and a
/// crash discards those.
#[derive(Default)]
struct Sender {
    image: Saved,
    writes: VecDeque<(u64, Durable)>,
    release: Release,
    requests: BTreeMap<Call, (Server, Req)>,
}

impl Sender {
    fn handle_input(&mut self, input: &Input) {
        match input {
            Input::Request { from, call, req } => {
                drop(self.requests.insert(*call, (*from, req.clone())))
            }
            Input::Written(durable) => {
                if let Some(last) = self.writes.iter().rposition(|(_, reached)| reached == durable)
                {
                    self.release.synced(self.writes[last].0);
                    self.writes.drain(..=last);
                }
            }
            _ => {}
        }
    }

    fn released_messages(
        &mut self,
        effects: &[Effect],
        durability: Durability,
    ) -> Vec<(Server, Message)> {
        let mut released = Vec::new();
        for effect in effects {
            if let Effect::Write(write) = effect {
                let number = self.release.wrote();
                if durability == Durability::Assumed {
                    self.release.synced(number);
                } else {
                    storage::apply(&mut self.image, write);
                    self.writes.push_back((number, storage::durable(&self.image)));
                }
            } else {
                released.extend(self.release.offer(effect.clone()));
            }
        }
        released.extend(std::iter::from_fn(|| self.release.pop()));
        let to_message = |effect| match effect {
            Effect::Send { to, req, .. } => Some((to, Message::Request(req))),
            Effect::Reply { call, rep } => {
                self.requests.remove(&call).map(|(from, req)| (from, Message::Reply(req, rep)))
            }
            _ => None,
        };
        released.into_iter().filter_map(to_message).collect()
    }
}
