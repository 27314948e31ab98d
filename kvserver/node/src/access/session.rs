//! A client's view of the server: establishes who the client is, and checks its permissions.
//!
//! A client proves who it is with *credentials* (a password or a token), or with its *channel* (the
//! TLS certificate of its connection). The result is a [`Caller`], which the store compares with
//! the [`Requirement`] of a request.
//!
//! This server's copy of the users and roles may lag behind the leader's. If the local copy allows
//! a request, `authorize` trusts that copy. Before refusing one, it catches up and checks again.
//! `authorize_latest` and `authorize_write` may also catch up before they allow a request.

use crate::access::audit::{self, Attempt};
use crate::access::logins::{Claim, Logins};
use crate::api::node_service::NodeService;
use crate::peers::address_book::Stage;
use crate::requests::engine::Backend;
use crate::requests::operations::initial_op_number;
use crate::requests::router::Router;
use kv_cluster::Reservation;
use kv_cluster::auth::{Channel, Client, Credentials};
use kv_cluster::join::{Enrollment, EnrollmentRequest};
use kv_cluster::protocol::{ClientIdLease, NodeError};
use kv_cluster::tls::PeerCertificate;
use kv_cluster::tls::rotation::RotationRequest;
use kv_http::metrics::{RequestKind, RequestOutcome, Ticket};
use kv_store::auth::{Auth, AuthError, Caller, Secret};
use kv_store::{MAX_OPERATIONS, Operation, Requirement, Store};
use kvclient::protocol::Op;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::ops::Deref;
use std::rc::Rc;
use tokio::sync::Semaphore;

/// The maximum number of ranges and read-only transactions in progress on one connection.
pub(crate) const MAX_RANGES: usize = 64;

/// Whether an operation counts towards [`MAX_RANGES`]: it only reads, or may return many pairs.
pub(crate) fn needs_range_permit(operation: &Operation) -> bool {
    operation.only_reads() || operation.max_pairs() > MAX_OPERATIONS as u64
}

/// The version of the protocol that a client speaks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientVersion {
    Current,
    /// The client cannot log in, and cannot decode [`NodeError::Auth`].
    Legacy,
}

/// A successful request about the replacement of the certificate authority (CA). The audit log
/// needs it to recognize repetitions.
pub(super) struct LastRotation {
    pub(super) request: RotationRequest,
    /// The new CA's certificate in the response.
    pub(super) certificate: String,
}

/// The server, restricted to what one client may do. Clones share the same session.
#[derive(Clone)]
pub(crate) struct Session(pub(crate) Rc<State>);

/// The state of a [`Session`].
pub(crate) struct State {
    pub(crate) node: NodeService,
    pub(crate) logins: Rc<Logins>,
    pub(crate) client: Client,
    version: ClientVersion,
    /// The user whose credentials have been verified.
    login: OnceCell<Caller>,
    /// Whether the client's certificate has been accepted as a member's.
    was_member: Cell<bool>,
    /// The client IDs that were assigned in this session.
    pub(super) client_ids: RefCell<BTreeSet<u32>>,
    /// The operation ID that was reserved in the handshake, until it is used.
    pub(super) reserved_op: Cell<Option<Op>>,
    /// The last request about the CA, if it succeeded.
    pub(super) last_rotation: Cell<Option<LastRotation>>,
    /// The action that the audit log shows as pending, while the client repeats it.
    pending_action: Cell<Option<String>>,
    /// Limits the ranges that the client's pipelined requests collect at a time.
    pub(super) range_permits: Semaphore,
}

impl Deref for Session {
    type Target = State;

    fn deref(&self) -> &State {
        &self.0
    }
}

/// Creates the sessions of one server.
#[derive(Clone)]
pub(crate) struct Sessions {
    pub(crate) node: NodeService,
    pub(crate) logins: Rc<Logins>,
}

impl Sessions {
    /// Opens a session for a client of the current version.
    pub(crate) fn open(&self, client: Client) -> Session {
        self.open_with_version(client, ClientVersion::Current)
    }

    pub(crate) fn open_with_version(&self, client: Client, version: ClientVersion) -> Session {
        Session(Rc::new(State {
            node: self.node.clone(),
            logins: self.logins.clone(),
            client,
            version,
            login: OnceCell::new(),
            was_member: Cell::new(false),
            client_ids: RefCell::default(),
            reserved_op: Cell::new(None),
            last_rotation: Cell::new(None),
            pending_action: Cell::new(None),
            range_permits: Semaphore::new(MAX_RANGES),
        }))
    }
}

impl Session {
    /// Returns a session for the same connection, with other credentials.
    pub(crate) fn with_credentials(&self, credentials: Credentials) -> Session {
        let client = Client { credentials: Some(credentials), ..self.client.clone() };
        Sessions { node: self.node.clone(), logins: self.logins.clone() }.open(client)
    }

