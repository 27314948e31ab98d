//! Lab 4B: you are the attacker. In each mode, the kit leaves out one step of a membership change.
//! Your script shows why that step is necessary: it ends with a leader that is missing a committed
//! entry, or with two leaders in one term.
//!
//! A script is text with one step per line. It runs against real servers with your own Raft.
//! Nothing happens unless a line says so: no timer fires by itself, and no message is delivered.
//! Each function returns its script:
//!
//! ```text
//! "
//! # Everything after a # is a comment.
//! elect s1 with s2 s3            s1 becomes the leader with the votes of these servers only
//! settle s1 s2 s3                delivers all messages and replies between these servers; all others are held back
//! propose s1 x                   a client proposes the command x to s1
//! change s1 voters=s1,s2,s3      an administrator asks s1 to change the voters to this set
//! expect s1 role=leader commit=3 ends the script unless this holds; also term=, log= (the terms of its entries), vote=, leader=
//! crash s2                       s2 crashes; its disk keeps everything
//! restart s2
//! ".into()
//! ```
//!
//! There are also single steps: `timeout s1 election` (or `heartbeat`, `quorum`) fires a timer,
//! `deliver s1->s2 vote` (or `prevote`, `heartbeat`, `entries`) delivers one message, `repeat …`
//! delivers it twice, and `drop s1->s2 all` drops all messages. `fail`, `transfer` and `joined` are
//! allowed too.
//!
//! Every script also runs a second time with no safety step omitted. In that run, impossible steps
//! are skipped, and no rule may be violated. Scripts are limited to 100 lines.

/// Breaks `unsafe-no-joint`, in which the cluster switches from the old voters to the new ones
/// without a joint configuration.
///
/// There are five servers, and all of them are voters. One change may add and remove any number of
/// servers.
// region lab4b: return a script that ends with a leader that is missing a committed entry (§6, Figure 10)
pub fn no_joint() -> String {
    "
    elect s1 with s2 s3
    settle s1 s2 s3 s4 s5
    # Two of the three new voters are a quorum, but the old voters do not know about the change.
    change s1 voters=s1,s2,s3
    propose s1 x
    settle s1 s2
    elect s3 with s4 s5
    "
    .into()
}

/// Breaks `unsafe-no-noop-barrier`, in which servers are added and removed one at a time, and a new
/// leader changes the membership before it has committed an entry of its own term.
///
/// There are seven servers. The first six are voters.
// region lab4b: return a script in which two leaders change the membership, each with its own majority (thesis §4.1)
pub fn no_noop_barrier() -> String {
    "
    elect s1 with s2 s3 s4
    # Only s1 knows about s7. With its own configuration, s1 needs four of seven votes.
    change s1 voters=s1,s2,s3,s4,s5,s6,s7
    # The next leader needs three of five votes.
    elect s2 with s3 s4 s5
    change s2 voters=s2,s3,s4,s5,s6
    settle s2 s3 s4
    elect s1 with s5 s6 s7
    "
    .into()
}

/// Breaks `unsafe-early-vote`, in which new servers vote in elections before they have caught up,
/// but commits do not wait for them.
///
/// There are seven servers. The first five are voters.
// region lab4b: return a script in which new servers elect a leader that is missing a committed entry (thesis §4.2.1)
pub fn early_vote() -> String {
    "
    elect s1 with s2 s3
    settle s1 s2 s3 s4 s5
    change s1 voters=s1,s2,s3,s4,s5,s6,s7
    settle s1 s2 s3 s4 s5
    # Three of five voters can commit an entry, while four of seven members can elect a leader.
    propose s1 x
    settle s1 s2 s3
    elect s5 with s4 s6 s7
    "
    .into()
}
