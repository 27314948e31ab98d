//! The servers of a case. Methods take the number of a machine, which is usually also its server's
//! ID.

use crate::certificates::Certificates;
use crate::world::{self, MAX_MACHINES, Machine, Phase, World};
use kv_cluster::Options;
use kv_node::{DataDir, Settings, StartError};
use kvclient::protocol::Server;
use raft_wal::Folder;
use raft_wal::memory::MemoryDisk;
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(crate) struct Servers {
    pub(crate) world: World,
    size: u8,
    members: RefCell<BTreeMap<Server, String>>,
    certificates: OnceCell<Certificates>,
}

/// Waits until a condition holds.
pub(crate) async fn wait_until(description: &str, mut condition: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !condition().await {
        assert!(start.elapsed() < Duration::from_secs(60), "timed out waiting for: {description}");
        sleep(Duration::from_millis(10)).await;
    }
}

/// Checks that an operation has failed with a message that contains `expected`.
#[track_caller]
pub(crate) fn assert_fails_with<T>(result: Result<T, impl Display>, expected: &str) {
    let Err(error) = result else { panic!("expected an error that contains {expected:?}") };
    assert!(error.to_string().contains(expected), "{error}");
}

impl Servers {
    pub(super) fn new(world: World, size: u8) -> Servers {
        let members = RefCell::new(world::settings(1, size).members);
        Servers { world, size, members, certificates: OnceCell::new() }
    }

    /// Starts the initial members, and waits until they have created their cluster.
    pub(crate) async fn start(&self) {
        self.start_all(|_| {}).await;
        for server in 1..=self.size {
            wait_until("a leader", async || self.status(server).await.leader.is_some()).await;
        }
    }

    /// Starts or restarts the initial members, with `change` applied to their settings.
    pub(crate) async fn start_all(&self, change: impl Fn(&mut Settings)) {
        for server in 1..=self.size {
            self.restart(server, &change).await;
        }
    }

    /// Starts a server that is not running. Earlier changes to its settings no longer apply.
    pub(crate) async fn restart(&self, server: u8, change: impl FnOnce(&mut Settings)) {
        let mut settings = self.settings(server);
        change(&mut settings);
        self.try_start(server, settings).await.expect("the server starts");
    }

    /// Stops a running server, and starts it again.
    pub(crate) async fn reboot(&self, server: u8, change: impl FnOnce(&mut Settings)) {
        self.stop(server).await;
        self.restart(server, change).await;
    }

    /// Starts a machine, and waits until it listens or has failed.
    pub(crate) async fn try_start(
        &self,
        machine: u8,
        settings: Settings,
    ) -> Result<(), StartError> {
        let machine = self.machine(machine);
        assert!(!machine.is_up(), "{} is already running", machine.node());
        machine.settings.replace(settings);
        machine.start();
        loop {
            sleep(Duration::from_millis(1)).await;
            match &*machine.phase.borrow() {
                Phase::Listening => return Ok(()),
                Phase::Failed(error) => return Err(StartError::Other(error.clone())),
                _ => {}
            }
        }
    }

    /// Starts a server that asks the others to add it.
    pub(crate) async fn add(&self, server: u8, change: impl FnOnce(&mut Settings)) {
        let join = self.addresses();
        self.move_to(server, world::address(server));
        let configure = |settings: &mut Settings| {
            settings.join = join;
            settings.members.retain(|member, _| member.0 == server);
            change(settings);
        };
        self.restart(server, configure).await;
    }

    pub(crate) async fn stop(&self, server: u8) {
        let machine = self.machine(server);
        assert!(machine.is_up(), "s{server} is not running: {:?}", machine.phase);
        machine.stop().await;
        assert_eq!(*machine.phase.borrow(), Phase::Stopped);
    }

    pub(crate) async fn stop_all(&self) {
        for server in self.running_machines() {
            self.stop(server).await;
        }
    }

    /// Returns the machines that are running.
    pub(crate) fn running_machines(&self) -> Vec<u8> {
        self.world
            .machines()
            .iter()
            .filter(|machine| machine.is_up())
            .map(|machine| machine.number)
            .collect()
    }

    /// Returns a machine, which is set up on first use.
    pub(crate) fn machine(&self, number: u8) -> Rc<Machine> {
        self.world.machine(number).unwrap_or_else(|| self.world.add(number, self.settings(number)))
    }

    pub(crate) fn settings(&self, server: u8) -> Settings {
        Settings {
            members: self.members.borrow().clone(),
            listen: self.address(server),
            join: Vec::new(),
            tls: self
                .certificates
                .get()
                .map(|certificates| certificates.files(&format!("s{server}"))),
            ..world::settings(server, self.size)
        }
    }

    pub(crate) fn address(&self, server: u8) -> String {
        self.members
            .borrow()
            .get(&Server(server))
            .cloned()
            .unwrap_or_else(|| world::address(server))
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        self.members.borrow().values().cloned().collect()
    }

    /// Changes a server's address for clients, and for the servers that start from now on.
    pub(crate) fn move_to(&self, server: u8, address: String) {
        self.members.borrow_mut().insert(Server(server), address);
    }

    /// Makes clients, and the servers that start from now on, use TLS.
    pub(crate) fn use_tls(&self) -> &Certificates {
        self.certificates.get_or_init(Certificates::new)
    }

    /// Returns the options of the administrator.
    pub(crate) fn options(&self) -> Options {
        let tls = self.certificates.get().map(|certificates| certificates.client(Some("root")));
        Options { tls, ..Options::default() }
    }

    /// Hides all servers from the judge. Call it before they start.
    pub(crate) fn disable_judge(&self) {
        for server in 1..=MAX_MACHINES {
            self.machine(server).is_judged.set(false);
        }
    }

    pub(crate) fn disk(&self, server: u8) -> MemoryDisk {
        self.machine(server).disk.borrow().clone()
    }

    /// Puts another disk into a machine that is not running. Raft's rules no longer apply to it.
    pub(crate) fn replace_disk(&self, server: u8, disk: MemoryDisk) {
        self.machine(server).is_judged.set(false);
        self.machine(server).disk.replace(disk);
    }

    pub(crate) fn wipe(&self, servers: &[u8]) {
        for server in servers {
            self.replace_disk(*server, self.world.new_disk());
        }
    }

    pub(crate) fn read_file(&self, server: u8, name: &str) -> String {
        String::from_utf8(self.disk(server).bytes(name)).expect("the file contains text")
    }

    pub(crate) fn write_file(&self, server: u8, name: &str, text: &str) {
        let file = self.disk(server).create(name).expect("the disk works");
        file.write_at(0, text.as_bytes()).expect("the disk works");
    }

    pub(crate) async fn restore(&self, server: u8, backup: &[u8]) -> Result<u64, StartError> {
        let settings = self.settings(server);
        self.run_offline(server, &settings, async |dir, settings| {
            dir.restore(settings, backup).await
        })
        .await
    }

    /// Runs a command such as `kvserver recover` on a machine that is not running. Raft's rules no
    /// longer apply to it.
    pub(crate) async fn run_offline<T>(
        &self,
        machine: u8,
        settings: &Settings,
        command: impl AsyncFnOnce(&DataDir, &Settings) -> Result<T, StartError>,
    ) -> Result<T, StartError> {
        let machine = self.machine(machine);
        machine.is_judged.set(false);
        machine.settings.replace(settings.clone());
        machine.run_offline(command).await.expect("the power is on")
    }
}
