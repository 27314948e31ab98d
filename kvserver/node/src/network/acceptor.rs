//! Accepts connections from other servers and from programs. The handshake identifies the caller
//! and the requested service, which then handles the connection.
//!
//! The caller sends a *hello* with its ID, the cluster that it expects, and the *purpose* of the
//! connection, such as Raft or client requests. The server replies with a *welcome* or a refusal.
//! Both may end with an *extension*: bytes that earlier versions ignore, for example credentials.
//!
//! Invariants
//! - A client that does not start with a handshake gets no response.
//! - A caller that expects a different cluster or server is refused with an explanation.
//! - With TLS, a caller without a certificate learns nothing unless its password, token or join
//!   token is valid.
//! - With TLS, no request from another server is read once it has been removed, or once the
//!   connection's key has been replaced.

use crate::access::session::ClientVersion;
use crate::access::usage::Usage;
use crate::lineage::Lineage;
use crate::network::clients::{Clients, ConnectionHandler};
use crate::network::connection_limit::Slot;
use crate::peers::address_book::Stage;
use crate::peers::admission::Admission;
use crate::peers::counted::CountingStream;
use crate::peers::disk_history::{PeerRefusal, RefusalAction};
use crate::peers::revocable::RevocableStream;
use crate::peers::rights::{PeerStatus, non_member_message};
use crate::settings::DIFFERENT_SERVICE_HINT;
use kv_cluster::auth::{Channel, Client};
use kv_cluster::handshake::{self, ClientExtension, Hello, Purpose, Reply, Welcome};
use kv_cluster::protocol::NodeError;
use kv_cluster::server_name;
use kv_cluster::tls::{AcceptOptions, PeerCertificate, Trust, log_refused_certificate};
use kv_http::metrics::Metrics;
use kv_store::Requirement;
use labrpc::schema::Node;
use labrpc::tcp::Stream;
use labrpc::{decode, encode};
use raft::core::Server;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a handshake waits for gossip that might allow the caller to be accepted. Callers time
/// out after one second.
const GOSSIP_TIMEOUT: Duration = Duration::from_millis(700);
/// The timeout for a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a removed server still gets responses. One of them may confirm its removal.
const REMOVAL_GRACE: Duration = Duration::from_secs(1);

/// The server's side of all connections.
pub(crate) struct Acceptor {
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) cluster: String,
    pub(crate) me: Server,
    pub(crate) admission: Rc<Admission>,
    /// The last reason for refusing each server. Refused servers retry several times per second, so
    /// each reason is logged only once.
    pub(crate) last_refusals: RefCell<BTreeMap<Server, String>>,
    /// Whether the server is shutting down, and accepts only other servers.
    pub(crate) is_stopping: Cell<bool>,
    /// Called when another server's Raft connection ends.
    pub(crate) on_disconnect: Box<dyn Fn(Server)>,
    /// The handshake purpose of Raft connections for this server's service.
    pub(crate) raft_purpose: Purpose,
    pub(crate) services: Services,
}

/// The handlers for each purpose.
pub(crate) struct Services {
    /// For servers that run the same service.
    pub(crate) raft: ConnectionHandler,
    pub(crate) kv: ConnectionHandler,
    pub(crate) node: ConnectionHandler,
    pub(crate) clients: Clients,
    pub(crate) peer: ConnectionHandler,
    pub(crate) control: ConnectionHandler,
    /// Replaces `control` for servers that have not been added yet.
    pub(crate) applicant: ConnectionHandler,
    /// Set only if this server runs the store.
    pub(crate) replica: Option<ConnectionHandler>,
    pub(crate) store: Option<ConnectionHandler>,
}

/// A connection after its handshake.
struct AdmittedConnection {
    stream: Box<dyn Stream>,
    hello: Hello,
    certificate: Option<PeerCertificate>,
    peer_status: PeerStatus,
    /// The handler, unless the caller is a server.
    client_handler: Option<ConnectionHandler>,
}

fn is_raft(hello: &Hello) -> bool {
    matches!(hello.purpose, Purpose::Raft | Purpose::StoreRaft)
}

impl Acceptor {
    /// Compares a hello with this server's cluster, ID and membership. Returns the reason for
    /// refusing the caller, if there is one.
    fn refusal_reason(&self, hello: &Hello) -> Option<String> {
        if let Some(reason) = self.recipient_mismatch(hello) {
            return Some(reason);
        }
        match hello.from {
            Node::Server(server) => self.reason_to_refuse_server(server, hello),
            _ => self.reason_to_refuse_client(hello.purpose),
        }
    }

