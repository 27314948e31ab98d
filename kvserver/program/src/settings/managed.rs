//! The settings of a server that manages its own certificates. Its [identity](crate::identity)
//! provides defaults.

use super::file::{self, FileSetting};
use super::{Origin, Settings};
use kv_cluster::join::JoinToken;
use kv_cluster::parse_server_id;
use std::path::{Path, PathBuf};

/// The settings that were fixed when the identity was created.
pub(crate) const IDENTITY_FILE: &str = "identity.yaml";

/// The settings that such a server derives itself.
const DERIVED_SETTINGS: [&str; 5] = [
    "cluster.nodes",
    "security.authority",
    "security.authority-key",
    "security.certificate",
    "security.key",
];

impl Settings {
    /// Returns the directory with the server's identity and certificates.
    pub(crate) fn identity_folder(&self) -> PathBuf {
        Path::new(self.text("storage.data")).join("tls")
    }

    fn is_set(&self, name: &str) -> bool {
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
        let path = folder.join(IDENTITY_FILE);
        if explicit_setting.is_none() && path.exists() {
            self.load_identity(&folder, &path)?;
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

    /// Takes defaults from the identity file at `path`, and the certificates from `folder`.
    fn load_identity(&mut self, folder: &Path, path: &Path) -> Result<(), Vec<String>> {
        for FileSetting { setting, line, text } in file::load(path)? {
            if self.is_set(setting.name) {
                // Explicit settings take precedence, but the ID cannot change.
                if setting.name != "id" {
                    continue;
                }
                if parse_server_id(self.text("id")) != parse_server_id(&text) {
                    let origin = self.origin("id");
                    let path = path.display();
                    return Err(vec![format!(
                        "{origin}: this server is {text}, as {path} records. Remove the ID"
                    )]);
                }
            }
            self.set(setting.name, text, Origin::File { path: path.to_owned(), line });
        }

        // Point the TLS settings to the certificates. Their origin is the identity file as a whole.
        let id = self.text("id");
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
            return Some(
                "cluster.token is missing. Create a token with `kv cluster token`".to_owned(),
            );
        }
        None
    }
}
