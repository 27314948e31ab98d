//! `kvserver recover`: creates a new cluster after a majority of the servers have lost their disks.

use crate::Failure;
use crate::settings::Settings;
use kv_node::RecoveryReport;
use std::io::{self, Write};

pub(crate) fn main(settings: &Settings, yes: bool) -> Result<(), Failure> {
    let settings = settings.offline_settings().map_err(|why| Failure::usage(vec![why]))?;
    let (me, data) = (settings.me, settings.data.display());
    let failed = |why| Failure::failed(format!("cannot recover: {why}"));
    if !yes {
        let (term, last) = kv_node::last_entry(&settings).map_err(failed)?;
        return Err(Failure::usage(vec![format!(
            "this would create a new cluster from {me} alone, using the data in {data}. Its last log entry is at \
             index {last}, term {term}. Writes that the other servers acknowledged without {me} would be lost, and \
             their data could no longer be used. If you can still start a majority, do that instead. If other data \
             directories are available, use the one whose last entry has the highest term, breaking ties by the \
             highest index. Copy the directory first, then rerun the command with --yes"
        )]));
    }
    let RecoveryReport { keys, last_index: last, commit_index: confirmed, previous_voters: before } =
        kv_node::recover(&settings).map_err(failed)?;
    let others: Vec<String> =
        before.iter().filter(|server| **server != me).map(ToString::to_string).collect();
    let unconfirmed = last.saturating_sub(confirmed);
    let mut said =
        format!("{me} is now a new cluster with {keys} keys, recovered from the log up to entry {last}.\n");
    if unconfirmed > 0 {
        said += &format!(
            "{me} did not know whether the last {unconfirmed} entries were committed. They are committed \
             now, even if clients were told that the outcome is unknown.\n"
        );
    }
    said += &match &others[..] {
        [] => "There were no other servers, so nothing is missing.\n".to_owned(),
        others => format!(
            "Writes that {} acknowledged after entry {last} may be missing; they cannot be identified.\nStart {me} \
             with only its own address in `cluster.nodes`, or with the same settings as before. Add other servers \
             with empty data directories and `--cluster-join`.\n",
            others.join(", ")
        ),
    };
    // The reader may have closed standard output.
    let _ = io::stdout().write_all(said.as_bytes());
    Ok(())
}
