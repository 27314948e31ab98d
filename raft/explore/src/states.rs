//! The states of a whole cluster, and the possible actions in each of them.
//!
//! A state is a row of numbers. Each distinct server state and message is interned and identified
//! by a number. The effect of an event on a server state is computed only once, no matter how many
//! cluster states contain that server state.
//!
//! Invariants
//! - Numbers are assigned in discovery order, which depends only on the code and the bounds.
//! - An action that changes nothing is omitted: delivering such a message is equivalent to losing
//!   it.
//!
//! Decision: a lost message is one that is never delivered, so losses need no action. A link
//! carries a bounded number of messages, and a new one replaces the oldest. Rejected: an action
//! that drops a message, which multiplies the number of states without adding behaviour.

use crate::actions::{Action, ServerAction};
use crate::bounds::Bounds;
use crate::language::Message;
use crate::properties::{Change, History, PropertyViolation, View};
use crate::server::{Caller, Event, Outcome, Packet, ServerContext, ServerState};
use crate::summary::Summary;
use indexmap::IndexSet;
use raft::core::{Config, Durability, Req, Server, Timer, UnsafeMode};
use rustc_hash::{FxBuildHasher, FxHasher};
use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::rc::Rc;

/// An [`Event`] that identifies its message by number.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum EventKey {
    Arrives(u32),
    Fails(u32),
    Server(ServerAction),
    PeerCrashed(Server),
}

/// The effect of an event on a server state. All numbers refer to items in [`States`].
struct Transition {
    server: u32,
    /// All messages that were sent.
    sent: Box<[u32]>,
    /// The sent messages that can actually arrive.
    deliverable: Rc<[u32]>,
    violation: Option<Box<PropertyViolation>>,
    has_refused: bool,
}

/// The layout of a row: the budget (how many more actions of each kind the bounds allow), the
/// history, the servers, then the messages in flight.
const BUDGET_OFFSET: usize = 0;
const HISTORY_OFFSET: usize = 2;
const SERVERS_OFFSET: usize = 3;

/// A kind of action that has a limit. The budget has a counter of four bits for each.
#[derive(Clone, Copy)]
enum Budget {
    ElectionTimeouts,
    Heartbeats,
    QuorumChecks,
    Proposals,
    Snapshots,
    Crashes,
    Duplicates,
    Failures,
    Changes,
    Transfers,
    ChangeTimeouts,
}

/// The bound that gives each counter its initial value.
const BUDGET_BOUNDS: [(Budget, &str); 11] = [
    (Budget::ElectionTimeouts, "timeouts"),
    (Budget::Heartbeats, "heartbeats"),
    (Budget::QuorumChecks, "checks"),
    (Budget::Proposals, "proposals"),
    (Budget::Snapshots, "snapshots"),
    (Budget::Crashes, "crashes"),
    (Budget::Duplicates, "duplicates"),
    (Budget::Failures, "failures"),
    (Budget::Changes, "changes"),
    (Budget::Transfers, "transfers"),
    (Budget::ChangeTimeouts, "waits"),
];

impl Budget {
    /// Returns the position in a row of the number that holds this counter, one of eight.
    fn offset(self) -> usize {
        BUDGET_OFFSET + self as usize / 8
    }

    /// Returns the position of the counter's lowest bit in that number.
    fn shift(self) -> usize {
        4 * (self as usize % 8)
    }
}

/// All server states and messages found so far, and the bounds.
pub(crate) struct States {
    pub(crate) servers: Vec<Server>,
    config: Config,
    /// Whether heartbeats can arrive. If not, they are all lost.
    heartbeats: bool,
    /// The maximum number of servers that one change adds or removes.
    max_changed_servers: u32,
    /// The maximum number of messages on a link.
    link_capacity: usize,
    server_states: IndexSet<ServerState, FxBuildHasher>,
    /// The summary of each of the `server_states`, at the same position.
    pub(crate) summaries: Vec<Summary>,
    pub(crate) packets: IndexSet<Packet, FxBuildHasher>,
    histories: IndexSet<History, FxBuildHasher>,
    /// The cached effect of each event on each server state.
    transitions: HashMap<(u32, EventKey), Transition, FxBuildHasher>,
}

