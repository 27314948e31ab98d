//! The two sides of the comparison: a cluster of this project's servers, and an etcd cluster. Both
//! run three processes on this machine, store their data in the same directory, and sync every
//! write to disk.
//!
//! etcd runs with its defaults, except for two settings that keep it running: the storage quota is
//! 8 GB instead of 2 GB, and slow requests are not logged. This project's servers run with their
//! defaults.

use crate::grpc::{Etcd, RequestStyle, message};
use crate::processes::{SERVER_COUNT, Servers};
use crate::speed::Speed;
use crate::throughput::{etcd_speed, speed};
use crate::{BenchCase, Protocol, proto};
use anyhow::{Context, anyhow, bail};
use kv_cluster::auth::{AuthRequest, AuthResponse, Credentials};
use kv_cluster::protocol::NodeError;
use kv_cluster::{Cluster, NodeClient, Options};
use kv_load::{Http, Length, Native, Plan, Store, Workload, run};
use kv_store::Keys;
use kv_store::auth::{Access, AuthChange, Permission, ROOT, Secret};
use labrpc::context;
use labrpc::process::free_addresses;
use std::env;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Timeout for starting a cluster.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for an operation.
const TIMEOUT: Duration = Duration::from_secs(20);
/// All clients share one connection to each server, as in etcd's own client. This is faster for
/// both sides.
const CLIENTS_PER_CONNECTION: usize = usize::MAX / 8;
/// The command that starts one of this project's servers.
pub(crate) const RUN_ARGS: [&str; 2] = ["run", "--until-stdin-closes"];

/// A side of the comparison.
pub(crate) trait Side {
    /// The client type for this side's servers.
    type Store: Store;
    /// The name of this side.
    const NAME: &'static str;
    /// The supported protocols.
    const PROTOCOLS: &'static [Protocol];

    /// Starts the servers from `program`, with their data in `folder`, and waits until they are
    /// ready.
    fn start(program: &Path, folder: &Path) -> anyhow::Result<Self>
    where
        Self: Sized;
    /// Enables authentication, and makes all later clients log in.
    fn require_login(&mut self) -> anyhow::Result<()> {
        bail!("cannot measure {} with authentication", Self::NAME)
    }
    /// Returns a store for the load generator.
    fn store(&self) -> Self::Store;
    /// Measures one operation.
    fn speed(&mut self, case: BenchCase, time: Duration) -> anyhow::Result<Speed>;
    /// Returns the server processes.
    fn servers(&mut self) -> &mut Servers;
    /// Returns the index of the leader's process.
    fn leader(&self) -> anyhow::Result<usize>;
}

/// Writes a key as soon as the cluster accepts writes.
pub(crate) fn wait_for_first_write(side: &mut impl Side) -> anyhow::Result<()> {
    let deadline = Instant::now() + STARTUP_TIMEOUT;
    let plan = Plan {
        clients: 1,
        length: Length::Operations(1),
        work: write_workload(),
        ..Plan::default()
    };
    loop {
        let reason = match run(&side.store(), &plan, |_| {}) {
            Ok(report) if report.operations == 1 => return Ok(()),
            Ok(report) => format!("{:?}", report.errors),
            Err(reason) => reason.to_string(),
        };
        if let Some(error) = side.servers().unexpected_exit() {
            bail!(error);
        }
        if Instant::now() > deadline {
            bail!("the servers are not ready: {reason}");
        }
        sleep(Duration::from_millis(5));
    }
}

fn write_workload() -> Workload {
    let mix = "put".parse().expect("a mix");
    Workload { mix, prefix: "first/".to_owned(), keys: 1, ..Workload::default() }
}

fn allocate_addresses(count: usize) -> anyhow::Result<Vec<String>> {
    let free = free_addresses(count).context("no free ports")?;
    Ok(free.iter().map(SocketAddr::to_string).collect())
}

