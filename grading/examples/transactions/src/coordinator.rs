//! The coordinator. Its log holds the transactions and their decisions, and its leader works on
//! those that are open. Two leaders may do so at once, so every step can be repeated, and the first
//! decision in the log stands.

use crate::shard::{self, Shard};
use crate::{Amounts, COORDINATOR, Decision, POLL_INTERVAL, SHARDS, Txn};
use protocol::Node;
use protocol_raft::{Client, Replica, StateMachine};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::{Instrument, info, instrument};

const VOTE_TIMEOUT: Duration = Duration::from_millis(500);

/// Each command returns the transaction's decision, if it has one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Begin(Txn, Amounts),
    Decide(Txn, Decision),
    /// All participants know the decision.
    End(Txn),
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Coordinator {
    /// The transactions that have begun but not ended, with their changes.
    open: BTreeMap<Txn, Amounts>,
    decisions: BTreeMap<Txn, Decision>,
}

impl StateMachine for Coordinator {
    type Command = Command;
    type Output = Option<Decision>;

    fn apply(&mut self, command: &Command) -> Option<Decision> {
        let (Command::Begin(txn, _) | Command::Decide(txn, _) | Command::End(txn)) = command;
        let is_undecided = !self.decisions.contains_key(txn);
        match command {
            Command::Begin(_, changes) if is_undecided => {
                self.open.insert(*txn, changes.clone());
            }
            Command::Decide(_, decision) if is_undecided => {
                let shards = self.open.get(txn).map(|changes| split(changes).len());
                info!(txn, commit = decision.is_some(), shards, "Decided");
                self.decisions.insert(*txn, decision.clone());
            }
            Command::End(_) => drop(self.open.remove(txn)),
            _ => {}
        }
        self.decisions.get(txn).cloned()
    }
}

/// Returns the changes of each shard that has any.
fn split(changes: &Amounts) -> BTreeMap<usize, Amounts> {
    let mut parts = BTreeMap::<usize, Amounts>::new();
    for (account, amount) in changes {
        parts.entry(usize::from(*account) % SHARDS.len()).or_default().insert(*account, *amount);
    }
    parts
}

/// Clients for all Raft groups.
#[derive(Clone)]
struct Groups {
    coordinator: Client<Coordinator>,
    shards: [Client<Shard>; 2],
}

/// Starts a replica of the coordinator, and a task that completes open transactions while it leads.
pub(crate) fn start(node: &Node) {
    let replica = Replica::<Coordinator>::start(node, &COORDINATOR);
    let shards = SHARDS.map(|group| Client::new(node, &group));
    let groups = Groups { coordinator: Client::new(node, &COORDINATOR), shards };
    tokio::spawn(async move {
        // The transactions for which this server has started a task.
        let mut started = BTreeSet::new();
        loop {
            sleep(POLL_INTERVAL).await;
            for (txn, changes) in replica.inspect(|state| state.open.clone()) {
                if replica.is_leader() && started.insert(txn) {
                    tokio::spawn(groups.clone().complete(txn, changes));
                }
            }
        }
    });
}

impl Groups {
    /// Runs both phases of a transaction.
    #[instrument(skip(self, changes))]
    async fn complete(self, txn: Txn, changes: Amounts) {
        // Phase 1: collect the votes, and propose a decision. Another leader's may be there first.
        let proposal = self.collect_votes(txn, &changes).await;
        let decision = self.coordinator.execute(Command::Decide(txn, proposal)).await;

        // Phase 2: tell the shards the decision that is in the log. The outer option says whether
        // there is a decision, and the inner one whether it is to commit.
        let commit = decision.flatten().is_some();
        for shard in split(&changes).into_keys() {
            self.shards[shard].execute(shard::Command::Finish { txn, commit }).await;
        }
        self.coordinator.execute(Command::End(txn)).await;
    }

    /// Asks the shards to prepare. Returns their balances if all vote yes in time.
    async fn collect_votes(&self, txn: Txn, changes: &Amounts) -> Decision {
        let mut votes = JoinSet::new();
        for (shard, part) in split(changes) {
            let client = self.shards[shard].clone();
            let vote = async move { client.execute(shard::Command::Prepare(txn, part)).await };
            votes.spawn(timeout(VOTE_TIMEOUT, vote).in_current_span());
        }

        // A shard votes yes with its balances, and no with `None`. A timeout counts as no.
        let mut balances = Amounts::new();
        for vote in votes.join_all().await {
            // A single no aborts the transaction: `?` returns `None`, the decision to abort.
            let shard_balances = vote.unwrap_or(None)?;
            balances.extend(shard_balances);
        }
        Some(balances)
    }
}
