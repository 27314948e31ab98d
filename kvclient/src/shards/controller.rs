//! Labs 6B and 6C: the controller moves shards from one configuration to the next.
//!
//! Invariants
//! - No shard moves before its configuration has been stored as the next one.
//! - Every command can be repeated or delayed without harm, so any controller can complete any
//!   change at any time.
//!
//! The controller keeps no state of its own. The layout and the groups contain all that its
//! successor needs.

use super::{
    Change, Command, ConfigStore, Groups, Layout, Network, SHARDS, Shard, ShardConfig, rebalance,
};
use futures::future::join_all;
use serde::{Deserialize, Serialize};

/// What a command asks a group to do with a shard. If your groups copy shards directly, add steps
/// of your own.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Step {
    /// Stop serving the shard, and reply with a copy.
    Freeze,
    /// Start serving the shard.
    Install {
        /// The copy from the old owner.
        data: Vec<u8>,
    },
    /// Delete the frozen shard.
    Delete,
}

/// A group's reply to a command.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The command has taken effect, now or earlier, or it is outdated.
    Done,
    /// The shard is frozen, and this is its data.
    Copy(Vec<u8>),
}

/// A controller. Several can run at the same time, and each can crash at any moment.
pub struct Controller {
    pub(super) store: ConfigStore,
    groups: Groups,
}

impl Controller {
    pub(super) fn new(network: &Network) -> Controller {
        Controller { store: ConfigStore::new(network), groups: Groups::new(network) }
    }

    // ---- Lab 6B ---------------------------------------------------------------------------------

    /// Carries out a change, assuming that no other controller is running or has crashed.
    pub async fn reconfigure_alone(&mut self, change: &Change) {
        let current = self.store.load().await.current;
        let groups = change.apply(&current.groups);
        let next = rebalance(&current, &groups);
        self.store.overwrite(&Layout::changing(&current, &next)).await;
        self.complete_change(&current, &next).await
    }

    /// Completes the change from `old` to `new`, which has been stored as the next configuration.
    // region lab6b: bring every shard to its new owner and make `new` the current configuration; a group that is down may delay only its own shards (rules G4, G6)
    async fn complete_change(&mut self, old: &ShardConfig, new: &ShardConfig) {
        let moving = (0..SHARDS).filter(|shard| old.owners[*shard] != new.owners[*shard]);
        join_all(moving.map(|shard| self.move_shard(shard, old, new))).await;
        // If the swap fails, another controller has completed the change.
        self.store.swap(&Layout::changing(old, new), &Layout::stable(new)).await;
    }

    /// Moves a shard from its owner in `old` to its owner in `new`.
    // region lab6b: return when `new`'s owner serves the shard and the old one no longer holds it, although messages can be lost (rules G1, G2, G3)
    async fn move_shard(&self, shard: Shard, old: &ShardConfig, new: &ShardConfig) {
        let deliver = async |group, step| {
            let command = Command { shard, config: new.number, step };
            loop {
                let reply = self.groups.send(group, &command).await;
                // Once another controller has completed the change, a group that left may never
                // reply.
                if reply.is_some() || self.store.load().await.current.number >= new.number {
                    return reply;
                }
            }
        };
        let (from, to) = (old.owners[shard], new.owners[shard]);
        // Without a copy, the shard has already been installed and deleted.
        if let Some(Reply::Copy(data)) = deliver(from, Step::Freeze).await {
            deliver(to, Step::Install { data }).await;
            deliver(from, Step::Delete).await;
        }
    }

    // ---- Lab 6C ---------------------------------------------------------------------------------

    /// Completes any change that another controller has begun. Returns the current configuration.
    // region lab6c: return the current configuration at a moment when no change is in progress, even if the controller that began one has crashed (rule G4)
    pub async fn take_over(&mut self) -> ShardConfig {
        loop {
            let Layout { current, next } = self.store.load().await;
            let Some(next) = next else { return current };
            self.complete_change(&current, &next).await;
        }
    }

    /// Carries out a change, whatever other controllers do. Returns once it is complete.
    // region lab6c: return when a completed configuration contains the change, without undoing or abandoning the changes of other controllers (rule G4)
    pub async fn reconfigure(&mut self, change: &Change) {
        loop {
            let old = self.take_over().await;
            let new = rebalance(&old, &change.apply(&old.groups));
            if self.store.swap(&Layout::stable(&old), &Layout::changing(&old, &new)).await {
                return self.complete_change(&old, &new).await;
            }
        }
    }
}
