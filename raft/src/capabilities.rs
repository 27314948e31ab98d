//! Detects which optional parts of Raft this program implements: labs 3A and 4A.
//!
//! Decision: three in-memory cores exercise each part once before a real server relies on it.
//! Rejected: a configuration setting, because a student's server would then fail while it serves
//! requests.

use crate::core::{
    Config, Core, Durability, Effect, Input, Membership, Role, Saved, Server, Timer,
};
use crate::stepping::Packet;
use raftlab_types::sorted::SortedMap;
use std::collections::VecDeque;
use std::panic::{catch_unwind, set_hook, take_hook};
use std::sync::OnceLock;

/// Upper bound on the number of inputs that a trial processes; far more than it needs.
const MAX_INPUTS: usize = 10_000;

/// Returns whether the core supports membership changes, that is, whether [`Config::members`] may
/// be set.
///
/// The first call runs a trial with the panic hook disabled, so call this before the program starts
/// other threads.
pub fn can_change_members() -> bool {
    static IS_SUPPORTED: OnceLock<bool> = OnceLock::new();
    *IS_SUPPORTED.get_or_init(|| probe(TrialCluster::changes_members))
}

/// Returns whether a leader can confirm a read without appending a log entry (lab 3A). The first
/// call runs a trial, as in [`can_change_members`].
pub fn can_read() -> bool {
    static IS_SUPPORTED: OnceLock<bool> = OnceLock::new();
    *IS_SUPPORTED.get_or_init(|| probe(TrialCluster::confirms_read))
}

/// Runs a trial. If a part is still a stub, its panic is not printed and the result is false.
fn probe(check: fn(TrialCluster) -> bool) -> bool {
    let hook = take_hook();
    set_hook(Box::new(|_| {}));
    let supported = catch_unwind(|| check(TrialCluster::new())).unwrap_or(false);
    set_hook(hook);
    supported
}

/// Three servers on a network that delivers every message.
struct TrialCluster {
    cores: SortedMap<Server, Core>,
    pending_inputs: VecDeque<(Server, Input)>,
    /// Whether the last read, membership change or leadership transfer succeeded.
    succeeded: bool,
}

impl TrialCluster {
    fn new() -> TrialCluster {
        let servers = [1, 2, 3].map(Server);
        let config = Config { members: true, ..Config::new(servers, Durability::Assumed) };
        let start = |me| (me, Core::restore(me, config.clone(), Saved::default()).0);
        TrialCluster {
            cores: servers.into_iter().map(start).collect(),
            pending_inputs: VecDeque::new(),
            succeeded: false,
        }
    }

    /// Elects s1, which then confirms a read.
    fn confirms_read(mut self) -> bool {
        self.run(Server(1), Input::Timer(Timer::Election));
        self.is_leader(Server(1)) && self.succeeds(Server(1), Input::Read { id: 0 })
    }

    /// Elects s1, which transfers leadership to s2. Then s2 removes s3 and adds it again.
    fn changes_members(mut self) -> bool {
        let [s1, s2] = [1, 2].map(Server);
        let members = |numbers: &[u8]| Membership::of(numbers.iter().copied().map(Server));
        self.run(s1, Input::Timer(Timer::Election));
        self.is_leader(s1)
            && self.succeeds(s1, Input::Transfer { id: 0, to: Some(s2) })
            && self.is_leader(s2)
            && self.succeeds(s2, Input::Change { id: 0, members: members(&[1, 2]) })
            && self.succeeds(s2, Input::Change { id: 0, members: members(&[1, 2, 3]) })
            && self.cores.get(&s2).is_some_and(|core| core.membership() == &members(&[1, 2, 3]))
    }

    fn is_leader(&self, server: Server) -> bool {
        self.cores.get(&server).is_some_and(|core| core.state().role == Role::Leader)
    }

    fn succeeds(&mut self, server: Server, input: Input) -> bool {
        self.succeeded = false;
        self.run(server, input);
        self.succeeded
    }

    /// Passes an input to a server, then delivers all resulting messages.
    fn run(&mut self, server: Server, input: Input) {
        self.pending_inputs.push_back((server, input));
        // All requests so far. A call number is a position in this list.
        let mut requests: Vec<Packet<()>> = Vec::new();
        for _ in 0..MAX_INPUTS {
            let Some((me, input)) = self.pending_inputs.pop_front() else { return };
            let Some(core) = self.cores.get_mut(&me) else { continue };

            let mut effects = Vec::new();
            core.step(input, &mut effects);

            for effect in effects {
                match effect {
                    Effect::Send { to, req, .. } => {
                        let call = requests.len() as u64;
                        requests.push(Packet::request(me, to, req.clone()));
                        self.pending_inputs.push_back((to, Input::Request { from: me, call, req }));
                    }
                    Effect::Reply { call, rep } => {
                        let reply = requests[call as usize].clone().into_reply(rep);
                        self.pending_inputs.push_back((reply.to, reply.into_input(call, false)));
                    }
                    Effect::Settled { result, .. } => self.succeeded = result.is_ok(),
                    Effect::ReadAt { result, .. } => self.succeeded = result.is_ok(),
                    _ => {}
                }
            }
        }
    }
}
