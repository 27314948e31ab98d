//! Derives a server's complete startup configuration from its settings.
//!
//! Invariant: `kvserver check` refuses all settings that `kvserver run` refuses, because both use
//! this module.

use super::values::{self, NodeEntry};
use super::{CERTIFICATE_REMEDY, IDENTITY_FILE, Origin, Settings};
use crate::log;
use crate::sockets::{Socket, SocketError};
use anyhow::bail;
use kv_cluster::{Files, Tls};
use kv_http::ListenAddress;
use kv_node::StartError;
use raftlab_types::Server;
use std::collections::BTreeMap;
use std::path::{self, Path, PathBuf};

/// The setting for the only socket that never uses TLS.
const HEALTH_LISTEN: &str = "health.listen";
/// The setting for the etcd client socket.
const ETCD_LISTEN: &str = "etcd.listen";

/// Everything that a server needs to start.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) server: kv_node::Settings,
    /// The server's name in the settings, if it differs from its ID.
    pub(crate) alias: Option<String>,
    /// The addresses to listen on.
    pub(crate) sockets: Sockets,
    /// The servers' HTTP addresses, if the settings specify them.
    pub(crate) http_addresses: BTreeMap<Server, String>,
    pub(crate) limits: kv_http::Limits,
    /// The host names accepted in HTTP requests.
    pub(crate) hosts: Vec<String>,
    /// The TLS configuration, if TLS is used.
    pub(crate) tls: Option<Tls>,
    pub(crate) log: log::Settings,
    /// Where to leave the address for `kv` on this machine, once the server has started.
    pub(crate) servers_file: Option<PathBuf>,
    /// Warnings about the settings.
    pub(crate) warnings: Vec<String>,
}

/// The sockets of a server.
#[derive(Debug)]
pub(crate) struct Sockets {
    pub(crate) cluster: Socket,
    pub(crate) http: Option<Socket>,
    pub(crate) health: Option<Socket>,
    /// The socket for etcd clients.
    pub(crate) etcd: Option<Socket>,
}

impl Sockets {
    pub(crate) fn all(&self) -> impl Iterator<Item = &Socket> {
        [Some(&self.cluster), self.http.as_ref(), self.health.as_ref(), self.etcd.as_ref()]
            .into_iter()
            .flatten()
    }

    /// Checks that the addresses are allowed and distinct.
    fn check(&self, errors: &mut Vec<String>, warnings: &mut Vec<String>) {
        for (index, socket) in self.all().enumerate() {
            // A host name may not resolve until later, so it is checked when the socket is opened.
            if !socket.listen_address.is_host_name() {
                match socket.resolve() {
                    Ok(resolved) => warnings.extend(resolved.warning),
                    Err(SocketError::Unavailable(_)) => {}
                    Err(SocketError::Invalid(reason)) => errors.push(reason),
                }
            }

            errors.extend(
                self.all().take(index).find_map(|other| other.check_distinct(socket).err()),
            );
        }
    }
}

impl Settings {
    /// Derives what a server needs to start.
    ///
    /// # Errors
    /// Returns a message for every inconsistency, including how to fix it.
    pub(crate) fn plan(&self) -> Result<Plan, Vec<String>> {
        let nodes = self.value("cluster.nodes", |text| values::parse_nodes(text).ok());
        let me = self.me(&nodes).map_err(|error| vec![error.to_string()])?;
        let own_entry = &nodes[&me];

        // Collect all further errors, so that the user can fix them at once.
        let mut errors = Vec::new();
        let mut warnings = Vec::new();

        let mut server = self.offline_settings().map_err(|error| vec![error.to_string()])?;
        self.apply_addresses(&mut server, own_entry);
        self.apply_server_options(&mut server);
        errors.extend(self.check_limits(server.memory_quota));
        warnings.extend(self.history_warning());
        self.check_hosts(&mut errors, &mut warnings);
        server.member_file_folders = self.member_file_folders(&server);
        match values::find_replaced_server(self.text("cluster.replace"), &nodes) {
            Ok(replaced) => server.replaces = replaced,
            Err(error) => errors.push(format!("{}: {error}", self.origin("cluster.replace"))),
        }
        match self.tls() {
            Ok(files) => server.tls = files,
            Err(error) => errors.push(error.to_string()),
        }

        // Let the server check its settings, which also loads the certificates.
        let mut tls = None;
        match server.check() {
            Ok(loaded) => tls = loaded,
            // Raft also checks other values, but only the timeouts can be invalid here.
            Err(StartError::Settings(_)) => errors.push(self.timing_error()),
            Err(StartError::Tls(error)) if self.has_identity() => {
                errors.push(format!("{error}. {CERTIFICATE_REMEDY}"));
            }
            Err(error) => errors.push(error.to_string()),
        }

        let sockets = self.sockets(&server, own_entry);
        sockets.check(&mut errors, &mut warnings);
        if !server.fsync {
            warnings.push(
                "storage.fsync is off: a power failure can lose acknowledged writes".to_owned(),
            );
        }
        let identity = self.identity_folder();
        if server.tls.is_none() && identity.join(IDENTITY_FILE).exists() {
            warnings.push(format!(
                "TLS is off. To use the certificates in {}, set cluster.address in place of \
                 cluster.nodes",
                identity.display()
            ));
        }
        if !errors.is_empty() {
            return Err(errors);
        }

        let limits = kv_http::Limits {
            connections: self.parsed("api.max-connections"),
            imports: self.parsed("api.max-imports"),
            request_bytes: server.request_limits.max_bytes,
            ..kv_http::Limits::default()
        };
        let alias =
            if values::has_zero_based_names(&nodes) { Some(own_entry.name.clone()) } else { None };
        let http_addresses =
            nodes.into_iter().filter_map(|(server, entry)| Some((server, entry.http?))).collect();
        Ok(Plan {
            server,
            alias,
            sockets,
            hosts: values::split_list(self.text("api.hosts")),
            http_addresses,
            limits,
            tls,
            log: self.log_settings(me),
            servers_file: self.has_identity().then(|| identity.with_file_name("servers")),
            warnings,
        })
    }

