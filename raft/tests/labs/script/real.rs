//! A server that runs the code under test, driven by a script: a core, its disk and its timers.

use super::world::{Packet, Tag, record_send};
use labrpc::schema::Stamp;
use labrpc::{Host, decode, encode};
use labrpc_sim::Sim;
use raft::core::{
    Call, ChangeError, Config, Durability, Durable, Effect, Index, Input, Membership, NotLeader,
    Req, Saved, Server, Term, Timer,
};
use raft::isolated_core::{AnyCore, start_in_process, start_isolated};
use raft::observe::{Observer, Step, synced};
use raft::stepping::ServerIo;
use raft::storage::{Storage, apply};
use std::collections::BTreeSet;
use std::rc::Rc;

pub(super) struct RealServer {
    me: Server,
    sim: Sim,
    pub(super) host: Rc<dyn Host>,
    config: Config,
    pub(super) core: Box<dyn AnyCore>,
    observer: Observer,
    pub(super) io: ServerIo<Tag>,
    /// The simulated disk, which receives the same writes as `io`.
    storage: Storage,
    skip_redundant: bool,
    /// The requests for votes and pre-votes since the election timer last fired.
    campaign: Vec<(Server, Req)>,
    /// For each unsynced write, the state that is durable once a sync has covered it.
    durable_after: Vec<Durable>,
    /// The number of writes covered by a `sync` line with `writes=`. It is tracked here because the
    /// simulated disk can only sync all writes at once.
    partially_synced: usize,
    pub(super) timers: BTreeSet<Timer>,
    /// The timers that the last step set, or a sync after it.
    pub(super) armed: BTreeSet<Timer>,
    /// The last leader that the server heard from, and that leader's term.
    pub(super) last_leader: Option<(Server, Term)>,
    /// The number of inputs since the server started, not counting completed writes.
    pub(super) step_count: usize,
    /// The answer to the last proposal.
    pub(super) proposal_answer: Option<Result<(Index, Term), NotLeader>>,
    /// The answer to the last membership change or leadership transfer request.
    pub(super) change_answer: Option<Result<(), ChangeError>>,
    /// Replication messages that are awaiting a reply, oldest first.
    pub(super) awaited_calls: Vec<Packet>,
}

impl RealServer {
    /// Starts a server with `saved` on its disk, or with the disk's existing contents. Its messages
    /// are added to `packets`.
    pub(super) async fn start(
        sim: &Sim,
        me: Server,
        config: Config,
        saved: Option<Saved>,
        skip_redundant: bool,
        packets: &mut Vec<Packet>,
    ) -> RealServer {
        let host = sim.start(me.into());
        let mut storage =
            Storage::open(host.disk()).expect("the disk contains what the server wrote");
        if let Some(saved) = saved {
            storage.fill(saved);
            if config.durability == Durability::Real {
                storage.sync().await.expect("the simulated disk does not fail");
            }
        }

        let disk = storage.image().clone();
        let (core, mut effects) = sim.on_sync(me.into(), || match scenario::connect(sim.seed()) {
            Some(core) => start_isolated(me, &config, &disk, true, core),
            None => start_in_process(me, config.clone(), disk.clone()),
        });
        if skip_redundant {
            remove_repeated_writes(&disk, &mut effects);
        }
        let observer =
            Observer::new(me).with_members(&Membership::of(config.voters.iter().copied()));
        observer.started(core.state(), &disk, &effects, host.recorder());

        let mut real = RealServer {
            me,
            sim: sim.clone(),
            host,
            config,
            core,
            observer,
            io: ServerIo::new(disk),
            storage,
            skip_redundant,
            campaign: Vec::new(),
            durable_after: Vec::new(),
            partially_synced: 0,
            timers: BTreeSet::new(),
            armed: BTreeSet::new(),
            last_leader: None,
            step_count: 0,
            proposal_answer: None,
            change_answer: None,
            awaited_calls: Vec::new(),
        };
        real.perform(effects, packets);
        real
    }

    /// Passes a message to the server. A request gets the call number `number`.
    pub(super) fn receive(&mut self, packet: Packet, number: Call, packets: &mut Vec<Packet>) {
        let Tag { stamp, call, late } = packet.tag;
        if packet.message.is_reply() {
            self.finish_call(call);
        } else if packet.message.is_replication() {
            self.last_leader = Some((packet.from, packet.message.request().term()));
        }
        let input = self.io.receive(packet, number, late);
        self.step(input, stamp, packets);
    }

    /// Returns whether the server has received the request but not replied yet.
    pub(super) fn owes_reply(&self, call: Option<Stamp>) -> bool {
        self.io.calls.values().any(|request| request.tag.call == call)
    }

    /// Marks a request as timed out on the caller's side.
    pub(super) fn mark_timed_out(&mut self, call: Option<Stamp>) {
        for request in self.io.calls.values_mut().filter(|request| request.tag.call == call) {
            request.tag.late = true;
        }
    }

    /// Stops waiting for the reply to a message.
    pub(super) fn finish_call(&mut self, call: Option<Stamp>) {
        self.awaited_calls.retain(|request| request.tag.call != call);
    }

