//! A certificate authority (CA) whose key is available: one that raftlab generated, or a company's.
//!
//! Invariant: a certificate is returned only after it has been verified the way servers verify it.

use crate::tls::Anchor;
use crate::tls::key::Key;
use crate::tls::pem::{Replacement, read_certificates, to_pem};
use crate::tls::verify::{Verifier, server_names};
use crate::tls::x509::{Names, is_issued_by, parse};
use kv_store::auth::Secret;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyIdMethod, KeyUsagePurpose, PublicKeyData, SigningKey,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::io;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};
use x509_parser::extensions::ParsedExtension;

/// Certificate lifetime in years.
pub(crate) const VALIDITY_YEARS: i32 = 10;

/// The whole subject of every CA that raftlab generates, by which such a CA is recognized. It must
/// not change: earlier versions write it into certificates as the issuer, without reading the CA's
/// certificate.
const COMMON_NAME: &str = "raftlab cluster authority";

/// The position of the issuer among the signed fields of a certificate, after the version, the
/// serial number and the signature algorithm (RFC 5280, section 4.1).
const ISSUER_FIELD: usize = 3;
/// The position of the subject, after the issuer and the validity.
const SUBJECT_FIELD: usize = 5;
/// The position of the signed fields in a certificate.
const SIGNED_PART: usize = 0;
/// The position of the signature in a certificate, after the signed fields and the algorithm.
const SIGNATURE_PART: usize = 2;

/// A CA's certificate and key.
pub struct Authority {
    pub(crate) certificate: CertificateDer<'static>,
    key: Key,
}

/// Returns the parameters for a certificate that is valid from the year before `year`, which allows
/// for wrong clocks, until [`VALIDITY_YEARS`] after it.
fn certificate_params(
    alt_names: Vec<String>,
    common_name: &str,
    year: i32,
) -> io::Result<CertificateParams> {
    let mut params = CertificateParams::new(alt_names).map_err(io::Error::other)?;
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = rcgen::date_time_ymd(year - 1, 1, 1);
    params.not_after = rcgen::date_time_ymd(year + VALIDITY_YEARS, 1, 1);
    // Serial numbers must be unique per authority, even for certificates with the same key.
    let unix_time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    params.serial_number = Some((unix_time.as_nanos() as u64).into());
    Ok(params)
}

/// Whether the certificate contains the public half of this key.
pub(super) fn has_key(certificate: &CertificateDer<'_>, key: &Key) -> bool {
    parse(certificate)
        .is_ok_and(|parsed| *parsed.public_key().subject_public_key.data == *key.der_bytes())
}

impl Authority {
    /// Creates a CA with a new key.
    ///
    /// # Errors
    /// Returns an error if there are no random numbers.
    pub fn generate(year: i32) -> io::Result<Authority> {
        Authority::self_signed(Key::generate()?, year)
    }

    fn self_signed(key: Key, year: i32) -> io::Result<Authority> {
        let mut params = certificate_params(Vec::new(), COMMON_NAME, year)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(Authority {
            certificate: params.self_signed(&key).map_err(io::Error::other)?.into(),
            key,
        })
    }

    /// Reads a key, and the certificate in `certificates` that belongs to it.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read, or the key belongs to none of the certificates.
    pub fn open(certificates: &Path, key_file: &Path) -> io::Result<Authority> {
        let key = Key::read(key_file)?;
        match read_certificates(certificates)?
            .into_iter()
            .find(|certificate| has_key(certificate, &key))
        {
            Some(certificate) => Ok(Authority { certificate, key }),
            None => Err(io::Error::other(format!(
                "cannot use {}: it is not the key of a certificate in {}. Put the matching files \
                 next to each other",
                key_file.display(),
                certificates.display()
            ))),
        }
    }

    /// Parses a certificate and its key in PEM format. Returns `None` if they do not match.
    pub fn from_pem(certificate: &str, Secret(key): Secret<String>) -> Option<Authority> {
        let certificate = CertificateDer::from_pem_slice(certificate.as_bytes()).ok()?;
        let key = Key::parse(key).ok()?;
        if has_key(&certificate, &key) { Some(Authority { certificate, key }) } else { None }
    }

    /// Returns the certificate in PEM format.
    pub fn certificate_pem(&self) -> String {
        to_pem([&self.certificate])
    }

    /// Returns the key in PEM format, unless raftlab did not generate it. Such a key never leaves
    /// its machine.
    pub fn shareable_key(&self) -> Option<Secret<String>> {
        if self.is_generated() { Some(Secret(self.key.pem.clone())) } else { None }
    }

    /// Whether raftlab generated this CA.
    pub fn is_generated(&self) -> bool {
        parse(&self.certificate)
            .is_ok_and(|parsed| parsed.subject().to_string() == format!("CN={COMMON_NAME}"))
    }

    /// Returns the public part.
    ///
    /// # Errors
    /// Returns an error if the certificate is invalid.
    pub fn anchor(&self) -> io::Result<Anchor> {
        Anchor::of(self.certificate.clone())
    }

    /// Whether this certificate is the CA's own, from any year.
    pub(crate) fn is_own_certificate(&self, certificate: &CertificateDer<'_>) -> bool {
        has_key(certificate, &self.key)
    }

    /// Whether this CA has issued the certificate in a file.
    pub fn has_issued(&self, file: &Path) -> bool {
        read_certificates(file).is_ok_and(|chain| is_issued_by(&chain[0], &self.certificate))
    }

