//! What happens without the operator: progress, failures and user requests.

use super::{Object, World};
use operator::plan::{Newcomer, StartMode};
use raftlab_types::Server;

impl World {
    /// Returns all successor states that arise without operator steps, failures or user requests.
    pub(crate) fn events(&self) -> Vec<World> {
        let mut next = Vec::new();
        let mut add_successor = |change: &dyn Fn(&mut World)| {
            let mut world = self.clone();
            change(&mut world);
            if world != *self {
                next.push(world);
            }
        };
        for (server, pod) in &self.pods {
            if pod.terminating {
                add_successor(&|world| world.lose_pod(*server));
            } else if let (None, Some(volume)) = (pod.disk, self.volumes.get(server))
                && self.pod_failure(*server, pod).is_none()
                && !volume.is_pending
            {
                add_successor(&|world| {
                    world.pods.get_mut(server).expect("the pod exists").disk = Some(volume.disk);
                    world.started_images.insert(pod.image);
                });
            }
        }
        for (server, volume) in &self.volumes {
            if volume.terminating && !self.pods.contains_key(server) {
                add_successor(&|world| world.volumes.retain(|other, _| other != server));
            }
        }
        add_successor(&|world| world.bootstrap(&[]));
        if self.leader.is_none() && self.is_majority(&self.voters, None) {
            add_successor(&|world| {
                world.leader = world.voters.iter().copied().find(|voter| world.is_healthy(*voter))
            });
        }
        if let (Some(_), Some(newcomer)) = (self.leader, self.learner) {
            let replaced = newcomer.replaces;
            add_successor(&|world| {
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
                if pod.disk.is_some() && !self.known_disks.contains_key(server) && !pod.terminating
                {
                    add_successor(&|world| {
                        world.known_disks.insert(*server, pod.disk.expect("the server is running"));
                        world.learner = Some(Newcomer { server: *server, replaces });
                    });
                }
            }
        }
        next
    }

    pub(super) fn lose_pod(&mut self, server: Server) {
        self.pods.remove(&server);
        self.leader =
            self.leader.filter(|leader| *leader != server && self.is_majority(&self.voters, None));
    }

    fn erase(&mut self, server: Server) {
        // No UID is that high.
        self.volumes.get_mut(&server).expect("the volume exists").disk += 10;
        if let Some(mut pod) = self.pods.get(&server).copied() {
            self.lose_pod(server);
            pod.disk = None;
            self.pods.insert(server, pod);
        }
        // If there has never been another server, the cluster that it creates is the only one.
        if self.record.as_ref().is_some_and(|record| record.last_id == Server(1)) {
            self.voters.clear();
            self.known_disks.clear();
        }
    }

    pub(crate) fn after_lost_call(&self) -> Option<World> {
        let lost_calls = self.disruptions.lost_calls.checked_sub(1)?;
        let mut world = self.clone();
        world.disruptions.lost_calls = lost_calls;
        Some(world)
    }

    /// Returns the states after each possible failure or user request.
    pub(crate) fn disruptions(&self) -> Vec<World> {
        let mut next = Vec::new();
        let mut add_successor = |change: &dyn Fn(&mut World)| {
            let mut world = self.clone();
            change(&mut world);
            next.push(world);
        };
        for server in self.volumes.keys().filter(|_| self.disruptions.losses > 0) {
            add_successor(&|world| {
                world.disruptions.losses -= 1;
                world.may_lack_volumes = true;
                world.volumes.remove(server);
                world.lose_pod(*server);
            });
        }
        for server in self.volumes.keys().filter(|_| self.disruptions.deletions > 0) {
            add_successor(&|world| {
                world.disruptions.deletions -= 1;
                world.may_lack_volumes = true;
                world.volumes.get_mut(server).expect("the volume exists").terminating = true;
            });
        }
        for server in self.volumes.keys() {
            if self.disruptions.erasures > 0 && self.known_disks.contains_key(server) {
                add_successor(&|world| {
                    world.disruptions.erasures -= 1;
                    world.erase(*server);
                });
            }
        }
        for server in self.pods.keys().filter(|_| self.disruptions.evictions > 0) {
            add_successor(&|world| {
                world.disruptions.evictions -= 1;
                world.lose_pod(*server);
            });
        }
        for (server, _) in self
            .volumes
            .iter()
            .filter(|(_, volume)| volume.is_pending && self.disruptions.late_bindings > 0)
        {
            add_successor(&|world| {
                world.disruptions.late_bindings -= 1;
                world.volumes.get_mut(server).expect("the volume exists").is_pending = false;
            });
        }
        if self.refused_object.is_some() {
            add_successor(&|world| world.refused_object = None);
        } else if self.disruptions.refusals > 0 {
            let servers =
                (1..=self.record.as_ref().map_or(0, |record| record.last_id.0)).map(Server);
            let missing_object = |server| {
                if self.volumes.contains_key(&server) {
                    Object::Pod(server)
                } else {
                    Object::Volume(server)
                }
            };
            for object in servers.map(missing_object).chain([Object::Task]) {
                add_successor(&|world| {
                    (world.refused_object, world.disruptions.refusals) =
                        (Some(object), world.disruptions.refusals - 1)
                });
            }
        }
        if !self.refused_pods.is_empty() {
            add_successor(&|world| world.refused_pods.clear());
        }
        if !self.disruptions.spec_changes.is_empty() {
            add_successor(&|world| world.spec = world.disruptions.spec_changes.remove(0));
        }
        next
    }
}
