//! Decides whether to accept another server, regardless of which of the two opened the connection.
//!
//! A restarted server is accepted unless there is evidence against it: its recorded history
//! (`disk_history.rs`), or another running server with the same data. To detect the latter, its
//! last known address is probed first. A refused server receives the reason and then stops
//! participating in the cluster: see `returning.rs`.
//!
//! An *incarnation* is one start of a server. A *probe* connects to the addresses at which a server
//! was last known, to find out whether an earlier incarnation still runs there.
//!
//! Invariants
//! - As long as the server with the original disk responds, it remains the accepted instance, and
//!   nothing is stored about the copy.
//! - Two incarnations of a server are never both accepted, unless the second has everything that
//!   the first acknowledged.

use crate::peers::address_book::{AddressBook, Stage};
use crate::peers::disk_history::{
    DiskHistory, DiskIdentity, KnownServer, PeerRefusal, ProbeResult, RefusalAction,
};
use crate::peers::disks::Disks;
use crate::peers::profiles::{EtcdAddresses, OwnReport, Profile, ProfileTable, Profiles};
use crate::peers::revocable::RevocableStream;
use crate::peers::roster::Roster;
use crate::storage::background_file::BackgroundFile;
use futures::future::join_all;
use kv_cluster::Tls;
use kv_cluster::handshake::{self, Hello, Purpose, Reply, ServerIdentity};
use kv_cluster::tls::{KeyId, Trust};
use labrpc::schema::Node;
use labrpc::tcp::Stream;
use labrpc::{decode, encode, system};
use raft::Raft;
use raft::core::Server;
use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The timeout for connecting to a server's former address.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_millis(700);
/// The timeout for the response at that address. Links may be slow, and encryption needs several
/// round trips.
pub(crate) const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a handshake waits for a probe. The caller waits for one second in total, and then
/// retries.
const PROBE_TIMEOUT: Duration = Duration::from_millis(400);
/// The interval between checks for a probe's result.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How long a probe's result is reused if it found no other incarnation.
const RESULT_TTL: Duration = Duration::from_secs(10);
/// How long a process that accepts connections but never responds can block a restarted server.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(60);

/// A probe that checks one incarnation of a server.
#[derive(Clone)]
struct Probe {
    identity: DiskIdentity,
    started_at: Instant,
    state: ProbeState,
}

#[derive(Clone)]
enum ProbeState {
    Running,
    Finished { finished_at: Instant, result: Result<(), PeerRefusal> },
}

/// A server that has not been added yet.
pub(super) struct Applicant {
    pub(super) key: KeyId,
    pub(super) last_contact: Instant,
}

/// Converts a refusal to the error of a connection attempt.
fn to_denial(PeerRefusal { reason, consequence }: PeerRefusal) -> io::Error {
    let kind = match consequence {
        // Temporary refusals are not reported to operators.
        RefusalAction::AskAgain => ErrorKind::WouldBlock,
        _ => ErrorKind::PermissionDenied,
    };
    io::Error::new(kind, reason)
}

/// What this server knows about the others, and needs to decide on their connections.
pub(crate) struct Admission {
    pub(crate) disks: Rc<Disks>,
    pub(crate) address_book: Rc<AddressBook>,
    pub(crate) tls: Option<Tls>,
    /// Set when Raft starts.
    pub(crate) raft: OnceCell<Raft>,
    pub(crate) roster: Roster,
    pub(crate) profiles: Profiles,
    /// The servers whose IDs were unused when this one met them, and that are not voters yet. They
    /// may ask to join.
    pub(super) applicants: RefCell<BTreeMap<Server, Applicant>>,
    probes: RefCell<BTreeMap<Server, Probe>>,
}

impl Admission {
    pub(crate) fn new(
        disks: Rc<Disks>,
        address_book: Rc<AddressBook>,
        tls: Option<Tls>,
        roster: Roster,
        profiles: Profiles,
    ) -> Rc<Admission> {
        Rc::new(Admission {
            disks,
            address_book,
            tls,
            raft: OnceCell::new(),
            roster,
            profiles,
            applicants: RefCell::default(),
            probes: RefCell::default(),
        })
    }

    /// Checks another server within `max_wait`. `address` is the address that this server
    /// dialled, or `None` for an incoming connection.
    pub(crate) async fn check(
        self: &Rc<Self>,
        server: Server,
        identity: &ServerIdentity,
        history: Option<&DiskHistory>,
        address: Option<&str>,
        max_wait: Duration,
    ) -> Result<(), PeerRefusal> {
        self.record_acks(server);
        let Some(record) = self.disks.compare(server, identity, history)? else { return Ok(()) };
        self.check_for_original(server, &record, identity.into(), address, max_wait).await?;
        // Another incarnation may have been accepted during the probe.
        self.disks.compare(server, identity, history).map(drop)
    }

