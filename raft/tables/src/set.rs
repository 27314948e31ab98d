//! Small sets of servers, and configurations made of them.

use raft::core::{Index, Log, Membership, Server};
use raft::stepping::Packet;
use scenario::list;
use std::fmt;
use std::ops::{BitAnd, BitOr, Sub};

pub(crate) const S1: Server = Server(1);
pub(crate) const S2: Server = Server(2);
pub(crate) const S3: Server = Server(3);
pub(crate) const S4: Server = Server(4);
pub(crate) const S5: Server = Server(5);

/// A set of servers among s1 to s8. The lowest bit is s1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Set(pub(crate) u8);

impl Set {
    /// Returns the servers s1 to s`count`.
    pub(crate) const fn first(count: u8) -> Set {
        assert!(count <= 8, "a set holds only s1 to s8");
        // Shift in 16 bits, because `1 << 8` does not fit in 8.
        Set(((1u16 << count) - 1) as u8)
    }

    pub(crate) fn of(servers: impl IntoIterator<Item = Server>) -> Set {
        servers.into_iter().fold(Set(0), |set, server| set | Set(bit(server)))
    }

    pub(crate) fn contains(self, server: Server) -> bool {
        self.0 & bit(server) != 0
    }

    /// Returns whether the set contains both the sender and the receiver of a message.
    pub(crate) fn has_ends_of<T>(self, packet: &Packet<T>) -> bool {
        self.contains(packet.from) && self.contains(packet.to)
    }

    pub(crate) fn len(self) -> u32 {
        self.0.count_ones()
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Server> {
        let last = (u8::BITS - self.0.leading_zeros()) as u8;
        (1..=last).map(Server).filter(move |server| self.contains(*server))
    }

    pub(crate) fn filter(self, keep: impl Fn(Server) -> bool) -> Set {
        Set::of(self.iter().filter(|server| keep(*server)))
    }

    /// Returns the subsets that contain `server`, starting with the whole set.
    pub(crate) fn subsets_with(self, server: Server) -> impl Iterator<Item = Set> {
        let sets = (0..=self.0).rev().map(Set);
        sets.filter(move |set| set.contains(server) && (*set - self).is_empty())
    }
}

// This crate has no unit tests, so the compiler checks the smallest and the largest set.
const _: () = assert!(Set::first(0).0 == 0 && Set::first(8).0 == u8::MAX);

/// Returns the position of a server in a list that starts with s1.
pub(crate) fn position(server: Server) -> usize {
    usize::from(server.0 - 1)
}

/// Returns a server's bit in a [`Set`], or 0 outside s1 to s8, because a faulty core may name any
/// server.
fn bit(server: Server) -> u8 {
    1u8.checked_shl(u32::from(server.0.wrapping_sub(1))).unwrap_or(0)
}

impl BitOr for Set {
    type Output = Set;
    fn bitor(self, other: Set) -> Set {
        Set(self.0 | other.0)
    }
}

impl BitAnd for Set {
    type Output = Set;
    fn bitand(self, other: Set) -> Set {
        Set(self.0 & other.0)
    }
}

impl Sub for Set {
    type Output = Set;
    fn sub(self, other: Set) -> Set {
        Set(self.0 & !other.0)
    }
}

impl fmt::Display for Set {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&list(&Vec::from_iter(self.iter())))
    }
}

/// A configuration, and the index of its entry; 0 for the initial one.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Members {
    pub(crate) index: Index,
    pub(crate) voters: Set,
    /// The old voters of a joint configuration.
    pub(crate) outgoing: Set,
    pub(crate) learners: Set,
}

impl Members {
    pub(crate) fn new(voters: Set, learners: Set) -> Members {
        Members { voters, learners, ..Members::default() }
    }

    /// Returns the latest configuration in a log up to `index`, if there is one.
    pub(crate) fn in_log(log: &Log, index: Index) -> Option<Members> {
        let (index, members) = log.members_at(index)?;
        let [voters, outgoing, learners] =
            [members.voters(), members.outgoing(), members.learners()]
                .map(|servers| Set::of(servers.iter().copied()));
        Some(Members { index: *index, voters, outgoing, learners })
    }

    pub(crate) fn to_request(self) -> Membership {
        Membership::of(self.voters.iter()).with_learners(self.learners.iter())
    }

    /// Returns whether the servers have the same roles in both configurations.
    pub(crate) fn matches(self, other: Members) -> bool {
        (self.voters, self.outgoing, self.learners)
            == (other.voters, other.outgoing, other.learners)
    }

    pub(crate) fn is_joint(self) -> bool {
        !self.outgoing.is_empty()
    }

    pub(crate) fn is_voter(self, server: Server) -> bool {
        (self.voters | self.outgoing).contains(server)
    }

    pub(crate) fn all(self) -> Set {
        self.voters | self.outgoing | self.learners
    }

    pub(crate) fn has_quorum_in(self, servers: Set) -> bool {
        let is_majority = |voters: Set| (voters & servers).len() * 2 > voters.len();
        is_majority(self.voters) && (!self.is_joint() || is_majority(self.outgoing))
    }

    /// Returns a server's role as three bits: voter, outgoing voter and learner, from high to low.
    pub(crate) fn role_of(self, server: Server) -> u16 {
        let sets = [self.voters, self.outgoing, self.learners];
        sets.iter().fold(0, |bits, set| bits << 1 | u16::from(set.contains(server)))
    }
}

/// For example `(voters s1 and s2; learner s3)`.
impl fmt::Display for Members {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let voter = if self.is_joint() { "new voter" } else { "voter" };
        let sets = [("old voter", self.outgoing), (voter, self.voters), ("learner", self.learners)];
        let mut parts = Vec::new();
        for (role, set) in sets {
            match set.len() {
                0 => {}
                1 => parts.push(format!("{role} {set}")),
                _ => parts.push(format!("{role}s {set}")),
            }
        }
        write!(out, "({})", parts.join("; "))
    }
}
