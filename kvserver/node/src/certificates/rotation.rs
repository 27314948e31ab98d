//! Replaces the cluster's certificate authority (CA). The replicated state says which [`Step`] the
//! servers should reach. Each server moves its own files there and reports back, so a server that
//! was down catches up by itself.
//!
//! Invariants
//! - No server presents a certificate from the new CA until all members trust it.
//! - The new key goes from member to member. It is never in the log, and therefore in no backup.
//! - No join token is valid during or after a rotation unless it was created after its end.

use crate::certificates::issuer::Issuer;
use crate::error::invalid;
use crate::peers::connections::RESPONSE_TIMEOUT;
use crate::requests::metadata::Metadata;
use crate::storage::cluster_files::format_servers;
use futures::future::join_all;
use kv_cluster::certificates::current_year;
use kv_cluster::protocol::NodeError;
use kv_cluster::tls::rotation::{RotationRequest, RotationStatus, Step};
use kv_cluster::tls::{Authority, RELOAD_TIME};
use labrpc::context;
use labrpc::system::unix_time;
use labrpc::tcp::MAX_BACKOFF;
use raft::core::Server;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The replicated state of the latest rotation, that is, replacement of the CA.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Rotation {
    /// A cluster that is restored from a backup has another name, and ignores this state.
    cluster: String,
    /// The new CA's certificate in PEM format.
    pub(crate) certificate: String,
    /// The step that the servers should reach.
    pub(crate) target: Step,
    /// The step that each server has reached.
    steps: BTreeMap<Server, Step>,
}

impl Metadata for Option<Rotation> {
    const NAME: &str = "authority";
}

impl Rotation {
    fn step(&self, server: Server) -> Step {
        // A server that has joined since the end has never known the old CA.
        let default_step =
            if self.target == Step::Finished { Step::Finished } else { Step::NotStarted };
        self.steps.get(&server).copied().unwrap_or(default_step)
    }

    fn lagging_servers(&self, servers: &BTreeSet<Server>, step: Step) -> BTreeSet<Server> {
        servers.iter().copied().filter(|server| self.step(*server) < step).collect()
    }

    fn has_majority_at(&self, members: &BTreeSet<Server>, step: Step) -> bool {
        2 * self.lagging_servers(members, step).len() < members.len()
    }
}

impl Issuer {
    /// Returns the latest rotation that this server knows of.
    fn rotation_state(&self) -> Option<Rotation> {
        self.router
            .metadata::<Option<Rotation>>()
            .filter(|state| state.cluster == self.peers.admission.address_book.cluster)
    }

    pub(crate) async fn latest_rotation(&self) -> Result<Option<Rotation>, NodeError> {
        self.router.caught_up_store().await?;
        Ok(self.rotation_state())
    }

    /// Whether the cluster or this server is in the middle of a rotation.
    pub(crate) fn is_rotating(&self) -> bool {
        self.rotation_state().is_some_and(|state| state.step(self.settings.me) < Step::Finished)
    }

    /// Like `is_rotating`, but also considers the end of the log, which a restarted server applies
    /// only when it hears from a leader.
    fn may_be_rotating(&self) -> bool {
        let Ok(store) = self.router.store() else { return false };
        let (applied, _) = store.replica.with_log(|log| log.applied);
        self.is_rotating() || self.rotation_index.is_some_and(|index| index > applied)
    }

    /// Changes the state, unless another rotation has replaced this one.
    async fn update_rotation(
        &self,
        rotation: &Rotation,
        change: impl Fn(&mut Rotation),
    ) -> Result<(), NodeError> {
        let update = |state: &mut Option<Rotation>| {
            if let Some(state) = state
                && state.certificate == rotation.certificate
            {
                change(state);
            }
            Ok(())
        };
        self.router.update_metadata(update).await
    }

    /// Handles an operator's request, and returns how far each server has got. A request does not
    /// wait for the servers, so `kv` repeats it.
    pub(crate) async fn rotate(
        &self,
        request: RotationRequest,
    ) -> Result<RotationStatus, NodeError> {
        let members = self.peers.raft.members().all();
        let mut status =
            RotationStatus { has_key: self.issuer_files().is_some(), ..RotationStatus::default() };
        if request != RotationRequest::Status {
            status.down = self.unresponsive_servers(&members).await;
            let responsive = &members - &status.down;
            match request {
                RotationRequest::Start => self.start_rotation(&members, &responsive).await?,
                _ => self.finish_rotation(&members, &responsive).await?,
            }
        }

        if let Some(state) = self.rotation_state() {
            status.steps = members.iter().map(|member| (*member, state.step(*member))).collect();
            status.certificate = state.certificate;
        }
        Ok(status)
    }

