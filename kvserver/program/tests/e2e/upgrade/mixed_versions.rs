//! Servers running two different versions form one cluster, and both versions of `kv` work with
//! them. A cluster can be upgraded one server at a time under load, and downgraded again.

use kv_fixture::{Cluster, Program, TIMEOUT, wait_until};
use std::env;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    /// The released version in `RAFTLAB_OLD_PROGRAMS`.
    Old,
    /// The version built for this test.
    New,
}
use Version::{New, Old};

impl Version {
    /// Returns the path of `kvserver` or `kv` in this version.
    pub(super) fn program(self, name: &str) -> PathBuf {
        match self {
            Old => {
                let folder = env::var_os("RAFTLAB_OLD_PROGRAMS").map(PathBuf::from).expect(
                    "RAFTLAB_OLD_PROGRAMS must name a directory with the released programs \
                     kvserver and kv, as built by .ci/nightly",
                );
                let program = folder.join(name);
                assert!(program.is_file(), "{} is missing", program.display());
                program
            }
            New => testkit::built_program(name),
        }
    }
}

/// Three servers, each running either version. They are stopped at the end of the test.
pub(super) struct MixedCluster {
    pub(super) servers: Cluster,
    tls: Option<PathBuf>,
    /// Further options for the servers of the new version.
    new_options: &'static [&'static str],
}

impl MixedCluster {
    pub(super) fn start(versions: [Version; 3]) -> MixedCluster {
        MixedCluster::start_with_tls(versions, None)
    }

    /// Starts servers that use the certificates in this directory, if one is given.
    pub(super) fn start_with_tls(versions: [Version; 3], tls: Option<PathBuf>) -> MixedCluster {
        let mut cluster = MixedCluster { servers: Cluster::new(3), tls, new_options: &[] };
        for (server, version) in (1..).zip(versions) {
            cluster.run(server, version);
        }
        cluster
    }

    /// Starts a server with its existing data.
    pub(super) fn run(&mut self, server: u8, version: Version) -> &mut Program {
        let mut command = self.servers.command(version.program("kvserver"), server);
        command.args(["--api-listen", "off"]);
        // This forces a stopped server to catch up by snapshot from a server running the other
        // version.
        command.args(["--storage-snapshot-size", "4KiB", "--storage-trailing-entries", "5"]);
        if version == New {
            command.args(self.new_options);
        }
        if let Some(tls) = &self.tls {
            command.arg("--security-authority").arg(tls.join("ca.pem"));
            command.arg("--security-certificate").arg(tls.join(format!("s{server}.pem")));
            command.arg("--security-key").arg(tls.join(format!("s{server}-key.pem")));
        }
        self.servers.start_program(server, &mut command)
    }

    pub(super) fn kv(&self, version: Version) -> Kv {
        let servers: Vec<String> = self.servers.members.values().cloned().collect();
        Kv { program: version.program("kv"), servers: servers.join(","), tls: self.tls.clone() }
    }

    /// Stops a server once it is safe to do so, and restarts it with a different version.
    pub(super) fn switch_version(&mut self, server: u8, version: Version) {
        for client_version in [Old, New] {
            self.kv(client_version).run_ok(&format!("cluster may-stop s{server} --wait"));
        }
        self.servers.stop(server);
        self.run(server, version);
    }

    /// Switches all servers to `version` one at a time, and checks that both versions of `kv` work.
    fn switch_all(&mut self, version: Version) {
        for server in 1..=3 {
            self.switch_version(server, version);
            for client_version in [Old, New] {
                self.kv(client_version).run_all_commands(server);
            }
        }
    }
}

/// The `kv` command from a particular version.
#[derive(Clone)]
pub(super) struct Kv {
    program: PathBuf,
    servers: String,
    tls: Option<PathBuf>,
}

impl Kv {
    /// Returns the key that this version writes to.
    pub(super) fn name(&self) -> &'static str {
        if self.program == Old.program("kv") { "old" } else { "new" }
    }

    pub(super) fn command(&self, command: &str) -> Command {
        let mut kv = Command::new(&self.program);
        kv.args(["--servers", &self.servers, "--timeout", "20s"]).args(command.split(' '));
        kv.envs(self.tls.iter().map(|tls| ("KV_TLS", tls)));
        kv
    }

    /// Runs a command. Returns whether it succeeded, and its output.
    pub(super) fn run(&self, command: &str) -> (bool, String) {
        let output = self.command(command).stdin(Stdio::null()).output().expect("kv starts");
        let message = [output.stdout, output.stderr].concat();
        (
            output.status.success(),
            String::from_utf8(message).expect("the output is text").trim().to_owned(),
        )
    }

    /// Runs a command that must succeed.
    pub(super) fn run_ok(&self, command: &str) -> String {
        let (succeeded, message) = self.run(command);
        assert!(succeeded, "{} {command}: {message}", self.program.display());
        message
    }

    /// Retries a command until it succeeds.
    pub(super) fn retry(&self, command: &str) -> String {
        let start = Instant::now();
        loop {
            match self.run(command) {
                (true, message) => return message,
                (false, message) => {
                    assert!(
                        start.elapsed() < TIMEOUT,
                        "{} {command}: {message}",
                        self.program.display()
                    )
                }
            }
        }
    }

    /// Runs every kind of command. Those that take a server are run against `server`.
    fn run_all_commands(&self, server: u8) {
        self.retry("status");
        self.run_ok("put greeting hello");
        assert_eq!(self.run_ok("get greeting"), "hello");
        assert_eq!(self.run_ok("cas greeting hello bye"), self.run_ok("cas greeting bye bye"));
        assert!(self.run_ok("list gr").contains("bye"));
        self.run_ok("snapshot");
        assert_eq!(self.member_count(), 3);
        // A server that is receiving a snapshot cannot become the leader.
        self.retry(&format!("cluster transfer s{server}"));
        self.run_ok(&format!("cluster leave s{server}"));
        // For a few seconds, a leader running the released version mistakes this request for the
        // one it handled before the server was removed.
        wait_until("the server is a member again", || {
            self.run_ok(&format!("cluster join s{server}"));
            self.member_count() == 3
        });
        self.retry("status");
    }

    fn member_count(&self) -> usize {
        self.run_ok("cluster peers").lines().skip(1).count()
    }
}

