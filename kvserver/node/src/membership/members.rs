//! Adds and removes servers: on request, and when a server stays down and has a replacement.
//!
//! The leader makes every change, and other servers forward requests to it. Raft keeps a change
//! safe, but does not check that the cluster can still work afterwards; this module does. A change
//! runs in a separate task and may outlast its request, so the client retries until it gets the
//! outcome.
//!
//! *Announcements* are the servers that were added through etcd's API before they started. A server
//! that was announced as a learner stays one until it is promoted; every other new server becomes a
//! voter as soon as it has caught up.
//!
//! Invariants
//! - A change starts only if the healthy, reachable servers form a majority both before and after
//!   it.
//! - A server is not added at the address of a member, unless it replaces that member.
//! - A server is neither added nor promoted if its memory quota would stop the cluster's writes.
//! - The other servers know a new server's address before it becomes a member.

use crate::error::invalid;
use crate::membership::announcements::Announcements;
use crate::membership::permits::Permits;
use crate::peers::address_book::{AddressBook, AddressRestriction, Gossip};
use crate::peers::connections::{Peer, Peers, RESPONSE_TIMEOUT};
use crate::peers::control::QueryError;
use crate::peers::peer_rpc::{merge_gossip, own_gossip};
use crate::requests::router::Router;
use crate::settings::{DIFFERENT_SERVICE_HINT, Service, Settings};
use crate::storage::cluster_files::format_servers;
use futures::future::join_all;
use kv_cluster::protocol::{Check, NodeError, NodeStatus};
use kv_cluster::tolerance::{ClusterHealth, server_problem};
use labrpc::{context, system};
use raft::Raft;
use raft::core::{ChangeError, Index, Membership, NotLeader, Role, Server, Term};
use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use tarpc::client::RpcError;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How long a request waits for its membership change to complete. The client can retry later.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay between attempts to reach a new server.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The number of election timeouts without progress after which a new server is given up.
const MAX_STALLED_TIMEOUTS: u32 = 10;
/// How long the outcome of a change is kept for retries.
const OUTCOME_TTL: Duration = Duration::from_secs(5);
/// The maximum number of entries by which a server can lag and still count as up to date, because
/// it can catch up quickly.
pub(crate) const MAX_LAG: u64 = 1_000;
/// The interval at which the leader measures how many server failures the cluster can tolerate.
const TOLERANCE_INTERVAL: Duration = Duration::from_secs(5);
/// The interval between checks for absent members.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The number of consecutive failed checks after which a server counts as absent.
const MAX_FAILED_CHECKS: u32 = 6;

/// A membership change.
#[derive(Clone)]
struct Change {
    /// The new members.
    target: Membership,
    /// The result; `None` while the change is in progress.
    outcome: watch::Receiver<Option<Result<(), ChangeError>>>,
}

impl Change {
    fn is_in_progress(&self) -> bool {
        self.outcome.borrow().is_none()
    }

    /// Whether this change succeeded, but another leader has changed the members again since.
    fn is_superseded(&self, current_members: &Membership) -> bool {
        *self.outcome.borrow() == Some(Ok(())) && *current_members != self.target
    }
}

/// What a server that is about to be added reports about itself.
struct NewServerInfo {
    gossip: Gossip,
    service: Service,
}

/// What one server reports about its health.
struct ServerHealth {
    /// The members that it cannot connect to.
    refused_peers: Vec<Server>,
    /// Why it cannot currently count toward a majority.
    problem: Option<String>,
}

/// The result of asking several servers for their health.
pub(super) struct HealthReport {
    /// The servers that could currently count toward a majority, and their refused connections.
    pub(super) health: ClusterHealth,
    /// Why each of the other servers could not.
    pub(super) problems: BTreeMap<Server, String>,
}

/// Returns for this server what [`Peers::health`] does for the others.
type OwnHealth = Box<dyn Fn() -> Option<(NodeStatus, Vec<Check>)>>;

