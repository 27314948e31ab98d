//! Fills the store to its memory quota during an attack, and repairs it as the manual says.

use super::api::Api;
use super::cluster::Cluster;
use super::compactions::compact;
use futures::future::join_all;
use kv_store::{
    Command, Compare, Delete, Done, Keys, LeaseId, MAX_OPERATIONS, Operand, Operation, Relation,
    Txn,
};
use kv_workload::{Client, Error, execute, put};
use scenario::ScenarioResult;

/// Far more than the clients write between two repairs.
pub(super) const QUOTA_BYTES: u64 = 256 << 10;
/// The key on which the writes depend, and the prefix of their keys.
const KEY: &str = "ballast";
pub(super) const LEASE: LeaseId = 0xba11a57;
/// With this many transactions of tiny keys, even their deletions alone exceed the quota.
const TRANSACTIONS: usize = 24;

/// What fills the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ballast {
    LargeValue,
    TinyKeys,
    ManyVersions,
    OneLease,
}

impl Ballast {
    pub(super) const ALL: [Ballast; 4] =
        [Ballast::LargeValue, Ballast::TinyKeys, Ballast::ManyVersions, Ballast::OneLease];

    /// Returns the puts of each transaction.
    fn transactions(self) -> Vec<Vec<Operation>> {
        if self == Ballast::LargeValue {
            return vec![vec![put(&format!("{KEY}/0"), &"x".repeat(QUOTA_BYTES as usize), 0)]];
        }
        let lease = if self == Ballast::OneLease { LEASE } else { 0 };
        let mut transactions = Vec::new();
        for number in 0..TRANSACTIONS {
            let first = if self == Ballast::ManyVersions { 0 } else { number * MAX_OPERATIONS };
            let keys = first..first + MAX_OPERATIONS;
            transactions.push(keys.map(|key| put(&format!("{KEY}/{key}"), "x", lease)).collect());
        }
        transactions
    }
}

/// Tries to fill the store. Returns whether it is known to be full.
pub(super) async fn fill(cluster: &Cluster, within_ms: u64) -> bool {
    let Some(ballast) = cluster.setup.ballast else { return false };
    cluster.adversary.sleep_ms(cluster.world.dice.draw(0..=within_ms)).await;
    let client = cluster.root(&cluster.addresses());
    if ballast == Ballast::OneLease {
        // If this fails, so do the transactions.
        let _ = execute(&client, Command::grant(LEASE, 3_600)).await;
    }

    // The condition keeps a delayed request from filling the store after the repair.
    let Ok(revision) = client.put(KEY, "", 0).await else { return false };
    let condition = Compare {
        keys: Keys::One(KEY.into()),
        is: Relation::Equal,
        to: Operand::Modified(revision),
    };
    let write = async |success| {
        let txn = Txn { compare: vec![condition.clone()], success, failure: Vec::new() };
        let answer = execute(&client, Command::Do(Operation::Txn(txn))).await;
        answer.is_ok_and(|answer| matches!(answer.done, Done::Txn(true, _)))
    };
    // The leader accepts all of them if they arrive together, which takes the store beyond its quota.
    !join_all(ballast.transactions().into_iter().map(write)).await.contains(&false)
}

pub(super) async fn repair(cluster: &Cluster, is_full: bool) -> ScenarioResult {
    let root = || cluster.root(&cluster.addresses());
    if is_full {
        let attempt = async || match root().execute(&Command::Do(put("probe", "", 0))).await {
            Err(error) if error.to_string().contains("quota") => Ok(()),
            result => Err(format!("{result:?}")),
        };
        cluster.retry("see the full store reject a write", attempt).await?;
    }

    if cluster.setup.ballast == Some(Ballast::OneLease) {
        let revoke = async || match execute(&root(), Command::Revoke(LEASE)).await {
            Ok(_) | Err(Error::NoLease) => Ok(()),
            Err(error) => Err(format!("{error:?}")),
        };
        cluster.retry("revoke the ballast's lease", revoke).await?;
    }
    let delete = Delete { keys: Keys::with_prefix(KEY.as_bytes()), previous: false };
    let delete = Command::Do(Operation::Delete(delete));
    cluster.retry("delete the ballast", async || root().execute(&delete).await).await?;

    // The checks need the history before it is compacted.
    cluster.audit().await?;
    let attempt = async || {
        let result = compact(cluster, &Api::Native(root()), cluster.history.last()).await;
        result.map_err(|error| format!("{error:?}"))
    };
    cluster.retry("compact the history", attempt).await
}