    /// Reports the names in `api.hosts` that no request can have. Earlier versions started with
    /// them, unless they had to become part of a certificate.
    fn check_hosts(&self, errors: &mut Vec<String>, warnings: &mut Vec<String>) {
        let issues_certificate = self.needs_identity() || self.has_identity();
        for host in values::split_list(self.text("api.hosts")) {
            if values::is_host(&host) {
                continue;
            }
            let message = format!(
                "`{}` in api.hosts is not a valid host name. Correct or remove it",
                host.escape_debug()
            );
            if issues_certificate && !host.is_ascii() {
                errors.push(message);
            } else {
                warnings.push(message);
            }
        }
    }

    /// Returns the address on which this server listens for HTTP, unless it is off.
    fn http_listen<'a>(&'a self, own_entry: &'a NodeEntry) -> Option<&'a str> {
        // A settings file shared by all servers contains each server's HTTP address. An option or
        // variable for this server overrides it.
        match (&own_entry.http, self.origin("api.listen")) {
            (Some(http), Origin::Default | Origin::File { .. }) => Some(http),
            _ => self.address_unless_off("api.listen"),
        }
    }

    fn address_unless_off(&self, name: &str) -> Option<&str> {
        match self.text(name) {
            "off" => None,
            address => Some(address),
        }
    }

    /// Sets the addresses that the server listens on, joins through, and advertises.
    fn apply_addresses(&self, server: &mut kv_node::Settings, own_entry: &NodeEntry) {
        server.listen = self.text_or("cluster.listen", &own_entry.address).to_owned();
        server.join = values::split_list(self.text("cluster.join"));
        server.http = self.http_listen(own_entry).map(|http| {
            self.text_or("api.address", &advertised_address(http, &own_entry.address)).to_owned()
        });
        server.etcd = self.address_unless_off(ETCD_LISTEN).map(|etcd| {
            self.text_or("etcd.address", &advertised_address(etcd, &own_entry.address)).to_owned()
        });
    }

    fn sockets(&self, server: &kv_node::Settings, own_entry: &NodeEntry) -> Sockets {
        let is_encrypted = server.tls.is_some() || self.needs_identity();
        let optional_socket =
            |name, address: Option<&str>| Some(self.socket(name, address?, is_encrypted));
        Sockets {
            cluster: self.socket("cluster.listen", &server.listen, is_encrypted),
            http: optional_socket("api.listen", self.http_listen(own_entry)),
            health: optional_socket(HEALTH_LISTEN, self.address_unless_off(HEALTH_LISTEN)),
            etcd: optional_socket(ETCD_LISTEN, self.address_unless_off(ETCD_LISTEN)),
        }
    }

    /// Copies the settings that do not depend on any others.
    fn apply_server_options(&self, server: &mut kv_node::Settings) {
        server.size = self.text("cluster.size").parse().ok();
        server.service = self.text("service").parse().ok();
        server.heartbeat = self.value("raft.heartbeat", values::parse_duration);
        server.election_timeout = self.value("raft.election-timeout", values::parse_duration);
        server.etcd_progress_interval =
            self.value("etcd.progress-interval", values::parse_duration);
        server.max_entries = self.parsed("raft.max-entries");
        server.snapshot_bytes = self.value("storage.snapshot-size", values::parse_size);
        server.trailing_entries = self.parsed("storage.trailing-entries");
        let limits = crate::memory::MemoryLimits::read();
        server.memory_limit = limits.usable_bytes();
        server.memory_quota = match self.text("storage.memory-quota") {
            "" => limits.default_quota(),
            "off" => None,
            size => values::parse_size(size),
        };
        server.max_history_age = values::parse_duration(self.text("history.max-age"));
        server.max_history_revisions = self.text("history.max-revisions").parse().ok();
        server.fsync = self.is_on("storage.fsync");
        server.authority_key = self.path("security.authority-key");
        server.audit = self.is_on("log.audit");
        server.trace = self.path("storage.trace");
        server.trace_bytes = self.value("storage.trace-size", values::parse_size);
    }

