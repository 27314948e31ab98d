//! `kv tls`: creates and renews a cluster's certificates.

use crate::Failure;
use crate::show::print;
use kv_cluster::certificates::{self, Holder, current_year, holders, make};
use kv_cluster::tls::Authority;
use raftlab_types::Server;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// The base name of the certificate and key files for `kv`.
const CLIENT_NAME: &str = "kv";

/// Creates a user's certificate.
pub(crate) fn client(folder: &Path, user: &str) -> Result<(), Failure> {
    // The name becomes part of two file names, which must not be those of the CA or of a key.
    let is_plain = user.chars().all(|c| c.is_alphanumeric() || "-_.@".contains(c));
    if !is_plain
        || !user.starts_with(char::is_alphanumeric)
        || user == "ca"
        || user.ends_with("-key")
    {
        let user = user.escape_debug();
        return Err(Failure::Usage(format!(
            "cannot name a certificate `{user}`. Choose a name such as ann or web-1"
        )));
    }
    // `make` would create a new authority, which no server trusts.
    if !folder.join("ca.pem").exists() {
        let folder = folder.display();
        return Err(Failure::Usage(format!(
            "no ca.pem in {folder}. Specify the directory with the cluster's certificates"
        )));
    }

    let holder = Holder { name: user.to_owned(), server: false, hosts: Vec::new() };
    print_paths(&make(folder, &[holder], current_year()).map_err(usage)?)?;
    eprintln!(
        "Give the user these two files and ca.pem. To use them: kv --tls DIR --user {user} status"
    );
    Ok(())
}

/// Creates a certificate authority, a certificate for `kv` and one for each of these servers. The
/// first two are kept if they exist.
pub(crate) fn init(folder: &Path, servers: &[String], owner: Option<u32>) -> Result<(), Failure> {
    let mut holders = parse_servers(servers)?;
    let mut names_without_hosts = Vec::new();
    for holder in &mut holders {
        if holder.hosts.is_empty() {
            names_without_hosts.push(holder.name.clone());
        }
        add_loopback_names(holder);
    }
    if !folder.join(format!("{CLIENT_NAME}.pem")).exists() {
        let client = Holder { name: CLIENT_NAME.to_owned(), server: false, hosts: Vec::new() };
        holders.insert(0, client);
    }

    let created = make(folder, &holders, current_year()).map_err(usage)?;
    print_paths(&created)?;
    if let Some(owner) = owner {
        chown_files(&created, owner)?;
    }

    let folder = folder.display();
    eprintln!(
        "Each server needs ca.pem and its own two files: --security-authority, \
         --security-certificate, --security-key.\nTo use `kv` with this cluster: kv --tls {folder} \
         status. Do not store ca-key.pem on a server: anyone who has it can create valid \
         certificates."
    );
    if !names_without_hosts.is_empty() {
        let servers: Vec<_> =
            names_without_hosts.iter().map(|name| format!("{name}=ADDRESS")).collect();
        eprintln!(
            "warning: no address given for {}, so https:// works only from localhost. To add an \
             address: kv tls renew {folder} {}",
            names_without_hosts.join(", "),
            servers.join(" ")
        );
    }
    Ok(())
}

/// Renews the certificates of these servers, or all certificates in the directory.
pub(crate) fn renew(folder: &Path, servers: &[String]) -> Result<(), Failure> {
    let mut existing = holders(folder).map_err(|error| {
        Failure::Usage(format!("{error}. To create certificates, run `kv tls init DIR SERVER...`"))
    })?;
    let requested = parse_servers(servers)?;
    for (holder, argument) in requested.iter().zip(servers) {
        if !existing.iter().any(|current| current.name == holder.name) {
            return Err(Failure::Usage(format!(
                "no certificate for {0} in {1}. To create it, run `kv tls init {1} {argument}`",
                holder.name,
                folder.display()
            )));
        }
    }

    // Renew only the requested certificates, or all if none is named.
    if requested.is_empty() {
        extend_authority(folder).map_err(usage)?;
    } else {
        existing.retain(|current| requested.iter().any(|holder| holder.name == current.name));
    }

    // A certificate keeps its hosts unless new ones are given.
    for mut replacement in requested.into_iter().filter(|holder| !holder.hosts.is_empty()) {
        add_loopback_names(&mut replacement);
        for current in existing.iter_mut().filter(|current| current.name == replacement.name) {
            *current = replacement.clone();
        }
    }

    print_paths(&certificates::renew(folder, &existing, current_year()).map_err(usage)?)?;
    eprintln!(
        "The keys are unchanged. Replace each server's old certificate with the new one. It takes \
         effect for new connections without a restart, except under systemd."
    );
    Ok(())
}

