//! Reads a server's data directory, and determines its cluster and its service.

use crate::error::{StartError, failed_to};
use crate::membership::join;
use crate::peers::address_book::{AddressBook, InitialCluster};
use crate::settings::{Service, Settings};
use crate::storage::cluster_files::{
    StoredCluster, has_started, read_cluster, require_snapshot, write_cluster,
};
use crate::storage::directory::DataDir;
use crate::storage::disk_machine::{DiskMachine, LoadedSnapshot};
use crate::storage::meter::Meter;
use crate::storage::origin;
use crate::storage::replay::{RaftStorage, replay_committed};
use crate::storage::stored_backup::{INCOMPLETE_FILE, remove_backup, stored_backup};
use kv_http::metrics::Metrics;
use raft::core::{Index, Saved};
use raft_wal::Wal;
use std::sync::Arc;

/// Exists while the cluster has been stored but its log has not, which otherwise means a lost log.
pub(crate) const CREATING_FILE: &str = "creating";

/// The state that a server has read from its data directory.
pub struct OpenedState {
    pub(crate) wal: Wal,
    pub(crate) address_book: AddressBook,
    pub(super) storage: RaftStorage,
    /// The snapshot from which Raft starts; `None` if there is no snapshot yet.
    pub(super) snapshot: Option<LoadedSnapshot>,
    /// The index of the last log entry.
    pub(super) last_index: Index,
    /// Whether this server has created a cluster by itself, and has not used it yet.
    pub(super) is_created_alone: bool,
}

/// Reads the data directory. `peer_service` is the service that the other servers run, if an
/// earlier start within this process has found that out.
pub(super) async fn open(
    settings: &Settings,
    dir: &DataDir,
    metrics: Arc<Metrics>,
    peer_service: Option<Service>,
) -> Result<OpenedState, StartError> {
    origin::check(dir, settings)?;
    let stored_cluster = read_cluster(dir)
        .map_err(failed_to("read the cluster information in the data directory"))?;

    // Opening a missing log would create an empty one, and so hide the loss.
    if has_lost_log(dir, stored_cluster.as_ref())? {
        return Err(lost_log_error(settings));
    }

    let mut wal = dir.open_log(settings)?;
    dir.remove(CREATING_FILE).map_err(failed_to("write to the data directory"))?;
    let (saved, entries) = wal.load_lazily();
    let last_index = wal.last_index();
    let is_unused = saved == Saved::default() && last_index == 0;
    let has_entries = saved.snap.is_some() || last_index > 0;

    if has_entries && stored_cluster.is_none() {
        return Err(lost_members_error(settings));
    }
    if has_entries {
        // A server that has cluster data no longer needs the backup.
        remove_backup(dir).map_err(failed_to("delete the restored backup"))?;
    }
    if has_entries && saved.snap.is_none() {
        require_snapshot(dir, settings.me).map_err(failed_to("start"))?;
    }

    // Determine the cluster. On its first start, a server learns of it from the servers that it
    // joins, or creates it alone, or leaves it to the bootstrap.
    let stored_cluster =
        stored_cluster.filter(|cluster| !(is_unused && awaits_join(cluster, settings)));

    // `new_cluster` is set only if the cluster is learned or created right here.
    let new_cluster = if stored_cluster.is_some() {
        None
    } else if !settings.join.is_empty() {
        let disk = wal.snapshots().disk();
        Some(join::fetch_cluster_info(settings, disk).await?)
    } else if settings.members.len() == 1 {
        // There are no other servers to ask. See `would_create_cluster`.
        Some(InitialCluster {
            initial_members: vec![settings.me],
            addresses: settings.members.clone(),
            cluster: settings.cluster.clone(),
            service: settings.service.unwrap_or_default(),
            first_disk: None,
        })
    } else {
        None
    };

    // Apply the committed part of the log.
    let (storage, snapshot) =
        replay_committed(wal.clone(), (saved, entries), settings, Meter::new(metrics))
            .map_err(failed_to("read the snapshot and the log"))?;

    // Determine the service, and switch to the store if the cluster has migrated. The data decides
    // that, because a file `members` that has lost its second line also stands for the lab service.
    let has_store_data = || {
        storage.migration_index.get().is_some_and(|index| index <= wal.committed_at_open())
            || matches!(snapshot, Some(LoadedSnapshot { machine: DiskMachine::Store(_), .. }))
            || storage.began_as_store()
    };
    let new_service = new_cluster.as_ref().map(|cluster| cluster.service);
    let known_service = stored_cluster.as_ref().map(|cluster| cluster.service).or(new_service);
    let mut service = Service::choose(settings.service, known_service, peer_service);
    if service == Service::Lab && (peer_service == Some(Service::Store) || has_store_data()) {
        service = Service::Store;
        tracing::info!(
            "migrating to the store; earlier versions will not be able to use this data directory"
        );
        if let Some(cluster) = stored_cluster {
            write_cluster(dir, &cluster.initial_members, service, None)
                .map_err(failed_to("record the migration to the store"))?;
        }
    }
    service.check(settings.service)?;

    let address_book =
        AddressBook::open(settings, dir, wal.incarnation(), new_cluster, is_unused, service);
    let address_book = address_book.map_err(failed_to("use the data directory"))?;

    // `create_cluster_early` or an interrupted start may have stored that cluster already.
    let is_created_alone = is_unused && address_book.initial_members == [settings.me];
    Ok(OpenedState { wal, address_book, storage, snapshot, last_index, is_created_alone })
}

