//! Reads the expiry date and the names of certificates.

use crate::tls::ANY_SERVER;
use rcgen::SanType;
use rustls::pki_types::CertificateDer;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer;

/// When the certificates expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// When the certificate of this server or client expires.
    pub certificate: SystemTime,
    /// When the CA certificate expires.
    pub authority: SystemTime,
}

/// Returns when a certificate and its CA expire. `chain` may include intermediate certificates;
/// `authorities` must not be empty.
pub(crate) fn expiry_times(
    chain: &[CertificateDer<'_>],
    authorities: &[CertificateDer<'_>],
) -> io::Result<Expiry> {
    let chain = parse_all(chain)?;
    let authorities = parse_all(authorities)?;
    let chain_expiry = chain.iter().map(expiry_time).min().unwrap_or(UNIX_EPOCH);

    // Use the CA that has signed the chain, or any CA if none has. Check the signature, because
    // during a rotation there are two CAs, usually with the same name.
    let has_signed = |issuer: &&X509Certificate<'_>| {
        chain
            .iter()
            .any(|certificate| certificate.verify_signature(Some(issuer.public_key())).is_ok())
    };
    let authority = authorities.iter().filter(has_signed).map(expiry_time).max();
    let authority = authority.or_else(|| authorities.iter().map(expiry_time).max());
    Ok(Expiry { certificate: chain_expiry, authority: authority.unwrap_or(UNIX_EPOCH) })
}

/// The names in a certificate.
#[derive(Default)]
pub(crate) struct Names {
    pub(crate) common_name: String,
    /// The whole subject in DER format, if it has more than a common name.
    pub(crate) subject: Option<Vec<u8>>,
    /// Host names and IP addresses.
    pub(crate) alt_names: Vec<String>,
    /// URIs and email addresses, by which other services may know the holder.
    pub(crate) other_names: Vec<SanType>,
}

impl Names {
    pub(crate) fn of(certificate: &CertificateDer<'_>) -> Names {
        let Ok(parsed) = parse(certificate) else { return Names::default() };
        let subject = parsed.subject();
        let has_more = subject.iter_attributes().count() > subject.iter_common_name().count();
        let extension = parsed.subject_alternative_name().ok().flatten();
        let names = extension.map_or(&[][..], |extension| &extension.value.general_names);
        Names {
            common_name: common_name(certificate),
            subject: has_more.then(|| subject.as_raw().to_vec()),
            alt_names: names.iter().filter_map(host_to_string).collect(),
            other_names: names.iter().filter_map(uri_or_email).collect(),
        }
    }

    pub(crate) fn is_server(&self) -> bool {
        self.alt_names.iter().any(|name| name.ends_with(ANY_SERVER))
    }
}

pub(crate) fn parse<'a>(certificate: &'a CertificateDer<'_>) -> io::Result<X509Certificate<'a>> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(io::Error::other)?;
    Ok(parsed)
}

/// Whether a certificate was signed with the key of `authority`.
pub(crate) fn is_issued_by(
    certificate: &CertificateDer<'_>,
    authority: &CertificateDer<'_>,
) -> bool {
    let (Ok(certificate), Ok(authority)) = (parse(certificate), parse(authority)) else {
        return false;
    };
    certificate.verify_signature(Some(authority.public_key())).is_ok()
}

/// Whether a chain names none of `trusted` as an issuer. A rotated CA keeps its name.
pub(crate) fn names_other_issuer(
    chain: &[CertificateDer<'_>],
    trusted: &[CertificateDer<'_>],
) -> bool {
    let (Ok(chain), Ok(trusted)) = (parse_all(chain), parse_all(trusted)) else { return false };
    !chain.iter().any(|link| trusted.iter().any(|ca| ca.subject() == link.issuer()))
}

/// Returns the common name of a certificate's subject; empty if it has none.
pub(crate) fn common_name(certificate: &CertificateDer<'_>) -> String {
    let Ok(certificate) = parse(certificate) else { return String::new() };
    // Like etcd, use the last one.
    let name = certificate.subject().iter_common_name().last();
    name.and_then(|name| name.as_str().ok()).unwrap_or_default().to_owned()
}

/// Returns the host names and IP addresses in a certificate.
pub(crate) fn subject_alt_names(certificate: &CertificateDer<'_>) -> Vec<String> {
    Names::of(certificate).alt_names
}

fn uri_or_email(name: &GeneralName<'_>) -> Option<SanType> {
    match *name {
        GeneralName::URI(uri) => uri.try_into().ok().map(SanType::URI),
        GeneralName::RFC822Name(address) => address.try_into().ok().map(SanType::Rfc822Name),
        _ => None,
    }
}

/// Formats a host name or an IP address. Returns `None` for any other kind of name.
fn host_to_string(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(host) => Some(host.to_owned()),
        GeneralName::IPAddress(bytes) => {
            if let Ok(v4) = <[u8; 4]>::try_from(bytes) {
                return Some(Ipv4Addr::from(v4).to_string());
            }
            let v6 = <[u8; 16]>::try_from(bytes).ok()?;
            Some(Ipv6Addr::from(v6).to_string())
        }
        _ => None,
    }
}

fn parse_all<'a>(certificates: &'a [CertificateDer<'_>]) -> io::Result<Vec<X509Certificate<'a>>> {
    certificates.iter().map(parse).collect()
}

pub(crate) fn expiry_time(certificate: &X509Certificate<'_>) -> SystemTime {
    let seconds = certificate.validity().not_after.timestamp();
    UNIX_EPOCH + Duration::from_secs(seconds.try_into().unwrap_or(0))
}
