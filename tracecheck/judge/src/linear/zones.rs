//! The zone algorithm: checks gets and puts of unique values in O(n log n) (Gibbons and Korach,
//! *Testing shared memories*, SIAM J. Comput. 26, 1997).
//!
//! A put and the gets that returned its value form a *cluster*: no other write can take effect
//! between them. The cluster's zone lies between its first return and its last invocation. If the
//! return comes first, the zone is *forward*, and the key held the value throughout the zone. The
//! history is linearizable if and only if no value is read before it is put, no two forward zones
//! overlap, and no other zone lies within a forward zone.
//!
//! A put with an unknown outcome must have happened if a get returned its value, and is then
//! treated as never returning. Otherwise, it is treated as not having happened.

use super::history::History;
use super::keys::{Action, KeyOperation};

/// A put and the gets that returned its value.
#[derive(Clone, Copy, Debug)]
struct Cluster {
    /// The put; `NONE` for the initial value, or if the put has not been seen yet.
    put: u32,
    /// The put's invocation and return times.
    put_times: (u64, u64),
    /// A get; `NONE` if there is none.
    get: u32,
    /// The earliest return: its time and operation.
    first_return: (u64, u32),
    /// The latest invocation: its time and operation.
    last_invocation: (u64, u32),
}

const NONE: u32 = u32::MAX;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ZoneVerdict {
    Linearizable,
    /// These operations contradict each other.
    Violation(Vec<u32>),
    /// The key has operations other than gets and puts, or values that were put twice.
    Inapplicable,
}

/// The clusters of one key. The memory is reused for the next key.
#[derive(Debug, Default)]
pub(super) struct Zones {
    /// For each value, the round in which it was assigned a cluster, and that cluster's index.
    /// There is one round per key.
    cluster_by_value: Vec<(u32, u32)>,
    round: u32,
    clusters: Vec<Cluster>,
    forward_zones: Vec<(u64, u64, u32)>,
}

impl Zones {
    /// Returns the cluster of a value.
    fn cluster(&mut self, value: u32) -> &mut Cluster {
        let (round, number) = &mut self.cluster_by_value[value as usize];
        if *round != self.round {
            *round = self.round;
            *number = u32::try_from(self.clusters.len()).expect("operation indexes fit in 32 bits");
            let first_return = (u64::MAX, NONE);
            let last_invocation = (0, NONE);
            self.clusters.push(Cluster {
                put: NONE,
                put_times: (0, 0),
                get: NONE,
                first_return,
                last_invocation,
            });
        }
        &mut self.clusters[*number as usize]
    }

    /// Judges the operations of one key.
    pub(super) fn judge(&mut self, history: &History, operations: &[KeyOperation]) -> ZoneVerdict {
        self.cluster_by_value.resize(history.value_count(), (0, 0));
        self.round += 1;
        self.clusters.clear();

        // The initial value exists before all operations.
        self.cluster(history.initial).first_return = (0, NONE);
        for operation in operations {
            if operation.action != Action::Nothing && !self.add(operation) {
                return ZoneVerdict::Inapplicable;
            }
        }

        if let Some(conflict) = self.find_get_before_put() {
            return ZoneVerdict::Violation(conflict);
        }
        self.find_overlap().map_or(ZoneVerdict::Linearizable, ZoneVerdict::Violation)
    }

    /// Adds an operation. Returns `false` if the zone algorithm cannot handle it.
    fn add(&mut self, operation: &KeyOperation) -> bool {
        let KeyOperation { invoked, returned, value, index, action } = *operation;
        if action == Action::Other {
            return false;
        }

        let cluster = self.cluster(value);
        if action == Action::Get {
            cluster.get = index;
        } else if cluster.put == NONE {
            (cluster.put, cluster.put_times) = (index, (invoked, returned));
        } else {
            return false;
        }

        cluster.first_return = cluster.first_return.min((returned, index));
        cluster.last_invocation = cluster.last_invocation.max((invoked, index));
        true
    }

    /// Finds a get of a value that was never put, or that returned before the put was invoked.
    fn find_get_before_put(&self) -> Option<Vec<u32>> {
        self.clusters.iter().skip(1).find_map(|cluster| {
            if cluster.put == NONE {
                return Some(vec![cluster.get]);
            }
            let (returned, get) = cluster.first_return;
            (returned < cluster.put_times.0).then(|| vec![cluster.put, get])
        })
    }

    /// Finds two clusters, each of which would have to end before the other begins.
    fn find_overlap(&mut self) -> Option<Vec<u32>> {
        self.forward_zones.clear();
        for (number, cluster) in (0_u32..).zip(&self.clusters) {
            let (from, to) = (cluster.first_return.0, cluster.last_invocation.0);
            if from < to {
                self.forward_zones.push((from, to, number));
            }
        }
        self.forward_zones.sort_unstable();

        let conflict_between = |a: u32, b: u32| Some(self.witnesses(&[a, b]));
        // The zones are sorted by start, so if any two overlap, two adjacent ones do.
        for pair in self.forward_zones.windows(2) {
            if pair[1].0 < pair[0].1 {
                return conflict_between(pair[0].2, pair[1].2);
            }
        }

        for (number, cluster) in (0_u32..).zip(&self.clusters) {
            let (first, last) = (cluster.first_return.0, cluster.last_invocation.0);
            // A put that never returned and whose value was never read may not have happened.
            let is_unused =
                cluster.get == NONE && (cluster.put == NONE || cluster.put_times.1 == u64::MAX);
            if first < last || is_unused {
                continue;
            }

            // The forward zones do not overlap, so of those that start before this zone, the last
            // to start is also the last to end.
            let before = self.forward_zones.partition_point(|(from, _, _)| *from < last);
            let zone = before.checked_sub(1).map(|index| self.forward_zones[index]);
            if let Some((_, to, other)) = zone
                && first < to
                && other != number
            {
                return conflict_between(other, number);
            }
        }

        None
    }

    /// Returns the operations that show where two clusters begin and end, and the puts of their
    /// values.
    fn witnesses(&self, clusters: &[u32]) -> Vec<u32> {
        let mut witnesses: Vec<u32> = clusters
            .iter()
            .flat_map(|number| {
                let cluster = &self.clusters[*number as usize];
                [cluster.put, cluster.first_return.1, cluster.last_invocation.1]
            })
            .filter(|index| *index != NONE)
            .collect();
        witnesses.sort_unstable();
        witnesses.dedup();
        witnesses
    }
}
