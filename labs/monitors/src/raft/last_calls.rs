//! Remembers each leader's last call with entries or a snapshot chunk, and how it ended. If a
//! follower stays behind, that call is where replication stopped.

use labrpc::schema::{EntryId, Event, Index, Kind, Record, Says, Server, Stamp, Term};
use raftlab_types::sorted::SortedMap;
use tracecheck_judge::Witness;

/// The last calls, by leader and follower.
#[derive(Default)]
pub struct LastCalls {
    calls: SortedMap<(Server, Server), LastCall>,
}

/// A call with entries or a snapshot chunk.
#[derive(Clone, Copy)]
pub struct LastCall {
    pub term: Term,
    /// When it was sent, in virtual nanoseconds.
    pub t_ns: u64,
    at: Stamp,
    follower: Server,
    payload: Payload,
    /// The last reply that accepted or rejected such a payload. The trace does not link a reply to
    /// its call, so a rejection may belong to another one.
    reply: Option<Reply>,
    /// The last reply of any kind since the call.
    last_contact: Option<Stamp>,
    /// The acknowledgement of an earlier call with the same payload.
    earlier_ack: Option<Stamp>,
}

#[derive(Clone, Copy)]
struct Reply {
    at: Stamp,
    says: Says,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Payload {
    Entries { last: Index },
    Chunk { upto: Index, offset: u64 },
}

impl LastCalls {
    pub fn observe(&mut self, server: Server, record: &Record) {
        let (follower, term, payload) = match record.event {
            Event::AppendEntry { to, term, ref entries, .. } => {
                let Some(&EntryId(last, ..)) = entries.last() else { return };
                (to, term, Payload::Entries { last })
            }
            Event::Send { to, term, says: Some(Says::Chunk { upto, offset, .. }), .. } => {
                (to, term, Payload::Chunk { upto, offset })
            }
            Event::Recv { kind: Kind::AppendReply | Kind::InstallReply, from, says, .. } => {
                if let Some(call) = self.calls.get_mut(&(server, from)) {
                    call.record_reply(record.at, says);
                }
                return;
            }
            _ => return,
        };

        let earlier_ack = match self.calls.get(&(server, follower)) {
            Some(call) if call.term == term && call.payload == payload => call.last_ack(),
            _ => None,
        };
        let Record { at, t_ns, .. } = *record;
        let call = LastCall {
            term,
            t_ns,
            at,
            follower,
            payload,
            reply: None,
            last_contact: None,
            earlier_ack,
        };
        self.calls.insert((server, follower), call);
    }

    pub fn get(&self, leader: Server, follower: Server) -> Option<LastCall> {
        self.calls.get(&(leader, follower)).copied()
    }
}

impl LastCall {
    /// Notes a reply from the follower. `says` is the trace's summary of the reply's content.
    fn record_reply(&mut self, at: Stamp, says: Option<Says>) {
        self.last_contact = Some(at);
        let Some(says) = says else { return };
        let is_relevant = match (self.payload, says) {
            (Payload::Entries { last }, Says::Agree(index)) => index >= last,
            (Payload::Entries { .. }, Says::Refused | Says::Differ { .. }) => true,
            (Payload::Chunk { .. }, Says::Received(_) | Says::Installed) => true,
            _ => false,
        };
        if is_relevant {
            self.reply = Some(Reply { at, says });
        }
    }

    fn last_ack(&self) -> Option<Stamp> {
        match self.reply {
            Some(Reply { at, says: Says::Agree(_) | Says::Installed }) => Some(at),
            _ => self.earlier_ack,
        }
    }

    pub fn has_reply(&self) -> bool {
        self.reply.is_some()
    }

    /// If the follower had already acknowledged this payload, returns the records that show it.
    pub fn needless_repetition(&self) -> Option<Vec<Witness>> {
        Some(vec![
            Witness { at: self.earlier_ack?, note: "acknowledged".to_owned() },
            Witness { at: self.at, note: "sent again".to_owned() },
        ])
    }

    /// Describes the call and how it ended, as the end of a sentence that starts with "it".
    pub fn describe(&self) -> String {
        let follower = self.follower;
        let payload = match self.payload {
            Payload::Entries { last } => format!("entries up to {last}"),
            Payload::Chunk { offset, .. } => format!("the snapshot chunk at byte {offset}"),
        };
        let ending = match self.reply.map(|reply| reply.says) {
            None => "and got no reply to that call".to_owned(),
            Some(Says::Agree(_)) => format!("which {follower} acknowledged"),
            Some(Says::Installed) => {
                format!("and {follower} then reported the snapshot as installed")
            }
            Some(Says::Received(bytes)) => {
                format!("and {follower} then reported {bytes} bytes received")
            }
            Some(_) => "and then received a rejection".to_owned(),
        };
        format!("sent {payload} at {:.3} s, {ending}", self.t_ns as f64 / 1e9)
    }

    /// Returns the leader's records of the call, of its reply, and of the follower's latest reply.
    /// A report shows the leader's fields at the last of them.
    pub fn witnesses(&self) -> Vec<Witness> {
        let follower = self.follower;
        let reply_at = self.reply.map(|reply| reply.at);
        let ending = if reply_at.is_some() { "" } else { "; no reply" };
        let note = format!("the last data for {follower}{ending}");

        let mut witnesses = vec![Witness { at: self.at, note }];
        if let Some(at) = reply_at {
            witnesses.push(Witness { at, note: "the reply".to_owned() });
        }
        if let Some(at) = self.last_contact
            && Some(at) != reply_at
        {
            witnesses.push(Witness { at, note: format!("{follower}'s latest reply") });
        }
        witnesses
    }
}
