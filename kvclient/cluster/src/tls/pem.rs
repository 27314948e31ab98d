//! Reads and writes files with certificates and keys.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use labrpc::atomic;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::{Error, PemObject};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";

/// Editors and `openssl pkcs12` put byte order marks, and text in any encoding, around the blocks.
pub(crate) fn read_text(file: &Path) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&std::fs::read(file)?).replace('\u{feff}', ""))
}

/// Returns the certificates in a text. There is at least one.
pub(crate) fn parse_certificates(text: String) -> io::Result<Vec<CertificateDer<'static>>> {
    match CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(all) if all.is_empty() => Err(io::Error::other("the file contains no certificate")),
        // The library shows the text in these two errors as lists of numbers.
        Err(Error::MissingSectionEnd { .. }) => {
            Err(io::Error::other("a PEM block has no END line. Copy the whole file again"))
        }
        Err(Error::IllegalSectionStart { .. }) => {
            Err(io::Error::other("a BEGIN line does not end with -----. Copy the whole file again"))
        }
        result => result.map_err(io::Error::other),
    }
}

/// Returns the certificates in a file. There is at least one.
pub(crate) fn read_certificates(file: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let result = read_text(file).and_then(parse_certificates);
    result.map_err(|error| io::Error::other(format!("cannot read {}: {error}", file.display())))
}

pub(crate) fn to_pem<'a>(certificates: impl IntoIterator<Item = &'a CertificateDer<'a>>) -> String {
    let to_block = |certificate: &CertificateDer<'_>| {
        // PEM has lines of 64 characters, which encode 48 bytes.
        let lines: String =
            certificate.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
        format!("{BEGIN}\n{lines}{END}\n")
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

    /// Replaces only the first certificate. The file may also hold its key or its issuers.
    pub(crate) fn prepare_certificate(path: &Path, certificate: &str) -> io::Result<Replacement> {
        let old_text = read_text(path)?;
        let (before, rest) = old_text.split_once(BEGIN).unwrap_or_default();
        let (_, after) = rest.split_once(END).unwrap_or_default();
        let new = Replacement::prepare(path, &[before, certificate, after.trim_start()].concat())?;

        // A file with a key starts out private. Let its readers back in, as far as this user can.
        #[cfg(unix)]
        if let Ok(old) = path.metadata()
            && atomic::copy_owner(&old, new.file.file())
        {
            let _ = new.file.file().set_permissions(old.permissions());
        }
        Ok(new)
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
