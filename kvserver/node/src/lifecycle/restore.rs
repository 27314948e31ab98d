//! Creates a new cluster from a backup.
//!
//! If the server's member list includes other servers, it keeps the backup in its data directory
//! until all of them have responded. The first server that has the backup then creates a
//! single-server cluster, and the others join it. That way all servers have the same data, and
//! there are never two clusters.

use crate::error::{StartError, failed_to};
use crate::lifecycle::recover::create_single_server_cluster;
use crate::lineage::Lineage;
use crate::replication::ExecutedRequests;
use crate::settings::Settings;
use crate::storage::cluster_files::{Marker, read_cluster, read_marked_cluster};
use crate::storage::directory::{DataDir, FileCursor};
use crate::storage::disk_machine::DiskMachine;
use crate::storage::stored_backup::{
    INCOMPLETE_FILE, PREFIX, read_increment, remove_backup, stored_backup, write_increment,
};
use raft::core::Saved;
use raft::storage::Store;
use std::io::{self, BufReader, BufWriter, Read, Write};
use xxhash_rust::xxh3::Xxh3Default;

const BUFFER_BYTES: usize = 1 << 16;

/// Copies a stream while it is being read, and computes its digest.
struct Tee<R, W> {
    reader: R,
    writer: W,
    hasher: Xxh3Default,
}

impl<R: Read, W: Write> Read for Tee<R, W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.reader.read(buffer)?;
        self.hasher.update(&buffer[..count]);
        self.writer.write_all(&buffer[..count])?;
        Ok(count)
    }
}

impl DataDir {
    /// Like [`restore`](crate::restore), in this directory, which must exist.
    ///
    /// # Errors
    /// Fails in the same cases.
    pub async fn restore(&self, settings: &Settings, backup: impl Read) -> Result<u64, StartError> {
        claim_directory(self, settings)?;

        // Validate the backup while copying it into the directory.
        let store_error = || failed_to("store the backup");
        let file = self.folder.create(INCOMPLETE_FILE).map_err(store_error())?;
        let mut tee = Tee {
            reader: backup,
            writer: BufWriter::with_capacity(BUFFER_BYTES, FileCursor::new(&*file)),
            hasher: Xxh3Default::new(),
        };
        let log = crate::replication::load(&mut tee).map_err(failed_to("read the backup"))?;
        let keys = log.machine.store.count();
        drop(log);

        // Copy any bytes after the last key too, and make the file durable.
        io::copy(&mut tee, &mut io::sink()).map_err(store_error())?;
        tee.writer.flush().map_err(store_error())?;
        file.sync().map_err(store_error())?;

        // Servers compare their digests, so they also notice different increments.
        write_increment(self, settings.revision_increment).map_err(store_error())?;
        if let Some(increment) = settings.revision_increment {
            tee.hasher.update(&increment.to_le_bytes());
        }

        // Give it its final name, which marks it as complete.
        let name = format!("{PREFIX}{:016x}", tee.hasher.digest());
        self.folder.rename(INCOMPLETE_FILE, &name).map_err(store_error())?;
        self.folder.sync().map_err(store_error())?;

        if settings.members.len() == 1 {
            create_cluster(self, settings).await?;
        }
        Ok(keys)
    }
}

/// Checks that a directory has no data. Marks an empty one as incomplete.
fn claim_directory(dir: &DataDir, settings: &Settings) -> Result<(), StartError> {
    let stored_cluster = read_cluster(dir)
        .map_err(failed_to("read the cluster information in the data directory"))?;
    if stored_cluster.is_some()
        || stored_backup(dir).map_err(failed_to("read the data directory"))?.is_some()
    {
        return Err(in_use_error(settings));
    }

    // Write the marker before opening the log, so that a server started after an interruption
    // reports that the data is incomplete.
    if dir.names().map_err(failed_to("read the data directory"))?.is_empty() {
        let synced = dir.folder.create(INCOMPLETE_FILE).and_then(|file| file.sync());
        synced.and_then(|()| dir.folder.sync()).map_err(failed_to("store the backup"))?;
    }

    // Check the log too, because the file `members` may have been lost.
    let mut wal = dir.open_log(settings)?;
    if wal.load() != Saved::default() {
        return Err(in_use_error(settings));
    }
    Ok(())
}

fn in_use_error(settings: &Settings) -> StartError {
    StartError::Other(format!(
        "{} already contains cluster data; choose another directory, or move it away",
        settings.data.display()
    ))
}

/// Completes a prepared or interrupted restore when the server starts.
pub(crate) async fn complete(dir: &DataDir, settings: &Settings) -> Result<(), StartError> {
    if dir.exists(INCOMPLETE_FILE) {
        return Err(StartError::Other(Marker::Restoring.hint().to_owned()));
    }
    if stored_backup(dir).map_err(failed_to("read the data directory"))?.is_none() {
        return Ok(());
    }
    let stored_cluster = read_marked_cluster(dir, Some(Marker::Restoring))
        .map_err(failed_to("read the cluster information in the data directory"))?;
    if Marker::Restoring.is_set(dir) || (stored_cluster.is_none() && settings.members.len() == 1) {
        return create_cluster(dir, settings).await;
    }
    Ok(())
}

/// Creates a cluster from the stored backup, with this server as its only member. If this is
/// interrupted, running it again completes it.
pub(crate) async fn create_cluster(dir: &DataDir, settings: &Settings) -> Result<(), StartError> {
    let digest = stored_backup(dir).map_err(failed_to("read the data directory"))?;
    let Some(digest) = digest else { return Ok(()) };

    let backup = dir.folder.open(&format!("{PREFIX}{digest}")).and_then(|file| {
        crate::replication::load(BufReader::with_capacity(BUFFER_BYTES, FileCursor::new(&*file)))
    });
    let mut log = backup.map_err(failed_to("read the backup"))?;
    // No clients of the old cluster are waiting for responses here.
    log.executed = ExecutedRequests::default();

    let mut wal = dir.open_log(settings)?;
    let term = wal.load().hard.term;
    let revision_increment = read_increment(dir).map_err(failed_to("read the data directory"))?;
    let settings = Settings { revision_increment, ..settings.clone() };
    let machine = DiskMachine::Store(Box::new(log));
    let lineage = Lineage::Restored { digest };
    create_single_server_cluster(dir, &settings, wal, term, lineage, machine).await?;

    // Delete the backup last: after a crash before this point, it is needed to start over.
    remove_backup(dir).map_err(failed_to("delete the backup"))
}