    /// Checks another server, and records its incarnation and the profiles that it has sent.
    /// `extension` is the part of its handshake that [`extension_for`](Self::extension_for)
    /// encodes. `address` is the address that this server dialled, or `None` for an incoming
    /// connection.
    pub(crate) async fn admit(
        self: &Rc<Self>,
        server: Server,
        identity: &ServerIdentity,
        extension: &[u8],
        address: Option<&str>,
    ) -> Result<(), PeerRefusal> {
        let history: Option<DiskHistory> = decode(extension).ok();
        self.check(server, identity, history.as_ref(), address, PROBE_TIMEOUT).await?;
        // Record nothing about a server that is only asking whether it may rejoin, or is excluded.
        if history.as_ref().is_some_and(|history| !history.is_participating) {
            return Ok(());
        }
        self.disks.accept(server, identity.into(), address);
        self.address_book.create_member_files();
        self.record_profiles(server, identity, extension);

        self.wait_for_files().await;
        self.disks.check_saved()
    }

    /// Records what follows the history in a server's handshake. Each version has appended a part.
    fn record_profiles(&self, server: Server, identity: &ServerIdentity, extension: &[u8]) {
        let profiles = match decode::<(DiskHistory, _)>(extension) {
            Ok((_, profiles)) => profiles,
            Err(_) => {
                let has_history = decode::<DiskHistory>(extension).is_ok();
                [(server, Profile::of_earlier_version(identity.start, has_history))].into()
            }
        };
        let addresses = match decode::<(DiskHistory, ProfileTable, _)>(extension) {
            Ok((_, _, addresses)) => addresses,
            Err(_) => EtcdAddresses::new(),
        };
        let report = match decode::<(DiskHistory, ProfileTable, EtcdAddresses, _)>(extension) {
            Ok((_, _, _, report)) => report,
            Err(_) => None::<OwnReport>,
        };
        self.profiles.merge(server, profiles, addresses);
        self.profiles.set_report(server, report);

        // Any other server may belong to another cluster with the same name.
        let is_own_cluster = match self.address_book.stage() {
            Stage::New => false,
            Stage::Joining => true,
            _ => self.address_book.is_joining.get() || self.members().contains(&server),
        };
        if is_own_cluster && let Some(id) = report.and_then(|report| report.etcd_cluster_id) {
            self.profiles.adopt_cluster_id(id);
        }
    }

    /// Gives the cluster that this server creates its ID for etcd clients, and makes that durable.
    pub(crate) fn create_cluster_id(&self) -> io::Result<()> {
        // This number is drawn at each start. A response would omit the ID 0.
        self.profiles.adopt_cluster_id(self.disks.identity.drawn.max(1));
        self.profiles.write_now()
    }

    /// Returns the random ID for etcd clients, if the cluster has one and all members report it.
    pub(crate) fn etcd_cluster_id(&self) -> Option<u64> {
        let id = self.profiles.own_report()?.etcd_cluster_id?;
        let has_older_member = self.profiles.knows_earlier_version()
            && self.members().into_iter().any(|member| self.profiles.predates_limits(member));
        if has_older_member { None } else { Some(id) }
    }

    /// Returns the files with what this server knows about the others.
    pub(crate) fn files(&self) -> [&Rc<BackgroundFile>; 4] {
        [&self.disks.file, &self.address_book.file, &self.roster.file, &self.profiles.file]
    }

    /// Waits until the changes to these files have been written.
    pub(crate) async fn wait_for_files(&self) {
        for file in self.files() {
            file.wait().await;
        }
    }

    /// Returns this server's part of a handshake that `caller` starts: its disk's history, and among
    /// servers also the members' profiles. Earlier versions ignore what they do not know.
    pub(crate) fn extension_for(&self, caller: Node) -> Vec<u8> {
        let is_participating =
            !matches!(self.address_book.stage(), Stage::Checking | Stage::Excluded);
        let history = DiskHistory { is_participating, ..self.disks.history.clone() };
        if caller.server().is_none() {
            return encode(&history);
        }
        let members = self.raft.get().map(|raft| raft.members().all()).unwrap_or_default();
        encode(&(
            history,
            self.profiles.of_members(&members),
            self.profiles.etcd_addresses(&members),
            self.profiles.own_report(),
        ))
    }

