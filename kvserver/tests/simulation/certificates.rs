//! The certificates of a simulated cluster. TLS reads them from real files, in a directory for each
//! holder.

use kv_cluster::certificates::{Holder, current_year, make};
use kv_cluster::{Files, Tls};
use kv_node::Settings;
use std::fs;
use std::path::PathBuf;
use tempfile::TempDir;

/// A CA, and the certificates that it has issued.
pub(crate) struct Certificates(TempDir);

impl Certificates {
    pub(crate) fn new() -> Certificates {
        // Every file is synced, which costs nothing in memory.
        let folder =
            tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).expect("a directory");
        make(folder.path(), &[], current_year()).expect("the directory is writable");
        Certificates(folder)
    }

    /// Returns the directory of a holder, such as `s1` or `root`.
    pub(crate) fn folder(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Returns a holder's files. The first call issues its certificate; a name such as `s1` gets a
    /// server's.
    pub(crate) fn files(&self, name: &str) -> Files {
        let folder = self.folder(name);
        if fs::create_dir(&folder).is_ok() {
            for file in ["ca.pem", "ca-key.pem"] {
                fs::copy(self.0.path().join(file), folder.join(file)).expect("the CA exists");
            }
            let server = name.strip_prefix('s').is_some_and(|id| id.parse::<u8>().is_ok());
            let holder = Holder { name: name.to_owned(), server, hosts: Vec::new() };
            make(&folder, &[holder], current_year()).expect("the directory is writable");
        }
        let file = |suffix| folder.join(format!("{name}{suffix}.pem"));
        Files { authority: folder.join("ca.pem"), certificate: file(""), key: file("-key") }
    }

    /// Returns a client with this holder's certificate, or without one.
    pub(crate) fn client(&self, name: Option<&str>) -> Tls {
        let anonymous_files = || Files {
            authority: self.0.path().join("ca.pem"),
            certificate: "".into(),
            key: "".into(),
        };
        Tls::open(name.map_or_else(anonymous_files, |name| self.files(name)))
            .expect("the files match")
    }

    /// Gives a server its certificate and the CA's key.
    pub(crate) fn configure(&self, settings: &mut Settings) {
        let name = settings.me.to_string();
        settings.tls = Some(self.files(&name));
        settings.authority_key = Some(self.folder(&name).join("ca-key.pem"));
    }
}