    /// Whether the CA's certificate is valid now.
    pub fn is_valid(&self) -> bool {
        parse(&self.certificate).is_ok_and(|parsed| parsed.validity().is_valid())
    }

    /// Returns the same CA with a certificate from this year.
    pub(crate) fn renewed(self, year: i32) -> io::Result<Authority> {
        if !self.is_generated() {
            return Err(io::Error::other(
                "cannot renew a CA that raftlab did not generate. Ask its owner",
            ));
        }
        Authority::self_signed(self.key, year)
    }

    /// Issues a certificate for these names and this key, and verifies it. Returns it in PEM
    /// format.
    pub(crate) fn issue(
        &self,
        names: &Names,
        key: &impl PublicKeyData,
        year: i32,
    ) -> io::Result<String> {
        let issue_error = |cause: &str| {
            io::Error::other(format!(
                "cannot issue a certificate for {}: {cause}. Nothing was replaced; ask the CA's \
                 owner for a certificate",
                names.common_name
            ))
        };
        // Check that the CA's certificate may sign: rustls accepts any trusted certificate as an
        // issuer, but other clients do not. One without extensions has no way to say so.
        let authority = parse(&self.certificate)?;
        if !authority.is_ca() && !authority.extensions().is_empty() {
            return Err(issue_error("the CA's certificate may not sign others"));
        }
        if !self.is_generated() && !self.is_valid() {
            return Err(issue_error("the CA's certificate is not valid now"));
        }

        // Sign the certificate, and verify it as of the first day of its year.
        let certificate = self.sign(names, key, year)?;
        let first_day = SystemTime::from(rcgen::date_time_ymd(year, 1, 1));
        let verified_at =
            UnixTime::since_unix_epoch(first_day.duration_since(UNIX_EPOCH).unwrap_or_default());
        let verifier = Verifier::new(std::slice::from_ref(&self.certificate))?;
        let chain = std::slice::from_ref(&certificate);
        let problems = verifier.find_problems(
            chain,
            &server_names(&certificate),
            Path::new("ca.pem"),
            verified_at,
        );
        match problems.first() {
            Some(problem) => Err(issue_error(problem)),
            None => Ok(to_pem(chain)),
        }
    }

    fn sign(
        &self,
        names: &Names,
        key: &impl PublicKeyData,
        year: i32,
    ) -> io::Result<CertificateDer<'static>> {
        let authority = parse(&self.certificate)?;
        let mut params = certificate_params(names.alt_names.clone(), &names.common_name, year)?;
        params.subject_alt_names.extend(names.other_names.clone());
        // Servers connect to each other, so they need certificates for both roles.
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if names.is_server() {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }

        // Refer to the CA's key by the identifier in its certificate, if it has one.
        let mut issuer = CertificateParams::default();
        for extension in authority.extensions() {
            if let ParsedExtension::SubjectKeyIdentifier(identifier) = extension.parsed_extension()
            {
                issuer.key_identifier_method = KeyIdMethod::PreSpecified(identifier.0.to_vec());
                params.use_authority_key_identifier_extension = true;
            }
        }
        let draft_certificate =
            params.signed_by(key, &Issuer::new(issuer, &self.key)).map_err(io::Error::other)?;

        // The issuer must equal the CA's subject byte for byte. rcgen cannot write every name, for
        // example `DC=corp, DC=example`, so put the names in and sign again.
        let issuer = authority.subject().as_raw();
        self.replace_names(draft_certificate.der(), issuer, names.subject.as_deref())
    }

    /// Returns a certificate with another issuer, optionally another subject, and a new signature.
    /// All arguments are in DER format.
    fn replace_names(
        &self,
        certificate: &[u8],
        issuer: &[u8],
        subject: Option<&[u8]>,
    ) -> io::Result<CertificateDer<'static>> {
        let mut parts = split_sequence(certificate)?;
        let mut fields = split_sequence(&parts[SIGNED_PART])?;
        fields[ISSUER_FIELD] = issuer.to_vec();
        if let Some(subject) = subject {
            fields[SUBJECT_FIELD] = subject.to_vec();
        }
        parts[SIGNED_PART] = join_sequence(&fields);

        let signature = self.key.sign(&parts[SIGNED_PART]).map_err(io::Error::other)?;
        parts[SIGNATURE_PART] = yasna::construct_der(|writer| {
            writer.write_bitvec_bytes(&signature, 8 * signature.len())
        });
        Ok(join_sequence(&parts).into())
    }

    /// Replaces a certificate with one from this CA that has the same names and key.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or written. The old certificate then stays in
    /// place.
    pub fn reissue(&self, certificate: &Path, key: &Path, year: i32) -> io::Result<()> {
        let names = Names::of(&read_certificates(certificate)?[0]);
        let issued = self.issue(&names, &Key::read(key)?, year)?;
        Replacement::prepare_certificate(certificate, &issued)?.commit()
    }
}

/// Splits a DER sequence into its encoded fields.
fn split_sequence(sequence: &[u8]) -> yasna::ASN1Result<Vec<Vec<u8>>> {
    yasna::parse_der(sequence, |reader| reader.collect_sequence_of(|field| field.read_der()))
}

/// Joins encoded fields into a DER sequence.
fn join_sequence(fields: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|sequence| {
            for field in fields {
                sequence.next().write_der(field);
            }
        });
    })
}
