//! `kv backup`: writes the complete state of the store at one revision to a file.

use crate::Failure;
use crate::output::Output;
use crate::requester::Requester;
use crate::show::note;
use kv_cluster::backup::Writer;
use kv_cluster::protocol::BackupPart;
use kv_cluster::{NodeClient, describe_rpc_error};
use labrpc::context;
use std::io;
use std::path::Path;

pub(crate) async fn backup(requester: &Requester, file: &Path) -> Result<(), Failure> {
    // Only the server that has begun a backup can continue it.
    let begin = async |node: &NodeClient| {
        Ok(node.backup(context(), None).await?.map(|part| (node.clone(), part)))
    };
    let mut attempts_left = requester.cluster.nodes().len();
    loop {
        attempts_left -= 1;
        // Once data has been written to a pipe, the backup cannot be retried on another server, so
        // write nothing until the first part has arrived.
        let (node, first_part) = requester.ask(&begin).await?;
        let mut out = Output::create(file)?;
        match write_parts(&node, first_part, &mut out).await {
            Ok(revision) => {
                let name = out.name.clone();
                out.finish()?;
                note!("backed up revision {revision} to {name}");
                return Ok(());
            }
            Err(BackupError::Write(error)) => return Err(out.write_error(&error)),
            Err(BackupError::Server(_)) if out.is_file() && attempts_left > 0 => {}
            Err(BackupError::Server(reason)) => {
                return Err(Failure::Cluster(format!("cannot complete the backup: {reason}")));
            }
        }
    }
}

/// Why a backup failed.
enum BackupError {
    Server(String),
    Write(io::Error),
}

/// Writes the backup that starts with the given part. Returns its revision.
async fn write_parts(
    node: &NodeClient,
    mut part: Option<BackupPart>,
    out: &mut Output,
) -> Result<i64, BackupError> {
    let mut writer = Writer::begin(out).map_err(BackupError::Write)?;
    let mut received_count = 0;
    let mut backup_revision = 0;
    while let Some(BackupPart { number: backup_number, revision, bytes }) = part {
        received_count += 1;
        backup_revision = revision;
        writer.push(&bytes).map_err(BackupError::Write)?;
        part = match node.backup(context(), Some((backup_number, received_count))).await {
            Ok(Ok(next)) => next,
            Ok(Err(error)) => return Err(BackupError::Server(error.to_string())),
            Err(error) => return Err(BackupError::Server(describe_rpc_error(&error))),
        };
    }
    writer.finish().map_err(BackupError::Write)?;
    Ok(backup_revision)
}
