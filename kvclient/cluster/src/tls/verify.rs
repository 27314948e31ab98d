//! Determines why other servers would reject a certificate.
//!
//! Servers both accept and open connections, so a server's certificate must be valid for both
//! roles.

use crate::tls::plaintext::should_log;
use crate::tls::x509::subject_alt_names;
use crate::tls::{ANY_SERVER, server_name};
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, RootCertStore};
use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use x509_parser::time::ASN1Time;

#[allow(deprecated, reason = "ring supports the default TLS versions")]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Verifies certificates the way other servers do.
pub(crate) struct Verifier {
    pub(crate) server_verifier: Arc<WebPkiServerVerifier>,
    pub(crate) client_verifier: Arc<dyn ClientCertVerifier>,
    /// Also accepts callers without a certificate.
    pub(crate) optional_client_verifier: Arc<dyn ClientCertVerifier>,
}

impl Verifier {
    pub(crate) fn new(authorities: &[CertificateDer<'static>]) -> io::Result<Verifier> {
        let mut roots = RootCertStore::empty();
        for certificate in authorities {
            roots.add(certificate.clone()).map_err(io::Error::other)?;
        }
        let roots = Arc::new(roots);
        let client_verifier_builder =
            || WebPkiClientVerifier::builder_with_provider(roots.clone(), provider());
        let servers = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider());
        Ok(Verifier {
            server_verifier: servers.build().map_err(io::Error::other)?,
            client_verifier: client_verifier_builder().build().map_err(io::Error::other)?,
            optional_client_verifier: client_verifier_builder()
                .allow_unauthenticated()
                .build()
                .map_err(io::Error::other)?,
        })
    }

    /// Returns the problems with a certificate and its chain. `authority` is the trusted CA file,
    /// which messages refer to; `servers` are the names that the certificate must contain.
    pub(crate) fn find_problems(
        &self,
        chain: &[CertificateDer<'_>],
        servers: &BTreeSet<String>,
        authority: &Path,
        now: UnixTime,
    ) -> BTreeSet<String> {
        let leaf = &chain[0];
        let intermediates = &chain[1..];
        let mut problems = BTreeSet::new();

        // Verify the certificate as a server's, once for each name.
        for name in servers {
            if let Ok(name) = ServerName::try_from(name.as_str())
                && let Err(error) =
                    self.server_verifier.verify_server_cert(leaf, intermediates, &name, &[], now)
            {
                problems.insert(describe_error(leaf, error, authority));
            }
        }

        // Verify it as a client's.
        if let Err(error) = self.client_verifier.verify_client_cert(leaf, intermediates, now) {
            problems.insert(describe_error(leaf, error, authority));
        }
        problems
    }
}

/// Returns whether a certificate is valid for this name.
pub(crate) fn is_valid_for(certificate: &CertificateDer<'_>, name: &str) -> bool {
    let Ok(name) = ServerName::try_from(name) else { return false };
    ParsedCertificate::try_from(certificate)
        .is_ok_and(|parsed| verify_server_name(&parsed, &name).is_ok())
}

/// Returns the server names in a certificate; empty for a client certificate.
pub(crate) fn server_names(certificate: &CertificateDer<'_>) -> BTreeSet<String> {
    let is_server_name = |name: &String| name.ends_with(ANY_SERVER) && !name.starts_with('*');
    subject_alt_names(certificate).into_iter().filter(is_server_name).collect()
}

/// Returns the error message for a certificate that was not issued for this server.
pub(crate) fn wrong_server_message(certificate: &CertificateDer<'_>, name: &str) -> String {
    let server = name.strip_suffix(ANY_SERVER).map_or(name, |server| server.trim_end_matches('.'));
    // If `name` is the one that all servers share, use s1 as an example.
    let server = if server.is_empty() { "s1" } else { server };
    let names = subject_alt_names(certificate);
    let names = if names.is_empty() { "no names".to_owned() } else { names.join(", ") };
    format!(
        "the certificate is not for {server}. It must contain the DNS names {} and {ANY_SERVER} as \
         subject alternative names, but contains {names}",
        server_name(server)
    )
}

/// Returns the error message for a certificate issued by a different CA.
pub(crate) fn wrong_authority_message(authority: &Path) -> String {
    format!(
        "the certificate was not issued by the certificate authority in {}",
        authority.display()
    )
}

/// Replaces a connection error with a clearer one if one side rejected the other's certificate.
pub fn explain_tls_error(error: io::Error) -> io::Error {
    use AlertDescription::{
        BadCertificate, CertificateExpired, CertificateUnknown, DecryptError, UnknownCA,
        UnsupportedCertificate,
    };
    let message = match error.get_ref().and_then(|error| error.downcast_ref()) {
        Some(Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        )) => {
            "the server's certificate was issued by an unknown certificate authority. Both sides \
             need the same ca.pem"
        }
        Some(Error::AlertReceived(CertificateExpired)) => {
            "the server rejected the client certificate because it has expired"
        }
        Some(Error::AlertReceived(
            BadCertificate | CertificateUnknown | DecryptError | UnknownCA | UnsupportedCertificate,
        )) => {
            "the server rejected the client certificate. It must be currently valid and issued by \
             the cluster's certificate authority"
        }
        _ => return error,
    };
    io::Error::new(error.kind(), message)
}

