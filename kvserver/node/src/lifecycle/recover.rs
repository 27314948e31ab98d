//! Creates a new cluster from one server's data directory, when a majority of the servers is permanently lost.
//!
//! The server keeps everything in its log, including entries that it did not know were committed, because the other
//! servers may have committed them. Entries that were committed without this server are lost, and there is no way to
//! tell which ones.
//!
//! Invariants
//! - Servers from the previous cluster are rejected from then on, because the new cluster uses a different name
//!   internally.
//! - A crash during recovery loses nothing. Running the recovery again completes it.

use crate::access::secrets;
use crate::error::{StartError, failed_to};
use crate::etcd::KEEP_REVISION;
use crate::lifecycle::service_choice::Service;
use crate::membership::announcements::Announcements;
use crate::membership::metadata::Metadata;
use crate::settings::Settings;
use crate::storage::cluster_files::{Marker, clear, read_marked_cluster, write_cluster};
use crate::storage::disk_machine::{DiskMachine, rebuild_machine};
use kv_store::Revision;
use labrpc::real;
use raft::core::reserved::split_snapshot;
use raft::core::{Hard, Index, Membership, Server, Term, Write};
use raft::storage::Store;
use raft_wal::Wal;
#[cfg(unix)]
use std::fs;
use std::io;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

/// The result of a recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The number of keys.
    pub keys: u64,
    /// The last log entry that was preserved.
    pub last_index: Index,
    /// The last entry that the server knew to be committed.
    pub commit_index: Index,
    /// The voters of the previous cluster.
    pub previous_voters: Vec<Server>,
}

/// Opens the data directory of a stopped server. Also returns the initial members of its cluster, and the service.
fn open(settings: &Settings) -> Result<(Wal, (Vec<Server>, Service)), StartError> {
    let data = &settings.data;
    let first = read_marked_cluster(data, Some(Marker::Recovering))
        .map_err(failed_to("read the cluster information in the data directory"))?;
    let Some(first) = first else {
        let why = format!("{} contains no cluster data; there is nothing to recover", data.display());
        return Err(StartError::Other(why));
    };
    Ok((Wal::open(data, &settings.identity()?, settings.wal_options())?, first))
}

/// Returns the term and index of a server's last log entry. In any majority, the server with the most up-to-date log
/// (by term, then by index) has every committed entry.
///
/// # Errors
/// Returns an error in the same cases as [`recover`].
pub fn last_entry(settings: &Settings) -> Result<(Term, Index), StartError> {
    let (mut wal, _) = open(settings)?;
    let log = wal.load().log;
    drop(wal);
    chown_to_dir_owner(&settings.data)
        .map_err(failed_to("change the files' owner to match the data directory"))?;
    Ok((log.last_term(), log.last_index()))
}

/// Creates a cluster with this server as its only member. The server must not be running.
///
/// # Errors
/// Returns an error if the directory has never been used, is in use by a running server, or the disk fails.
pub fn recover(settings: &Settings) -> Result<RecoveryReport, StartError> {
    let data = &settings.data;
    let (mut wal, (first, service)) = open(settings)?;
    let (saved, confirmed) = (wal.load(), wal.committed_at_open());
    let (snapshots, last) = (wal.snapshots(), saved.log.last_index());
    let mut machine = rebuild_machine(&saved, last, &snapshots).map_err(failed_to("read the snapshot"))?;
    let told = saved.snap.as_ref().and_then(|snap| split_snapshot(&snap.data).0);
    let members = saved.log.members_at(last).map(|(_, members)| members.clone()).or(told);
    let before = members.unwrap_or_else(|| Membership::of(first)).voters().iter().copied().collect();

    match service {
        // The server may have been down during the migration to the store.
        Service::Store => machine = DiskMachine::Store(machine.into_store()),
        Service::Lab => machine.default_to_lab(),
    }
    let keys = machine.view().count();
    let (place, name) =
        ((last + 1, saved.hard.term + 1), format!("{}, recovered from {}", settings.cluster, settings.me));
    create_single_server_cluster(settings, wal, place, Marker::Recovering, machine, &name)?;
    chown_to_dir_owner(data).map_err(failed_to("change the new files' owner to match the data directory"))?;
    Ok(RecoveryReport { keys, last_index: last, commit_index: confirmed, previous_voters: before })
}

