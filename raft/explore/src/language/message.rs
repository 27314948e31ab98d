//! Messages between cores and their names in scripts.

use raft::core::Req;
pub use raft::stepping::Message;
use raft::stepping::Packet;

/// Returns the name in scripts of `packet`, which is an element of `packets`: its link, its topic,
/// and its position among such messages unless it is the oldest. For example, `s1->s2 vote 2`.
pub fn message_name<T>(packets: &[Packet<T>], packet: &Packet<T>) -> String {
    let kind_of = |packet: &Packet<T>| (packet.from, packet.to, Topic::of(packet));
    let older = packets.iter().take_while(|other| !std::ptr::eq(*other, packet));
    let name = format!("{}->{} {}", packet.from, packet.to, Topic::of(packet).word());
    match older.filter(|other| kind_of(other) == kind_of(packet)).count() {
        0 => name,
        count => format!("{name} {}", count + 1),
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

    /// Returns the topic of a message in flight.
    pub fn of<T>(packet: &Packet<T>) -> Topic {
        Topic::from_request(packet.message.request())
    }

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
