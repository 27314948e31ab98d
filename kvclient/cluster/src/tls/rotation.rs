//! The steps by which one server's files move to a new certificate authority (CA).
//!
//! Invariants
//! - The files say how far the server has got, so every step can be repeated after a crash.
//! - After every single write, the files work together.
//!
//! Decision: a server keeps its old certificate until the operator finishes the rotation. Reason:
//! clients that have only the old `ca.pem` could not verify the new one.

use crate::tls::authority::has_key;
use crate::tls::certificates::current_year;
use crate::tls::key::Key;
use crate::tls::pem::{Replacement, read_certificates, replace, to_pem};
use crate::tls::verify::is_valid_for;
use crate::tls::x509::{Names, is_issued_by, parse};
use crate::tls::{Authority, Files, server_name};
use kv_store::auth::Secret;
use raftlab_types::Server;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

/// The names of the certificates that `kv` uses by default, in order of preference.
pub const DEFAULT_CLIENTS: [&str; 2] = ["kv", "root"];

/// How far a server has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Step {
    /// It knows only the old CA.
    NotStarted,
    /// It trusts both CAs, and has the new key.
    TrustsBoth,
    /// Its own certificate is from the new CA.
    Switched,
    /// It trusts only the new CA.
    Finished,
}

/// A request about the cluster's CA. `Start` and `Finish` are repeated until the servers have got
/// far enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RotationRequest {
    /// Changes nothing.
    Status,
    /// Creates a new CA, unless a rotation is in progress.
    Start,
    /// Moves the servers to the new CA, and then ends the trust in the old one.
    Finish,
}

/// The state of the latest rotation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotationStatus {
    /// Whether the server that responds has the key of the CA.
    pub has_key: bool,
    /// The new CA's certificate in PEM format; empty if there has been no rotation.
    pub certificate: String,
    /// How far each member has got; empty if there has been no rotation.
    pub steps: BTreeMap<Server, Step>,
    /// The members that do not respond.
    pub down: BTreeSet<Server>,
}

impl RotationStatus {
    /// Whether a client with these files could no longer connect after the rotation. A server
    /// replaces its own certificate, and the default ones next to the CA's key.
    pub fn would_lock_out(&self, files: &Files) -> bool {
        let Ok(new_authority) = CertificateDer::from_pem_slice(self.certificate.as_bytes()) else {
            return false;
        };

        // The client must trust the new CA.
        let trusted = read_certificates(&files.authority).unwrap_or_default();
        if !trusted.iter().any(|certificate| is_issued_by(certificate, &new_authority)) {
            return true;
        }

        // With the new CA's key in the same directory, a server replaces a default certificate.
        let is_default =
            DEFAULT_CLIENTS.iter().any(|name| files.certificate.ends_with(format!("{name}.pem")));
        let authority =
            Authority::open(&files.authority, &files.authority.with_file_name("ca-key.pem"));
        if is_default && authority.is_ok_and(|ca| ca.is_own_certificate(&new_authority)) {
            return false;
        }

        // Otherwise, a client's certificate must already be from the new CA.
        let Ok(chain) = read_certificates(&files.certificate) else { return false };
        !is_issued_by(&chain[0], &new_authority) && !Names::of(&chain[0]).is_server()
    }
}

/// The files of a server that has the key of its CA.
#[derive(Clone, Debug)]
pub struct IssuerFiles {
    /// The trusted CAs, and the server's certificate and key.
    pub files: Files,
    /// The key of the CA that issues new certificates.
    pub authority_key: PathBuf,
}

impl IssuerFiles {
    /// Reads the CA that issues new certificates.
    ///
    /// # Errors
    /// Fails in the same cases as [`Authority::open`].
    pub fn authority(&self) -> io::Result<Authority> {
        Authority::open(&self.files.authority, &self.authority_key)
    }

    /// Renews the certificate of `server` if it has expired or is not valid yet. A file with any
    /// other problem stays as it is: the operator may have named the wrong one, or be in the middle
    /// of replacing the files.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or written.
    pub fn renew_if_out_of_date(&self, server: Server) -> io::Result<()> {
        let Files { authority, certificate, key } = &self.files;
        let current = read_certificates(certificate)?.remove(0);
        if parse(&current)?.validity().is_valid() {
            return Ok(());
        }

        let trusted = read_certificates(authority)?;
        let is_own = is_valid_for(&current, &server_name(server))
            && has_key(&current, &Key::read(key)?)
            && trusted.iter().any(|issuer| is_issued_by(&current, issuer));
        // A file that also holds the key or the trusted CAs is left to the operator.
        let has_other_use =
            trusted.contains(&current) || PrivateKeyDer::from_pem_file(certificate).is_ok();
        if !is_own || has_other_use {
            return Ok(());
        }
        self.authority()?.reissue(certificate, key, current_year())
    }

    /// Checks that a rotation can replace the files.
    ///
    /// # Errors
    /// Returns an error if raftlab did not generate the CA, or a directory is not writable.
    pub fn check_replaceable(&self) -> io::Result<()> {
        if !self.authority()?.is_generated() {
            return Err(io::Error::other("raftlab did not generate its CA"));
        }
        let Files { authority, certificate, key } = &self.files;
        if [certificate, key, &self.authority_key].contains(&authority) {
            return Err(io::Error::other("its CA's certificate needs a file of its own"));
        }

        // Prepare an empty replacement for each file, and discard it.
        for path in [authority, certificate, &self.authority_key] {
            Replacement::prepare(path, "")?;
        }
        Ok(())
    }

    /// Brings the files to this step of a rotation to `new_authority`. Earlier steps that are
    /// missing are taken first.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or written.
    pub fn advance(&self, new_authority: &Authority, step: Step) -> io::Result<()> {
        if step >= Step::TrustsBoth {
            self.trust_both(new_authority)?;
        }
        if step >= Step::Switched {
            self.switch_certificates(new_authority)?;
        }
        if step >= Step::Finished {
            replace(&self.files.authority, &new_authority.certificate_pem())?;
        }
        Ok(())
    }

    /// Adds the new CA to the trusted ones, and then stores its key.
    fn trust_both(&self, new_authority: &Authority) -> io::Result<()> {
        let trusted = read_certificates(&self.files.authority)?;
        if !trusted.iter().any(|certificate| new_authority.is_own_certificate(certificate)) {
            let both = to_pem([&new_authority.certificate].into_iter().chain(&trusted));
            replace(&self.files.authority, &both)?;
        }

        let Secret(key) = new_authority
            .shareable_key()
            .ok_or_else(|| io::Error::other("raftlab did not generate the new CA"))?;
        replace(&self.authority_key, &key)
    }

    /// Replaces the certificates of the server and of the default clients.
    fn switch_certificates(&self, new_authority: &Authority) -> io::Result<()> {
        reissue_if_needed(new_authority, &self.files.certificate, &self.files.key)?;

        // Keep `kv` working on the server's machine. Before this step, some servers might not have
        // accepted its new certificate.
        for client in DEFAULT_CLIENTS {
            let certificate = self.authority_key.with_file_name(format!("{client}.pem"));
            let key = self.authority_key.with_file_name(format!("{client}-key.pem"));
            if certificate.exists() && key.exists() {
                reissue_if_needed(new_authority, &certificate, &key)?;
            }
        }
        Ok(())
    }
}

/// Replaces a certificate with one from `authority`, unless it already is from there.
fn reissue_if_needed(authority: &Authority, certificate: &Path, key: &Path) -> io::Result<()> {
    if authority.has_issued(certificate) {
        return Ok(());
    }
    authority.reissue(certificate, key, current_year())
}
