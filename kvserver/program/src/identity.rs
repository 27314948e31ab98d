//! The identity of a server that manages its own certificates: it founds a cluster, or joins one
//! with a token.
//!
//! Invariants
//! - The directory with the identity appears complete or not at all, and a token is used only
//!   without it.
//! - The first server creates its cluster before its identity. An identity without a cluster
//!   therefore means [lost data](crate::lost_data), and never an interrupted first start.

use crate::Failure;
use crate::settings::{CERTIFICATE_REMEDY, IDENTITY_FILE, Settings, values};
use kv_cluster::Files;
use kv_cluster::certificates::{self, Holder, current_year, write_new};
use kv_cluster::join::{Enrollment, JoinToken};
use kv_cluster::tls::rotation::IssuerFiles;
use labrpc::private;
use raftlab_types::Server;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The port for servers and `kv` if no address is set.
const DEFAULT_PORT: u16 = 7001;
/// How long to try the servers of the cluster. One may still be starting.
const ENROLLMENT_TIMEOUT: Duration = Duration::from_secs(30);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(6);
const RETRY_DELAY: Duration = Duration::from_millis(300);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);

/// Creates this server's identity. `settings` must have been checked.
pub(crate) fn create(settings: &Settings, server: &kv_node::Settings) -> Result<(), Failure> {
    let folder = settings.identity_folder();
    let to_failure = |error: io::Error| {
        Failure::failed(format!("cannot store the certificates in {}: {error}", folder.display()))
    };
    let staging_dir = folder.with_extension("part");
    // Create the directory first, so that an unusable one does not use up the token.
    create_private_folder(&staging_dir).map_err(to_failure)?;

    let data = Path::new(settings.text("storage.data"));
    let mut id = server.me;
    let mut name = settings.text("cluster.name").to_owned();
    let mut address = settings.text("cluster.address").to_owned();

    // With a token, get the CA from the cluster. Without one, create a CA for a new cluster.
    if let Ok(token) = settings.text("cluster.token").parse() {
        let requested_id = values::find_alone(settings.text("id"));
        let result =
            enroll(&token, requested_id, &values::split_list(settings.text("cluster.join")));
        let (enrollment, local_ip) = result.map_err(|mut failure| {
            // The directory is still empty. If it cannot be removed, the next start replaces it.
            let _ = fs::remove_dir(&staging_dir);
            if let Some(message) = failure.messages.last_mut() {
                *message += &format!(". {}", settings.identity_remedy());
            }
            failure
        })?;
        store_authority(&staging_dir, &enrollment).map_err(to_failure)?;
        id = enrollment.server;
        // This shows that the identity belongs here, even next to the data of a replaced server.
        private::create_dir_all(&data.join(id.to_string())).map_err(to_failure)?;
        name = enrollment.cluster;
        if address.is_empty() {
            address = SocketAddr::new(local_ip, DEFAULT_PORT).to_string();
        }
    } else {
        certificates::make(&staging_dir, &[], current_year()).map_err(to_failure)?;
        kv_node::create_cluster_early(server)
            .map_err(|error| Failure::failed(format!("{id} cannot start: {error}")))?;
    }
    sync_folder(data).map_err(to_failure)?;

    // Write the identity file. It includes `join`, because a restart before the first contact would
    // otherwise not find the cluster.
    let cluster =
        [("name", name.as_str()), ("address", &address), ("join", settings.text("cluster.join"))];
    write_new(&staging_dir.join(IDENTITY_FILE), &identity_yaml(id, &cluster), false)
        .map_err(to_failure)?;

    move_into_place(&staging_dir, &folder).map_err(to_failure)
}

/// Writes the CA's key, which only its owner may read, and then the CA's certificate.
fn store_authority(folder: &Path, enrollment: &Enrollment) -> io::Result<()> {
    write_new(&folder.join("ca-key.pem"), &enrollment.authority_key.0, true)?;
    write_new(&folder.join("ca.pem"), &enrollment.authority, false)
}

/// Returns the text of the identity file. Omits the `cluster` settings that are empty.
fn identity_yaml(id: Server, cluster: &[(&str, &str)]) -> String {
    let mut yaml = format!("id: {id}\ncluster:\n");
    for &(name, value) in cluster {
        if !value.is_empty() {
            // JSON strings are valid YAML.
            yaml += &format!("  {name}: {}\n", serde_json::Value::from(value));
        }
    }
    yaml
}

/// Renames a complete directory, so that a crash leaves all of it or nothing.
fn move_into_place(staging_dir: &Path, folder: &Path) -> io::Result<()> {
    sync_folder(staging_dir)?;
    fs::rename(staging_dir, folder)?;
    sync_folder(folder.parent().unwrap_or(folder))
}

fn sync_folder(folder: &Path) -> io::Result<()> {
    if cfg!(unix) { File::open(folder)?.sync_all() } else { Ok(()) }
}

fn create_private_folder(folder: &Path) -> io::Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    if let Some(parent) = folder.parent() {
        private::create_dir_all(parent)?;
    }
    private::create_dir_all(folder)
}