    /// Returns the other servers that answer neither of two status requests.
    async fn unresponsive_servers(&self, servers: &BTreeSet<Server>) -> BTreeSet<Server> {
        let probes =
            servers.iter().filter(|server| **server != self.settings.me).map(async |server| {
                if self.peers.status(*server).await.is_some() {
                    return None;
                }
                // The connection to a server that has just restarted may still be backing off.
                sleep(MAX_BACKOFF).await;
                if self.peers.status(*server).await.is_none() { Some(*server) } else { None }
            });
        join_all(probes).await.into_iter().flatten().collect()
    }

    /// Returns why this server cannot take part in a rotation.
    pub(crate) fn rotation_blocker(&self) -> Option<String> {
        match self.issuer_files() {
            Some(files) => files.check_replaceable().err().map(|error| error.to_string()),
            None => Some("it does not have the CA's key".to_owned()),
        }
    }

    /// Generates a new CA for the servers to trust, unless a rotation is already in progress.
    async fn start_rotation(
        &self,
        members: &BTreeSet<Server>,
        responsive: &BTreeSet<Server>,
    ) -> Result<(), NodeError> {
        let current = self.latest_rotation().await?;
        if let Some(state) = &current
            && state.target < Step::Finished
        {
            // A rotation is in progress. Replace it only if it has not reached a majority, and no
            // responding server has its key. No client has been given its certificate in that case.
            let is_established = state.has_majority_at(members, Step::TrustsBoth);
            if is_established || self.obtain_authority(state).await.is_some() {
                return Ok(());
            }
        }

        for server in responsive {
            self.check_can_rotate(*server).await?;
        }

        // Generate the new CA, and publish its certificate unless another server was faster.
        let authority = Authority::generate(current_year()).map_err(invalid)?;
        let rotation = Rotation {
            cluster: self.peers.admission.address_book.cluster.clone(),
            certificate: authority.certificate_pem(),
            target: Step::TrustsBoth,
            steps: members.iter().map(|member| (*member, Step::NotStarted)).collect(),
        };

        let publish_if_unchanged = |state: &mut Option<Rotation>| {
            let latest = state.as_ref().filter(|state| state.cluster == rotation.cluster);
            let is_unchanged = latest == current.as_ref();
            if is_unchanged {
                *state = Some(rotation.clone());
            }
            Ok::<_, NodeError>(is_unchanged)
        };
        let is_published = self.router.update_metadata(publish_if_unchanged).await?;

        // Store the key only now, so that a rotation that fails to start leaves nothing behind.
        if is_published {
            self.advance_files(authority, Step::TrustsBoth).await?;
        }
        Ok(())
    }

    /// Asks a server whether it can take part in a rotation.
    async fn check_can_rotate(&self, server: Server) -> Result<(), NodeError> {
        let blocker = match self.peers.get(server) {
            Ok(peer) => peer.control.cannot_rotate(context()).await.map_err(|_| {
                invalid(format!(
                    "cannot replace the CA: {server} has stopped responding, or runs an earlier \
                     version. Upgrade all servers if necessary, and try again"
                ))
            })?,
            // There is no connection to this server itself.
            Err(_) => self.rotation_blocker(),
        };
        let Some(cause) = blocker else { return Ok(()) };
        Err(invalid(format!(
            "cannot replace the CA on {server}: {cause}. Replace the files yourself, as described \
             under \"Replace the CA\" in the manual"
        )))
    }

    /// Moves the target one step towards the end, if the servers have reached the current one.
    async fn finish_rotation(
        &self,
        members: &BTreeSet<Server>,
        responsive: &BTreeSet<Server>,
    ) -> Result<(), NodeError> {
        let state = self.latest_rotation().await?.ok_or_else(|| {
            invalid("cannot finish: the CA is not being replaced. Run `kv cluster rotate-ca` first")
        })?;

        let target = match state.target {
            Step::NotStarted | Step::TrustsBoth => {
                let missing = state.lagging_servers(members, Step::TrustsBoth);
                if !missing.is_empty() {
                    return Err(invalid(format!(
                        "cannot finish: the new CA has not reached {}, which would be locked out. \
                         Start or remove those servers, then run `kv cluster rotate-ca` again",
                        format_servers(&missing)
                    )));
                }
                // Expire all join tokens. They were issued under the old CA, but would now hand out
                // the new key.
                let now = unix_time().as_secs();
                self.update_latest(|announcements| {
                    for token in announcements.invitations.values_mut() {
                        token.expiry = token.expiry.min(now);
                    }
                    Ok(())
                })
                .await?;
                Step::Switched
            }
            // A slow server counts as unresponsive, and locking it out must not cost the quorum.
            Step::Switched
                if state.lagging_servers(responsive, Step::Switched).is_empty()
                    && state.has_majority_at(members, Step::Switched) =>
            {
                Step::Finished
            }
            Step::Switched | Step::Finished => return Ok(()),
        };

        self.update_rotation(&state, |state| state.target = state.target.max(target)).await
    }