    /// Returns a reason for refusal if the caller expects another cluster or another server.
    fn recipient_mismatch(&self, hello: &Hello) -> Option<String> {
        let cluster = &self.cluster;
        let me = &self.me;
        let address_book = &self.admission.address_book;

        // Check the cluster. A recovered or restored cluster has a longer internal name than the
        // one in the settings, and on its first request a caller knows only the latter.
        let is_first_contact = hello.purpose == Purpose::Control
            || (hello.purpose == Purpose::Node && hello.from.server().is_none());
        let is_this_cluster = |expected: &String| {
            *expected == address_book.cluster || (is_first_contact && expected == cluster)
        };
        if let Some(expected) = &hello.cluster
            && !is_this_cluster(expected)
        {
            let name = &address_book.cluster;
            if Lineage::parse(expected, cluster).is_some() {
                let is_original = address_book.lineage == Lineage::Original;
                let (new, other) = if is_original { (expected, name) } else { (name, expected) };
                return Some(format!(
                    "`{new}` is now a separate cluster from `{other}`. To join `{new}`, a server \
                     needs an empty data directory and `--cluster-join`"
                ));
            }
            return Some(format!(
                "this is server {me} of cluster `{cluster}`, but the caller expected cluster \
                 `{expected}`; check the address and the cluster name"
            ));
        }

        if let Some(expected) = hello.to
            && expected != *me
        {
            return Some(format!(
                "this is server {me}, but the caller expected {expected}; check the members' \
                 addresses, which must be the same on every server"
            ));
        }
        None
    }

    /// Returns why another server may not connect for the hello's purpose now.
    fn reason_to_refuse_server(&self, server: Server, hello: &Hello) -> Option<String> {
        let me = self.me;
        let address_book = &self.admission.address_book;
        if server == me {
            return Some(format!(
                "the caller has the same ID as this server ({me}); give every server a unique ID"
            ));
        }
        // Servers exchange control requests even before they belong to the same cluster.
        if hello.purpose == Purpose::Control {
            return None;
        }
        if is_raft(hello) && hello.purpose != self.raft_purpose {
            return Some(format!(
                "{server} runs a different service than {me}, possibly because it is on an \
                 earlier version; {DIFFERENT_SERVICE_HINT}"
            ));
        }

        match address_book.stage() {
            Stage::New => Some(format!(
                "{me} has an empty data directory and does not belong to a cluster yet"
            )),
            _ if !address_book.is_known(server) => Some(format!(
                "{server} is not a member of this cluster. Start all initial members with the same \
                 member list, and additional servers with `--cluster-join`"
            )),
            Stage::Checking | Stage::Returning if is_raft(hello) => Some(format!(
                "{me} has just started and is checking with the other servers that its data is \
                 up to date"
            )),
            Stage::Excluded if is_raft(hello) => Some(format!(
                "{me} is excluded from the cluster: {}",
                address_book.exclusion_reason.borrow()
            )),
            _ => None,
        }
    }

    /// Returns why a client may not connect for this purpose now.
    fn reason_to_refuse_client(&self, purpose: Purpose) -> Option<String> {
        let address_book = &self.admission.address_book;
        let has_left = *address_book.removed.borrow() || address_book.stage() == Stage::Excluded;
        match purpose {
            Purpose::Kv if has_left => Some(format!(
                "{} is no longer a member of its cluster; use another server",
                self.me
            )),
            Purpose::Kv | Purpose::Node => None,
            _ => Some("only members of this cluster may use this interface".to_owned()),
        }
    }

    /// Whether a refusal of this server's hello could soon be outdated: the cluster may have just
    /// been created or have just added the caller, or this server has just started.
    fn decision_may_change(&self, hello: &Hello) -> bool {
        let Node::Server(server) = hello.from else { return false };
        if hello.purpose == Purpose::Control {
            return false;
        }
        match self.admission.address_book.stage() {
            Stage::New => true,
            Stage::Checking | Stage::Returning if is_raft(hello) => true,
            _ => !self.admission.address_book.is_known(server) || !self.admission.is_peer(server),
        }
    }

    /// Checks the disk identity of a calling server.
    async fn check_disk(&self, hello: &Hello, extension: &[u8]) -> Result<(), PeerRefusal> {
        let Node::Server(server) = hello.from else { return Ok(()) };
        if hello.purpose == Purpose::Control {
            return Ok(());
        }
        let missing_disk_error =
            || PeerRefusal::from("a server's handshake must include its disk identity".to_owned());
        let identity = hello.card.as_ref().ok_or_else(missing_disk_error)?;
        self.admission.admit(server, identity, extension, None).await
    }