/// Changes the members and the leader, on behalf of the whole cluster.
pub(crate) struct Members {
    pub(super) settings: Rc<Settings>,
    pub(super) raft: Raft,
    pub(super) router: Rc<Router>,
    pub(super) peers: Rc<Peers>,
    pub(crate) permits: Permits,
    address_book: Rc<AddressBook>,
    /// The last change on this leader, kept so that retried requests can find it.
    last_change: RefCell<Option<Change>>,
    own_health: OnceCell<OwnHealth>,
}

impl Members {
    pub(crate) fn new(settings: Rc<Settings>, router: Rc<Router>, peers: Rc<Peers>) -> Members {
        let raft = peers.raft.clone();
        let address_book = peers.admission.address_book.clone();
        Members {
            settings,
            raft,
            router,
            peers,
            permits: Permits::default(),
            address_book,
            last_change: RefCell::default(),
            own_health: OnceCell::new(),
        }
    }

    /// Connects this server's health checks, which are created later.
    pub(crate) fn set_own_health(
        &self,
        health: impl Fn() -> Option<(NodeStatus, Vec<Check>)> + 'static,
    ) {
        self.own_health.get_or_init(|| Box::new(health));
    }

    /// Adds a server to the cluster, at this address. The address may be omitted for a former
    /// member, and is omitted to promote a server that was announced as a learner.
    pub(crate) async fn add_member(
        self: &Rc<Self>,
        server: Server,
        address: Option<String>,
        replaces: Option<Server>,
    ) -> Result<(), NodeError> {
        if let Some(leader) = self.peers.remote_leader()? {
            return leader
                .forward(async |node| node.join(context(), server, address, replaces).await)
                .await;
        }

        let members = self.raft.members();
        if let Some(removed) = replaces
            && (!self.address_book.is_known(removed) || removed == server)
        {
            return Err(NodeError::Invalid(format!(
                "{server} cannot replace {removed}: the server being replaced must be another \
                 member of this cluster (members: {})",
                format_servers(members.voters())
            )));
        }

        let announcements = self.announcements();
        if let Some(address) = &address
            && let Some(id) = announcements.added_at(address)
            && id != server
        {
            return Err(NodeError::Invalid(format!(
                "`etcdctl member add` has reserved the ID {id} for the address of {server}; start \
                 it with `--id {id}`"
            )));
        }

        // An announced learner stays one if the request has its address, as it does when the server
        // asks to join. An operator omits the address to promote a learner, and may also omit it to
        // add a former member again.
        let stays_learner =
            announcements.is_learner(server) && address.is_some() && !members.is_voter(server);

        // Check the address of a new server, and tell the others about it.
        if !members.all().contains(&server) {
            let known_address = self.address_book.entry(server).map(|entry| entry.address);
            let Some(address) = address.or(known_address) else {
                return Err(invalid(format!("the address of {server} is unknown; specify it")));
            };
            let remaining = members.all().into_iter().filter(|member| Some(*member) != replaces);
            if let Some(old_member) = self.address_book.server_at(&address, remaining).await {
                return Err(NodeError::Invalid(format!(
                    "cannot add {server}: {address} is the address of the member {old_member}. If \
                     that machine was reinstalled, restart {server} with `--cluster-replace \
                     {old_member}`, or run `kv cluster leave {old_member}`"
                )));
            }
            self.introduce_new_server(server, address).await?;
        } else if !members.is_voter(server) && !stays_learner && !self.has_change_in_progress() {
            self.router.check_new_server(server)?;
        }

        // Add the server as a learner if it was announced as one, and otherwise as a voter.
        let retained = self.members_without(&members, replaces);
        let mut voters = retained.voters().clone();
        let mut learners = retained.learners().clone();
        if stays_learner {
            learners.insert(server);
        } else {
            voters.insert(server);
        }
        self.change_members(&members, Membership::of(voters).with_learners(learners)).await?;

        if let Some(replaced) = replaces {
            self.finish_change(replaced).await?;
        }
        if stays_learner { Ok(()) } else { self.finish_change(server).await }
    }

