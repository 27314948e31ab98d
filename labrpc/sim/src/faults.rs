//! Fault injection and healing, for use by tests.
//!
//! Invariant: every call that injects a fault first obtains a fault number
//! ([`FaultCounter::next_fault`]), so that the run's [`Plan`](crate::Plan) can skip the fault.
//! Calls that heal a fault are not numbered.
//!
//! [`FaultCounter::next_fault`]: crate::plan::FaultCounter::next_fault

use crate::disk::SimDisk;
use crate::link::Link;
use crate::plan::{Group, describe_degradation};
use crate::sim::Sim;
use crate::world::World;
use labrpc::schema::{Event, Node, Server};

impl Sim {
    /// Crashes a node. Its tasks are dropped, only a prefix of its unsynced records survives, and
    /// messages that it has not sent yet are never sent. Does nothing if it is down.
    pub fn crash(&self, node: Node) {
        self.crash_with(node, "", |_| {});
    }

    /// Crashes a node, preserving exactly `records` of its unsynced records, or all of them if
    /// there are fewer.
    pub fn crash_keeping(&self, node: Node, records: u64) {
        let details = format!(", which keeps {records} unsynced records");
        self.crash_with(node, &details, |disk| disk.keep(records));
    }

    /// Crashes a node and erases its disk. It can start again in a new incarnation, with an empty
    /// disk.
    pub fn delete(&self, node: Node) {
        if self.crash_with(node, " and erase its disk", |_| {}) {
            self.world.nodes.replace_disk(node);
        }
    }

    /// Crashes a node after calling `prepare` with its disk. Returns false if the plan skips the
    /// crash.
    fn crash_with(&self, node: Node, details: &str, prepare: impl FnOnce(&SimDisk)) -> bool {
        let World { nodes, faults, .. } = &*self.world;
        let Some(number) = faults.next_fault(None) else { return false };
        if nodes.is_up(node) {
            faults.record_fault(number, "crash", &format!("{node}{details}"));
        }
        nodes.read(node, |state| prepare(&state.disk));
        nodes.crash(node);
        nodes.drop_dead_tasks();
        true
    }

    /// Crashes the node right after its disk passes crash point `point`, counted from 1 across all
    /// its incarnations. 0 means never.
    pub fn crash_at_point(&self, node: Node, point: u64) {
        let World { nodes, faults, .. } = &*self.world;
        if point > 0 {
            let Some(number) = faults.next_fault(None) else { return };
            faults.record_fault(number, "crash", &format!("{node} at write or sync {point}"));
        }
        nodes.read(node, |state| state.disk.crash_at(point));
    }

    /// Sets a node's wall clock this many seconds ahead of the true time, or behind it, but not
    /// before 1970. The offset survives restarts, and 0 ends the fault. `Instant` and timers are
    /// not affected.
    pub fn set_clock(&self, node: Node, offset_seconds: i64) {
        if offset_seconds == 0
            || self.begin_fault("set the clock of", &format!("{node} to {offset_seconds:+} s"))
        {
            self.world.machines.clock_offsets.borrow_mut().insert(node, offset_seconds);
            self.world.use_wall_clock();
        }
    }

    /// Counts a fault that the test injects itself, described as `verb what`. Returns false if the
    /// plan leaves it out.
    pub fn begin_fault(&self, verb: &str, description: &str) -> bool {
        let faults = &self.world.faults;
        faults
            .next_fault(None)
            .inspect(|number| faults.record_fault(*number, verb, description))
            .is_some()
    }

    /// Like [`exit`](Self::exit), for a crash that the test has [announced](Self::begin_fault).
    pub fn halt(&self, node: Node) {
        self.world.nodes.crash(node);
    }

    /// Pauses a server, like a process that is not being scheduled: it executes nothing and none of
    /// its timers fire, but incoming messages are queued. Does nothing if it is down or already
    /// paused.
    pub fn pause(&self, server: Server) {
        let World { nodes, faults, executor, fault_recorder, .. } = &*self.world;
        let Some(number) = faults.next_fault(None) else { return };
        if nodes.is_up(server.into()) && executor.pause(server.into()) {
            faults.record_fault(number, "pause", &server.to_string());
            fault_recorder.record(Event::Pause { server_id: server }, None, None);
        }
    }

    /// Resumes a paused server. Its timers may be overdue, and messages may be waiting.
    pub fn resume(&self, server: Server) {
        if self.world.executor.resume(server.into()) {
            self.world.fault_recorder.record(Event::Resume { server_id: server }, None, None);
        }
    }

    /// Applies these settings to every link. Links that are cut stay cut.
    pub fn links(&self, link: &Link) {
        if !self.world.faults.has_ended.get() {
            self.world.network.links.change_all(link);
        }
    }

