//! The ways to tamper with one event that the judge does not always notice, and why each of them
//! cannot hide a violation.

use labrpc::schema::Action;

pub(super) struct Harmless {
    /// The names of the events, separated by spaces; `*` for all.
    events: &'static str,
    /// `repeat`, `insert`, `earlier`, `later`, or the names of changed fields.
    ways: &'static str,
    pub(super) reason: &'static str,
}

impl Harmless {
    pub(super) fn covers(&self, action: Action, way: &str) -> bool {
        let lists =
            |list: &str, word: &str| list.split(' ').any(|item| item == word || item == "*");
        lists(self.events, action.name()) && lists(self.ways, way)
    }
}

#[rustfmt::skip]
pub(super) const HARMLESS: &[Harmless] = &[
    Harmless {
        events: "*",
        ways: "state.leaderId",
        reason: "It is only a hint for clients. CoordElected shows who leads.",
    },
    Harmless {
        events: "*",
        ways: "state.role state.votedFor state.commitIndex state.lastIndex state.lastTerm",
        reason: "DS8 compares these fields with the events that speak of them. Elsewhere, they decide \
                 nothing: votes, leadership, commits and logs are judged by their own events.",
    },
    Harmless {
        events: "ServerJoining CoordFail PreVoteConfirm PreVoteRequest PreVoteReject Apply ServerFail Recv TimerFired",
        ways: "state.term",
        reason: "E1 accepts a term only if it lies between those of the neighbouring records, so the \
                 server merely enters a term one record earlier or later.",
    },
    Harmless {
        events: "*",
        ways: "earlier later",
        reason: "The result is another legal order. Every rule is judged on the new order, so a \
                 decision that now precedes its evidence is a violation.",
    },
    Harmless {
        events: "Send Recv AppendEntry VoteRequest PreVoteRequest",
        ways: "repeat insert",
        reason: "Messages may be retried, lost and delivered twice. The new message is judged like \
                 any other.",
    },
    Harmless {
        events: "Send",
        ways: "kind term to votesFor matchIndex",
        reason: "DS9 compares a message that arrives with its Send, and D1 compares each promise with \
                 the disk. What remains is a message that is lost, or promises only what is true.",
    },
    Harmless {
        events: "AppendEntry",
        ways: "to prevIndex leaderCommit",
        reason: "The request still agrees with the leader's log and commit index, so the leader was \
                 free to send it.",
    },
    Harmless {
        events: "AppendEntry",
        ways: "prevTerm",
        reason: "L5 cannot compare it with an entry that the leader has compacted. A wrong term can \
                 only lead to a rejection, or L2 and L5 find it in the follower's log.",
    },
    Harmless {
        events: "AppendConfirm AppendReject",
        ways: "matchIndex insert",
        reason: "The follower confirms less than it has, which can only delay a commit.",
    },
    Harmless {
        events: "CoordFail",
        ways: "repeat insert",
        reason: "The judge reads no clock, so a timer may fire at any time.",
    },
    Harmless {
        events: "PreVoteRequest PreVoteConfirm PreVoteReject",
        ways: "term candidateServerId reason repeat insert",
        reason: "A pre-vote promises nothing, and E11 still finds a quorum for every candidacy.",
    },
    Harmless {
        events: "VoteConfirm VoteReject",
        ways: "repeat insert",
        reason: "A voter may give the same answer again, and E4 counts each voter once.",
    },
    Harmless {
        events: "CoordCommit ServerCommit",
        ways: "index repeat insert",
        reason: "The entry is committed and in the log, and a commit covers all earlier entries.",
    },
    Harmless {
        events: "CoordStepDown ServerFail",
        ways: "repeat insert serverId",
        reason: "A leader may give up, or suspect another member, at any time. Neither changes a log.",
    },
    Harmless {
        events: "LogWrite SnapshotWrite LogCompact Restored ConfigEntry ConfigChange",
        ways: "repeat insert",
        reason: "Storing the same contents again changes nothing. Different contents are judged like \
                 those of any other write.",
    },
    Harmless {
        events: "LogWrite",
        ways: "term votedFor from",
        reason: "A write of entries only repeats the term and the vote. A vote counts when Durable or \
                 Send shows it, and a write without entries at the end of the log changes nothing.",
    },
    Harmless {
        events: "Durable",
        ways: "term votedFor lastIndex lastTerm snapIndex repeat insert",
        reason: "DS9 refuses a sync that claims more than was written. One that claims less, or fits \
                 no write, leaves fewer copies for L3 to count.",
    },
    Harmless {
        events: "SnapshotTaken SnapshotInstalled LogCompact",
        ways: "index digest upto repeat insert",
        reason: "The snapshot still covers only committed entries, and the compaction only entries \
                 of a snapshot. Services may encode the same state differently.",
    },
    Harmless {
        events: "ConfigEntry",
        ways: "index entryTerm",
        reason: "It describes an entry that is in no log. The records of other servers show the real \
                 entry's configuration, and M3 checks that this server uses it.",
    },
    Harmless {
        events: "ReadPoint",
        ways: "id index repeat insert",
        reason: "The ID is only a name, and K4 still finds a confirmation and a recent enough index.",
    },
];
