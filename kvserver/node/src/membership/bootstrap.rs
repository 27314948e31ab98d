//! Cluster bootstrap: the servers verify that none of them has existing data or history.
//!
//! A server with an empty data directory cannot tell whether it is new or has lost its disk. Only
//! the other servers can tell, and all of them must respond, because a missing server may hold all
//! the data. The first server in the list therefore creates the cluster once all the others have
//! reported that they are new, and records each server's disk ID. The others adopt that record, and
//! from then on a server that presents a different disk ID is rejected.
//!
//! A cluster can also be created from a backup that an operator has placed in the data directory of
//! one or more servers. One of them restores the backup as a cluster of one, and the others join
//! it. Servers tell each other about their backups through their [`Lineage`].
//!
//! Invariants
//! - Until its cluster has been created, a server has no Raft connections: it neither votes nor
//!   receives votes.
//! - The new cluster is persisted before any other server learns of it.
//!
//! Decision: the server with the lowest ID decides for everyone. Rejected: letting each server
//! decide once it has heard from all the others; if a disk were replaced at that moment, some
//! servers would accept it and others would not.

use crate::lineage::Lineage;
use crate::peers::address_book::{AddressBook, NextStart, Stage};
use crate::peers::admission::Admission;
use crate::peers::connections::{Peers, RESPONSE_TIMEOUT};
use crate::peers::control::{ClusterInfo, ClusterView, QueryError};
use crate::settings::{Service, Settings};
use crate::storage::cluster_files::format_servers;
use futures::future::join_all;
use kv_cluster::last_entry::RECOVERY_ADVICE;
use kv_cluster::protocol::NodeError;
use raft::core::Server;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::timeout;

/// The interval between the first `FAST_ROUNDS` rounds of requests.
const FAST_INTERVAL: Duration = Duration::from_millis(50);
/// The interval between later rounds.
const SLOW_INTERVAL: Duration = Duration::from_millis(500);
const FAST_ROUNDS: u32 = 40;
/// The number of rounds after which the reason for waiting is logged.
const ROUNDS_BEFORE_LOG: u32 = 10;

/// The response from each of the other listed servers, or the reason it did not respond.
type Responses = BTreeMap<Server, Result<ClusterView, QueryError>>;
/// The service run by each server that responded.
type Services = BTreeMap<Server, Service>;

/// The next step, based on the responses.
#[derive(Debug, PartialEq, Eq)]
enum NextStep {
    /// Create the cluster, recording the disk IDs of all servers that responded.
    Create,
    /// The cluster has been created, and this server is a member.
    Follow,
    /// Create the cluster from the backup in this server's data directory.
    Restore,
    /// Join the cluster that the given server has created from the backup.
    Join(Server),
    /// The cluster cannot be created yet, for this reason.
    Wait(String),
}

/// A server whose cluster has not been created yet.
struct NewServer<'a> {
    me: Server,
    /// The ID of this server's disk.
    disk: u64,
    /// The configured initial members.
    initial_members: &'a [Server],
    /// The servers that an operator has excluded from the bootstrap.
    excluded_servers: &'a BTreeSet<Server>,
    /// The configured cluster name.
    cluster: &'a str,
    /// The digest of the backup that this server has to restore.
    backup: Option<String>,
}

/// Another server runs a different service.
struct ServiceMismatch {
    reason: String,
    /// The service to adopt, if this server should switch.
    switch_to: Option<Service>,
}

/// Returns the servers that responded, each with its view of the cluster.
fn responders(responses: &Responses) -> impl Iterator<Item = (Server, &ClusterView)> {
    responses.iter().filter_map(|(server, response)| Some((*server, response.as_ref().ok()?)))
}

/// Returns the servers that responded and already belong to a cluster.
fn cluster_members(responses: &Responses) -> impl Iterator<Item = (Server, &ClusterView)> {
    responders(responses).filter(|(_, view)| view.created)
}

