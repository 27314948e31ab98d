//! The cluster under test, as its operator knows it.

use super::quota::{Ballast, QUOTA_BYTES};
use crate::certificates::Certificates;
use crate::world::{Machine, World, settings};
use adversary::{Adversary, Dice};
use kv_cluster::auth::{AuthRequest, Credentials};
use kv_cluster::protocol::{Consistency, NodeError, NodeStatus};
use kv_cluster::{NodeClient, Options, StoreClient};
use kv_node::Settings;
use kv_store::auth::{AuthChange, ROOT, Secret};
use kv_store::{Command, Keys, Read};
use kv_workload::{History, Violation, put};
use labrpc::context;
use labrpc::schema::Stamp;
use scenario::{Expectation, ScenarioResult, unmet};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tarpc::client::RpcError;
use tokio::time::{sleep, timeout};
use tracecheck::Witness;

/// The number of machines that can be added in one run.
pub(super) const SPARE_MACHINES: u8 = 2;
/// The user without a role of her own.
pub(super) const GUEST: &str = "alice";
pub(super) const PASSWORD: &str = "secret";
/// How long an operator's task may take, including the rest of an attack.
pub(super) const TASK_TIMEOUT: Duration = Duration::from_secs(60);

/// What a seed has chosen for the whole run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) size: u8,
    pub(super) has_tls: bool,
    pub(super) has_users: bool,
    pub(super) replays_at_startup: bool,
    snapshot_bytes: u64,
    /// `None` if the servers have no quota.
    pub(super) ballast: Option<Ballast>,
}

impl Setup {
    pub(super) fn draw(dice: &Dice) -> Setup {
        Setup {
            size: dice.pick(&[3, 3, 3, 4, 5]),
            has_tls: dice.percent(20),
            has_users: dice.percent(40),
            replays_at_startup: dice.percent(50),
            snapshot_bytes: dice.pick(&[1_000, 4_000, 1 << 20]),
            ballast: dice.percent(35).then(|| dice.pick(&Ballast::ALL)),
        }
    }
}

pub(super) struct Cluster {
    pub(super) world: World,
    pub(super) adversary: Adversary,
    pub(super) setup: Setup,
    pub(super) certificates: Option<Certificates>,
    pub(super) history: History,
    /// The machines whose servers are voters, or about to be.
    pub(super) members: RefCell<BTreeSet<u8>>,
    pub(super) next_machine: Cell<u8>,
    /// Whether the clients should finish.
    pub(super) is_stopping: Cell<bool>,
    /// A backup, and its revision.
    pub(super) backup: RefCell<Option<(Vec<u8>, i64)>>,
}

/// Returns a broken promise, with the lines of the trace that show it.
pub(super) fn failure(
    message: String,
    expected: &str,
    witnesses: impl IntoIterator<Item = Stamp>,
) -> Expectation {
    let witnesses =
        witnesses.into_iter().map(|at| Witness { at, note: "see this".to_owned() }).collect();
    unmet("the operators' manual", message, expected, witnesses)
}

/// Converts the result of a shared check.
pub(super) fn violated(violation: Violation) -> Expectation {
    let failure = failure(violation.message, violation.expected, violation.witnesses);
    if violation.loses_data { failure.losing_data() } else { failure }
}

impl Cluster {
    pub(super) fn new(world: World, adversary: Adversary, setup: Setup) -> Rc<Cluster> {
        world.note(format!("{setup:?}"));
        Rc::new(Cluster {
            world,
            adversary,
            setup,
            certificates: setup.has_tls.then(Certificates::new),
            history: History::new("", 1),
            members: RefCell::new((1..=setup.size).collect()),
            next_machine: Cell::new(setup.size + 1),
            is_stopping: Cell::new(false),
            backup: RefCell::default(),
        })
    }

    pub(super) fn settings(&self, id: u8, size: u8) -> Settings {
        let mut settings = Settings {
            snapshot_bytes: self.setup.snapshot_bytes,
            trailing_entries: if self.setup.replays_at_startup { 8 } else { u64::MAX },
            memory_quota: self.setup.ballast.map(|_| QUOTA_BYTES),
            max_entries: 16,
            etcd_progress_interval: super::watches::PROGRESS_INTERVAL,
            audit: self.setup.has_users && self.setup.size > 3,
            ..settings(id, size)
        };
        if let Some(certificates) = &self.certificates {
            certificates.configure(&mut settings);
        }
        settings
    }

    pub(super) fn is_in_service(&self, machine: &Machine) -> bool {
        self.members.borrow().contains(&machine.number)
    }

    pub(super) fn member_machines(&self) -> Vec<Rc<Machine>> {
        self.members.borrow().iter().filter_map(|member| self.world.machine(*member)).collect()
    }

    /// Returns the members' addresses, in random order.
    pub(super) fn addresses(&self) -> Vec<String> {
        let addresses: Vec<String> =
            self.member_machines().iter().map(|machine| machine.address()).collect();
        self.world.dice.sample(&addresses, 9..=9)
    }

    /// Returns the options of a user, who has a certificate or a password.
    pub(super) fn options(&self, user: &str) -> Options {
        let has_password =
            self.setup.has_users && (!self.setup.has_tls || self.world.dice.percent(30));
        Options {
            timeout: Duration::from_secs(3),
            tls: self
                .certificates
                .as_ref()
                .map(|certificates| certificates.client((!has_password).then_some(user))),
            credentials: has_password
                .then(|| Credentials::Password(user.to_owned(), Secret(PASSWORD.to_owned()))),
            cluster: None,
        }
    }

    pub(super) fn root(&self, addresses: &[String]) -> StoreClient {
        StoreClient::new(addresses.to_vec(), self.options(ROOT))
    }