    /// Handles one connection until it ends.
    pub(crate) async fn serve(
        &self,
        socket: Box<dyn Stream>,
        address: SocketAddr,
        slot: Slot,
    ) -> io::Result<()> {
        let admitted =
            tokio::time::timeout(HANDSHAKE_TIMEOUT, self.admit(socket, address, &slot.usage)).await;
        let admitted =
            admitted.map_err(|_| io::Error::new(ErrorKind::TimedOut, "handshake timed out"))??;
        let Some(admitted) = admitted else { return Ok(()) };
        let AdmittedConnection { mut stream, hello, certificate, peer_status, client_handler } =
            admitted;

        // The cluster's servers have reserved file descriptors, so the limit does not apply to them.
        match hello.from {
            Node::Server(server) if self.admission.address_book.is_known(server) => drop(slot),
            _ => slot.usage.mark_used(),
        }

        if peer_status == PeerStatus::Applicant {
            // An applicant is a server that has not been added yet. It gets a restricted service
            // for a short time, and connects again once it is a member.
            let result = tokio::time::timeout(
                HANDSHAKE_TIMEOUT,
                (self.services.applicant)(stream, hello.from),
            );
            return result.await.unwrap_or(Ok(()));
        }

        // Count another server's traffic. With TLS, stop reading once it has lost its rights.
        if let Some(server) = hello.from.server() {
            stream = Box::new(CountingStream { stream, traffic: self.metrics.etcd.peer(server) });
            if let Some(key) = certificate.as_ref().map(PeerCertificate::key) {
                let admission = self.admission.clone();
                let is_peer = move || admission.is_peer(server);
                stream = RevocableStream::wrap(stream, REMOVAL_GRACE, is_peer);

                // A member with a new key must reconnect at once: silence would start an election.
                let admission = self.admission.clone();
                let has_key = move || admission.roster.key(server).is_none_or(|known| known == key);
                stream = RevocableStream::wrap(stream, Duration::ZERO, has_key);
            }
        }

        // Prepare to end the connection if the caller's CA is no longer trusted. Without TLS, this
        // future yields `None`, which the `select!` below ignores.
        let trust_lost = async {
            let tls = self.admission.tls.as_ref()?;
            Trust::new(tls, certificate).ended_with(tokio::time::sleep).await;
            Some(())
        };

        // Run the service that the caller has asked for.
        let handler = match hello.purpose {
            Purpose::Raft | Purpose::StoreRaft => &self.services.raft,
            Purpose::Kv => client_handler.as_ref().unwrap_or(&self.services.kv),
            Purpose::Node => client_handler.as_ref().unwrap_or(&self.services.node),
            Purpose::Enroll => return Ok(()),
            Purpose::Peer => &self.services.peer,
            Purpose::Control => &self.services.control,
            Purpose::Replica | Purpose::Store => {
                let Services { store, replica, .. } = &self.services;
                let handler = if hello.purpose == Purpose::Store { store } else { replica };
                let Some(handler) = handler else { return Ok(()) };
                handler
            }
        };

        let mut removed = self.admission.address_book.removed.subscribe();
        let result = tokio::select! {
            ended = handler(stream, hello.from) => ended,
            // The server was removed from the cluster. Closing the connection makes its clients
            // switch to another server, instead of waiting for a leader.
            Ok(_) = removed.wait_for(|removed| *removed && hello.purpose == Purpose::Kv) => Ok(()),
            // Skip `on_disconnect`: the caller is still running, and will connect again with its
            // new certificate.
            Some(()) = trust_lost => return Ok(()),
        };

        if is_raft(&hello)
            && let Node::Server(server) = hello.from
        {
            (self.on_disconnect)(server);
        }
        result
    }

