//! Two lessons that run on real servers. They show what data is lost when a membership change skips
//! a step, and that the full procedure loses nothing.
//!
//! Nothing here depends on chance: a server that must miss an event is stopped while it happens,
//! and each step waits until the previous one has taken effect.
//!
//! Rejected: pausing servers, because messages sent to them would queue up in their sockets.

use crate::conditions::Conditions;
use crate::network::Network;
use crate::traces::{self, RuleResults};
use anyhow::{Context, Result, bail};
use kv_cluster::protocol::{Consistency, NodeError};
use kv_cluster::{Cluster, NodeClient, Options};
use labrpc::context;
use labrpc::process::Process;
use raftlab_types::KvCall;
use raftlab_types::{Role, Server};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};
use tarpc::client::RpcError;

/// Timeout for a step. On an idle machine, a step takes a few seconds.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// Long enough for an election to finish, if any server can win it.
const ELECTION_TIME: Duration = Duration::from_secs(8);
/// The initial data: enough to keep a new server with a slow connection busy for a minute.
const PAGES: (usize, usize) = (16, 60_000);
/// Bandwidth of a slow connection in bytes per second.
const SLOW_BYTES_PER_SECOND: u32 = 15_000;

/// The step that is left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lesson {
    /// The joint configuration: the new configuration replaces the old one directly.
    NoJoint,
    /// Catching up: new servers can vote immediately.
    EarlyVote,
}

impl Lesson {
    /// Returns the name of the server mode that skips this step, which is also the cluster's name.
    pub fn mode(self) -> &'static str {
        match self {
            Lesson::NoJoint => "unsafe-no-joint",
            Lesson::EarlyVote => "unsafe-early-vote",
        }
    }
}

/// The result of a lesson.
#[derive(Debug)]
pub struct Outcome {
    /// Whether the acknowledged write still exists.
    pub kept: bool,
    /// The violated rules, each with a one-sentence description and the events that prove the
    /// violation.
    pub broken: Vec<(String, String)>,
    /// How many rules held, and how often they were checked.
    pub held: (usize, u64),
}

/// Runs a lesson in a new folder, with `program` as the server binary. `on_step` receives a
/// description of each step.
///
/// # Errors
/// Returns an error that names the step that failed.
pub fn run_lesson(
    lesson: Lesson,
    program: &Path,
    cluster: &str,
    folder: &Path,
    on_step: &mut dyn FnMut(&str),
) -> Result<Outcome> {
    fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let network = Network::open(5, false, 1).context("cannot set up the network")?;
    let mut lesson_cluster =
        LessonCluster { program, cluster, folder, network, running: BTreeMap::new(), on_step };
    let write_survived = match lesson {
        Lesson::NoJoint => lesson_cluster.no_joint(),
        Lesson::EarlyVote => lesson_cluster.early_vote(),
    }?;
    let RuleResults { broken, held, .. } = lesson_cluster.judge()?;
    Ok(Outcome { kept: write_survived, broken, held })
}

/// The lesson's servers, indexed by number.
struct LessonCluster<'a> {
    program: &'a Path,
    cluster: &'a str,
    folder: &'a Path,
    network: Network,
    running: BTreeMap<u8, Process>,
    on_step: &'a mut dyn FnMut(&str),
}