/// Joins a cluster with a token. Also returns the address of this machine that was used.
fn enroll(
    token: &JoinToken,
    id: Option<Server>,
    servers: &[String],
) -> Result<(Enrollment, IpAddr), Failure> {
    let mut attempt_id = [0; 16];
    getrandom::fill(&mut attempt_id)
        .map_err(|error| Failure::failed(format!("cannot generate random numbers: {error}")))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::failed(format!("cannot start the runtime: {error}")))?;
    runtime.block_on(present_token(token, attempt_id, id, servers))
}

/// Presents the token to each server in turn until one accepts it.
async fn present_token(
    token: &JoinToken,
    attempt_id: [u8; 16],
    id: Option<Server>,
    servers: &[String],
) -> Result<(Enrollment, IpAddr), Failure> {
    let deadline = Instant::now() + ENROLLMENT_TIMEOUT;
    loop {
        let mut reasons = Vec::new();
        let mut all_refused = true;
        for server in servers {
            let result = timeout(ATTEMPT_TIMEOUT, token.enroll(server, attempt_id, id)).await;
            match result.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())) {
                Ok(result) => return Ok(result),
                Err(error) => {
                    if error.kind() != ErrorKind::PermissionDenied {
                        all_refused = false;
                    }
                    reasons.push(format!("cannot join through {server}: {error}"));
                }
            }
        }

        // A refusal is final, so retry only if some server has failed for another reason.
        if all_refused {
            return Err(Failure::usage_errors(reasons));
        }
        if Instant::now() >= deadline {
            return Err(Failure { exit_code: 1, messages: reasons });
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Returns the host names and addresses at which clients may reach this server.
fn certificate_hosts(settings: &Settings) -> Vec<String> {
    let mut addresses = values::split_list(settings.text("api.hosts"));
    addresses.extend(["localhost", "127.0.0.1"].map(str::to_owned));
    for name in ["cluster.address", "api.listen", "api.address", "etcd.listen", "etcd.address"] {
        addresses.push(settings.text(name).to_owned());
    }
    let mut hosts: Vec<_> = addresses.iter().map(|address| host_of(address)).collect();
    hosts.retain(|host| !matches!(host.as_str(), "" | "off" | "0.0.0.0" | "::"));
    hosts.sort();
    hosts.dedup();
    hosts
}

/// Returns the host of an address with or without a port, as a certificate spells it.
fn host_of(address: &str) -> String {
    let parse_ip = |host: &str| host.trim_matches(['[', ']']).parse::<IpAddr>();
    let host = address.rsplit_once(':').map_or(address, |(host, _port)| host);
    match parse_ip(address).or(parse_ip(host)) {
        Ok(ip) => ip.to_string(),
        Err(_) => host.trim_end_matches('.').to_owned(),
    }
}

/// The certificates that a server issues to itself.
pub(crate) enum Certificates {
    /// All of its identity: for the server, and for the administrator who runs `kv` on its machine.
    Managed { folder: PathBuf, holders: [Holder; 2] },
    /// The operator's file, which is replaced only because of its dates.
    Provided { issuer: IssuerFiles, server: Server },
}

impl Certificates {
    /// Returns `None` if the server does not have the key of its CA.
    pub(crate) fn new(settings: &Settings) -> Option<Certificates> {
        if !settings.has_identity() {
            let files = Files {
                authority: settings.path("security.authority")?,
                certificate: settings.path("security.certificate")?,
                key: settings.path("security.key")?,
            };
            let issuer =
                IssuerFiles { files, authority_key: settings.path("security.authority-key")? };
            let server = settings.offline_settings().ok()?.me;
            return Some(Certificates::Provided { issuer, server });
        }

        let hosts = certificate_hosts(settings);
        let server = Holder { name: settings.text("id").to_owned(), server: true, hosts };
        let root = Holder { name: "root".to_owned(), server: false, hosts: Vec::new() };
        Some(Certificates::Managed { folder: settings.identity_folder(), holders: [server, root] })
    }

    fn update(&self) -> io::Result<()> {
        match self {
            Certificates::Managed { folder, holders } => {
                // A certificate that an operator has put there may be the only copy.
                let mut holders = holders.to_vec();
                holders.retain(|holder| !holder.has_foreign_certificate(folder));
                certificates::keep_current(folder, &holders, current_year())
            }
            Certificates::Provided { issuer, server } => issuer.renew_if_out_of_date(*server),
        }
    }

    /// Updates the certificates now, and then every minute. New connections use them without a
    /// restart.
    pub(crate) fn start_renewal(self) -> Result<(), Failure> {
        let to_failure =
            |error| Failure::failed(format!("cannot issue this server's certificates: {error}"));
        // Ignore an error with an operator's files, because checking the settings reports it.
        let result = self.update();
        if let Err(error) = result
            && matches!(self, Certificates::Managed { .. })
        {
            return Err(to_failure(format!("{error}. {CERTIFICATE_REMEDY}")));
        }
        thread::Builder::new()
            .name("certificates".to_owned())
            .spawn(move || self.renew_forever())
            .map(drop)
            .map_err(|error| to_failure(error.to_string()))
    }

    fn renew_forever(&self) {
        let mut had_failed = false;
        loop {
            thread::sleep(RENEWAL_INTERVAL);
            let result = self.update();
            if !had_failed && let Err(error) = &result {
                tracing::warn!("cannot renew the certificates: {error}. Retrying every minute");
            }
            had_failed = result.is_err();
        }
    }
}
