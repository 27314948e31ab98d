"""The types of a Raft core in Python: messages, effects, the log, and a server's fields.

This file belongs to the kit. Students write raft.py, and dispatch.py calls their functions.
Servers are numbers: s1 is 1. Times are milliseconds. Index 0 means "before the log".
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum

Server = int
Term = int
Index = int

# The maximum total size of the commands in a message with several entries.
MESSAGE_BYTES = 128 * 1024


class Role(str, Enum):
    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre_candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


class Timer(str, Enum):
    ELECTION = "election"
    HEARTBEAT = "heartbeat"
    QUORUM = "quorum"


@dataclass
class Config:
    """Timing and limits. All servers have the same. The defaults are for unit tests."""

    voters: list[Server]
    election_timeout_min: int = 300
    election_timeout_max: int = 600
    # The interval between a leader's heartbeats.
    heartbeat: int = 50
    # A leader steps down if no quorum has replied for this long (thesis §6.2).
    quorum_check: int = 600
    # False in lab 2A, where a leader sends only heartbeats.
    replicate: bool = True
    # False in labs 2A and 2B, where every change is durable at once.
    has_disk: bool = False
    # The maximum number of entries in an AppendEntries message.
    max_entries: int = 64
    # The maximum number of snapshot bytes in an InstallSnapshot message.
    max_chunk: int = 512


@dataclass
class Entry:
    """A log entry. `command` is None in the no-op that a new leader appends."""

    term: Term
    command: bytes | None


@dataclass
class Snap:
    """The service's state after the entry with this index and term."""

    index: Index
    term: Term
    data: bytes


# ---- Messages ------------------------------------------------------------------------------------


@dataclass
class VoteArgs:
    """The arguments of a `Vote` or a `PreVote`."""

    # The candidate's term; in a pre-vote, the term in which it would start an election.
    term: Term
    candidate: Server
    # The candidate's last log entry.
    last_index: Index
    last_term: Term


class Vote(VoteArgs):
    """RequestVote (Figure 2)."""


class PreVote(VoteArgs):
    """Asks whether the receiver would vote for this server in the next term (thesis §9.6)."""


@dataclass
class VoteReply:
    # The voter's current term, as in all replies.
    term: Term
    granted: bool


@dataclass
class AppendArgs:
    """AppendEntries (Figure 2)."""

    term: Term
    leader: Server
    # The entry before the new ones; 0 and 0 if they start the log, and in heartbeats.
    prev_index: Index
    prev_term: Term
    entries: list[Entry]
    # The leader's commit index.
    commit: Index

    def is_bare(self) -> bool:
        """Return whether this is a plain heartbeat, which every log accepts."""
        return self.prev_index == 0 and not self.entries


@dataclass
class Conflict:
    """A follower's hint that lets the leader skip a whole term at once (end of §5.3)."""

    # The term of the follower's entry at `prev_index`; None if its log is shorter.
    term: Term | None
    # The follower's first index with that term, or the index after its last entry.
    index: Index


@dataclass
class AppendReply:
    term: Term
    # Whether the follower's log matches the leader's up to the last entry of the message.
    success: bool
    conflict: Conflict | None = None


@dataclass
class InstallArgs:
    """InstallSnapshot (Figure 13): one chunk of the leader's snapshot."""

    term: Term
    leader: Server
    # The last entry that the snapshot covers.
    last_index: Index
    last_term: Term
    # The position of `data` in the snapshot.
    offset: int
    data: bytes
    # Whether this is the last chunk.
    done: bool


@dataclass
class InstallReply:
    term: Term
    # The number of bytes that the follower has, which is also the offset of the next chunk.
    received: int
    # Whether the follower has all the state that the snapshot covers.
    installed: bool


Req = Vote | PreVote | AppendArgs | InstallArgs
Rep = VoteReply | AppendReply | InstallReply


# ---- Effects -------------------------------------------------------------------------------------


class Effect:
    """An action for the kit. A message waits until every write before it is durable."""


