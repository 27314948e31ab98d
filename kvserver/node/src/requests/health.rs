//! Server health checks, for `kv status`, `/readyz` and alerts.

use crate::membership::address_book::Stage;
use crate::network::peers::JUST_STARTED;
use crate::requests::node_service::{Components, NodeService};
use crate::storage::cluster_files::format_servers;
use bytesize::ByteSize;
use kv_cluster::protocol::Check;
use kvclient::remote::Handlers;
use raft::core::{Role, Server};
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

/// How long a follower can be missing committed entries before it counts as lagging.
const MAX_LAG_TIME: Duration = Duration::from_secs(10);
/// The interval between checks, and the number of consecutive failures after which a problem is logged.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const FAILURES_BEFORE_LOG: u32 = 5;
/// How long a server may be silent before it counts as missing, in milliseconds.
const MAX_SILENCE_MS: u64 = 2_000;
/// How many days before a certificate expires to start warning.
const CERTIFICATE_WARNING_DAYS: u64 = 14;
/// A day in seconds.
const SECONDS_PER_DAY: u64 = 24 * 3600;

impl NodeService {
    pub(crate) fn list_checks(&self) -> Vec<Check> {
        let check =
            |name: &str, problem: Option<String>| Check { name: name.to_owned(), problem, harmless: false };
        let mut checks = vec![
            check("cluster", self.membership_problem()),
            check("leader", self.leader_problem()),
            check("log", self.lag_problem()),
            check("disk", self.disk_problem()),
        ];
        checks.extend(self.check_certificate());
        if self.is_rotating() && self.0.server.raft().state().role == Role::Leader {
            let problem = "the CA is being replaced, and the old one is still trusted. Give all clients new \
                certificates, then run `kv cluster rotate-ca --finish`";
            checks.push(Check { harmless: true, ..check("authority", Some(problem.to_owned())) });
        }
        checks
    }

    /// Logs every problem that persists. Problems that disappear within a few seconds are ignored.
    pub(crate) async fn log_problems(self) {
        let mut since = BTreeMap::new();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let checks =
                self.list_checks().into_iter().filter_map(|check| Some((check.name, check.problem?)));
            let now: BTreeMap<String, String> = checks.collect();
            since.retain(|name, _| now.contains_key(name));
            for (name, problem) in now {
                let failures = since.entry(name).or_insert(0);
                *failures += 1;
                if *failures == FAILURES_BEFORE_LOG {
                    tracing::warn!("{problem}");
                }
            }
        }
    }

    fn membership_problem(&self) -> Option<String> {
        let book = &self.0.book;
        match book.stage() {
            Stage::New => Some(book.wait_reason.borrow().clone()),
            Stage::Joining => Some("this server has not been promoted to voter yet".to_owned()),
            Stage::Checking | Stage::Returning => Some(JUST_STARTED.to_owned()),
            Stage::Excluded => Some(book.excluded.borrow().clone()),
            Stage::Member if *book.removed.borrow() => Some(format!(
                "{0} has been removed from the cluster; stop it and delete its data, or add it again with \
                 `kv cluster join {0}`",
                book.me()
            )),
            Stage::Member => None,
        }
    }

    /// Returns why there is no leader, as far as this server can tell.
    fn leader_problem(&self) -> Option<String> {
        let Components { settings, server, refusals, book, .. } = &*self.0;
        let raft = server.raft();
        // A server that is not a member yet does not need a leader.
        if raft.state().leader_id.is_some() || book.stage() != Stage::Member {
            return None;
        }
        let (members, refusals) = (raft.members(), refusals.borrow());
        let lately = |voter: &Server| self.last_contact_ms(*voter).is_some_and(|ms| ms <= MAX_SILENCE_MS);
        let others = members.voters().iter().filter(|voter| **voter != settings.me);
        let missed: Vec<Server> =
            others.copied().filter(|other| refusals.contains_key(other) || !lately(other)).collect();
        let mut why = "there is no leader".to_owned();
        for (other, refusal) in missed.iter().filter_map(|other| Some((other, refusals.get(other)?))) {
            why += &format!(". {} and {other} are refusing each other's connections: {refusal}", settings.me);
        }
        if missed.len() * 2 >= members.voters().len() {
            why += &format!(
                ". There is no quorum without {}. Start the missing servers with the data directories they last \
                 used. If those are lost for good, use `kvserver recover` to create a new cluster from this \
                 server's data, or `kv --consistency stale export` to export its keys",
                format_servers(&missed)
            );
        }
        Some(why)
    }

    fn lag_problem(&self) -> Option<String> {
        let Components { server, started, host, .. } = &*self.0;
        let state = server.raft().state();
        if state.leader_id.is_none() || state.role == Role::Leader {
            return None;
        }
        if !Handlers::status(server).ready() {
            return Some("this server has not caught up since it started".to_owned());
        }
        let since = server.meter.caught_up_at.get().map_or(host.now() - *started, |at| at.elapsed());
        (since > MAX_LAG_TIME).then(|| {
            format!("this server has been lagging behind the commit index for {} s", since.as_secs())
        })
    }

    fn disk_problem(&self) -> Option<String> {
        let Components { wal, settings, .. } = &*self.0;
        wal.space().low.then(|| {
            format!(
                "the disk is nearly full: {} will accept writes again once another {} is free. Delete keys \
                 and run `kv compact`, or free disk space",
                settings.me,
                ByteSize(wal.missing_bytes()).display().iec()
            )
        })
    }

    /// Warns before a certificate expires, because other servers then refuse new connections.
    fn check_certificate(&self) -> Option<Check> {
        let ends = self.0.tls.as_ref()?.expiry();
        let (what, end) = if ends.authority < ends.certificate {
            ("the cluster's CA certificate", ends.authority)
        } else {
            ("this server's certificate", ends.certificate)
        };
        let left = end.duration_since(SystemTime::now()).unwrap_or_default();
        let problem = if left.is_zero() {
            Some(format!("{what} has expired, so no new connections are possible; replace it"))
        } else {
            let days = left.as_secs() / SECONDS_PER_DAY;
            (days < CERTIFICATE_WARNING_DAYS)
                .then(|| format!("{what} expires in {days} days; replace it before then"))
        };
        Some(Check { name: "certificate".to_owned(), problem, harmless: !left.is_zero() })
    }
}
