//! Applies faults to the servers and the network, and reverts them.
//!
//! Invariants
//! - When a fault ends, its changes are reverted, even if other faults overlap it.
//! - A server that is down because of one fault is not hit by a second fault.
//! - A disk is lost only while every server is a voter, so the affected servers are a minority.

use crate::clients::{ClusterStatus, lock};
use crate::copies::{damage_snapshot, empty, newest_snapshot, remove};
use crate::disks::{DiskThrottle, SmallDisk};
use crate::fault::{Kind, PlannedFault, ROLLING_STEP_MS, Target};
use crate::loss::{Action, DiskLoss};
use crate::network::Network;
use crate::network_fault::{NetworkFault, map_to_range};
use crate::removal::TemporaryRemoval;
use crate::servers::{
    Clock, Server, SharedSettings, Shutdown, is_late_exit_after_full_disk, last_errors,
};
use kv_cluster::{Cluster, NodeClient, Options};
use labrpc::context;
use raftlab_types::Server as Id;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// How long to wait for a snapshot that is to be damaged.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(10);

/// A fault in progress.
#[derive(Clone, Debug)]
pub(crate) struct ActiveFault {
    /// The fault's index in the schedule.
    pub(crate) number: usize,
    pub(crate) planned: PlannedFault,
    /// The index of the affected server.
    victim: usize,
    /// Whether it affects all other servers as well.
    affects_all: bool,
    /// A description of the fault.
    pub(crate) text: String,
    /// The number of servers that have had their turn in a rolling restart.
    restarted_count: usize,
    /// The disk loss, including what happens to the other servers in the meantime.
    loss: DiskLoss,
    /// The number of completed steps.
    steps_done: usize,
}

/// The cluster under test, and the means to inject faults into it.
pub(crate) struct Testbed {
    pub(crate) settings: SharedSettings,
    pub(crate) servers: Vec<Server>,
    pub(crate) cluster_status: Arc<Mutex<ClusterStatus>>,
    pub(crate) active: Vec<ActiveFault>,
    /// Servers that stopped unexpectedly, one sentence each.
    pub(crate) failures: Vec<String>,
    /// Throttles disk writes.
    pub(crate) throttle: Option<DiskThrottle>,
    /// The disks that can be filled, by server.
    pub(crate) small_disks: BTreeMap<usize, SmallDisk>,
    /// Copies that run alongside their original servers, keyed by fault number.
    pub(crate) copies: BTreeMap<usize, Server>,
    /// Servers that are currently removed from the cluster, keyed by fault number.
    pub(crate) removals: BTreeMap<usize, TemporaryRemoval>,
    /// The highest server ID used so far.
    pub(crate) last_id: u8,
    /// When a majority lost its disks. No server is allowed to answer after that.
    pub(crate) majority_lost_at: Option<Instant>,
    /// Dropped after the servers.
    pub(crate) network: Network,
}

