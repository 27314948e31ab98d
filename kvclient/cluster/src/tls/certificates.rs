//! Creates the certificate authority and the certificates of a cluster, for `kv tls init` and
//! `kv tls renew`.
//!
//! All files are in one folder: `ca.pem` and `ca-key.pem` for the certificate authority (CA), and
//! `NAME.pem` and `NAME-key.pem` for each server or client, which is called a *holder*.
//!
//! Invariants
//! - A usable key is never overwritten, and a certificate is replaced only by one for the same key,
//!   so the two always match.
//! - No certificate is replaced until all the new ones have been verified and written.

use crate::tls::authority::{VALIDITY_YEARS, has_key};
use crate::tls::key::{Key, PublicKey};
use crate::tls::pem::{Replacement, read_certificates, read_text, replace, to_pem};
use crate::tls::x509::{Names, common_name, expiry_time, is_issued_by, names_other_issuer, parse};
use crate::tls::{ANY_SERVER, Anchor, Authority, Files, Tls, server_name};
use kv_store::auth::Secret;
use labrpc::private;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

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
    /// Whether its file in `folder` contains another holder's certificate, or one from a CA that is
    /// not in `ca.pem`.
    pub fn has_foreign_certificate(&self, folder: &Path) -> bool {
        let Ok(chain) = read_certificates(&self.certificate_path(folder)) else { return false };
        let trusted = read_certificates(&folder.join("ca.pem")).unwrap_or_default();
        let is_own = common_name(&chain[0]) == self.name
            && trusted.iter().any(|issuer| is_issued_by(&chain[0], issuer));
        // A file that is damaged beyond parsing is of no use to anybody.
        !is_own && parse(&chain[0]).is_ok()
    }

    /// Returns the path of its certificate in `folder`.
    pub fn certificate_path(&self, folder: &Path) -> PathBuf {
        folder.join(format!("{}.pem", self.name))
    }

    /// Returns the path of its key in `folder`.
    pub fn key_path(&self, folder: &Path) -> PathBuf {
        folder.join(format!("{}-key.pem", self.name))
    }

    fn names(&self) -> Names {
        let mut alt_names = self.hosts.clone();
        if self.server {
            alt_names.extend([server_name(&self.name), ANY_SERVER.to_owned()]);
        }
        Names { common_name: self.name.clone(), alt_names, ..Names::default() }
    }

    /// Reads the holder from the certificate `NAME.pem` in `folder`.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or is damaged.
    pub fn read(folder: &Path, name: &str) -> io::Result<Holder> {
        let path = folder.join(format!("{name}.pem"));
        let chain = read_certificates(&path)?;
        if let Err(error) = parse(&chain[0]) {
            return Err(io::Error::other(format!("cannot read {}: {error}", path.display())));
        }
        let names = Names::of(&chain[0]);
        let server = names.is_server();

        // The hosts are the names that `names` does not add by itself. If the file is not named
        // after its server, that server's name stays among them.
        let mut hosts = names.alt_names;
        hosts.retain(|host| host != ANY_SERVER && *host != server_name(name));
        Ok(Holder { name: name.to_owned(), server, hosts })
    }
}

fn open_authority(folder: &Path) -> io::Result<Authority> {
    Authority::open(&folder.join("ca.pem"), &folder.join("ca-key.pem"))
}