    /// Performs the server's side of the handshake. Returns `None` if the caller was refused, after
    /// sending it the reason.
    async fn admit(
        &self,
        socket: Box<dyn Stream>,
        address: SocketAddr,
        usage: &Usage,
    ) -> io::Result<Option<AdmittedConnection>> {
        let address = Some(address);
        let (mut stream, certificate) = self.accept_tls(socket, address).await?;
        let (hello, extension) = handshake::read_extended_hello(&mut *stream).await?;

        // During a shutdown, accept only other servers.
        let is_client = hello.from.server().is_none();
        if is_client && self.is_stopping.get() {
            handshake::refuse(&mut *stream, &NodeError::Stopping.to_string()).await?;
            return Ok(None);
        }

        // Read a client's credentials from its extension. Earlier versions send none.
        let client_extension: Option<ClientExtension> =
            if is_client { decode(&extension).ok() } else { None };
        let version =
            if client_extension.is_some() { ClientVersion::Current } else { ClientVersion::Legacy };
        let wants_client_id = hello.purpose == Purpose::Node
            && client_extension.as_ref().is_some_and(|extension| extension.wants_client_id);
        let credentials = client_extension.and_then(|extension| extension.credentials);
        let channel = match self.admission.tls {
            Some(_) => PeerCertificate::channel(certificate.as_ref()),
            None => Channel::Plain,
        };
        let client = Client { address, channel, credentials };

        // A join token is redeemed within the handshake, and the connection ends there.
        if hello.purpose == Purpose::Enroll {
            let reply = self.enroll(client, &extension).await;
            handshake::reply(&mut *stream, reply).await?;
            return Ok(None);
        }

        // Check that the caller has proven who it is, and that it may connect.
        if let Err(PeerRefusal { reason, .. }) = self.require_proof(&client, &hello).await {
            handshake::refuse(&mut *stream, &reason).await?;
            return Ok(None);
        }
        let peer_status = match self.check_caller(&hello, certificate.as_ref(), &extension).await {
            Ok(peer_status) => peer_status,
            Err(refusal) => {
                self.refuse(&mut stream, hello.from, refusal).await?;
                return Ok(None);
            }
        };

        // Welcome the caller. A client that asks for an ID gets one, if this server is ready.
        let clients = &self.services.clients;
        let (extension, client_handler) = if let Some(server) = hello.from.server() {
            self.record_contact(server, &hello, certificate.as_ref());
            self.admission.wait_for_files().await;
            (self.admission.extension_for(hello.from), None)
        } else if wants_client_id
            && let Some((reservation, handler)) = clients.reserve(client.clone(), &extension, usage)
        {
            (reservation, Some(handler))
        } else {
            let handler = clients.handler(client, version, hello.purpose, usage);
            (self.admission.extension_for(hello.from), Some(handler))
        };
        handshake::reply(&mut *stream, Reply { answer: Ok(self.welcome()), extension }).await?;
        Ok(Some(AdmittedConnection { stream, hello, certificate, peer_status, client_handler }))
    }

    /// Records the key of a server that has been accepted, and that it has contacted this one.
    fn record_contact(&self, server: Server, hello: &Hello, certificate: Option<&PeerCertificate>) {
        self.last_refusals.borrow_mut().remove(&server);
        if let Some(certificate) = certificate
            && hello.purpose != Purpose::Control
        {
            self.admission.roster.set_key(server, &certificate.key());
        }
        if is_raft(hello) {
            // A new server that has restarted needs its snapshot before the next gossip arrives.
            self.admission.address_book.was_contacted.set(true);
        }
    }

    /// Performs the TLS handshake if the cluster uses TLS. Also returns the caller's certificate.
    async fn accept_tls(
        &self,
        socket: Box<dyn Stream>,
        address: Option<SocketAddr>,
    ) -> io::Result<(Box<dyn Stream>, Option<PeerCertificate>)> {
        let Some(tls) = &self.admission.tls else { return Ok((socket, None)) };
        let result = tls
            .accept_with(socket, AcceptOptions { http2: false, optional_certificate: true })
            .await;
        let (stream, certificate) =
            result.inspect_err(|error| log_refused_certificate(address, error))?;
        Ok((Box::new(stream), certificate))
    }

    /// Checks the caller's cluster, ID, certificate and disk. Returns what it may do.
    async fn check_caller(
        &self,
        hello: &Hello,
        certificate: Option<&PeerCertificate>,
        extension: &[u8],
    ) -> Result<PeerStatus, PeerRefusal> {
        // Wait a moment if news from the other servers could change the decision.
        let deadline = Instant::now() + GOSSIP_TIMEOUT;
        while self.decision_may_change(hello) && Instant::now() < deadline {
            self.admission.address_book.recheck.notify_one();
            tokio::time::sleep(GOSSIP_TIMEOUT / 20).await;
        }

        match self.check_membership(hello, certificate).await {
            Ok(peer_status) => {
                self.check_disk(hello, extension).await?;
                Ok(peer_status)
            }
            Err(reason) => {
                let stage = self.admission.address_book.stage();
                if is_raft(hello) && matches!(stage, Stage::Checking | Stage::Returning) {
                    Err(PeerRefusal { reason, consequence: RefusalAction::AskAgain })
                } else {
                    Err(PeerRefusal::from(reason))
                }
            }
        }
    }