@dataclass
class Send(Effect):
    to: Server
    request: Req
    # Send it without waiting for writes. Only for a leader's AppendEntries (thesis §10.2.1).
    now: bool = False


@dataclass
class Reply(Effect):
    """Answer this step's request. The kit adds it, with what your function returns."""

    reply: Rep


@dataclass
class SetTimer(Effect):
    """Set the timer to a random time in this range. Replaces an earlier setting."""

    timer: Timer
    min_ms: int
    max_ms: int


@dataclass
class StopTimer(Effect):
    timer: Timer


@dataclass
class Accept(Effect):
    """Answer a proposal with the position of its entry. It is not committed, and may never be."""

    index: Index
    term: Term


@dataclass
class Refuse(Effect):
    """Answer a proposal on a server that is not the leader, with the leader if it is known."""

    leader: Server | None


@dataclass
class Apply(Effect):
    """Deliver a committed command to the service, in log order. No-ops are not delivered."""

    index: Index
    term: Term
    command: bytes


@dataclass
class Restore(Effect):
    """Deliver a snapshot to the service. It replaces all state up to its index."""

    snapshot: Snap


@dataclass
class WriteTerm(Effect):
    term: Term
    vote: Server | None


@dataclass
class WriteLog(Effect):
    """Replace all entries on disk from `first_index` on."""

    first_index: Index
    entries: list[Entry]


@dataclass
class WriteSnapshot(Effect):
    snapshot: Snap


@dataclass
class Compact(Effect):
    """Delete the entries on disk up to this index, which the latest snapshot must cover."""

    upto: Index


# ---- The log -------------------------------------------------------------------------------------


class Log:
    """The entries after `base_index`, the last one that a snapshot covers; 0 without a snapshot.

    Change it only with `replace_from` and `compact`, or the kit does not learn of the change.
    """

    def __init__(self, base_index: Index, base_term: Term, entries: list[Entry]) -> None:
        self.base_index = base_index
        self.base_term = base_term
        self.entries = entries
        # What `replace_from` has done in this step.
        self.changes: list[WriteLog] = []

    def last_index(self) -> Index:
        """Return the last index, even if the snapshot covers it, or 0 if there is none."""
        return self.base_index + len(self.entries)

    def last_term(self) -> Term:
        return self.entries[-1].term if self.entries else self.base_term

    def entry(self, index: Index) -> Entry | None:
        """Return None if the snapshot covers the entry or the log is shorter."""
        offset = index - self.base_index - 1
        return self.entries[offset] if 0 <= offset < len(self.entries) else None

    def term_at(self, index: Index) -> Term | None:
        """Return an entry's term. It is also known for the last entry that the snapshot covers."""
        if index == self.base_index:
            return self.base_term
        entry = self.entry(index)
        return None if entry is None else entry.term

    def slice(self, first: Index, limit: int) -> list[Entry]:
        """Return the entries for one message: at most `limit`, and one even if it is large."""
        offset = max(first - self.base_index - 1, 0)
        entries = self.entries[offset : offset + limit]
        size = 0
        for count, entry in enumerate(entries):
            size += len(entry.command or b"")
            if size > MESSAGE_BYTES:
                return entries[: max(count, 1)]
        return entries

    def first_of_term_at(self, index: Index) -> Index:
        """Return the first index after the snapshot that has the same term as `index`."""
        term = self.term_at(index)
        while index > self.base_index + 1 and self.term_at(index - 1) == term:
            index -= 1
        return index

    def last_of_term(self, term: Term) -> Index | None:
        for index in range(self.last_index(), max(self.base_index - 1, 0), -1):
            if self.term_at(index) == term:
                return index
        return None

    def replace_from(self, first: Index, entries: list[Entry]) -> None:
        """Replace all entries from index `first` on."""
        if not self.base_index < first <= self.last_index() + 1:
            raise IndexError(
                f"cannot write entries at index {first} to a log that contains "
                f"{self.base_index + 1} to {self.last_index()}"
            )
        self.entries[first - self.base_index - 1 :] = entries
        self.changes.append(WriteLog(first, list(entries)))

    def compact(self, index: Index, term: Term) -> None:
        """Remove what a snapshot covers, and the rest too if the log lacks its last entry."""
        if index <= self.base_index:
            return
        if self.term_at(index) == term:
            del self.entries[: index - self.base_index]
        else:
            self.entries.clear()
        self.base_index = index
        self.base_term = term


