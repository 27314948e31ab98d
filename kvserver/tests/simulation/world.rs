//! Simulated machines that run the production server.
//!
//! Machine N is the node sN of the trace. Its server usually has the ID sN too, and listens on
//! `hostN`.

use crate::disk::{MountedDisk, SIM};
use adversary::Dice;
use kv_http::metrics::Metrics;
use kv_node::{DataDir, Process, Settings, StartError};
use labrpc::schema::{Durability, Event, Header, Node, Record, RunId, SCHEMA, Server, Stamp};
use labrpc::tcp::Listener;
use labrpc::{Host, Recorder, Sink};
use labrpc_sim::{Link, Options, Sim};
use raft_wal::memory::MemoryDisk;
use scenario::{Run, ScenarioResult, Setting};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// The number of machines that a trace can show.
pub(crate) const MAX_MACHINES: u8 = 12;

/// The delay of a disk that hangs.
pub(crate) const HUNG: Duration = Duration::from_secs(3_600);

/// Returns the address of a machine's server.
pub(crate) fn address(machine: u8) -> String {
    format!("host{machine}:7001")
}

/// Returns the default settings of a server in a cluster whose initial members are s1 to `size`. A
/// later one joins.
pub(crate) fn settings(id: u8, size: u8) -> Settings {
    let members = if id <= size { 1..=size } else { id..=id };
    let members = members.map(|member| (Server(member), address(member))).collect();
    Settings {
        join: (1..=size).filter(|_| id > size).map(address).collect(),
        etcd: Some(format!("host{id}:2379")),
        segment_bytes: 32 << 10,
        ..Settings::new("test", Server(id), members, "disk".into())
    }
}

/// The rules that do not hold for a server that applies its log before Raft starts. Raft then sees
/// a snapshot that is not on the disk (L3, L9) and has no data (L12).
pub(crate) const REPLAY_EXEMPTIONS: &[&str] = &["L3", "L9", "L12"];

/// Runs a scenario whose cluster begins with s1 to `size`, and judges its trace.
pub(crate) fn simulate(
    name: &str,
    seed: u64,
    size: u8,
    main: impl AsyncFnOnce(World) -> ScenarioResult + 'static,
) -> Run {
    simulate_with_exemptions(REPLAY_EXEMPTIONS, name, seed, size, main)
}

/// Like [`simulate`], but the judge checks all rules except these.
pub(crate) fn simulate_with_exemptions(
    exemptions: &'static [&'static str],
    name: &str,
    seed: u64,
    size: u8,
    main: impl AsyncFnOnce(World) -> ScenarioResult + 'static,
) -> Run {
    let header = Header {
        schema: SCHEMA,
        run: RunId { name: name.to_owned(), seed },
        kit: env!("CARGO_PKG_VERSION").to_owned(),
        servers: (1..=MAX_MACHINES).map(Server).collect(),
        voters: (1..=size).map(Server).collect(),
        scripted: Vec::new(),
        durability: Durability::Real,
    };
    let setting = Setting {
        header,
        link: Link::reliable(),
        options: Options::default(),
        without: exemptions,
    };
    let run = scenario::judged(
        setting,
        |_| {},
        move |sim| async move {
            sim.enable_sockets();
            SIM.set(Some(sim.clone()));
            let state =
                State { sim, dice: Dice::new(seed, "machines"), machines: RefCell::default() };
            main(World(Rc::new(state))).await
        },
    );
    SIM.set(None);
    run
}

/// The machines of a run. Clones refer to the same ones.
#[derive(Clone)]
pub(crate) struct World(Rc<State>);

pub(crate) struct State {
    pub(crate) sim: Sim,
    pub(crate) dice: Dice,
    machines: RefCell<BTreeMap<u8, Rc<Machine>>>,
}

impl Deref for World {
    type Target = State;

    fn deref(&self) -> &State {
        &self.0
    }
}

/// What a machine's last process has done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Starting,
    Listening,
    /// It is between two rounds, and needs no help to start again.
    Restarting,
    Stopped,
    Failed(String),
}