/// Logs why a TLS handshake was refused, for example because of a certificate or the TLS version.
/// Each reason is logged at most once a minute. A client that merely disconnects is not logged.
pub fn log_refused_certificate(client: Option<SocketAddr>, error: &io::Error) {
    if let Some(cause) = error.get_ref().and_then(|error| error.downcast_ref::<Error>())
        && let Some(reason) = refusal_reason(cause)
        && should_log(reason)
    {
        let from = client.map(tracing::field::display);
        tracing::warn!(from, %cause, "refused a client: {reason}");
    }
}

/// Returns why a client's handshake has failed, or `None` if that has been logged already.
fn refusal_reason(cause: &Error) -> Option<&'static str> {
    use CertificateError::{
        BadSignature, Expired, ExpiredContext, InvalidPurpose, InvalidPurposeContext, NotValidYet,
        NotValidYetContext, UnknownIssuer,
    };

    let reason = match cause {
        Error::InvalidCertificate(UnknownIssuer | BadSignature) => {
            "its certificate was not issued by a trusted CA. Give it one from the cluster's \
             current CA"
        }
        Error::InvalidCertificate(Expired | ExpiredContext { .. }) => {
            "its certificate has expired. Renew it"
        }
        Error::InvalidCertificate(NotValidYet | NotValidYetContext { .. }) => {
            "its certificate is not valid yet. Check the clocks"
        }
        Error::InvalidCertificate(InvalidPurpose | InvalidPurposeContext { .. }) => {
            "its certificate does not allow client authentication. Issue one with \
             `extendedKeyUsage=clientAuth`"
        }
        Error::InvalidCertificate(_) => {
            "its certificate cannot be used. Issue one in X.509 version 3, with \
             `extendedKeyUsage=clientAuth`"
        }
        Error::NoCertificatesPresented => "it sent no certificate. Create one with `kv tls client`",
        Error::PeerIncompatible(_) => {
            "it offers no supported TLS version or algorithm. The ports for HTTP and etcd clients \
             require TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM or ChaCha20; the port for servers \
             and `kv` requires TLS 1.3"
        }
        Error::AlertReceived(_) => {
            "it aborted the TLS handshake. Check that it trusts the cluster's CA, and that it uses \
             a host name or address from this server's certificate"
        }
        // `plaintext` reports clients without TLS.
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => return None,
        _ => "its TLS handshake failed. Check its TLS settings",
    };
    Some(reason)
}

fn format_date(time: UnixTime) -> String {
    if let Ok(seconds) = i64::try_from(time.as_secs())
        && let Ok(date) = ASN1Time::from_timestamp(seconds)
    {
        return date.to_string();
    }
    String::new()
}

fn describe_error(certificate: &CertificateDer<'_>, error: Error, authority: &Path) -> String {
    use CertificateError::{
        BadSignature, Expired, ExpiredContext, InvalidPurposeContext, NotValidForNameContext,
        NotValidYetContext, UnknownIssuer,
    };

    let Error::InvalidCertificate(error) = error else {
        return format!("cannot verify the certificate: {error}");
    };
    match error {
        UnknownIssuer | BadSignature => wrong_authority_message(authority),
        ExpiredContext { not_after, .. } => {
            format!("the certificate expired on {}", format_date(not_after))
        }
        Expired => "the certificate has expired, or its validity period is empty".to_owned(),
        NotValidYetContext { not_before, .. } => {
            format!("the certificate is not valid before {}", format_date(not_before))
        }
        NotValidForNameContext { expected, .. } => {
            wrong_server_message(certificate, &expected.to_str())
        }
        InvalidPurposeContext { required, .. } => format!(
            "the certificate does not allow {required}. If it restricts its key usage, a server's \
             certificate must allow both server and client authentication"
        ),
        other => format!("other servers would reject the certificate: {other}"),
    }
}