/// Returns a client that uses the etcd protocol.
fn etcd(servers: &[String]) -> Etcd {
    Etcd {
        servers: servers.to_vec(),
        style: RequestStyle::Single,
        share: CLIENTS_PER_CONNECTION,
        timeout: TIMEOUT,
        token: None,
    }
}

fn arguments(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

fn with_startup_context(servers: io::Result<Servers>) -> anyhow::Result<Servers> {
    servers.context("cannot start the servers")
}

/// This project's servers.
pub(crate) struct RaftlabCluster {
    pub(crate) servers: Servers,
    peers: Vec<String>,
    http: Vec<String>,
    etcd: Vec<String>,
    token: Option<Secret<String>>,
}

impl RaftlabCluster {
    /// Returns the path of `kvserver`: the value of `KVSERVER` if it is set, otherwise a fresh
    /// build with the profile of the packaged releases.
    pub(crate) fn program() -> anyhow::Result<PathBuf> {
        if let Some(program) = env::var_os("KVSERVER") {
            return Ok(program.into());
        }
        let mut cargo = raftlab_cargo::command();
        cargo.args(["build", "--profile", "dist", "--quiet", "--package", "raftlab-kvserver"]);
        let messages = raftlab_cargo::build(&mut cargo)
            .context("cannot build kvserver; to use another binary, set KVSERVER to its path")?;
        Ok(raftlab_cargo::executable(&messages, "kvserver")?)
    }

    /// Starts `count` servers, whose command lines begin with `first_arguments`.
    pub(crate) fn start_with(
        program: &Path,
        folder: &Path,
        count: usize,
        first_arguments: &[&str],
    ) -> anyhow::Result<RaftlabCluster> {
        let mut peers = allocate_addresses(3 * count)?;
        let etcd = peers.split_off(2 * count);
        let http = peers.split_off(count);
        let mut settings = "cluster:\n  nodes:\n".to_owned();
        for (number, (peer, http)) in (1..).zip(peers.iter().zip(&http)) {
            settings +=
                &format!("    - {{id: s{number}, address: \"{peer}\", http: \"{http}\"}}\n");
        }
        let data = folder.display().to_string().replace('\'', "''");
        settings += &format!("storage:\n  data: '{data}'\n");
        let file = folder.join("cluster.yaml");
        fs::write(&file, settings).with_context(|| format!("cannot write {}", file.display()))?;
        let command_for = |number: usize| {
            let file = file.display().to_string();
            let id = format!("s{number}");
            let etcd = &etcd[number - 1];
            let options = ["--config", &file, "--id", &id, "--etcd-listen", etcd];
            (program.to_owned(), [arguments(first_arguments), arguments(&options)].concat())
        };
        let servers =
            with_startup_context(Servers::start((1..=count).map(command_for).collect(), folder))?;
        let mut raftlab = RaftlabCluster { servers, peers, http, etcd, token: None };
        wait_for_first_write(&mut raftlab)?;
        Ok(raftlab)
    }

    /// Returns a store that uses the etcd protocol.
    pub(crate) fn etcd(&self) -> Etcd {
        let token = self.token.as_ref().map(|token| token.0.parse().expect("a token is ASCII"));
        Etcd { token, ..etcd(&self.etcd) }
    }

    /// Returns a store that uses HTTP. It cannot log in.
    pub(crate) fn http(&self) -> Http {
        Http { servers: self.http.clone(), timeout: TIMEOUT }
    }

    /// Returns the addresses of the servers.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.peers.clone()
    }

    /// Starts a server that replaces another one, and waits until the change is complete.
    pub(crate) fn replace(
        &mut self,
        program: &Path,
        folder: &Path,
        replaced: usize,
    ) -> anyhow::Result<()> {
        let id = format!("s{}", self.peers.len() + 1);
        let at = allocate_addresses(1)?.remove(0);
        let node = format!("{id}={at}");
        let join = self.peers.join(",");
        let replaced = format!("s{}", replaced + 1);
        let data = folder.display().to_string();
        let options = [
            ["--id", &id],
            ["--cluster-nodes", &node],
            ["--cluster-join", &join],
            ["--cluster-replace", &replaced],
            ["--api-listen", "off"],
            ["--storage-data", &data],
        ];
        let arguments = [arguments(&RUN_ARGS), arguments(options.as_flattened())].concat();
        let started = self.servers.add((program.to_owned(), arguments));
        started.with_context(|| format!("cannot start {id}"))?;
        self.peers.push(at.clone());
        let deadline = Instant::now() + STARTUP_TIMEOUT;
        while Instant::now() < deadline {
            let result = labrpc::real::run(async {
                let new_member = Cluster::new(vec![at.clone()], Options::default());
                new_member.ask(async |node| node.status(context()).await).await
            });
            // The server may not be listening yet.
            if let Ok(status) = result? {
                let is_member = |name: &str| {
                    status.members.iter().any(|member| member.server.to_string() == name)
                };
                if is_member(&id) && !is_member(&replaced) {
                    return Ok(());
                }
            }
            sleep(Duration::from_millis(5));
        }
        bail!("{id} did not replace {replaced} in time")
    }
}