/// Extends a CA that raftlab generated, because clients reject certificates whose CA has expired.
fn extend_authority(folder: &Path) -> io::Result<()> {
    let path = folder.join("ca.pem");
    let authority = Authority::open(&path, &folder.join("ca-key.pem"))?;
    if authority.is_generated() && certificates::is_due(&path, current_year())? {
        certificates::renew_authority(folder, current_year())?;
        eprintln!("Renewed ca.pem. Give it to all servers and clients before the old one expires.");
    }
    Ok(())
}

fn usage(error: io::Error) -> Failure {
    Failure::Usage(error.to_string())
}

fn print_paths(files: &[PathBuf]) -> Result<(), Failure> {
    for file in files {
        print(&format!("{}\n", file.display()))?;
    }
    Ok(())
}

fn parse_servers(arguments: &[String]) -> Result<Vec<Holder>, Failure> {
    arguments.iter().map(|text| parse_server(text)).collect()
}

/// Parses a server argument: `s1`, or `s1=10.0.0.1,kv1.example`.
fn parse_server(text: &str) -> Result<Holder, Failure> {
    let (name, hosts) = text.split_once('=').unwrap_or((text, ""));
    let server: Server = name.parse().map_err(|_| {
        Failure::Usage(format!(
            "invalid server `{}`; expected a name and optionally its HTTP addresses, for example \
             s1=10.0.0.1,kv1.example",
            text.escape_debug()
        ))
    })?;
    let hosts: Vec<String> =
        hosts.split(',').filter(|host| !host.is_empty()).map(str::to_owned).collect();
    match hosts.iter().find(|host| !is_host(host)) {
        None => Ok(Holder { name: server.to_string(), server: true, hosts }),
        Some(invalid) => Err(Failure::Usage(format!(
            "invalid host `{}`; expected a name or IP address without a port, for example \
             kv1.example or 10.0.0.1",
            invalid.escape_debug()
        ))),
    }
}

fn is_host(text: &str) -> bool {
    // Without a letter, it is a mistyped address.
    let is_name = text.contains(char::is_alphabetic)
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.*".contains(c));
    is_name || text.parse::<IpAddr>().is_ok()
}

/// Adds the loopback names, so that a server can also be reached from its own machine.
fn add_loopback_names(server: &mut Holder) {
    for host in ["localhost", "127.0.0.1"] {
        if !server.hosts.iter().any(|existing| existing == host) {
            server.hosts.push(host.to_owned());
        }
    }
}

/// Changes the owner of all files except the CA's private key.
#[cfg(unix)]
fn chown_files(files: &[PathBuf], owner: u32) -> Result<(), Failure> {
    for file in files.iter().filter(|file| !file.ends_with("ca-key.pem")) {
        std::os::unix::fs::chown(file, Some(owner), None).map_err(|error| {
            Failure::Usage(format!(
                "all files were created, but the owner of {} cannot be changed to {owner}: \
                 {error}. Run as root: chown {owner} FILE",
                file.display()
            ))
        })?;
    }
    Ok(())
}

#[cfg(not(unix))]
fn chown_files(_: &[PathBuf], _: u32) -> Result<(), Failure> {
    Ok(())
}
