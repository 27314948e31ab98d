//! The server's status and health checks, for `kv status`, `/readyz` and alerts.

use crate::certificates::issuer::Issuer;
use crate::membership::members::Members;
use crate::peers::address_book::Stage;
use crate::peers::connections::{JUST_STARTED_REASON, Peers};
use crate::requests::router::Router;
use crate::storage::cluster_files::format_servers;
use kv_cluster::last_entry::{LastEntry, RECOVERY_ADVICE};
use kv_cluster::protocol::{Check, Disk, Member, NodeStatus};
use kvclient::remote::Handlers;
use raft::core::{Role, Server};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::time::Instant;

/// How long a follower can be missing committed entries before it counts as lagging.
const MAX_LAG_TIME: Duration = Duration::from_secs(10);
/// The interval between checks, and the number of consecutive failures after which a problem is
/// logged.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const FAILURES_BEFORE_LOG: u32 = 5;
/// How long a server may be silent before it counts as missing, in milliseconds.
const MAX_SILENCE_MS: u64 = 2_000;
/// How many days before a certificate expires to start warning.
const CERTIFICATE_WARNING_DAYS: u64 = 14;
const SECONDS_PER_DAY: u64 = 24 * 3600;

fn check(name: &str, problem: Option<String>) -> Check {
    Check { name: name.to_owned(), problem, harmless: false }
}

/// Like [`check`], for a problem that leaves the server ready.
fn warning(name: &str, problem: Option<String>) -> Check {
    Check { harmless: true, ..check(name, problem) }
}

/// Describes the server's condition.
pub(crate) struct Health {
    pub(crate) router: Rc<Router>,
    pub(crate) peers: Rc<Peers>,
    pub(crate) members: Rc<Members>,
    pub(crate) issuer: Rc<Issuer>,
    pub(crate) started_at: Instant,
}

impl Health {
    /// Returns this server's Raft state, its disk usage, and what it knows about each member.
    pub(crate) fn status(&self) -> NodeStatus {
        let engine = &self.router.engine;
        let address_book = &self.peers.admission.address_book;
        let wal = &engine.wal;
        let raft = engine.raft();
        let state = raft.state();
        let progress = raft.heard();
        let space = wal.space();
        engine.capacity.report(engine.data_bytes());
        let is_leader = state.role == Role::Leader;
        let members = raft.members();

        let describe_member = |server: Server| {
            let is_self = server == self.peers.me;
            let matched = if is_self {
                Some(state.last_index)
            } else if is_leader {
                progress.get(&server).map(|progress| progress.matched)
            } else {
                None
            };
            let entry = address_book.entry(server);
            Member {
                server,
                address: entry.as_ref().map(|entry| entry.address.clone()).unwrap_or_default(),
                http: entry.and_then(|entry| entry.http),
                votes: members.is_voter(server),
                heard_ms: if is_self { Some(0) } else { self.router.last_contact_ms(server) },
                matched,
                refused: self.peers.refusals.borrow().get(&server).cloned(),
            }
        };

        let keys = engine.with_data(|machine| machine.count());
        NodeStatus {
            cluster: address_book.cluster.clone(),
            server: self.peers.me,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            incarnation: wal.incarnation(),
            up_ms: self.started_at.elapsed().as_millis() as u64,
            role: state.role,
            term: state.term,
            leader: state.leader_id,
            ready: Handlers::status(engine).ready(),
            last_index: state.last_index,
            commit_index: state.commit_index,
            // Committed entries are executed immediately, and a leader's internal entries need no
            // execution.
            applied_index: state.commit_index,
            snapshot_index: raft.snapshot_index(),
            log_bytes: raft.live_bytes(),
            keys,
            disk: Disk { free_bytes: space.free_bytes, nearly_full: space.low },
            members: members.all().into_iter().map(describe_member).collect(),
            changing: self.members.is_changing(&members),
            removed: self.router.is_removed(),
            founders: address_book.initial_members.clone(),
        }
    }

