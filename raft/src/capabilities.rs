//! Detects which optional parts of Raft this program implements: labs 3A and 4A.
//!
//! Decision: three in-memory cores exercise each part once before a real server relies on it.
//! Rejected: a configuration setting, because a student's server would then fail while it serves
//! requests.
//!
//! The trial must accept every correct core, so it gives the cores all that a driver does: timers,
//! completed syncs and time. It also retries a refused request. `cargo kit variants` runs it on
//! every variant.

use crate::core::{
    Config, Core, Durability, Effect, Input, Membership, Ms, Role, Saved, Server, Timer,
};
use crate::isolated_core::{AnyCore, StartedCore};
use crate::stepping::Packet;
use crate::storage;
use raftlab_types::sorted::SortedMap;
use std::panic::{catch_unwind, set_hook, take_hook};
use std::sync::OnceLock;

/// The servers of a trial.
const SERVERS: [Server; 3] = [Server(1), Server(2), Server(3)];
/// The virtual time after which a trial fails. Lab 4A allows 20 s for each of its two changes.
const MAX_TIME: Ms = 60_000;
/// The number of messages after which a trial fails; far more than a correct core sends.
const MAX_MESSAGES: usize = 100_000;

/// Returns whether the core supports membership changes, that is, whether [`Config::members`] may
/// be set.
///
/// The first call runs a trial with the panic hook disabled, so call this before the program starts
/// other threads.
pub fn can_change_members() -> bool {
    static IS_SUPPORTED: OnceLock<bool> = OnceLock::new();
    *IS_SUPPORTED.get_or_init(|| probe(changes_members))
}

/// Returns whether a leader can confirm a read without appending a log entry (lab 3A). The first
/// call runs a trial, as in [`can_change_members`].
pub fn can_read() -> bool {
    static IS_SUPPORTED: OnceLock<bool> = OnceLock::new();
    *IS_SUPPORTED.get_or_init(|| probe(confirms_read))
}

/// Starts a core with an empty disk.
pub type StartCore = dyn Fn(Server, Config) -> StartedCore;

/// Runs a trial. If a part is still a stub, its panic is not printed and the result is false.
fn probe(trial: fn(&StartCore) -> bool) -> bool {
    let start = |me, config| -> StartedCore {
        let (core, effects) = Core::restore(me, config, Saved::default());
        (Box::new(core), effects)
    };
    let hook = take_hook();
    set_hook(Box::new(|_| {}));
    let supported = catch_unwind(|| trial(&start)).unwrap_or(false);
    set_hook(hook);
    supported
}

/// Returns whether a leader confirms a read. The membership is fixed, so lab 4A may be a stub.
pub fn confirms_read(start: &StartCore) -> bool {
    let mut cluster = TrialCluster::new(start, &Config::new(SERVERS, Durability::Real));
    cluster.request(&Input::Read { id: 0 })
}

/// Returns whether leadership is transferred, and s3 is then removed and added again.
pub fn changes_members(start: &StartCore) -> bool {
    let config = Config { members: true, ..Config::new(SERVERS, Durability::Real) };
    let mut cluster = TrialCluster::new(start, &config);
    let [s1, s2, _] = SERVERS;
    let all = Membership::of(SERVERS);

    cluster.run_until(|cluster| cluster.leader().is_some());
    let successor = if cluster.leader() == Some(s1) { s2 } else { s1 };
    cluster.request(&Input::Transfer { id: 0, to: Some(successor) })
        && cluster.run_until(|cluster| cluster.leader() == Some(successor))
        && cluster.request(&Input::Change { id: 1, members: Membership::of([s1, s2]) })
        && cluster.request(&Input::Change { id: 2, members: all.clone() })
        && cluster.servers.get(&successor).is_some_and(|server| *server.core.membership() == all)
}

/// Three servers without faults. Every message and every sync takes one millisecond.
#[derive(Default)]
struct TrialCluster {
    servers: SortedMap<Server, TrialServer>,
    now: Ms,
    /// The inputs that arrive in the next millisecond.
    pending_inputs: Vec<(Server, Input)>,
    /// All requests between servers so far. A call number is a position in this list.
    calls: Vec<Packet<()>>,
    /// Whether the latest read, change or transfer has succeeded; `None` until it is answered.
    outcome: Option<bool>,
}