    /// Records what a follower has acknowledged to this leader. This is valid only if the follower
    /// syncs to disk before it replies.
    fn record_acks(&self, server: Server) {
        if self.disks.has_reported_index(server)
            && let Some(raft) = self.raft.get()
            && let Some(progress) = raft.heard().get(&server)
        {
            self.disks.confirm(server, None, progress.matched.min(raft.state().commit_index));
        }
    }

    /// Performs the caller's side of the handshake at this address. Each server checks the other.
    pub(crate) async fn handshake_as_caller(
        self: &Rc<Self>,
        socket: Box<dyn Stream>,
        hello: &Hello,
        address: &str,
    ) -> io::Result<Box<dyn Stream>> {
        let own_key = self.tls.as_ref().and_then(Tls::key);
        let (stream, reply, certificate) = handshake::call_with_certificate(
            socket,
            hello,
            &self.extension_for(hello.from),
            self.tls.as_ref(),
        )
        .await?;

        // Handle the other server's decision about this one.
        let welcome = match reply.answer {
            Ok(welcome) => welcome,
            Err(reason) => {
                let consequence = decode(&reply.extension).unwrap_or_default();
                let refusal = PeerRefusal { reason, consequence };
                let server = hello.to.expect("a server names the one that it calls");
                // Use a task, because on a slow link the connection attempt may time out first.
                let handling = self.clone().handle_refusal(server, vec![address.into()], refusal);
                let refusal = tokio::task::spawn_local(handling).await;
                return Err(refusal.map_or(ErrorKind::Interrupted.into(), to_denial));
            }
        };

        // Check the other server.
        if let Some(certificate) = &certificate {
            // A restored cluster may reach a listed server before that one asks to join.
            self.accept_applicant(welcome.server, certificate);
        }
        let result =
            self.admit(welcome.server, &welcome.card, &reply.extension, Some(address)).await;
        result.map_err(to_denial)?;

        // With TLS, the connection ends when its certificate is no longer trusted.
        let (Some(tls), Some(certificate)) = (&self.tls, certificate) else { return Ok(stream) };
        self.roster.set_key(welcome.server, &certificate.key());
        self.wait_for_files().await;
        let mut trust = Trust::new(tls, Some(certificate));

        // The connection for gossip also ends when this server gets a new key. Only another
        // handshake tells the other server that the old key has lost its rights.
        let is_for_gossip = hello.purpose == Purpose::Peer;
        let tls = tls.clone();
        let is_allowed = move || trust.holds() && (!is_for_gossip || tls.key() == own_key);
        Ok(RevocableStream::wrap(stream, Duration::ZERO, is_allowed))
    }

    /// Obeys a refusal from `server` at one of these addresses, unless it comes from another
    /// cluster with the same name, to which every disk of this one looks wrong. Returns the refusal
    /// to report.
    pub(super) async fn handle_refusal(
        self: Rc<Self>,
        server: Server,
        addresses: Vec<String>,
        refusal: PeerRefusal,
    ) -> PeerRefusal {
        if matches!(refusal.consequence, RefusalAction::None | RefusalAction::AskAgain) {
            return refusal;
        }

        // If its disk does not show who has refused, only a member is believed.
        let mut is_believed = self.members().contains(&server);
        for address in addresses {
            if let Some(record) = self.disks.get(server)
                && let Ok(Reply { answer: Ok(welcome), .. }) = self.greet(server, &address).await
            {
                if welcome.card.disk != record.identity.disk {
                    return PeerRefusal::from(format!(
                        "the server at {address} has another disk than {server} had. Check whether \
                         it or this server has the data of another cluster with the same name"
                    ));
                }
                is_believed = true;
            }
        }
        if is_believed {
            self.address_book.handle_refusal(&refusal);
        }
        refusal
    }