    /// Runs all health checks. A `harmless` problem is only a warning: the server stays ready.
    pub(crate) fn checks(&self) -> Vec<Check> {
        let engine = &self.router.engine;
        let memory_problem = engine.capacity.memory_problem(engine.data_bytes());
        let mut checks = vec![
            check(Check::SYNC, engine.meter.syncs.problem()),
            check("cluster", self.membership_problem()),
            check("leader", self.leader_problem()),
            check("log", self.lag_problem()),
            check("disk", engine.capacity.disk_problem()),
            // A full memory is only a warning: all servers fill up together, and must stay
            // reachable for deletes.
            warning(Check::MEMORY, memory_problem),
        ];

        if let Some(problem) = engine.capacity.member_problem(engine.data_bytes()) {
            checks.push(warning(Check::QUOTA, Some(problem)));
        }
        if let Some(problem) = engine.capacity.learner_problem(engine.data_bytes()) {
            checks.push(warning("learner", Some(problem)));
        }
        if let Some(certificate_check) = self.check_certificate() {
            checks.push(certificate_check);
        }
        if self.issuer.is_rotating() && self.peers.raft.state().role == Role::Leader {
            let problem = "the CA is being replaced, and the old one is still trusted. Give all \
                           clients new certificates, then run `kv cluster rotate-ca --finish`";
            checks.push(warning("authority", Some(problem.to_owned())));
        }
        checks
    }

