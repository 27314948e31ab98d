//! Creates a new cluster from one server's data directory, when a majority of the servers is
//! permanently lost.
//!
//! The server keeps everything in its log, including entries that it did not know were committed,
//! because the other servers may have committed them. Entries that were committed without this
//! server are lost, and there is no way to tell which ones.
//!
//! Invariants
//! - Servers from the previous cluster are rejected from then on, because the new cluster uses a
//!   different name internally.
//! - A crash during recovery loses nothing. Running the recovery again completes it.

use crate::error::{StartError, failed_to};
use crate::etcd::KEEP_REVISION;
use crate::lifecycle::open::lost_members_error;
use crate::lineage::Lineage;
use crate::membership::announcements::Announcements;
use crate::requests::metadata::Metadata;
use crate::secrets;
use crate::settings::{Service, Settings};
use crate::storage::cluster_files::{
    Marker, StoredCluster, clear, read_marked_cluster, write_cluster,
};
use crate::storage::directory::DataDir;
use crate::storage::disk_machine::{DiskMachine, rebuild_machine, snapshot_members};
use crate::storage::origin;
use kv_store::Revision;
use raft::core::reserved::members_in;
use raft::core::{Hard, Index, Membership, Server, Term, Write};
use raft::storage::Store;
use raft_wal::Wal;
use std::time::Duration;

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

/// Opens the data directory of a stopped server. Returns its log and its cluster.
pub(crate) fn open(dir: &DataDir, settings: &Settings) -> Result<(Wal, StoredCluster), StartError> {
    let cluster = read_marked_cluster(dir, Some(Marker::Recovering))
        .map_err(failed_to("read the cluster information in the data directory"))?;
    // Opening a missing log would create an empty one, and so hide the loss from the next start.
    if raft_wal::incarnation(&*dir.folder)? > 0 {
        let wal = dir.open_log(settings)?;
        match cluster {
            Some(cluster) => return Ok((wal, cluster)),
            None if wal.last_index() > 0 => return Err(lost_members_error(settings)),
            None => {}
        }
    }
    let data = settings.data.display();
    Err(StartError::Other(format!(
        "{data} contains no cluster data; there is nothing to recover. Check `--id` and \
         `--storage-data`"
    )))
}

impl DataDir {
    /// Like [`recover`](crate::recover), in this directory.
    ///
    /// # Errors
    /// Fails in the same cases.
    pub async fn recover(&self, settings: &Settings) -> Result<RecoveryReport, StartError> {
        let (mut wal, StoredCluster { initial_members, service }) = open(self, settings)?;
        let (saved, entries) = wal.load_lazily();
        let commit_index = wal.committed_at_open();
        let last_index = wal.last_index();

        // Apply the whole log, committed or not, and follow its membership changes.
        let (snapshot_index, _) = saved.log.base();
        let mut machine = rebuild_machine(&saved, snapshot_index, &wal.snapshots())
            .map_err(failed_to("read the snapshot"))?;
        let mut members = saved.snap.as_ref().and_then(snapshot_members);
        let read = entries.read(|index, entry| {
            if let Some(new_members) = entry.command.as_deref().and_then(members_in) {
                members = Some(new_members);
            }
            machine.replay(index, &entry);
        });
        read.map_err(std::io::Error::other).map_err(failed_to("read the log"))?;

        let members = members.unwrap_or_else(|| Membership::of(initial_members));
        let previous_voters = members.voters().iter().copied().collect();

        match service {
            // The server may have been down during the migration to the store.
            Service::Store => machine = DiskMachine::Store(machine.into_store()),
            Service::Lab => machine.default_to_lab(),
        }
        let keys = machine.view().count();

        let term = saved.hard.term;
        create_single_server_cluster(self, settings, wal, term, Lineage::Recovered, machine)
            .await?;

        Ok(RecoveryReport { keys, last_index, commit_index, previous_voters })
    }

    /// Like [`adopt`](crate::adopt), in this directory.
    ///
    /// # Errors
    /// Fails in the same cases.
    pub fn adopt(&self, settings: &Settings) -> Result<(), StartError> {
        origin::adopt(self, settings)
    }
}

