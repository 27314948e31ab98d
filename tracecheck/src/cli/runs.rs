//! Decides which of the files on the command line belong to the same run.

use super::input;
use crate::is_from_real_cluster;
use crate::read::Reader;
use crate::schema::{Header, RunId, Stamp};
use std::collections::BTreeSet;
use std::path::Path;

/// The files that are judged together.
pub(super) struct Run {
    pub(super) paths: Vec<String>,
    /// Whether they are the files of separate processes.
    pub(super) is_merged: bool,
}

/// Returns one run for each real cluster that the headers identify, and one for every other file.
pub(super) fn group(arguments: &[String]) -> Vec<Run> {
    let files: Vec<TraceFile> = arguments.iter().flat_map(|path| expand(path)).collect();
    let clusters: Vec<&RunId> = files.iter().filter_map(TraceFile::cluster).collect();

    let mut runs: Vec<Run> = Vec::new();
    // The index in `runs` of each cluster's run.
    let mut run_of_cluster: Vec<(&RunId, usize)> = Vec::new();
    let mut first_records = BTreeSet::new();
    for file in &files {
        // Two files that begin with the same record are not parts of one run, so the second is
        // judged alone.
        let mut cluster = file.cluster_among(&clusters);
        if let Some(id) = cluster
            && let Some(first) = file.first
        {
            let is_new = first_records.insert((&id.name, id.seed, first));
            if !is_new {
                cluster = None;
            }
        }

        let path = file.path.clone();
        let Some(cluster) = cluster else {
            runs.push(Run { paths: vec![path], is_merged: false });
            continue;
        };
        match run_of_cluster.iter().find(|(id, _)| *id == cluster) {
            Some(&(_, index)) => {
                runs[index].paths.push(path);
                runs[index].is_merged = true;
            }
            None => {
                // A cluster of one server may have only one file, which is then the whole run.
                let is_merged =
                    file.header.as_ref().is_some_and(|header| header.servers.len() == 1);
                run_of_cluster.push((cluster, runs.len()));
                runs.push(Run { paths: vec![path], is_merged });
            }
        }
    }
    runs
}

/// Returns the files in a directory if any of them identifies its cluster, or else the path itself.
fn expand(path: &str) -> Vec<TraceFile> {
    let files: Vec<TraceFile> = input::traces_in(path).into_iter().map(TraceFile::peek).collect();
    if Path::new(path).is_dir() && files.iter().all(|file| file.cluster().is_none()) {
        return vec![TraceFile::peek(path.to_owned())];
    }
    files
}

/// What the first two lines of a file show.
#[derive(Default)]
struct TraceFile {
    path: String,
    header: Option<Header>,
    /// The stamp of the first record.
    first: Option<Stamp>,
    is_real: bool,
    is_empty: bool,
}

impl TraceFile {
    /// Reads the first two lines. Ignores errors, which are reported when the file is judged.
    fn peek(path: String) -> TraceFile {
        let mut file = TraceFile { path, ..TraceFile::default() };
        let Ok(metadata) = std::fs::metadata(&file.path) else { return file };
        // Leave a pipe alone, because it can be read only once.
        if !metadata.is_file() || file.path == "-" {
            return file;
        }

        file.is_empty = metadata.len() == 0;
        if let Ok(input) = input::open(&file.path)
            && let Ok((header, mut reader)) = Reader::open(input)
        {
            if let Some(Ok((_, record))) = reader.next_record() {
                file.first = Some(record.at);
                file.is_real = is_from_real_cluster(&record);
            }
            file.header = Some(header);
        }
        file
    }

    /// Returns the real cluster that wrote the file. Seed 0 identifies none.
    fn cluster(&self) -> Option<&RunId> {
        let run = &self.header.as_ref()?.run;
        if self.is_real && run.seed != 0 { Some(run) } else { None }
    }

    /// Returns the cluster to which the file belongs. A process that is killed at startup leaves
    /// only a header, or an empty file, which is assigned if all other files name the same cluster.
    fn cluster_among<'a>(&self, clusters: &[&'a RunId]) -> Option<&'a RunId> {
        if let Some(header) = &self.header {
            return clusters.iter().copied().find(|id| **id == header.run);
        }
        let first = *clusters.first()?;
        if self.is_empty && clusters.iter().all(|id| *id == first) { Some(first) } else { None }
    }
}
