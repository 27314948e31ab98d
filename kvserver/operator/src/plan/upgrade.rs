//! Gives the servers the desired image and settings, one at a time.
//!
//! A server's turn begins when the record assigns it the new template. Until then, its pod is
//! recreated from the old one, so a template that does not work stops at most one server.

use super::situation::Situation;
use crate::plan::{Failure, Problem, Stage, Step, Task, Template, WaitReason};
use raftlab_types::Server;

impl Situation<'_> {
    /// Records the templates of servers that version 0.1 created.
    pub(super) fn adopt_templates(&self) -> Option<Step> {
        if self.record.templates.keys().eq(self.record.volumes.keys()) {
            return None;
        }
        // Every write fills in the missing templates.
        Some(self.write_record(|_| {}))
    }

    pub(super) fn failure(&self, server: Server) -> Option<Failure> {
        match self.pod(server) {
            Some(pod) => pod.failure,
            None if self.observed.refused_pods.contains(&server) => Some(Failure::Placement),
            None => None,
        }
    }

    /// Returns whether a server's pod was created from an earlier template than the recorded one.
    pub(super) fn needs_restart(&self, server: Server) -> bool {
        self.pod(server).is_some_and(|pod| pod.template != *self.template(server))
    }

    /// Changes the template of a server that cannot run, in situations that would keep `roll_out`
    /// from being reached: too few servers can run to elect a leader, or the server is about to
    /// join.
    pub(super) fn repair(&self) -> Option<Step> {
        let is_down = self.is_down();
        for server in self.servers_with_volumes() {
            if !is_down && !self.is_newcomer(server) {
                continue;
            }
            let Some(failure) = self.failure(server) else { continue };

            // After a placement failure, change only the settings. But a policy may forbid the
            // image, if all pods are refused or others already have the new one.
            let old = self.template(server);
            let mut new = self.desired.template.clone();
            let may_be_forbidden = self.pod(server).is_none()
                && (self.observed.pods.is_empty() || self.is_in_use(&new.image));
            // A pod that may only be slow is no reason to do without the backup.
            let would_skip_backup = is_down
                && self.desired.backup
                && self.record.stage == Stage::Founded
                && !self.is_in_use(&new.image);
            let keeps_image = match failure {
                Failure::Placement => !may_be_forbidden,
                Failure::Stuck => would_skip_backup,
                Failure::Image | Failure::Crash => false,
            };
            if keeps_image {
                new.image.clone_from(&old.image);
            }
            if new != *old && self.is_change_viable(old, &new) {
                return Some(self.assign(server, new));
            }
        }
        None
    }

    pub(super) fn servers_with_volumes(&self) -> impl Iterator<Item = Server> {
        self.record.volumes.keys().copied().filter(|server| self.has_volume(*server))
    }

    fn is_in_use(&self, image: &str) -> bool {
        self.record.templates.values().any(|template| template.image == image)
    }

    /// Returns whether there is no leader, and too few servers can run to elect one.
    fn is_down(&self) -> bool {
        let runnable_count = self
            .servers_with_volumes()
            .filter(|server| self.failure(*server).is_none() && !self.is_newcomer(*server))
            .count();
        let size = match self.voters().len() {
            0 => self.record.volumes.len(),
            size => size,
        };
        // The first election needs all initial members.
        self.cluster.leader.is_none()
            && (runnable_count * 2 <= size || self.record.stage == Stage::Servers)
    }

    /// Whether a server may go from the `old` template to the `new` one: either no server has the
    /// changed image or settings yet, or one that has them is running.
    fn is_change_viable(&self, old: &Template, new: &Template) -> bool {
        let mut is_untried = true;
        for server in self.servers_with_volumes() {
            let template = self.template(server);
            let has_new_image = template.image == new.image && old.image != new.image;
            let has_new_settings =
                template.settings == new.settings && old.settings != new.settings;
            if has_new_image || has_new_settings {
                if self.is_running(server) && !self.needs_restart(server) {
                    return true;
                }
                is_untried = false;
            }
        }
        is_untried
    }

    /// Advances the update of the voters by one step.
    pub(super) fn roll_out(&self) -> Option<Step> {
        let voters = || self.cluster.voters.iter().copied().rev();
        if let Some(stopping_voter) =
            voters().find(|server| self.pod(*server).is_some_and(|pod| pod.terminating))
        {
            return Some(Step::Wait(WaitReason::Pod(stopping_voter)));
        }

        // Restart a server that has been assigned the desired template but does not run it yet.
        let is_assigned = |server: Server| *self.template(server) == self.desired.template;
        if let Some(next) =
            voters().find(|server| is_assigned(*server) && self.needs_restart(*server))
        {
            return Some(self.transfer_leadership(next).unwrap_or_else(|| self.restart(next)));
        }

        // Wait until the updated servers are ready and the others have started. A server that fails
        // with an earlier template may need the new one, so do not wait for it.
        let is_starting =
            |server: Server| !self.is_running(server) && self.failure(server).is_none();
        let must_wait = |server: &Server| {
            if is_assigned(*server) { !self.is_ready(*server) } else { is_starting(*server) }
        };
        if let Some(starting_voter) = voters().find(must_wait) {
            return Some(Step::Wait(WaitReason::Starting(starting_voter)));
        }

        // Choose the next server: first one whose earlier restart was interrupted, then those that
        // are not running or not ready, and the leader last.
        let next = voters().filter(|server| !is_assigned(*server)).min_by_key(|server| {
            let matches_record = !self.needs_restart(*server);
            let is_leader = Some(*server) == self.cluster.leader;
            (matches_record, self.is_running(*server), self.is_ready(*server), is_leader)
        })?;
        Some(self.assign(next, self.desired.template.clone()))
    }

    /// Records a server's new template. Before the first server gets an image, checks it and takes
    /// a backup.
    fn assign(&self, server: Server, template: Template) -> Step {
        if !self.is_in_use(&template.image) {
            match self.observed.image_check {
                Task::None => return Step::CheckImage,
                Task::Running => return Step::Wait(WaitReason::ImageCheck),
                Task::Failed => return Step::Stop(Problem::ImageUnusable),
                Task::Complete => {}
            }
            // A backup needs a leader.
            if self.desired.backup && self.cluster.leader.is_some() {
                match self.observed.backup {
                    Task::None => return Step::Backup,
                    Task::Running => return Step::Wait(WaitReason::Backup),
                    Task::Failed => return Step::Stop(Problem::BackupFailed),
                    Task::Complete => {}
                }
            }
        }
        self.write_record(|record| {
            record.templates.insert(server, template);
        })
    }

    /// Stops a server. With fewer than three voters, that interrupts the cluster.
    fn restart(&self, server: Server) -> Step {
        if self.cluster.voters.len() > 2 {
            Step::DeletePod(server)
        } else {
            Step::Interrupt(server)
        }
    }
}
