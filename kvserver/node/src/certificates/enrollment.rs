//! Creates and redeems [join tokens](kv_cluster::join).
//!
//! Invariant: a token admits one machine, whichever servers it is presented to. The cluster stores
//! only its hash.

use crate::certificates::issuer::Issuer;
use crate::error::invalid;
use crate::membership::announcements::{Announcements, Invitation};
use crate::secrets::random_bytes;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kv_cluster::join::{Enrollment, EnrollmentRequest, JoinToken};
use kv_cluster::protocol::NodeError;
use kv_cluster::tls::Authority;
use kv_store::auth::Secret;
use labrpc::system::unix_time;

/// How long an expired token is remembered, so that the reason for refusing it can be given.
const RETENTION_SECONDS: u64 = 7 * 86_400;

fn fingerprint(Secret(secret): &Secret<[u8; 16]>) -> String {
    STANDARD.encode(hmac_sha256::Hash::hash(secret))
}

fn refusal_error(reason: &str) -> NodeError {
    NodeError::Invalid(format!("the join token {reason}. Create a new one with `kv cluster token`"))
}

impl Issuer {
    /// Returns the CA and its key, which a new machine receives.
    fn shared_authority(&self) -> Result<(Authority, Secret<String>), NodeError> {
        let unavailable_error =
            |cause: &str| NodeError::Invalid(format!("cannot use join tokens: {cause}"));
        let files = self.issuer_files().ok_or_else(|| {
            unavailable_error(&format!(
                "{} does not have the key of the cluster's certificate authority. Create the \
                 cluster with --security-auto, or set --security-authority-key",
                self.settings.me
            ))
        })?;

        let authority = files.authority().map_err(|error| unavailable_error(&error.to_string()))?;
        let key = authority.shareable_key().ok_or_else(|| {
            unavailable_error(
                "a token hands out the CA's key, and raftlab did not generate this one. Give the \
                 new server a certificate from that CA, and start it without a token",
            )
        })?;
        Ok((authority, key))
    }

    fn check_not_rotating(&self) -> Result<(), NodeError> {
        let reason = "cannot use join tokens: the CA is being replaced. Run `kv cluster rotate-ca \
                      --finish` first";
        if self.is_rotating() { Err(NodeError::Invalid(reason.to_owned())) } else { Ok(()) }
    }

    /// Changes the announcements, starting from their latest state.
    pub(super) async fn update_latest<T>(
        &self,
        change: impl Fn(&mut Announcements) -> Result<T, NodeError>,
    ) -> Result<T, NodeError> {
        self.router.caught_up_store().await?;
        self.router.update_metadata(change).await
    }

    pub(crate) async fn create_join_token(&self, seconds: u64) -> Result<JoinToken, NodeError> {
        let authority = self.shared_authority()?.0.anchor().map_err(invalid)?;
        let token = JoinToken { secret: Secret(random_bytes()), authority };
        let now = unix_time().as_secs();

        self.update_latest(|announcements| {
            self.check_not_rotating()?;
            announcements
                .invitations
                .retain(|_, invitation| invitation.expiry.saturating_add(RETENTION_SECONDS) > now);
            let invitation = Invitation { expiry: now.saturating_add(seconds), used: None };
            announcements.invitations.insert(fingerprint(&token.secret), invitation);
            Ok(())
        })
        .await?;
        Ok(token)
    }

    /// Redeems a token. [`NodeError::Invalid`] is final; after any other error the machine can try
    /// again.
    pub(crate) async fn redeem(
        &self,
        request: &EnrollmentRequest,
    ) -> Result<Enrollment, NodeError> {
        // Read the files first, so that a failure does not use up the token.
        let (authority, authority_key) = self.shared_authority()?;
        let authority = authority.certificate_pem();

        let hash = fingerprint(&request.secret);
        let attempt = fingerprint(&request.attempt);
        let redeem = |announcements: &mut Announcements| {
            self.check_not_rotating()?;
            let next_id = match request.server {
                Some(server)
                    if server == self.settings.me || self.peers.admission.is_used(server) =>
                {
                    Err(NodeError::Invalid(format!(
                        "ID {server} has already been used. Remove the ID, and the cluster assigns \
                         one"
                    )))
                }
                Some(server) => Ok(server),
                None => announcements
                    .next_id(self.peers.admission.address_book.servers())
                    .map_err(invalid),
            };

            let invitation = announcements
                .invitations
                .get_mut(&hash)
                .ok_or_else(|| refusal_error("is unknown to this cluster"))?;
            match &invitation.used {
                Some((server, used_by)) if *used_by != attempt => {
                    Err(refusal_error(&format!("has already been used by {server}")))
                }
                _ if unix_time().as_secs() >= invitation.expiry => {
                    Err(refusal_error("has expired"))
                }
                Some((server, _)) => Ok(*server),
                None => Ok(invitation.used.insert((next_id?, attempt.clone())).0),
            }
        };

        let server = self.update_latest(redeem).await?;
        Ok(Enrollment { cluster: self.settings.cluster.clone(), server, authority, authority_key })
    }
}
