//! Creates the certificate authority and the certificates of a cluster, for `kv tls init` and `kv tls renew`.
//!
//! Invariants
//! - A key is never overwritten, and a certificate is replaced only by a newer one for the same key, so the two always
//!   match.
//! - No certificate is replaced until all the new ones have been written.

use crate::tls::x509::{expiry_times, subject_alt_names};
use crate::tls::{ANY_SERVER, Anchor, server_name};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

/// Certificate lifetime in years. The certificate authority can be replaced while the cluster is running.
const VALIDITY_YEARS: i32 = 10;

/// The common name of the certificate authority. It is fixed, so the authority can be reused without parsing its
/// certificate.
const CA_COMMON_NAME: &str = "raftlab cluster authority";

/// A server or client that a certificate is issued to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The base name of its files: `NAME.pem` and `NAME-key.pem`.
    pub name: String,
    /// Whether it is a server.
    pub server: bool,
    /// The host names and IP addresses of the server's HTTP API, to include in the certificate.
    pub hosts: Vec<String>,
}

impl Holder {
    fn certificate(&self, folder: &Path) -> PathBuf {
        folder.join(format!("{}.pem", self.name))
    }

    fn key(&self, folder: &Path) -> PathBuf {
        folder.join(format!("{}-key.pem", self.name))
    }

    /// Returns a new certificate for this key in PEM format.
    fn sign(&self, key: &KeyPair, by: &Issuer<'_, KeyPair>, year: i32) -> io::Result<String> {
        let mut names = self.hosts.clone();
        if self.server {
            names.extend([server_name(&self.name), ANY_SERVER.to_owned()]);
        }
        let mut params = params(names, &self.name, year)?;
        params.use_authority_key_identifier_extension = true;
        // Servers connect to each other, so they need certificates for both roles.
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if self.server {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        Ok(params.signed_by(key, by).map_err(io::Error::other)?.pem())
    }
}

fn params(names: Vec<String>, name: &str, year: i32) -> io::Result<CertificateParams> {
    let mut params = CertificateParams::new(names).map_err(io::Error::other)?;
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = rcgen::date_time_ymd(year - 1, 1, 1);
    params.not_after = rcgen::date_time_ymd(year + VALIDITY_YEARS, 1, 1);
    // Serial numbers must be unique per authority, even for certificates with the same key.
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    params.serial_number = Some((since_1970.as_nanos() as u64).into());
    Ok(params)
}

fn ca_params(year: i32) -> io::Result<CertificateParams> {
    let mut root = params(Vec::new(), CA_COMMON_NAME, year)?;
    root.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    root.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(root)
}

fn read_key(path: &Path) -> io::Result<KeyPair> {
    let text = fs::read_to_string(path)
        .map_err(|why| io::Error::new(why.kind(), format!("cannot read {}: {why}", path.display())))?;
    KeyPair::from_pem(&text).map_err(|why| io::Error::other(format!("cannot use {}: {why}", path.display())))
}

/// Creates `ca.pem`, `ca-key.pem`, and each holder's files in `folder`. An existing certificate authority is reused.
/// Returns the new files.
///
/// # Errors
/// Returns an error if a file already exists or cannot be written.
pub fn make(folder: &Path, holders: &[Holder], year: i32) -> io::Result<Vec<PathBuf>> {
    fs::create_dir_all(folder)?;
    let (ca, ca_key) = (folder.join("ca.pem"), folder.join("ca-key.pem"));
    let (root, mut made) = (ca_params(year)?, Vec::new());
    if !ca.exists() {
        let key = KeyPair::generate().map_err(io::Error::other)?;
        let certificate = root.self_signed(&key).map_err(io::Error::other)?;
        // Write the key first: the certificate is useless without it.
        write_new(&ca_key, &key.serialize_pem(), true)?;
        write_new(&ca, &certificate.pem(), false)?;
        made.extend([ca, ca_key.clone()]);
    }
    let issuer = Issuer::new(root, read_key(&ca_key)?);
    for holder in holders {
        let key = KeyPair::generate().map_err(io::Error::other)?;
        let certificate = holder.sign(&key, &issuer, year)?;
        let files = [holder.certificate(folder), holder.key(folder)];
        write_new(&files[1], &key.serialize_pem(), true)?;
        // A key without a certificate would block the next attempt.
        write_new(&files[0], &certificate, false).inspect_err(|_| drop(fs::remove_file(&files[1])))?;
        made.extend(files);
    }
    Ok(made)
}

/// Returns the holders of all certificates in a directory, as read from the certificates.
///
/// # Errors
/// Returns an error if the directory or a certificate cannot be read.
pub fn holders(folder: &Path) -> io::Result<Vec<Holder>> {
    let mut holders = Vec::new();
    let files = fs::read_dir(folder)
        .map_err(|why| io::Error::new(why.kind(), format!("cannot read {}: {why}", folder.display())))?;
    for file in files {
        let path = file?.path();
        let Some(name) = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".pem")) else {
            continue;
        };
        if name == "ca" || !folder.join(format!("{name}-key.pem")).exists() {
            continue;
        }
        let certificate = read_certificate(&path)?;
        let (own, hosts): (Vec<_>, _) =
            subject_alt_names(&certificate).into_iter().partition(|name| name.ends_with(ANY_SERVER));
        holders.push(Holder { name: name.to_owned(), server: !own.is_empty(), hosts });
    }
    holders.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(holders)
}

