//! A client's view of the server: establishes who the client is, and checks its permissions.

use crate::access::audit;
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
use kv_store::auth::{Auth, AuthError, Caller};
use kv_store::{MAX_OPERATIONS, Operation, Requirement, Store};
use kvclient::protocol::Op;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::ops::Deref;
use std::rc::Rc;
use tokio::sync::Semaphore;

/// The maximum number of ranges and read-only transactions in progress on one connection.
pub(crate) const MAX_RANGES: usize = 64;

/// Whether an operation counts towards [`MAX_RANGES`].
pub(crate) fn has_ranges(operation: &Operation) -> bool {
    operation.only_reads() || operation.max_pairs() > MAX_OPERATIONS as u64
}

/// The server, restricted to what one client may do. Clones share the same session.
#[derive(Clone)]
pub(crate) struct Session(pub(crate) Rc<State>);

pub(crate) struct State {
    pub(crate) node: NodeService,
    pub(crate) logins: Rc<Logins>,
    pub(crate) client: Client,
    /// Whether the client is too old to decode [`NodeError::Auth`].
    is_legacy: bool,
    /// The user whose credentials have been verified.
    login: OnceCell<Caller>,
    /// Whether the client's certificate has been accepted as a member's.
    was_member: Cell<bool>,
    /// The client IDs that were assigned in this session.
    pub(super) client_ids: RefCell<BTreeSet<u32>>,
    /// The operation ID that was reserved in the handshake, until it is used.
    pub(super) reserved_op: Cell<Option<Op>>,
    /// The last successful request about the CA, and the new CA's certificate in its response.
    pub(super) last_rotation: Cell<Option<(RotationRequest, String)>>,
    /// Limits the ranges that the client's pipelined requests collect at a time.
    pub(super) ranges: Semaphore,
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
    pub(crate) fn open(&self, client: Client, is_legacy: bool) -> Session {
        Session(Rc::new(State {
            node: self.node.clone(),
            logins: self.logins.clone(),
            client,
            is_legacy,
            login: OnceCell::new(),
            was_member: Cell::new(false),
            client_ids: RefCell::default(),
            reserved_op: Cell::new(None),
            last_rotation: Cell::new(None),
            ranges: Semaphore::new(MAX_RANGES),
        }))
    }
}

impl Session {
    /// Returns a session for the same connection, with other credentials.
    pub(crate) fn with_credentials(&self, credentials: Credentials) -> Session {
        let client = Client { credentials: Some(credentials), ..self.client.clone() };
        Sessions { node: self.node.clone(), logins: self.logins.clone() }.open(client, false)
    }

    /// Redeems a join token.
    pub(crate) async fn enroll(
        &self,
        request: &EnrollmentRequest,
    ) -> Result<Enrollment, NodeError> {
        let enrollment = self.node.issuer.redeem(request).await;
        let server = enrollment
            .as_ref()
            .map(|enrollment| format!(" for {}", enrollment.server))
            .unwrap_or_default();
        audit::record(
            &self.client,
            &Caller::Anonymous,
            &format!("use a join token{server}"),
            &enrollment,
        );
        enrollment
    }

    /// Reserves a client ID, unless the client is better off with another server.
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

