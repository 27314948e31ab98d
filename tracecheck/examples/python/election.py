"""Records an election and a commit on two of three servers, without running Raft."""

from typing import Any

from steps import Recorder

a: dict[str, Any] = {"term": 0, "role": "follower", "votedFor": None, "commitIndex": 0, "log": []}
b = dict(a)
leader = Recorder("election", 0, range(3), lambda: a)
follower = Recorder("election", 1, range(3), lambda: b)

with leader:
    a.update(term=1, role="candidate", votedFor=0)
    request = leader.send("RequestVote", 1, term=1)
with follower:
    follower.receive(request)
    b.update(term=1, votedFor=0)
    reply = follower.reply(request, term=1, ok=True)
with leader:
    leader.receive(reply)
    a.update(role="leader", log=[(1, "x = 1")])
    request = leader.send("AppendEntries", 1, term=1, prevLogIndex=0, prevLogTerm=0,
                          entries=a["log"], leaderCommit=0)
with follower:
    follower.receive(request)
    b.update(log=[(1, "x = 1")])
    reply = follower.reply(request, term=1, ok=True)
with leader:
    leader.receive(reply)
    a.update(commitIndex=1)
    leader.apply(1, "x = 1")
