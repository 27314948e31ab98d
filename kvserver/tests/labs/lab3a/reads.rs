//! Lab 3A: the tables for reads, which step the cores without a service.

use raft_tables::Part;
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
    run: |_| raft_tables::late_replies(LATE_REPLIES.name, Part::Reads),
};

pub(super) const EXTREMES: Scenario = Scenario {
    name: "lab3a_40_extreme_reads",
    part: "lab3a",
    points: 0,
    sentence: "Reads are confirmed in clusters of one to six servers, also after restarts, and \
               while terms, indexes and IDs grow beyond 2^16 and 2^32.",
    source: "thesis §6.4",
    rules: &["E4"],
    seeded: false,
    run: |_| raft_tables::extremes(EXTREMES.name, Part::Reads),
};

pub(super) const INTERRUPTIONS: Scenario = Scenario {
    name: "lab3a_41_interrupted_reads",
    part: "lab3a",
    points: 0,
    sentence: "Two reads are interrupted after each of their messages. Both are answered, and the \
               same leader confirms later reads.",
    source: "thesis §6.4",
    rules: &["E4"],
    seeded: false,
    run: |_| raft_tables::interruptions(INTERRUPTIONS.name, Part::Reads),
};

pub(super) const LEVEL_STATE: Scenario = Scenario {
    name: "lab3a_42_level_core",
    part: "lab3a",
    points: 0,
    sentence: "A core does not grow over 2,000 reads, even while a follower is down.",
    source: "the handout",
    rules: &[],
    seeded: false,
    run: |_| raft_tables::level_state(LEVEL_STATE.name, Part::Reads),
};
