//! Transactions across shards: two-phase commit, whose coordinator and participants are Raft groups.
//!
//! A transaction locks its accounts when it prepares, and aborts if one is locked already, so there
//! are no deadlocks. It takes effect at the instant at which the coordinator's group decides.

mod coordinator;
mod rules;
mod shard;

pub use rules::rules;

use coordinator::{Command, Coordinator};
use protocol::{Node, Outcome, Server};
use protocol_raft::{Client, Replica};
use rules::Accounts;
use shard::Shard;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::sleep;
use tracing::instrument;

/// The servers of the coordinator.
pub const COORDINATOR: [Server; 3] = [Server(1), Server(2), Server(3)];
/// The servers of each shard. Even accounts are in the first, and odd ones in the second.
pub const SHARDS: [[Server; 3]; 2] =
    [[Server(4), Server(5), Server(6)], [Server(7), Server(8), Server(9)]];
/// What every account has at first.
pub const INITIAL_BALANCE: i64 = 100;
const POLL_INTERVAL: Duration = Duration::from_millis(30);

/// Identifies a transaction. Clients choose it.
pub type Txn = u64;
/// An amount for each of some accounts.
pub type Amounts = BTreeMap<u8, i64>;
/// The balances that a committed transaction has read, or `None` if it has aborted.
pub type Decision = Option<Amounts>;

/// Starts a server, at first and after each crash.
pub fn start(node: Node) {
    let is_member = |group: &&[Server; 3]| group.iter().any(|server| node.id() == (*server).into());
    match SHARDS.iter().find(is_member) {
        Some(group) => drop(Replica::<Shard>::start(&node, group)),
        None => coordinator::start(&node),
    }
}

/// Runs transactions.
pub struct Bank {
    node: Node,
    coordinator: Client<Coordinator>,
}

impl Bank {
    /// Connects a client.
    pub fn connect(node: &Node) -> Bank {
        Bank { node: node.clone(), coordinator: Client::new(node, &COORDINATOR) }
    }

    /// Reads some accounts and adds an amount to each, atomically. It aborts if an account is in use
    /// or would be overdrawn.
    #[instrument(skip(self, changes))]
    pub async fn run(&self, txn: Txn, changes: Amounts) -> Decision {
        // Repeat `Begin` until it returns the decision. A repetition changes nothing.
        let operation = async {
            loop {
                match self.coordinator.execute(Command::Begin(txn, changes.clone())).await {
                    Some(decision) => return decision.map_or(Outcome::Failed, Outcome::Done),
                    None => sleep(POLL_INTERVAL).await,
                }
            }
        };
        match self.node.record::<Accounts>(changes.clone(), operation).await {
            Outcome::Done(balances) => Some(balances),
            Outcome::Failed | Outcome::Unknown => None,
        }
    }
}
