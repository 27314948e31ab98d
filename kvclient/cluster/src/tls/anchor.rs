//! Connects to a server knowing nothing but the public key of its certificate authority.
//!
//! A new machine has no certificate files yet. Its join token contains an [`Anchor`], with which it
//! verifies the server before it sends the token's secret.

use crate::tls::ANY_SERVER;
use crate::tls::endpoint::CLUSTER_VERSIONS;
use crate::tls::verify::provider;
use labrpc::tcp::Stream;
use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor};
use rustls::{CertificateError, ClientConfig, Error, RootCertStore};
use serde::{Deserialize, Serialize};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use tokio_rustls::{TlsConnector, client};

/// The parts of an authority's certificate that are needed to verify other certificates, in DER
/// format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Anchor {
    pub(crate) subject: Vec<u8>,
    pub(crate) public_key: Vec<u8>,
}

impl Anchor {
    pub(crate) fn of(certificate: CertificateDer<'static>) -> io::Result<Anchor> {
        let mut store = RootCertStore::empty();
        store.add(certificate).map_err(io::Error::other)?;
        let root = store.roots.remove(0);
        Ok(Anchor {
            subject: root.subject.to_vec(),
            public_key: root.subject_public_key_info.to_vec(),
        })
    }

    /// Starts TLS without a client certificate.
    pub(crate) async fn connect<S: Stream>(&self, socket: S) -> io::Result<client::TlsStream<S>> {
        let anchor = TrustAnchor {
            subject: self.subject.clone().into(),
            subject_public_key_info: self.public_key.clone().into(),
            name_constraints: None,
        };
        let config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(CLUSTER_VERSIONS)
            .map_err(io::Error::other)?
            .with_root_certificates(RootCertStore { roots: vec![anchor] })
            .with_no_client_auth();
        let name = ServerName::try_from(ANY_SERVER).map_err(io::Error::other)?;
        TlsConnector::from(Arc::new(config))
            .connect(name, socket)
            .await
            .map_err(explain_wrong_authority)
    }
}

/// Explains a TLS error if another CA has issued the server's certificate. Retrying cannot help, so
/// the kind becomes `PermissionDenied`.
fn explain_wrong_authority(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        )) => {
            let reason = "the token is from a different cluster, or from before its CA was \
                          replaced. Check the address, or create a new token";
            io::Error::new(ErrorKind::PermissionDenied, reason)
        }
        _ => error,
    }
}
