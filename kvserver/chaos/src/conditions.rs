//! The current network conditions in each direction between the servers.
//!
//! Invariant: when a fault ends, only its own effect is removed, even if other faults overlap it.

use crate::clients::lock;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::watch;

/// The network conditions in one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Conditions {
    /// No message arrives.
    pub cut: bool,
    /// Minimum delay of all messages.
    pub delay: Duration,
    /// Maximum additional random delay.
    pub jitter: Duration,
    /// Number of packets lost per 1,000.
    pub lost: u32,
    /// Bandwidth in bytes per second; 0 means unlimited.
    pub bytes_per_second: u32,
}

impl Conditions {
    /// Combines two sets of conditions.
    fn combine(self, other: Conditions) -> Conditions {
        let bytes_per_second = match (self.bytes_per_second, other.bytes_per_second) {
            (0, limit) | (limit, 0) => limit,
            (limit, other) => limit.min(other),
        };
        Conditions {
            cut: self.cut || other.cut,
            delay: self.delay + other.delay,
            jitter: self.jitter + other.jitter,
            lost: self.lost.max(other.lost),
            bytes_per_second,
        }
    }
}

/// The conditions in each direction between all hosts. Servers are numbered from 0, and the clients
/// have the index after the last server.
pub(crate) struct NetworkConditions {
    hosts: usize,
    /// For each direction: the effect of each fault, keyed by fault number.
    faults: Mutex<Vec<Vec<(usize, Conditions)>>>,
    current: Vec<watch::Sender<Conditions>>,
}

impl NetworkConditions {
    pub(crate) fn new(hosts: usize) -> NetworkConditions {
        let links = hosts * hosts;
        NetworkConditions {
            hosts,
            faults: Mutex::new(vec![Vec::new(); links]),
            current: (0..links).map(|_| watch::Sender::new(Conditions::default())).collect(),
        }
    }

    /// Returns a receiver for the conditions from one server to another.
    pub(crate) fn subscribe(&self, from: usize, to: usize) -> watch::Receiver<Conditions> {
        self.current[from * self.hosts + to].subscribe()
    }

    /// Returns the current conditions from one server to another.
    pub(crate) fn current(&self, from: usize, to: usize) -> Conditions {
        *self.current[from * self.hosts + to].borrow()
    }

    /// Applies a fault in each of these directions.
    pub(crate) fn begin(
        &self,
        fault: usize,
        links: impl IntoIterator<Item = (usize, usize)>,
        conditions: Conditions,
    ) {
        let mut faults = lock(&self.faults);
        for (from, to) in links {
            let link = from * self.hosts + to;
            faults[link].push((fault, conditions));
            self.publish(link, &faults[link]);
        }
    }

    /// Removes a fault everywhere.
    pub(crate) fn end(&self, fault: usize) {
        let mut faults = lock(&self.faults);
        for (link, link_faults) in faults.iter_mut().enumerate() {
            link_faults.retain(|(number, _)| *number != fault);
            self.publish(link, link_faults);
        }
    }

    fn publish(&self, link: usize, faults: &[(usize, Conditions)]) {
        let current = faults
            .iter()
            .fold(Conditions::default(), |combined, (_, conditions)| combined.combine(*conditions));
        self.current[link].send_if_modified(|old| std::mem::replace(old, current) != current);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_faults_end_independently() {
        let conditions = NetworkConditions::new(3);
        let link = conditions.subscribe(0, 1);
        let cut = Conditions { cut: true, ..Conditions::default() };
        let slow_link = Conditions { bytes_per_second: 100, ..Conditions::default() };
        conditions.begin(1, [(0, 1), (1, 0)], cut);
        conditions.begin(2, [(0, 1)], slow_link);
        assert_eq!(*link.borrow(), Conditions { cut: true, ..slow_link });
        conditions.end(1);
        assert_eq!(*link.borrow(), slow_link);
        conditions.end(2);
        assert_eq!(*link.borrow(), Conditions::default());
        assert_eq!(*conditions.subscribe(1, 0).borrow(), Conditions::default());
    }
}
