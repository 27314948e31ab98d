//! Lab 6A: assigns shards to groups.
//!
//! Invariant: the result depends only on the arguments, so every controller computes the same
//! configuration.

use super::{GroupId, SHARDS, ShardConfig};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the configuration that follows `old` and consists of `groups`, which is never empty.
// region lab6a: give the groups equal numbers of shards, differing by at most one, and move as few shards as possible; increment the configuration's number
pub fn rebalance(old: &ShardConfig, groups: &BTreeSet<GroupId>) -> ShardConfig {
    // If the shards do not divide evenly, the groups that own the most keep one extra.
    let mut ranking: Vec<GroupId> = groups.iter().copied().collect();
    ranking.sort_by_key(|group| {
        std::cmp::Reverse(old.owners.iter().filter(|owner| *owner == group).count())
    });
    let mut capacity = BTreeMap::new();
    for (rank, group) in ranking.into_iter().enumerate() {
        capacity.insert(group, SHARDS / groups.len() + usize::from(rank < SHARDS % groups.len()));
    }
    let mut moving = Vec::new();
    for (shard, owner) in old.owners.iter().enumerate() {
        match capacity.get_mut(owner) {
            Some(left) if *left > 0 => *left -= 1,
            _ => moving.push(shard),
        }
    }
    let mut owners = old.owners;
    let free_slots =
        capacity.into_iter().flat_map(|(group, left)| std::iter::repeat_n(group, left));
    for (shard, group) in moving.into_iter().zip(free_slots) {
        owners[shard] = group;
    }
    ShardConfig { number: old.number + 1, groups: groups.clone(), owners }
}