impl Testbed {
    /// Starts a fault. Returns `None` if no server is eligible.
    pub(crate) fn begin(
        &mut self,
        number: usize,
        planned: PlannedFault,
    ) -> io::Result<Option<&ActiveFault>> {
        // A clone cannot be distinguished from an original that is isolated or down, so no other
        // fault is allowed at the same time.
        let is_exclusive = |kind| matches!(kind, Kind::CopiedFolder | Kind::OutdatedCopy);
        if self
            .active
            .iter()
            .any(|active| is_exclusive(planned.kind) || is_exclusive(active.planned.kind))
        {
            return Ok(None);
        }
        let leader = lock(&self.cluster_status).leader();
        let preferred_slot = match planned.target {
            Target::Leader => leader.unwrap_or(planned.draw as usize % self.servers.len()),
            Target::Server(number) => number.into(),
        };
        let count = self.servers.len();
        let mut candidates = (0..count).map(|next| (preferred_slot + next) % count);
        let victim = match planned.kind {
            Kind::Kill | Kind::Vanish | Kind::Pause | Kind::Clock => {
                candidates.find(|victim| self.is_unaffected(*victim))
            }
            // Only a real disk can be slowed down.
            Kind::SlowDisk => candidates.find(|victim| {
                self.is_unaffected(*victim) && !self.small_disks.contains_key(victim)
            }),
            Kind::FullDisk => candidates.find(|victim| {
                self.is_unaffected(*victim) && self.small_disks.contains_key(victim)
            }),
            Kind::Rolling => {
                candidates.all(|server| self.is_unaffected(server)).then_some(preferred_slot)
            }
            Kind::LostDisk
            | Kind::LostMajority
            | Kind::CopiedFolder
            | Kind::OutdatedCopy
            | Kind::DamagedSnapshot => {
                let is_possible = self.has_full_membership()
                    && usize::from(self.last_id) + count < u8::MAX.into();
                (is_possible && candidates.all(|server| self.is_unaffected(server)))
                    .then_some(preferred_slot)
            }
            // Losing another server could mean losing quorum permanently.
            Kind::Members => (!self.has_unrecovered_disk_loss()).then_some(preferred_slot),
            // The other servers reach a new server directly, bypassing the proxies.
            Kind::Cut | Kind::OneWay | Kind::SlowLine => {
                let is_affected = self.network.host(preferred_slot).is_some()
                    || self.servers.iter().all(Server::is_initial_member);
                is_affected.then_some(preferred_slot)
            }
            _ => Some(preferred_slot),
        };
        let Some(victim) = victim else { return Ok(None) };
        if planned.kind == Kind::DamagedSnapshot && !self.ensure_snapshot(victim)? {
            return Ok(None);
        }
        // Occasionally simulate a power failure on all servers.
        let affects_all = planned.kind == Kind::Kill
            && planned.draw.is_multiple_of(5)
            && (0..count).all(|server| self.is_unaffected(server));
        let names = self.names();
        let loss = DiskLoss::new(planned.kind, planned.draw, victim, &names);
        let text = if affects_all {
            self.servers.iter_mut().try_for_each(Server::kill)?;
            "kill all servers".to_owned()
        } else {
            self.inject(number, planned, victim, &names)?
        };
        let is_symmetric =
            affects_all || matches!(planned.kind, Kind::Rolling | Kind::Delay | Kind::Loss);
        let role = match leader {
            Some(leader) if loss.lost_servers().contains(&leader) => {
                format!(" ({} leads)", names[leader])
            }
            Some(leader) if leader == victim && !is_symmetric => " (leads)".to_owned(),
            _ => String::new(),
        };
        let text = text + &loss.text + &role;
        let active = ActiveFault {
            number,
            planned,
            victim,
            affects_all,
            text,
            restarted_count: 0,
            loss,
            steps_done: 0,
        };
        self.active.push(active);
        Ok(self.active.last())
    }

    /// Asks a server for a snapshot if it has none yet. Returns whether it has one now.
    fn ensure_snapshot(&self, slot: usize) -> io::Result<bool> {
        let server = &self.servers[slot];
        let data = server.disk(&self.settings).join(server.name());
        if newest_snapshot(&data)?.is_none() {
            // The directory shows whether this has worked.
            self.query(slot, SNAPSHOT_TIMEOUT, async |node| drop(node.snapshot(context()).await))?;
        }
        Ok(newest_snapshot(&data)?.is_some())
    }

    /// Sends a request to the server in a slot, from the clients' host.
    pub(crate) fn query<T: Send>(
        &self,
        slot: usize,
        timeout: Duration,
        call: impl AsyncFnOnce(&NodeClient) -> T + Send,
    ) -> io::Result<T> {
        let address = self.network.servers[slot].to_string();
        let send = || {
            labrpc::real::run(async {
                let options = Options { timeout, ..Options::default() };
                call(&Cluster::new(vec![address], options).nodes()[0].1).await
            })
        };
        match self.network.host(self.servers.len()) {
            Some(host) => host.run(send),
            None => send(),
        }
    }

    /// Returns the servers' current names.
    pub(crate) fn names(&self) -> Vec<String> {
        self.servers.iter().map(Server::name).collect()
    }

    /// Returns whether any server has lost its disk and has not yet rejoined as a voter.
    fn has_unrecovered_disk_loss(&self) -> bool {
        self.servers.iter().any(|server| server.lost_data || server.is_joining)
            || self.active.iter().any(|active| !active.loss.steps.is_empty())
    }

