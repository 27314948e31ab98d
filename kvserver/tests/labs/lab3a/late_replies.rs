//! Lab 3A: late replies to the heartbeats that confirm reads.

use scenario::Scenario;

pub(super) const LATE_REPLIES: Scenario = Scenario {
    name: "lab3a_35_late_replies",
    part: "lab3a",
    points: 0,
    sentence: "Replies to the heartbeats of earlier reads arrive in the same term, or one or two \
               terms late: they confirm no new read.",
    source: "thesis §6.4",
    rules: &["E4"],
    seeded: false,
    run: |_| raft_tables::late_replies(LATE_REPLIES.name, raft_tables::Part::Reads),
};
