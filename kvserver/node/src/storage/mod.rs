//! The data directory, apart from the log itself (`raft-wal`): snapshots, backups and the files that identify the
//! cluster.

pub(crate) mod backups;
pub(crate) mod cluster_files;
pub(crate) mod disk_copy;
pub(crate) mod disk_machine;
pub(crate) mod files;
pub(crate) mod origin;
pub(crate) mod replay;
pub(crate) mod retention;
pub(crate) mod snapshots;
pub(crate) mod stored_backup;
