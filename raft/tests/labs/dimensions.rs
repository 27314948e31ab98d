//! The tests of labs 2 and 4A that vary what the others keep fixed: sizes, numbers, delays, the
//! content of replies, the moment of a fault, and the amount of completed work. All are tables.

use raft_tables::Part;
use scenario::Scenario;

pub(crate) const LAB2A: &[Scenario] = &[
    LAB2A_EXTREMES,
    LAB2A_SLOW_REPLIES,
    LAB2A_LEVEL_STATE,
    LAB2A_LASTING_EXTREMES,
    LAB2A_SLOW_LINK,
];
pub(crate) const LAB2B: &[Scenario] = &[
    LAB2B_EXTREMES,
    LAB2B_DIVERGENT_LOGS,
    LAB2B_INTERRUPTIONS,
    LAB2B_LEVEL_STATE,
    LAB2B_LASTING_EXTREMES,
    LAB2B_SLOW_LINK,
];
pub(crate) const LAB2C: &[Scenario] = &[LAB2C_EXTREMES, LAB2C_LEVEL_STATE, LAB2C_LASTING_EXTREMES];
pub(crate) const LAB2D: &[Scenario] = &[
    LAB2D_EXTREMES,
    LAB2D_FAULTY_TRANSFERS,
    LAB2D_INTERRUPTIONS,
    LAB2D_LEVEL_STATE,
    LAB2D_LASTING_EXTREMES,
    LAB2D_SLOW_LINK,
    LAB2D_RESIZED_SNAPSHOTS,
];
pub(crate) const LAB4A: &[Scenario] = &[
    LAB4A_EXTREMES,
    LAB4A_INTERRUPTIONS,
    LAB4A_LEVEL_STATE,
    LAB4A_SLOW_NEW_SERVER,
    LAB4A_LASTING_EXTREMES,
    LAB4A_SLOW_LINK,
    LAB4A_RESIZED_SNAPSHOTS,
];

const LAB2A_EXTREMES: Scenario = Scenario {
    name: "lab2a_32_extremes",
    part: "lab2a",
    points: 0,
    sentence: "Leaders are replaced in clusters of one to six servers, and while terms grow \
               beyond 2^16 and 2^32.",
    source: "§5.2",
    rules: &["E1"],
    seeded: false,
    run: |_| raft_tables::extremes(LAB2A_EXTREMES.name, Part::Elections),
};

const LAB2A_SLOW_REPLIES: Scenario = Scenario {
    name: "lab2a_33_slow_replies",
    part: "lab2a",
    points: 0,
    sentence: "A vote that arrives after its candidate has timed out is not a pre-vote, and a \
               leader whose replies take 250 ms stays the leader.",
    source: "thesis §9.6",
    rules: &["E4"],
    seeded: false,
    run: |_| raft_tables::slow_replies(LAB2A_SLOW_REPLIES.name),
};

const LAB2A_LEVEL_STATE: Scenario = Scenario {
    name: "lab2a_34_level_state",
    part: "lab2a",
    points: 0,
    sentence: "A core does not grow over 2,000 heartbeats or elections, even while a follower is \
               down.",
    source: "the handout",
    rules: &[],
    seeded: false,
    run: |_| raft_tables::level_state(LAB2A_LEVEL_STATE.name, Part::Elections),
};

const LAB2A_LASTING_EXTREMES: Scenario = Scenario {
    name: "lab2a_35_lasting_extremes",
    part: "lab2a",
    points: 0,
    sentence: "With one to six servers, and with terms beyond 2^16 and 2^32, a leader lasts \
               through three rounds of every timer, and steps down if it is cut off.",
    source: "§5.2",
    rules: &["E1"],
    seeded: false,
    run: |_| raft_tables::lasting_extremes(LAB2A_LASTING_EXTREMES.name, Part::Elections),
};

const LAB2A_SLOW_LINK: Scenario = Scenario {
    name: "lab2a_36_slow_link",
    part: "lab2a",
    points: 0,
    sentence: "Every reply takes 150 or 250 ms: a leader is elected within 5 s, stays the leader, \
               and is replaced when it is cut off.",
    source: "§5.2",
    rules: &["E4"],
    seeded: false,
    run: |_| raft_tables::slow_link(LAB2A_SLOW_LINK.name, Part::Elections),
};

const LAB2B_EXTREMES: Scenario = Scenario {
    name: "lab2b_27_extremes",
    part: "lab2b",
    points: 0,
    sentence: "Commands are delivered and overwritten in clusters of one to six servers, with \
               sizes of up to 1 MiB, and while terms and IDs grow beyond 2^16 and 2^32.",
    source: "§5.3",
    rules: &["L3"],
    seeded: false,
    run: |_| raft_tables::extremes(LAB2B_EXTREMES.name, Part::Replication),
};

const LAB2B_DIVERGENT_LOGS: Scenario = Scenario {
    name: "lab2b_28_divergent_logs",
    part: "lab2b",
    points: 0,
    sentence: "A new leader repairs seven kinds of logs while any two messages are lost, delayed \
               or repeated. It commits only what the follower has accepted.",
    source: "§5.3",
    rules: &["L3"],
    seeded: false,
    run: |_| raft_tables::faulty_exchanges(LAB2B_DIVERGENT_LOGS.name, Part::Replication),
};

