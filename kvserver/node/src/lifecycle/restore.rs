//! Creates a new cluster from a backup.
//!
//! If the server's member list includes other servers, it keeps the backup in its data directory until all of them have
//! responded. The first server that has the backup then creates a single-server cluster, and the others join it. That
//! way all servers have the same data, and there are never two clusters.

use crate::error::{StartError, failed_to};
use crate::lifecycle::recover::{chown_to_dir_owner, create_single_server_cluster, make_folder};
use crate::replication::ExecutedRequests;
use crate::settings::Settings;
use crate::storage::cluster_files::{Marker, read_cluster, read_marked_cluster};
use crate::storage::disk_machine::DiskMachine;
use crate::storage::stored_backup::{INCOMPLETE, NAME_SEPARATOR, PREFIX, remove_backup, stored_backup};
use raft::core::Saved;
use raft::storage::Store;
use raft_wal::Wal;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write};
use xxhash_rust::xxh3::Xxh3Default;

/// Copies a stream while it is being read, and computes its digest.
struct Tee<R, W> {
    from: R,
    to: W,
    hasher: Xxh3Default,
}

impl<R: Read, W: Write> Read for Tee<R, W> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.from.read(out)?;
        self.hasher.update(&out[..count]);
        self.to.write_all(&out[..count])?;
        Ok(count)
    }
}

/// Prepares a new cluster from a backup, in an empty data directory. Returns the number of keys.
///
/// If the server is the only one in its list, this creates the cluster. Otherwise the listed servers create it when
/// they start.
///
/// # Errors
/// Returns an error if the directory already has data, the backup cannot be read, or the disk fails.
pub fn restore(settings: &Settings, backup: impl Read) -> Result<u64, StartError> {
    let data = &settings.data;
    let known =
        read_cluster(data).map_err(failed_to("read the cluster information in the data directory"))?;
    let refuse = || {
        let why = format!(
            "{} already contains cluster data; choose another directory, or delete it",
            data.display()
        );
        Err(StartError::Other(why))
    };
    if known.is_some() || stored_backup(data).map_err(failed_to("read the data directory"))?.is_some() {
        return refuse();
    }
    make_folder(data).map_err(failed_to("create the data directory"))?;
    let new = data.join(INCOMPLETE);
    // Write the marker first, so that a server started after an interruption reports that the data is incomplete.
    if fs::read_dir(data).map_err(failed_to("read the data directory"))?.next().is_none() {
        let marked = labrpc::private::create(&new)
            .and_then(|file| file.sync_all())
            .and_then(|()| File::open(data)?.sync_all());
        marked.map_err(failed_to("store the backup"))?;
    }
    let mut wal = Wal::open(data, &settings.identity()?, settings.wal_options())?;
    // Early versions did not store the initial members.
    if wal.load() != Saved::default() {
        return refuse();
    }
    drop(wal);
    let kept = labrpc::private::create(&new).map_err(failed_to("store the backup"))?;
    let mut from = Tee { from: backup, to: BufWriter::new(&kept), hasher: Xxh3Default::new() };
    let keys =
        crate::replication::load(&mut from).map_err(failed_to("read the backup"))?.machine.store.count();
    // Copy any bytes after the last key, too.
    let copied =
        io::copy(&mut from, &mut io::sink()).and_then(|_| from.to.flush()).and_then(|()| kept.sync_all());
    let named =
        copied.and_then(|()| fs::rename(&new, data.join(format!("{PREFIX}{:016x}", from.hasher.digest()))));
    named.map_err(failed_to("store the backup"))?;
    if settings.members.len() == 1 {
        create_cluster(settings)?;
    }
    chown_to_dir_owner(data).map_err(failed_to("change the new files' owner to match the data directory"))?;
    Ok(keys)
}

/// Completes a prepared or interrupted restore when the server starts.
pub(crate) fn complete(settings: &Settings) -> Result<(), StartError> {
    let data = &settings.data;
    if data.join(INCOMPLETE).exists() {
        return Err(StartError::Other(Marker::Restoring.advice().to_owned()));
    }
    if stored_backup(data).map_err(failed_to("read the data directory"))?.is_none() {
        return Ok(());
    }
    let known = read_marked_cluster(data, Some(Marker::Restoring))
        .map_err(failed_to("read the cluster information in the data directory"))?;
    if Marker::Restoring.is_set(data) || (known.is_none() && settings.members.len() == 1) {
        return create_cluster(settings);
    }
    Ok(())
}

/// Creates a cluster from the stored backup, with this server as its only member. If this is interrupted, running it
/// again completes it.
pub(crate) fn create_cluster(settings: &Settings) -> Result<(), StartError> {
    let data = &settings.data;
    let kept = stored_backup(data).map_err(failed_to("read the data directory"))?;
    let Some((digest, file)) = kept else { return Ok(()) };
    let backup = File::open(file).and_then(|file| crate::replication::load(BufReader::new(file)));
    let mut log = backup.map_err(failed_to("read the backup"))?;
    // No clients of the old cluster are waiting for responses here.
    log.executed = ExecutedRequests::default();
    let mut wal = Wal::open(data, &settings.identity()?, settings.wal_options())?;
    let saved = wal.load();
    let place = (saved.log.last_index() + 1, saved.hard.term + 1);
    let name = format!("{}{NAME_SEPARATOR}{digest} on {}", settings.cluster, settings.me);
    create_single_server_cluster(
        settings,
        wal,
        place,
        Marker::Restoring,
        DiskMachine::Store(Box::new(log)),
        &name,
    )?;
    remove_backup(data).map_err(failed_to("delete the backup"))
}
