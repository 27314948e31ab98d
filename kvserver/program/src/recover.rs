//! `kvserver recover`: creates a new cluster after a majority of the servers have lost their disks.

use crate::Failure;
use crate::settings::Settings;
use kv_cluster::last_entry::{LastEntry, RECOVERY_ADVICE};
use kv_node::RecoveryReport;
use raftlab_types::Server;
use std::io::{self, Write};

pub(crate) fn main(
    settings: &Settings,
    confirmed: bool,
    revision_increment: Option<u64>,
) -> Result<(), Failure> {
    let mut settings = settings.offline_settings().map_err(Failure::usage)?;
    settings.revision_increment = revision_increment;
    let me = settings.me;
    let data = settings.data.display();
    let to_failure = |error| Failure::failed(format!("cannot recover: {error}"));
    if !confirmed {
        let (term, index) = kv_node::last_entry(&settings).map_err(to_failure)?;
        let last_entry = LastEntry { term, index };
        return Err(Failure::usage(format!(
            "this would create a new cluster from {me} alone, using the data in {data}. Its \
             {last_entry} Writes that the other servers acknowledged without {me} would be lost, \
             and their data could no longer be used. If you can still start a majority, do that \
             instead. If other data directories are available, {RECOVERY_ADVICE}. Copy its \
             directory first, then rerun the command with --yes"
        )));
    }

    let report = kv_node::recover(&settings).map_err(to_failure)?;
    // The reader may have closed standard output.
    let _ = io::stdout().write_all(describe(me, report).as_bytes());
    Ok(())
}

/// Explains what has been recovered, what may be missing, and what to do next.
fn describe(me: Server, report: RecoveryReport) -> String {
    let RecoveryReport { keys, last_index, commit_index, previous_voters } = report;
    let noun = if keys == 1 { "key" } else { "keys" };
    let mut text = format!(
        "{me} is now a new cluster with {keys} {noun}, recovered from the log up to entry \
         {last_index}.\n"
    );
    let uncommitted_count = last_index.saturating_sub(commit_index);
    if uncommitted_count == 1 {
        text += &format!(
            "{me} did not know whether the last entry was committed. It is committed now, even if \
             clients were told that the outcome is unknown.\n"
        );
    } else if uncommitted_count > 1 {
        text += &format!(
            "{me} did not know whether the last {uncommitted_count} entries were committed. They \
             are committed now, even if clients were told that the outcome is unknown.\n"
        );
    }

    let others: Vec<String> =
        previous_voters.iter().filter(|server| **server != me).map(ToString::to_string).collect();
    text += &match &others[..] {
        [] => format!(
            "This data lists no other voters. If it is an old copy, any writes after entry \
             {last_index} are missing.\n"
        ),
        others => format!(
            "Writes that {} acknowledged after entry {last_index} may be missing; they cannot be \
             identified.\nStart {me} with the same settings as before. Add other servers with \
             empty data directories and `--cluster-join`.\n",
            others.join(", ")
        ),
    };
    text
}