# ---- A server ------------------------------------------------------------------------------------


@dataclass
class Hard:
    """The persistent state of Figure 2, except the log."""

    term: Term
    vote: Server | None


@dataclass
class Saved:
    """What a server finds on its disk when it starts."""

    hard: Hard
    snap: Snap | None
    # After a crash between the two writes, it still has entries that the snapshot covers.
    log: Log


@dataclass
class Durable:
    """What is known to be on disk."""

    hard: Hard
    last_index: Index
    last_term: Term


@dataclass
class Membership:
    """The servers of the cluster."""

    voters: list[Server]

    def others(self, me: Server) -> list[Server]:
        return [server for server in self.voters if server != me]

    def is_voter(self, server: Server) -> bool:
        return server in self.voters

    def is_quorum(self, servers: set[Server]) -> bool:
        return len(servers.intersection(self.voters)) * 2 > len(self.voters)

    def agreed(self, match_index: Callable[[Server], Index]) -> Index:
        """Return the highest index that a quorum has, given each voter's highest."""
        indexes = sorted(map(match_index, self.voters))
        return indexes[(len(indexes) - 1) // 2]


@dataclass
class Progress:
    """The leader's replication state for another server."""

    # The next index to send. (Figure 2: nextIndex)
    next: Index
    # The highest index known to be replicated there; never decreases. (Figure 2: matchIndex)
    matched: Index = 0
    # The commit index that the server has received, capped at the last entry of the message that
    # carried it. The kit resets it after each quorum check, for servers that have restarted.
    told: Index = 0
    # The last index of the snapshot being sent, and how many of its bytes the server has.
    received: tuple[Index, int] = (0, 0)
    # The number of unacknowledged messages; at most `IN_FLIGHT`, or 1 while `probing`.
    in_flight: int = 0
    # Whether the leader is still looking for the point where the logs match.
    probing: bool = True


@dataclass
class Incoming:
    """A partially received snapshot. `Incoming()` is none."""

    # The sending leader's term, and the snapshot's last index and term. The same snapshot from
    # another leader may have different bytes.
    which: tuple[Term, Index, Term] = (0, 0, 0)
    data: bytearray = field(default_factory=bytearray)


class Core:
    """The fields of one Raft server."""

    def __init__(self, me: Server, config: Config) -> None:
        self.me = me
        self.config = config
        self.membership = Membership(config.voters)
        # The latest term this server has seen; never decreases. (Figure 2: currentTerm)
        self.term: Term = 0
        # Who received this server's vote in `term`; set at most once per term. (Figure 2: votedFor)
        self.vote: Server | None = None
        self.role = Role.FOLLOWER
        # The leader of `term`, while this server considers it alive. A leader stores its own ID.
        self.leader: Server | None = None
        # Who granted the current vote or pre-vote; empty unless this server is asking for them.
        self.votes: set[Server] = set()
        # Who has replied to this leader since its last quorum check; empty in other roles.
        self.heard: set[Server] = set()
        self.log = Log(0, 0, [])
        # The highest index known to be committed; never decreases; at most the last index.
        self.commit: Index = 0
        # The highest index delivered to the service; never decreases; at most `commit`.
        self.applied: Index = 0
        # The leader's replication state for every other server; reset when it is elected.
        self.progress: dict[Server, Progress] = {}
        self.durable = Durable(Hard(0, None), 0, 0)
        # The latest snapshot. It covers exactly the entries that were removed from the log.
        self.snap: Snap | None = None
        self.incoming = Incoming()

    def hard(self) -> Hard:
        return Hard(self.term, self.vote)

    def election_timer(self) -> SetTimer:
        """Return the effect that starts or resets the election timer."""
        config = self.config
        return SetTimer(Timer.ELECTION, config.election_timeout_min, config.election_timeout_max)