    /// Checks the caller's cluster, ID and certificate. Returns what it may do, or the reason for
    /// refusing it.
    async fn check_membership(
        &self,
        hello: &Hello,
        certificate: Option<&PeerCertificate>,
    ) -> Result<PeerStatus, String> {
        let (Some(certificate), Node::Server(server)) = (certificate, hello.from) else {
            // Only a server's certificate needs the further checks below.
            return match self.refusal_reason(hello) {
                Some(reason) => Err(reason),
                None => Ok(PeerStatus::Member),
            };
        };

        if !certificate.is_valid_for(&server_name(server)) {
            return Err(format!(
                "the caller claims to be {server}, but its certificate is for a different name"
            ));
        }
        if let Some(reason) = self.refusal_reason(hello) {
            return Err(reason);
        }
        let peer_status = self.admission.peer_status(server, certificate).await;
        if !self.may_connect(server, hello, peer_status) {
            return Err(non_member_message(server));
        }
        Ok(peer_status)
    }

    /// Tells a caller why it is refused, and logs the reason unless it is temporary or repeated.
    async fn refuse(
        &self,
        stream: &mut Box<dyn Stream>,
        from: Node,
        refusal: PeerRefusal,
    ) -> io::Result<()> {
        let PeerRefusal { reason, consequence } = refusal;
        let reply = Reply { answer: Err(reason.clone()), extension: encode(&consequence) };
        handshake::reply(&mut **stream, reply).await?;
        if consequence == RefusalAction::AskAgain {
            return Ok(());
        }

        if let Some(server) = from.server() {
            let last_reason = self.last_refusals.borrow_mut().insert(server, reason.clone());
            if last_reason.as_ref() == Some(&reason) {
                return Ok(());
            }
        }
        tracing::warn!(%from, "refused a connection: {reason}");
        Ok(())
    }

    /// Whether a server whose certificate has this status may connect for the hello's purpose.
    fn may_connect(&self, server: Server, hello: &Hello, peer_status: PeerStatus) -> bool {
        let is_control = hello.purpose == Purpose::Control;
        match peer_status {
            PeerStatus::Member => true,
            // The caller has a new key, and the member does not respond at its known address, so it
            // may have moved. Accept the caller if the member's disk is known, because `check_disk`
            // then verifies that the caller has that disk.
            PeerStatus::Moved => !is_control && self.admission.disks.get(server).is_some(),
            PeerStatus::Applicant => is_control,
            PeerStatus::Outsider => false,
        }
    }

    fn welcome(&self) -> Welcome {
        Welcome {
            cluster: self.cluster.clone(),
            server: self.me,
            card: self.admission.disks.identity.clone(),
        }
    }

    /// Checks that a caller has a certificate or valid credentials, if the cluster uses TLS.
    async fn require_proof(&self, client: &Client, hello: &Hello) -> Result<(), PeerRefusal> {
        match (&client.channel, &client.credentials) {
            (Channel::NoCertificate, None) => {
                Err("this server requires a client certificate, or a login".to_owned().into())
            }

            // A client that uses a server's certificate. Servers are left to `check_membership`.
            (Channel::ServerCertificate(certificate), None) if hello.from.server().is_none() => {
                let is_known = self.admission.is_member(certificate).await
                    || self.admission.is_applicant(certificate);
                if is_known {
                    Ok(())
                } else {
                    Err(non_member_message(certificate.server_names()).into())
                }
            }
            (Channel::NoCertificate | Channel::ServerCertificate(_), Some(_)) => {
                let session = self.services.clients.sessions.open(client.clone());
                session
                    .authorize(Requirement::Login)
                    .await
                    .map(drop)
                    .map_err(|error| error.to_string().into())
            }
            _ => Ok(()),
        }
    }

    /// Redeems the join token in a hello. The extension of a refusal says whether it is final.
    async fn enroll(&self, client: Client, extension: &[u8]) -> Reply {
        let enrollment = match decode(extension) {
            Ok(request) => self.services.clients.sessions.open(client).enroll(&request).await,
            Err(error) => Err(NodeError::Invalid(format!("invalid join request: {error}"))),
        };
        match enrollment {
            Ok(enrollment) => Reply { answer: Ok(self.welcome()), extension: encode(&enrollment) },
            Err(error) => Reply {
                answer: Err(error.to_string()),
                extension: encode(&matches!(error, NodeError::Invalid(_))),
            },
        }
    }
}