fn has_lost_log(dir: &DataDir, stored: Option<&StoredCluster>) -> Result<bool, StartError> {
    let had_log = has_started(dir) || (stored.is_some() && !dir.exists(CREATING_FILE));
    Ok(had_log && raft_wal::incarnation(&*dir.folder)? == 0)
}

fn lost_log_error(Settings { me, data, .. }: &Settings) -> StartError {
    StartError::Other(format!(
        "{me} has used {}, but its log is missing. If the other servers are running, start one \
         with a new ID, an empty data directory, `--cluster-join` and `--cluster-replace {me}`. \
         Otherwise move the directory away, and restore a backup",
        data.display()
    ))
}

pub(super) fn lost_members_error(Settings { me, data, .. }: &Settings) -> StartError {
    StartError::Other(format!(
        "{} has a log, but the file `members` is missing. Copy it from another server. If the \
         cluster began with {me} alone, its two lines are `{me}` and the service, usually `store`",
        data.display()
    ))
}

/// Whether the server has no data and no other server to ask, so it could only start empty.
pub(crate) fn would_create_cluster(dir: &DataDir, settings: &Settings) -> Result<bool, StartError> {
    let backup = stored_backup(dir).map_err(failed_to("read the data directory"))?;
    if backup.is_some() || dir.exists(INCOMPLETE_FILE) {
        return Ok(false);
    }

    let has_log = raft_wal::incarnation(&*dir.folder)? > 0;
    let stored_cluster = read_cluster(dir)
        .map_err(failed_to("read the cluster information in the data directory"))?;
    if let Some(cluster) = &stored_cluster {
        return Ok(cluster.initial_members == [settings.me] && has_lost_log(dir, Some(cluster))?);
    }
    if !settings.join.is_empty() || settings.members.len() > 1 {
        return Ok(false);
    }
    if !has_log {
        return Ok(true);
    }

    // A failed attempt to join leaves an empty log. `open` refuses one that has entries. Only look
    // at the log: opening it writes to the directory, which `kvserver check` must not do.
    let log = raft_wal::inspect(&settings.data)?;
    let has_entries = log.segments.iter().any(|segment| segment.entries.is_some());
    Ok(log.damage.is_none() && log.snapshots.is_empty() && !has_entries)
}

/// Whether a server with an empty log has yet to join, although it has stored a cluster. It may
/// have been started with the full member list before the cluster added it.
fn awaits_join(stored: &StoredCluster, settings: &Settings) -> bool {
    !settings.join.is_empty()
        && stored.initial_members.len() > 1
        && stored.initial_members.contains(&settings.me)
}