    /// Repeats an attempt until it succeeds. `task` completes the sentence "The operator could not
    /// …".
    pub(super) async fn retry<T, E: ToString>(
        &self,
        task: &str,
        attempt: impl AsyncFn() -> Result<T, E>,
    ) -> Result<T, Expectation> {
        let start = self.world.note(format!("the operator wants to {task}"));
        let last_error = RefCell::new(String::new());
        let attempts = async {
            loop {
                match attempt().await {
                    Ok(result) => return result,
                    Err(error) => last_error.replace(error.to_string()),
                };
                sleep(Duration::from_millis(300)).await;
            }
        };
        let result = timeout(TASK_TIMEOUT, attempts).await.map_err(|_| {
            let message = format!(
                "The operator could not {task} in {} s: {}.",
                TASK_TIMEOUT.as_secs(),
                last_error.borrow()
            );
            failure(message, "It should succeed once the faults have ended.", [start])
        })?;
        self.world.note(format!("done: {task}"));
        Ok(result)
    }

    /// Repeats a request as root until the cluster has executed it.
    pub(super) async fn run_as_root<T>(
        &self,
        task: &str,
        request: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<T, Expectation> {
        self.retry(task, async || self.root(&self.addresses()).ask(&request).await).await
    }

    /// Starts the servers, some of which lose their power while they create the cluster, and adds
    /// the users.
    pub(super) async fn create(&self) -> ScenarioResult {
        for id in 1..=self.setup.size {
            let machine = self.world.add(id, self.settings(id, self.setup.size));
            if self.world.dice.percent(15) {
                machine.fail_at_write(self.world.dice.draw(1..=70));
            }
            machine.start();
        }
        let options = Options {
            tls: self.certificates.as_ref().map(|certificates| certificates.client(Some(ROOT))),
            ..Options::default()
        };
        let client = StoreClient::new(self.addresses(), options);
        self.retry("use the new cluster", async || {
            client.execute(&Command::Do(put("probe", "", 0))).await
        })
        .await?;
        if !self.setup.has_users {
            return Ok(());
        }
        // The lowest cost, because every server verifies each password once after each start.
        let hash =
            bcrypt::hash_with_salt(PASSWORD, 4, [0; 16]).expect("the cost is valid").to_string();
        let add_user = |user: &str| AuthChange::AddUser {
            user: user.to_owned(),
            hash: Some(Secret(hash.as_str().into())),
        };
        let grant = AuthChange::GrantRole { user: ROOT.to_owned(), role: ROOT.to_owned() };
        for request in [add_user(ROOT), add_user(GUEST), grant]
            .map(AuthRequest::Change)
            .into_iter()
            .chain([AuthRequest::Enable])
        {
            let attempt = async || match client
                .ask(async |node| node.auth(context(), request.clone()).await)
                .await
            {
                // An earlier attempt has succeeded.
                Err(error)
                    if ["already", "authentication required"]
                        .iter()
                        .any(|text| error.to_string().contains(text)) =>
                {
                    Ok(())
                }
                result => result.map(drop),
            };
            self.retry("set up the users", attempt).await?;
        }
        Ok(())
    }

    /// Whether one of these servers accepts a write in time. A new attempt starts ten times per
    /// second.
    pub(super) async fn accepts_write_within(&self, addresses: &[String], limit: Duration) -> bool {
        let options = self.options(ROOT);
        let attempts = addresses.iter().map(|address| {
            let client = StoreClient::new(vec![address.clone()], options.clone());
            Box::pin(async move {
                while client.execute(&Command::Do(put("probe", "", 0))).await.is_err() {
                    sleep(Duration::from_millis(100)).await;
                }
            })
        });
        timeout(limit, futures::future::select_all(attempts)).await.is_ok()
    }

    pub(super) async fn status(&self, machine: &Machine) -> Option<NodeStatus> {
        self.root(&[machine.address()])
            .cluster
            .ask(async |node| node.status(context()).await)
            .await
            .ok()
    }

    /// Waits until every member serves writes, and agrees with the operator about the members.
    pub(super) async fn await_all_members(&self) -> ScenarioResult {
        for machine in self.member_machines() {
            let client = self.root(&[machine.address()]);
            let attempt = async || {
                client
                    .execute(&Command::Do(put("probe", "", 0)))
                    .await
                    .map_err(|error| format!("{error} (it is {:?})", machine.phase.borrow()))?;
                let status = client.cluster.ask(async |node| node.status(context()).await).await;
                let members = status.map_err(|error| error.to_string())?.members;
                let voters: BTreeSet<u8> = members
                    .iter()
                    .filter(|member| member.votes)
                    .map(|member| member.server.0)
                    .collect();
                let expected = self
                    .member_machines()
                    .iter()
                    .map(|machine| machine.settings.borrow().me.0)
                    .collect();
                if voters == expected {
                    Ok(())
                } else {
                    Err(format!("its voters are {voters:?} instead of {expected:?}"))
                }
            };
            self.retry(&format!("use {}", machine.node()), attempt).await?;
        }
        Ok(())
    }

    /// Checks all responses so far against the history.
    pub(super) async fn audit(&self) -> ScenarioResult {
        let read = Read::of(Keys::One("probe".into()));
        let attempt = async || self.root(&self.addresses()).find(&read, Consistency::Strong).await;
        let revision = self.retry("read the revision", attempt).await?.revision;
        let client = self.root(&self.addresses());
        while self.history.last() < revision {
            let fetch_events =
                async || client.events(&Keys::all(), Some(self.history.last() + 1), 100).await;
            self.history
                .extend(&self.retry("read the history", fetch_events).await?)
                .map_err(violated)?;
        }
        self.history.check_claims().map_err(violated)
    }
}