    /// Returns whether every server is a voter according to the leader, with no membership change
    /// in progress.
    pub(crate) fn has_full_membership(&self) -> bool {
        let cluster_status = lock(&self.cluster_status);
        let Some((_, status)) =
            cluster_status.leader().and_then(|leader| cluster_status.servers[leader].as_ref())
        else {
            return false;
        };
        let is_voter = |id| status.members.iter().any(|member| member.server == id && member.votes);
        !status.changing
            && status.members.len() == self.servers.len()
            && self.servers.iter().all(|server| is_voter(server.id))
            && self.removals.values().all(TemporaryRemoval::is_finished)
    }

    /// Returns whether no fault currently affects a server's process.
    fn is_unaffected(&self, server: usize) -> bool {
        // A new server that is killed before it becomes a voter does not ask to be promoted again.
        !self.servers[server].is_joining
            && self.active.iter().all(|active| match active.planned.kind {
                Kind::Kill | Kind::Vanish | Kind::Clock | Kind::Pause | Kind::FullDisk => {
                    active.victim != server && !active.affects_all
                }
                Kind::Rolling
                | Kind::LostDisk
                | Kind::LostMajority
                | Kind::CopiedFolder
                | Kind::OutdatedCopy
                | Kind::DamagedSnapshot => false,
                _ => true,
            })
    }

    fn inject(
        &mut self,
        number: usize,
        planned: PlannedFault,
        victim: usize,
        names: &[String],
    ) -> io::Result<String> {
        let draw = planned.draw;
        let name = &names[victim];
        let NetworkFault { links, conditions, text } =
            NetworkFault::new(planned.kind, draw, victim, names);
        if !links.is_empty() {
            self.network.begin(number, links, conditions)?;
        }
        match planned.kind {
            Kind::Kill => self.servers[victim].kill().map(|()| format!("kill {name}")),
            // The network is already cut, so the server's last packets are lost.
            Kind::Vanish => self.servers[victim].kill().map(|()| text),
            Kind::Pause => self.servers[victim].pause().map(|()| format!("pause {name}")),
            Kind::Cut | Kind::OneWay | Kind::Delay | Kind::Loss | Kind::SlowLine => Ok(text),
            Kind::Clock => {
                let hours = map_to_range(draw, 1, 1000);
                self.servers[victim].kill()?;
                self.servers[victim].start(&self.settings, Clock::Ahead(hours * 3600))?;
                Ok(format!("set {name}'s clock {hours} h ahead"))
            }
            Kind::Rolling => Ok("restart the servers one at a time".to_owned()),
            Kind::SlowDisk => {
                let writes = map_to_range(draw, 3, 60);
                if let (Some(throttle), Some(process)) =
                    (&self.throttle, self.servers[victim].pid())
                {
                    throttle.throttle(process, writes)?;
                }
                Ok(format!("limit {name} to {writes} writes per second"))
            }
            Kind::FullDisk => self.fill_disk(victim, draw.is_multiple_of(2)),
            Kind::Members => {
                let client_host = self.servers.len();
                let settings = &self.settings;
                let network = &self.network;
                let id = self.servers[victim].id;
                let host = network.host(client_host);
                let removal =
                    TemporaryRemoval::begin(&settings.cluster, &network.servers, id, host)?;
                self.removals.insert(number, removal);
                Ok(format!("remove {name}"))
            }
            Kind::CopiedFolder => {
                let is_clone = draw.is_multiple_of(2);
                let mut copy = self.servers[victim].copy(&self.settings, is_clone)?;
                copy.start(&self.settings, Clock::Normal)?;
                self.copies.insert(number, copy);
                let action = if is_clone { "clone the disk" } else { "copy the folder" };
                Ok(format!("{action} of {name}, and run the copy alongside the original"))
            }
            Kind::DamagedSnapshot => {
                self.servers[victim].kill()?;
                damage_snapshot(&self.servers[victim].disk(&self.settings).join(name))?;
                self.servers[victim].start(&self.settings, Clock::Normal)?;
                Ok(format!("damage {name}'s newest snapshot"))
            }
            // These proceed step by step.
            Kind::LostDisk | Kind::OutdatedCopy | Kind::LostMajority => Ok(String::new()),
        }
    }

