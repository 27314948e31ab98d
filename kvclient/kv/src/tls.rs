//! `kv tls`: creates and renews a cluster's certificates.

use crate::Failure;
use crate::problems::Problems;
use crate::show::{confirm, note};
use kv_cluster::certificates::{self, Holder, current_year, holder_names, make};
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
    print_paths(&create(folder, &holder)?);
    note!(
        "Give the user these two files and ca.pem. To use them: kv --tls DIR --user {user} status"
    );
    Ok(())
}

/// Creates a certificate authority, a certificate for `kv` and one for each of these servers. The
/// first two are kept if they exist.
pub(crate) fn init(folder: &Path, servers: &[String], owner: Option<u32>) -> Result<(), Failure> {
    let mut holders = parse_servers(servers)?;
    if !folder.join(format!("{CLIENT_NAME}.pem")).exists() {
        let client = Holder { name: CLIENT_NAME.to_owned(), server: false, hosts: Vec::new() };
        holders.insert(0, client);
    }

    let mut created = make(folder, &[], current_year()).map_err(usage)?;
    let mut problems = Problems::default();
    let mut names_without_hosts = Vec::new();
    for mut holder in holders {
        let lacks_hosts = holder.server && holder.hosts.is_empty();
        if holder.server {
            add_loopback_names(&mut holder);
        }
        if let Some(files) = problems.check(create(folder, &holder)) {
            created.extend(files);
            if lacks_hosts {
                names_without_hosts.push(holder.name);
            }
        }
    }

    print_paths(&created);
    if let Some(owner) = owner {
        for file in created.iter().filter(|file| !file.ends_with("ca-key.pem")) {
            problems.check(change_owner(file, owner));
        }
    }
    if !created.is_empty() {
        print_next_steps(folder, &names_without_hosts);
    }
    problems.finish()
}

/// Creates a holder's certificate and key, and returns their paths.
fn create(folder: &Path, holder: &Holder) -> Result<Vec<PathBuf>, Failure> {
    let certificate = holder.certificate_path(folder);
    if certificate.exists() {
        // Only servers can be named.
        let name = if holder.server { format!(" {}", holder.name) } else { String::new() };
        return Err(Failure::Usage(format!(
            "{} already exists. To renew it, run `kv tls renew {}{name}`",
            certificate.display(),
            shell_word(folder)
        )));
    }
    let key = holder.key_path(folder);
    if key.exists() {
        return Err(Failure::Usage(format!(
            "cannot create {}: its key already exists. Move {} out of the directory first",
            certificate.display(),
            key.display()
        )));
    }
    make(folder, std::slice::from_ref(holder), current_year()).map_err(usage)
}

fn print_next_steps(folder: &Path, names_without_hosts: &[String]) {
    let folder = shell_word(folder);
    note!(
        "Each server needs ca.pem and its own two files: --security-authority, \
         --security-certificate, --security-key.\nTo use `kv` with this cluster: kv --tls {folder} \
         status. Do not store ca-key.pem on a server: anyone who has it can create valid \
         certificates."
    );
    if !names_without_hosts.is_empty() {
        let servers: Vec<_> =
            names_without_hosts.iter().map(|name| format!("{name}=ADDRESS")).collect();
        note!(
            "warning: no address given for {}, so https:// works only from localhost. To add an \
             address: kv tls renew {folder} {}",
            names_without_hosts.join(", "),
            servers.join(" ")
        );
    }
}

/// Renews the certificates of these servers, or all certificates in the directory.
pub(crate) fn renew(folder: &Path, servers: &[String]) -> Result<(), Failure> {
    let requested = parse_servers(servers)?;
    let authority = open_authority(folder)?;

    let mut results = Vec::new();
    let mut problems = Problems::default();
    if requested.is_empty() {
        let names = holder_names(folder).map_err(usage)?;
        problems.check(extend_authority(folder, &authority).map_err(usage));
        results.extend(names.iter().map(|name| renew_one(folder, name, &[])));
    }
    for (holder, argument) in requested.iter().zip(servers) {
        if holder.certificate_path(folder).exists() {
            results.push(renew_one(folder, &holder.name, &holder.hosts));
        } else {
            problems.add(Failure::Usage(format!(
                "no certificate for {} in {}. To create it, run `kv tls init {} {argument}`",
                holder.name,
                folder.display(),
                shell_word(folder)
            )));
        }
    }

    let renewed: Vec<_> = results.into_iter().filter_map(|result| problems.check(result)).collect();
    print_paths(&renewed);
    if !renewed.is_empty() {
        note!(
            "The keys are unchanged. Replace each server's old certificate with the new one. It \
             takes effect for new connections without a restart, except under systemd."
        );
    }
    problems.finish()
}

/// Renews one certificate, and returns its path. It keeps its hosts unless new ones are given.
fn renew_one(folder: &Path, name: &str, hosts: &[String]) -> Result<PathBuf, Failure> {
    let mut holder = Holder::read(folder, name).map_err(|error| {
        Failure::Usage(format!(
            "{error}. Restore it, or move it and its key out of the directory; `kv tls init` and \
             `kv tls client` create new ones"
        ))
    })?;
    if !hosts.is_empty() {
        holder = Holder { server: true, hosts: hosts.to_vec(), ..holder };
        add_loopback_names(&mut holder);
    }

    if !holder.key_path(folder).exists() {
        return certificates::renew_without_key(folder, &holder, current_year()).map_err(usage);
    }
    let path = holder.certificate_path(folder);
    certificates::renew(folder, &[holder], current_year()).map_err(usage)?;
    Ok(path)
}

fn open_authority(folder: &Path) -> Result<Authority, Failure> {
    let certificate = folder.join("ca.pem");
    let key = folder.join("ca-key.pem");
    Authority::open(&certificate, &key).map_err(|error| {
        if certificate.exists() || key.exists() {
            return usage(error);
        }
        Failure::Usage(format!(
            "{error}. Specify the directory with the CA's files, or create a new CA with `kv tls \
             init DIR SERVER...`"
        ))
    })
}

/// Extends a CA that raftlab generated, because clients reject certificates whose CA has expired.
fn extend_authority(folder: &Path, authority: &Authority) -> io::Result<()> {
    let path = folder.join("ca.pem");
    if authority.is_generated() && certificates::is_due(&path, current_year())? {
        certificates::renew_authority(folder, current_year())?;
        note!("Renewed ca.pem. Give it to all servers and clients before the old one expires.");
    }
    Ok(())
}

fn usage(error: io::Error) -> Failure {
    Failure::Usage(error.to_string())
}

fn print_paths(files: &[PathBuf]) {
    confirm(&files.iter().map(|file| format!("{}\n", file.display())).collect::<String>());
}

/// Formats a path for a command that the user may paste into a shell.
fn shell_word(path: &Path) -> String {
    let text = path.to_string_lossy();
    shlex::try_quote(&text).expect("a path contains no NUL").into_owned()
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

#[cfg(unix)]
fn change_owner(file: &Path, owner: u32) -> Result<(), Failure> {
    std::os::unix::fs::chown(file, Some(owner), None).map_err(|error| {
        Failure::Usage(format!(
            "created {}, but cannot change its owner: {error}. Run as root: chown {owner} {}",
            file.display(),
            shell_word(file)
        ))
    })
}

#[cfg(not(unix))]
fn change_owner(_: &Path, _: u32) -> Result<(), Failure> {
    Ok(())
}
