//! The initial configuration of a scenario: its servers, their limits and their network.

use kvserver::Limits;
use labrpc::schema::{Header, RunId, SCHEMA};
use labrpc_sim::{Link, Options};
use raft::core::{Config, Durability, Index, Server, Term};
use scenario::Setting;

/// The initial configuration of a scenario.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The scenario's name.
    pub name: &'static str,
    /// The number of servers: s1, s2, ….
    pub servers: u8,
    /// The initial behaviour of all links, including those of clients.
    pub link: Link,
    /// The options of the simulation.
    pub options: Options,
    /// The limits of each server.
    pub limits: Limits,
    /// The maximum number of snapshot bytes per message.
    pub max_chunk: usize,
    /// A non-voting server that the test simulates.
    pub scripted_server: Option<Server>,
    /// The term on the servers' disks; 0 if they are empty.
    pub first_term: Term,
    /// The index of the snapshot on those disks; 0 if there is none.
    pub first_index: Index,
}

impl Setup {
    /// Creates a setup with empty disks and reliable links.
    pub fn new(name: &'static str, servers: u8) -> Self {
        Setup {
            name,
            servers,
            link: Link::reliable(),
            options: Options::default(),
            limits: Limits::default(),
            max_chunk: 64 * 1024,
            scripted_server: None,
            first_term: 0,
            first_index: 0,
        }
    }

    /// Enables snapshots, which are taken when the log exceeds `log_bytes` bytes.
    pub(crate) fn with_snapshots(self, log_bytes: u64) -> Self {
        Setup { limits: Limits { log_bytes: Some(log_bytes), ..self.limits }, ..self }
    }

    /// Turns recording off, so that the trace takes no memory.
    pub(crate) fn without_trace(self) -> Self {
        Setup { options: Options { record: false, ..self.options }, ..self }
    }

    pub(crate) fn all(&self) -> Vec<Server> {
        (1..=self.servers).map(Server).collect()
    }

    pub(crate) fn config(&self) -> Config {
        Config { max_chunk: self.max_chunk, ..Config::new(self.all(), Durability::Real) }
    }

    /// Returns the setting for a run. `exemptions` lists the rules that do not apply.
    pub(crate) fn setting(
        &self,
        seed: u64,
        durability: Durability,
        exemptions: &'static [&'static str],
    ) -> Setting {
        let header = Header {
            schema: SCHEMA,
            run: RunId { name: self.name.to_owned(), seed },
            kit: env!("CARGO_PKG_VERSION").to_owned(),
            servers: self.all().into_iter().chain(self.scripted_server).collect(),
            voters: self.all(),
            scripted: self.scripted_server.into_iter().collect(),
            durability,
        };
        Setting {
            header,
            link: self.link.clone(),
            options: self.options.clone(),
            without: exemptions,
        }
    }
}