/// Creates `ca.pem`, `ca-key.pem`, and each holder's files in `folder`. An existing certificate
/// authority is reused. Returns the new files.
///
/// # Errors
/// Returns an error if a file already exists or cannot be written.
pub fn make(folder: &Path, holders: &[Holder], year: i32) -> io::Result<Vec<PathBuf>> {
    fs::create_dir_all(folder)?;
    let ca = folder.join("ca.pem");
    let ca_key = folder.join("ca-key.pem");
    let mut created = Vec::new();
    if !ca.exists() {
        let authority = Authority::generate(year)?;
        let Secret(key) = authority.shareable_key().unwrap_or_default();
        // Write the key first: the certificate is useless without it.
        write_new_key(&ca_key, &key)?;
        write_new_certificate(&ca, &authority.certificate_pem())?;
        created.extend([ca, ca_key]);
    }

    let authority = open_authority(folder)?;
    let mut written = Vec::new();
    let result = holders.iter().try_for_each(|holder| {
        let key = Key::generate()?;
        let certificate = authority.issue(&holder.names(), &key, year)?;
        write_new_key(&holder.key_path(folder), &key.pem)?;
        written.push(holder.key_path(folder));
        write_new_certificate(&holder.certificate_path(folder), &certificate)?;
        written.push(holder.certificate_path(folder));
        created.extend([holder.certificate_path(folder), holder.key_path(folder)]);
        Ok(())
    });
    if result.is_err() {
        // These files would block the next attempt.
        for path in written {
            let _ = fs::remove_file(path);
        }
    }
    result.map(|()| created)
}

/// Returns the holders whose certificate and key are in a directory, as read from the certificates.
///
/// # Errors
/// Returns an error if the directory or a certificate cannot be read.
pub fn holders(folder: &Path) -> io::Result<Vec<Holder>> {
    let mut names = holder_names(folder)?;
    names.retain(|name| folder.join(format!("{name}-key.pem")).exists());
    names.iter().map(|name| Holder::read(folder, name)).collect()
}

/// Returns the sorted names of the holders with a certificate in a directory, even if it is damaged
/// or its key is elsewhere.
///
/// # Errors
/// Returns an error if the directory cannot be read.
pub fn holder_names(folder: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    let files = fs::read_dir(folder).map_err(|error| {
        io::Error::new(error.kind(), format!("cannot read {}: {error}", folder.display()))
    })?;
    for file in files {
        let path = file?.path();
        let name = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".pem"));
        let Some(name) = name else { continue };
        if name == "ca" || name.ends_with("-key") || is_authority(&path) {
            continue;
        }
        // A link without a key is only another name for a holder's file.
        let has_key = folder.join(format!("{name}-key.pem")).exists();
        if has_key || !(is_other_pem(&path) || path.is_symlink()) {
            names.push(name.to_owned());
        }
    }
    names.sort();
    Ok(names)
}

/// Whether a file contains only other things than certificates, such as a key or a request.
fn is_other_pem(path: &Path) -> bool {
    read_text(path)
        .is_ok_and(|text| text.contains("-----END ") && !text.contains("-----BEGIN CERTIFICATE-"))
}

/// Whether a file contains a CA's certificate. An earlier CA may be kept under another name.
fn is_authority(path: &Path) -> bool {
    read_certificates(path).is_ok_and(|chain| parse(&chain[0]).is_ok_and(|parsed| parsed.is_ca()))
}

/// Creates new certificates for existing keys in `folder`, signed by its certificate authority.
/// Returns the replaced files.
///
/// # Errors
/// Returns an error if a key is missing or a file cannot be written. In that case, the old
/// certificates stay in place.
pub fn renew(folder: &Path, holders: &[Holder], year: i32) -> io::Result<Vec<PathBuf>> {
    let authority = open_authority(folder)?;
    let mut replacements = Vec::new();
    for holder in holders {
        let path = holder.certificate_path(folder);
        let names = holder.names();
        let key = Key::read(&holder.key_path(folder))?;
        let Ok(old_chain) = read_certificates(&path) else {
            replacements.push(Replacement::prepare(&path, &authority.issue(&names, &key, year)?)?);
            continue;
        };
        if names_other_issuer(&old_chain, &read_certificates(&folder.join("ca.pem"))?) {
            return Err(unrenewable_error(&path, "another CA has issued it"));
        }

        // Only the hosts may change. The subject names the user, whatever the file is called.
        let names = Names { alt_names: names.alt_names, ..Names::of(&old_chain[0]) };
        let certificate = authority.issue(&names, &key, year)?;
        replacements.push(Replacement::prepare_certificate(&path, &certificate)?);
    }
    replacements.into_iter().try_for_each(Replacement::commit)?;
    Ok(holders.iter().map(|holder| holder.certificate_path(folder)).collect())
}