impl NewServer<'_> {
    /// Decides the next step. The rules are tried in order, and the first that applies counts.
    fn decide(&self, responses: &Responses) -> NextStep {
        if let Some(reason) = self.find_lost_disk(responses) {
            return NextStep::Wait(reason);
        }
        if let Some(reason) = self.find_different_data(responses) {
            return NextStep::Wait(reason);
        }

        // Join a cluster that another server has created from a backup.
        for (server, view) in cluster_members(responses) {
            if self.backup_of(view).is_some() && !view.initial_members.contains(&self.me) {
                return NextStep::Join(server);
            }
        }

        if let Some(reason) = self.find_different_members(responses) {
            return NextStep::Wait(reason);
        }

        // Follow a cluster that has this disk on record. If none of its servers has, then either
        // none has seen this server, or they run an earlier version that does not record disk IDs.
        if cluster_members(responses).any(|(_, view)| self.recorded_disk(view) == Some(self.disk)) {
            return NextStep::Follow;
        }

        // Everything else requires a response from all servers that are not excluded.
        if let Some(reason) = self.find_missing_servers(responses) {
            return NextStep::Wait(reason);
        }
        self.choose_creator(responses)
    }

    /// Returns a reason to wait if an existing cluster knows this server with another disk.
    fn find_lost_disk(&self, responses: &Responses) -> Option<String> {
        let me = self.me;
        let (server, _) = cluster_members(responses)
            .find(|(_, view)| self.recorded_disk(view).is_some_and(|disk| disk != self.disk))?;
        Some(format!(
            "{server} has a different disk ID on record for {me}, so {me} has lost its data, \
             possibly including acknowledged writes. Replace it: start a server with a new ID, an \
             empty data directory, `--cluster-join` and `--cluster-replace {me}`. If most servers \
             have lost their data, {RECOVERY_ADVICE}"
        ))
    }

    /// Returns a reason to wait if this server has a backup, but another server has a different
    /// backup, or a cluster that was not created from this one.
    fn find_different_data(&self, responses: &Responses) -> Option<String> {
        let me = self.me;
        let own_backup = self.backup.as_ref()?;
        let (server, _) = responders(responses).find(|(_, view)| match self.backup_of(view) {
            Some(backup) => backup != *own_backup,
            None => view.created,
        })?;
        Some(format!(
            "{me} was restored from a backup, but {server} has different data. Either restore the \
             same backup on all servers, each with the same options and an empty data directory, \
             or move the data directory of {me} away to join {server}"
        ))
    }

    /// Returns a reason to wait if another server belongs to a cluster that was created without
    /// this server, or lists different initial members.
    fn find_different_members(&self, responses: &Responses) -> Option<String> {
        for (server, view) in cluster_members(responses) {
            if !view.initial_members.contains(&self.me) {
                return Some(format!(
                    "{server} already belongs to a cluster, whose initial members are {}. To join \
                     it, start this server with `--cluster-join` and the address of {server}",
                    format_servers(&view.initial_members)
                ));
            }
        }

        for (server, view) in responders(responses) {
            if view.initial_members != self.initial_members {
                return Some(format!(
                    "{server} has a different list of initial members ({}); give all servers the \
                     same list",
                    format_servers(&view.initial_members)
                ));
            }
        }
        None
    }

    /// Returns a reason to wait if a server has neither responded nor been excluded.
    fn find_missing_servers(&self, responses: &Responses) -> Option<String> {
        let mut missing = Vec::new();
        for (server, response) in responses {
            if let Err(error) = response
                && !self.excluded_servers.contains(server)
            {
                missing.push(format!("{server}: {error}"));
            }
        }
        if missing.is_empty() {
            return None;
        }
        Some(format!(
            "a new cluster is only created once all of its servers have responded, because a \
             missing server may hold data. Missing: {}",
            missing.join("; ")
        ))
    }

    /// Decides which server creates the cluster, once all have responded and none has objected.
    fn choose_creator(&self, responses: &Responses) -> NextStep {
        // A server on which an operator has excluded others does not wait for the first server.
        let has_exclusions = !self.excluded_servers.is_empty();

        // If any server has a backup, the first of them restores it.
        let has_backup = self.backup.is_some();
        let mut with_backup: BTreeSet<Server> = responders(responses)
            .filter(|(_, view)| self.backup_of(view).is_some())
            .map(|(server, _)| server)
            .collect();
        if has_backup {
            with_backup.insert(self.me);
        }
        if let Some(first) = with_backup.first() {
            if *first == self.me || (has_backup && has_exclusions) {
                return NextStep::Restore;
            }
            return NextStep::Wait(format!(
                "all servers have responded; waiting for {first} to restore the backup"
            ));
        }

        // Otherwise the first server creates the cluster, unless it exists already.
        let is_first = responders(responses).all(|(server, _)| server >= self.me);
        if cluster_members(responses).next().is_some() {
            NextStep::Follow
        } else if is_first || has_exclusions {
            NextStep::Create
        } else {
            NextStep::Wait(
                "all servers have responded; waiting for the first listed server to create the \
                 cluster"
                    .to_owned(),
            )
        }
    }

    /// Returns the disk ID that another server has on record for this one.
    fn recorded_disk(&self, view: &ClusterView) -> Option<u64> {
        view.disks.get(&self.me).map(|known| known.disk)
    }

    /// Returns the digest of the backup that another server has, or that its cluster comes from.
    fn backup_of(&self, view: &ClusterView) -> Option<String> {
        Lineage::parse(&view.cluster, self.cluster)?.backup()
    }
}