impl States {
    /// Creates the state space for these bounds, and returns it with the row of the initial state.
    pub(crate) fn new(bounds: &Bounds) -> Result<(States, Vec<u32>), PropertyViolation> {
        let servers = bounds.servers();
        let durability =
            if bounds.get("disk") > 0 { Durability::Real } else { Durability::Assumed };
        let config = Config {
            members: bounds.has_membership_changes(),
            unsafe_mode: bounds.mode(),
            replicate: bounds.get("log") > 0,
            max_entries: bounds.get("entries") as usize,
            max_chunk: bounds.get("chunk") as usize,
            ..Config::new(bounds.voters(), durability)
        };
        // Without a joint configuration, servers are added and removed one at a time.
        let max_changed_servers = match config.unsafe_mode {
            Some(UnsafeMode::NoNoopBarrier) => 1,
            _ => bounds.get("apart") as u32,
        };
        let mut states = States {
            max_changed_servers,
            config,
            heartbeats: bounds.get("heartbeats") > 0,
            link_capacity: bounds.get("link") as usize,
            server_states: IndexSet::default(),
            summaries: Vec::new(),
            packets: IndexSet::default(),
            histories: IndexSet::default(),
            transitions: HashMap::default(),
            servers,
        };

        let row = states.initial_row(bounds)?;
        Ok((states, row))
    }

    /// Starts all servers, and returns the resulting state with its full budget.
    fn initial_row(&mut self, bounds: &Bounds) -> Result<Vec<u32>, PropertyViolation> {
        let (saved, commit_index) = bounds.initial_disks();
        self.histories.insert(History::from_disks(&saved, commit_index));

        let mut row = vec![0; SERVERS_OFFSET];
        for (budget, key) in BUDGET_BOUNDS {
            row[budget.offset()] |= (bounds.get(key) as u32) << budget.shift();
        }

        for server in self.servers.clone() {
            let disk = saved.get(&server).cloned().unwrap_or_default();
            let outcome =
                scenario::run_standalone(|| ServerState::start(self.context(server), disk))
                    .map_err(panic_violation)?;
            let transition = self.intern(outcome);
            row.push(transition.server);
        }
        Ok(row)
    }