    /// Passes an input to the core. Inputs and effects are serialized, as for a core in another
    /// process.
    pub(super) fn step(&mut self, input: Input, cause: Option<Stamp>, packets: &mut Vec<Packet>) {
        let input: Input = decode(&encode(&input)).expect("inputs can be serialized");
        if !matches!(input, Input::Written(_)) {
            self.armed.clear();
            self.step_count += 1;
        }

        // The limit on CPU time is for one step, but a script can take many in one turn.
        scenario::report_progress();
        let before = self.core.state();
        let mut effects = self.io.checked_step(self.me, &mut self.core, |core, effects| {
            self.sim.on_sync(self.me.into(), || core.step(&input, effects));
            *effects = decode(&encode(&*effects)).expect("effects can be serialized");
        });
        if self.skip_redundant {
            remove_repeated_writes(self.storage.image(), &mut effects);
            self.remove_repeated_requests(&input, &mut effects);
        }

        let after = self.core.state();
        let membership = self.core.membership();
        let log = self.core.log();
        let step = Step { input: &input, cause, before, effects: &effects, after, membership, log };
        self.observer.observe(step, self.host.recorder());
        self.perform(effects, packets);
    }

    /// Loses the requests for votes that the server has already sent in this attempt.
    fn remove_repeated_requests(&mut self, input: &Input, effects: &mut Vec<Effect>) {
        if matches!(input, Input::Timer(Timer::Election)) {
            self.campaign.clear();
        }
        effects.retain(|effect| {
            let Effect::Send { to, req: req @ (Req::PreVote(_) | Req::Vote(_)), .. } = effect
            else {
                return true;
            };
            let request = (*to, req.clone());
            let is_new = !self.campaign.contains(&request);
            self.campaign.push(request);
            is_new
        });
    }

    fn perform(&mut self, effects: Vec<Effect>, packets: &mut Vec<Packet>) {
        for effect in effects {
            match effect {
                Effect::SetTimer(timer, _) => {
                    self.timers.insert(timer);
                    self.armed.insert(timer);
                }
                Effect::StopTimer(timer) => drop(self.timers.remove(&timer)),
                Effect::Write(write) => {
                    self.durable_after.push(self.storage.write(write.clone()));
                    self.io.write(write);
                }
                effect if self.config.durability == Durability::Assumed => {
                    self.emit(effect, packets)
                }
                effect => {
                    if let Some(effect) = self.io.release.offer(effect) {
                        self.emit(effect, packets);
                    }
                }
            }
        }
    }

    /// Stores an answer or sends a message, once it no longer waits for a write.
    fn emit(&mut self, effect: Effect, packets: &mut Vec<Packet>) {
        match effect {
            Effect::Answer { result, .. } => self.proposal_answer = Some(result),
            Effect::Settled { result, .. } => self.change_answer = Some(result),
            effect => {
                let Some(mut packet) = self.io.packet(self.me, effect) else { return };
                record_send(&mut packet, self.host.recorder());
                if !packet.message.is_reply() && packet.message.request().replicates() {
                    self.awaited_calls.push(packet.clone());
                }
                packets.push(packet);
            }
        }
    }

    /// Returns how many writes a sync must cover to make this state durable.
    pub(super) fn writes_until(&self, durable: &Durable) -> Option<usize> {
        Some(self.durable_after.iter().rposition(|reached| reached == durable)? + 1)
    }

    /// Returns the number of writes that are not durable.
    pub(super) fn unsynced(&self) -> usize {
        self.io.unsynced().len()
    }

    /// Makes the first `writes` writes durable, or all of them.
    pub(super) async fn sync(&mut self, writes: Option<usize>, packets: &mut Vec<Packet>) {
        let count = writes.unwrap_or(usize::MAX).min(self.unsynced());
        let Some(durable) = self.durable_after.drain(..count).next_back() else { return };
        self.io.sync(count);
        if self.unsynced() == 0 {
            self.storage.sync().await.expect("the simulated disk does not fail");
            self.partially_synced = 0;
        } else {
            self.partially_synced += count;
        }

        self.host.recorder().record(synced(&durable), None, None);
        self.step(Input::Written(durable), None, packets);
        while let Some(effect) = self.io.release.pop() {
            self.emit(effect, packets);
        }
    }

    /// Crashes the server. The first `keep` unsynced writes survive, or a random number of them if
    /// `keep` is `None`.
    pub(super) fn crash(self, keep: Option<usize>) {
        match keep {
            None => self.sim.crash(self.me.into()),
            Some(keep) => {
                self.sim.crash_keeping(self.me.into(), (self.partially_synced + keep) as u64)
            }
        }
    }
}

/// Removes the writes that would leave a disk with this content unchanged.
fn remove_repeated_writes(disk: &Saved, effects: &mut Vec<Effect>) {
    let mut disk = disk.clone();
    effects.retain(|effect| {
        let Effect::Write(write) = effect else { return true };
        let before = encode(&disk);
        apply(&mut disk, write);
        encode(&disk) != before
    });
}
