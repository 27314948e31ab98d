//! The data directory, apart from the log itself (`raft-wal`): the files that identify the cluster,
//! and the state that is read from disk.

pub(crate) mod background_file;
pub(crate) mod cluster_files;
pub(crate) mod data_view;
pub(crate) mod directory;
pub(crate) mod disk_copy;
pub(crate) mod disk_machine;
pub(crate) mod member_file;
pub(crate) mod meter;
pub(crate) mod origin;
pub(crate) mod replay;
pub(crate) mod stored_backup;
pub(crate) mod sync_monitor;