/// Like [`renew`], for a holder whose key is kept elsewhere. Returns the replaced file.
///
/// # Errors
/// Returns an error unless a CA in `ca.pem` has signed the old certificate, which is the only
/// evidence of the holder's key, or if a file cannot be read or written.
pub fn renew_without_key(folder: &Path, holder: &Holder, year: i32) -> io::Result<PathBuf> {
    let path = holder.certificate_path(folder);
    let old = read_certificates(&path)?.remove(0);
    let trusted = read_certificates(&folder.join("ca.pem"))?;
    if !trusted.iter().any(|issuer| is_issued_by(&old, issuer)) {
        return Err(unrenewable_error(&path, "no CA in ca.pem has issued it"));
    }
    let Some(key) = PublicKey::from_info(parse(&old)?.public_key()) else {
        return Err(unrenewable_error(&path, "its type of key is not supported"));
    };

    // The file may be a copy. Its name must not give this key the rights of another server.
    let old_names = Names::of(&old);
    let mut alt_names = holder.names().alt_names;
    alt_names
        .retain(|name| *name != server_name(&holder.name) || old_names.alt_names.contains(name));
    let names = Names { alt_names, ..old_names };
    let certificate = open_authority(folder)?.issue(&names, &key, year)?;
    Replacement::prepare_certificate(&path, &certificate)?.commit()?;
    Ok(path)
}

fn unrenewable_error(certificate: &Path, cause: &str) -> io::Error {
    io::Error::other(format!(
        "cannot renew {}: {cause}. Move it and its key out of the directory; `kv tls init` and `kv \
         tls client` create new ones",
        certificate.display()
    ))
}

/// Replaces the certificates in `folder` that are missing or not valid now, have other host names,
/// or are from an earlier year. A valid certificate from the previous CA stays until the rotation
/// replaces it. A file that has something that its replacement lacks is kept as `FILE.old-N`.
///
/// # Errors
/// Returns an error if the CA's files cannot be read, or a file cannot be written.
pub fn keep_current(folder: &Path, holders: &[Holder], year: i32) -> io::Result<()> {
    let mut authority = open_authority(folder)?;
    if authority.is_generated() && (!authority.is_valid() || is_due(&folder.join("ca.pem"), year)?)
    {
        renew_authority(folder, year)?;
        authority = open_authority(folder)?;
    }

    for holder in holders {
        if needs_certificate(folder, holder, &authority, year)? {
            let key = read_or_create_key(&holder.key_path(folder))?;
            let certificate = authority.issue(&holder.names(), &key, year)?;
            let path = holder.certificate_path(folder);
            if !is_renewal(&path, &holder.names(), &key) {
                keep_copy(&path)?;
            }
            replace(&path, &certificate)?;
        }
    }
    Ok(())
}

/// Whether a certificate with these names and this key can do all that the one in `path` can.
fn is_renewal(path: &Path, names: &Names, key: &Key) -> bool {
    let Ok(chain) = read_certificates(path) else { return false };
    let old = Names::of(&chain[0]);
    has_key(&chain[0], key)
        && old.alt_names.iter().all(|name| names.alt_names.contains(name))
        && old.subject == names.subject
        && old.other_names == names.other_names
}

