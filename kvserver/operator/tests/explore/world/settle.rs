//! Checks that the operator reaches the desired state, or stops for a good reason.

use super::{Memory, Object, World, failure};
use operator::plan::{Problem, Stage, Step};
use raftlab_types::Server;

impl World {
    /// Runs a single operator that observes everything at once, until nothing changes. Returns all
    /// intermediate states.
    ///
    /// # Panics
    /// Panics if the result is not the desired state.
    pub(crate) fn settle(&self, is_settled: &dyn Fn(&World) -> bool) -> Vec<World> {
        let mut path = vec![self.clone()];
        loop {
            let world = path.last().expect("the path is not empty");
            assert!(path.len() < 200, "the operator does not terminate: {:#?}", &path[190..]);
            if is_settled(world) {
                return path;
            }
            match world.events().into_iter().next().or_else(|| world.after_next_step()) {
                Some(next) => path.push(next),
                None => return path,
            }
        }
    }

    fn after_next_step(&self) -> Option<World> {
        let step = self.decide(self.observe(), &self.desired());
        let mut next = self.clone();
        next.apply_step(&step, &self.step_basis(&step));
        if next != *self {
            return Some(next);
        }
        // Kubernetes refuses an object until the operator can do nothing else.
        if self.refused_object.is_some()
            || !self.refused_pods.is_empty() && self.spec.memory != Memory::TooMuch
        {
            self.check_other_members_running();
            return Some(World { refused_object: None, refused_pods: Default::default(), ..next });
        }
        if step != Step::Done
            && let Some(server) = self.rejected_server()
        {
            // It says that it must be replaced, so a user deletes its volume.
            next.volumes.remove(&server);
            next.lose_pod(server);
            return Some(next);
        }
        match step {
            Step::Stop(Problem::Erased { servers, others }) => {
                assert!(others.iter().all(|other| !self.voters.contains(other)), "{self:#?}");
                assert!(self.recover.is_none(), "the advised recovery has no effect: {self:#?}");
                let advised = *others.first().unwrap_or(&servers[0]);
                return Some(World { recover: Some((advised, false)), ..next });
            }
            Step::Done => self.check_done(),
            Step::Stop(Problem::MajorityLost(survivors)) => {
                let survivors =
                    self.check_majority_lost(&survivors).filter(|_| self.recover.is_none())?;
                return Some(World { recover: Some((survivors, false)), ..next });
            }
            Step::Wait(_) | Step::Stop(Problem::ImageUnusable)
                if failure(self.spec.image).is_some()
                    || self.spec.memory != Memory::Enough
                    || self.spec.lacks_class =>
            {
                let is_bootstrapped =
                    self.record.as_ref().is_some_and(|record| record.stage == Stage::Founded);
                let needs_outage = self.spec.memory == Memory::TooLittle && self.voters.len() < 3;
                assert!(
                    !is_bootstrapped || needs_outage || self.leader.is_some(),
                    "the operator stops too many servers: {self:#?}"
                );
            }
            step => panic!("{step:?} has no effect: {self:#?}"),
        }
        None
    }

    /// Returns a server that has lost its files, although the operator cannot see that.
    fn rejected_server(&self) -> Option<Server> {
        let erased = self.query_servers(self.observe()).erased;
        self.pods
            .keys()
            .copied()
            .find(|server| self.has_lost_files(*server) && !erased.contains_key(server))
    }

    /// Checks that a refusal holds back no other member.
    fn check_other_members_running(&self) {
        for voter in self.voters.iter().filter(|voter| self.volumes.contains_key(voter)) {
            let is_refused = self.refused_pods.contains(voter)
                || self.refused_object == Some(Object::Pod(*voter));
            assert!(
                is_refused || self.pods.contains_key(voter),
                "{voter} was not started: {self:#?}"
            );
        }
    }

    fn check_done(&self) {
        let is_up_to_date = self
            .pods
            .values()
            .all(|pod| pod.image == self.spec.image && pod.memory == self.spec.memory);
        assert!(self.voters.iter().all(|voter| self.is_healthy(*voter)), "{self:#?}");
        // An erased volume may have the writes of a second cluster.
        let intact = self.volumes.keys().filter(|server| !self.has_lost_files(**server));
        assert!(
            self.voters.len() == usize::from(self.spec.size)
                && self.voters.iter().eq(self.pods.keys())
                && is_up_to_date,
            "the result is not the desired state: {self:#?}"
        );
        assert!(
            self.recover.is_some() || self.voters.iter().eq(intact),
            "a volume is left behind: {self:#?}"
        );
    }

    /// Returns a server that still has its volume.
    fn check_majority_lost(&self, survivors: &[Server]) -> Option<Server> {
        let has_disk = |voter: &&Server| {
            // An empty volume cannot replace the recorded one, on which the server may have
            // confirmed writes that only lost servers knew of.
            let recorded = self.record.as_ref().and_then(|record| record.volumes.get(voter));
            self.volumes.get(voter).is_some_and(|volume| {
                (!volume.unused || recorded.is_none_or(|uid| *uid == volume.uid.to_string()))
                    && self.known_disks.get(voter).is_none_or(|disk| *disk == volume.disk)
            })
        };
        let count = self.voters.iter().filter(has_disk).count();
        assert!(count * 2 <= self.voters.len(), "stopped without a reason: {self:#?}");
        assert!(
            !self.voters.is_empty() || self.may_lack_volumes,
            "replaced volumes count as lost: {self:#?}"
        );
        survivors.first().copied().filter(|survivor| self.voters.contains(survivor))
    }
}
