//! The initial setup of a scenario: its servers, their configuration and their network.

use labrpc::schema::{Header, RunId, SCHEMA};
use labrpc_sim::{Link, Options};
use raft::core::{Config, Durability, Saved, Server, UnsafeMode};
use scenario::Setting;

/// The initial setup of a scenario.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The scenario's name.
    pub name: &'static str,
    /// The number of servers: s1, s2, ….
    pub servers: u8,
    /// The number of initial voters. They are the lowest-numbered servers.
    pub voters: u8,
    /// Whether the membership can change.
    pub membership_can_change: bool,
    /// The step omitted from membership changes.
    pub mode: Option<UnsafeMode>,
    /// The servers that the test controls directly.
    pub scripted: Vec<Server>,
    /// The initial behaviour of all links.
    pub link: Link,
    /// The options of the simulation.
    pub options: Options,
    /// Whether writes need a sync to survive a crash.
    pub durability: Durability,
    /// The initial contents of every server's disk. Used only when durability is assumed.
    pub saved: Saved,
    /// Whether the servers replicate a log.
    pub replicate: bool,
    /// The maximum number of entries in a message.
    pub max_entries: usize,
    /// The maximum number of snapshot bytes in a message.
    pub max_chunk: usize,
    /// The number of commands after which the service takes a snapshot; 0 disables snapshots.
    pub snapshot_every: u64,
    /// How many more commands each server waits than the one before it.
    pub snapshot_skew: u64,
}

impl Setup {
    /// Returns the setup for lab 2A: reliable links, and servers without a log.
    pub fn elections(name: &'static str, servers: u8) -> Self {
        Setup { replicate: false, ..Setup::new(name, servers) }
    }

    /// Returns the setup for lab 2B: reliable links, and servers with an empty log whose writes are
    /// durable immediately.
    pub fn new(name: &'static str, servers: u8) -> Self {
        Setup {
            name,
            servers,
            voters: servers,
            membership_can_change: false,
            mode: None,
            scripted: Vec::new(),
            link: Link::reliable(),
            options: Options::default(),
            durability: Durability::Assumed,
            saved: Saved::default(),
            replicate: true,
            max_entries: 256,
            max_chunk: 512,
            snapshot_every: 0,
            snapshot_skew: 0,
        }
    }

    pub(crate) fn all(&self) -> Vec<Server> {
        (1..=self.servers).map(Server).collect()
    }

    pub(crate) fn config(&self) -> Config {
        Config {
            replicate: self.replicate,
            max_entries: self.max_entries,
            max_chunk: self.max_chunk,
            members: self.membership_can_change,
            unsafe_mode: self.mode,
            ..Config::new(self.voters(), self.durability)
        }
    }

    fn voters(&self) -> Vec<Server> {
        (1..=self.voters).map(Server).collect()
    }

    pub(crate) fn setting(&self, seed: u64) -> Setting {
        let header = Header {
            schema: SCHEMA,
            run: RunId { name: self.name.to_owned(), seed },
            kit: env!("CARGO_PKG_VERSION").to_owned(),
            servers: self.all(),
            voters: self.voters(),
            scripted: self.scripted.clone(),
            durability: self.durability,
        };
        Setting {
            header,
            link: self.link.clone(),
            options: self.options.clone(),
            without: self.disabled_rules(),
        }
    }

    /// Returns the rules that an unsafe mode necessarily violates by omitting its step. They are
    /// not checked, because only the consequences matter.
    fn disabled_rules(&self) -> &'static [&'static str] {
        match self.mode {
            None => &[],
            Some(UnsafeMode::NoJoint) => &["M1", "M4", "M5"],
            Some(UnsafeMode::NoNoopBarrier) => &["M2", "M4", "M5"],
            Some(UnsafeMode::EarlyVote) => &["E4", "E11"],
        }
    }
}
