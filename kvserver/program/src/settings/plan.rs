//! Derives a server's complete startup configuration from its settings.
//!
//! Invariant: `kvserver check` accepts the same settings as `kvserver run`, because both use this module. Only
//! transient conditions, such as a port being in use, go undetected until startup.

use super::values::{self, NodeEntry};
use super::{Origin, Settings};
use crate::log;
use crate::sockets::{Socket, SocketError};
use kv_cluster::{Files, Tls};
use kv_http::ListenAddress;
use kv_node::StartError;
use raftlab_types::Server;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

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
}

impl Settings {
    /// Derives what a server needs to start.
    ///
    /// # Errors
    /// Returns a message for every inconsistency, including how to fix it.
    pub(crate) fn plan(&self) -> Result<Plan, Vec<String>> {
        let nodes = self.value("cluster.nodes", |text| values::parse_nodes(text).ok());
        let me = self.me(&nodes).map_err(|why| vec![why])?;
        let own = &nodes[&me];
        // A settings file shared by all servers contains each server's HTTP address. An option or variable for this
        // server overrides it.
        let http = match (&own.http, self.origin("api.listen")) {
            (Some(http), Origin::Default | Origin::File(..)) => http.as_str(),
            _ => self.text("api.listen"),
        };
        let unless_off = |address: &str| (address != "off").then(|| address.to_owned());
        let (http, health) = (unless_off(http), unless_off(self.text(HEALTH_LISTEN)));
        let etcd = unless_off(self.text(ETCD_LISTEN));
        let (mut mistakes, mut warnings) = (Vec::new(), Vec::new());

        let mut server = self.offline_settings().map_err(|why| vec![why])?;
        server.listen = self.text_or("cluster.listen", &own.address).to_owned();
        server.join = values::split_list(self.text("cluster.join"));
        server.replaces = values::find_replaced(self.text("cluster.replace"), &nodes).unwrap_or_else(|why| {
            mistakes.push(format!("{}: {why}", self.origin("cluster.replace")));
            None
        });
        server.size = self.text("cluster.size").parse().ok();
        server.service = self.text("service").parse().ok();
        server.http = http
            .as_ref()
            .map(|http| self.text_or("api.address", &advertised_address(http, &own.address)).to_owned());
        server.etcd = etcd
            .as_ref()
            .map(|etcd| self.text_or("etcd.address", &advertised_address(etcd, &own.address)).to_owned());
        server.heartbeat = self.value("raft.heartbeat", values::parse_duration);
        server.election_timeout = self.value("raft.election-timeout", values::parse_duration);
        server.max_entries = self.number("raft.max-entries");
        server.snapshot_bytes = self.value("storage.snapshot-size", values::parse_size);
        server.trailing_entries = self.number("storage.trailing-entries");
        server.max_history_age = values::parse_duration(self.text("history.max-age"));
        server.max_history_revisions = self.text("history.max-revisions").parse().ok();
        server.fsync = self.is_on("storage.fsync");
        server.authority_key =
            Some(self.text("security.authority-key")).filter(|path| !path.is_empty()).map(PathBuf::from);
        server.audit = self.is_on("log.audit");
        server.trace = Some(self.text("storage.trace")).filter(|path| !path.is_empty()).map(PathBuf::from);
        server.tls = self.tls().unwrap_or_else(|why| {
            mistakes.push(why);
            None
        });
        let tls = server.check().unwrap_or_else(|why| {
            mistakes.push(match why {
                // Raft also checks other values, but only the timeouts can be invalid here.
                StartError::Settings(_) => self.timing_error(),
                why => why.to_string(),
            });
            None
        });
        let socket =
            |name, address: &str| self.socket(name, address, server.tls.is_some() || self.needs_identity());
        let sockets = Sockets {
            cluster: socket("cluster.listen", &server.listen),
            http: http.map(|address| socket("api.listen", &address)),
            health: health.map(|address| socket(HEALTH_LISTEN, &address)),
            etcd: etcd.map(|address| socket(ETCD_LISTEN, &address)),
        };
        let mut taken: BTreeMap<&str, &str> = BTreeMap::new();
        for socket in sockets.all() {
            let (name, address) = (socket.name, &*socket.place.address);
            // A host name may not resolve until later, so it is checked when the socket is opened.
            match (!socket.place.is_host_name()).then(|| socket.resolve()) {
                None | Some(Err(SocketError::Unavailable(_))) => {}
                Some(Ok((_, warning))) => warnings.extend(warning),
                Some(Err(SocketError::Invalid(why) | SocketError::InUse(why) | SocketError::Denied(why))) => {
                    mistakes.push(why)
                }
            }
            // Port 0 means any free port.
            if !address.ends_with(":0")
                && let Some(other) = taken.insert(address, name)
            {
                mistakes.push(format!(
                    "{other} and {name} have the same address, {address}. Use different ports"
                ));
            }
        }
        if !server.fsync {
            warnings.push("storage.fsync is off: a power failure can lose acknowledged writes".to_owned());
        }
        if !mistakes.is_empty() {
            return Err(mistakes);
        }
        let limits = kv_http::Limits {
            connections: self.number("api.max-connections"),
            imports: self.number("api.max-imports"),
            ..kv_http::Limits::default()
        };
        let folder = Some(self.text("log.folder")).filter(|folder| !folder.is_empty());
        let folder = folder.map(|folder| (Path::new(folder).join(me.to_string()), self.number("log.days")));
        let log = log::Settings {
            level: self.number("log.level"),
            audit: server.audit,
            folder,
            json: self.is_on("log.json"),
        };
        let called = values::has_zero_based_names(&nodes).then(|| nodes[&me].name.clone());
        let hosts = values::split_list(self.text("api.hosts"));
        let places =
            nodes.into_iter().filter_map(|(server, reached)| Some((server, reached.http?))).collect();
        Ok(Plan { server, alias: called, sockets, hosts, http_addresses: places, limits, tls, log, warnings })
    }