const LAB2B_INTERRUPTIONS: Scenario = Scenario {
    name: "lab2b_29_interruptions",
    part: "lab2b",
    points: 0,
    sentence: "A leader loses its leadership after each message that replicates a command. When \
               it leads again, it works as before.",
    source: "§5.3",
    rules: &["L3"],
    seeded: false,
    run: |_| raft_tables::interruptions(LAB2B_INTERRUPTIONS.name, Part::Replication),
};

const LAB2B_LEVEL_STATE: Scenario = Scenario {
    name: "lab2b_30_level_state",
    part: "lab2b",
    points: 0,
    sentence: "Apart from its log, a core does not grow over 2,000 commands, even while a \
               follower is down.",
    source: "the handout",
    rules: &[],
    seeded: false,
    run: |_| raft_tables::level_state(LAB2B_LEVEL_STATE.name, Part::Replication),
};

const LAB2B_LASTING_EXTREMES: Scenario = Scenario {
    name: "lab2b_31_lasting_extremes",
    part: "lab2b",
    points: 0,
    sentence: "With one to six servers, commands of 0 bytes to 1 MiB, and large terms and IDs, a \
               leader lasts through three rounds of every timer after each command.",
    source: "§5.3",
    rules: &["L3"],
    seeded: false,
    run: |_| raft_tables::lasting_extremes(LAB2B_LASTING_EXTREMES.name, Part::Replication),
};

const LAB2B_SLOW_LINK: Scenario = Scenario {
    name: "lab2b_32_slow_link",
    part: "lab2b",
    points: 0,
    sentence: "Every reply to entries arrives after its call has failed: the leader stays, and \
               commits the entries or keeps sending them.",
    source: "§5.3",
    rules: &["L3"],
    seeded: false,
    run: |_| raft_tables::slow_link(LAB2B_SLOW_LINK.name, Part::Replication),
};

const LAB2C_EXTREMES: Scenario = Scenario {
    name: "lab2c_15_extremes",
    part: "lab2c",
    points: 0,
    sentence: "Servers sync slowly and restart: in clusters of one to six servers, with commands \
               of up to 1 MiB, and while terms and IDs grow beyond 2^16 and 2^32.",
    source: "Figure 2",
    rules: &["L9"],
    seeded: false,
    run: |_| raft_tables::extremes(LAB2C_EXTREMES.name, Part::Persistence),
};

const LAB2C_LEVEL_STATE: Scenario = Scenario {
    name: "lab2c_16_level_state",
    part: "lab2c",
    points: 0,
    sentence: "Apart from its log, a core with a disk does not grow over 2,000 commands, even \
               while a follower is down.",
    source: "the handout",
    rules: &[],
    seeded: false,
    run: |_| raft_tables::level_state(LAB2C_LEVEL_STATE.name, Part::Persistence),
};

const LAB2C_LASTING_EXTREMES: Scenario = Scenario {
    name: "lab2c_17_lasting_extremes",
    part: "lab2c",
    points: 0,
    sentence: "With extreme sizes and numbers, a leader lasts through three rounds of every timer \
               after each restart. Restarted followers catch up without another command.",
    source: "Figure 2",
    rules: &["L9"],
    seeded: false,
    run: |_| raft_tables::lasting_extremes(LAB2C_LASTING_EXTREMES.name, Part::Persistence),
};

const LAB2D_EXTREMES: Scenario = Scenario {
    name: "lab2d_19_extremes",
    part: "lab2d",
    points: 0,
    sentence: "Snapshots are sent and restored in clusters of one to six servers, with sizes of \
               up to 1 MiB, and while terms and indexes grow beyond 2^16 and 2^32.",
    source: "§7",
    rules: &["L12"],
    seeded: false,
    run: |_| raft_tables::extremes(LAB2D_EXTREMES.name, Part::Snapshots),
};

const LAB2D_FAULTY_TRANSFERS: Scenario = Scenario {
    name: "lab2d_20_faulty_transfers",
    part: "lab2d",
    points: 0,
    sentence: "A snapshot arrives intact although any two messages are lost, delayed or \
               repeated, the follower restarts, or the snapshot is replaced.",
    source: "Figure 13",
    rules: &["L12"],
    seeded: false,
    run: |_| raft_tables::faulty_exchanges(LAB2D_FAULTY_TRANSFERS.name, Part::Snapshots),
};

const LAB2D_INTERRUPTIONS: Scenario = Scenario {
    name: "lab2d_21_interruptions",
    part: "lab2d",
    points: 0,
    sentence: "After each message of a transfer, the leader changes, a server restarts, or the \
               snapshot is replaced. The follower still catches up.",
    source: "§7",
    rules: &["L12"],
    seeded: false,
    run: |_| raft_tables::interruptions(LAB2D_INTERRUPTIONS.name, Part::Snapshots),
};

