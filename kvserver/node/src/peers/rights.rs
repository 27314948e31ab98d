//! Decides what the holder of a server's certificate may do. Without TLS there are no certificates,
//! and nothing to decide.
//!
//! A certificate stays valid after its server has been removed, so a valid certificate is not
//! enough. An *applicant* is a server with an unused ID that has contacted this one, and has not
//! been added yet.
//!
//! Invariants
//! - A certificate has a server's rights only if it names a member, and has the key that this
//!   member uses. An earlier server with the same ID therefore has none.
//! - A certificate for an ID that has never been used may only ask to join.
//!
//! Decision: a member's key is the one that it presents at its own address. Rejected: a list of
//! revoked certificates, which would miss servers that were removed by an earlier version, and
//! those of the cluster from which a backup came.

use crate::peers::address_book::Stage;
use crate::peers::admission::{Admission, Applicant, CONNECT_TIMEOUT};
use crate::peers::roster::LocalView;
use futures::future::join_all;
use kv_cluster::server_name;
use kv_cluster::tls::{KeyId, PeerCertificate};
use raft::core::Server;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long a silent applicant is remembered. A server that is cut off could miss that it was added
/// and removed again.
const APPLICANT_TTL: Duration = Duration::from_secs(300);

/// What a server that connects may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerStatus {
    /// Everything.
    Member,
    /// Everything, provided that it has restarted from the member's disk. It has a new key, and the
    /// member does not respond at its known address, so the member may have moved.
    Moved,
    /// Only the requests that it needs to join.
    Applicant,
    /// Nothing.
    Outsider,
}

/// Explains why a certificate is refused.
pub(crate) fn non_member_message(server: impl std::fmt::Display) -> String {
    format!(
        "the certificate for {server} does not belong to a member of this cluster. To add a \
         removed server again, run `kv cluster join {server}`. A new machine needs an ID that has \
         never been used"
    )
}

impl Admission {
    /// Returns the voters and learners.
    pub(crate) fn members(&self) -> BTreeSet<Server> {
        let Some(raft) = self.raft.get() else { return BTreeSet::new() };
        let state = raft.state();
        let commit_index = state.commit_index;
        let last_index = state.last_index;
        self.roster.members(LocalView { members: raft.members().all(), commit_index, last_index })
    }

    /// Whether a server may take part in the protocols between servers.
    pub(crate) fn is_peer(&self, server: Server) -> bool {
        if self.tls.is_none() {
            return true;
        }

        // A leader that removes itself leads until the change is committed.
        let is_leader = self.raft.get().is_some_and(|raft| raft.state().leader_id == Some(server));
        if is_leader || self.members().contains(&server) {
            return true;
        }

        // While this server is new, its log does not say who the members are.
        matches!(self.address_book.stage(), Stage::New | Stage::Joining)
            && self.address_book.is_known(server)
    }

    /// Whether an ID has ever been used. The settings may list servers that have not joined yet.
    pub(crate) fn is_used(&self, server: Server) -> bool {
        self.address_book.initial_members.contains(&server)
            || self.disks.get(server).is_some()
            || self.address_book.entry(server).is_some_and(|addresses| addresses.start > 0)
    }

    /// Whether this certificate may add this server.
    fn may_join(&self, server: Server, certificate: &PeerCertificate) -> bool {
        let is_first_or_retry = match self.applicants.borrow().get(&server) {
            Some(applicant) => applicant.key == certificate.key(),
            None => !self.is_used(server) && !self.members().contains(&server),
        };
        is_first_or_retry && certificate.is_valid_for(&server_name(server))
    }

    /// Returns whether this certificate may add this server. If so, remembers the server as an
    /// applicant, so that it can still retry once its ID counts as used.
    pub(crate) fn accept_applicant(&self, server: Server, certificate: &PeerCertificate) -> bool {
        let may_join = self.may_join(server, certificate);
        if may_join {
            let applicant = Applicant { key: certificate.key(), last_contact: Instant::now() };
            self.applicants.borrow_mut().insert(server, applicant);
        }
        may_join
    }