/// Creates a cluster with this server as its only member and `machine` as its initial state. It
/// starts from a snapshot that follows the last entry, in the term after `last_term`.
///
/// A store's revisions resume above any that the previous cluster could have used, unless its data
/// is marked with [`KEEP_REVISION`], or the settings have an increment.
pub(crate) async fn create_single_server_cluster(
    dir: &DataDir,
    settings: &Settings,
    mut wal: Wal,
    last_term: Term,
    lineage: Lineage,
    mut machine: DiskMachine,
) -> Result<(), StartError> {
    let me = settings.me;
    let index = wal.last_index() + 1;
    let term = last_term + 1;
    let marker = if lineage == Lineage::Recovered { Marker::Recovering } else { Marker::Restoring };
    let since_epoch = labrpc::system::unix_time();

    // Remove what belongs to the previous cluster from a store, and move its revision ahead.
    let service = match &mut machine {
        DiskMachine::Store(log) => {
            let store = &mut log.machine.store;
            let increment = settings.revision_increment;
            let revision = first_revision(store.revision(), increment, since_epoch);
            store.take_metadata(Announcements::NAME);
            // Keep the history through the first writes. The leader lowers the limit if it should.
            store.set_history_limit(settings.max_history_bytes.max(store.history_limit()));
            store.replace_token_key(secrets::token_key());
            match marker {
                Marker::Restoring => {
                    let keeps_revision = store.take_metadata(KEEP_REVISION).is_some();
                    if !keeps_revision || increment.is_some() {
                        store.start_from_backup(revision);
                    }
                }
                // The other servers may have committed different entries.
                Marker::Recovering => store.start_without_history(revision),
            }
            Service::Store
        }
        DiskMachine::Lab(_) | DiskMachine::New => Service::Lab,
    };

    // Until the marker is removed, no server may run with this data.
    marker.set(dir).map_err(failed_to("write to the data directory"))?;

    // Store the name first: from then on, servers from the previous cluster are rejected.
    let name = lineage.new_name(settings);
    let result = write_cluster(dir, &[me], service, Some(&name)).and_then(|()| clear(dir));
    result.map_err(failed_to("store the new cluster's information"))?;

    // Store the new term, and then the snapshot with this server as the only member.
    write_and_sync(&mut wal, vec![Write::Hard(Hard { term, vote: None })]).await?;
    let snapshot = wal.snapshots().write(index, term, |out| machine.save(out));
    let mut snapshot = snapshot.map_err(failed_to("write the snapshot"))?;
    snapshot.members = Some(Box::new(Membership::of([me])));

    // The log has no entry at this index, so it restarts after the snapshot. Earlier entries must
    // be removed, because they would look like a complete log if the snapshot were damaged.
    write_and_sync(
        &mut wal,
        vec![Write::Snapshot(snapshot.to_snap()), Write::Compact { upto: index }],
    )
    .await?;
    wal.committed(index);

    marker.remove(dir).map_err(failed_to("mark the data directory as complete"))
}

/// Returns the revision at which a new cluster starts, if its data ends at `last`.
///
/// Decision: the default is the time in microseconds. No cluster sustains a million writes per
/// second, so it exceeds every revision in any cluster created from this data, even if the data is
/// used twice. Rejected: a slower clock, whose 14 digits Lua clients could write; it would fall
/// behind the clusters that earlier versions have created from the same data.
fn first_revision(last: Revision, increment: Option<u64>, since_epoch: Duration) -> Revision {
    let microseconds = Revision::try_from(since_epoch.as_micros()).unwrap_or_default();
    match increment {
        // Never get ahead of the clock, on which a later restore may rely.
        Some(increment) => last.saturating_add_unsigned(increment).min(microseconds),
        None => microseconds,
    }
}

async fn write_and_sync(wal: &mut Wal, writes: Vec<Write>) -> Result<(), StartError> {
    for write in writes {
        wal.write(write);
    }
    wal.sync().await.map_err(failed_to("write the log"))
}