    fn context(&self, me: Server) -> ServerContext<'_> {
        ServerContext { me, config: &self.config }
    }

    /// Writes the counts of distinct server states, messages and transitions so far to `stats`.
    pub(crate) fn report_counts(&self, stats: &mut scenario::ExplorationProgress) {
        stats.servers = self.server_states.len() as u64;
        stats.messages = self.packets.len() as u64;
        stats.changes = self.transitions.len() as u64;
    }

    /// Returns a hash of the observable part of a state: the servers' states, their disks, and the
    /// messages in flight. Timers and the cores' private data are excluded.
    pub(crate) fn observable(&self, row: &[u32]) -> u64 {
        let mut hasher = FxHasher::default();
        for server in 0..self.servers.len() {
            self.summary(row, server).observable_hash.hash(&mut hasher);
        }
        for number in self.in_flight(row) {
            self.packet(*number).hash(&mut hasher);
        }
        hasher.finish()
    }

    pub(crate) fn summary(&self, row: &[u32], server: usize) -> &Summary {
        &self.summaries[row[SERVERS_OFFSET + server] as usize]
    }

    /// Returns the numbers of the messages in flight.
    pub(crate) fn in_flight<'a>(&self, row: &'a [u32]) -> &'a [u32] {
        &row[SERVERS_OFFSET + self.servers.len()..]
    }

    pub(crate) fn packet(&self, number: u32) -> &Packet {
        &self.packets[number as usize]
    }

    /// Adds all possible next actions to `out`, in a fixed order.
    pub(crate) fn actions(&self, row: &[u32], out: &mut Vec<Action>) {
        out.clear();
        for index in 0..self.servers.len() as u8 {
            self.server_actions(row, index, |action| out.push(Action::Server(index, action)));
        }
        self.message_actions(row, out);
    }

    /// Passes each action that is possible at one server to `add`.
    fn server_actions(&self, row: &[u32], index: u8, mut add: impl FnMut(ServerAction)) {
        let summary = self.summary(row, index as usize);
        for timer in &summary.timers {
            if remaining(row, timer_budget(*timer)) > 0 {
                add(ServerAction::Timer(*timer));
            }
        }

        // Requests from the service and from administrators.
        let is_leader = summary.view.leader_term().is_some();
        if is_leader && remaining(row, Budget::Proposals) > 0 && self.config.replicate {
            add(ServerAction::Propose);
        }
        if summary.can_snapshot && remaining(row, Budget::Snapshots) > 0 {
            add(ServerAction::Snapshot);
        }
        if is_leader && remaining(row, Budget::Changes) > 0 {
            for voters in self.changes(summary) {
                add(ServerAction::Change(voters));
            }
        }
        if is_leader && remaining(row, Budget::Transfers) > 0 {
            for to in 0..self.servers.len() as u8 {
                add(ServerAction::Transfer(to));
            }
        }

        // A sync or a crash can preserve a prefix of the unsynced writes.
        for writes in &summary.sync_points {
            add(ServerAction::Sync(*writes as u8));
        }
        if remaining(row, Budget::Crashes) > 0 {
            for keep in 0..=summary.unsynced_count {
                add(ServerAction::Crash(keep as u8));
            }
        }
    }

    /// Adds the possible actions on the messages in flight to `out`.
    fn message_actions(&self, row: &[u32], out: &mut Vec<Action>) {
        for (index, number) in self.in_flight(row).iter().enumerate() {
            let index = index as u8;
            let packet = self.packet(*number);
            out.push(Action::Deliver(index));
            if remaining(row, Budget::Duplicates) > 0
                && matches!(packet.message, Message::Request(_))
            {
                out.push(Action::Duplicate(index));
            }
            if remaining(row, Budget::Failures) > 0
                && packet.tag == Caller::Waiting
                && packet.message.request().replicates()
            {
                out.push(Action::Fail(index));
            }
        }
    }

    /// Writes the state after an action to `next`. Returns `false` if the action changes nothing.
    ///
    /// # Errors
    /// Returns an error if the action violates a property.
    pub(crate) fn next_state(
        &mut self,
        row: &[u32],
        action: Action,
        next: &mut Vec<u32>,
    ) -> Result<bool, PropertyViolation> {
        let (server, key) = self.begin_action(row, action, next);
        let before = row[SERVERS_OFFSET + server];
        let transition = self.transition(before, server, key);
        if let Some(violation) = &transition.violation {
            return Err(PropertyViolation::clone(violation));
        }

        let after = transition.server;
        let deliverable = transition.deliverable.clone();
        // Omit an action without an effect. A failed call always has one: it marks its message.
        if after == before && deliverable.is_empty() && !matches!(key, EventKey::Fails(_)) {
            return Ok(false);
        }

        next[SERVERS_OFFSET + server] = after;
        if let EventKey::Server(ServerAction::Crash(_)) = key {
            self.handle_crash(next, server);
        }
        for number in deliverable.iter() {
            self.send(next, *number);
        }
        self.check(next, server, before)?;
        Ok(true)
    }

    /// Returns all messages that a server sends because of the action.
    pub(crate) fn sent_packets(&mut self, row: &[u32], action: Action) -> Vec<Packet> {
        let (server, key) = self.begin_action(row, action, &mut Vec::new());
        let sent = self.transition(row[SERVERS_OFFSET + server], server, key).sent.clone();
        sent.iter().map(|number| self.packet(*number).clone()).collect()
    }

    /// Returns whether a server answers a change or a transfer with an error because of the action.
    pub(crate) fn is_refused(&mut self, row: &[u32], action: Action) -> bool {
        let (server, key) = self.begin_action(row, action, &mut Vec::new());
        self.transition(row[SERVERS_OFFSET + server], server, key).has_refused
    }

    /// Copies the state to `next`, and applies the action's effect on the budget and the network.
    /// Returns the position of the server that the action affects, and the event for that server.
    fn begin_action(
        &mut self,
        row: &[u32],
        action: Action,
        next: &mut Vec<u32>,
    ) -> (usize, EventKey) {
        next.clear();
        next.extend_from_slice(row);
        match action {
            Action::Server(server, action) => {
                match action {
                    ServerAction::Timer(timer) => spend(next, timer_budget(timer)),
                    ServerAction::Propose => spend(next, Budget::Proposals),
                    ServerAction::Snapshot => spend(next, Budget::Snapshots),
                    ServerAction::Change(_) => spend(next, Budget::Changes),
                    ServerAction::Transfer(_) => spend(next, Budget::Transfers),
                    ServerAction::Crash(_) => spend(next, Budget::Crashes),
                    ServerAction::Sync(_) => {}
                }
                (server as usize, EventKey::Server(action))
            }
            Action::Deliver(index) | Action::Duplicate(index) | Action::Fail(index) => {
                self.begin_message_action(next, action, index)
            }
        }
    }

    /// Like [`begin_action`](States::begin_action), for an action on a message. Removes the message
    /// from those in flight unless the action keeps it there.
    fn begin_message_action(
        &mut self,
        next: &mut Vec<u32>,
        action: Action,
        index: u8,
    ) -> (usize, EventKey) {
        let offset = SERVERS_OFFSET + self.servers.len() + index as usize;
        let number = next[offset];
        let to = self.packet(number).to;
        match action {
            Action::Fail(_) => {
                spend(next, Budget::Failures);
                let timed_out_packet =
                    Packet { tag: Caller::TimedOut, ..self.packet(number).clone() };
                let caller = timed_out_packet.caller();
                next[offset] = self.intern_packet(timed_out_packet);
                (self.index_of(caller), EventKey::Fails(number))
            }
            Action::Duplicate(_) => {
                spend(next, Budget::Duplicates);
                let copy = Packet { tag: Caller::Gone, ..self.packet(number).clone() };
                next[offset] = self.intern_packet(copy);
                (self.index_of(to), EventKey::Arrives(number))
            }
            Action::Deliver(_) | Action::Server(..) => {
                next.remove(offset);
                (self.index_of(to), EventKey::Arrives(number))
            }
        }
    }

    /// Returns the sets of voters that may be requested from a server, as bitmasks: those that
    /// differ from its current voters in at least one server, and in no more than the bounds allow.
    fn changes(&self, summary: &Summary) -> impl Iterator<Item = u8> {
        let voters =
            summary.voters.iter().fold(0, |bits, server| bits | 1 << self.index_of(*server));
        let masks = 1..1 << self.servers.len();
        let max_changed = self.max_changed_servers;
        masks.filter(move |target: &u8| (1..=max_changed).contains(&(target ^ voters).count_ones()))
    }

    /// Returns the servers in a bitmask.
    pub(crate) fn servers_in_mask(&self, bits: u8) -> Vec<Server> {
        let is_selected = |server: &Server| bits & (1 << self.index_of(*server)) != 0;
        self.servers.iter().copied().filter(is_selected).collect()
    }

    fn index_of(&self, server: Server) -> usize {
        usize::from(server.0) - 1
    }

    /// Returns the effect of an event on a server state.
    fn transition(&mut self, state: u32, server: usize, key: EventKey) -> &Transition {
        if !self.transitions.contains_key(&(state, key)) {
            let transition = self.compute_transition(state, server, key);
            self.transitions.insert((state, key), transition);
        }
        &self.transitions[&(state, key)]
    }

    /// Runs the core. A panic is a violation, and leaves the server's state unchanged.
    fn compute_transition(&mut self, state: u32, server: usize, key: EventKey) -> Transition {
        let from = &self.server_states[state as usize];
        let event = self.event(key);
        let context = self.context(self.servers[server]);
        match scenario::run_standalone(|| from.next_state(context, &event)) {
            Ok(outcome) => self.intern(outcome),
            Err(abort) => Transition {
                server: state,
                sent: Box::default(),
                deliverable: Rc::default(),
                violation: Some(Box::new(panic_violation(abort))),
                has_refused: false,
            },
        }
    }

    fn event(&self, key: EventKey) -> Event<'_> {
        match key {
            EventKey::Arrives(number) => Event::Arrives(self.packet(number)),
            EventKey::Fails(number) => Event::Fails(self.packet(number)),
            EventKey::PeerCrashed(peer) => Event::PeerCrashed(peer),
            EventKey::Server(action) => match action {
                ServerAction::Timer(timer) => Event::Timer(timer),
                ServerAction::Propose => Event::Propose,
                ServerAction::Snapshot => Event::Snapshot,
                ServerAction::Change(voters) => Event::Change(self.servers_in_mask(voters)),
                ServerAction::Transfer(to) => Event::Transfer(self.servers[to as usize]),
                ServerAction::Sync(writes) => Event::Sync(writes as usize),
                ServerAction::Crash(keep) => Event::Crash(keep as usize),
            },
        }
    }

    /// Replaces the server state and the messages of an outcome with their numbers.
    fn intern(&mut self, outcome: Outcome) -> Transition {
        let (number, is_new) = self.server_states.insert_full(outcome.server);
        if is_new {
            self.summaries.push(Summary::new(&self.server_states[number], &self.config));
        }
        let sent = outcome.sent.into_iter().map(|packet| self.intern_packet(packet));
        let sent: Box<[u32]> = sent.collect();
        let deliverable = sent.iter().copied().filter(|number| self.can_arrive(*number)).collect();
        Transition {
            server: number as u32,
            sent,
            deliverable,
            violation: outcome.violation.map(Box::new),
            has_refused: outcome.has_refused,
        }
    }

    /// Returns the number of a message, and assigns one if the message is new.
    fn intern_packet(&mut self, packet: Packet) -> u32 {
        let (number, _) = self.packets.insert_full(packet);
        number as u32
    }

    /// Returns whether a message can ever arrive. Replies are undeliverable if no caller is
    /// waiting, and heartbeats are undeliverable if the bounds exclude them.
    fn can_arrive(&self, number: u32) -> bool {
        let packet = self.packet(number);
        match &packet.message {
            Message::Reply(..) if packet.tag == Caller::Gone => false,
            Message::Request(Req::Append(args)) if args.is_bare() => self.heartbeats,
            Message::Request(_) | Message::Reply(..) => true,
        }
    }

    /// Appends a message to its link. If the link is full, its oldest message is lost.
    fn send(&self, next: &mut Vec<u32>, number: u32) {
        // The messages in flight are sorted by link, and within a link by age.
        let link_of = |number: u32| (self.packet(number).from, self.packet(number).to);
        let packets_offset = SERVERS_OFFSET + self.servers.len();
        let start = packets_offset
            + next[packets_offset..].partition_point(|other| link_of(*other) < link_of(number));
        let end = start + next[start..].partition_point(|other| link_of(*other) == link_of(number));
        next.insert(end, number);
        if end - start >= self.link_capacity {
            next.remove(start);
        }
    }

    /// Handles a server's crash: removes the replies on their way to it, and notifies the others
    /// that it is no longer waiting.
    fn handle_crash(&mut self, next: &mut Vec<u32>, server: usize) {
        let crashed = self.servers[server];
        let packets_offset = SERVERS_OFFSET + self.servers.len();
        for index in (packets_offset..next.len()).rev() {
            let packet = self.packet(next[index]);
            match packet.message {
                Message::Reply(..) if packet.to == crashed => drop(next.remove(index)),
                Message::Request(_) if packet.from == crashed => {
                    let orphan = Packet { tag: Caller::Gone, ..packet.clone() };
                    next[index] = self.intern_packet(orphan);
                }
                _ => {}
            }
        }

        for other in (0..self.servers.len()).filter(|other| *other != server) {
            let state = next[SERVERS_OFFSET + other];
            if self.summaries[state as usize].callers.contains(&crashed) {
                next[SERVERS_OFFSET + other] =
                    self.transition(state, other, EventKey::PeerCrashed(crashed)).server;
            }
        }
    }

    /// Checks the properties that a change to one server can violate.
    fn check(
        &mut self,
        next: &mut [u32],
        changed: usize,
        before: u32,
    ) -> Result<(), PropertyViolation> {
        let views: Vec<&View> =
            (0..self.servers.len()).map(|server| &self.summary(next, server).view).collect();
        let before = &self.summaries[before as usize].view;
        let servers = &self.servers;
        let members = self.config.members;
        let change =
            Change { servers, views: &views, changed, before, has_unknown_quorum: members };
        if !change.is_relevant() {
            return Ok(());
        }
        let mut history = self.histories[next[HISTORY_OFFSET] as usize].clone();
        change.check(&mut history)?;
        let (number, _) = self.histories.insert_full(history);
        next[HISTORY_OFFSET] = number as u32;
        Ok(())
    }
}

fn timer_budget(timer: Timer) -> Budget {
    match timer {
        Timer::Election => Budget::ElectionTimeouts,
        Timer::Heartbeat => Budget::Heartbeats,
        Timer::Quorum => Budget::QuorumChecks,
        Timer::CatchUp | Timer::Transfer => Budget::ChangeTimeouts,
    }
}

/// Returns how many more actions of a kind are allowed.
fn remaining(row: &[u32], budget: Budget) -> u32 {
    (row[budget.offset()] >> budget.shift()) & 0b1111
}

/// Counts one action of a kind against the budget.
fn spend(row: &mut [u32], budget: Budget) {
    row[budget.offset()] -= 1 << budget.shift();
}

fn panic_violation(abort: scenario::Abort) -> PropertyViolation {
    let message = match abort {
        scenario::Abort::Panic { message, .. } if scenario::external::is_python() => {
            format!("failed: {message}")
        }
        abort => scenario::describe_abort(abort),
    };
    PropertyViolation {
        property: "no panic",
        source: "the handout",
        message: format!("the code {message}"),
    }
}
