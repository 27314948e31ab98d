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
        let is_down = |server: &Server| !self.sim.is_up((*server).into());
        let is_within = |limit: &Option<usize>, is_counted: &dyn Fn(&Server) -> bool| {
            let servers = self.target.groups.iter().flatten();
            let counted = servers.filter(|server| victims.contains(server) || is_counted(server));
            limit.is_none_or(|limit| counted.count() <= limit)
        };
        !victims.iter().any(|victim| spared.contains(victim))
            && is_within(max_faulty, &|server| is_down(server) || self.is_faulty(*server))
            && (!matches!(fault, Fault::Crash | Fault::PowerFailure)
                || is_within(max_crashed, &is_down))
    }
}