pub(crate) struct Machine {
    sim: Sim,
    pub(crate) number: u8,
    /// They apply from the next start.
    pub(crate) settings: RefCell<Settings>,
    pub(crate) disk: RefCell<MemoryDisk>,
    /// Whether the judge sees the server from its next start. Raft's rules assume that disks are
    /// never replaced.
    pub(crate) is_judged: Cell<bool>,
    /// Receives the records of a server that is not judged.
    pub(crate) sink: RefCell<Rc<dyn Sink>>,
    pub(crate) phase: RefCell<Phase>,
    pub(crate) metrics: RefCell<Arc<Metrics>>,
    stop: RefCell<Rc<Notify>>,
}

/// Drops the records of a server that is not judged.
struct Discard;

impl Sink for Discard {
    fn now_ns(&self) -> u64 {
        0
    }

    fn take(&self, _: Record) {}

    fn keeps(&self) -> bool {
        false
    }
}

impl World {
    /// Sets up a machine with an empty disk, without starting it.
    pub(crate) fn add(&self, number: u8, settings: Settings) -> Rc<Machine> {
        let machine = Rc::new(Machine {
            sim: self.sim.clone(),
            number,
            is_judged: Cell::new(settings.me == Server(number)),
            settings: RefCell::new(settings),
            disk: RefCell::new(self.new_disk()),
            sink: RefCell::new(Rc::new(Discard)),
            phase: RefCell::new(Phase::Stopped),
            metrics: RefCell::default(),
            stop: RefCell::default(),
        });
        // The disk of an earlier machine with this number may have been hung when it was removed.
        machine.delay_syncs(Duration::ZERO);
        self.machines.borrow_mut().insert(number, machine.clone());
        machine
    }

    pub(crate) fn new_disk(&self) -> MemoryDisk {
        MemoryDisk::new(self.dice.draw(0..=u64::MAX))
    }

    /// Switches a machine off for good.
    pub(crate) fn remove(&self, number: u8) {
        self.machines.borrow_mut().remove(&number).inspect(|machine| machine.kill());
    }

    pub(crate) fn machine(&self, number: u8) -> Option<Rc<Machine>> {
        self.machines.borrow().get(&number).cloned()
    }

    pub(crate) fn machines(&self) -> Vec<Rc<Machine>> {
        self.machines.borrow().values().cloned().collect()
    }

    /// Adds a line to the trace, on behalf of the node whose task is running.
    pub(crate) fn note(&self, line: String) -> Stamp {
        let current_node = labrpc_sim::current_turn().map_or(Node::Run, |(node, _)| node);
        self.sim.controller().record(Event::Printed { by: current_node, line }, None, None)
    }
}

impl Machine {
    pub(crate) fn node(&self) -> Node {
        Server(self.number).into()
    }

    pub(crate) fn address(&self) -> String {
        self.settings.borrow().listen.clone()
    }

    pub(crate) fn is_up(&self) -> bool {
        self.sim.is_up(self.node()) || *self.phase.borrow() == Phase::Restarting
    }

    /// Starts the server unless it is running.
    pub(crate) fn start(self: &Rc<Self>) {
        if !self.is_up() {
            self.metrics.take();
            self.stop.take();
            self.boot(Process::new(self.settings.borrow().clone(), self.metrics.borrow().clone()));
        }
    }

    /// Asks the server to stop, as SIGTERM does, and waits until it is down.
    pub(crate) async fn stop(&self) {
        let stop = self.stop.borrow().clone();
        stop.notify_one();
        while self.is_up() && Rc::ptr_eq(&stop, &self.stop.borrow()) {
            sleep(Duration::from_millis(5)).await;
        }
    }

    /// Cuts the power.
    pub(crate) fn kill(&self) {
        self.phase.replace(Phase::Starting);
        self.sim.halt(self.node());
    }

    /// Makes every sync take this much longer. Returns false if shrinking has left out this fault.
    pub(crate) fn delay_syncs(&self, delay: Duration) -> bool {
        self.sim.slow_down_disk(self.node(), delay)
    }