    /// Starts to count and time a request of the client.
    pub(crate) fn begin_request(&self, kind: RequestKind) -> Ticket<'_> {
        self.node.router.engine.meter.metrics.requests.begin(kind)
    }

    /// Redeems a join token.
    pub(crate) async fn enroll(
        &self,
        request: &EnrollmentRequest,
    ) -> Result<Enrollment, NodeError> {
        let ticket = self.begin_request(RequestKind::Admin);
        let enrollment = self.node.issuer.redeem(request).await;
        ticket.finish(RequestOutcome::of(&enrollment));
        let action = match &enrollment {
            Ok(enrollment) => format!("use a join token for {}", enrollment.server),
            Err(_) => "use a join token".to_owned(),
        };
        audit::record(&self.client, &Caller::Anonymous, &action, &enrollment);
        enrollment
    }

    /// Reserves a client ID during the handshake, so that a write can follow without another round
    /// trip. `is_traced` says whether the client writes a trace. Returns `None` if this server is
    /// not ready, has been removed or is excluded.
    pub(crate) fn reserve(&self, is_traced: bool) -> Option<Reservation> {
        let status = self.node.health.status();
        if !status.ready
            || status.removed
            || self.node.admission.address_book.stage() == Stage::Excluded
        {
            return None;
        }
        let lease =
            if is_traced { self.traced_lease() } else { self.node.router.client_ids.lease() };
        let reservation = Reservation { lease, status };
        self.client_ids.borrow_mut().insert(reservation.lease.client_id);
        self.reserved_op.set(Some(reservation.op()));
        Some(reservation)
    }

    /// Returns a client ID for a client that writes a trace, where operation numbers should be
    /// short.
    ///
    /// The operation's number is the number of times that this server has started. If an earlier
    /// start assigned the same ID, its number was lower, so the new operation is not taken for a
    /// retry. If the store may already have a session for the ID, the usual time-based number is
    /// used instead.
    fn traced_lease(&self) -> ClientIdLease {
        let Router { client_ids, engine, .. } = &*self.node.router;
        let earlier_starts = u64::from(engine.wal.incarnation()).saturating_sub(1);
        let lease = client_ids.lease_unused(earlier_starts);
        let is_unused = matches!(&engine.backend, Backend::Store(store)
            if !store.replica.with_machine(|machine| machine.inner.has_session(lease.client_id)));
        if is_unused { lease } else { ClientIdLease { last_op: initial_op_number(), ..lease } }
    }

    /// Returns the server itself, which checks nothing.
    pub(super) fn node(&self) -> NodeService {
        self.node.clone()
    }

    /// Calls `f` with this server's store. Returns `None` for the lab service, which has no users.
    pub(super) fn with_store<T>(&self, f: impl FnOnce(&Store) -> T) -> Option<T> {
        let Backend::Store(store_server) = &self.node.router.engine.backend else { return None };
        Some(store_server.with_store(f))
    }

    pub(super) fn with_auth<T>(&self, f: impl FnOnce(&Auth) -> T) -> Option<T> {
        self.with_store(|store| f(store.auth()))
    }

    pub(super) fn is_auth_enabled(&self) -> bool {
        self.with_auth(|auth| auth.enabled) == Some(true)
    }

    /// Waits until this server has executed everything that was committed before this call.
    pub(crate) async fn catch_up(&self) -> Result<(), NodeError> {
        self.node.router.caught_up_store().await.map(drop)
    }

    /// Like [`catch_up`](Self::catch_up), but fails at once if no leader is known. Does nothing
    /// for the lab service.
    async fn catch_up_without_election(&self) -> Result<(), NodeError> {
        let engine = &self.node.router.engine;
        match engine.backend {
            Backend::Lab(_) => Ok(()),
            Backend::Store(_) if engine.raft().state().leader_id.is_none() => {
                Err(NodeError::NoLeader)
            }
            Backend::Store(_) => self.catch_up().await,
        }
    }

    /// Establishes who the client is: by its credentials if it has any and authentication is
    /// enabled, and otherwise by its connection.
    pub(super) async fn identify(&self) -> Result<Caller, AuthError> {
        let State { client, login, .. } = &**self;
        if client.credentials.is_some()
            && self.with_auth(|auth| auth.is_used() && !auth.enabled) == Some(true)
        {
            // Catch up, because authentication may have just been enabled through another server.
            let _ = self.catch_up_without_election().await;
        }

        let is_enabled = self.is_auth_enabled();
        if is_enabled && let Some(credentials) = &client.credentials {
            if let Some(caller) = login.get() {
                return Ok(caller.clone());
            }
            let caller = self.verify_credentials(credentials).await?;
            return Ok(login.get_or_init(|| caller).clone());
        }

        match &client.channel {
            Channel::Server => Ok(Caller::Server),
            Channel::ServerCertificate(certificate) => self.identify_server(certificate).await,
            Channel::Certificate(name) => {
                Ok(Caller::User { name: name.clone(), password_revision: None })
            }
            Channel::NoCertificate if !is_enabled => Err(AuthError::CertificateRequired),
            Channel::NoCertificate => Err(AuthError::LoginRequired),
            Channel::Plain => Ok(Caller::Anonymous),
        }
    }

    /// Verifies a token or a password. A wrong password is recorded in the audit log.
    async fn verify_credentials(&self, credentials: &Credentials) -> Result<Caller, AuthError> {
        let State { client, logins, .. } = &**self;
        match credentials {
            Credentials::Token(Secret(token)) => self
                .with_auth(|auth| logins.verify_token(auth, token))
                .unwrap_or(Err(AuthError::InvalidToken)),
            Credentials::Password(name, Secret(password)) => {
                let claims = self
                    .with_auth(|auth| Claim::candidates(auth, name, password))
                    .unwrap_or_default();
                let address = client.address.map(|address| address.ip());
                let result = logins.verify_any(address, &claims).await;

                if let Err(error) = &result {
                    // Leave out an unknown name: it may be a password in the wrong field.
                    let known_claim = claims.iter().find(|claim| claim.user.is_some());
                    let logged_name = known_claim.map_or("(unknown)", |claim| &claim.name);
                    audit::record_failed_login(client, logged_name, *error);
                }
                result
            }
        }
    }

    /// Identifies a client that presents a server's certificate, which must belong to a member.
    async fn identify_server(&self, certificate: &PeerCertificate) -> Result<Caller, AuthError> {
        let admission = &self.node.admission;
        if !admission.is_own_certificate(certificate) {
            // Catch up, because that server may have just been removed. Ignore a failure: its
            // status requests must work without a leader.
            let _ = self.catch_up_without_election().await;
        }
        if !admission.is_member(certificate).await {
            audit::record_former_member(&self.client);
            return Err(AuthError::UnknownCertificate);
        }
        self.was_member.set(true);
        Ok(Caller::Server)
    }

    /// Whether the client has acted as a member, and no longer is one.
    pub(super) fn is_former_member(&self) -> bool {
        matches!(&self.client.channel, Channel::ServerCertificate(certificate)
            if self.was_member.get() && !self.node.admission.is_known_member(certificate))
    }

    /// Whether the client has credentials that were not verified for `caller`, because
    /// authentication was disabled. If it has been enabled since, a denied request deserves a
    /// second attempt.
    pub(super) fn has_unused_credentials(&self, caller: &Caller) -> bool {
        self.client.credentials.is_some() && self.login.get() != Some(caller)
    }

    /// Whether the client's connection no longer admits it, which the store cannot know: it is a
    /// former member, or has no certificate although authentication is disabled.
    pub(super) fn has_lost_channel(&self) -> bool {
        match self.client.channel {
            Channel::NoCertificate => !self.is_auth_enabled(),
            _ => self.is_former_member(),
        }
    }

    /// Checks a requirement against this server's copy of the users and roles, without catching up.
    pub(super) fn permits(
        &self,
        caller: &Caller,
        requirement: Requirement<'_>,
    ) -> Result<(), AuthError> {
        self.with_store(|store| store.authorize(caller, requirement)).unwrap_or(Ok(()))
    }

    /// Returns the caller if it meets a requirement. A refusal is always based on the latest state
    /// of the cluster.
    pub(crate) async fn authorize<'a>(
        &self,
        attempt: impl Into<Attempt<'a>>,
    ) -> Result<Caller, NodeError> {
        let attempt = attempt.into();
        match self.known_caller() {
            Some(caller) if self.permits(&caller, attempt.requirement).is_ok() => Ok(caller),
            // Boxed, because every request would otherwise carry its state.
            _ => Box::pin(self.identify_and_authorize(attempt)).await,
        }
    }

    /// Returns the caller if it can be identified without waiting for the leader or hashing a
    /// password.
    fn known_caller(&self) -> Option<Caller> {
        let State { client, login, .. } = &**self;
        let caller = self.with_auth(|auth| match (&client.credentials, &client.channel) {
            (None, Channel::Plain) => Some(Caller::Anonymous),
            (None, Channel::Certificate(name)) => {
                Some(Caller::User { name: name.clone(), password_revision: None })
            }
            _ if !auth.enabled => None,
            (Some(Credentials::Token(Secret(token))), _) if login.get().is_none() => {
                let caller = self.logins.verify_token(auth, token).ok()?;
                Some(login.get_or_init(|| caller).clone())
            }
            _ => login.get().cloned(),
        });
        caller.flatten()
    }

    /// The slow path of [`authorize`](Self::authorize): identifies the client, and catches up with
    /// the leader before refusing it.
    async fn identify_and_authorize(&self, attempt: Attempt<'_>) -> Result<Caller, NodeError> {
        let requirement = attempt.requirement;
        let version = self.with_auth(Auth::version);
        let mut identity = match self.identify().await {
            Ok(caller) if self.permits(&caller, requirement).is_ok() => return Ok(caller),
            identity => identity,
        };

        // Catch up before refusing, and identify the client again if users or roles have changed.
        self.catch_up_without_election().await?;
        if self.with_auth(Auth::version) != version {
            identity = self.identify().await;
        }

        let caller = identity.map_err(|error| self.deny(&Caller::Anonymous, attempt, error))?;
        self.permits(&caller, requirement).map_err(|error| self.deny(&caller, attempt, error))?;
        Ok(caller)
    }

    /// Records a denial, and returns the error for the client.
    fn deny(&self, caller: &Caller, attempt: Attempt<'_>, error: AuthError) -> NodeError {
        self.record_denial(caller, attempt, error);
        self.error_for_client(error)
    }

    /// Records a denial if the audit log includes them.
    pub(crate) fn record_denial(&self, caller: &Caller, attempt: Attempt<'_>, error: AuthError) {
        if self.node.settings.audit {
            audit::record_denial(&self.client, caller, attempt, error);
        }
    }

    /// Runs an administrative request, and records it even if the client hangs up.
    pub(super) async fn run_and_record<T>(
        &self,
        caller: &Caller,
        action: &str,
        request: impl Future<Output = Result<T, NodeError>>,
    ) -> Result<T, NodeError> {
        let result = audit::record_if_cancelled(&self.client, caller, Some(action), request).await;
        if matches!(result, Err(NodeError::UnderWay)) {
            self.record_pending(caller, action);
        } else {
            self.pending_action.set(None);
            audit::record(&self.client, caller, action, &result);
        }
        result
    }

    /// Records an incomplete change once, however often the client repeats its request.
    pub(super) fn record_pending(&self, caller: &Caller, action: &str) {
        let previous = self.pending_action.replace(Some(action.to_owned()));
        if previous.as_deref() != Some(action) {
            audit::record_pending(&self.client, caller, action);
        }
    }

    /// Like [`authorize`](Self::authorize), for requests that are not checked again later: a
    /// success is also based on the latest state.
    pub(crate) async fn authorize_latest<'a>(
        &self,
        attempt: impl Into<Attempt<'a>>,
    ) -> Result<Caller, NodeError> {
        // Only a user's rights depend on the users and roles, so a server need not wait for them.
        let acts_as_server = self.client.credentials.is_none()
            && matches!(self.client.channel, Channel::Server | Channel::ServerCertificate(_));
        if !acts_as_server {
            self.catch_up_without_election().await?;
        }
        self.authorize_write(attempt).await
    }

    /// Like [`authorize`](Self::authorize), for a request that waits for a leader. The log checks
    /// users again, but not whether the client [has lost its channel](Self::has_lost_channel), so a
    /// leader must confirm that first.
    pub(super) async fn authorize_write<'a>(
        &self,
        attempt: impl Into<Attempt<'a>>,
    ) -> Result<Caller, NodeError> {
        match &self.client.channel {
            Channel::NoCertificate => Box::pin(self.catch_up()).await?,
            Channel::ServerCertificate(peer) if !self.node.admission.is_own_certificate(peer) => {
                Box::pin(self.catch_up_without_election()).await?;
            }
            _ => {}
        }
        self.authorize(attempt).await
    }

    /// Runs a read. If users or roles change while it waits for the leader, it is authorized again.
    /// The caller pins `read`, which would otherwise take twice its space.
    pub(super) async fn guard_read<'a, T>(
        &self,
        attempt: impl Into<Attempt<'a>> + Copy,
        read: impl Future<Output = Result<T, NodeError>> + Unpin,
    ) -> Result<T, NodeError> {
        self.authorize(attempt).await?;
        let version = self.with_auth(Auth::version);
        let result = read.await;
        if self.with_auth(Auth::version) != version || self.is_former_member() {
            self.authorize(attempt).await?;
        }
        result
    }

    /// Returns an error that this client can decode.
    pub(super) fn error_for_client(&self, error: AuthError) -> NodeError {
        match self.version {
            ClientVersion::Current => error.into(),
            ClientVersion::Legacy => NodeError::Invalid(error.to_string()),
        }
    }
}