    /// Removes a server from the cluster.
    pub(crate) async fn remove_member(self: &Rc<Self>, server: Server) -> Result<(), NodeError> {
        if let Some(leader) = self.peers.remote_leader()? {
            return leader.forward(async |node| node.leave(context(), server).await).await;
        }

        let members = self.raft.members();
        if !self.address_book.is_known(server) {
            if self.announcements().added.contains_key(&server) {
                return self.forget_announcements(server).await;
            }
            let voters = format_servers(members.voters());
            return Err(NodeError::Invalid(format!(
                "{server} is not a member of this cluster (members: {voters})"
            )));
        }

        if members.voters().iter().all(|voter| *voter == server) {
            return Err(NodeError::Invalid(format!(
                "{server} is the last server and cannot be removed; stop it instead"
            )));
        }

        self.change_members(&members, self.members_without(&members, Some(server))).await?;
        self.finish_change(server).await
    }

    /// Cleans up after a committed change. A failure must not say that the request was not applied,
    /// and a retry completes it.
    async fn finish_change(&self, server: Server) -> Result<(), NodeError> {
        self.forget_announcements(server).await.map_err(|_| NodeError::Unknown)
    }

    /// Returns the voters and the announced learners, except for one server. Other learners belong
    /// to a change that is in progress or has failed.
    fn members_without(&self, members: &Membership, removed: Option<Server>) -> Membership {
        let announcements = self.announcements();
        let is_retained = |server: &Server| Some(*server) != removed;
        let learners =
            members.learners().iter().copied().filter(|learner| announcements.is_learner(*learner));
        Membership::of(members.voters().iter().copied().filter(is_retained))
            .with_learners(learners.filter(is_retained))
    }

    /// Whether a membership change is in progress.
    pub(crate) fn is_changing(&self, members: &Membership) -> bool {
        members.is_joint()
            || members.learners().iter().any(|learner| !self.announcements().is_learner(*learner))
    }

    /// Whether this leader has started a change that has no outcome yet.
    fn has_change_in_progress(&self) -> bool {
        self.last_change.borrow().as_ref().is_some_and(Change::is_in_progress)
    }

    pub(crate) fn announcements(&self) -> Announcements {
        self.router.metadata()
    }

    /// Deletes the announcements about a server that has become a voter or has left. Only the store
    /// has announcements, and a leader that has left can no longer write.
    async fn forget_announcements(&self, server: Server) -> Result<(), NodeError> {
        if self.router.store().is_err() || server == self.settings.me {
            return Ok(());
        }
        let remove_announcements = |announcements: &mut Announcements| {
            announcements.added.remove(&server);
            announcements.moved.remove(&server);
            Ok(())
        };
        self.router.update_metadata(remove_announcements).await
    }

    /// Checks that a new server is reachable and suitable, and sends its address to all the others.
    async fn introduce_new_server(&self, server: Server, address: String) -> Result<(), NodeError> {
        let Ok(new_peer) = self.peers.get(server) else {
            return Err(NodeError::Invalid(format!(
                "invalid server {server}; IDs are numbers from 1 to 255"
            )));
        };

        let address_book = &self.address_book;
        let NewServerInfo { gossip: peer_gossip, service } =
            self.wait_for_new_server(server, new_peer, &address).await?;
        let own_service = address_book.service;
        if service != own_service {
            return Err(NodeError::Invalid(format!(
                "{server} runs the `{service}` service, but this cluster runs `{own_service}`; \
                 {DIFFERENT_SERVICE_HINT}"
            )));
        }
        self.router.check_new_server(server)?;

        address_book.adopt_address(server, address);
        merge_gossip(&self.peers.admission, peer_gossip).await;
        self.peers.gossip_to_all().await;
        Ok(())
    }

