//! A participant. Its vote and its locks are part of the replicated state, so they survive any
//! leader.

use crate::{Amounts, INITIAL_BALANCE, Txn};
use protocol::publish;
use protocol_raft::StateMachine;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tracing::info;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    /// Returns the balances as a yes vote.
    Prepare(Txn, Amounts),
    Finish {
        txn: Txn,
        commit: bool,
    },
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Shard {
    /// The sum of the committed changes of each account.
    totals: Amounts,
    /// The transactions that hold locks, and their changes.
    prepared: BTreeMap<Txn, Amounts>,
    finished: BTreeSet<Txn>,
}

impl Shard {
    fn balance(&self, account: u8) -> i64 {
        INITIAL_BALANCE + self.totals.get(&account).unwrap_or(&0)
    }

    fn is_locked(&self, account: u8) -> bool {
        self.prepared.values().any(|changes| changes.contains_key(&account))
    }

    /// Votes on a transaction. A yes vote locks its accounts and returns their balances.
    fn prepare(&mut self, txn: Txn, changes: &Amounts) -> Option<Amounts> {
        // Vote no on a finished transaction. A request that timed out can arrive after the abort.
        if self.finished.contains(&txn) {
            return None;
        }

        // Vote no if an account is locked or would be overdrawn, but repeat an earlier yes vote.
        let is_possible = |(account, amount): (&u8, &i64)| {
            !self.is_locked(*account) && self.balance(*account) + amount >= 0
        };
        if !self.prepared.contains_key(&txn) && !changes.iter().all(is_possible) {
            return None;
        }
        info!(txn, shard = changes.keys().next().map(|account| account % 2), "Prepared");
        self.prepared.insert(txn, changes.clone());
        Some(changes.keys().map(|account| (*account, self.balance(*account))).collect())
    }

    /// Releases the locks of a transaction, and applies its changes if it has committed.
    fn finish(&mut self, txn: Txn, commit: bool) {
        self.finished.insert(txn);
        let Some(changes) = self.prepared.remove(&txn) else { return };
        info!(txn, shard = changes.keys().next().map(|account| account % 2), commit, "Finished");
        if commit {
            for (account, amount) in changes {
                *self.totals.entry(account).or_default() += amount;
            }
        }
    }
}

impl StateMachine for Shard {
    type Command = Command;
    type Output = Option<Amounts>;

    fn apply(&mut self, command: &Command) -> Option<Amounts> {
        let vote = match command {
            Command::Prepare(txn, changes) => self.prepare(*txn, changes),
            Command::Finish { txn, commit } => {
                self.finish(*txn, *commit);
                None
            }
        };
        publish!(totals = ?self.totals, prepared = ?self.prepared.keys());
        vote
    }
}
