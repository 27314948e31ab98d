//! Reads and writes files with certificates and keys.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use labrpc::atomic;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// Returns the certificates in a file. There is at least one.
pub(crate) fn read_certificates(file: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let cause = match CertificateDer::pem_file_iter(file)
        .and_then(Iterator::collect::<Result<Vec<_>, _>>)
    {
        Ok(certificates) if !certificates.is_empty() => return Ok(certificates),
        Ok(_) => "the file contains no certificate".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(io::Error::other(format!("cannot read {}: {cause}", file.display())))
}

pub(crate) fn to_pem<'a>(certificates: impl IntoIterator<Item = &'a CertificateDer<'a>>) -> String {
    let to_block = |certificate: &CertificateDer<'_>| {
        // PEM has lines of 64 characters, which encode 48 bytes.
        let lines: String =
            certificate.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
        format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
    };
    certificates.into_iter().map(to_block).collect()
}

/// The next content of a PEM file. It is deleted when this is dropped, unless it has been
/// committed.
pub(crate) struct Replacement {
    file: atomic::Replacement,
    path: PathBuf,
}

impl Replacement {
    /// Writes the content next to the file. Only its owner can read a private key.
    pub(crate) fn prepare(path: &Path, text: &str) -> io::Result<Replacement> {
        // `is_shared`, because several servers with the same directory may replace the file at
        // once.
        let options = atomic::Options { is_private: text.contains("PRIVATE KEY"), is_shared: true };
        let result = atomic::Replacement::create(path, options).and_then(|file| {
            file.file().write_all(text.as_bytes())?;
            // A full disk must show now, before any file of a set is replaced.
            file.file().sync_all()?;
            Ok(Replacement { file, path: path.to_owned() })
        });
        result.map_err(|error| write_error(path, &error))
    }

    /// Replaces the file atomically and durably.
    pub(crate) fn commit(self) -> io::Result<()> {
        self.file.commit_durably().map_err(|error| write_error(&self.path, &error))
    }
}

fn write_error(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot write {}: {error}", path.display()))
}

pub(crate) fn replace(path: &Path, text: &str) -> io::Result<()> {
    Replacement::prepare(path, text)?.commit()
}
