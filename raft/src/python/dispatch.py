"""Calls the functions in raft.py for each input. This file belongs to the kit.

A step is one of the `on_` functions, followed by `finish`.
"""

from dataclasses import replace
from typing import TypeVar

from raft import Raft
from raftkit import (
    AppendArgs,
    AppendReply,
    Config,
    Durable,
    Effect,
    Hard,
    InstallArgs,
    InstallReply,
    Log,
    PreVote,
    Rep,
    Reply,
    Req,
    Role,
    Saved,
    Server,
    Term,
    Timer,
    Vote,
    VoteReply,
)

T = TypeVar("T")


def start(me: Server, config: Config, saved: Saved, out: list[Effect]) -> Raft:
    """Create a server on startup or restart, as a follower with the state on its disk."""
    core = Raft(me, config)
    core.durable = Durable(replace(saved.hard), saved.log.last_index(), saved.log.last_term())
    out.append(core.election_timer())
    if config.has_disk:
        core.recover(saved, out)
    else:
        core.term = saved.hard.term
        core.vote = saved.hard.vote
        core.log = saved.log
    return core


def on_request(core: Raft, args: Req, out: list[Effect]) -> None:
    reply: Rep
    if isinstance(args, AppendArgs):
        reply = expect(AppendReply, core.on_append(args, out))
        if reply.success and core.config.replicate and not args.is_bare():
            reply = expect(AppendReply, core.on_entries(above_snapshot(args, core.log), out))
    elif isinstance(args, InstallArgs):
        reply = expect(InstallReply, core.on_install(args, out))
    elif isinstance(args, PreVote):
        reply = expect(VoteReply, core.on_pre_vote(args))
    else:
        reply = expect(VoteReply, core.on_vote(args, out))
    out.append(Reply(reply))


def expect(kind: type[T], reply: object) -> T:
    if not isinstance(reply, kind):
        raise TypeError(f"the reply is {reply!r}, but the expected type is {kind.__name__}")
    return reply


def above_snapshot(args: AppendArgs, log: Log) -> AppendArgs:
    """Leave out the entries that the snapshot covers. They are committed, so they match."""
    covered = log.base_index - args.prev_index
    if covered <= 0:
        return args
    entries = args.entries[covered:]
    return replace(args, prev_index=log.base_index, prev_term=log.base_term, entries=entries)


def on_reply(
    core: Raft, sender: Server, args: Req, reply: Rep, late: bool, out: list[Effect]
) -> None:
    if isinstance(args, AppendArgs) and isinstance(reply, AppendReply):
        core.on_append_reply(sender, args, reply, out)
        if leads(core, args.term) and not args.is_bare():
            core.on_entries_reply(sender, args, reply, late, out)
    elif isinstance(args, InstallArgs) and isinstance(reply, InstallReply):
        core.on_install_reply(sender, args, reply, late, out)
    elif isinstance(args, PreVote) and isinstance(reply, VoteReply):
        core.on_pre_vote_reply(sender, args, reply, out)
    elif isinstance(args, Vote) and isinstance(reply, VoteReply):
        core.on_vote_reply(sender, args, reply, out)


def on_failed_call(core: Raft, receiver: Server, args: Req) -> None:
    """Handle a call without a reply. The receiver may still have handled the request."""
    has_entries = isinstance(args, AppendArgs) and not args.is_bare()
    if leads(core, args.term) and (has_entries or isinstance(args, InstallArgs)):
        core.on_entries_failed(receiver)


def on_timer(core: Raft, timer: Timer, out: list[Effect]) -> None:
    if timer is Timer.ELECTION:
        core.on_election_timeout(out)
    elif timer is Timer.HEARTBEAT:
        core.on_heartbeat_timeout(out)
        if leads(core, core.term):
            core.replicate_all(out)
    else:
        core.on_quorum_timeout(out)
        if leads(core, core.term):
            # A restarted server does not know the commit index, and heartbeats do not convey it.
            for progress in core.progress.values():
                progress.told = 0
            core.replicate_all(out)


def on_written(core: Raft, durable: Durable, out: list[Effect]) -> None:
    """Handle a completed sync. Only now do a candidate's vote and a leader's entries count."""
    core.durable = durable
    was_leading = leads(core, core.term)
    if core.role is Role.CANDIDATE and core.vote == core.me and durable.hard == core.hard():
        core.votes.add(core.me)
        core.count_votes(out)
    # A server that has only just become the leader still has the `progress` of its last time.
    if was_leading:
        core.advance_commit(out)


def finish(core: Raft, before: Hard, was_leader: bool, out: list[Effect]) -> None:
    """End a step, given the term, the vote and the role at its start."""
    if not was_leader and leads(core, core.term):
        core.begin_leading(out)

    changes = core.log.changes
    core.log.changes = []
    if core.config.has_disk:
        core.persist(before, changes, out)
    elif changes or core.hard() != before:
        # Without a disk, the changes are durable at once, which can lead to further ones.
        out[:0] = changes
        before = core.hard()
        was_leader = core.role is Role.LEADER
        further: list[Effect] = []
        on_written(core, Durable(before, core.log.last_index(), core.log.last_term()), further)
        finish(core, before, was_leader, further)
        out += further


def leads(core: Raft, term: Term) -> bool:
    """Return whether this server is the leader of `term` and replicates a log."""
    return core.role is Role.LEADER and core.term == term and core.config.replicate
