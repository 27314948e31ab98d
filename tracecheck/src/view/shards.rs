//! The groups of a sharded run, and when each of them served or froze each shard.

use super::columns::Nodes;
use serde::Serialize;
use tracecheck_judge::shards::Shards;
use tracecheck_schema::{GroupId, Record, Shard, ShardStatus};

/// Follows all records, including those that are not on the page.
#[derive(Default)]
pub(super) struct ShardChanges {
    shards: Shards,
    records: u64,
    changes: Vec<(u64, GroupId, Shard, ShardStatus)>,
}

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
        let changed = self
            .shards
            .transitions
            .iter()
            .filter(|change| change.statuses().0 != change.statuses().1);
        self.changes.extend(
            changed.map(|change| (self.records, change.group, change.shard, change.after.status)),
        );
        self.records += 1;
    }

    /// Returns the data for a page that omits `skipped` records and then shows `count`.
    pub(super) fn data(
        &self,
        nodes: &Nodes,
        (skipped, count): (u64, u64),
        focus: Option<Shard>,
    ) -> ShardData {
        let group = |(id, servers): (GroupId, &[_])| {
            let changes = self
                .changes
                .iter()
                .filter(|(index, group, ..)| *group == id && *index < skipped + count);
            GroupData {
                name: id.to_string(),
                lanes: servers
                    .iter()
                    .filter_map(|server| nodes.lane(tracecheck_schema::Node::Server(*server)))
                    .collect(),
                changes: changes
                    .map(|(index, _, shard, status)| {
                        (index.saturating_sub(skipped), *shard, *status)
                    })
                    .collect(),
            }
        };
        ShardData { groups: self.shards.groups().map(group).collect(), focus }
    }
}
