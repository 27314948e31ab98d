//! Creates and redeems [join tokens](kv_cluster::join).
//!
//! An operator creates a token and passes it to a new machine. The machine presents it to any
//! server, and receives a server ID and the key of the certificate authority (CA). The replicated
//! state (`Announcements`) has an *invitation* for each token: its expiry time, and who has used
//! it.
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
use raft::core::Server;

/// How long an expired token is remembered, so that the reason for refusing it can be given.
const RETENTION_SECONDS: u64 = 7 * 86_400;

/// Returns the hash under which a secret is stored.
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
        let (authority, _) = self.shared_authority()?;
        let anchor = authority.anchor().map_err(invalid)?;
        let token = JoinToken { secret: Secret(random_bytes()), authority: anchor };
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
        let certificate = authority.certificate_pem();

        let server =
            self.update_latest(|announcements| self.use_invitation(announcements, request)).await?;
        Ok(Enrollment {
            cluster: self.settings.cluster.clone(),
            server,
            authority: certificate,
            authority_key,
        })
    }

    /// Marks the request's token as used, and returns the new server's ID. A retry of the same
    /// attempt gets the same ID.
    fn use_invitation(
        &self,
        announcements: &mut Announcements,
        request: &EnrollmentRequest,
    ) -> Result<Server, NodeError> {
        self.check_not_rotating()?;

        // Choose the ID now, but report a failure only below, once the token has turned out to be
        // valid and unused.
        let new_id = self.choose_id(announcements, request.server);

        // Check the token. `attempt` is a random number that the machine repeats when it retries.
        let attempt = fingerprint(&request.attempt);
        let Some(invitation) = announcements.invitations.get_mut(&fingerprint(&request.secret))
        else {
            return Err(refusal_error("is unknown to this cluster"));
        };
        if let Some((server, used_by)) = &invitation.used
            && *used_by != attempt
        {
            return Err(refusal_error(&format!("has already been used by {server}")));
        }
        if unix_time().as_secs() >= invitation.expiry {
            return Err(refusal_error("has expired"));
        }
        if let Some((server, _)) = invitation.used {
            return Ok(server);
        }

        let server = new_id?;
        invitation.used = Some((server, attempt));
        Ok(server)
    }

    /// Returns the requested ID unless it has been used. Without a request, returns the next one.
    fn choose_id(
        &self,
        announcements: &Announcements,
        requested: Option<Server>,
    ) -> Result<Server, NodeError> {
        let admission = &self.peers.admission;
        let Some(server) = requested else {
            return announcements.next_id(admission.address_book.servers()).map_err(invalid);
        };
        if server == self.settings.me || admission.is_used(server) {
            return Err(NodeError::Invalid(format!(
                "ID {server} has already been used. Remove the ID, and the cluster assigns one"
            )));
        }
        Ok(server)
    }
}
