//! `kv backup`: writes the complete state of the store at one revision to a file.

use crate::Failure;
use crate::output::Output;
use crate::requester::Requester;
use anyhow::anyhow;
use kv_cluster::backup::Writer;
use kv_cluster::protocol::BackupPart;
use kv_cluster::{NodeClient, describe_rpc_error};
use labrpc::context;
use std::io;
use std::path::Path;

pub(crate) async fn backup(requester: &Requester, file: &Path) -> Result<(), Failure> {
    let mut last_error = Failure::Cluster("no server address given".to_owned());
    for (address, node) in requester.cluster.nodes() {
        let with_address = |error| Failure::Cluster(format!("{address}: {error}"));
        // Once data has been written to a pipe, the backup cannot be retried on another server, so
        // write nothing until the first part has arrived.
        let first_part = match next_part(node, None).await {
            Ok(first_part) => first_part,
            Err(error) => {
                last_error = with_address(error);
                continue;
            }
        };
        let mut out = Output::create(file)?;
        match write_parts(node, first_part, &mut out).await {
            Ok(revision) => {
                let name = out.name.clone();
                out.finish()?;
                eprintln!("backed up revision {revision} to {name}");
                return Ok(());
            }
            Err(BackupError::Write(error)) => return Err(out.write_error(&error)),
            Err(BackupError::Server(error)) if out.is_file() => last_error = with_address(error),
            Err(BackupError::Server(error)) => {
                return Err(with_address(anyhow!("{error}; the backup is incomplete")));
            }
        }
    }
    Err(last_error)
}

/// Why a backup failed.
enum BackupError {
    Server(anyhow::Error),
    Write(io::Error),
}

impl From<io::Error> for BackupError {
    fn from(error: io::Error) -> BackupError {
        BackupError::Write(error)
    }
}

/// Starts a backup if `position` is `None`. Otherwise `position` is the number that the server gave
/// the backup, and the count of parts received. Returns `None` after the last part.
async fn next_part(
    node: &NodeClient,
    position: Option<(u64, u64)>,
) -> anyhow::Result<Option<BackupPart>> {
    let response = node
        .backup(context(), position)
        .await
        .map_err(|error| anyhow!(describe_rpc_error(&error)))?;
    Ok(response?)
}

/// Writes the backup that starts with the given part. Returns its revision.
async fn write_parts(
    node: &NodeClient,
    first_part: Option<BackupPart>,
    out: &mut Output,
) -> Result<i64, BackupError> {
    let mut writer = Writer::begin(out)?;
    let mut part = first_part;
    let mut received_count = 0;
    let mut backup_revision = 0;
    while let Some(BackupPart { number: backup_number, revision, bytes }) = part {
        received_count += 1;
        backup_revision = revision;
        writer.push(&bytes)?;
        let position = (backup_number, received_count);
        part = next_part(node, Some(position)).await.map_err(BackupError::Server)?;
    }
    writer.finish()?;
    Ok(backup_revision)
}
