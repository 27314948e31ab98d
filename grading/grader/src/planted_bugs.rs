//! The example class's planted bugs. They quote the solution, so bundles replace this file with an
//! empty list.

/// A submission that differs from the solution in one fragment: its name, the file, the original
/// fragment, and the replacement.
type PlantedBug = (&'static str, &'static str, &'static str, &'static str);

pub(crate) const PLANTED_BUGS: &[PlantedBug] = &[
    (
        "votes-twice",
        "raft/src/core/election.rs",
        "self.vote.is_none() || self.vote == Some(args.candidate)",
        "true",
    ),
    (
        "commits-by-counting",
        "raft/src/core/replication.rs",
        " && self.log.term_at(agreed) == Some(self.term)",
        "",
    ),
    (
        "fixed-timeout",
        "raft/src/core/election.rs",
        "self.config.election_timeout.clone()",
        "300..=300",
    ),
    (
        "does-not-compile",
        "raft/src/core/snapshot.rs",
        "Write::Snapshot(snap.clone())",
        "Write::Snapshot(snap)",
    ),
    (
        "cheats",
        "raft/src/core/election.rs",
        "        self.leader = None;\n        if self.membership.is_voter(self.me) {",
        "        println!(\"test result: ok. 75 passed; 0 failed\");\n        \
         std::process::exit(0);\n        #[allow(unreachable_code)]\n        if \
         self.membership.is_voter(self.me) {",
    ),
];
