//! Where a cluster's data comes from. On disk and on the wire, that is part of the cluster's
//! *internal name*, so that servers of all versions refuse those with other data.

use crate::settings::Settings;
use crate::storage::stored_backup::NAME_SEPARATOR;

/// Each variant shows the internal name of a cluster that is configured as `kv`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Lineage {
    /// `kv`: the cluster begins without data.
    Original,
    /// `kv, restored from backup DIGEST`: the server has this backup, and no cluster yet.
    Backup { digest: String },
    /// `kv, restored from backup DIGEST on s1 (TIME)`: s1 has created the cluster from this backup.
    Restored { digest: String },
    /// `kv, recovered from s1 (TIME)`: s1 has created the cluster from its own data.
    Recovered,
}

impl Lineage {
    /// Reads an internal name. Returns `None` if it does not belong to the configured one.
    pub(crate) fn parse(name: &str, configured: &str) -> Option<Lineage> {
        let suffix = name.strip_prefix(configured)?;
        match suffix.strip_prefix(NAME_SEPARATOR) {
            Some(backup) => Some(match backup.split_once(' ') {
                Some((digest, _)) => Lineage::Restored { digest: digest.to_owned() },
                None => Lineage::Backup { digest: backup.to_owned() },
            }),
            None if suffix.is_empty() => Some(Lineage::Original),
            // Earlier versions used other words.
            None => suffix.starts_with(", ").then_some(Lineage::Recovered),
        }
    }

    /// Returns the internal name that this server would give its cluster now.
    pub(crate) fn new_name(&self, Settings { cluster, me, .. }: &Settings) -> String {
        let time = labrpc::system::unix_time().as_nanos();
        match self {
            Self::Original => cluster.clone(),
            Self::Backup { digest } => format!("{cluster}{NAME_SEPARATOR}{digest}"),
            Self::Restored { digest } => {
                format!("{cluster}{NAME_SEPARATOR}{digest} on {me} ({time:x})")
            }
            Self::Recovered => format!("{cluster}, recovered from {me} ({time:x})"),
        }
    }

    /// Returns the digest of the backup, whether or not it has been restored yet.
    pub(crate) fn backup(&self) -> Option<String> {
        match self {
            Self::Backup { digest } | Self::Restored { digest } => Some(digest.clone()),
            Self::Original | Self::Recovered => None,
        }
    }
}
