//! Reads and writes files with certificates and keys.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use labrpc::private;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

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
        let lines: String =
            certificate.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
        format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
    };
    certificates.into_iter().map(to_block).collect()
}

/// The next content of a file. It is deleted when this is dropped, unless it has been committed.
pub(crate) struct Replacement {
    temp_path: PathBuf,
    path: PathBuf,
}

impl Replacement {
    /// Writes the content next to the file. Only its owner can read a private key.
    pub(crate) fn prepare(path: &Path, text: &str) -> io::Result<Replacement> {
        // Several servers may share a directory.
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let extension =
            format!("{}-{}.part", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let replacement =
            Replacement { temp_path: path.with_extension(extension), path: path.to_owned() };
        let temporary = &replacement.temp_path;
        let file = if text.contains("PRIVATE KEY") {
            private::create(temporary)
        } else {
            File::create(temporary)
        };
        file.and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()))
            .map_err(|error| replacement.write_error(&error))?;
        Ok(replacement)
    }

    /// Replaces the file atomically and durably.
    pub(crate) fn commit(self) -> io::Result<()> {
        let folder = self
            .path
            .parent()
            .filter(|folder| !folder.as_os_str().is_empty())
            .unwrap_or(Path::new("."));
        let sync = |()| if cfg!(unix) { File::open(folder)?.sync_all() } else { Ok(()) };
        fs::rename(&self.temp_path, &self.path)
            .and_then(sync)
            .map_err(|error| self.write_error(&error))
    }

    fn write_error(&self, error: &io::Error) -> io::Error {
        io::Error::new(error.kind(), format!("cannot write {}: {error}", self.path.display()))
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.temp_path);
    }
}

pub(crate) fn replace(path: &Path, text: &str) -> io::Result<()> {
    Replacement::prepare(path, text)?.commit()
}
