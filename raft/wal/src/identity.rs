//! The `identity` file, which records the cluster and server that a data directory belongs to. It
//! is human-readable text.
//!
//! Invariants
//! - It is replaced atomically, and is durable before the server does anything.
//! - Incarnation 0 means that the directory is not fully initialized, so no server has ever run on
//!   it.
//!
//! A checksum detects corruption. The file is never repaired.

use crate::error::{OpenError, io_context};
use crate::files::{Folder, replace};
use raft::core::Server;
use std::io;

/// The name of the file.
pub(crate) const FILE: &str = "identity";
/// No more than this is read of the file. A valid one is much shorter.
const MAX_FILE_BYTES: u64 = 1 << 16;
const MAX_CLUSTER_NAME_BYTES: usize = 1000;

/// The identity of a server. It is stored in the server's data directory, so that no other server
/// uses the directory by mistake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster's name.
    pub cluster: String,
    /// The server's ID.
    pub server: Server,
}

/// The contents of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IdentityFile {
    pub(crate) identity: Identity,
    /// A random disk ID, generated when the directory was created. Every other file contains it, so
    /// files copied from another directory are detected.
    pub(crate) disk: u64,
    /// The number of times the directory has been opened; 0 until it is initialized.
    pub(crate) incarnation: u32,
}

impl IdentityFile {
    fn encode(&self) -> String {
        let IdentityFile { identity: Identity { cluster, server }, disk, incarnation } = self;
        let text = format!(
            "format 1\ncluster {cluster}\nserver {server}\ndisk {disk:016x}\nincarnation \
             {incarnation}\n"
        );
        let checksum = crc32fast::hash(text.as_bytes());
        format!("{text}checksum {checksum:08x}\n")
    }

    fn decode(text: &str) -> Option<IdentityFile> {
        let mut lines = text.lines().skip(1);
        let mut read_field = |name: &str| lines.next()?.strip_prefix(name)?.strip_prefix(' ');
        let cluster = read_field("cluster")?.to_owned();
        let server = read_field("server")?.parse().ok()?;
        let disk = u64::from_str_radix(read_field("disk")?, 16).ok()?;
        let incarnation = read_field("incarnation")?.parse().ok()?;

        let owner = IdentityFile { identity: Identity { cluster, server }, disk, incarnation };
        // Encode it again, which also verifies the checksum.
        if owner.encode() == text { Some(owner) } else { None }
    }

    /// Reads the file. Returns `None` if it does not exist.
    pub(crate) fn read(folder: &dyn Folder) -> Result<Option<IdentityFile>, OpenError> {
        let path = folder.path(FILE);
        let bytes = match folder.open(FILE).and_then(|file| file.read_at(0, MAX_FILE_BYTES)) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(io_context("read", &path)(error)),
        };

        let text = String::from_utf8_lossy(&bytes);
        let format =
            text.lines().next().and_then(|line| line.strip_prefix("format ")?.parse::<u64>().ok());
        if format.is_some_and(|format| format > 1) {
            return Err(OpenError::Newer(path));
        }

        let Some(owner) = IdentityFile::decode(&text) else {
            let what = "the file does not contain a valid identity".to_owned();
            return Err(OpenError::Damaged { file: path, byte: None, what });
        };
        Ok(Some(owner))
    }

    /// Writes the file and makes it durable.
    pub(crate) fn write(&self, folder: &dyn Folder) -> Result<(), OpenError> {
        replace(folder, FILE, |_| Ok(self.encode()))
            .map_err(io_context("write", &folder.path(FILE)))
    }

    /// Checks that the directory belongs to this server.
    pub(crate) fn check(&self, expected: &Identity, folder: &dyn Folder) -> Result<(), OpenError> {
        let actual = &self.identity;
        let folder = folder.path("");

        if actual.cluster != expected.cluster {
            let actual = actual.cluster.clone();
            let expected = expected.cluster.clone();
            return Err(OpenError::OtherCluster { folder, found: actual, wanted: expected });
        }

        if actual.server != expected.server {
            return Err(OpenError::OtherServer {
                folder,
                found: actual.server,
                wanted: expected.server,
            });
        }
        Ok(())
    }
}

impl Identity {
    /// Checks that a data directory can store this identity.
    ///
    /// # Errors
    /// Returns an error if the server's ID is 0, or the cluster's name is empty, is too long or has
    /// control characters.
    pub fn check(&self) -> Result<(), OpenError> {
        let name = &self.cluster;
        if name.is_empty()
            || name.len() > MAX_CLUSTER_NAME_BYTES
            || name.chars().any(char::is_control)
            || self.server.0 == 0
        {
            return Err(OpenError::Settings(format!(
                "invalid identity: cluster {name:?}, server {}; a cluster name must be 1 to \
                 {MAX_CLUSTER_NAME_BYTES} bytes long and contain no control characters, and server \
                 IDs start at s1",
                self.server
            )));
        }
        Ok(())
    }
}
