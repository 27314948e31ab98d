//! The certificate at the other end of a connection: whom it identifies, and whether its
//! certificate authority (CA) is still trusted.

use crate::tls::endpoint::{CHECK_INTERVAL, Config};
use crate::tls::verify::is_valid_for;
use crate::tls::x509::{common_name, is_issued_by, parse, subject_alt_names};
use crate::tls::{ANY_SERVER, Authority, Tls};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::CommonState;
use rustls::pki_types::{CertificateDer, UnixTime};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// A certificate that has been verified in a handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerCertificate {
    /// The certificate, followed by any intermediate ones.
    chain: Arc<[CertificateDer<'static>]>,
    verified_at: UnixTime,
}

/// A public key, which stays the same when its certificate is renewed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyId(String);

impl KeyId {
    /// Returns the certificate's public key, or the whole certificate if it cannot be parsed.
    pub(crate) fn of(certificate: &CertificateDer<'_>) -> KeyId {
        let key = match parse(certificate) {
            Ok(parsed) => parsed.tbs_certificate.subject_pki.raw,
            Err(_) => &certificate[..],
        };
        KeyId(STANDARD.encode(key))
    }
}

impl PeerCertificate {
    /// Returns the certificate that the other side of a connection has presented.
    pub fn of(connection: &CommonState) -> Option<PeerCertificate> {
        let chain = connection.peer_certificates().filter(|chain| !chain.is_empty())?;
        Some(PeerCertificate { chain: chain.into(), verified_at: UnixTime::now() })
    }

    /// Returns whether the certificate is valid for this name.
    pub fn is_valid_for(&self, name: &str) -> bool {
        is_valid_for(&self.chain[0], name)
    }

    /// Returns whether this CA has issued the certificate.
    pub fn is_issued_by(&self, authority: &Authority) -> bool {
        is_issued_by(&self.chain[0], &authority.certificate)
    }

    /// Returns the common name; empty if there is none.
    pub fn common_name(&self) -> String {
        common_name(&self.chain[0])
    }

    /// Returns the servers that the certificate is for, such as `s1`.
    pub fn server_names(&self) -> String {
        let names = subject_alt_names(&self.chain[0]);
        let servers =
            names.iter().filter_map(|name| name.strip_suffix(ANY_SERVER)?.strip_suffix('.'));
        servers.collect::<Vec<_>>().join(", ")
    }

    /// Returns the public key.
    pub fn key(&self) -> KeyId {
        KeyId::of(&self.chain[0])
    }
}

/// Follows whether the CA that authenticated a connection is still trusted. A certificate that
/// merely expires does not end its connection.
pub struct Trust {
    tls: Tls,
    certificate: Option<PeerCertificate>,
    /// The last configuration that accepted the certificate.
    accepted_by: Option<Arc<Config>>,
}

impl Trust {
    /// Starts to follow a connection. One without a certificate stays trusted.
    pub fn new(tls: &Tls, certificate: Option<PeerCertificate>) -> Trust {
        Trust { accepted_by: None, tls: tls.clone(), certificate }
    }

    /// Returns whether the CA is still trusted.
    pub fn holds(&mut self) -> bool {
        let Some(PeerCertificate { chain, verified_at }) = &self.certificate else { return true };
        let config = self.tls.config();
        if self.accepted_by.as_ref().is_some_and(|previous| Arc::ptr_eq(previous, &config)) {
            return true;
        }

        // Verify as of the time of the handshake, so that an expiry since then does not count.
        let verifier = &config.verifier.client_verifier;
        let is_valid = verifier.verify_client_cert(&chain[0], &chain[1..], *verified_at).is_ok();
        self.accepted_by = if is_valid { Some(config) } else { None };
        is_valid
    }

    /// Completes when the CA is no longer trusted.
    pub async fn ended(self) {
        self.ended_with(tokio::time::sleep).await;
    }

    /// Like [`ended`](Self::ended), with the given timer.
    pub async fn ended_with<F: Future>(mut self, sleep: fn(Duration) -> F) {
        // Sleep before the first check, so that a short connection is not verified a second time.
        loop {
            sleep(CHECK_INTERVAL / 2).await;
            if !self.holds() {
                return;
            }
        }
    }
}
