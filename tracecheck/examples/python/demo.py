"""Records an election and a commit on three servers, without running Raft."""

from recorder import Recorder

SERVERS = ["s1", "s2", "s3"]
s1, s2, s3 = (Recorder("traces", 1, node, SERVERS) for node in SERVERS)
for node, recorder in zip(SERVERS, (s1, s2, s3)):
    recorder.record("ServerStart", {"serverId": node})
    recorder.end_step()

s1.record("CoordFail", {"serverId": "s1"})
s1.record("Proposal", {"serverId": "s1", "term": 1})
s1.record("VoteConfirm", {"serverId": "s1", "candidateServerId": "s1", "term": 1})
s1.record("VoteRequest", {"serverId": "s1", "term": 1})
stamp = s1.end_step()

s2.record("Recv", {"kind": "VoteRequest", "from": "s1", "term": 1, "armed": []}, stamp)
s2.record("VoteConfirm", {"serverId": "s2", "candidateServerId": "s1", "term": 1})
stamp = s2.end_step()

s1.record("Recv", {"kind": "VoteReply", "from": "s2", "term": 1, "armed": []}, stamp)
s1.record("ProposalAccepted", {"serverId": "s1", "term": 1})
s1.record("CoordElected", {"serverId": "s1", "term": 1})
s1.record("AppendEntry", {"to": "s3", "term": 1, "prevIndex": 0, "prevTerm": 0,
                          "entries": [[1, 1, 42]], "leaderCommit": 0})
stamp = s1.end_step()

s3.record("Recv", {"kind": "AppendRequest", "from": "s1", "term": 1, "armed": []}, stamp)
s3.record("AppendConfirm", {"to": "s1", "term": 1, "matchIndex": 1})
stamp = s3.end_step()

s1.record("Recv", {"kind": "AppendReply", "from": "s3", "term": 1, "armed": []}, stamp)
s1.record("CoordCommit", {"term": 1, "index": 1, "entryTerm": 1, "operation": 42})
s1.end_step()