    /// Returns where the server leaves evidence of its cluster, in case it loses its data.
    fn member_file_folders(&self, server: &kv_node::Settings) -> Vec<PathBuf> {
        // An identity is evidence enough, and other listed servers would be asked.
        if self.has_identity() || server.members.len() > 1 {
            return Vec::new();
        }

        // A server writes to the directory of its certificate only if it has the CA's key.
        let mut neighbors = vec![server.data.clone()];
        if server.authority_key.is_some() {
            neighbors.extend(self.path("security.certificate"));
        }
        let folder_of = |file| Some(path::absolute(file).ok()?.parent()?.to_owned());
        let mut folders: Vec<_> = neighbors.into_iter().filter_map(folder_of).collect();
        folders.dedup();
        folders
    }

    fn log_settings(&self, me: Server) -> log::Settings {
        log::Settings {
            level: self.parsed("log.level"),
            folder: self.path("log.folder").map(|folder| log::Folder {
                path: folder.join(me.to_string()),
                days: self.parsed("log.days"),
            }),
            json: self.is_on("log.json"),
        }
    }

    /// Returns just the server's identity, data directory and limits, for commands that operate on a
    /// stopped server.
    pub(crate) fn offline_settings(&self) -> anyhow::Result<kv_node::Settings> {
        let nodes = self.value("cluster.nodes", |text| values::parse_nodes(text).ok());
        let me = self.me(&nodes)?;
        let members = nodes.into_iter().map(|(server, entry)| (server, entry.address)).collect();
        let data = Path::new(self.text("storage.data")).join(me.to_string());
        let mut server = kv_node::Settings::new(self.text("cluster.name"), me, members, data);
        self.apply_limits(&mut server);
        Ok(server)
    }

    /// Returns the ID of this server.
    fn me(&self, nodes: &BTreeMap<Server, NodeEntry>) -> anyhow::Result<Server> {
        let id = self.text("id");
        if let Some(me) = values::find(id, nodes)
            && nodes.contains_key(&me)
        {
            return Ok(me);
        }
        if id.is_empty() && nodes.len() == 1 {
            return Ok(*nodes.keys().next().expect("there is exactly one server"));
        }

        let servers = values::describe_nodes(nodes);
        if id.is_empty() {
            bail!(
                "set this server's ID with --id or KVSERVER_ID. Servers in the cluster: {servers}"
            );
        }
        if !self.text("cluster.join").is_empty() {
            bail!(
                "the address of {id} is missing. Set it with --cluster-nodes {id}=HOST:PORT or \
                 under `cluster.nodes` in the settings file"
            );
        }
        bail!("{}: unknown server {id}; servers in the cluster: {servers}", self.origin("id"))
    }

    /// Returns the TLS files. Either all or none of them must be set.
    fn tls(&self) -> anyhow::Result<Option<Files>> {
        const NAMES: [&str; 3] = ["security.authority", "security.certificate", "security.key"];
        match NAMES.map(|name| self.path(name)) {
            [None, None, None] => Ok(None),
            [Some(authority), Some(certificate), Some(key)] => {
                Ok(Some(Files { authority, certificate, key }))
            }
            _ => {
                let missing_setting =
                    NAMES.into_iter().find(|name| self.path(name).is_none()).unwrap_or_default();
                bail!("{missing_setting} is missing; TLS requires {}", NAMES.join(", "))
            }
        }
    }

    fn timing_error(&self) -> String {
        let describe = |name| format!("{name} ({}, {})", self.text(name), self.origin(name));
        format!(
            "{} must be more than twice {}; otherwise, a single late heartbeat starts an election",
            describe("raft.election-timeout"),
            describe("raft.heartbeat")
        )
    }

    /// Returns the socket for a setting.
    fn socket(&self, name: &'static str, address: &str, is_encrypted: bool) -> Socket {
        // The health socket provides no access to keys.
        let is_unprotected = !is_encrypted && name != HEALTH_LISTEN;
        let loopback_only = is_unprotected && !self.is_on("security.unprotected");
        Socket {
            name,
            listen_address: ListenAddress { address: address.to_owned(), loopback_only },
            is_unprotected,
        }
    }
}

/// Returns the address to advertise for a socket that listens on `listen`. For a wildcard address,
/// the host part of the server's own address is used.
fn advertised_address(listen: &str, server: &str) -> String {
    match (listen.rsplit_once(':'), server.rsplit_once(':')) {
        (Some(("0.0.0.0" | "[::]", port)), Some((host, _))) => format!("{host}:{port}"),
        _ => listen.to_owned(),
    }
}