    /// Refuses a restarted server if the previously accepted incarnation is still running at its
    /// last address. The probe continues after `max_wait`, so the caller can retry.
    async fn check_for_original(
        self: &Rc<Self>,
        server: Server,
        record: &KnownServer,
        identity: DiskIdentity,
        address: Option<&str>,
        max_wait: Duration,
    ) -> Result<(), PeerRefusal> {
        // Collect the former addresses, except the one at which the restarted server has answered.
        let mut addresses = BTreeSet::from_iter(self.address_book.addresses_of(server));
        addresses.extend(record.address.clone());
        if let Some(address) = address {
            addresses.remove(address);
        }
        if addresses.is_empty() {
            return Ok(());
        }

        let deadline = Instant::now() + max_wait;
        loop {
            // Use the result of a recent probe of this incarnation, or make sure that one runs.
            let probe = self.probes.borrow().get(&server).cloned();
            match probe.filter(|probe| probe.identity == identity) {
                None => self.start_probe(server, identity, addresses.clone(), Instant::now()),
                Some(Probe { state: ProbeState::Running, .. }) => {}
                Some(Probe {
                    state: ProbeState::Finished { finished_at, result },
                    started_at,
                    ..
                }) => {
                    // Trust a refusal only briefly, because the other instance may stop soon.
                    let lifetime = if result.is_ok() { RESULT_TTL } else { PROBE_TIMEOUT };
                    if finished_at.elapsed() < lifetime {
                        return result;
                    }
                    self.start_probe(server, identity, addresses.clone(), started_at);
                }
            }

            if Instant::now() >= deadline {
                let reason =
                    format!("{server} has restarted, and its former address has not responded yet");
                return Err(PeerRefusal { reason, consequence: RefusalAction::AskAgain });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Probes a server's former addresses in a task of its own, which stores the result.
    /// `started_at` is the time of the first probe for this incarnation.
    fn start_probe(
        self: &Rc<Self>,
        server: Server,
        identity: DiskIdentity,
        addresses: BTreeSet<String>,
        started_at: Instant,
    ) {
        let probe = Probe { identity, started_at, state: ProbeState::Running };
        self.probes.borrow_mut().insert(server, probe);

        let admission = self.clone();
        tokio::task::spawn_local(async move {
            let result = admission.find_original(server, identity, addresses, started_at).await;
            if let Some(probe) = admission.probes.borrow_mut().get_mut(&server)
                && probe.identity == identity
            {
                probe.state = ProbeState::Finished { finished_at: Instant::now(), result };
            }
        });
    }

    /// Returns a refusal if another instance of the server runs, or may run, at one of these
    /// addresses.
    async fn find_original(
        &self,
        server: Server,
        identity: DiskIdentity,
        addresses: BTreeSet<String>,
        started_at: Instant,
    ) -> Result<(), PeerRefusal> {
        let probes = addresses
            .into_iter()
            .map(async |address| (self.probe_address(server, &address).await, address));
        for (result, address) in join_all(probes).await {
            let consequence = result.action_for(identity);
            // Ignore a process that has been unresponsive for too long.
            if consequence == RefusalAction::AskAgain && started_at.elapsed() > UNRESPONSIVE_TIMEOUT
            {
                continue;
            }

            let reason = match consequence {
                RefusalAction::None | RefusalAction::Outdated => continue,
                RefusalAction::Duplicate => format!(
                    "another instance of {server} is running at {address} with the same data, so \
                     this one is a copy. To create a separate cluster from the copy, stop it and \
                     run `kvserver recover` with its settings"
                ),
                RefusalAction::AskAgain => format!(
                    "{server} previously ran at {address}, where a process is accepting \
                     connections but not responding. It may be a paused server with the same data; \
                     stop it"
                ),
            };
            return Err(PeerRefusal { reason, consequence });
        }
        Ok(())
    }

    async fn probe_address(&self, server: Server, address: &str) -> ProbeResult {
        let reply = match self.greet(server, address).await {
            Ok(reply) => reply,
            Err(result) => return result,
        };
        // Earlier versions do not report whether they are participating.
        let is_participating = decode::<DiskHistory>(&reply.extension)
            .map_or(true, |history| history.is_participating);
        match reply.answer {
            Ok(welcome) if is_participating => ProbeResult::Running((&welcome.card).into()),
            _ => ProbeResult::NotRunning,
        }
    }

    /// Returns the reply to a handshake at this address, or why there is none.
    async fn greet(&self, server: Server, address: &str) -> Result<Reply, ProbeResult> {
        let Ok(Ok((socket, _))) = timeout(CONNECT_TIMEOUT, system::connect(address)).await else {
            return Err(ProbeResult::NotRunning);
        };

        // All versions answer a client's handshake and include the identity of their incarnation.
        let hello = Hello {
            cluster: Some(self.address_book.cluster.clone()),
            from: Node::Client(0),
            to: Some(server),
            purpose: Purpose::Node,
            card: None,
        };

        match timeout(CHECK_TIMEOUT, handshake::call(socket, &hello, &[], self.tls.as_ref())).await
        {
            Ok(Ok((_, reply))) => Ok(reply),
            Ok(Err(_)) => Err(ProbeResult::NotRunning),
            Err(_) => Err(ProbeResult::Unresponsive),
        }
    }
}