/// Creates the cluster together with the other servers, or finds out that it already exists.
pub(crate) struct Bootstrap {
    pub(crate) settings: Rc<Settings>,
    pub(crate) peers: Rc<Peers>,
}

impl Bootstrap {
    /// Completes when this server is a member of a cluster.
    pub(crate) async fn run(self) {
        let Admission { address_book, disks, .. } = &*self.peers.admission;
        let me = address_book.me();
        let mut rounds = 0;
        let mut logged_reason = String::new();

        while address_book.stage() == Stage::New {
            // Ask the other servers, and restart with their service if it takes priority.
            let (responses, services) = self.query_peers().await;
            let mismatch = self.service_mismatch(&responses, &services);
            if let Some(ServiceMismatch { switch_to: Some(service), .. }) = mismatch {
                return address_book.restart_as(NextStart::Service(service));
            }

            // Decide on the next step. Any step must wait while the services differ.
            let excluded = address_book.excluded_servers.borrow().clone();
            let new_server = NewServer {
                me,
                disk: disks.identity.disk,
                initial_members: &address_book.initial_members,
                excluded_servers: &excluded,
                cluster: &self.settings.cluster,
                backup: address_book.lineage.backup(),
            };
            let mut step = new_server.decide(&responses);
            if let Some(mismatch) = mismatch
                && !matches!(step, NextStep::Wait(_))
            {
                step = NextStep::Wait(mismatch.reason);
            }

            match step {
                NextStep::Wait(reason) => {
                    // Give servers that were started together a moment to come up.
                    if rounds > ROUNDS_BEFORE_LOG && logged_reason != reason {
                        tracing::info!("waiting: {reason}");
                        logged_reason = reason.clone();
                    }
                    address_book.wait_reason.replace(reason);
                }
                NextStep::Restore => return address_book.restart_as(NextStart::Restore),
                NextStep::Join(server) => {
                    return address_book
                        .restart_as(NextStart::Join(address_book.addresses_of(server)));
                }
                // Record the other servers' disks, and then the cluster.
                NextStep::Create | NextStep::Follow => {
                    // Once the cluster exists, only its members know the right disks: a server
                    // that looks new may have been wiped.
                    let known_disks = responders(&responses)
                        .filter(|(_, view)| view.created || step == NextStep::Create)
                        .flat_map(|(_, view)| view.disks.clone());
                    let record = || {
                        disks.import_identities(me, known_disks)?;
                        if step == NextStep::Create {
                            self.peers.admission.create_cluster_id()?;
                        }
                        address_book.record_creation()
                    };
                    match record() {
                        Ok(()) if step == NextStep::Create => tracing::info!("created the cluster"),
                        Ok(()) => tracing::info!("joined the new cluster"),
                        Err(reason) => {
                            tracing::error!("cannot record that the cluster was created: {reason}")
                        }
                    }
                }
            }

            rounds += 1;
            let delay = if rounds > FAST_ROUNDS { SLOW_INTERVAL } else { FAST_INTERVAL };
            // Woken early when an operator excludes missing servers, or when a cluster member
            // connects.
            let _ = timeout(delay, address_book.recheck.notified()).await;
        }
    }

    /// Checks whether another server runs a different service.
    fn service_mismatch(
        &self,
        responses: &Responses,
        services: &Services,
    ) -> Option<ServiceMismatch> {
        let own_service = self.peers.admission.address_book.service;
        let is_created = |server: &Server| matches!(&responses[server], Ok(view) if view.created);
        if services.iter().any(|(server, service)| *service == own_service && is_created(server)) {
            // An existing cluster runs this server's service, so servers with a different one
            // cannot join it.
            return None;
        }

        // An existing cluster's service takes priority. Failing that, the lab service wins, because
        // the server running it either selected it explicitly or supports nothing else.
        let (server, other) = services
            .iter()
            .filter(|(_, service)| **service != own_service)
            .max_by_key(|(server, service)| (is_created(server), **service == Service::Lab))?;
        let should_switch =
            self.settings.service.is_none() && (is_created(server) || *other == Service::Lab);

        let reason = format!(
            "{server} runs the service `{other}`, but this server runs `{own_service}`; use the \
             same version and the same `--service` on all servers"
        );
        Some(ServiceMismatch { reason, switch_to: if should_switch { Some(*other) } else { None } })
    }

