"""Plays a run for the recorder: threads replicate, a snapshot is sent, and a server restarts."""

import copy
import threading
from typing import Any

from steps import Recorder

LOST = 0
THREADS, ROUNDS = 4, 25
states: list[dict[str, Any]] = [
    {"term": 0, "role": "follower", "votedFor": None, "commitIndex": 0, "log": []} for _ in range(3)
]


class Put:
    def __init__(self, value: int) -> None:
        self.value = value


def start(me: int) -> Recorder:
    return Recorder("run", me, range(3), lambda: states[me])


def replicate() -> None:
    for _ in range(ROUNDS):
        with leader:
            a["log"].append((1, Put(len(a["log"]))))
            log = list(a["log"])
            request = leader.send("AppendEntries", 1, 1, prevLogIndex=0, prevLogTerm=0,
                                  entries=log, leaderCommit=0)
        with follower:
            follower.receive(request)
            b["log"] = max(b["log"], copy.deepcopy(log), key=len)
            reply = follower.reply(request, 1, True)
        with leader:
            leader.receive(reply)
            for index in range(a["commitIndex"] + 1, len(log) + 1):
                a["commitIndex"] = index
                leader.apply(index, log[index - 1][1])


a, b, c = states
leader, follower, third = start(0), start(1), start(2)
with leader:
    a.update(term=1, role="candidate", votedFor=0)
    vote = leader.send("RequestVote", 1, 1)
with follower:
    follower.receive(vote)
    b.update(term=1, votedFor=0)
    granted = follower.reply(vote, 1, True)
with leader:
    leader.receive(granted)
    a["role"] = "leader"

threads = [threading.Thread(target=replicate) for _ in range(THREADS)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()

with leader:
    a.update(snapshotIndex=50, snapshotTerm=1, log=a["log"][50:])
    snapshot = leader.send("InstallSnapshot", 2, 1, lastIncludedIndex=50)
with third:
    third.receive(snapshot)
    c.update(term=1, snapshotIndex=50, snapshotTerm=1, commitIndex=50)
    third.apply_snapshot(50, 1)
    third.reply(snapshot, 1, True)

b["log"] = b["log"][:THREADS * ROUNDS - LOST]
for server in range(3):
    states[server].update(role="follower", commitIndex=0)
    start(server)
