//! A server that runs the code under test, driven by a script: a core, its disk and its timers.

use super::message::Message;
use super::network::OpenCall;
use super::world::Packet;
use labrpc::schema::Stamp;
use labrpc::{Host, decode, encode};
use labrpc_sim::Sim;
use raft::core::{
    Call, ChangeError, Config, Durability, Durable, Effect, Index, Input, Membership, NotLeader,
    Req, Saved, Server, Term, Timer, Write,
};
use raft::isolated_core::{AnyCore, start_in_process, start_isolated};
use raft::observe::{Observer, Step, sent, synced};
use raft::release::Release;
use raft::sanity;
use raft::storage::{Storage, apply};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

pub(super) struct RealServer {
    me: Server,
    sim: Sim,
    pub(super) host: Rc<dyn Host>,
    config: Config,
    pub(super) core: Box<dyn AnyCore>,
    observer: Observer,
    release: Release,
    storage: Storage,
    skip_redundant: bool,
    /// The requests for votes and pre-votes since the election timer last fired.
    campaign: Vec<(Server, Req)>,
    /// Writes that no `sync` line has covered: their numbers, and the durable state that results
    /// from them.
    unsynced: VecDeque<(u64, Durable, Write)>,
    /// The state that is guaranteed to survive a crash.
    pub(super) disk: Saved,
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
    /// Requests that the server has not replied to.
    calls: BTreeMap<Call, PendingRequest>,
    /// Replication messages that are awaiting a reply, oldest first.
    pub(super) awaited_calls: Vec<OpenCall>,
}