impl LessonCluster<'_> {
    /// s4 replaces s3. According to the old configuration, s2 and s3 are a majority; according to
    /// the new one, s1 and s4 are.
    fn no_joint(&mut self) -> Result<bool> {
        self.bootstrap()?;
        self.narrate("s2 stops. Meanwhile, s4 replaces s3");
        self.power_off(&[2]);
        self.start(4, &["--cluster-replace=s3"])?;
        self.wait("s4 to replace s3", |cluster| {
            let status = cluster.status(1)?;
            let voters =
                status.members.iter().filter(|member| member.votes).map(|member| member.server.0);
            let is_done = voters.eq([1, 2, 4])
                && status.commit_index == status.last_index
                && !status.changing;
            is_done.then_some(())
        })?;
        self.write(1, "x")?;
        self.narrate("s1 and s4 stop, and s2 restarts. s2 only knows about s1, s2 and s3");
        self.power_off(&[1, 4]);
        self.start(2, &[])?;
        match self.put(2, "y", "written", ELECTION_TIME) {
            Ok(()) => self.narrate("s2 and s3 elect a leader, which acknowledges y=written"),
            Err(error) => self.narrate(&format!(
                "s2 and s3 cannot elect a leader, and the write to y is rejected: {error}"
            )),
        }
        self.narrate("s1 and s4 restart");
        self.start(1, &[])?;
        self.start(4, &[])?;
        self.read(2)
    }

    /// s4 and s5 are being added, and have received nothing yet. Together with s3, they form a
    /// majority that lacks a write acknowledged by s1 and s2.
    fn early_vote(&mut self) -> Result<bool> {
        self.bootstrap()?;
        self.narrate(
            "Some data is written to the cluster. s4 and s5 are added one at a time, over slow \
             connections",
        );
        let page = "x".repeat(PAGES.1);
        for number in 0..PAGES.0 {
            self.put(1, &format!("page{number}"), &page, STEP_TIMEOUT)?;
        }
        let slow_link =
            Conditions { bytes_per_second: SLOW_BYTES_PER_SECOND, ..Conditions::default() };
        self.network.begin(0, vec![(0, 3), (0, 4)], slow_link)?;
        self.add_stopped_learner(4, 1)?;
        // A new leader does not continue the previous leader's change, so s4 remains a learner, and
        // s5 becomes one as well.
        self.transfer_leadership(2)?;
        self.add_stopped_learner(5, 3)?;
        self.narrate("s4 and s5 stop before they have received the data. s3 also stops");
        self.power_off(&[3]);
        self.write(2, "x")?;
        self.narrate("s1 and s2 stop; s3, s4 and s5 restart with fast connections");
        self.power_off(&[1, 2]);
        self.network.end(0)?;
        [3, 4, 5].into_iter().try_for_each(|server| self.start(server, &[]))?;
        let start = Instant::now();
        let is_s3_leader = |cluster: &LessonCluster<'_>| {
            cluster.status(3).is_some_and(|status| status.role == Role::Leader)
        };
        while !is_s3_leader(self) && start.elapsed() < ELECTION_TIME {
            thread::sleep(Duration::from_millis(20));
        }
        if start.elapsed() < ELECTION_TIME {
            self.narrate("s4 and s5 elect s3, and receive its log");
            // From then on, they will not vote for a server that lacks s3's entries.
            self.wait("s4 and s5 to receive s3's log", |cluster| {
                let last_index_of = |server| Some(cluster.status(server)?.last_index);
                let target = last_index_of(3)?;
                (last_index_of(4)? >= target && last_index_of(5)? >= target).then_some(())
            })?;
        } else {
            self.narrate("No leader is elected, because s4 and s5 cannot vote yet");
        }
        self.narrate("s1 and s2 restart");
        self.start(1, &[])?;
        self.start(2, &[])?;
        self.read(1)
    }

    /// Creates a cluster of three servers, led by s1.
    fn bootstrap(&mut self) -> Result<()> {
        [1, 2, 3].into_iter().try_for_each(|server| self.start(server, &[]))?;
        self.wait("three servers to be ready", |cluster| {
            [1, 2, 3]
                .into_iter()
                .all(|server| cluster.status(server).is_some_and(|status| status.ready))
                .then_some(())
        })?;
        self.transfer_leadership(1)?;
        self.narrate("s1, s2 and s3 form a cluster, led by s1");
        Ok(())
    }

    fn transfer_leadership(&mut self, to: u8) -> Result<()> {
        self.wait(&format!("s{to} to become the leader"), |cluster| {
            if cluster.status(to)?.role == Role::Leader {
                return Some(());
            }
            let leader = cluster.status(to)?.leader?.0;
            // If the transfer fails, the loop retries it.
            let _ = cluster
                .request(leader, async |node| node.transfer(context(), Some(Server(to))).await);
            None
        })
    }

    /// Starts a server, waits until `observer` lists it as a learner, and stops it.
    fn add_stopped_learner(&mut self, server: u8, observer: u8) -> Result<()> {
        self.start(server, &[])?;
        self.wait(&format!("s{server} to be added"), |cluster| {
            let members = cluster.status(observer)?.members;
            members.iter().find(|member| member.server.0 == server && !member.votes).map(|_| ())
        })?;
        self.power_off(&[server]);
        Ok(())
    }

    /// Writes a key through this server, which must acknowledge the write.
    fn write(&mut self, server: u8, key: &str) -> Result<()> {
        self.put(server, key, "written", STEP_TIMEOUT)
            .with_context(|| format!("s{server} rejects {key}"))?;
        self.narrate(&format!("A client writes {key}=written, and s{server} acknowledges it"));
        Ok(())
    }

    /// Returns whether `x` still exists.
    fn read(&mut self, server: u8) -> Result<bool> {
        let value = self.wait("a response about x", |cluster| {
            let read = async |node: &NodeClient| {
                node.read(context(), "x".to_owned(), Consistency::Strong).await
            };
            Some(cluster.request(server, read)?.ok()?.value)
        })?;
        self.narrate(if value.is_empty() {
            "A client reads x: the key does not exist"
        } else {
            "A client reads x=written"
        });
        Ok(!value.is_empty())
    }

    fn put(&self, server: u8, key: &str, value: &str, timeout: Duration) -> Result<()> {
        let start = Instant::now();
        loop {
            let call = KvCall::Put { key: key.to_owned(), value: value.to_owned() };
            let error = match self
                .request(server, async |node| node.operate(context(), call.clone()).await)
            {
                Some(Ok(_)) => return Ok(()),
                Some(Err(error)) => error,
                None => NodeError::NoLeader,
            };
            if start.elapsed() > timeout {
                bail!("{error}");
            }
            thread::sleep(Duration::from_millis(50));
        }
    }

    /// Starts a server, or restarts it with its existing data.
    fn start(&mut self, server: u8, extra_args: &[&str]) -> Result<()> {
        let address = self.network.servers[usize::from(server) - 1];
        let mut command = labrpc::process::command(self.program);
        command.args([
            "run",
            "--until-stdin-closes",
            "--api-listen=off",
            "--raft-election-timeout=1s",
        ]);
        command.args([format!("--id=s{server}"), format!("--cluster-name={}", self.cluster)]);
        command.arg(format!("--cluster-listen={address}"));
        if server <= 3 {
            let nodes: Vec<_> = (1..=3)
                .zip(&self.network.servers)
                .map(|(id, address)| format!("s{id}={address}"))
                .collect();
            command.arg(format!("--cluster-nodes={}", nodes.join(",")));
        } else {
            // All other servers reach this one through a single relay, which may be slow.
            command.arg(format!(
                "--cluster-nodes=s{server}={}",
                self.network.address(0, usize::from(server) - 1)
            ));
            let others: Vec<String> =
                self.network.servers[..3].iter().map(ToString::to_string).collect();
            command.arg(format!("--cluster-join={}", others.join(",")));
        }
        command.arg("--storage-data").arg(self.folder.join("data"));
        command.arg("--storage-trace").arg(self.folder.join(format!("s{server}")));
        command.args(extra_args);
        let log = File::options().create(true).append(true).open(self.log_path(server));
        let process = log.and_then(|log| Process::start(&mut command, log));
        self.running.insert(server, process.with_context(|| format!("cannot start s{server}"))?);
        Ok(())
    }

    fn log_path(&self, server: u8) -> PathBuf {
        self.folder.join(format!("s{server}.log"))
    }

    fn power_off(&mut self, servers: &[u8]) {
        for server in servers {
            self.running.remove(server);
        }
    }

    fn status(&self, server: u8) -> Option<kv_cluster::protocol::NodeStatus> {
        self.request(server, async |node| node.status(context()).await.map(Ok))?.ok()
    }

    /// Sends a request to a server. Returns `None` if it does not respond.
    fn request<T: Send>(
        &self,
        server: u8,
        call: impl AsyncFnOnce(&NodeClient) -> Result<Result<T, NodeError>, RpcError> + Send,
    ) -> Option<Result<T, NodeError>> {
        let address = self.network.servers[usize::from(server) - 1].to_string();
        let response = labrpc::real::run(async {
            let options = Options { timeout: Duration::from_secs(5), ..Options::default() };
            let cluster = Cluster::new(vec![address], options);
            tokio::time::timeout(ELECTION_TIME, call(&cluster.nodes()[0].1)).await
        });
        response.ok()?.ok()?.ok()
    }

    fn wait<T>(
        &mut self,
        description: &str,
        mut check: impl FnMut(&Self) -> Option<T>,
    ) -> Result<T> {
        let start = Instant::now();
        while start.elapsed() < STEP_TIMEOUT {
            if let Some(value) = check(self) {
                return Ok(value);
            }
            thread::sleep(Duration::from_millis(20));
        }
        bail!(
            "timed out waiting for {description}; the servers' logs are in {}",
            self.folder.display()
        )
    }

    fn narrate(&mut self, description: &str) {
        (self.on_step)(description);
    }

    /// Stops all servers, and checks their traces.
    fn judge(mut self) -> Result<RuleResults> {
        self.running.clear();
        traces::judge(self.folder, &traces::header(self.cluster, 3, 5))
    }
}