/// Creates a cluster with this server as its only member and `machine` as its initial state. The cluster's internal
/// name is `name` plus a timestamp. `index` and `term` give the log position of its snapshot, which comes after the
/// last entry.
///
/// A store's revisions resume above any that the previous cluster could have used, unless its data is marked with
/// [`KEEP_REVISION`].
pub(crate) fn create_single_server_cluster(
    settings: &Settings,
    mut wal: Wal,
    (index, term): (Index, Term),
    mark: Marker,
    mut machine: DiskMachine,
    name: &str,
) -> Result<(), StartError> {
    let (me, data) = (settings.me, &settings.data);
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let service = match &mut machine {
        DiskMachine::Store(log) => {
            // No cluster sustains a million writes per second, so this exceeds every revision in any cluster created
            // from this data, even if the data is used twice.
            let microseconds = Revision::try_from(since_1970.as_micros()).unwrap_or_default();
            let store = &mut log.machine.store;
            store.take_metadata(Announcements::NAME);
            store.replace_token_key(secrets::token_key());
            match mark {
                Marker::Restoring if store.take_metadata(KEEP_REVISION).is_some() => {}
                Marker::Restoring => store.start_from_backup(microseconds),
                // The other servers may have committed different entries.
                Marker::Recovering => store.start_without_history(microseconds),
            }
            Service::Store
        }
        DiskMachine::Lab(_) | DiskMachine::New => Service::Lab,
    };
    // Until the marker is removed, no server may run with this data.
    mark.set(data).map_err(failed_to("write to the data directory"))?;
    // Store the name first: from then on, servers from the previous cluster are rejected.
    let name = format!("{name} ({:x})", since_1970.as_nanos());
    let written = write_cluster(data, &[me], service, Some(&name)).and_then(|()| clear(data));
    written.map_err(failed_to("store the new cluster's information"))?;

    write_and_sync(&mut wal, vec![Write::Hard(Hard { term, vote: None })])?;
    let snapshot = wal.snapshots().write(index, term, |out| machine.save(out));
    let mut snapshot = snapshot.map_err(failed_to("write the snapshot"))?;
    snapshot.members = Some(Box::new(Membership::of([me])));
    // The log has no entry at this index, so it restarts after the snapshot. Earlier entries must be removed, because
    // they would look like a complete log if the snapshot were damaged.
    write_and_sync(&mut wal, vec![Write::Snapshot(snapshot.to_snap()), Write::Compact { upto: index }])?;
    wal.committed(index);
    mark.remove(data).map_err(failed_to("mark the data directory as complete"))
}

fn write_and_sync(wal: &mut Wal, writes: Vec<Write>) -> Result<(), StartError> {
    for write in writes {
        wal.write(write);
    }
    real::run(wal.sync()).and_then(|synced| synced).map_err(failed_to("write the log"))
}

/// Chowns the files to the owner of the data directory. Otherwise, files created as root would not be writable by the
/// server's user.
#[cfg(unix)]
pub(crate) fn chown_to_dir_owner(data: &Path) -> io::Result<()> {
    use std::os::unix::fs::{MetadataExt, chown};
    let owner = data.metadata()?;
    for file in fs::read_dir(data)? {
        let file = file?;
        if file.metadata()?.uid() != owner.uid() {
            chown(file.path(), Some(owner.uid()), Some(owner.gid()))?;
        }
    }
    Ok(())
}

/// Creates a directory and any missing parents, with the same owner as the nearest existing ancestor.
#[cfg(unix)]
pub(crate) fn make_folder(data: &Path) -> io::Result<()> {
    make_folder_with_mode(data, 0o700)
}

#[cfg(unix)]
fn make_folder_with_mode(data: &Path, mode: u32) -> io::Result<()> {
    use std::os::unix::fs::{DirBuilderExt, MetadataExt, chown};
    if data.exists() {
        return Ok(());
    }
    let above = data.parent().filter(|above| !above.as_os_str().is_empty()).unwrap_or(Path::new("."));
    make_folder_with_mode(above, 0o777)?;
    fs::DirBuilder::new().mode(mode).create(data)?;
    let owner = above.metadata()?;
    if data.metadata()?.uid() == owner.uid() {
        Ok(())
    } else {
        chown(data, Some(owner.uid()), Some(owner.gid()))
    }
}

#[cfg(not(unix))]
pub(crate) fn make_folder(data: &Path) -> io::Result<()> {
    fs::create_dir_all(data)
}

#[cfg(not(unix))]
pub(crate) fn chown_to_dir_owner(_: &Path) -> io::Result<()> {
    Ok(())
}