    /// Logs every problem that persists. Problems that disappear within a few seconds are ignored.
    pub(crate) async fn log_problems(self: Rc<Self>) {
        let mut failure_counts = BTreeMap::new();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;

            let engine = &self.router.engine;
            engine.capacity.report(engine.data_bytes());

            // Collect the problems, except those with disk and memory, which `report` logs itself.
            let mut problems = BTreeMap::new();
            for Check { name, problem, .. } in self.checks() {
                if let Some(problem) = problem
                    && !matches!(&*name, "disk" | Check::MEMORY)
                {
                    problems.insert(name, problem);
                }
            }

            // Count for how long each has lasted, and log it once.
            failure_counts.retain(|name, _| problems.contains_key(name));
            for (name, problem) in problems {
                let failures = failure_counts.entry(name).or_insert(0);
                *failures += 1;
                if *failures == FAILURES_BEFORE_LOG {
                    tracing::warn!("{problem}");
                }
            }
        }
    }

    /// Logs when a follower stops responding to this leader, and when it responds again.
    pub(crate) async fn log_followers(self: Rc<Self>) {
        let raft = &self.peers.raft;
        let four_heartbeats_ms = 4 * self.issuer.settings.heartbeat.as_millis() as u64;
        let max_silence_ms = MAX_SILENCE_MS.max(four_heartbeats_ms);
        let mut silent = BTreeSet::new();
        let mut leads_since = None;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;

            let leader = raft.state().leader_id;
            let mut followers = raft.members().all();
            followers.remove(&self.peers.me);
            // Only the leader hears from every server.
            if leader != Some(self.peers.me) {
                leads_since = None;
                if leader.is_some() {
                    silent.clear();
                }
                continue;
            }

            // Log each change. A new leader first gives its followers time to respond.
            let leading_ms = leads_since.get_or_insert_with(Instant::now).elapsed().as_millis();
            silent.retain(|follower| followers.contains(follower));
            for follower in followers {
                let is_responding =
                    self.router.last_contact_ms(follower).is_some_and(|ms| ms <= max_silence_ms);
                let was_silent = silent.contains(&follower);
                if is_responding && was_silent {
                    silent.remove(&follower);
                    tracing::info!("follower {follower} is responding again");
                } else if !is_responding && !was_silent && leading_ms >= max_silence_ms.into() {
                    silent.insert(follower);
                    tracing::warn!("follower {follower} has stopped responding. Check its log");
                }
            }
        }
    }

    /// Returns why this server is not a working member of a cluster, if it is not.
    fn membership_problem(&self) -> Option<String> {
        let address_book = &self.peers.admission.address_book;
        match address_book.stage() {
            Stage::New => Some(address_book.wait_reason.borrow().clone()),
            Stage::Joining => Some("this server has not been promoted to voter yet".to_owned()),
            Stage::Checking | Stage::Returning => {
                Some(format!("{JUST_STARTED_REASON}. Its {}", self.last_entry()))
            }
            Stage::Excluded => Some(address_book.exclusion_reason.borrow().clone()),
            Stage::Member if *address_book.removed.borrow() => Some(format!(
                "{0} has been removed from the cluster; keep its data until the others have all \
                 keys and accept writes, or add it again with `kv cluster join {0}`",
                address_book.me()
            )),
            Stage::Member => None,
        }
    }

    /// Returns the end of the log. The status has no field for its term, so the Kubernetes operator
    /// reads it from the problems of a server without a leader.
    fn last_entry(&self) -> LastEntry {
        let state = self.peers.raft.state();
        LastEntry { term: state.last_term, index: state.last_index }
    }

    /// Returns why there is no leader, as far as this server can tell.
    fn leader_problem(&self) -> Option<String> {
        let raft = &self.peers.raft;
        let address_book = &self.peers.admission.address_book;
        // A server that is not a member yet does not need a leader.
        if raft.state().leader_id.is_some() || address_book.stage() != Stage::Member {
            return None;
        }

        // A stalled server refuses heartbeats, which its own check reports.
        if self.router.engine.meter.syncs.is_stalled() {
            return None;
        }

        // A removed server gets no heartbeats, so it cannot tell whether the others have a leader.
        if self.router.is_removed() {
            return Some("this server follows no leader, because it has been removed".to_owned());
        }

        // Followers hear from each other only in elections, so silence means nothing before one.
        let election_time = 3 * self.issuer.settings.election_timeout;
        let max_silence_ms = MAX_SILENCE_MS.max(election_time.as_millis() as u64);
        let caught_up_at = self.router.engine.meter.caught_up_at.get();
        let has_campaigned = caught_up_at.is_none_or(|at| at.elapsed() > election_time);

        // Find the other voters that are silent, or with which connections are refused.
        let members = raft.members();
        let refusals = self.peers.refusals.borrow();
        let is_responsive = |voter: &Server| {
            self.router.last_contact_ms(*voter).is_some_and(|ms| ms <= max_silence_ms)
        };
        let others = members.voters().iter().filter(|voter| **voter != self.peers.me);
        let missing: Vec<Server> = others
            .copied()
            .filter(|peer| refusals.contains_key(peer) || !is_responsive(peer))
            .collect();

        // Explain each refusal, and what to do if too few voters are left.
        let mut message = "there is no leader".to_owned();
        for peer in &missing {
            let Some(refusal) = refusals.get(peer) else { continue };
            message += &format!(
                ". {} and {peer} are refusing each other's connections: {refusal}",
                self.peers.me
            );
        }
        if has_campaigned && missing.len() * 2 >= members.voters().len() {
            message += &format!(
                ". There is no quorum without {}. This server's {} Check the others with `kv \
                 status`, and start any that are down with the data directories they last used. If \
                 those are lost for good, save this server's keys with `kv --consistency stale \
                 export`. To create a new cluster, {RECOVERY_ADVICE}",
                format_servers(&missing),
                self.last_entry()
            );
        }
        Some(message)
    }

    /// Returns a problem if this server is a follower that is missing committed entries.
    fn lag_problem(&self) -> Option<String> {
        let engine = &self.router.engine;
        let state = engine.raft().state();
        if state.leader_id.is_none() || state.role == Role::Leader {
            return None;
        }
        if !Handlers::status(engine).ready() {
            return Some("this server has not caught up since it started".to_owned());
        }
        let lag = engine.meter.caught_up_at.get().unwrap_or(self.started_at).elapsed();
        if lag <= MAX_LAG_TIME {
            return None;
        }
        Some(format!(
            "this server has been lagging behind the commit index for {} s",
            lag.as_secs()
        ))
    }

    /// Warns before a certificate expires, because other servers then refuse new connections.
    fn check_certificate(&self) -> Option<Check> {
        let expiry = self.peers.admission.tls.as_ref()?.expiry();
        let (subject, expires_at) = if expiry.authority < expiry.certificate {
            ("the cluster's CA certificate", expiry.authority)
        } else {
            ("this server's certificate", expiry.certificate)
        };

        let remaining =
            expires_at.duration_since(UNIX_EPOCH + labrpc::system::unix_time()).unwrap_or_default();
        let days = remaining.as_secs() / SECONDS_PER_DAY;
        let problem = if remaining.is_zero() {
            Some(format!("{subject} has expired, so no new connections are possible; replace it"))
        } else if days < CERTIFICATE_WARNING_DAYS {
            Some(format!("{subject} expires in {days} days; replace it before then"))
        } else {
            None
        };
        Some(Check { name: "certificate".to_owned(), problem, harmless: !remaining.is_zero() })
    }
}