/// Copies a file to `FILE.old-N`, unless it is missing, is empty or already has such a copy.
fn keep_copy(path: &Path) -> io::Result<()> {
    let copy = || {
        let bytes = if path.try_exists()? { fs::read(path)? } else { Vec::new() };
        for number in 1.. {
            let copy = path.with_extension(format!("pem.old-{number}"));
            if bytes.is_empty() || fs::read(&copy).is_ok_and(|kept| kept == bytes) {
                break;
            }
            if !copy.exists() {
                let mut file = private::options().write(true).create_new(true).open(copy)?;
                return file.write_all(&bytes).and_then(|()| file.sync_all());
            }
        }
        Ok(())
    };
    copy().map_err(|error| io::Error::other(format!("cannot back up {}: {error}", path.display())))
}

/// Whether [`keep_current`] must replace the holder's certificate.
fn needs_certificate(
    folder: &Path,
    holder: &Holder,
    authority: &Authority,
    year: i32,
) -> io::Result<bool> {
    let certificate = holder.certificate_path(folder);
    let files = Files {
        authority: folder.join("ca.pem"),
        certificate: certificate.clone(),
        key: holder.key_path(folder),
    };
    if !Tls::open(files).is_ok_and(|tls| tls.is_valid()) {
        return Ok(true);
    }

    let is_outdated = is_due(&certificate, year)? || Holder::read(folder, &holder.name)? != *holder;
    Ok(is_outdated && authority.has_issued(&certificate))
}

/// Reads a key, or writes a new one if it is missing or damaged. After any other error, the key may
/// still be good, so it stays.
fn read_or_create_key(path: &Path) -> io::Result<Key> {
    match Key::read(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::Other) => {
            keep_copy(path)?;
            let key = Key::generate()?;
            replace(path, &key.pem)?;
            Ok(key)
        }
        result => result,
    }
}

/// Extends the certificate of the authority in `folder`. Its key stays the same, so copies of the
/// old certificate work until they expire.
///
/// # Errors
/// Returns an error if raftlab did not generate the CA, the key is missing or the certificate
/// cannot be written.
pub fn renew_authority(folder: &Path, year: i32) -> io::Result<()> {
    let authority = open_authority(folder)?.renewed(year)?;
    let path = folder.join("ca.pem");
    let mut others = read_certificates(&path)?;
    others.retain(|certificate| !authority.is_own_certificate(certificate));
    replace(&path, &to_pem([&authority.certificate].into_iter().chain(&others)))
}

/// Whether a certificate in this file would last longer if it were renewed in this year.
///
/// # Errors
/// Returns an error if the file cannot be read.
pub fn is_due(file: &Path, year: i32) -> io::Result<bool> {
    let expiry = expiry_time(&parse(&read_certificates(file)?[0])?);
    Ok(expiry < SystemTime::from(rcgen::date_time_ymd(year + VALIDITY_YEARS, 1, 1)))
}

/// Returns the public part of the authority whose certificate is in this file.
///
/// # Errors
/// Returns an error if the file cannot be read.
pub fn anchor(file: &Path) -> io::Result<Anchor> {
    Anchor::of(read_certificates(file)?.remove(0))
}

/// Returns the current year, for [`make`] and [`renew`].
pub fn current_year() -> i32 {
    year_of(SystemTime::now())
}

/// Returns the calendar year of a time, in UTC.
pub fn year_of(time: SystemTime) -> i32 {
    let unix_time = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    (rcgen::date_time_ymd(1970, 1, 1) + unix_time).year()
}

fn write_new_key(path: &Path, pem: &str) -> io::Result<()> {
    write_new(path, pem, true)
}

fn write_new_certificate(path: &Path, pem: &str) -> io::Result<()> {
    write_new(path, pem, false)
}

/// Creates a file and syncs it. Only its owner can read a `secret` one.
///
/// # Errors
/// Returns an error if the file exists or cannot be written.
pub fn write_new(path: &Path, text: &str, secret: bool) -> io::Result<()> {
    let mut options = if secret { private::options() } else { File::options() };
    let written = options
        .write(true)
        .create_new(true)
        .open(path)
        .and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()));
    written.map_err(|error| {
        io::Error::new(error.kind(), format!("cannot create {}: {error}", path.display()))
    })
}
