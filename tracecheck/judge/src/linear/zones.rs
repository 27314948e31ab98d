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

use super::history::{History, NEVER_RETURNED};
use super::keys::{Action, KeyOperation};

/// A put and the gets that returned its value.
#[derive(Clone, Copy, Debug)]
struct Cluster {
    /// The put; `NONE` for the initial value, or if the put has not been seen yet.
    put: u32,
    put_invoked: u64,
    put_returned: u64,
    /// A get; `NONE` if there is none.
    get: u32,
    first_return: Instant,
    last_invocation: Instant,
}

/// The time at which an operation was invoked or returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Instant {
    time: u64,
    operation: u32,
}

/// An interval throughout which the key held one cluster's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ForwardZone {
    start: u64,
    end: u64,
    cluster: u32,
}

/// The index of no operation.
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
    cluster_by_value: Vec<ClusterRef>,
    /// Counts the keys judged so far, including the current one.
    round: u32,
    clusters: Vec<Cluster>,
    forward_zones: Vec<ForwardZone>,
}

/// The index of a value's cluster. It is valid only in the round that assigned it, which saves
/// clearing the whole table for each key.
#[derive(Clone, Copy, Debug, Default)]
struct ClusterRef {
    round: u32,
    number: u32,
}

impl Zones {
    /// Returns the cluster of a value, creating it if the current key has none yet.
    fn cluster(&mut self, value: u32) -> &mut Cluster {
        let ClusterRef { round, number } = &mut self.cluster_by_value[value as usize];
        if *round != self.round {
            *round = self.round;
            *number = u32::try_from(self.clusters.len()).expect("operation indexes fit in 32 bits");
            self.clusters.push(Cluster {
                put: NONE,
                put_invoked: 0,
                put_returned: 0,
                get: NONE,
                first_return: Instant { time: u64::MAX, operation: NONE },
                last_invocation: Instant { time: 0, operation: NONE },
            });
        }
        &mut self.clusters[*number as usize]
    }

    /// Judges the operations of one key.
    pub(super) fn judge(&mut self, history: &History, operations: &[KeyOperation]) -> ZoneVerdict {
        self.cluster_by_value.resize(history.value_count(), ClusterRef::default());
        self.round += 1;
        self.clusters.clear();

        // The initial value exists before all operations.
        self.cluster(history.initial).first_return = Instant { time: 0, operation: NONE };
        for operation in operations.iter().filter(|operation| operation.action != Action::Nothing) {
            let is_supported = self.add(operation);
            if !is_supported {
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
            cluster.put = index;
            cluster.put_invoked = invoked;
            cluster.put_returned = returned;
        } else {
            return false;
        }

        cluster.first_return =
            cluster.first_return.min(Instant { time: returned, operation: index });
        cluster.last_invocation =
            cluster.last_invocation.max(Instant { time: invoked, operation: index });
        true
    }

    /// Finds a get of a value that was never put, or that returned before the put was invoked.
    fn find_get_before_put(&self) -> Option<Vec<u32>> {
        // The first cluster is that of the initial value, which needs no put.
        for cluster in self.clusters.iter().skip(1) {
            if cluster.put == NONE {
                return Some(vec![cluster.get]);
            }
            if cluster.first_return.time < cluster.put_invoked {
                return Some(vec![cluster.put, cluster.first_return.operation]);
            }
        }
        None
    }

    /// Finds two clusters, each of which would have to end before the other begins.
    fn find_overlap(&mut self) -> Option<Vec<u32>> {
        self.forward_zones.clear();
        for (number, cluster) in (0_u32..).zip(&self.clusters) {
            let (start, end) = (cluster.first_return.time, cluster.last_invocation.time);
            if start < end {
                self.forward_zones.push(ForwardZone { start, end, cluster: number });
            }
        }
        self.forward_zones.sort_unstable();

        // Look for two forward zones that overlap. They are sorted by start, so if any two do, two
        // adjacent ones do.
        for pair in self.forward_zones.windows(2) {
            if pair[1].start < pair[0].end {
                return Some(self.witnesses(pair[0].cluster, pair[1].cluster));
            }
        }

        // Look for another zone that lies within a forward zone.
        for (number, cluster) in (0_u32..).zip(&self.clusters) {
            let (start, end) = (cluster.last_invocation.time, cluster.first_return.time);
            let is_forward = end < start;
            // A put that never returned and whose value was never read may not have happened.
            let is_unused = cluster.get == NONE
                && (cluster.put == NONE || cluster.put_returned == NEVER_RETURNED);
            if is_forward || is_unused {
                continue;
            }

            // The forward zones do not overlap, so of those that start before this zone, the last
            // to start is also the last to end.
            let count = self.forward_zones.partition_point(|zone| zone.start < start);
            if let Some(zone) = self.forward_zones[..count].last()
                && end < zone.end
                && zone.cluster != number
            {
                return Some(self.witnesses(zone.cluster, number));
            }
        }

        None
    }

    /// Returns the operations that show where two clusters begin and end, and the puts of their
    /// values.
    fn witnesses(&self, cluster: u32, other_cluster: u32) -> Vec<u32> {
        let mut witnesses = Vec::new();
        for number in [cluster, other_cluster] {
            let Cluster { put, first_return, last_invocation, .. } = self.clusters[number as usize];
            witnesses.extend([put, first_return.operation, last_invocation.operation]);
        }
        witnesses.retain(|index| *index != NONE);
        witnesses.sort_unstable();
        witnesses.dedup();
        witnesses
    }
}