    /// Returns the new CA with its key, from this server's files or from another member.
    async fn obtain_authority(&self, state: &Rotation) -> Option<Authority> {
        let authority_from_key = |key| Authority::from_pem(&state.certificate, key);
        if let Some(authority) =
            self.authority().and_then(|authority| authority_from_key(authority.shareable_key()?))
        {
            return Some(authority);
        }

        let requests = self.peers.raft.members().all().into_iter().map(async |member| {
            let request = self.peers.get(member).ok()?.control.authority_key(context());
            match timeout(RESPONSE_TIMEOUT, request).await {
                Ok(Ok(Some(key))) => authority_from_key(key),
                _ => None,
            }
        });
        join_all(requests).await.into_iter().flatten().next()
    }

    /// Brings this server's certificate files to a step, on another thread.
    async fn advance_files(&self, authority: Authority, step: Step) -> Result<(), NodeError> {
        let files =
            self.issuer_files().ok_or_else(|| invalid("this server does not have the CA's key"))?;
        let result = labrpc::system::run_blocking(move || files.advance(&authority, step)).await;
        result.map_err(invalid)?.map_err(invalid)
    }

    /// Keeps this server's files at the step that the cluster has reached.
    pub(crate) async fn follow_rotations(self: Rc<Self>) {
        let mut last_problem = None;
        loop {
            sleep(POLL_INTERVAL).await;
            let switch_result = self.switch_if_left_behind().await;
            let step_result = self.take_next_step().await;

            // Log the first of the two errors, unless it was the last one logged.
            let result = switch_result.and(step_result);
            if let Err(NodeError::Invalid(problem)) = result
                && last_problem.as_ref() != Some(&problem)
            {
                tracing::error!("cannot move to the new CA: {problem}");
                last_problem = Some(problem);
            }
        }
    }

    /// Moves this server's files to the target step if they are behind, and reports that.
    async fn take_next_step(&self) -> Result<(), NodeError> {
        let me = self.settings.me;
        let is_behind = |state: &Rotation| state.step(me) < state.target;
        if !self.rotation_state().is_some_and(|state| is_behind(&state)) {
            return Ok(());
        }
        // Check again with the latest state: this server may be replaying an earlier rotation.
        let Some(state) = self.latest_rotation().await?.filter(is_behind) else { return Ok(()) };
        let Some(authority) = self.obtain_authority(&state).await else { return Ok(()) };

        // Change the files, wait until TLS has reloaded them, and only then report the step.
        self.advance_files(authority, state.target).await?;
        sleep(RELOAD_TIME).await;
        let report_step = |latest: &mut Rotation| {
            latest.steps.insert(me, state.target);
        };
        self.update_rotation(&state, report_step).await?;
        tracing::info!(step = ?state.target, "replacing the CA");
        Ok(())
    }

    /// Switches to a certificate from the new CA if the other servers have finished the rotation
    /// without this one.
    ///
    /// They then refuse its old certificate, so it cannot learn the target step from the log.
    /// Instead, it looks at the certificates of the servers with which connections are refused.
    async fn switch_if_left_behind(&self) -> Result<(), NodeError> {
        let Some(files) = self.issuer_files() else { return Ok(()) };
        // Outside a rotation, a certificate from another CA is the operator's choice.
        if self.peers.refusals.borrow().is_empty() || !self.may_be_rotating() {
            return Ok(());
        }
        let Ok(authority) = files.authority() else { return Ok(()) };

        // Go on only if this server has the new CA's key, but still a certificate from the old CA.
        if !authority.is_generated() || authority.has_issued(&files.files.certificate) {
            return Ok(());
        }

        let refusing_servers: Vec<Server> = self.peers.refusals.borrow().keys().copied().collect();
        let certificates = join_all(
            refusing_servers.iter().map(|server| self.peers.admission.fetch_certificate(*server)),
        )
        .await;
        if certificates.iter().flatten().any(|certificate| certificate.is_issued_by(&authority)) {
            self.advance_files(authority, Step::Switched).await?;
        }
        Ok(())
    }
}