impl Drop for RaftlabCluster {
    /// A server that was built for profile-guided optimisation writes its profile only if it exits
    /// normally.
    fn drop(&mut self) {
        self.servers.shut_down();
    }
}

impl Side for RaftlabCluster {
    type Store = Native;
    const NAME: &'static str = "raftlab";
    const PROTOCOLS: &'static [Protocol] = &[Protocol::Etcd, Protocol::Own, Protocol::Http];

    fn start(program: &Path, folder: &Path) -> anyhow::Result<RaftlabCluster> {
        RaftlabCluster::start_with(program, folder, SERVER_COUNT, &RUN_ARGS)
    }

    fn require_login(&mut self) -> anyhow::Result<()> {
        let name = || "bench".to_owned();
        let password = || Secret("secret".to_owned());
        let mut requests = vec![AuthRequest::Change(AuthChange::AddRole { role: name() })];
        // The workload's keys match the last of several permissions.
        for keys in ["a", "b", "c", "d"]
            .map(|key| Keys::One(key.into()))
            .into_iter()
            .chain([Keys::From("e".into())])
        {
            let permission = Permission { access: Access::ReadWrite, keys };
            requests.push(AuthRequest::Change(AuthChange::GrantPermission {
                role: name(),
                permission,
            }));
        }
        for user in [ROOT.to_owned(), name()] {
            requests.push(AuthRequest::AddUser(user.clone(), Some(password())));
            requests.push(AuthRequest::Change(AuthChange::GrantRole {
                user: user.clone(),
                role: user,
            }));
        }
        let options = Options {
            credentials: Some(Credentials::Password(name(), password())),
            ..Options::default()
        };
        let configure = async {
            let cluster = Cluster::new(self.peers.clone(), options);
            for request in requests.into_iter().chain([AuthRequest::Enable, AuthRequest::Login]) {
                let response =
                    cluster.request(async |node| node.auth(context(), request.clone()).await).await;
                if let AuthResponse::Token(token) = response?? {
                    self.token = Some(token);
                }
            }
            Ok(())
        };
        labrpc::real::run(configure)?
    }

    fn store(&self) -> Native {
        Native {
            servers: self.peers.clone(),
            options: Options {
                credentials: self.token.clone().map(Credentials::Token),
                ..Options::default()
            },
            share: CLIENTS_PER_CONNECTION,
            timeout: TIMEOUT,
        }
    }

    fn speed(&mut self, case: BenchCase, time: Duration) -> anyhow::Result<Speed> {
        match case.protocol {
            Protocol::Etcd => etcd_speed(self.etcd(), &self.servers, case, time),
            Protocol::Own => speed(&self.store(), &self.servers, case, time),
            Protocol::Http => speed(&self.http(), &self.servers, case, time),
        }
    }

    fn servers(&mut self) -> &mut Servers {
        &mut self.servers
    }

