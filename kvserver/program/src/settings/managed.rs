//! The settings of a server that manages its own certificates. Its [identity](crate::identity)
//! provides defaults.

use super::file::{self, FileSetting};
use super::{Origin, Settings, values};
use kv_cluster::join::JoinToken;
use raftlab_types::Server;
use std::path::{Path, PathBuf};

/// The settings that were fixed when the identity was created.
pub(crate) const IDENTITY_FILE: &str = "identity.yaml";
/// What to do about an unusable key or certificate of an identity.
pub(crate) const CERTIFICATE_REMEDY: &str = "If ca.pem or ca-key.pem is lost or wrong, copy both from another server. Move any other wrong \
     key or certificate away; `kvserver run` creates those that are missing";

/// The settings that such a server derives itself.
const DERIVED_SETTINGS: [&str; 5] = [
    "cluster.nodes",
    "security.authority",
    "security.authority-key",
    "security.certificate",
    "security.key",
];

/// An unreadable directory or a broken link counts, or a server would start without its certificates.
fn has_files(folder: &Path) -> bool {
    match folder.read_dir() {
        Ok(mut files) => files.next().is_some(),
        Err(_) => folder.is_dir() || folder.is_symlink(),
    }
}

impl Settings {
    /// Returns the directory with the server's identity and certificates.
    pub(crate) fn identity_folder(&self) -> PathBuf {
        Path::new(self.text("storage.data")).join("tls")
    }

    /// Returns the servers that have files in the data directory.
    pub(crate) fn stored_servers(&self) -> Vec<Server> {
        let folder =
            |server: &Server| Path::new(self.text("storage.data")).join(server.to_string());
        (1..=u8::MAX).map(Server).filter(|server| has_files(&folder(server))).collect()
    }

    /// Explains what to do if this machine's server has lost its identity.
    pub(crate) fn identity_remedy(&self) -> String {
        let id = match self.stored_servers()[..] {
            [] => {
                return "If this machine's server has lost its data, start with an empty data \
                        directory, a new token, `--cluster-join`, and `--cluster-replace` with \
                        its old ID"
                    .to_owned();
            }
            [server] => server.to_string(),
            _ => "ID".to_owned(),
        };
        format!(
            "To start the server whose data is here, restore {}: it needs ca.pem and ca-key.pem \
             from any server of the cluster, and {IDENTITY_FILE} with `{{id: {id}, cluster: {{name: \
             NAME, address: \"HOST:PORT\"}}}}`. To replace the server, move {} away, and start with \
             a new `--cluster-token`, `--cluster-join` and `--cluster-replace {id}`",
            self.identity_folder().display(),
            self.text("storage.data")
        )
    }

    pub(crate) fn is_set(&self, name: &str) -> bool {
        *self.origin(name) != Origin::Default
    }

    pub(crate) fn has_identity(&self) -> bool {
        self.has_identity
    }

    /// Whether the server must create its identity when it starts.
    pub(crate) fn needs_identity(&self) -> bool {
        !self.has_identity() && (self.is_set("cluster.token") || self.is_on("security.auto"))
    }

    /// Fills in what follows from the identity and from `cluster.address`.
    pub(super) fn complete(&mut self) -> Result<(), Vec<String>> {
        // Use an existing identity, unless the user has set something that it would provide.
        let folder = self.identity_folder();
        let explicit_setting = DERIVED_SETTINGS.into_iter().find(|name| self.is_set(name));
        if explicit_setting.is_none() && has_files(&folder) {
            self.load_identity(&folder)
                .map_err(|cause| vec![format!("{cause}. {}", self.identity_remedy())])?;
        }
        if let Some(reason) = self.conflict(explicit_setting) {
            return Err(vec![reason]);
        }

        // Without a list of servers, derive one that contains only this server.
        if !self.is_set("cluster.nodes")
            && (self.is_set("cluster.address") || self.has_identity() || self.needs_identity())
        {
            let node = format!(
                "{}={}",
                self.text_or("id", "s1"),
                self.text_or("cluster.address", "127.0.0.1:7001")
            );
            self.set("cluster.nodes", node, self.origin("cluster.address").clone());
        }
        Ok(())
    }

    /// Takes defaults from the identity file in `folder`, and the certificates next to it.
    fn load_identity(&mut self, folder: &Path) -> Result<(), String> {
        let path = &folder.join(IDENTITY_FILE);
        let stored = file::load(path).map_err(|errors| errors.join("; "))?;
        let id = stored.iter().find(|stored| stored.setting.name == "id");
        let Some(id) = id.and_then(|id| values::find_alone(&id.text)) else {
            return Err(format!("{} contains no ID", path.display()));
        };

        // Explicit settings take precedence, but the ID cannot change.
        if values::find_alone(self.text("id")).is_some_and(|explicit| explicit != id) {
            let origin = self.origin("id");
            let path = path.display();
            return Err(format!("{origin}: this server is {id}, as {path} records. Remove the ID"));
        }
        for FileSetting { setting, line, text } in stored {
            let origin = Origin::File { path: path.to_owned(), line };
            if setting.name == "id" {
                self.set("id", id.to_string(), origin);
            } else if !self.is_set(setting.name) {
                self.set(setting.name, text, origin);
            }
        }

        // Point the TLS settings to the certificates. Their origin is the identity file as a whole.
        let files = [
            ("security.authority", "ca.pem".to_owned()),
            ("security.authority-key", "ca-key.pem".to_owned()),
            ("security.certificate", format!("{id}.pem")),
            ("security.key", format!("{id}-key.pem")),
        ];
        for (name, file) in files {
            let text = folder.join(file).to_string_lossy().into_owned();
            self.set(name, text, Origin::File { path: path.to_owned(), line: 1 });
        }
        self.has_identity = true;
        Ok(())
    }

    /// Returns why the settings contradict each other. `explicit_setting` is a derived setting that
    /// has been set.
    fn conflict(&self, explicit_setting: Option<&str>) -> Option<String> {
        if self.is_set("cluster.address") && self.is_set("cluster.nodes") {
            return Some(
                "cluster.address and cluster.nodes are both set. Remove one of them".to_owned(),
            );
        }
        if !self.needs_identity() {
            return None;
        }

        if let Some(name) = explicit_setting {
            return Some(format!(
                "{}: {name} cannot be combined with security.auto or cluster.token. Remove it; \
                 cluster.address sets this server's address",
                self.origin(name)
            ));
        }

        // Joining takes both a valid token and a server to present it to.
        let has_token = self.is_set("cluster.token");
        let has_join = self.is_set("cluster.join");
        if has_token && let Err(error) = self.text("cluster.token").parse::<JoinToken>() {
            return Some(format!("{}: {error}", self.origin("cluster.token")));
        }
        if has_token && !has_join {
            return Some(
                "cluster.join is missing. Set it to the address of a running server".to_owned(),
            );
        }
        if has_join && !has_token {
            return Some(format!(
                "cluster.token is missing. Create a token with `kv cluster token`. {}",
                self.identity_remedy()
            ));
        }
        None
    }
}
