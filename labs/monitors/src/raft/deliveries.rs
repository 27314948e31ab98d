//! The service that runs on top of Raft in these tests. It stores the delivered commands, and
//! checks that all servers receive the same commands in the same order and that each one was
//! actually proposed.
//!
//! The judge performs the same checks on the trace and normally detects errors first. These checks
//! need no trace.

use labrpc::schema::{Index, Server, Term};
use labrpc::{decode, encode};
use raftlab_types::sorted::SortedMap;
use scenario::{Expectation, unmet};

/// Reports show only this much of a command.
const MAX_SHOWN_BYTES: usize = 12;

/// The deliveries to all servers in a cluster.
#[derive(Default)]
pub struct Deliveries {
    /// The set of all proposed commands.
    proposals: SortedMap<Vec<u8>, ()>,
    /// The commands, in delivery order.
    order: Vec<Vec<u8>>,
    services: SortedMap<Server, Service>,
    /// The command for each index and term that a leader has returned for a proposal or delivered.
    entries: SortedMap<(Index, Term), Vec<u8>>,
    /// The first incorrect delivery.
    first_error: Option<Expectation>,
}

/// The commands delivered to a server's service since its last start.
#[derive(Default)]
struct Service {
    history: Vec<Vec<u8>>,
}

impl Deliveries {
    /// Records a command before it is proposed.
    pub fn record_proposal(&mut self, command: &[u8]) {
        self.proposals.insert(command.to_vec(), ());
    }

    /// Records which command a server says an entry has, when it accepts or delivers the command.
    pub fn record_entry(&mut self, server: Server, (index, term): (Index, Term), command: &[u8]) {
        let known_command = self.entries.get_or_insert_with((index, term), || command.to_vec());
        if known_command != command {
            let message = format!(
                "According to {server}, entry {index} of term {term} is {}, but it was {} before.",
                show(command),
                show(known_command)
            );
            let expected = "A proposal and a delivery should both name the index and the term of \
                            the command's own entry.";
            self.first_error.get_or_insert(unmet("Figure 2", message, expected, Vec::new()));
        }
    }

    /// Records that a server has started with an empty service.
    pub fn record_start(&mut self, server: Server) {
        self.services.insert(server, Service::default());
    }

    /// Handles a command. Returns a snapshot for Raft after every `snapshot_interval` commands, or
    /// never if `snapshot_interval` is 0.
    pub fn deliver_command(
        &mut self,
        server: Server,
        command: Vec<u8>,
        snapshot_interval: u64,
    ) -> Option<Vec<u8>> {
        let position = self.history(server).len() + 1;
        self.compare(server, position, &command);
        let history = &mut self.services.get_or_default(server).history;
        history.push(command);
        let is_snapshot_due =
            snapshot_interval > 0 && (position as u64).is_multiple_of(snapshot_interval);
        if is_snapshot_due { Some(encode(history)) } else { None }
    }

    /// Handles a snapshot.
    pub fn deliver_snapshot(&mut self, server: Server, data: &[u8]) {
        let history: Vec<Vec<u8>> = decode(data).unwrap_or_default();
        for (index, command) in history.iter().enumerate() {
            self.compare(server, index + 1, command);
        }
        self.services.insert(server, Service { history });
    }

    /// Checks that a command was proposed, and that no other command was delivered at its position,
    /// which counts from 1. The first delivery at a position defines the order.
    fn compare(&mut self, server: Server, position: usize, command: &[u8]) {
        let agreed = self.order.get(position - 1);
        let message = if !self.proposals.contains_key(command) {
            format!(
                "{server} received the command {}, which no client had proposed.",
                show(command)
            )
        } else if let Some(agreed) = agreed {
            if agreed == command {
                return;
            }
            format!(
                "{server} received {} as command {position}, but another server received {} at \
                 that position.",
                show(command),
                show(agreed)
            )
        } else {
            self.order.push(command.to_vec());
            return;
        };

        let expected = "All servers should receive the same commands in the same order (State \
                        Machine Safety).";
        self.first_error
            .get_or_insert(unmet("Figure 3", message, expected, Vec::new()).losing_data());
    }

    /// Returns an error if a delivery was incorrect.
    pub fn check(&self) -> Result<(), Expectation> {
        self.first_error.clone().map_or(Ok(()), Err)
    }

    /// Checks that no command with the prefix `name` was delivered to any server.
    pub fn check_never_delivered(&self, name: &str, reason: &str) -> Result<(), Expectation> {
        self.check()?;
        match self.order.iter().find(|command| command.starts_with(name.as_bytes())) {
            None => Ok(()),
            Some(command) => Err(unmet(
                "§5.3",
                format!("{} was delivered even though {reason}.", show(command)),
                "A command should be delivered only after it has been replicated to a quorum.",
                Vec::new(),
            )
            .losing_data()),
        }
    }

    /// Returns the commands delivered to a server's service.
    pub fn history(&self, server: Server) -> &[Vec<u8>] {
        self.services.get(&server).map_or(&[], |service| &service.history)
    }

    /// Returns how many of these servers have received the command.
    pub fn count(&self, command: &[u8], servers: &[Server]) -> usize {
        let has_delivered = |server: &&Server| {
            self.history(**server).iter().rev().any(|delivered| delivered == command)
        };
        servers.iter().filter(has_delivered).count()
    }

    /// Returns all commands that were delivered to any server, in order.
    pub fn order(&self) -> &[Vec<u8>] {
        &self.order
    }
}

/// Formats a command for a report.
pub fn show(command: &[u8]) -> String {
    let text = String::from_utf8_lossy(&command[..command.len().min(MAX_SHOWN_BYTES)]).into_owned();
    if command.len() > MAX_SHOWN_BYTES {
        format!("\"{text}…\" ({} bytes)", command.len())
    } else {
        format!("\"{text}\"")
    }
}
