//! Creates a new cluster from a backup.
//!
//! If the server's member list includes other servers, it keeps the backup in its data directory
//! until all of them have responded. The first server that has the backup then creates a
//! single-server cluster, and the others join it. That way all servers have the same data, and
//! there are never two clusters.

use crate::error::{StartError, failed_to};
use crate::lifecycle::recover::create_single_server_cluster;
use crate::replication::ExecutedRequests;
use crate::settings::Settings;
use crate::storage::cluster_files::{Marker, read_cluster, read_marked_cluster};
use crate::storage::directory::{DataDir, FileCursor};
use crate::storage::disk_machine::DiskMachine;
use crate::storage::stored_backup::{
    INCOMPLETE_FILE, NAME_SEPARATOR, PREFIX, remove_backup, stored_backup,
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
        let dir = self;
        let stored_cluster = read_cluster(dir)
            .map_err(failed_to("read the cluster information in the data directory"))?;
        let refuse = || {
            let message = format!(
                "{} already contains cluster data; choose another directory, or delete it",
                settings.data.display()
            );
            Err(StartError::Other(message))
        };
        if stored_cluster.is_some()
            || stored_backup(dir).map_err(failed_to("read the data directory"))?.is_some()
        {
            return refuse();
        }

        // Write the marker first, so that a server started after an interruption reports that the
        // data is incomplete.
        if dir.names().map_err(failed_to("read the data directory"))?.is_empty() {
            let result = dir
                .folder
                .create(INCOMPLETE_FILE)
                .and_then(|file| file.sync())
                .and_then(|()| dir.folder.sync());
            result.map_err(failed_to("store the backup"))?;
        }

        let mut wal = dir.open_log(settings)?;
        // Early versions did not store the initial members.
        if wal.load() != Saved::default() {
            return refuse();
        }
        drop(wal);

        let file = dir.folder.create(INCOMPLETE_FILE).map_err(failed_to("store the backup"))?;
        let mut tee = Tee {
            reader: backup,
            writer: BufWriter::with_capacity(BUFFER_BYTES, FileCursor::new(&*file)),
            hasher: Xxh3Default::new(),
        };
        let keys = crate::replication::load(&mut tee)
            .map_err(failed_to("read the backup"))?
            .machine
            .store
            .count();

        // Copy any bytes after the last key, too.
        let result = io::copy(&mut tee, &mut io::sink())
            .and_then(|_| tee.writer.flush())
            .and_then(|()| file.sync());
        let result = result.and_then(|()| {
            dir.folder.rename(INCOMPLETE_FILE, &format!("{PREFIX}{:016x}", tee.hasher.digest()))
        });
        result.and_then(|()| dir.folder.sync()).map_err(failed_to("store the backup"))?;

        if settings.members.len() == 1 {
            create_cluster(dir, settings).await?;
        }
        Ok(keys)
    }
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
    let saved = wal.load();
    let position = (saved.log.last_index() + 1, saved.hard.term + 1);
    let name = format!("{}{NAME_SEPARATOR}{digest} on {}", settings.cluster, settings.me);
    create_single_server_cluster(
        dir,
        settings.me,
        wal,
        position,
        Marker::Restoring,
        DiskMachine::Store(Box::new(log)),
        &name,
    )
    .await?;

    // Delete the backup last: after a crash before this point, it is needed to start over.
    remove_backup(dir).map_err(failed_to("delete the backup"))
}
