//! What happens without the operator: progress, failures and user requests.

use super::{Object, World, failure};
use operator::plan::{Newcomer, StartMode};
use raftlab_types::Server;

impl World {
    /// Returns all successor states that arise without operator steps, failures or user requests.
    pub(crate) fn events(&self) -> Vec<World> {
        let mut next = Vec::new();
        let mut then = |change: &dyn Fn(&mut World)| {
            let mut world = self.clone();
            change(&mut world);
            if world != *self {
                next.push(world);
            }
        };
        for (server, pod) in &self.pods {
            if pod.ends {
                then(&|world| world.lose_pod(*server));
            } else if let (None, Some(volume)) = (pod.disk, self.volumes.get(server))
                && failure(pod.image).is_none()
                && !volume.is_pending
            {
                then(&|world| {
                    world.pods.get_mut(server).expect("the pod exists").disk = Some(volume.disk);
                    world.started.insert(pod.image);
                });
            }
        }
        for (server, volume) in &self.volumes {
            if volume.ends && !self.pods.contains_key(server) {
                then(&|world| world.volumes.retain(|other, _| other != server));
            }
        }
        then(&|world| world.bootstrap(&[]));
        if self.leader.is_none() && self.is_majority(&self.voters, None) {
            then(&|world| world.leader = world.voters.iter().copied().find(|voter| world.is_healthy(*voter)));
        }
        if let (Some(_), Some(newcomer)) = (self.leader, self.learner) {
            let replaced = newcomer.replaces;
            then(&|world| {
                world.learner = None;
                if world.is_healthy(newcomer.server) {
                    world.voters.retain(|voter| Some(*voter) != replaced);
                    world.voters.insert(newcomer.server);
                    world.leader = world.leader.filter(|leader| world.voters.contains(leader));
                }
            });
        } else if self.leader.is_some() {
            for (server, pod) in &self.pods {
                let StartMode::Join(replaces) = pod.start else { continue };
                // A former member does not ask to rejoin on its own.
                if pod.disk.is_some() && !self.known_disks.contains_key(server) && !pod.ends {
                    then(&|world| {
                        world.known_disks.insert(*server, pod.disk.expect("the server is running"));
                        world.learner = Some(Newcomer { server: *server, replaces });
                    });
                }
            }
        }
        next
    }

    fn lose_pod(&mut self, server: Server) {
        self.pods.remove(&server);
        self.leader = self.leader.filter(|leader| *leader != server && self.is_majority(&self.voters, None));
    }

    /// Returns the states after each possible failure or user request.
    pub(crate) fn disruptions(&self) -> Vec<World> {
        let mut next = Vec::new();
        let mut then = |change: &dyn Fn(&mut World)| {
            let mut world = self.clone();
            change(&mut world);
            next.push(world);
        };
        for server in self.volumes.keys().filter(|_| self.future.losses > 0) {
            then(&|world| {
                world.future.losses -= 1;
                world.may_lack_volumes = true;
                world.volumes.remove(server);
                world.lose_pod(*server);
            });
        }
        for server in self.volumes.keys().filter(|_| self.future.deletions > 0) {
            then(&|world| {
                world.future.deletions -= 1;
                world.may_lack_volumes = true;
                world.volumes.get_mut(server).expect("the volume exists").ends = true;
            });
        }
        for server in self.pods.keys().filter(|_| self.future.evictions > 0) {
            then(&|world| {
                world.future.evictions -= 1;
                world.lose_pod(*server);
            });
        }
        for (server, _) in
            self.volumes.iter().filter(|(_, volume)| volume.is_pending && self.future.late_bindings > 0)
        {
            then(&|world| {
                world.future.late_bindings -= 1;
                world.volumes.get_mut(server).expect("the volume exists").is_pending = false;
            });
        }
        if self.refusing.is_some() {
            then(&|world| world.refusing = None);
        } else if self.future.refusals > 0 {
            let servers = (1..=self.record.as_ref().map_or(0, |record| record.given.0)).map(Server);
            let missing = |server| {
                if self.volumes.contains_key(&server) { Object::Pod(server) } else { Object::Volume(server) }
            };
            for object in servers.map(missing).chain([Object::Task]) {
                then(&|world| {
                    (world.refusing, world.future.refusals) = (Some(object), world.future.refusals - 1)
                });
            }
        }
        if !self.refused.is_empty() {
            then(&|world| world.refused.clear());
        }
        if !self.future.spec_changes.is_empty() {
            then(&|world| world.spec = world.future.spec_changes.remove(0));
        }
        next
    }
}