    /// Returns an unused ID whose operation number is short: the number of this server's start. So
    /// even if an earlier start has assigned the same ID, the operation is not taken for a retry.
    fn traced_lease(&self) -> ClientIdLease {
        let Router { client_ids, engine, .. } = &*self.node.router;
        let lease = client_ids.lease_unused(u64::from(engine.wal.incarnation()).saturating_sub(1));
        let is_unused = matches!(&engine.backend, Backend::Store(store)
            if !store.replica.with_machine(|machine| machine.store.has_session(lease.client_id)));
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

    fn with_auth<T>(&self, f: impl FnOnce(&Auth) -> T) -> Option<T> {
        self.with_store(|store| f(store.auth()))
    }

    pub(super) fn is_auth_enabled(&self) -> bool {
        self.with_auth(|auth| auth.enabled) == Some(true)
    }

    /// Waits until this server has executed everything that was committed before this call.
    pub(crate) async fn catch_up(&self) -> Result<(), NodeError> {
        self.node.router.caught_up_store().await.map(drop)
    }

    /// Like [`catch_up`](Self::catch_up), but does not wait for an election.
    async fn refresh(&self) -> Result<(), NodeError> {
        let engine = &self.node.router.engine;
        match engine.backend {
            Backend::Lab(_) => Ok(()),
            Backend::Store(_) if engine.raft().state().leader_id.is_none() => {
                Err(NodeError::NoLeader)
            }
            Backend::Store(_) => self.catch_up().await,
        }
    }

    async fn identify(&self) -> Result<Caller, AuthError> {
        let State { client, login, .. } = &**self;
        if client.credentials.is_some()
            && self.with_auth(|auth| auth.is_used() && !auth.enabled) == Some(true)
        {
            // Authentication may have just been enabled through another server.
            let _ = self.refresh().await;
        }

        let is_enabled = self.is_auth_enabled();
        let Some(credentials) = client.credentials.as_ref().filter(|_| is_enabled) else {
            return match &client.channel {
                Channel::Server => Ok(Caller::Server),
                Channel::ServerCertificate(certificate) => self.identify_server(certificate).await,
                Channel::Certificate(name) => {
                    Ok(Caller::User { name: name.clone(), password_revision: None })
                }
                Channel::NoCertificate if !is_enabled => Err(AuthError::CertificateRequired),
                Channel::NoCertificate => Err(AuthError::LoginRequired),
                Channel::Plain => Ok(Caller::Anonymous),
            };
        };

        if let Some(caller) = login.get() {
            return Ok(caller.clone());
        }

        let logins = &self.logins;
        let caller = match credentials {
            Credentials::Token(token) => self
                .with_auth(|auth| logins.verify_token(auth, &token.0))
                .unwrap_or(Err(AuthError::InvalidToken))?,
            Credentials::Password(name, password) => {
                let claims = self
                    .with_auth(|auth| Claim::candidates(auth, name, &password.0))
                    .unwrap_or_default();
                // An unknown name may be a password that was typed into the wrong field.
                let known_claim = claims.iter().find(|claim| claim.user.is_some());
                let logged_name = known_claim.map_or("(unknown)", |claim| &claim.name);
                let result =
                    logins.verify_any(client.address.map(|address| address.ip()), &claims).await;
                result
                    .inspect_err(|error| audit::record_failed_login(client, logged_name, *error))?
            }
        };
        Ok(login.get_or_init(|| caller).clone())
    }

    async fn identify_server(&self, certificate: &PeerCertificate) -> Result<Caller, AuthError> {
        let admission = &self.node.admission;
        if !admission.is_own_certificate(certificate) {
            // The server may have just been removed. Its status requests must work without a
            // leader.
            let _ = self.refresh().await;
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

    /// Returns a function that tells whether a stream that starts now has lost the identity with
    /// which it started.
    pub(crate) fn watch_identity(&self) -> impl Fn() -> bool {
        let was_enabled = self.is_auth_enabled();
        let keeps_identity = || match &self.client.channel {
            Channel::Certificate(name) => {
                self.with_auth(|auth| auth.users.contains_key(name)) == Some(true)
            }
            channel => matches!(channel, Channel::Server | Channel::ServerCertificate(_)),
        };
        move || {
            self.is_former_member() || (!was_enabled && self.is_auth_enabled() && !keeps_identity())
        }
    }

    pub(super) fn permits(
        &self,
        caller: &Caller,
        requirement: Requirement<'_>,
    ) -> Result<(), AuthError> {
        self.with_store(|store| store.authorize(caller, requirement)).unwrap_or(Ok(()))
    }

    /// Returns the caller if it meets a requirement. A refusal is always based on the latest state
    /// of the cluster.
    pub(crate) async fn authorize(
        &self,
        requirement: Requirement<'_>,
    ) -> Result<Caller, NodeError> {
        match self.known_caller() {
            Some(caller) if self.permits(&caller, requirement).is_ok() => Ok(caller),
            // Boxed, because every request would otherwise carry its state.
            _ => Box::pin(self.verify(requirement)).await,
        }
    }

    /// Returns the caller if that takes no waiting.
    fn known_caller(&self) -> Option<Caller> {
        let State { client, login, .. } = &**self;
        self.with_auth(|auth| match (&client.credentials, &client.channel) {
            (None, Channel::Plain) => Some(Caller::Anonymous),
            (None, Channel::Certificate(name)) => {
                Some(Caller::User { name: name.clone(), password_revision: None })
            }
            (Some(Credentials::Token(token)), _) if auth.enabled && login.get().is_none() => {
                let caller = self.logins.verify_token(auth, &token.0).ok()?;
                Some(login.get_or_init(|| caller).clone())
            }
            _ => login.get().filter(|_| auth.enabled).cloned(),
        })?
    }

    async fn verify(&self, requirement: Requirement<'_>) -> Result<Caller, NodeError> {
        let version = self.with_auth(Auth::version);
        let mut caller = match self.identify().await {
            Ok(caller) if self.permits(&caller, requirement).is_ok() => return Ok(caller),
            result => result,
        };

        self.refresh().await?;
        if self.with_auth(Auth::version) != version {
            caller = self.identify().await;
        }

        let deny = |caller: &Caller, error| {
            if self.node.settings.audit {
                audit::record_denial(&self.client, caller, requirement, error);
            }
            self.error(error)
        };
        let caller = caller.map_err(|error| deny(&Caller::Anonymous, error))?;
        self.permits(&caller, requirement).map_err(|error| deny(&caller, error))?;
        Ok(caller)
    }

    /// Like [`authorize`](Self::authorize), for requests that are not checked again later: a
    /// success is also based on the latest state.
    pub(crate) async fn authorize_latest(
        &self,
        requirement: Requirement<'_>,
    ) -> Result<Caller, NodeError> {
        if !matches!(self.client.channel, Channel::Server | Channel::ServerCertificate(_))
            || self.client.credentials.is_some()
        {
            self.refresh().await?;
        }
        self.authorize_write(requirement).await
    }

    /// Like [`authorize`](Self::authorize), for a request that waits for a leader. The log checks
    /// users again, but not whether a server's certificate still belongs to a member, so a leader
    /// must confirm that first.
    pub(super) async fn authorize_write(
        &self,
        requirement: Requirement<'_>,
    ) -> Result<Caller, NodeError> {
        if let Channel::ServerCertificate(certificate) = &self.client.channel
            && !self.node.admission.is_own_certificate(certificate)
        {
            Box::pin(self.refresh()).await?;
        }
        self.authorize(requirement).await
    }

    /// Runs a read. If users or roles change while it waits for the leader, it is authorized again.
    /// The caller pins `read`, which would otherwise take twice its space.
    pub(super) async fn guard_read<T>(
        &self,
        requirement: Requirement<'_>,
        read: impl Future<Output = Result<T, NodeError>> + Unpin,
    ) -> Result<T, NodeError> {
        self.authorize(requirement).await?;
        let version = self.with_auth(Auth::version);
        let result = read.await;
        if self.with_auth(Auth::version) != version || self.is_former_member() {
            self.authorize(requirement).await?;
        }
        result
    }

    /// Returns an error that this client can decode.
    pub(super) fn error(&self, error: AuthError) -> NodeError {
        if self.is_legacy { NodeError::Invalid(error.to_string()) } else { error.into() }
    }
}