    /// From now on, every link delivers its messages in order and at most once. It can still lose
    /// them.
    pub fn keep_order(&self) {
        self.world.network.fifo.enable();
    }

    /// Ends the faults of all links, and the pauses, wrong clocks and planned crashes of these
    /// nodes. Later faults have no effect. Nodes that are down stay down.
    pub fn end_faults(&self, nodes: &[Node]) {
        let servers: Vec<Server> = nodes.iter().filter_map(|node| node.server()).collect();
        self.heal_all(&servers);
        self.world.network.links.reset();
        self.world.faults.has_ended.set(true);
        for node in nodes {
            if let Some(server) = node.server() {
                self.resume(server);
            }
            self.crash_at_point(*node, 0);
            self.set_clock(*node, 0);
        }
    }

    /// Changes the link from one node to another, in this direction only. To cut it, use
    /// [`cut`](Sim::cut), which is recorded in the trace.
    pub fn link(&self, from: Node, to: Node, change: impl FnOnce(&mut Link)) {
        let World { network, faults, .. } = &*self.world;
        let before = network.links.read(from, to, Link::clone);
        let mut after = before.clone();
        change(&mut after);
        if let Some(description) = describe_degradation(&before, &after) {
            let Some(number) = faults.next_fault(Some(Group::Links)) else { return };
            faults.record_fault(number, "link", &format!("{from}→{to} {description}"));
        }
        network.links.change(from, to, |link| *link = after);
    }

    /// Cuts the link from one server to another, in this direction only.
    pub fn cut(&self, from: Server, to: Server) {
        let faults = &self.world.faults;
        let Some(number) = faults.next_fault(Some(Group::Cuts)) else { return };
        if self.set_cut(from, to, true) {
            faults.record_fault(number, "cut", &format!("{from}→{to}"));
        }
    }

    /// Heals the link from one server to another, in this direction only.
    pub fn heal(&self, from: Server, to: Server) {
        self.set_cut(from, to, false);
    }

    /// Cuts or heals one direction of a link. Returns false if nothing changed.
    fn set_cut(&self, from: Server, to: Server, cut: bool) -> bool {
        let World { network, fault_recorder, .. } = &*self.world;
        let is_change = network.links.is_cut(from.into(), to.into()) != cut;
        if is_change {
            network.links.change(from.into(), to.into(), |link| link.cut = cut);
            let event = if cut { Event::Cut { from, to } } else { Event::Heal { from, to } };
            fault_recorder.record(event, None, None);
        }
        is_change
    }

    /// Allows communication only between servers in the same group. Servers that are not in any
    /// group are isolated.
    pub fn partition(&self, servers: &[Server], groups: &[&[Server]]) {
        let format_group =
            |group: &&[Server]| group.iter().map(Server::to_string).collect::<Vec<_>>().join(" ");
        let isolated =
            servers.iter().filter(|server| !groups.iter().any(|group| group.contains(server)));
        let group_texts = groups.iter().map(format_group).chain(isolated.map(Server::to_string));
        let description = group_texts.collect::<Vec<_>>().join(" | ");
        let is_separated = |from: &Server, to: &Server| {
            !groups.iter().any(|group| group.contains(from) && group.contains(to))
        };
        let pairs = || servers.iter().flat_map(|from| servers.iter().map(move |to| (from, to)));
        let pairs = || pairs().filter(|(from, to)| from != to);
        let faults = &self.world.faults;
        let number = if pairs().any(|(from, to)| is_separated(from, to)) {
            faults.next_fault(None)
        } else {
            None
        };
        let mut changed = false;
        for (from, to) in pairs() {
            if !is_separated(from, to) {
                // Do this even if the plan skips the partition, because healing is never skipped.
                self.set_cut(*from, *to, false);
            } else if number.is_some() {
                changed |= self.set_cut(*from, *to, true);
            }
        }
        if let Some(number) = number.filter(|_| changed) {
            faults.record_fault(number, "partition", &description);
        }
    }

    /// Cuts a server off from all others, in both directions.
    pub fn isolate(&self, server: Server, servers: &[Server]) {
        let faults = &self.world.faults;
        let Some(number) = faults.next_fault(None) else { return };
        let mut changed = false;
        for other in servers.iter().filter(|other| **other != server) {
            changed |= self.set_cut(server, *other, true);
            changed |= self.set_cut(*other, server, true);
        }
        if changed {
            faults.record_fault(number, "isolate", &server.to_string());
        }
    }

    /// Heals every link between these servers.
    pub fn heal_all(&self, servers: &[Server]) {
        self.partition(servers, &[servers]);
    }
}