    /// Queries a new server until it responds at `address`, or `RESPONSE_TIMEOUT` has passed.
    async fn wait_for_new_server(
        &self,
        server: Server,
        peer: &Peer,
        address: &str,
    ) -> Result<NewServerInfo, NodeError> {
        let restriction = self.address_book.address_restriction(server);
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        let mut reason = "timed out".to_owned();
        loop {
            match timeout_at(deadline, self.query_new_server(peer, address, &restriction)).await {
                Ok(Ok(info)) => return Ok(info),
                Ok(Err(error)) => reason = error.to_string(),
                // Keep the error of an earlier attempt, which is more useful than the timeout.
                Err(_elapsed) => {}
            }

            if Instant::now() >= deadline {
                return Err(NodeError::Invalid(format!(
                    "{server} is not responding at {address} ({reason}); start it with \
                     `--cluster-join` first"
                )));
            }
            sleep(deadline.duration_since(Instant::now()).min(RETRY_DELAY)).await;
        }
    }

    /// Makes one attempt to reach a new server at `address`.
    async fn query_new_server(
        &self,
        peer: &Peer,
        address: &str,
        restriction: &AddressRestriction<'_>,
    ) -> Result<NewServerInfo, QueryError> {
        // Check that the address accepts connections. The calls below do not prove that, because
        // they may use connections that are already open.
        if let Err(error) = system::connect(address).await {
            return Err(QueryError::Rpc(RpcError::Send(error.into())));
        }

        // Exchange gossip and ask for the service. Any new connection must use this address.
        restriction.set(address.to_owned());
        let response =
            peer.internal.gossip(context(), own_gossip(&self.address_book, &self.raft)).await;
        let peer_gossip = response.map_err(QueryError::Rpc)?;
        let service = peer.cluster_info().await?.service;
        Ok(NewServerInfo { gossip: peer_gossip, service })
    }

    /// Sets the members to exactly these servers. `base` is the membership on which the request was
    /// based.
    async fn change_members(
        self: &Rc<Self>,
        base: &Membership,
        target: Membership,
    ) -> Result<(), NodeError> {
        // Wait briefly for a working majority, both before and after the change.
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        while let Err(error) = self.check_majority(target.voters()).await {
            // On a busy machine, the deadline may already have passed.
            if Instant::now() >= deadline {
                return Err(error);
            }
            sleep(Duration::from_millis(50)).await;
        }

        // Start the change, unless this is a retry of the last one.
        let members = self.raft.members();
        let last_change = self.last_change.borrow().clone();
        let mut change = match last_change {
            Some(change) if change.target == target && !change.is_superseded(&members) => change,
            Some(change) if change.is_in_progress() => return Err(NodeError::UnderWay),
            // Another change was made in the meantime, and this one would revert it.
            _ if members != *base => return Err(NodeError::UnderWay),
            _ => {
                let (sender, outcome) = watch::channel(None);
                let change = Change { target: target.clone(), outcome };
                self.last_change.replace(Some(change.clone()));
                self.router.host.spawn(Box::pin(self.clone().run_change(members, target, sender)));
                change
            }
        };

        // Wait for its outcome.
        let outcome = match timeout(CHANGE_TIMEOUT, change.outcome.wait_for(Option::is_some)).await
        {
            Ok(Ok(outcome)) => *outcome,
            _ => None,
        };
        match outcome {
            Some(Ok(())) => Ok(()),
            None | Some(Err(ChangeError::Busy)) => Err(NodeError::UnderWay),
            // The next leader may complete the change.
            Some(Err(ChangeError::NotLeader(_))) => Err(NodeError::Unknown),
            Some(Err(error)) => Err(NodeError::Invalid(error.to_string())),
        }
    }

    /// Asks Raft to change the members from `old` to `target`, and keeps the outcome for retries.
    async fn run_change(
        self: Rc<Self>,
        old: Membership,
        target: Membership,
        outcome: watch::Sender<Option<Result<(), ChangeError>>>,
    ) {
        let voters = target.voters();
        let result = match voters.difference(old.voters()).next() {
            Some(server) => self.add_voter(*server, &old, &target).await,
            None => self.raft.change(target.clone()).await,
        };
        match &result {
            Ok(()) => {
                tracing::info!("cluster members are now {}", format_servers(voters));
                if !old.voters().is_subset(voters) && self.settings.authority_key.is_some() {
                    tracing::warn!(
                        "a removed server may still have the CA's key. Unless its disk has been \
                         erased, run `kv cluster rotate-ca`"
                    );
                }
            }
            Err(error) => {
                tracing::warn!(
                    "cannot change the membership to {}: {error}",
                    format_servers(voters)
                )
            }
        }

        outcome.send_replace(Some(result));
        // This is how removed servers learn of their removal. Any that are down find out when they
        // come back.
        self.peers.gossip_to_all().await;

        sleep(OUTCOME_TTL).await;
        // Forget this change, unless a later one has replaced it.
        let outcome = outcome.subscribe();
        self.last_change.borrow_mut().take_if(|change| change.outcome.same_channel(&outcome));
    }

