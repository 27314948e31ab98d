//! `kvserver restore`: creates a new cluster from a backup.

use crate::Failure;
use crate::settings::Settings;
use kv_cluster::backup;
use std::fs::File;
use std::io::{self, BufReader, Write};
use std::path::Path;

pub(crate) fn main(settings: &Settings, file: &Path) -> Result<(), Failure> {
    let settings = settings.offline_settings().map_err(|why| Failure::usage(vec![why]))?;
    let (me, shown) = (settings.me, file.display());
    let opened = File::open(file).and_then(backup::open);
    let held = opened.map_err(|why| Failure::usage(vec![format!("cannot restore {shown}: {why}")]))?;
    let keys = kv_node::restore(&settings, BufReader::new(held))
        .map_err(|why| Failure::failed(format!("cannot restore {shown}: {why}")))?;
    let others: Vec<String> =
        settings.members.keys().filter(|server| **server != me).map(ToString::to_string).collect();
    let next = if others.is_empty() {
        format!("Start {me}. To add servers, start each with an empty data directory and `--cluster-join`.")
    } else {
        format!(
            "Restore the same backup on {}, then start all servers, including {me}. They will form one cluster.",
            others.join(", ")
        )
    };
    // The reader may have closed standard output.
    let _ = writeln!(io::stdout(), "restored {keys} {}. {next}", if keys == 1 { "key" } else { "keys" });
    Ok(())
}