/// Creates new certificates for existing keys in `folder`, signed by its certificate authority. Returns the replaced
/// files.
///
/// # Errors
/// Returns an error if a key is missing or a file cannot be written. In that case, the old certificates stay in place.
pub fn renew(folder: &Path, holders: &[Holder], year: i32) -> io::Result<Vec<PathBuf>> {
    let issuer = Issuer::new(ca_params(year)?, read_key(&folder.join("ca-key.pem"))?);
    let mut signed = Vec::new();
    for holder in holders {
        let path = holder.certificate(folder);
        signed.push((
            path.with_extension("part"),
            path,
            holder.sign(&read_key(&holder.key(folder))?, &issuer, year)?,
        ));
    }
    replace_files(signed)
}

/// Extends the certificate of the authority in `folder`. Its key stays the same, so copies of the old certificate work
/// until they expire.
///
/// # Errors
/// Returns an error if the key is missing or the certificate cannot be written.
pub fn renew_authority(folder: &Path, year: i32) -> io::Result<()> {
    let certificate = ca_params(year)?.self_signed(&read_key(&folder.join("ca-key.pem"))?);
    let text = certificate.map_err(io::Error::other)?.pem();
    replace_files(vec![(folder.join("ca.part"), folder.join("ca.pem"), text)]).map(drop)
}

/// Whether a certificate in this file would last longer if it were renewed in this year.
///
/// # Errors
/// Returns an error if the file cannot be read.
pub fn is_due(file: &Path, year: i32) -> io::Result<bool> {
    let certificate = [read_certificate(file)?];
    let expiry = expiry_times(&certificate, &certificate).map_err(io::Error::other)?.certificate;
    Ok(expiry < SystemTime::from(rcgen::date_time_ymd(year + VALIDITY_YEARS, 1, 1)))
}

fn read_certificate(file: &Path) -> io::Result<CertificateDer<'static>> {
    CertificateDer::from_pem_file(file)
        .map_err(|why| io::Error::other(format!("cannot read {}: {why}", file.display())))
}

/// Returns the public part of the authority whose certificate is in this file.
///
/// # Errors
/// Returns an error if the file cannot be read.
pub fn anchor(file: &Path) -> io::Result<Anchor> {
    let mut store = rustls::RootCertStore::empty();
    store.add(read_certificate(file)?).map_err(io::Error::other)?;
    let root = store.roots.remove(0);
    Ok(Anchor { subject: root.subject.to_vec(), public_key: root.subject_public_key_info.to_vec() })
}

/// Returns the current year, for [`make`] and [`renew`].
pub fn current_year() -> i32 {
    /// Seconds in an average year.
    const SECONDS_PER_YEAR: u64 = 31_556_952;
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    1970 + i32::try_from(since_1970 / SECONDS_PER_YEAR).unwrap_or_default()
}

/// Replaces files. Each has a temporary path, a final path and its text.
fn replace_files(signed: Vec<(PathBuf, PathBuf, String)>) -> io::Result<Vec<PathBuf>> {
    for (part, _, text) in &signed {
        let failed = |why| io::Error::other(format!("cannot write {}: {why}", part.display()));
        File::create(part)
            .and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()))
            .map_err(failed)?;
    }
    for (part, path, _) in &signed {
        fs::rename(part, path)?;
    }
    Ok(signed.into_iter().map(|(_, path, _)| path).collect())
}

/// Creates a file and syncs it. Only its owner can read a `secret` one.
///
/// # Errors
/// Returns an error if the file exists or cannot be written.
pub fn write_new(path: &Path, text: &str, secret: bool) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    if secret {
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    }
    let written = options
        .open(path)
        .and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()));
    written.map_err(|why| {
        let exists = why.kind() == ErrorKind::AlreadyExists;
        let hint =
            if exists { ". To create a new certificate for an existing key, run `kv tls renew`" } else { "" };
        io::Error::new(why.kind(), format!("cannot create {}: {why}{hint}", path.display()))
    })
}
