//! Three server processes, and the ways to fill their store.

use super::requests::{Expected, FUNCTIONS};
use kv_cluster::protocol::{Consistency, NodeError};
use kv_cluster::{Options, StoreClient};
use kv_fixture::{Cluster, block_on, wait_for};
use kv_node::etcd::messages::HashKVRequest;
use kv_store::{
    Answer, Command as StoreCommand, Done, Keys, MAX_OPERATIONS, Operation, Put, Read, Txn,
};
use labrpc::context;
use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

/// How many clients send each request at once.
const CLIENTS: usize = 6;

/// What fills the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fill {
    TinyKeys,
    LargeValues,
    ManyVersions,
    OneLease,
}

impl Fill {
    /// Returns the command with this number.
    fn command(self, number: usize) -> StoreCommand {
        // The first digit spreads the keys over the prefixes that the deletions use.
        let put = |key: usize, value: &[u8], lease| {
            let key = format!("k/{}{key}", key % 7).as_str().into();
            Operation::Put(Put {
                key,
                value: Some(value.into()),
                lease: Some(lease),
                previous: false,
            })
        };
        let keys = number * MAX_OPERATIONS..(number + 1) * MAX_OPERATIONS;
        let success = match self {
            Fill::TinyKeys => keys.map(|key| put(key, b"", 0)).collect(),
            Fill::LargeValues => vec![put(number, &vec![b'x'; 1_000_000], 0)],
            Fill::ManyVersions => (0..8).map(|key| put(key, b"1", 0)).collect(),
            Fill::OneLease => keys.map(|key| put(key, b"1", 1)).collect(),
        };
        StoreCommand::Do(Operation::Txn(Txn { success, ..Txn::default() }))
    }

    /// Returns about how many commands take 100 MB.
    pub(super) fn commands_per_100_mb(self) -> usize {
        match self {
            Fill::TinyKeys => 6_000,
            Fill::LargeValues => 100,
            Fill::ManyVersions => 120_000,
            Fill::OneLease => 4_400,
        }
    }
}

/// A resource limit, in MiB.
#[derive(Clone, Copy, Debug)]
pub(super) enum Limit {
    Data(usize),
    AddressSpace(usize),
}

impl Limit {
    pub(super) fn bytes(self) -> usize {
        let (Limit::Data(mib) | Limit::AddressSpace(mib)) = self;
        mib << 20
    }

    fn prlimit_option(self) -> String {
        match self {
            Limit::Data(_) => format!("--data={}", self.bytes()),
            Limit::AddressSpace(_) => format!("--as={}", self.bytes()),
        }
    }
}

pub(super) struct Servers {
    pub(super) cluster: Cluster,
    /// The folder with the programs of each server.
    programs: [PathBuf; 3],
    memory_limit: Option<Limit>,
    unexpected_count: Cell<usize>,
}

impl Servers {
    /// Starts a cluster with the key `kept` and lease 1.
    pub(super) fn start(programs: [PathBuf; 3], memory_limit: Option<Limit>) -> Servers {
        let unexpected_count = Cell::new(0);
        let mut servers =
            Servers { cluster: Cluster::new(3), programs, memory_limit, unexpected_count };
        for server in 1..=3 {
            servers.start_server(server);
        }
        servers.wait_for_answer(1, "kv put kept 1");
        servers.execute(&StoreCommand::grant(1, 3_600));
        servers
    }

    /// Returns the command that runs a program of this server within the memory limit.
    pub(super) fn limited(&self, server: u8, name: &str) -> Command {
        let mut command = labrpc::process::command("prlimit");
        command.args(self.memory_limit.map(Limit::prlimit_option));
        command.arg("--core=0").current_dir(self.cluster.folder());
        command.arg(self.programs(server).join(name));
        command
    }

    fn programs(&self, server: u8) -> &Path {
        &self.programs[usize::from(server - 1)]
    }

    /// Kills a server if it is running, and starts it.
    pub(super) fn start_server(&mut self, server: u8) {
        let mut command = self.limited(server, "kvserver");
        command.args(self.cluster.command("kvserver", server).get_args());
        command.arg(format!("--api-listen={}", self.cluster.http_address(server)));
        command.arg(format!("--etcd-listen={}", self.cluster.etcd_address(server)));
        // Commands that change a million keys take longer than the usual election timeout.
        command.args(["--storage-fsync=false", "--raft-election-timeout=3s"]);
        self.cluster.start_program(server, &mut command);
    }

    fn client(&self, server: u8) -> StoreClient {
        let options = Options { timeout: kv_fixture::TIMEOUT, ..Options::default() };
        StoreClient::new(vec![self.cluster.address(server).to_string()], options)
    }

    pub(super) fn execute(&self, command: &StoreCommand) -> Answer {
        block_on(async { self.client(1).execute(command).await }).expect("the command succeeds")
    }

