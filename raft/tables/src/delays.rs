//! Which replies a slow link delays, and those that are on their way.

use crate::set::S3;
use labrpc::schema::Stamp;
use raft::core::{Ms, Req};
use raft::stepping::{Message, Packet};
use std::collections::VecDeque;

/// The replies that a slow link delays.
#[derive(Clone, Copy, Default)]
pub(crate) enum Delay {
    #[default]
    None,
    All(Ms),
    /// Only the replies of s3 to messages with entries or with bytes of a snapshot.
    Data(Ms),
}

#[derive(Clone, Default)]
pub(crate) struct SlowLink {
    pub(crate) delay: Delay,
    /// The replies on their way, oldest first.
    pub(crate) replies: VecDeque<SlowReply>,
}

#[derive(Clone)]
pub(crate) struct SlowReply {
    pub(crate) arrives_at: Ms,
    pub(crate) packet: Packet<Option<Stamp>>,
}

impl SlowLink {
    /// Returns the time that this message takes, if the link delays it.
    pub(crate) fn delay_of(&self, packet: &Packet<Option<Stamp>>) -> Option<Ms> {
        let Message::Reply(req, _) = &packet.message else { return None };
        match self.delay {
            Delay::All(ms) => Some(ms),
            Delay::Data(ms) if packet.from == S3 && carries_data(req) => Some(ms),
            Delay::None | Delay::Data(_) => None,
        }
    }
}

fn carries_data(req: &Req) -> bool {
    match req {
        Req::Append(args) => !args.entries.is_empty(),
        Req::Install(args) => !args.data.is_empty(),
        _ => false,
    }
}
