//! The groups of a sharded run, and when each of them served or froze each shard.

use super::Window;
use super::columns::Nodes;
use serde::Serialize;
use tracecheck_judge::shards::Shards;
use tracecheck_schema::{GroupId, Record, Shard, ShardStatus};

/// Follows all records, including those that are not on the page.
#[derive(Default)]
pub(super) struct ShardChanges {
    shards: Shards,
    record_count: u64,
    changes: Vec<StatusChange>,
}

/// A group's new status for a shard.
struct StatusChange {
    /// The index of the record in the whole run.
    record: u64,
    group: GroupId,
    shard: Shard,
    status: ShardStatus,
}

/// A page's shard data.
#[derive(Serialize)]
pub(super) struct ShardData {
    groups: Vec<GroupData>,
    /// The shard that is highlighted first, because the failure is about it.
    focus: Option<Shard>,
}

#[derive(Serialize)]
struct GroupData {
    name: String,
    lanes: Vec<usize>,
    /// The index of a record on the page, a shard, and its status from that record on.
    changes: Vec<(u64, Shard, ShardStatus)>,
}

impl ShardChanges {
    pub(super) fn add(&mut self, record: &Record) {
        self.shards.observe(record);
        for transition in &self.shards.transitions {
            let (before, after) = transition.statuses();
            if before != after {
                self.changes.push(StatusChange {
                    record: self.record_count,
                    group: transition.group,
                    shard: transition.shard,
                    status: transition.after.status,
                });
            }
        }
        self.record_count += 1;
    }

    pub(super) fn data(&self, nodes: &Nodes, window: Window, focus: Option<Shard>) -> ShardData {
        let mut groups = Vec::new();
        for (group, servers) in self.shards.groups() {
            let lanes = servers.iter().filter_map(|server| nodes.lane((*server).into())).collect();
            let changes = self.changes_of(group, window);
            groups.push(GroupData { name: group.to_string(), lanes, changes });
        }
        ShardData { groups, focus }
    }

    /// Returns a group's changes up to the end of the page. Those before the page get index 0.
    fn changes_of(&self, group: GroupId, window: Window) -> Vec<(u64, Shard, ShardStatus)> {
        let mut changes = Vec::new();
        for change in &self.changes {
            if change.group == group && change.record < window.skipped + window.count {
                let index = change.record.saturating_sub(window.skipped);
                changes.push((index, change.shard, change.status));
            }
        }
        changes
    }
}