/// A request that the server has received.
struct PendingRequest {
    from: Server,
    req: Req,
    /// The trace record of the request.
    call: Option<Stamp>,
    /// Whether the call has timed out.
    late: bool,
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
        let (release, unsynced, timers, armed, calls, awaited_calls) = Default::default();
        let sim = sim.clone();
        let partially_synced = 0;
        let proposal_answer = None;
        let change_answer = None;
        let last_leader = None;
        let mut real = RealServer {
            me,
            sim,
            host,
            config,
            core,
            observer,
            release,
            storage,
            skip_redundant,
            campaign: Vec::new(),
            unsynced,
            disk,
            partially_synced,
            timers,
            armed,
            last_leader,
            step_count: 0,
            proposal_answer,
            change_answer,
            calls,
            awaited_calls,
        };
        real.perform(effects, packets);
        real
    }

    /// Passes a request to the server, which will reply with this call number.
    pub(super) fn handle_request(
        &mut self,
        number: Call,
        packet: &Packet,
        req: Req,
        packets: &mut Vec<Packet>,
    ) {
        let Packet { from, stamp, call, late, .. } = *packet;
        if packet.message.is_replication() {
            self.last_leader = Some((from, req.term()));
        }
        self.calls.insert(number, PendingRequest { from, req: req.clone(), call, late });
        self.step(Input::Request { from, call: number, req }, stamp, packets);
    }

    /// Returns whether the server has received the request but not replied yet.
    pub(super) fn owes_reply(&self, call: Option<Stamp>) -> bool {
        self.calls.values().any(|pending| pending.call == call)
    }

    /// Marks a request as timed out on the caller's side.
    pub(super) fn mark_timed_out(&mut self, call: Option<Stamp>) {
        for pending in self.calls.values_mut().filter(|pending| pending.call == call) {
            pending.late = true;
        }
    }

    /// Stops waiting for the reply to a message.
    pub(super) fn finish_call(&mut self, call: Option<Stamp>) {
        self.awaited_calls.retain(|open| open.stamp != call);
    }

    /// Passes an input to the core. Inputs and effects are serialized, as for a core in another
    /// process.
    pub(super) fn step(&mut self, input: Input, cause: Option<Stamp>, packets: &mut Vec<Packet>) {
        let input: Input = decode(&encode(&input)).expect("inputs can be serialized");
        if !matches!(input, Input::Written(_)) {
            self.armed.clear();
            self.step_count += 1;
        }
        let before = self.core.state();
        // A leader may send a message to a server in the same step in which it removes that server.
        let mut peers = self.core.membership().others(self.me);
        let mut effects = Vec::new();
        self.sim.on_sync(self.me.into(), || self.core.step(&input, &mut effects));
        let mut effects: Vec<Effect> =
            decode(&encode(&effects)).expect("effects can be serialized");
        let request_of = |call: Call| self.calls.get(&call).map(|pending| &pending.req);
        peers.extend(self.core.membership().others(self.me));
        if let Err(problem) = sanity::check(self.me, &effects, |to| peers.contains(&to), request_of)
        {
            panic!("the core of {} returned invalid output: {problem}", self.me);
        }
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
                    let durable = self.storage.write(write.clone());
                    let number = self.release.wrote();
                    self.unsynced.push_back((number, durable, write));
                    if self.config.durability == Durability::Assumed {
                        self.release.synced(number);
                    }
                }
                effect => {
                    if let Some(effect) = self.release.offer(effect) {
                        self.send(effect, packets);
                    }
                }
            }
        }
    }

    fn send(&mut self, effect: Effect, packets: &mut Vec<Packet>) {
        let call = match &effect {
            Effect::Reply { call, .. } => self.calls.remove(call),
            _ => None,
        };
        let event =
            sent(self.me, &effect, call.as_ref().map(|pending| (pending.from, &pending.req)));
        let stamp = event.map(|event| self.host.recorder().record(event, None, None));
        let from = self.me;
        match (effect, call) {
            (Effect::Send { to, req, .. }, _) => {
                if req.replicates() {
                    self.awaited_calls.push(OpenCall { stamp, to, req: req.clone() });
                }
                let message = Message::Request(req);
                packets.push(Packet { from, to, stamp, call: stamp, message, late: false });
            }
            (Effect::Reply { rep, .. }, Some(PendingRequest { from: to, req, call, late })) => {
                packets.push(Packet {
                    from,
                    to,
                    stamp,
                    call,
                    message: Message::Reply(req, rep),
                    late,
                });
            }
            (Effect::Answer { result, .. }, _) => self.proposal_answer = Some(result),
            (Effect::Settled { result, .. }, _) => self.change_answer = Some(result),
            _ => {}
        }
    }

    /// Returns the writes that are not durable.
    pub(super) fn pending_writes(&self) -> impl Iterator<Item = &Write> {
        self.unsynced.iter().map(|(_, _, write)| write)
    }

    /// Returns how many writes a sync must cover to make this state durable, and the total number
    /// of pending writes.
    pub(super) fn writes_until(&self, durable: &Durable) -> Option<(usize, usize)> {
        let index = self.unsynced.iter().rposition(|(_, reached, _)| reached == durable)?;
        Some((index + 1, self.unsynced.len()))
    }

    /// Returns the number of writes that are not durable.
    pub(super) fn unsynced(&self) -> usize {
        self.unsynced.len()
    }

    /// Makes the first `writes` writes durable, or all of them.
    pub(super) async fn sync(&mut self, writes: Option<usize>, packets: &mut Vec<Packet>) {
        let count = writes.unwrap_or(usize::MAX).min(self.unsynced.len());
        let mut last = None;
        for (number, durable, write) in self.unsynced.drain(..count) {
            apply(&mut self.disk, &write);
            last = Some((number, durable));
        }
        let Some((upto, durable)) = last else { return };
        if self.unsynced.is_empty() {
            self.storage.sync().await.expect("the simulated disk does not fail");
            self.partially_synced = 0;
        } else {
            self.partially_synced += count;
        }
        self.release.synced(upto);
        self.host.recorder().record(synced(&durable), None, None);
        self.step(Input::Written(durable), None, packets);
        while let Some(effect) = self.release.pop() {
            self.send(effect, packets);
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