    /// Sends the commands with these numbers, until the store is full. Returns the next number.
    pub(super) fn fill(&self, fill: Fill, numbers: std::ops::Range<usize>) -> usize {
        let at_once = (fill.commands_per_100_mb() / 200).max(1);
        let send_all = async {
            let client = self.client(1);
            let send = async |number| {
                let request = async |node: &kv_cluster::NodeClient| {
                    node.execute(context(), fill.command(number)).await
                };
                let deadline = tokio::time::Instant::now() + kv_fixture::TIMEOUT;
                client.cluster.send_once(deadline, request).await.map(drop)
            };
            for first in numbers.clone().step_by(at_once) {
                let batch = first..numbers.end.min(first + at_once);
                let results = futures::future::join_all(batch.map(send)).await;
                match results.into_iter().find_map(Result::err) {
                    Some(NodeError::NoSpace) => return first,
                    Some(error) => panic!("a write has failed: {error}"),
                    None => {}
                }
            }
            numbers.end
        };
        labrpc::real::run(send_all).expect("the runtime starts")
    }

    /// Returns the revision and the number of keys, once a server has caught up.
    pub(super) fn summary(&self, server: u8) -> (i64, u64) {
        let read = Read { only_count: true, ..Read::of(Keys::all()) };
        let find =
            || block_on(async { self.client(server).find(&read, Consistency::Strong).await });
        let answer = wait_for(&format!("s{server} answers"), || find().ok());
        let Done::Read(result) = answer.done else { panic!("a read returns pairs") };
        (answer.revision, result.count)
    }

    /// Checks that all servers have the same keys and history.
    pub(super) fn assert_equal_hashes(&self) {
        let hashes = [1, 2, 3].map(|server| {
            let summary = self.summary(server);
            let address = self.cluster.etcd_address(server);
            let request = HashKVRequest::default();
            let hash = wait_for("there is memory for the hash", || {
                kv_fixture::etcd::json(address, "maintenance/hashkv", &request).ok()
            });
            (summary, hash["hash"].clone(), hash["compact_revision"].clone())
        });
        assert!(hashes[0].1.is_u64() && hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    }

    fn shell(&self, server: u8, request: &str, revision: i64) -> Command {
        let path = std::env::var("PATH").expect("there is a PATH");
        let mut shell = Command::new("bash");
        shell
            .args(["-c", &format!("{FUNCTIONS}\n{{ {request}; }} 2>&1 | tail --bytes 600")])
            .current_dir(self.cluster.folder())
            .env("PATH", format!("{}:{path}", self.programs(server).display()))
            .env("KV_SERVERS", self.cluster.address(server).to_string())
            .env("HTTP", self.cluster.http_address(server).to_string())
            .env("ETCDCTL_ENDPOINTS", self.cluster.etcd_address(server).to_string())
            .env("REVISION", revision.to_string())
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        shell
    }

    pub(super) fn wait_for_answer(&self, server: u8, request: &str) {
        let status = || self.shell(server, request, 0).output().expect("bash starts").status;
        kv_fixture::wait_until(request, || status().success());
    }

    /// Sends a request from several clients at once, and prints a row of the table.
    pub(super) fn send(&self, server: u8, expected: Expected, request: &str) {
        let clients = if self.memory_limit.is_some() { CLIENTS } else { 1 };
        let (revision, _) = self.summary(server);
        let start = Instant::now();
        let clients: Vec<_> = (0..clients)
            .map(|_| self.shell(server, request, revision).spawn().expect("bash starts"))
            .collect();

        let mut answered = 0;
        for client in clients {
            let output = client.wait_with_output().expect("bash ends");
            let text = String::from_utf8_lossy(&output.stdout);
            match classify(output.status.success(), &text) {
                Some(Expected::Answer) if expected != Expected::Full => answered += 1,
                Some(outcome) if outcome == expected => {}
                _ => {
                    println!("expected {expected:?}, but got: {}", text.trim());
                    self.unexpected_count.set(self.unexpected_count.get() + 1);
                }
            }
        }
        println!("{answered} answered  {:5.1} s  {request}", start.elapsed().as_secs_f64());
    }

    /// Checks that all servers are still running, and that every request had its expected outcome.
    pub(super) fn finish(mut self) {
        for server in 1..=3 {
            self.cluster.stop(server);
        }
        assert_eq!(self.unexpected_count.get(), 0, "some requests had an unexpected outcome");
    }
}

/// Returns what the output of a command shows; `None` for any other failure.
fn classify(has_succeeded: bool, output: &str) -> Option<Expected> {
    const SIZE_LIMITS: [&str; 6] = [
        "would need more than",
        "exceeds the limit of",
        "memory limit for a response",
        "revision has been compacted",
        "too many versions",
        "too many requests",
    ];
    if has_succeeded {
        Some(Expected::Answer)
    } else if ["the store is full", "not accepting writes", "database space exceeded"]
        .iter()
        .any(|it| output.contains(it))
    {
        Some(Expected::Full)
    } else {
        SIZE_LIMITS.iter().any(|it| output.contains(it)).then_some(Expected::Bounded)
    }
}
