"""Lab 2: a Raft server. This is the only file that is graded.

raftkit.py describes the fields, messages and effects, and dispatch.py calls these functions. They
never send, wait or read a clock: they append effects to `out`, and the kit carries those out.

Any request or reply may be lost, repeated, or delayed until a later term.
"""

from raftkit import (
    Accept,
    AppendArgs,
    AppendReply,
    Apply,
    Compact,
    Config,
    Conflict,
    Core,
    Effect,
    Entry,
    Hard,
    Incoming,
    Index,
    InstallArgs,
    InstallReply,
    PreVote,
    Progress,
    Refuse,
    Restore,
    Role,
    Saved,
    Send,
    Server,
    SetTimer,
    Snap,
    StopTimer,
    Term,
    Timer,
    Vote,
    VoteArgs,
    VoteReply,
    WriteLog,
    WriteSnapshot,
    WriteTerm,
)

# The maximum number of unacknowledged AppendEntries messages per follower.
IN_FLIGHT = 2


class Raft(Core):
    def __init__(self, me: Server, config: Config) -> None:
        """Set your own fields here. Variables of the class or the module belong to all servers."""
        super().__init__(me, config)

    # ---- Lab 2A: roles ---------------------------------------------------------------------------

    # region lab2a: become a follower in this term, whatever your role was; keep this term's promises, but not those of an earlier one (Figure 2)
    def become_follower(self, term: Term, leader: Server | None, out: list[Effect]) -> None:
        """Become a follower in `term`, which is not lower than the current one.

        Afterwards, only the election timer is running. If it was already running, it is not reset.
        """
        assert term >= self.term, f"the term must never decrease: {self.term} to {term}"
        if term > self.term:
            self.term = term
            # A vote binds for its whole term. Clearing it earlier could elect two leaders (§5.2).
            self.vote = None

        # A leader has no election timer running, so it could never campaign again (§5.2).
        if self.role is Role.LEADER:
            out.append(StopTimer(Timer.HEARTBEAT))
            out.append(StopTimer(Timer.QUORUM))
            out.append(self.election_timer())

        self.role = Role.FOLLOWER
        self.leader = leader
        self.votes.clear()
        self.heard.clear()

    # region lab2a: find out whether you could win an election in the next term, and start it if so; an attempt that fails must not be the last (thesis §9.6)
    def become_pre_candidate(self, out: list[Effect]) -> None:
        """Ask the other voters whether this server could win, without incrementing the term."""
        assert self.role is not Role.LEADER, "a leader must not start a pre-vote"
        self.role = Role.PRE_CANDIDATE
        self.leader = None
        self.votes = {self.me}
        # If these requests are lost or rejected, the timer starts the next attempt (§5.2).
        out.append(self.election_timer())

        # Only the request has the next term: an isolated server must not raise its own.
        request = PreVote(self.term + 1, self.me, self.log.last_index(), self.log.last_term())
        for to in self.membership.others(self.me):
            out.append(Send(to, request))

        # The only voter of a cluster gets no reply that would trigger this check.
        if self.membership.is_quorum(self.votes):
            self.become_candidate(out)

    # region lab2a: campaign in a new term, in which only real votes count; an election without a winner must not be the last (§5.2)
    def become_candidate(self, out: list[Effect]) -> None:
        """Start an election, after a quorum has granted its pre-votes.

        This server's own vote counts only once it is durable. The kit then adds it to `votes` and
        calls `count_votes`.
        """
        assert self.role is Role.PRE_CANDIDATE, "an election must follow a pre-vote"
        self.role = Role.CANDIDATE
        # Votes of the current term may be taken already, so every election needs a new term (§5.2).
        self.term += 1
        self.vote = self.me
        # Pre-votes promise nothing, so they must not count as votes (thesis §9.6).
        self.votes.clear()
        # After a split vote, a new random timeout lets one candidate retry first (§5.2).
        out.append(self.election_timer())

        request = Vote(self.term, self.me, self.log.last_index(), self.log.last_term())
        for to in self.membership.others(self.me):
            out.append(Send(to, request))

    # region lab2a: take office, so that no server starts an election while you can reach a quorum, and you notice when you cannot (§5.2, thesis §6.2)
    def become_leader(self, out: list[Effect]) -> None:
        """Become the leader of the current term after winning its election."""
        assert self.role is Role.CANDIDATE, "only a candidate can become leader"
        self.role = Role.LEADER
        self.leader = self.me
        self.votes.clear()
        self.heard.clear()

        # Nobody sends a leader heartbeats, so its election timer would fire and depose it.
        out.append(StopTimer(Timer.ELECTION))
        out.append(SetTimer(Timer.QUORUM, self.config.quorum_check, self.config.quorum_check))
        # The others' election timers are running; only a heartbeat prevents another election.
        self.on_heartbeat_timeout(out)

    # ---- Lab 2A: timers --------------------------------------------------------------------------

    # region lab2a: stop relying on the leader; only a voter in `membership` may try to replace it, but every server needs a next timeout (§5.2)
    def on_election_timeout(self, out: list[Effect]) -> None:
        """Handle the election timer: no message from a leader has arrived in time."""
        # While this server believes in a live leader, it rejects every candidate (thesis §4.2.3).
        self.leader = None
        if self.membership.is_voter(self.me):
            self.become_pre_candidate(out)
        else:
            out.append(self.election_timer())

    # region lab2a: for as long as you are the leader, keep every other server from starting an election (§5.2)
    def on_heartbeat_timeout(self, out: list[Effect]) -> None:
        """Handle the heartbeat timer: a leader sends the next heartbeats."""
        # A heartbeat claims leadership, so a server that has stepped down sends none (§5.2).
        if self.role is not Role.LEADER:
            return

        out.append(SetTimer(Timer.HEARTBEAT, self.config.heartbeat, self.config.heartbeat))
        heartbeat = AppendArgs(self.term, self.me, 0, 0, [], self.commit)
        for to in self.membership.others(self.me):
            out.append(Send(to, heartbeat, now=True))

    # region lab2a: remain the leader only as long as a quorum replies between one check and the next (thesis §6.2)
    def on_quorum_timeout(self, out: list[Effect]) -> None:
        """Handle the quorum timer: a leader checks that it can still reach a quorum."""
        if self.role is not Role.LEADER:
            return

        self.heard.add(self.me)
        if self.membership.is_quorum(self.heard):
            # Each check needs new replies, or old ones would keep an isolated leader in office.
            self.heard.clear()
            out.append(SetTimer(Timer.QUORUM, self.config.quorum_check, self.config.quorum_check))
        else:
            # This leader cannot commit anything. Stepping down sends its clients elsewhere.
            self.become_follower(self.term, None, out)

    # ---- Lab 2A: requests ------------------------------------------------------------------------

    # region lab2a: say whether you would vote for this candidate in a new term; refuse if the request's term is not new to you (thesis §9.6)
    def on_pre_vote(self, args: VoteArgs) -> VoteReply:
        """Handle a pre-vote request. It changes no state."""
        granted = (
            args.term > self.term
            and self.leader is None
            and self.is_up_to_date(args.last_index, args.last_term)
        )
        return VoteReply(self.term, granted)

    # region lab2a: grant your vote unless that could elect a second leader in a term, elect one that lacks a committed entry, or depose a live one (Figure 2, thesis §4.2.3)
    def on_vote(self, args: VoteArgs, out: list[Effect]) -> VoteReply:
        """Handle RequestVote."""
        # The reply's term updates a stale candidate (§5.1). A live leader is not deposed.
        if args.term < self.term or self.leader is not None:
            return VoteReply(self.term, granted=False)
        # Adopt the term first, even if the vote is denied: an older vote no longer binds (§5.1).
        if args.term > self.term:
            self.become_follower(args.term, None, out)

        # One vote per term means one leader per term. A repeated request gets the same answer.
        is_free = self.vote is None or self.vote == args.candidate
        # The log check ensures that the winner has every committed entry (§5.4.1).
        granted = is_free and self.is_up_to_date(args.last_index, args.last_term)
        if granted:
            self.become_follower(self.term, None, out)
            self.vote = args.candidate
            # Only a granted vote resets the timer, or a hopeless candidate could stall the rest.
            out.append(self.election_timer())
        return VoteReply(self.term, granted)

    # region lab2a: follow the sender if it can be the current leader; otherwise change nothing, and let it find out why (Figure 2)
    def on_append(self, args: AppendArgs, out: list[Effect]) -> AppendReply:
        """Handle the election-related part of AppendEntries."""
        # A deposed leader must not reset the timer. The reply's term makes it step down (§5.1).
        if args.term < self.term:
            return AppendReply(self.term, success=False)

        # This includes an equal term: a candidate learns that it has lost the election (§5.2).
        self.become_follower(args.term, args.leader, out)
        out.append(self.election_timer())
        return AppendReply(self.term, success=True)

    # ---- Lab 2A: replies -------------------------------------------------------------------------

    # region lab2a: start the election once a quorum has granted the pre-votes of this attempt; any reply can show that your term is out of date (thesis §9.6)
    def on_pre_vote_reply(
        self, sender: Server, args: VoteArgs, rep: VoteReply, out: list[Effect]
    ) -> None:
        """Handle the reply to the pre-vote request `args`, which may be from an earlier attempt."""
        if rep.term > self.term:
            # Without the higher term, this server's pre-votes would be rejected forever.
            self.become_follower(rep.term, None, out)
        elif self.role is Role.PRE_CANDIDATE and args.term == self.term + 1 and rep.granted:
            # The request's term shows that this pre-vote is for the next term, not for a past one.
            self.votes.add(sender)
            if self.membership.is_quorum(self.votes):
                self.become_candidate(out)

    # region lab2a: count a vote only in the election for which it was granted; any reply can show that your term is out of date (§5.2)
    def on_vote_reply(
        self, sender: Server, args: VoteArgs, rep: VoteReply, out: list[Effect]
    ) -> None:
        """Handle the reply to RequestVote, which may be from an earlier term."""
        if rep.term > self.term:
            self.become_follower(rep.term, None, out)
        elif self.role is Role.CANDIDATE and args.term == self.term and rep.granted:
            # A vote counts only in the term of its request, or it could elect a second leader.
            self.votes.add(sender)
            self.count_votes(out)

    # region lab2a: record what the reply proves about your term, and what the next quorum check may rely on (Figure 2, thesis §6.2)
    def on_append_reply(
        self, sender: Server, args: AppendArgs, rep: AppendReply, out: list[Effect]
    ) -> None:
        """Handle the election-related part of an AppendEntries reply."""
        if rep.term > self.term:
            # A reply may be the only way for a deposed leader to learn of the new term (§5.1).
            self.become_follower(rep.term, None, out)
        elif self.role is Role.LEADER and args.term == self.term:
            # A rejection also proves contact, but a reply from an earlier term does not.
            self.heard.add(sender)

    # region lab2a: win the election as soon as `votes` allows it, and only once (§5.2)
    def count_votes(self, out: list[Effect]) -> None:
        """Check whether this server has won its election."""
        if self.role is Role.CANDIDATE and self.membership.is_quorum(self.votes):
            self.become_leader(out)

    # region lab2a: return false exactly if the election restriction forbids a vote for a candidate with this log (§5.4.1)
    def is_up_to_date(self, last_index: Index, last_term: Term) -> bool:
        """Return whether a log with this last entry is at least as up to date as this server's."""
        # Terms come first: a longer log may end in entries that were never committed (§5.4.1).
        return (last_term, last_index) >= (self.log.last_term(), self.log.last_index())

    # ---- Lab 2B: the leader ----------------------------------------------------------------------

    # region lab2b: assume only what a new leader can know about the other logs, and get an entry of your term committed without waiting for a client (Figure 2, thesis §6.4)
    def begin_leading(self, out: list[Effect]) -> None:
        """Initialize a new leader's `progress`."""
        # Assume that the logs match; rejections correct that without resending the whole log. What
        # matched when this server last led may have been overwritten since.
        next_index = self.log.last_index() + 1
        self.progress = {other: Progress(next_index) for other in self.membership.others(self.me)}

        # Entries from earlier terms are committed only together with one from this term (§5.4.2).
        self.log.replace_from(next_index, [Entry(self.term, None)])
        self.replicate_all(out)

    # region lab2b: answer the proposal in this step, with `Accept` or `Refuse`; a command that you accept must not wait for a heartbeat (§5.3)
    def on_propose(self, command: bytes, out: list[Effect]) -> None:
        """Handle a command that the service proposes."""
        # Only the leader creates entries, so an index and a term identify one command (§5.3).
        if self.role is not Role.LEADER:
            out.append(Refuse(self.leader))
            return

        index = self.log.last_index() + 1
        self.log.replace_from(index, [Entry(self.term, command)])
        out.append(Accept(index, self.term))
        # Send now: waiting for the next heartbeat would delay every command.
        self.replicate_all(out)

    # region lab2b: leave no other server waiting for something that you could send now (§5.3)
    def replicate_all(self, out: list[Effect]) -> None:
        """Send every other server what it is missing. The kit also calls it after a heartbeat."""
        for to in self.membership.others(self.me):
            self.replicate(to, out)

    # region lab2b: send the server what it is missing, and nothing if it is up to date; obey `max_entries` and the limit on messages in flight (§5.3)
    def replicate(self, to: Server, out: list[Effect]) -> None:
        """Send a server the entries and the commit index that it is missing, if any."""
        progress = self.progress[to]
        # Unlimited pipelining would flood a slow or unreachable follower (thesis §10.2.1).
        while progress.in_flight < (1 if progress.probing else IN_FLIGHT):
            prev_index = progress.next - 1
            # A follower that has every entry still needs the commit index to apply them (§5.3).
            knows_commit = progress.told >= min(self.commit, prev_index)
            if prev_index >= self.log.last_index() and knows_commit:
                return
            # The entries that it needs are gone, so only the snapshot can replace them (§7).
            if prev_index < self.log.base_index:
                self.send_snapshot(to, out)
                return

            entries = self.log.slice(progress.next, self.config.max_entries)
            end = prev_index + len(entries)
            progress.in_flight += 1
            progress.told = min(self.commit, end)
            # Once the logs are known to match, the next message need not wait for this one.
            if not progress.probing:
                progress.next = end + 1

            prev_term = self.log.term_at(prev_index) or 0
            args = AppendArgs(self.term, self.me, prev_index, prev_term, entries, self.commit)
            out.append(Send(to, args, now=True))

    # region lab2b: record what the reply proves about that server's log, and no more; commit what you can, and continue until the server is up to date (§5.3)
    def on_entries_reply(
        self, sender: Server, args: AppendArgs, rep: AppendReply, late: bool, out: list[Effect]
    ) -> None:
        """Handle the reply to `args`, which carried entries or a commit index.

        Terms and the election state have already been updated. `late` means that
        `on_entries_failed` has already been called for this request.
        """
        progress = self.progress[sender]
        # A late reply's message already left the window when it timed out.
        if not late:
            progress.in_flight = max(progress.in_flight - 1, 0)

        # A reply confirms what its request carried. The leader's log may have grown since (§5.3).
        end = args.prev_index + len(args.entries)
        if rep.success:
            # Replies can be reordered, and matchIndex must never decrease (Figure 2).
            progress.matched = max(progress.matched, end)
            progress.next = max(progress.next, progress.matched + 1)
            progress.probing = False
            self.advance_commit(out)
        elif end >= progress.matched:
            # Retry from an earlier entry, but never resend what is known to match (§5.3).
            retry_from = args.prev_index
            if rep.conflict:
                retry_from = min(retry_from, self.step_back(rep.conflict))
            progress.next = max(retry_from, progress.matched + 1)
            progress.told = 0
            progress.probing = True
        self.replicate(sender, out)

    # region lab2b: back up past every entry that the hint rules out, but no further (end of §5.3)
    def step_back(self, hint: Conflict) -> Index:
        """Return the nextIndex to use after a rejection with this hint."""
        last_of_term = None if hint.term is None else self.log.last_of_term(hint.term)
        return hint.index if last_of_term is None else last_of_term + 1

    # region lab2b: see to it that `replicate` sends again whatever the server may not have received (§5.3: retry indefinitely)
    def on_entries_failed(self, receiver: Server) -> None:
        """Handle a message that was lost or whose reply is overdue.

        The kit calls `replicate` no later than the next heartbeat.
        """
        progress = self.progress[receiver]
        progress.in_flight = max(progress.in_flight - 1, 0)
        # nextIndex ran ahead of the lost entries. Everything up to matchIndex has arrived (§5.3).
        progress.next = progress.matched + 1
        # The lost message may have been the only one with the latest commit index.
        progress.told = 0
        progress.probing = True

    # region lab2b: as a leader, commit entries once you can be sure that every future leader will have them; the service and the other servers must learn of it at once (§5.3, §5.4)
    def advance_commit(self, out: list[Effect]) -> None:
        """Advance `commit` as far as is safe. The kit also calls it when entries become durable."""
        if self.role is not Role.LEADER:
            return

        # The leader sends entries before it has synced them, so only its durable ones count.
        matched = {server: progress.matched for server, progress in self.progress.items()}
        matched[self.me] = self.own_index()
        agreed = self.membership.agreed(lambda server: matched[server])

        # An entry from an earlier term can be overwritten even if a quorum has it (Figure 8).
        if agreed > self.commit and self.log.term_at(agreed) == self.term:
            self.commit = agreed
            self.apply_committed(out)
            self.replicate_all(out)

    def own_index(self) -> Index:
        """Return the last index of this server's own log that counts towards a quorum."""
        return self.durable_index() if self.config.has_disk else self.log.last_index()

    # ---- Lab 2B: the follower --------------------------------------------------------------------

    # region lab2b: accept the message only if your log then matches the leader's up to its last entry, and otherwise return a hint; lose no entry that may be committed, and commit none that may be wrong (Figure 2)
    def on_entries(self, args: AppendArgs, out: list[Effect]) -> AppendReply:
        """Handle the entries and the commit index from the current leader, after `on_append`."""
        # Equal terms at this index imply equal logs up to it. Check even without entries (§5.3).
        if self.log.term_at(args.prev_index) != args.prev_term:
            return AppendReply(self.term, success=False, conflict=self.conflict_at(args.prev_index))

        # Truncate only at a conflict: a delayed message must not remove acknowledged entries.
        for offset, entry in enumerate(args.entries):
            index = args.prev_index + 1 + offset
            if self.log.term_at(index) != entry.term:
                self.log.replace_from(index, args.entries[offset:])
                break

        # Later entries may differ from the leader's, and an old message must not undo a commit.
        commit = min(args.commit, args.prev_index + len(args.entries))
        if commit > self.commit:
            self.commit = commit
            self.apply_committed(out)
        return AppendReply(self.term, success=True)

    # region lab2b: tell the leader where the logs might still match, as `Conflict` describes (end of §5.3)
    def conflict_at(self, index: Index) -> Conflict:
        """Return the hint for a leader whose entry at `index` is not in this log."""
        term = self.log.term_at(index)
        if term is None:
            return Conflict(None, self.log.last_index() + 1)
        return Conflict(term, self.log.first_of_term_at(index))

    # region lab2b: deliver every committed command exactly once and in order, skipping no-ops (Figure 2, rules for all servers)
    def apply_committed(self, out: list[Effect]) -> None:
        """Deliver all committed entries that have not been delivered yet, in order."""
        # The commit index can jump, but every state machine must apply the same sequence (§5.4.3).
        while self.applied < self.commit:
            self.applied += 1
            entry = self.log.entry(self.applied)
            # A no-op has an index but no command. An empty command is still a command.
            if entry is not None and entry.command is not None:
                out.append(Apply(self.applied, entry.term, entry.command))

    # ---- Lab 2C: persistence ---------------------------------------------------------------------

    # region lab2c: write all persistent state that has changed, so that no message or reply promises anything that a crash could undo (Figure 2)
    def persist(self, before: Hard, changes: list[WriteLog], effects: list[Effect]) -> None:
        """Insert a step's writes into its effects. A message waits for the writes before it.

        `before` is the term and vote before the step, and `changes` is what it changed in the log.
        """
        writes: list[Effect] = []
        # A server that forgot its vote in a crash could vote twice in one term (§5.2).
        if self.hard() != before:
            writes.append(WriteTerm(self.term, self.vote))
        # Recovery replays the changes, so all of them are needed, in their original order.
        writes += changes
        # Writes go first: a vote or an acknowledgement is a promise that must survive a crash.
        effects[:0] = writes

    # region lab2c: resume with all that this server promised before its crash; from lab 2D on, there may be a snapshot, which both Raft and the service need (Figure 2, persistent state)
    def recover(self, saved: Saved, out: list[Effect]) -> None:
        """Restore the state on disk at startup. The service starts empty."""
        # Other servers rely on the votes and entries that this server acknowledged before.
        self.term = saved.hard.term
        self.vote = saved.hard.vote
        self.log = saved.log

        snap = saved.snap
        if snap is not None:
            # The crash may have come after the snapshot was written but before the compaction.
            self.log.compact(snap.index, snap.term)
            # A snapshot covers only committed entries, which can no longer be applied one by one.
            self.commit = snap.index
            self.applied = snap.index
            # As a leader, this server may have to send the snapshot to a follower (Figure 13).
            self.snap = snap
            out.append(Restore(snap))

    # region lab2c: return the highest index up to which `durable` proves that your current log is on disk (thesis §10.2.1)
    def durable_index(self) -> Index:
        """Return this server's own contribution to the commit quorum."""
        index = self.durable.last_index
        return index if self.log.term_at(index) == self.durable.last_term else 0

    # ---- Lab 2D: snapshots -----------------------------------------------------------------------

    # region lab2d: let the snapshot replace the start of your log, unless it is out of date or covers something that you have not delivered (§7)
    def on_snapshot(self, index: Index, data: bytes, out: list[Effect]) -> None:
        """Handle a snapshot that the service has taken of its state at `index`."""
        # A snapshot from the leader may have overtaken this one while the service took it (§7).
        if index <= self.log.base_index or index > self.applied:
            return

        # The consistency check needs the term of the last included entry, not the current term.
        term = self.log.term_at(index)
        if term is not None:
            self.keep(Snap(index, term, data), out)

    # region lab2d: make this your snapshot, so that a crash at any moment loses no committed entry (§7)
    def keep(self, snap: Snap, out: list[Effect]) -> None:
        """Replace the start of the log with the snapshot, in memory and on disk.

        It appends its own writes, because `persist` does not see this change.
        """
        self.log.compact(snap.index, snap.term)
        # In the other order, a crash between the two writes would lose committed entries (§7).
        out.append(WriteSnapshot(snap))
        out.append(Compact(snap.index))
        self.snap = snap

    # region lab2d: start or resume the transfer to this server, with one chunk in flight at a time (Figure 13)
    def send_snapshot(self, to: Server, out: list[Effect]) -> None:
        """Send the next chunk to a server that needs entries that have been compacted."""
        progress = self.progress[to]
        progress.in_flight += 1
        progress.probing = True

        # Resume after a lost chunk, unless a newer snapshot has replaced the one being sent.
        snapshot_index, received = progress.received
        self.send_chunk(to, received if snapshot_index == self.log.base_index else 0, out)

    # region lab2d: send the part of your snapshot that starts at this offset, within `max_chunk` (Figure 13)
    def send_chunk(self, to: Server, offset: int, out: list[Effect]) -> None:
        """Send one chunk of the snapshot."""
        snap = self.snap
        if snap is None:
            return

        # A whole snapshot may be too large to arrive within one call's timeout (Figure 13).
        start = min(offset, len(snap.data))
        data = snap.data[start : start + self.config.max_chunk]
        done = start + len(data) == len(snap.data)
        args = InstallArgs(self.term, self.me, snap.index, snap.term, start, data, done)
        out.append(Send(to, args))

    # region lab2d: end up with exactly the snapshot that the current leader sent, although chunks can be lost, repeated or reordered; never go back to an older state (Figure 13)
    def on_install(self, args: InstallArgs, out: list[Effect]) -> InstallReply:
        """Handle InstallSnapshot."""
        if args.term < self.term:
            return InstallReply(self.term, received=0, installed=False)
        self.become_follower(args.term, args.leader, out)
        # Each chunk is a sign of life from the leader, so a long transfer causes no election (§7).
        out.append(self.election_timer())

        # Everything that it covers is already committed here: the message is a duplicate or late.
        if args.last_index <= self.commit:
            return InstallReply(self.term, received=0, installed=True)

        # Only a different snapshot starts over; a duplicate first chunk must not discard the rest.
        which = (args.term, args.last_index, args.last_term)
        if self.incoming.which != which:
            if args.offset > 0:
                return InstallReply(self.term, received=0, installed=False)
            self.incoming = Incoming(which, bytearray())

        # Chunks can be lost, repeated or reordered, so accept only the next one (Figure 13).
        data = self.incoming.data
        if args.offset == len(data):
            data.extend(args.data)
            if args.done:
                self.incoming = Incoming()
                self.install(Snap(args.last_index, args.last_term, bytes(data)), out)
                return InstallReply(self.term, received=len(data), installed=True)
        # The leader continues from this offset, which also recovers from a restart of this server.
        return InstallReply(self.term, received=len(data), installed=False)

    # region lab2d: continue as if you had applied all that the snapshot covers, and see to it that the service does too (Figure 13)
    def install(self, snap: Snap, out: list[Effect]) -> None:
        """Install a received snapshot."""
        # Entries that follow a matching last entry stay: they may have been acknowledged.
        self.keep(snap, out)
        self.commit = snap.index
        self.applied = snap.index
        # The service never receives the covered entries, so it needs their result (Figure 13).
        out.append(Restore(snap))

    # region lab2d: record what the reply proves, as you do for AppendEntries, and continue until the server is up to date (Figure 13)
    def on_install_reply(
        self, sender: Server, args: InstallArgs, rep: InstallReply, late: bool, out: list[Effect]
    ) -> None:
        """Handle the reply to InstallSnapshot, which may be from an earlier term.

        No other function sees it first. `late` means that `on_entries_failed` has already been
        called for `args`.
        """
        if rep.term > self.term:
            self.become_follower(rep.term, None, out)
            return
        # A reply from an earlier term says nothing about the follower's log in this term (§5.1).
        if self.role is not Role.LEADER or args.term != self.term:
            return

        self.heard.add(sender)
        progress = self.progress[sender]
        if not late:
            progress.in_flight = max(progress.in_flight - 1, 0)

        if rep.installed:
            # The reply confirms the snapshot that was sent; the leader may have a newer one by now.
            progress.matched = max(progress.matched, args.last_index)
            progress.next = max(progress.next, progress.matched + 1)
            progress.probing = False
            self.advance_commit(out)
            self.replicate(sender, out)
        else:
            # A late reply still reports how much of the snapshot the server has.
            progress.received = (args.last_index, rep.received)
            if not late and progress.in_flight == 0 and args.last_index == self.log.base_index:
                progress.in_flight += 1
                self.send_chunk(sender, rep.received, out)