    /// Makes a change in which `server` becomes a voter. Raft could do that in one call, but would
    /// promote the server even if the data has outgrown its quota by the time it has caught up.
    async fn add_voter(
        &self,
        server: Server,
        old: &Membership,
        target: &Membership,
    ) -> Result<(), ChangeError> {
        let term = self.raft.state().term;
        let learners = old.learners().iter().copied().chain([server]);
        self.raft.change(old.clone().with_learners(learners)).await?;

        let result = match self.wait_for_catch_up(server, term).await {
            // The request is then repeated, and refused with the reason.
            Ok(()) if self.router.check_new_server(server).is_err() => Err(ChangeError::Busy),
            Ok(()) => self.raft.change(target.clone()).await,
            Err(error) => Err(error),
        };
        if matches!(result, Err(ChangeError::Busy | ChangeError::Behind { .. })) {
            self.raft.change(old.clone()).await?;
        }
        result
    }

    /// Waits until a learner has the entries that exist now. Fails once `term` is over, because
    /// another leader may have changed the members.
    async fn wait_for_catch_up(&self, server: Server, term: Term) -> Result<(), ChangeError> {
        let goal = self.raft.state().last_index;
        let mut progress_at = Instant::now();
        while self.raft.get_state() == (term, true) {
            let matched = self.matched(server);
            if matched >= goal {
                return Ok(());
            }
            let round = self.settings.election_timeout + self.router.engine.meter.syncs.allowance();
            if progress_at.elapsed() > MAX_STALLED_TIMEOUTS * round {
                return Err(ChangeError::Behind { server });
            }
            sleep(self.settings.heartbeat).await;
            if self.matched(server) > matched {
                progress_at = Instant::now();
            }
        }
        Err(ChangeError::NotLeader(NotLeader { leader: None }))
    }

    /// Measures how many server failures the cluster can tolerate, while this server is the leader.
    pub(crate) async fn watch_tolerance(self: Rc<Self>) {
        let gauge = &self.router.engine.meter.metrics.failure_tolerance;
        loop {
            let members = self.raft.members();
            let tolerance = if self.raft.state().role == Role::Leader {
                let HealthReport { health, .. } =
                    self.check_health(members.voters().iter().copied().collect()).await;
                health.tolerance(members.voters().len()).unwrap_or(0)
            } else {
                0
            };
            gauge.set(tolerance as i64);
            sleep(TOLERANCE_INTERVAL).await;
        }
    }

    /// Checks that the new voters would have a working majority, and that the current ones can make
    /// the change.
    async fn check_majority(&self, new_voters: &BTreeSet<Server>) -> Result<(), NodeError> {
        let members = self.raft.members();
        let servers = members.all().union(new_voters).copied().collect::<Vec<_>>();
        let HealthReport { health, problems } = self.check_health(servers).await;

        for (verb, voters) in [("are", members.voters()), ("would be", new_voters)] {
            if !Membership::of(voters.iter().copied()).is_quorum(&health.up) {
                let reasons: Vec<_> =
                    voters.iter().filter_map(|voter| problems.get(voter).cloned()).collect();
                return Err(NodeError::Invalid(format!(
                    "the members {verb} {}, but no majority of them is working: {}. Bring \
                     the missing servers back first, or replace them",
                    format_servers(voters),
                    reasons.join("; ")
                )));
            }
        }
        Ok(())
    }