    /// Makes the power fail at the n-th next change of the disk.
    pub(crate) fn fail_at_write(&self, count: u64) {
        let disk = self.disk.borrow();
        let target = format!("{} at its write {count} from now", self.node());
        if !disk.has_crashed() && self.sim.begin_fault("crash", &target) {
            let mut state = disk.state();
            state.crash_at = state.changes + count;
        }
    }

    /// Runs a command such as `kvserver recover` while the server is down. Returns `None` if the
    /// power fails.
    pub(crate) async fn run_offline<T>(
        &self,
        command: impl AsyncFnOnce(&DataDir, &Settings) -> T,
    ) -> Option<T> {
        let (_, dir, is_exiting) = self.power_on();
        let settings = self.settings.borrow().clone();
        let result = timeout(Duration::from_secs(5), command(&dir, &settings)).await.ok();
        let result = result.filter(|_| self.sim.is_up(self.node()));
        if result.is_some() {
            self.exit(&is_exiting, Phase::Stopped);
        }
        // Let the command's tasks end.
        sleep(Duration::from_millis(1)).await;
        result
    }

    fn power_on(&self) -> (Rc<dyn Host>, DataDir, Arc<AtomicBool>) {
        let disk = self.disk.borrow().clone();
        let has_crashed =
            matches!(self.phase.replace(Phase::Starting), Phase::Starting | Phase::Listening);
        // If only the process has died, the operating system still has its writes.
        if disk.has_crashed() || (has_crashed && !disk.state().changes.is_multiple_of(4)) {
            disk.restart();
        }
        let host = self.sim.start(self.node());
        let is_exiting = Arc::<AtomicBool>::default();
        let folder =
            Arc::new(MountedDisk { disk, node: self.node(), is_exiting: is_exiting.clone() });
        (host.clone(), DataDir::simulated(folder, host), is_exiting)
    }

    fn exit(&self, is_exiting: &AtomicBool, phase: Phase) {
        is_exiting.store(true, Ordering::Relaxed);
        self.phase.replace(phase);
        self.sim.exit(self.node());
    }

    fn boot(self: &Rc<Self>, mut process: Process) {
        let (host, dir, is_exiting) = self.power_on();
        let own_recorder =
            || Recorder::new(self.sink.borrow().clone(), self.settings.borrow().me.into(), 1);
        let recorder = if self.is_judged.get() { host.recorder().clone() } else { own_recorder() };
        let machine = self.clone();
        host.spawn(Box::pin(async move {
            let result = machine.serve(&mut process, &dir, recorder).await;
            match result {
                // The power has failed in this very turn.
                _ if !machine.sim.is_up(machine.node()) => {}
                Ok(false) => machine.exit(&is_exiting, Phase::Stopped),
                Err(error) => machine.exit(&is_exiting, Phase::Failed(error.to_string())),
                Ok(true) => {
                    machine.exit(&is_exiting, Phase::Restarting);
                    let sim = machine.sim.clone();
                    let reboot = async move {
                        if *machine.phase.borrow() == Phase::Restarting {
                            machine.boot(process);
                        }
                    };
                    sim.spawn(Node::Run, Box::pin(reboot));
                }
            }
        }));
    }

    /// One round of the server's process. Returns whether another one follows.
    async fn serve(
        &self,
        process: &mut Process,
        dir: &DataDir,
        recorder: Recorder,
    ) -> Result<bool, StartError> {
        let etcd = self.settings.borrow().etcd.clone();
        let stop = self.stop.borrow().clone();
        let opened = process.open(dir).await?;
        let mut server = process.start(opened, Some(recorder)).await?;
        if let Some(address) = etcd {
            server.listen_for_etcd(
                Listener::at(&address)
                    .await
                    .map_err(|error| StartError::Other(error.to_string()))?,
            );
        }
        self.phase.replace(Phase::Listening);
        let exit = tokio::select! {
            exit = server.wait_for_exit() => exit,
            () = stop.notified() => server.drain().await,
        };
        process.stop(server, exit).await
    }
}
