//! Errors that prevent a server from opening its data directory. Each message explains what to do.

use raft::core::Server;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};

/// The reason data cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Fault {
    /// A newer version of this crate wrote the data.
    #[error("written by a newer version; use that version or a later one")]
    Newer,
    /// The data is damaged. The text describes how.
    #[error("{0}")]
    Damaged(String),
}

impl From<String> for Fault {
    fn from(reason: String) -> Fault {
        Fault::Damaged(reason)
    }
}

impl From<&str> for Fault {
    fn from(reason: &str) -> Fault {
        Fault::Damaged(reason.to_owned())
    }
}

/// The reason a data directory cannot be opened. The directory is left unchanged.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process is using the directory.
    #[error(
        "{} is in use by another process; stop that process or choose another data directory", .0.display()
    )]
    InUse(PathBuf),
    /// The directory belongs to another cluster.
    #[error(
        "{} belongs to the cluster {found:?}, but this server is configured for {wanted:?}; \
         correct the cluster name or choose another data directory", folder.display()
    )]
    OtherCluster {
        /// The data directory.
        folder: PathBuf,
        /// The cluster that the directory belongs to.
        found: String,
        /// The configured cluster.
        wanted: String,
    },
    /// The directory belongs to another server.
    #[error(
        "{} belongs to server {found}, but this is {wanted}; correct the server ID or choose \
         another data directory", folder.display()
    )]
    OtherServer {
        /// The data directory.
        folder: PathBuf,
        /// The server that the directory belongs to.
        found: Server,
        /// The configured server.
        wanted: Server,
    },
    /// The directory contains a `raft-node` journal.
    #[error(
        "{} contains a `raft-node` journal, which this server cannot read; keep using `raft-node` \
         or choose an empty directory", .0.display()
    )]
    Journal(PathBuf),
    /// A newer version wrote the file.
    #[error("{} was written by a newer version; use that version or a later one", .0.display())]
    Newer(PathBuf),
    /// A file is missing, damaged or from another disk, in a way that a crash cannot explain.
    #[error(
        "{}: {what}; without this data, the server could break promises that it made to the \
         cluster. Restore the whole directory from a backup of its latest state, or remove the \
         server from its cluster and add a new one with an empty \
         directory", format_location(file, *byte)
    )]
    Damaged {
        /// The file, or the directory if a file is missing.
        file: PathBuf,
        /// The offset in the file, if known.
        byte: Option<u64>,
        /// The description of the damage.
        what: String,
    },
    /// A name, size or path in the settings is invalid.
    #[error("{0}")]
    Settings(String),
    /// An I/O operation failed.
    #[error("cannot {doing} {}: {why}", path.display())]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        #[source]
        why: io::Error,
    },
}

fn format_location(file: &Path, offset: Option<u64>) -> String {
    let offset = offset.map_or(String::new(), |offset| format!(", byte {offset}"));
    format!("{}{offset}", file.display())
}

/// Adds the failed operation to an I/O error: `.map_err(io_context("read", path))`.
pub(crate) fn io_context<'a>(
    action: &'static str,
    path: &'a Path,
) -> impl FnOnce(io::Error) -> OpenError + use<'a> {
    move |error| OpenError::Io { doing: action, path: path.to_owned(), why: error }
}