    /// Returns just the server's identity and data directory, for commands that operate on a stopped server.
    pub(crate) fn offline_settings(&self) -> Result<kv_node::Settings, String> {
        let nodes = self.value("cluster.nodes", |text| values::parse_nodes(text).ok());
        let me = self.me(&nodes)?;
        let members = nodes.into_iter().map(|(server, reached)| (server, reached.address)).collect();
        let data = Path::new(self.text("storage.data")).join(me.to_string());
        Ok(kv_node::Settings::new(self.text("cluster.name"), me, members, data))
    }

    /// Returns the ID of this server.
    fn me(&self, nodes: &BTreeMap<Server, NodeEntry>) -> Result<Server, String> {
        let called = |(server, node): (&Server, &NodeEntry)| {
            if values::has_zero_based_names(nodes) {
                format!("{} ({server})", node.name)
            } else {
                server.to_string()
            }
        };
        let all = || nodes.iter().map(called).collect::<Vec<_>>().join(", ");
        let id = self.text("id");
        match values::find(id, nodes) {
            Some(me) if nodes.contains_key(&me) => Ok(me),
            _ if id.is_empty() && nodes.len() == 1 => {
                Ok(*nodes.keys().next().expect("there is exactly one server"))
            }
            _ if id.is_empty() => Err(format!(
                "set this server's ID with --id or KVSERVER_ID. Servers in the cluster: {}",
                all()
            )),
            _ if !self.text("cluster.join").is_empty() => Err(format!(
                "the address of {id} is missing. Set it with --cluster-nodes {id}=HOST:PORT or under \
                 `cluster.nodes` in the settings file"
            )),
            _ => {
                Err(format!("{}: unknown server {id}; servers in the cluster: {}", self.origin("id"), all()))
            }
        }
    }

    /// Returns the TLS files. Either all or none of them must be set.
    fn tls(&self) -> Result<Option<Files>, String> {
        const NAMES: [&str; 3] = ["security.authority", "security.certificate", "security.key"];
        match NAMES.map(|name| self.text(name)) {
            ["", "", ""] => Ok(None),
            files if files.contains(&"") => {
                let missing = NAMES.into_iter().find(|name| self.text(name).is_empty()).unwrap_or_default();
                Err(format!("{missing} is missing; TLS requires {}", NAMES.join(", ")))
            }
            [authority, certificate, key] => Ok(Some(Files {
                authority: authority.into(),
                certificate: certificate.into(),
                key: key.into(),
            })),
        }
    }

    fn timing_error(&self) -> String {
        let said = |name| format!("{name} ({}, {})", self.text(name), self.origin(name));
        format!(
            "{} must be more than twice {}; otherwise, a single late heartbeat starts an election",
            said("raft.election-timeout"),
            said("raft.heartbeat")
        )
    }

    /// Returns the socket for a setting.
    fn socket(&self, name: &'static str, address: &str, encrypted: bool) -> Socket {
        // The health socket provides no access to keys.
        let open = !encrypted && name != HEALTH_LISTEN;
        let only_here = open && !self.is_on("security.unprotected");
        Socket { name, place: ListenAddress { address: address.to_owned(), only_here }, unprotected: open }
    }
}

/// Returns the address to advertise for a socket that listens on `listen`. For a wildcard address, the host part of the
/// server's own address is used.
fn advertised_address(listen: &str, server: &str) -> String {
    match (listen.rsplit_once(':'), server.rsplit_once(':')) {
        (Some(("0.0.0.0" | "[::]", port)), Some((host, _))) => format!("{host}:{port}"),
        _ => listen.to_owned(),
    }
}
