//! Fault injection and healing, for use by tests.
//!
//! Invariant: every call that injects a fault first obtains a fault number
//! ([`FaultCounter::next_fault`]), so that the run's [`Plan`](crate::Plan) can skip the fault.
//! Calls that heal a fault are not numbered.
//!
//! [`FaultCounter::next_fault`]: crate::plan::FaultCounter::next_fault

use crate::link::Link;
use crate::plan::{Group, describe_degradation};
use crate::sim::Sim;
use crate::world::World;
use labrpc::schema::{Event, Node, Server};

#[derive(Clone, Copy, PartialEq, Eq)]
enum LinkState {
    Cut,
    Healed,
}

impl Sim {
    /// Crashes a node. Its tasks are dropped, only a prefix of its unsynced records survives, and
    /// messages that it has not sent yet are never sent. Does nothing if it is down.
    pub fn crash(&self, node: Node) {
        self.crash_with(node, "", None);
    }

    /// Crashes a node, preserving exactly `records` of its unsynced records, or all of them if
    /// there are fewer.
    pub fn crash_keeping(&self, node: Node, records: u64) {
        let details = format!(", which keeps {records} unsynced records");
        self.crash_with(node, &details, Some(records));
    }

    /// Crashes a node and erases its disk. It can start again in a new incarnation, with an empty
    /// disk.
    pub fn delete(&self, node: Node) {
        let is_planned = if self.is_up(node) {
            self.crash_with(node, " and erase its disk", None)
        } else {
            self.begin_fault("erase the disk of", &node.to_string())
        };
        if is_planned {
            self.world.nodes.replace_disk(node);
        }
    }

    /// Crashes a node as a fault. Returns false if the plan skips it.
    fn crash_with(&self, node: Node, details: &str, records_to_keep: Option<u64>) -> bool {
        let World { nodes, faults, .. } = &*self.world;
        let Some(number) = faults.next_fault(None) else { return false };
        if nodes.is_up(node) {
            faults.record_fault(number, "crash", &format!("{node}{details}"));
        }
        nodes.crash(node, records_to_keep);
        nodes.drop_dead_tasks();
        true
    }

    /// Crashes the node right after its disk passes crash point `point`, counted from 1 across all
    /// its incarnations. 0 means never.
    pub fn crash_at_point(&self, node: Node, point: u64) {
        if point == 0 || self.begin_fault("crash", &format!("{node} at write or sync {point}")) {
            self.world.nodes.read(node, |state| state.disk.crash_at(point));
        }
    }

    /// Sets a node's wall clock this many seconds ahead of the true time, or behind it, but not
    /// before 1970. The offset survives restarts, and 0 ends the fault. `Instant` and timers are
    /// not affected.
    pub fn set_clock(&self, node: Node, offset_seconds: i64) {
        let description = format!("{node} to {offset_seconds:+} s");
        if offset_seconds == 0 || self.begin_fault("set the clock of", &description) {
            self.world.machines.clock_offsets.borrow_mut().insert(node, offset_seconds);
            self.world.use_wall_clock();
        }
    }

    /// Delays the syncs and the blocking work of a node that uses [`labrpc::system`], including those
    /// in progress. The delay survives restarts, and 0 ends the fault. Returns false if the plan
    /// leaves it out.
    pub fn slow_down_disk(&self, node: Node, delay: std::time::Duration) -> bool {
        let description = format!("{node} by {} ms", delay.as_millis());
        let is_planned = delay.is_zero() || self.begin_fault("slow down the disk of", &description);
        if is_planned {
            self.world.machines.disk_delays.borrow_mut().insert(node, delay);
        }
        is_planned
    }

    /// Counts a fault that the test injects itself, described as `verb description`. Returns
    /// false if the plan leaves it out.
    pub fn begin_fault(&self, verb: &str, description: &str) -> bool {
        let faults = &self.world.faults;
        let Some(number) = faults.next_fault(None) else { return false };
        faults.record_fault(number, verb, description);
        true
    }