    /// Fills a server's disk. The server may also be restarted on the full disk.
    fn fill_disk(&mut self, victim: usize, restarts: bool) -> io::Result<String> {
        self.small_disks.get(&victim).map_or(Ok(()), SmallDisk::fill)?;
        let server = &mut self.servers[victim];
        if restarts {
            server.kill()?;
            server.start(&self.settings, Clock::Normal)?;
        }
        let suffix = if restarts { ", which restarts" } else { "" };
        Ok(format!("fill the disk on {}{suffix}", server.name()))
    }

    /// Ends a fault.
    pub(crate) fn end(&mut self, number: usize) -> io::Result<()> {
        let Some(position) = self.active.iter().position(|active| active.number == number) else {
            return Ok(());
        };
        let mut fault = self.active.remove(position);
        self.run_due_steps(&mut fault, u64::MAX)?;
        let ActiveFault { planned, victim, affects_all, loss, .. } = fault;
        self.network.end(number)?;
        match planned.kind {
            Kind::Kill if affects_all => self
                .servers
                .iter_mut()
                .try_for_each(|server| server.start(&self.settings, Clock::Normal)),
            Kind::Kill | Kind::Vanish => self.servers[victim].start(&self.settings, Clock::Normal),
            Kind::Pause => self.servers[victim].resume(),
            Kind::Clock => {
                self.servers[victim].kill()?;
                self.servers[victim].start(&self.settings, Clock::Normal)
            }
            Kind::Members => {
                self.removals.get(&number).inspect(|removal| removal.request_rejoin());
                Ok(())
            }
            Kind::LostDisk | Kind::OutdatedCopy => self.replace(&loss.lost_servers(), true),
            Kind::CopiedFolder => self.end_copy(number, planned.draw.is_multiple_of(2)),
            Kind::DamagedSnapshot if self.servers[victim].pid().is_none() => {
                self.replace(&[victim], true)
            }
            Kind::SlowDisk => self.throttle.as_ref().map_or(Ok(()), DiskThrottle::release),
            Kind::FullDisk => {
                self.small_disks.get(&victim).map_or(Ok(()), SmallDisk::clear)?;
                self.servers[victim].disk_cleared_at = Some(Instant::now());
                // It may have stopped because of the full disk.
                self.servers[victim].start(&self.settings, Clock::Normal)
            }
            // A server that has not stopped by now has timed out, so kill it.
            Kind::Rolling => self.servers.iter_mut().try_for_each(|server| {
                if server.stop_requested {
                    server.kill()?
                }
                server.start(&self.settings, Clock::Normal)
            }),
            _ => Ok(()),
        }
    }

    /// Stops a copy. Unless it is a clone, it must have refused to start.
    fn end_copy(&mut self, number: usize, is_clone: bool) -> io::Result<()> {
        let Some(mut copy) = self.copies.remove(&number) else { return Ok(()) };
        let was_refused = copy.exit_status().is_some_and(|status| !status.success());
        if !is_clone && !was_refused {
            self.failures.push(format!("a copy of {}'s folder was not rejected", copy.name()));
        }
        copy.kill()?;
        remove(&copy.disk(&self.settings))
    }