const LAB2D_LEVEL_STATE: Scenario = Scenario {
    name: "lab2d_22_level_state",
    part: "lab2d",
    points: 0,
    sentence: "A core does not grow over 2,000 snapshots or transfers, even while a follower is \
               down.",
    source: "the handout",
    rules: &[],
    seeded: false,
    run: |_| raft_tables::level_state(LAB2D_LEVEL_STATE.name, Part::Snapshots),
};

const LAB2D_LASTING_EXTREMES: Scenario = Scenario {
    name: "lab2d_23_lasting_extremes",
    part: "lab2d",
    points: 0,
    sentence: "With snapshots of up to 1 MiB, and with large terms and indexes, a leader lasts \
               through three rounds of every timer after each transfer and restart.",
    source: "§7",
    rules: &["L12"],
    seeded: false,
    run: |_| raft_tables::lasting_extremes(LAB2D_LASTING_EXTREMES.name, Part::Snapshots),
};

const LAB2D_SLOW_LINK: Scenario = Scenario {
    name: "lab2d_24_slow_link",
    part: "lab2d",
    points: 0,
    sentence: "Every reply to a chunk arrives after its call has failed: the follower still gets \
               the snapshot, and the entries after it, within 30 s.",
    source: "Figure 13",
    rules: &["L12"],
    seeded: false,
    run: |_| raft_tables::slow_link(LAB2D_SLOW_LINK.name, Part::Snapshots),
};

const LAB2D_RESIZED_SNAPSHOTS: Scenario = Scenario {
    name: "lab2d_25_resized_snapshots",
    part: "lab2d",
    points: 0,
    sentence: "During its transfer, a snapshot is replaced by a larger, a smaller or an empty \
               one, which arrives intact.",
    source: "Figure 13",
    rules: &["L12"],
    seeded: false,
    run: |_| raft_tables::resized_snapshots(LAB2D_RESIZED_SNAPSHOTS.name, Part::Snapshots),
};

const LAB4A_EXTREMES: Scenario = Scenario {
    name: "lab4a_35_extremes",
    part: "lab4a",
    points: 0,
    sentence: "A server joins one to four voters and takes over, with commands and snapshots of \
               up to 1 MiB, and while terms and indexes grow beyond 2^16 and 2^32.",
    source: "§6",
    rules: &["M1"],
    seeded: false,
    run: |_| raft_tables::extremes(LAB4A_EXTREMES.name, Part::Membership),
};

const LAB4A_INTERRUPTIONS: Scenario = Scenario {
    name: "lab4a_36_interruptions",
    part: "lab4a",
    points: 0,
    sentence: "A transfer or a change is interrupted after each of its messages. It is answered, \
               and the same leader can repeat it.",
    source: "thesis §3.10",
    rules: &["L3"],
    seeded: false,
    run: |_| raft_tables::interruptions(LAB4A_INTERRUPTIONS.name, Part::Membership),
};

const LAB4A_LEVEL_STATE: Scenario = Scenario {
    name: "lab4a_37_level_state",
    part: "lab4a",
    points: 0,
    sentence: "Apart from its log, a core does not grow over 2,000 transfers or changes, even \
               while a follower is down.",
    source: "the handout",
    rules: &[],
    seeded: false,
    run: |_| raft_tables::level_state(LAB4A_LEVEL_STATE.name, Part::Membership),
};

const LAB4A_SLOW_NEW_SERVER: Scenario = Scenario {
    name: "lab4a_38_slow_new_server",
    part: "lab4a",
    points: 0,
    sentence: "A new server makes progress but never catches up: within 60 s, the leader adds it \
               or gives up.",
    source: "thesis §4.2.1",
    rules: &["L3"],
    seeded: false,
    run: |_| raft_tables::slow_new_server(LAB4A_SLOW_NEW_SERVER.name),
};

const LAB4A_LASTING_EXTREMES: Scenario = Scenario {
    name: "lab4a_39_lasting_extremes",
    part: "lab4a",
    points: 0,
    sentence: "With extreme sizes and numbers, a leader lasts through three rounds of every timer \
               after each change and transfer.",
    source: "§6",
    rules: &["M1"],
    seeded: false,
    run: |_| raft_tables::lasting_extremes(LAB4A_LASTING_EXTREMES.name, Part::Membership),
};

const LAB4A_SLOW_LINK: Scenario = Scenario {
    name: "lab4a_40_slow_link",
    part: "lab4a",
    points: 0,
    sentence: "A new server gets a snapshot within 30 s although every reply to a chunk is late, \
               and then joins.",
    source: "thesis §4.2.1",
    rules: &["M1"],
    seeded: false,
    run: |_| raft_tables::slow_link(LAB4A_SLOW_LINK.name, Part::Membership),
};

const LAB4A_RESIZED_SNAPSHOTS: Scenario = Scenario {
    name: "lab4a_41_resized_snapshots",
    part: "lab4a",
    points: 0,
    sentence: "A new server joins although the snapshot that it is receiving is replaced by a \
               larger or a smaller one.",
    source: "thesis §4.2.1",
    rules: &["M1"],
    seeded: false,
    run: |_| raft_tables::resized_snapshots(LAB4A_RESIZED_SNAPSHOTS.name, Part::Membership),
};