    /// Queries all other servers in the list.
    async fn query_peers(&self) -> (Responses, Services) {
        let others = self.peers.admission.address_book.initial_members.iter();
        let requests = others
            .filter_map(|server| Some((*server, self.peers.get(*server).ok()?)))
            .map(async |(server, peer)| {
                let response = timeout(RESPONSE_TIMEOUT, peer.cluster_info()).await;
                (server, response.unwrap_or(Err(QueryError::TimedOut)))
            });

        let mut responses = Responses::new();
        let mut services = Services::new();
        for (server, response) in join_all(requests).await {
            if let Ok(ClusterInfo { service, .. }) = &response {
                services.insert(server, *service);
            }
            responses.insert(server, response.map(|info| info.view));
        }
        (responses, services)
    }
}

/// Creates the cluster without these servers, as requested by an operator.
pub(crate) async fn create_without(
    address_book: &AddressBook,
    excluded: BTreeSet<Server>,
) -> Result<(), NodeError> {
    if address_book.stage() != Stage::New {
        // Restoring a backup restarts the server, so the client repeats this request. The repeated
        // request succeeds if the cluster comes from a backup and omits the excluded servers.
        let is_from_backup = matches!(address_book.lineage, Lineage::Restored { .. });
        let omits_excluded =
            address_book.initial_members.iter().all(|member| !excluded.contains(member));
        if is_from_backup && omits_excluded {
            return Ok(());
        }
        return Err(NodeError::Invalid(format!(
            "{} already belongs to a cluster; nothing was changed",
            address_book.me()
        )));
    }

    // The remaining servers must include this one, and form a majority.
    let remaining =
        address_book.initial_members.iter().filter(|server| !excluded.contains(server)).count();
    if excluded.contains(&address_book.me()) || remaining * 2 <= address_book.initial_members.len()
    {
        return Err(NodeError::Invalid(format!(
            "bootstrapping a cluster of {} servers requires at least {} of them; if fewer remain, \
             start them with a shorter list in `cluster.nodes`",
            address_book.initial_members.len(),
            address_book.initial_members.len() / 2 + 1
        )));
    }

    // Let the bootstrap task decide again with these exclusions, and wait for the result.
    address_book.excluded_servers.replace(excluded);
    address_book.recheck.notify_one();
    let mut stage = address_book.watch();
    let creation = stage.wait_for(|stage| *stage != Stage::New);
    let created = timeout(3 * RESPONSE_TIMEOUT, creation).await;
    address_book.excluded_servers.borrow_mut().clear();
    created.map(drop).map_err(|_| NodeError::Invalid(address_book.wait_reason.borrow().clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::disk_history::DiskIdentity;

    const MEMBERS: [Server; 3] = [Server(1), Server(2), Server(3)];

    fn view(
        created: bool,
        initial_members: &[Server],
        disks: &[(u8, u64)],
    ) -> Result<ClusterView, QueryError> {
        let to_identity = |(server, disk): &(u8, u64)| {
            (Server(*server), DiskIdentity { disk: *disk, start: 1, nonce: 0 })
        };
        Ok(ClusterView {
            created,
            initial_members: initial_members.to_vec(),
            addresses: BTreeMap::new(),
            disks: disks.iter().map(to_identity).collect(),
            cluster: "kv".to_owned(),
        })
    }

    /// Returns the next step for server `me`, whose disk ID is 7, given these responses.
    fn decide(
        me: u8,
        excluded: &[u8],
        responses: [Result<ClusterView, QueryError>; 2],
    ) -> NextStep {
        decide_restored(me, excluded, None, responses)
    }

    fn decide_restored(
        me: u8,
        excluded: &[u8],
        restored: Option<&str>,
        responses: [Result<ClusterView, QueryError>; 2],
    ) -> NextStep {
        let excluded = excluded.iter().copied().map(Server).collect();
        let others = MEMBERS.into_iter().filter(|server| server.0 != me);
        let new_server = NewServer {
            me: Server(me),
            disk: 7,
            initial_members: &MEMBERS,
            excluded_servers: &excluded,
            cluster: "kv",
            backup: restored.and_then(|name| Lineage::parse(name, "kv")?.backup()),
        };
        new_server.decide(&others.zip(responses).collect())
    }

    fn new_view() -> Result<ClusterView, QueryError> {
        view(false, &MEMBERS, &[])
    }

    fn timed_out() -> Result<ClusterView, QueryError> {
        Err(QueryError::TimedOut)
    }

    fn assert_waits_for(step: NextStep, expected: &str) {
        assert!(matches!(&step, NextStep::Wait(reason) if reason.contains(expected)), "{step:?}");
    }

    #[test]
    fn the_first_server_creates_the_cluster_once_all_have_answered() {
        assert_eq!(decide(1, &[], [new_view(), new_view()]), NextStep::Create);
        assert_waits_for(decide(2, &[], [new_view(), new_view()]), "the first listed server");
        assert_waits_for(
            decide(1, &[], [new_view(), timed_out()]),
            "Missing: s3: request timed out",
        );
        assert_waits_for(
            decide(1, &[], [new_view(), view(false, &MEMBERS[..2], &[])]),
            "s3 has a different list",
        );
    }

    #[test]
    fn missing_servers_must_be_excluded_by_name() {
        assert_eq!(decide(2, &[1], [timed_out(), new_view()]), NextStep::Create);
        assert_waits_for(decide(2, &[3], [timed_out(), new_view()]), "Missing: s1");
        // A server that responds and has data is taken into account even if it was excluded.
        assert_waits_for(
            decide(2, &[1], [view(true, &MEMBERS, &[(2, 6)]), new_view()]),
            "lost its data",
        );
    }

    #[test]
    fn an_existing_cluster_accepts_only_its_initial_disks() {
        let created_view = |disks| view(true, &MEMBERS, disks);
        assert_eq!(decide(3, &[], [created_view(&[(3, 7)]), timed_out()]), NextStep::Follow);
        assert_waits_for(decide(3, &[], [created_view(&[(3, 6)]), new_view()]), "lost its data");
        assert_waits_for(
            decide(3, &[], [created_view(&[]), created_view(&[(3, 6)])]),
            "lost its data",
        );
        // No server has seen this one before, but that is conclusive only if all of them have
        // responded.
        assert_eq!(decide(3, &[], [created_view(&[]), created_view(&[])]), NextStep::Follow);
        assert_waits_for(decide(3, &[], [created_view(&[]), timed_out()]), "Missing: s2");
    }

    #[test]
    fn servers_with_the_same_backup_form_one_cluster() {
        let with_cluster_name = |name: &str, view: Result<ClusterView, QueryError>| {
            view.map(|view| ClusterView { cluster: name.to_owned(), ..view })
        };
        let a = "kv, restored from backup a";
        let b = "kv, restored from backup b";
        let restored_view = || with_cluster_name(a, new_view());
        assert_eq!(
            decide_restored(1, &[], Some(a), [restored_view(), restored_view()]),
            NextStep::Restore
        );
        assert_waits_for(
            decide_restored(2, &[], Some(a), [restored_view(), restored_view()]),
            "for s1 to restore the backup",
        );
        assert_waits_for(
            decide_restored(1, &[], Some(a), [restored_view(), timed_out()]),
            "Missing: s3",
        );
        assert_waits_for(
            decide_restored(1, &[], Some(b), [restored_view(), new_view()]),
            "s2 has different data",
        );
        // A server without the backup does not create the cluster.
        assert_waits_for(
            decide(1, &[], [restored_view(), new_view()]),
            "for s2 to restore the backup",
        );
        assert_eq!(decide_restored(2, &[], Some(a), [new_view(), new_view()]), NextStep::Restore);
        let created_view =
            || with_cluster_name(&format!("{a} on s1 (1f)"), view(true, &MEMBERS[..1], &[]));
        assert_eq!(
            decide_restored(2, &[], Some(a), [created_view(), new_view()]),
            NextStep::Join(Server(1))
        );
        assert_eq!(decide(3, &[], [created_view(), new_view()]), NextStep::Join(Server(1)));
        assert_waits_for(
            decide_restored(2, &[], Some(b), [created_view(), new_view()]),
            "s1 has different data",
        );
        assert_waits_for(
            decide_restored(2, &[], Some(a), [view(true, &MEMBERS, &[]), new_view()]),
            "s1 has different data",
        );
    }

    #[test]
    fn new_server_joins_an_existing_cluster() {
        let single_server = view(true, &MEMBERS[..1], &[]);
        assert_waits_for(
            decide(2, &[], [single_server, new_view()]),
            "`--cluster-join` and the address of s1",
        );
    }
}