    /// Monitors the servers: continues a rolling restart, and restarts servers that stopped
    /// unexpectedly.
    pub(crate) fn supervise(&mut self, now_ms: u64) -> io::Result<()> {
        let mut active = std::mem::take(&mut self.active);
        let result = active.iter_mut().try_for_each(|active| self.run_due_steps(active, now_ms));
        self.active = active;
        result?;
        if self.servers.iter().any(|server| server.is_joining) && self.has_full_membership() {
            for server in &mut self.servers {
                server.is_joining = false;
            }
        }
        for active in self.active.iter_mut().filter(|active| active.planned.kind == Kind::Rolling) {
            let turn = (now_ms.saturating_sub(active.planned.at_ms) / ROLLING_STEP_MS) as usize;
            // Leave out no server, even if this call is late.
            while active.restarted_count < self.servers.len().min(turn + 1) {
                self.servers[active.restarted_count].request_stop();
                active.restarted_count += 1;
            }
        }
        for (number, server) in self.servers.iter_mut().enumerate() {
            let stop_requested = server.stop_requested;
            let Some(status) = server.exit_status() else { continue };
            // A server that cannot write or has lost its data may stop. It is restarted or replaced
            // when the fault ends.
            let may_exit = |active: &ActiveFault| {
                matches!(active.planned.kind, Kind::FullDisk | Kind::DamagedSnapshot)
                    && active.victim == number
            };
            // A server that has lost its disk may exit because the cluster refuses to admit it.
            if server.lost_data || self.active.iter().any(may_exit) {
                continue;
            }
            if !stop_requested || !status.success() {
                let failure = if stop_requested {
                    "failed to shut down cleanly"
                } else {
                    "stopped unexpectedly"
                };
                let errors = last_errors(&server.log_path(&self.settings));
                if !server
                    .disk_cleared_at
                    .take()
                    .is_some_and(|at| is_late_exit_after_full_disk(&errors, at.elapsed()))
                {
                    self.failures.push(format!("{} {failure} ({status}): {errors}", server.name()));
                }
            }
            server.start(&self.settings, Clock::Normal)?;
        }
        Ok(())
    }

    /// Performs the disk loss steps that are due.
    fn run_due_steps(&mut self, active: &mut ActiveFault, now_ms: u64) -> io::Result<()> {
        let planned = active.planned;
        let progress_per_mille =
            now_ms.saturating_sub(planned.at_ms).saturating_mul(1000) / planned.duration_ms.max(1);
        while let Some((_, action, slot)) = active
            .loss
            .steps
            .get(active.steps_done)
            .copied()
            .filter(|(at, ..)| *at <= progress_per_mille)
        {
            active.steps_done += 1;
            let server = &mut self.servers[slot];
            match action {
                Action::Kill => server.kill()?,
                Action::Start => server.start(&self.settings, Clock::Normal)?,
                Action::Pause => server.pause()?,
                Action::Resume => server.resume()?,
                Action::Copy => server.store_copy(&self.settings)?,
                Action::RestoreCopy => {
                    server.kill()?;
                    server.restore_disk(&self.settings)?;
                    server.lost_data = true;
                }
                Action::EraseDisk => {
                    if planned.kind == Kind::LostMajority {
                        server.kill()?;
                        server.store_disk(&self.settings)?;
                    }
                    self.lose_disk(slot)?
                }
            }
            if planned.kind == Kind::LostMajority
                && active.loss.lost_servers().last() == Some(&slot)
            {
                self.majority_lost_at.get_or_insert_with(Instant::now);
            }
        }
        Ok(())
    }

    fn lose_disk(&mut self, slot: usize) -> io::Result<()> {
        let server = &mut self.servers[slot];
        server.kill()?;
        server.lost_data = true;
        // On a small disk, this folder is the mount point, so delete only its contents.
        empty(&server.disk(&self.settings))
    }

    /// Replaces these servers with new ones, as described in the operators' manual. `swap_member`
    /// means that the old servers are still members and must be swapped out.
    pub(crate) fn replace(&mut self, slots: &[usize], swap_member: bool) -> io::Result<()> {
        for slot in slots {
            self.lose_disk(*slot)?;
            self.last_id += 1;
            self.servers[*slot].replace(Id(self.last_id), swap_member);
            self.servers[*slot].start(&self.settings, Clock::Normal)?;
        }
        Ok(())
    }

    /// Shuts down all servers. Returns a message for each server that took too long.
    pub(crate) fn shut_down_all(&mut self) -> io::Result<Vec<String>> {
        let mut slow_shutdowns = Vec::new();
        for server in &mut self.servers {
            let name = server.name();
            match server.shut_down()? {
                Shutdown::Orderly => {}
                // The cluster refused to admit this server.
                Shutdown::Failed(_) if server.lost_data => {}
                Shutdown::Failed(status) => {
                    let errors = last_errors(&server.log_path(&self.settings));
                    self.failures
                        .push(format!("{name} failed to shut down cleanly ({status}): {errors}"));
                }
                Shutdown::Killed(timeout) => slow_shutdowns.push(format!(
                    "{name} was still running {} s after it was told to stop",
                    timeout.as_secs()
                )),
            }
        }
        Ok(slow_shutdowns)
    }
}
