//! Three servers that share no files, and the writes that they have acknowledged.

use crate::support::{kvserver, output};
use kv_fixture::{Program, wait_for, wait_until};
use labrpc::process::{command, free_addresses};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, thread};
use tempfile::TempDir;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Setup {
    /// s1 creates the cluster, and the others join with tokens.
    Tokens,
    /// All servers have the same list of members, and certificates from `kv tls init`.
    Certificates,
    /// s1 creates the cluster, and the others join without TLS.
    Plain,
}

pub(super) struct Machines {
    pub(super) programs: BTreeMap<usize, Program>,
    /// A server keeps the options of its first start, as it does under a service manager.
    pub(super) options: BTreeMap<usize, String>,
    setup: Setup,
    addresses: Vec<SocketAddr>,
    writes: usize,
    folder: TempDir,
}

impl Machines {
    /// Creates a cluster with at least s1 and s2.
    pub(super) fn new(setup: Setup) -> Machines {
        let mut machines = Machines::alone(setup);
        machines.run(2);
        machines
    }

    /// Starts s1, and any other server that it needs.
    pub(super) fn alone(setup: Setup) -> Machines {
        let mut machines = Machines {
            programs: BTreeMap::new(),
            options: BTreeMap::new(),
            setup,
            addresses: free_addresses(3).expect("there are free ports"),
            writes: 0,
            folder: tempfile::tempdir().expect("a temporary directory"),
        };
        let tls = machines.folder.path().join("tls");
        if setup == Setup::Certificates {
            let mut kv = command(testkit::built_program("kv"));
            assert_eq!(
                output(kv.args(["tls", "init"]).arg(&tls).args(["s1", "s2", "s3"])).0,
                Some(0)
            );
            machines.start(3);
        }

        machines.start(1).wait_for_line("is listening on");
        if setup == Setup::Tokens {
            fs::create_dir(&tls).expect("a directory");
            for name in ["ca.pem", "root.pem", "root-key.pem"] {
                let source = machines.home(1).join("kv-data/tls").join(name);
                fs::copy(source, tls.join(name)).expect("s1 has created the file");
            }
        }
        machines
    }

    pub(super) fn address(&self, server: usize) -> SocketAddr {
        self.addresses[server - 1]
    }

    /// Returns a server's working directory, which contains only its data directory.
    pub(super) fn home(&self, server: usize) -> PathBuf {
        self.folder.path().join(format!("machine-{server}"))
    }

    fn first_options(&self, server: usize) -> String {
        let [address, s1, s2, s3] = [server, 1, 2, 3].map(|server| self.address(server));
        match (self.setup, server) {
            (Setup::Tokens, 1) => format!("--cluster-address={address} --security-auto"),
            (Setup::Tokens, _) => {
                let token = self.kv(1, "cluster token");
                format!("--cluster-address={address} --cluster-join={s1} --cluster-token={token}")
            }
            (Setup::Certificates, _) => format!(
                "--id=s{server} --cluster-nodes=s1={s1},s2={s2},s3={s3} \
                 --security-authority=../tls/ca.pem --security-certificate=../tls/s{server}.pem \
                 --security-key=../tls/s{server}-key.pem"
            ),
            (Setup::Plain, 1) => format!("--cluster-nodes=s1={address}"),
            (Setup::Plain, _) => format!("--cluster-nodes=s{server}={address} --cluster-join={s1}"),
        }
    }

    pub(super) fn start(&mut self, server: usize) -> &mut Program {
        if !self.options.contains_key(&server) {
            fs::create_dir(self.home(server)).expect("a directory");
            self.options.insert(server, self.first_options(server));
        }
        let mut command = kvserver(&["run", "--api-listen=off"]);
        command.args(self.options[&server].split_whitespace()).current_dir(self.home(server));
        self.programs.entry(server).or_insert_with(|| Program::start(&mut command))
    }

    /// Starts a server unless it is running, and waits until it is a ready voter.
    pub(super) fn run(&mut self, server: usize) {
        self.start(server).wait_for_line("is listening on");
        wait_until("the server is ready", || self.is_ready(server));
    }

    pub(super) fn stop(&mut self, server: usize) {
        self.programs.remove(&server).expect("the server is running").stop();
    }

    /// Whether the server at this machine's address says that it is a ready voter.
    pub(super) fn is_ready(&self, server: usize) -> bool {
        let (_, text, _) = self.try_kv(server, "status --json");
        let rows: Vec<Value> = serde_json::from_str(&text).unwrap_or_default();
        let address = self.address(server).to_string();
        rows.iter().any(|row| {
            row["address"] == address && row["votes"] == true && row["status"]["ready"] == true
        })
    }

    pub(super) fn try_kv(&self, server: usize, line: &str) -> (Option<i32>, String, String) {
        let mut kv = command(testkit::built_program("kv"));
        kv.arg(format!("--servers={}", self.address(server))).arg("--timeout=2s");
        if self.setup != Setup::Plain {
            kv.arg("--tls=tls");
        }
        // Callers poll, and each attempt starts a process.
        thread::sleep(Duration::from_millis(100));
        output(kv.args(line.split(' ')).current_dir(&self.folder))
    }

    /// Runs `kv` until it succeeds, and returns its output.
    pub(super) fn kv(&self, server: usize, line: &str) -> String {
        wait_for(&format!("`kv {line}` succeeds on s{server}"), || {
            let (code, text, _) = self.try_kv(server, line);
            (code == Some(0)).then_some(text)
        })
    }

    pub(super) fn write(&mut self, server: usize) {
        self.kv(server, &format!("put key-{0} value-{0}", self.writes));
        self.writes += 1;
    }

    /// Checks that the output of `kv list` has every acknowledged write.
    pub(super) fn assert_complete(&self, list: &str) {
        let is_complete = (0..self.writes).all(|write| list.contains(&format!("value-{write}")));
        assert!(
            is_complete,
            "{} writes were acknowledged, but a read returned {list:?}",
            self.writes
        );
    }
}
