//! Creates and redeems [join tokens](kv_cluster::join).
//!
//! Invariant: a token admits one machine, whichever servers it is presented to. The cluster stores only its hash.

use crate::access::audit;
use crate::access::logins::unix_time;
use crate::access::secrets::random_bytes;
use crate::membership::announcements::{Announcements, Invitation};
use crate::requests::node_service::{CONFIRMATION_TIMEOUT, NodeService};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kv_cluster::auth::Client;
use kv_cluster::certificates::anchor;
use kv_cluster::join::{Enrollment, EnrollmentRequest, JoinToken};
use kv_cluster::protocol::NodeError;
use kv_store::auth::{Caller, Secret};
use std::fs;
use std::path::PathBuf;

/// How long an expired token is remembered, so that the reason for refusing it can be given.
const MEMORY_SECONDS: u64 = 7 * 86_400;

fn fingerprint(Secret(secret): &Secret<[u8; 16]>) -> String {
    STANDARD.encode(hmac_sha256::Hash::hash(secret))
}

fn refusal(why: &str) -> NodeError {
    NodeError::Invalid(format!("the join token {why}. Create a new one with `kv cluster token`"))
}

impl NodeService {
    /// Returns the files of the cluster's certificate authority: the certificate and the key.
    fn authority_files(&self) -> Result<[PathBuf; 2], NodeError> {
        let files = self.0.tls.as_ref().zip(self.0.settings.authority_key.clone());
        files.map(|(tls, key)| [tls.files().authority.clone(), key]).ok_or_else(|| {
            NodeError::Invalid(format!(
                "cannot use join tokens: {} does not have the key of the cluster's certificate authority. Create the \
                 cluster with --security-auto, or set --security-authority-key",
                self.0.settings.me
            ))
        })
    }

    /// Changes the announcements, starting from their latest state.
    async fn update_latest<T>(
        &self,
        change: impl Fn(&mut Announcements) -> Result<T, NodeError>,
    ) -> Result<T, NodeError> {
        let replica = &self.store()?.replica;
        replica.catch_up(self.0.host.now() + CONFIRMATION_TIMEOUT).await.map_err(|_| NodeError::NoLeader)?;
        Announcements::update(self, replica, change).await
    }

    pub(crate) async fn create_join_token(&self, seconds: u64) -> Result<JoinToken, NodeError> {
        let [certificate, _] = self.authority_files()?;
        let authority = anchor(&certificate).map_err(|why| NodeError::Invalid(why.to_string()))?;
        let (token, now) = (JoinToken { secret: Secret(random_bytes()), authority }, unix_time().as_secs());
        self.update_latest(|all| {
            all.invitations.retain(|_, old| old.expiry.saturating_add(MEMORY_SECONDS) > now);
            let invitation = Invitation { expiry: now.saturating_add(seconds), used: None };
            all.invitations.insert(fingerprint(&token.secret), invitation);
            Ok(())
        })
        .await?;
        Ok(token)
    }

    /// Redeems a token. [`NodeError::Invalid`] is final; after any other error the machine can try again.
    pub(crate) async fn enroll(
        &self,
        client: &Client,
        request: &EnrollmentRequest,
    ) -> Result<Enrollment, NodeError> {
        let enrolled = self.redeem(request).await;
        let server =
            enrolled.as_ref().map(|enrolled| format!(" for {}", enrolled.server)).unwrap_or_default();
        audit::record(client, &Caller::Anonymous, &format!("use a join token{server}"), &enrolled);
        enrolled
    }

    async fn redeem(&self, request: &EnrollmentRequest) -> Result<Enrollment, NodeError> {
        // Read the files first, so that a failure does not use up the token.
        let unreadable =
            |why| NodeError::Invalid(format!("cannot read the certificate authority's files: {why}"));
        let [authority, key] =
            self.authority_files()?.map(|file| fs::read_to_string(file).map_err(unreadable));
        let (authority, authority_key) = (authority?, Secret(key?));
        let (hash, attempt) = (fingerprint(&request.secret), fingerprint(&request.attempt));
        let redeem = |all: &mut Announcements| {
            let next = match request.server {
                Some(server) if self.0.disks.all(self.0.settings.me).contains_key(&server) => Err(format!(
                    "ID {server} has already been used. Remove the ID, and the cluster assigns one"
                )),
                Some(server) => Ok(server),
                None => all.next_id(self.0.book.servers()),
            };
            let invitation =
                all.invitations.get_mut(&hash).ok_or_else(|| refusal("is unknown to this cluster"))?;
            match &invitation.used {
                Some((server, by)) if *by != attempt => {
                    Err(refusal(&format!("has already been used by {server}")))
                }
                _ if unix_time().as_secs() >= invitation.expiry => Err(refusal("has expired")),
                Some((server, _)) => Ok(*server),
                None => Ok(invitation.used.insert((next.map_err(NodeError::Invalid)?, attempt.clone())).0),
            }
        };
        let server = self.update_latest(redeem).await?;
        Ok(Enrollment { cluster: self.0.settings.cluster.clone(), server, authority, authority_key })
    }
}