    /// Asks all these servers for their health at once.
    pub(super) async fn check_health(&self, servers: Vec<Server>) -> HealthReport {
        let mut health = ClusterHealth::default();
        let mut problems = BTreeMap::new();
        let reports = join_all(servers.iter().map(|server| self.query_health(*server))).await;
        for (server, report) in servers.into_iter().zip(reports) {
            if let Some(problem) = report.problem {
                problems.insert(server, problem);
            } else {
                health.up.insert(server);
            }
            let refused_peers = report.refused_peers.into_iter();
            health.conflicts.extend(refused_peers.map(|peer| (server.min(peer), server.max(peer))));
        }
        HealthReport { health, problems }
    }

    async fn query_health(&self, server: Server) -> ServerHealth {
        let response = if server == self.settings.me {
            self.own_health.get().and_then(|health| health())
        } else {
            self.peers.health(server).await
        };
        let Some((status, checks)) = response else {
            let problem = Some(format!("{server} is not responding"));
            return ServerHealth { refused_peers: Vec::new(), problem };
        };

        let refused = status.members.iter().filter(|member| member.refused.is_some());
        ServerHealth {
            refused_peers: refused.map(|member| member.server).collect(),
            problem: self.health_problem(&status, checks),
        }
    }

    /// Returns why a responding server cannot count toward this leader's majority.
    pub(super) fn health_problem(
        &self,
        status: &NodeStatus,
        mut checks: Vec<Check>,
    ) -> Option<String> {
        let server = status.server;
        let me = self.settings.me;
        if !self.raft.members().is_voter(server) {
            // Only a new server's disk matters: Raft itself waits until it is up to date.
            checks.retain(|check| check.name == Check::SYNC);
            return server_problem(status, &checks);
        }

        if let Some(problem) = server_problem(status, &checks) {
            return Some(problem);
        }
        if server == me {
            return None;
        }
        match self.lag_of(server) {
            lag if lag > MAX_LAG => Some(format!("{server} is {lag} entries behind")),
            _ if status.leader != Some(me) => Some(format!("{server} is not following {me}")),
            _ => None,
        }
    }

    fn matched(&self, server: Server) -> Index {
        self.raft.heard().get(&server).map_or(0, |progress| progress.matched)
    }

    /// Returns how many of this leader's entries a server has not acknowledged.
    pub(super) fn lag_of(&self, server: Server) -> u64 {
        self.raft.state().last_index.saturating_sub(self.matched(server))
    }

    /// Whether a server was heard from recently.
    fn is_responsive(&self, server: Server) -> bool {
        let max_silence = 4 * self.settings.election_timeout;
        server == self.settings.me
            || self
                .router
                .last_contact_ms(server)
                .is_some_and(|ms| u128::from(ms) < max_silence.as_millis())
    }

    /// Removes absent servers that have a replacement. The cluster never shrinks below `size`.
    pub(crate) async fn replace_absent_members(self: Rc<Self>, size: usize) {
        let mut term: Term = 0;
        // The number of consecutive checks that each absent voter has failed.
        let mut failures: BTreeMap<Server, u32> = BTreeMap::new();

        loop {
            sleep(CHECK_INTERVAL).await;
            let raft = &self.raft;
            let state = raft.state();
            let members = raft.members();

            // A new leader restarts the count, because it was not receiving replies from the other
            // servers before.
            if state.role != Role::Leader || state.term != term {
                term = state.term;
                failures.clear();
                continue;
            }

            // Forget removed servers, whose counts would otherwise hide those of absent voters.
            failures.retain(|server, _| members.is_voter(*server));
            for voter in members.voters() {
                if self.is_responsive(*voter) {
                    failures.remove(voter);
                } else {
                    *failures.entry(*voter).or_default() += 1;
                }
            }

            // Remove the server that has been absent the longest, if there is one too many.
            if let Some((&server, &count)) = failures.iter().max_by_key(|(_, count)| **count)
                && count >= MAX_FAILED_CHECKS
                && members.voters().len() > size
                && !members.is_joint()
            {
                tracing::warn!(
                    "removing {server}, which has been absent for a minute and has a replacement"
                );
                // If this fails, the next check tries again.
                let _ = self.remove_member(server).await;
            }
        }
    }
}