    fn leader(&self) -> anyhow::Result<usize> {
        let result = labrpc::real::run(async {
            let cluster = Cluster::new(self.peers.clone(), Options::default());
            // A removed server has no leader.
            let leader = async |node: &NodeClient| {
                node.status(context()).await.map(|status| status.leader.ok_or(NodeError::NoLeader))
            };
            cluster.request(leader).await
        });
        let result = result??;
        let leader = result?;
        Ok(usize::from(leader.0) - 1)
    }
}

/// The etcd servers.
pub(crate) struct EtcdCluster {
    servers: Servers,
    clients: Vec<String>,
}

impl EtcdCluster {
    /// Returns the path of `etcd`: the value of `ETCD` if it is set, otherwise the one on the PATH.
    pub(crate) fn program() -> Option<PathBuf> {
        let from_env = env::var_os("ETCD").map(PathBuf::from);
        let path = env::var_os("PATH").unwrap_or_default();
        let find_in_path = || {
            env::split_paths(&path).map(|folder| folder.join("etcd")).find(|file| file.is_file())
        };
        from_env.or_else(find_in_path)
    }
}

impl Side for EtcdCluster {
    type Store = Etcd;
    const NAME: &'static str = "etcd";
    const PROTOCOLS: &'static [Protocol] = &[Protocol::Etcd];

    fn start(program: &Path, folder: &Path) -> anyhow::Result<EtcdCluster> {
        let mut peers = allocate_addresses(2 * SERVER_COUNT)?;
        let clients = peers.split_off(SERVER_COUNT);
        let members: Vec<String> =
            peers.iter().enumerate().map(|(at, peer)| format!("m{at}=http://{peer}")).collect();

        let mut commands = Vec::new();
        for at in 0..SERVER_COUNT {
            let name = format!("m{at}");
            let data = folder.join(&name).display().to_string();
            let peer_url = format!("http://{}", peers[at]);
            let client_url = format!("http://{}", clients[at]);
            let options = [
                ["--name", &name],
                ["--data-dir", &data],
                ["--listen-peer-urls", &peer_url],
                ["--initial-advertise-peer-urls", &peer_url],
                ["--listen-client-urls", &client_url],
                ["--advertise-client-urls", &client_url],
                ["--initial-cluster", &members.join(",")],
                ["--quota-backend-bytes", "8589934592"],
                ["--log-level", "error"],
            ];
            commands.push((program.to_owned(), arguments(options.as_flattened())));
        }

        let servers = with_startup_context(Servers::start(commands, folder))?;
        let mut etcd = EtcdCluster { servers, clients };
        wait_for_first_write(&mut etcd)?;
        Ok(etcd)
    }

    fn store(&self) -> Etcd {
        etcd(&self.clients)
    }

    fn speed(&mut self, case: BenchCase, time: Duration) -> anyhow::Result<Speed> {
        etcd_speed(self.store(), &self.servers, case, time)
    }

    fn servers(&mut self) -> &mut Servers {
        &mut self.servers
    }

    fn leader(&self) -> anyhow::Result<usize> {
        let status_of = async |index: usize| {
            let client = etcd(&self.clients[index..=index]);
            let mut client = client.connect(0..1).await?.pop().context("no client")?;
            let status = client.call("etcdserverpb.Maintenance/Status", message(&[])).await;
            let status = status.map_err(|error| anyhow!(error.kind))?;
            let status = status.get(5..).unwrap_or_default();
            // Field 4 is the leader's ID. Field 1 is the header, whose field 2 is the ID of the
            // responding server.
            let member_id = proto::bytes(status, 1).map_or(0, |header| proto::uint(header, 2));
            anyhow::Ok(member_id == proto::uint(status, 4))
        };
        let search = async {
            for index in 0..SERVER_COUNT {
                if status_of(index).await? {
                    return Ok(index);
                }
            }
            bail!("no leader found")
        };
        labrpc::real::run(search)?
    }
}
