//! Messages between cores and their names in scripts.

use raft::core::{Rep, Req};

/// A message between two cores. A reply contains the request that it belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    Request(Req),
    Reply(Req, Rep),
}

impl Message {
    /// Returns the request: either the message itself or the one that it replies to.
    pub fn request(&self) -> &Req {
        let (Message::Request(req) | Message::Reply(req, _)) = self;
        req
    }

    /// Returns whether the message asks a server to change its log or snapshot.
    pub fn is_replication(&self) -> bool {
        matches!(self, Message::Request(Req::Append(_) | Req::Install(_)))
    }
}

/// The message kind. A request and its reply have the same topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    PreVote,
    Vote,
    /// Any AppendEntries message.
    Append,
    /// An AppendEntries message that refers to no log entry.
    Heartbeat,
    /// Any other AppendEntries message.
    Entries,
    Install,
    TimeoutNow,
}

impl Topic {
    const ALL: [Topic; 7] = [
        Topic::PreVote,
        Topic::Vote,
        Topic::Append,
        Topic::Heartbeat,
        Topic::Entries,
        Topic::Install,
        Topic::TimeoutNow,
    ];

    /// Returns the topic of a request and its reply.
    pub fn from_request(req: &Req) -> Topic {
        match req {
            Req::PreVote(_) => Topic::PreVote,
            Req::Vote(_) | Req::VoteNow(_) => Topic::Vote,
            Req::Append(args) if args.is_bare() => Topic::Heartbeat,
            Req::Append(_) => Topic::Entries,
            Req::Install(_) => Topic::Install,
            Req::TimeoutNow(_) => Topic::TimeoutNow,
        }
    }

    /// Returns whether this topic includes `other`.
    pub fn includes(self, other: Topic) -> bool {
        self == other
            || (self == Topic::Append && matches!(other, Topic::Heartbeat | Topic::Entries))
    }

    /// Returns the topic's name in scripts.
    pub fn word(self) -> &'static str {
        match self {
            Topic::PreVote => "prevote",
            Topic::Vote => "vote",
            Topic::Append => "append",
            Topic::Heartbeat => "heartbeat",
            Topic::Entries => "entries",
            Topic::Install => "install",
            Topic::TimeoutNow => "timeoutnow",
        }
    }

    pub fn from_word(word: &str) -> Option<Topic> {
        Topic::ALL.into_iter().find(|topic| topic.word() == word)
    }
}