struct TrialServer {
    core: Box<dyn AnyCore>,
    disk: Saved,
    /// The time at which each running timer fires.
    timers: SortedMap<Timer, Ms>,
}

impl TrialCluster {
    fn new(start: &StartCore, config: &Config) -> TrialCluster {
        let mut cluster = TrialCluster::default();
        for me in SERVERS {
            let (core, effects) = start(me, config.clone());
            let server = TrialServer { core, disk: Saved::default(), timers: SortedMap::default() };
            cluster.servers.insert(me, server);
            cluster.perform(me, effects);
        }
        cluster
    }

    fn leader(&self) -> Option<Server> {
        let mut servers = self.servers.iter();
        servers.find(|(_, server)| server.core.state().role == Role::Leader).map(|(me, _)| *me)
    }

    /// Passes a request to the leader until it succeeds. Returns false if the trial fails first.
    fn request(&mut self, input: &Input) -> bool {
        self.outcome = None;
        while self.run_until(|cluster| cluster.leader().is_some()) {
            self.pending_inputs.extend(self.leader().map(|leader| (leader, input.clone())));
            self.run_until(|cluster| cluster.outcome.is_some());
            if self.outcome.take() == Some(true) {
                return true;
            }
        }
        false
    }

    /// Advances time until `is_done`. Returns false if the trial has reached one of its limits.
    fn run_until(&mut self, is_done: impl Fn(&TrialCluster) -> bool) -> bool {
        while self.now < MAX_TIME && self.calls.len() < MAX_MESSAGES {
            if is_done(self) {
                return true;
            }
            self.now += 1;
            for (me, input) in std::mem::take(&mut self.pending_inputs) {
                self.step(me, input);
            }
            for me in SERVERS {
                if let Some(timer) = self.take_due_timer(me) {
                    self.step(me, Input::Timer(timer));
                }
            }
        }
        false
    }

    fn take_due_timer(&mut self, me: Server) -> Option<Timer> {
        let timers = &mut self.servers.get_mut(&me)?.timers;
        let &(timer, deadline) = timers.iter().min_by_key(|(_, deadline)| *deadline)?;
        if deadline > self.now {
            return None;
        }
        timers.remove(&timer);
        Some(timer)
    }

    fn step(&mut self, me: Server, input: Input) {
        let Some(server) = self.servers.get_mut(&me) else { return };
        let mut effects = Vec::new();
        server.core.step_with(input, &mut effects);
        self.perform(me, effects);
    }

    fn perform(&mut self, me: Server, effects: Vec<Effect>) {
        let Some(server) = self.servers.get_mut(&me) else { return };
        let mut has_written = false;
        for effect in effects {
            match effect {
                Effect::Write(write) => {
                    storage::apply(&mut server.disk, &write);
                    has_written = true;
                }
                Effect::Send { to, req, .. } => {
                    let call = self.calls.len() as u64;
                    self.calls.push(Packet::request(me, to, req.clone()));
                    self.pending_inputs.push((to, Input::Request { from: me, call, req }));
                }
                Effect::Reply { call, rep } => {
                    let reply = self.calls[call as usize].clone().into_reply(rep);
                    self.pending_inputs.push((reply.to, reply.into_input(call, false)));
                }
                Effect::SetTimer(timer, range) => {
                    // Each server gets a different timeout, so that votes are not split.
                    let (shortest, longest) = range.into_inner();
                    let duration = shortest + (longest - shortest) / 2 * Ms::from(me.0 - 1);
                    server.timers.insert(timer, self.now.saturating_add(duration));
                }
                Effect::StopTimer(timer) => {
                    server.timers.remove(&timer);
                }
                Effect::Settled { result, .. } => self.outcome = Some(result.is_ok()),
                Effect::ReadAt { result, .. } => self.outcome = Some(result.is_ok()),
                _ => {}
            }
        }
        if has_written {
            self.pending_inputs.push((me, Input::Written(storage::durable(&server.disk))));
        }
    }
}
