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
    let only_cluster = clusters.first().filter(|first| clusters.iter().all(|id| id == *first));

    let mut runs: Vec<(Option<&RunId>, Run)> = Vec::new();
    let mut beginnings = BTreeSet::new();
    for file in &files {
        // A process that is killed at startup leaves a file without records, or an empty one.
        let cluster = match &file.header {
            Some(header) => Some(&header.run).filter(|id| clusters.contains(id)),
            None => only_cluster.copied().filter(|_| file.is_empty),
        };

        // Two files that begin with the same record are not parts of one run.
        let cluster = cluster.filter(|id| {
            file.first.is_none_or(|first| beginnings.insert((&id.name, id.seed, first)))
        });

        let path = file.path.clone();
        match runs.iter_mut().find(|(other, _)| cluster.is_some() && *other == cluster) {
            Some((_, run)) => {
                run.paths.push(path);
                run.is_merged = true;
            }
            None => {
                // A cluster of one server may have only one file.
                let has_one_server = file.header.iter().any(|header| header.servers.len() == 1);
                let is_merged = cluster.is_some() && has_one_server;
                runs.push((cluster, Run { paths: vec![path], is_merged }));
            }
        }
    }
    runs.into_iter().map(|(_, run)| run).collect()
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
    first: Option<Stamp>,
    is_real: bool,
    is_empty: bool,
}

impl TraceFile {
    /// Ignores errors, which are reported when the file is judged.
    fn peek(path: String) -> TraceFile {
        let mut file = TraceFile { path, ..TraceFile::default() };
        // A pipe can be read only once.
        let metadata = std::fs::metadata(&file.path).ok();
        let Some(metadata) = metadata.filter(|metadata| metadata.is_file() && file.path != "-")
        else {
            return file;
        };

        file.is_empty = metadata.len() == 0;
        if let Ok(input) = input::open(&file.path)
            && let Ok((header, mut reader)) = Reader::open(input)
        {
            let first = reader.next_record().and_then(Result::ok);
            file.first = first.as_ref().map(|(_, record)| record.at);
            file.is_real = first.is_some_and(|(_, record)| is_from_real_cluster(&record));
            file.header = Some(header);
        }
        file
    }

    /// Returns the real cluster that wrote the file. Seed 0 identifies none.
    fn cluster(&self) -> Option<&RunId> {
        self.header.as_ref().map(|header| &header.run).filter(|run| self.is_real && run.seed != 0)
    }
}