/// Runs `change` on a cluster of released servers while both versions of `kv` append to a key each.
/// Then passes each key and its expected value to `check`, with both clients.
pub(super) fn run_under_load(
    change: impl FnOnce(&mut MixedCluster),
    check: impl Fn(&Kv, &str, &str),
) -> MixedCluster {
    let mut cluster = MixedCluster::start([Old; 3]);
    let clients = [Old, New].map(|version| cluster.kv(version));
    clients[0].retry("status");
    clients[0].run_ok("put before kept");
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let writers =
            clients.each_ref().map(|kv| (kv.name(), scope.spawn(|| append(kv, kv.name(), &stop))));
        // After a panic, the other threads must still stop.
        let result =
            std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| change(&mut cluster)));
        stop.store(true, Ordering::Relaxed);
        let expected =
            writers.map(|(key, writer)| (key, writer.join().expect("every append succeeds")));
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        for (key, value) in expected {
            for kv in &clients {
                check(kv, key, &value);
            }
        }
    });
    assert_eq!(clients[1].run_ok("get before"), "kept");
    cluster
}

/// Appends increasing numbers to a key until `stop` is set. Returns the expected value.
fn append(kv: &Kv, key: &str, stop: &AtomicBool) -> String {
    let numbers = (1..).take_while(|_| !stop.load(Ordering::Relaxed));
    numbers
        .map(|number| {
            kv.run_ok(&format!("append {key} {number},"));
            format!("{number},")
        })
        .collect()
}

#[test]
#[ignore = "requires released programs in the directory RAFTLAB_OLD_PROGRAMS; .ci/nightly provides them"]
fn rolling_upgrade_and_downgrade_lose_no_writes() {
    let upgrade_and_downgrade = |cluster: &mut MixedCluster| {
        cluster.switch_all(New);
        cluster.switch_all(Old);
    };
    run_under_load(upgrade_and_downgrade, |kv, key, expected| {
        assert!(expected.len() > 100, "too few writes: {expected}");
        assert!(kv.run_ok(&format!("get {key}")) == expected, "{key} lost writes");
    });
}

#[test]
#[ignore = "requires released programs in the directory RAFTLAB_OLD_PROGRAMS; .ci/nightly provides them"]
fn cluster_with_one_released_server_can_be_created() {
    for old_index in 0..3 {
        let mut versions = [New; 3];
        versions[usize::from(old_index)] = Old;
        let cluster = MixedCluster::start(versions);
        for version in [Old, New] {
            cluster.kv(version).run_all_commands(old_index + 1);
        }
    }
}

#[test]
#[ignore = "requires released programs in the directory RAFTLAB_OLD_PROGRAMS; .ci/nightly provides them"]
fn raised_limits_wait_for_the_last_server_of_a_store() {
    let mut cluster = MixedCluster::start([New, New, New]);
    cluster.kv(New).retry("status");
    cluster.new_options = &["--history-max-size=1GiB", "--limits-max-txn-ops=200"];
    for (server, version) in [(3, Old), (1, New), (2, New)] {
        cluster.switch_version(server, version);
    }

    let kv = cluster.kv(New);
    let puts: Vec<_> =
        (0..200).map(|n| format!(r#"{{"put":{{"key":"{n}","value":""}}}}"#)).collect();
    let transact = format!(r#"txn {{"then":[{}]}}"#, puts.join(","));
    let (is_applied, message) = kv.run(&transact);
    assert!(!is_applied && message.contains("earlier version (s3)"), "{message}");
    // The old server has not met an entry that it cannot decode.
    kv.retry("cluster transfer s3");
    kv.run_ok("put greeting hello");

    cluster.switch_version(3, New);
    kv.retry(&transact);
    let has_changed = |server| {
        let lines = cluster.servers.program(server).output_lines();
        lines.iter().any(|line| line.contains("now keeps 1.0 GiB of history"))
    };
    wait_until("the history has grown", || (1..=3).any(has_changed));
    cluster.run(4, Old).wait_for_line("does not support this cluster's history.max-size");
    assert_eq!(kv.member_count(), 3);
}

#[test]
#[ignore = "requires released programs in the directory RAFTLAB_OLD_PROGRAMS; .ci/nightly provides them"]
fn released_servers_cannot_join_a_cluster_with_the_store() {
    let mut cluster = MixedCluster::start([New; 3]);
    let kv = cluster.kv(New);
    kv.retry("status");
    kv.run_ok("put greeting hello");
    cluster.servers.stop(3);
    let exit_status = cluster.run(3, Old).wait_for_exit();
    assert!(!exit_status.success(), "a released server started with the store's data");

    cluster.run(4, Old).wait_for_line("but this cluster runs `store`");
    kv.run_ok("append greeting !");
    assert_eq!(kv.run_ok("get greeting"), "hello!");
    cluster.run(3, New);
    kv.retry("cluster may-stop s1");
    assert_eq!(kv.member_count(), 3);
}
