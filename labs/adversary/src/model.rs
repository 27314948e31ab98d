//! Fault models: limits on what the adversary does to servers.

use crate::Adversary;
use crate::faults::Fault;
use labrpc::schema::Server;

/// Limits on the faults of servers. By default there are none.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct FaultModel {
    /// How many servers may be down, paused, slow or cut off at the same time.
    pub max_faulty: Option<usize>,
    /// How many servers may be down at the same time. If this is set, every attack tries to crash
    /// some.
    pub max_crashed: Option<usize>,
    /// The servers that never fail.
    pub spared: Vec<Server>,
}

impl Adversary {
    /// Limits all later faults.
    pub fn limit(&self, model: FaultModel) {
        self.model.replace(model);
    }

    /// Whether the model allows a fault of these servers now.
    pub(crate) fn allows(&self, fault: Fault, victims: &[Server]) -> bool {
        let FaultModel { max_faulty, max_crashed, spared } = &*self.model.borrow();
        if victims.iter().any(|victim| spared.contains(victim)) {
            return false;
        }

        // Count the servers that would be faulty, and those that would be down, after this fault.
        let mut faulty_count = 0;
        let mut down_count = 0;
        for &server in self.target.groups.iter().flatten() {
            let would_be_down = victims.contains(&server) || !self.sim.is_up(server.into());
            if would_be_down {
                down_count += 1;
            }
            if would_be_down || self.is_faulty(server) {
                faulty_count += 1;
            }
        }

        if max_faulty.is_some_and(|max| faulty_count > max) {
            return false;
        }
        let is_crash = matches!(fault, Fault::Crash | Fault::PowerFailure);
        !is_crash || max_crashed.is_none_or(|max| down_count <= max)
    }
}