    /// Like [`exit`](Self::exit), for a crash that the test has [announced](Self::begin_fault).
    pub fn halt(&self, node: Node) {
        self.world.nodes.crash(node, None);
    }

    /// Pauses a server, like a process that is not being scheduled: it executes nothing and none of
    /// its timers fire, but incoming messages are queued. Does nothing if it is down or already
    /// paused.
    pub fn pause(&self, server: Server) {
        let World { nodes, faults, executor, fault_recorder, .. } = &*self.world;
        let Some(number) = faults.next_fault(None) else { return };
        if !nodes.is_up(server.into()) {
            return;
        }
        let was_running = executor.pause(server.into());
        if was_running {
            faults.record_fault(number, "pause", &server.to_string());
            fault_recorder.record(Event::Pause { server_id: server }, None, None);
        }
    }

    /// Resumes a paused server. Its timers may be overdue, and messages may be waiting.
    pub fn resume(&self, server: Server) {
        let was_paused = self.world.executor.resume(server.into());
        if was_paused {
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
            // For both faults, 0 means none.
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
        let changed = self.set_link(from, to, LinkState::Cut);
        if changed {
            faults.record_fault(number, "cut", &format!("{from}→{to}"));
        }
    }

    /// Heals the link from one server to another, in this direction only.
    pub fn heal(&self, from: Server, to: Server) {
        self.set_link(from, to, LinkState::Healed);
    }

    /// Cuts or heals one direction of a link. Returns false if nothing changed.
    fn set_link(&self, from: Server, to: Server, state: LinkState) -> bool {
        let World { network, fault_recorder, .. } = &*self.world;
        let cut = state == LinkState::Cut;
        if network.links.is_cut(from.into(), to.into()) == cut {
            return false;
        }

        network.links.change(from.into(), to.into(), |link| link.cut = cut);
        let event = if cut { Event::Cut { from, to } } else { Event::Heal { from, to } };
        fault_recorder.record(event, None, None);
        true
    }

    /// Allows communication only between servers in the same group. Servers that are not in any
    /// group are isolated.
    pub fn partition(&self, servers: &[Server], groups: &[&[Server]]) {
        let mut links = Vec::new();
        for &from in servers {
            links.extend(servers.iter().filter(|to| **to != from).map(|&to| (from, to)));
        }

        // The call counts as a fault only if it separates some servers.
        let faults = &self.world.faults;
        let is_fault = links.iter().any(|&(from, to)| !share_group(groups, from, to));
        let number = if is_fault { faults.next_fault(None) } else { None };

        // Cut the links between groups, unless the plan skips the fault. Heal those within a group
        // in any case, because healing is never skipped.
        let mut changed = false;
        for (from, to) in links {
            if share_group(groups, from, to) {
                self.set_link(from, to, LinkState::Healed);
            } else if number.is_some() {
                changed |= self.set_link(from, to, LinkState::Cut);
            }
        }
        if changed && let Some(number) = number {
            faults.record_fault(number, "partition", &describe_partition(servers, groups));
        }
    }

    /// Cuts a server off from all others, in both directions.
    pub fn isolate(&self, server: Server, servers: &[Server]) {
        let faults = &self.world.faults;
        let Some(number) = faults.next_fault(None) else { return };
        let mut changed = false;
        for other in servers.iter().filter(|other| **other != server) {
            changed |= self.set_link(server, *other, LinkState::Cut);
            changed |= self.set_link(*other, server, LinkState::Cut);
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

fn share_group(groups: &[&[Server]], first: Server, second: Server) -> bool {
    groups.iter().any(|group| group.contains(&first) && group.contains(&second))
}

/// Lists the groups, and then each isolated server: `s1 s2 | s3 s4 | s5`.
fn describe_partition(servers: &[Server], groups: &[&[Server]]) -> String {
    let mut parts = Vec::new();
    for group in groups {
        parts.push(group.iter().map(Server::to_string).collect::<Vec<_>>().join(" "));
    }
    for server in servers {
        if !groups.iter().any(|group| group.contains(server)) {
            parts.push(server.to_string());
        }
    }
    parts.join(" | ")
}
