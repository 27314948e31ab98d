//! Files in the data directory that identify its cluster, and that mark incomplete operations.

use crate::settings::Service;
use crate::storage::directory::DataDir;
use raft::core::Server;
use std::io;

/// An operation that creates a cluster in a data directory. While its marker file exists, the data
/// is incomplete and no server may use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Marker {
    Restoring,
    Recovering,
}

impl Marker {
    fn file(self) -> &'static str {
        if self == Marker::Restoring { "restoring" } else { "recovering" }
    }

    pub(crate) fn set(self, dir: &DataDir) -> io::Result<()> {
        dir.write(self.file(), "\n")
    }

    pub(crate) fn remove(self, dir: &DataDir) -> io::Result<()> {
        dir.remove(self.file())?;
        // Otherwise, a power failure could bring the marker back after the backup has been deleted.
        dir.folder.sync()
    }

    pub(crate) fn is_set(self, dir: &DataDir) -> bool {
        dir.exists(self.file())
    }

    /// Returns the recovery instructions for an interrupted operation.
    pub(crate) fn hint(self) -> &'static str {
        match self {
            Marker::Restoring => {
                "a backup was only partially restored here. Move the data directory away, and \
                 restore the backup again"
            }
            Marker::Recovering => "`kvserver recover` was interrupted here; run it again",
        }
    }
}

/// The file that records why the data is outdated.
pub(crate) const OUTDATED_FILE: &str = "outdated";
/// Exists until the cluster has added this server. A log cannot tell such a server from one that
/// was removed.
pub(crate) const JOINING_FILE: &str = "joining";
/// Contains the disk ID of the first initial member, from which traces derive the cluster's ID. It
/// exists on a traced server that joined later, and may therefore never meet that member.
pub(crate) const FIRST_DISK_FILE: &str = "first-disk";
/// The file that lists the initial members.
const MEMBERS_FILE: &str = "members";
/// The file that stores the internal name of a recovered cluster.
pub(crate) const NAME_FILE: &str = "recovered";

/// The files that a server writes only after it has created its log. The first five have the
/// servers' addresses and disks, the directory's own history, and the members' keys and capabilities.
const STATE_FILES: [&str; 8] = [
    "places",
    "disks",
    "origin",
    "roster",
    "profiles",
    OUTDATED_FILE,
    JOINING_FILE,
    FIRST_DISK_FILE,
];

/// What the file `members` says about a cluster.
pub(crate) struct StoredCluster {
    pub(crate) initial_members: Vec<Server>,
    pub(crate) service: Service,
}

/// Returns the cluster of a data directory; `None` if it does not belong to one yet.
pub(crate) fn read_cluster(dir: &DataDir) -> io::Result<Option<StoredCluster>> {
    read_marked_cluster(dir, None)
}

/// Rejects a data directory if the snapshot from which its cluster was created is missing. This
/// applies to clusters created from a backup or from another cluster's data. Earlier versions left
/// a log entry before the snapshot, which could hide the loss of a damaged snapshot.
pub(crate) fn require_snapshot(dir: &DataDir, me: Server) -> io::Result<()> {
    match read_cluster(dir)? {
        Some(cluster) if cluster.initial_members == [me] && dir.exists(NAME_FILE) => {
            Err(io::Error::other(
                "the snapshot containing the restored data is corrupt or missing. If the other \
                 servers form a majority, replace this one. Otherwise restore a backup into an \
                 empty data directory",
            ))
        }
        _ => Ok(()),
    }
}

/// Like [`read_cluster`], for use by the operation that set this marker.
pub(crate) fn read_marked_cluster(
    dir: &DataDir,
    in_progress: Option<Marker>,
) -> io::Result<Option<StoredCluster>> {
    for marker in [Marker::Restoring, Marker::Recovering] {
        if Some(marker) != in_progress && marker.is_set(dir) {
            return Err(io::Error::other(marker.hint()));
        }
    }

    let Some(text) = dir.read(MEMBERS_FILE)? else { return Ok(None) };
    parse_cluster(&text).map(Some).ok_or_else(|| dir.invalid_line_error(MEMBERS_FILE, &text))
}

/// Parses the file `members`: a line with the members, such as `s1, s2, s3`, and optionally a line
/// whose first word is the service. Without that line, the service is `lab`.
fn parse_cluster(text: &str) -> Option<StoredCluster> {
    // The first line must be complete, or `s1, s2, s3` could become a cluster of one. Operators may
    // have written the second one by hand, without a line break.
    let (names, service_line) = text.split_once('\n')?;
    let service = service_line.split_whitespace().next().unwrap_or("lab");
    let members = names.split(',').map(|name| name.trim().parse().ok());
    Some(StoredCluster {
        initial_members: members.collect::<Option<_>>()?,
        service: service.parse().ok()?,
    })
}

/// Stores a cluster's initial members, its service, and its internal name if that differs from the
/// configured one.
///
/// The lab service is not recorded, so that earlier versions can keep using the data. Those
/// versions cannot read a store's data directory; they reject it and print the offending line,
/// which explains why.
pub(crate) fn write_cluster(
    dir: &DataDir,
    initial_members: &[Server],
    service: Service,
    name: Option<&String>,
) -> io::Result<()> {
    if let Some(name) = name {
        dir.write(NAME_FILE, &format!("{name}\n"))?;
    }
    let service = match service {
        Service::Lab => String::new(),
        Service::Store => {
            format!("{service} (earlier versions of this program cannot go on with this folder)\n")
        }
    };
    dir.write(MEMBERS_FILE, &format!("{}\n{service}", format_servers(initial_members)))
}

/// Removes all information about the previous cluster from a data directory.
pub(crate) fn clear(dir: &DataDir) -> io::Result<()> {
    STATE_FILES.into_iter().try_for_each(|name| dir.remove(name))
}

/// Whether any file, intact or not, shows that a server has had a log in this directory.
pub(crate) fn has_started(dir: &DataDir) -> bool {
    STATE_FILES.into_iter().chain([NAME_FILE]).any(|name| dir.exists(name))
}

/// Formats a list of servers for messages.
pub(crate) fn format_servers<'a>(servers: impl IntoIterator<Item = &'a Server>) -> String {
    servers.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
