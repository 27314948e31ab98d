//! `kv backup`: writes the complete state of the store at one revision to a file.

use crate::Failure;
use crate::output::Output;
use crate::requester::Requester;
use kv_cluster::backup::Writer;
use kv_cluster::protocol::BackupPart;
use kv_cluster::{NodeClient, describe_rpc_error};
use labrpc::context;
use std::io;
use std::path::Path;

pub(crate) async fn backup(asking: &Requester, file: &Path) -> Result<(), Failure> {
    let mut last = Failure::Cluster("no server address given".to_owned());
    for (address, node) in asking.cluster.nodes() {
        let named = |why| Failure::Cluster(format!("{address}: {why}"));
        // Once data has been written to a pipe, the backup cannot be retried on another server, so write nothing until
        // the first part has arrived.
        let first = match next_part(node, None).await {
            Ok(first) => first,
            Err(why) => {
                last = named(why);
                continue;
            }
        };
        let mut out = Output::create(file)?;
        match fetch(node, first, &mut out).await {
            Ok(revision) => {
                let name = out.name.clone();
                out.finish()?;
                eprintln!("backed up revision {revision} to {name}");
                return Ok(());
            }
            Err(BackupError::Write(why)) => return Err(out.write_error(&why)),
            Err(BackupError::Server(why)) if out.is_file() => last = named(why),
            Err(BackupError::Server(why)) => return Err(named(format!("{why}; the backup is incomplete"))),
        }
    }
    Err(last)
}

/// Why a backup failed.
enum BackupError {
    Server(String),
    Write(io::Error),
}

impl From<io::Error> for BackupError {
    fn from(why: io::Error) -> BackupError {
        BackupError::Write(why)
    }
}

async fn next_part(node: &NodeClient, had: Option<(u64, u64)>) -> Result<Option<BackupPart>, String> {
    let told = node.backup(context(), had).await.map_err(|why| describe_rpc_error(&why))?;
    told.map_err(|why| why.to_string())
}

/// Writes the backup that starts with the given part. Returns its revision.
async fn fetch(node: &NodeClient, first: Option<BackupPart>, out: &mut Output) -> Result<i64, BackupError> {
    let mut writer = Writer::begin(out)?;
    let (mut part, mut had, mut of) = (first, 0, 0);
    while let Some(BackupPart { number, revision, bytes }) = part {
        (had, of) = (had + 1, revision);
        writer.push(&bytes)?;
        part = next_part(node, Some((number, had))).await.map_err(BackupError::Server)?;
    }
    writer.finish()?;
    Ok(of)
}