    /// Forgets the applicants that have been added, or have given up.
    pub(crate) fn forget_applicants(&self, is_added: impl Fn(Server) -> bool) {
        let is_waiting = |server: &Server, applicant: &mut Applicant| {
            !is_added(*server) && applicant.last_contact.elapsed() < APPLICANT_TTL
        };
        self.applicants.borrow_mut().retain(is_waiting);
    }

    /// Whether this certificate may add any server.
    pub(crate) fn is_applicant(&self, certificate: &PeerCertificate) -> bool {
        (1..=u8::MAX).any(|id| self.may_join(Server(id), certificate))
    }

    /// Decides what a caller may do that claims to be `server`. Its certificate must already have
    /// been checked to name that server.
    pub(crate) async fn peer_status(
        &self,
        server: Server,
        certificate: &PeerCertificate,
    ) -> PeerStatus {
        if !self.is_peer(server) {
            return if self.accept_applicant(server, certificate) {
                PeerStatus::Applicant
            } else {
                PeerStatus::Outsider
            };
        }

        // Accept the member's known key, or any key if none is known.
        let key = certificate.key();
        if self.roster.key(server).is_none_or(|known| known == key) {
            return PeerStatus::Member;
        }

        // The member may have a new key, so check which one it presents at its address.
        match self.discover_key(server).await {
            Some(actual) if actual == key => PeerStatus::Member,
            Some(_) => PeerStatus::Outsider,
            None => PeerStatus::Moved,
        }
    }

    /// Whether a certificate is this server's own.
    pub(crate) fn is_own_certificate(&self, certificate: &PeerCertificate) -> bool {
        self.tls.as_ref().and_then(|tls| tls.key()) == Some(certificate.key())
    }

    /// Returns the members for whose names a certificate is valid.
    fn members_in_certificate(
        &self,
        certificate: &PeerCertificate,
    ) -> impl Iterator<Item = Server> {
        self.members().into_iter().filter(|member| certificate.is_valid_for(&server_name(member)))
    }

    /// Whether a client's certificate is known to be a member's.
    pub(crate) fn is_known_member(&self, certificate: &PeerCertificate) -> bool {
        let key = Some(certificate.key());
        self.is_own_certificate(certificate)
            || self.members_in_certificate(certificate).any(|member| self.roster.key(member) == key)
    }

    /// Whether a client's certificate is a member's. Asks the member if the key is unknown.
    pub(crate) async fn is_member(&self, certificate: &PeerCertificate) -> bool {
        if !self.is_known_member(certificate) {
            let others = self
                .members_in_certificate(certificate)
                .filter(|member| *member != self.address_book.me());
            join_all(others.map(|member| self.discover_key(member))).await;
        }
        self.is_known_member(certificate)
    }

    /// Fetches the key that a server presents at its address, and stores it.
    async fn discover_key(&self, server: Server) -> Option<KeyId> {
        let key = self.fetch_certificate(server).await?.key();
        self.roster.set_key(server, &key);
        self.wait_for_files().await;
        Some(key)
    }

    /// Returns the certificate that a server presents at its address. That works even if it would
    /// refuse this server.
    pub(crate) async fn fetch_certificate(&self, server: Server) -> Option<PeerCertificate> {
        let tls = self.tls.as_ref()?;
        let fetch = async |address: String| {
            let (socket, _) = labrpc::system::connect(&address).await.ok()?;
            let stream = tls.connect(socket, &server_name(server)).await.ok()?;
            let (_, session) = stream.get_ref();
            PeerCertificate::of(session)
        };
        for address in self.address_book.addresses_of(server) {
            if let Ok(Some(certificate)) = timeout(CONNECT_TIMEOUT, fetch(address)).await {
                return Some(certificate);
            }
        }
        None
    }
}
