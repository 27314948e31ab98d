//! Decides which of the files on the command line belong to the same run.

use super::input;
use crate::read::{Problem, ReadError, Reader};
use crate::schema::{Header, Record, RunId};
use crate::{is_from_real_cluster, other_formats, steps};
use indexmap::IndexMap;
use std::collections::{BTreeMap, BTreeSet};
use std::io::BufRead;
use std::path::{Path, PathBuf};

/// The files that are judged together.
pub(super) struct Run {
    pub(super) paths: Vec<String>,
    /// Whether they are the files of separate processes.
    pub(super) is_merged: bool,
}

/// Identifies a run of a real cluster.
#[derive(Clone, Copy, PartialEq)]
struct Cluster<'a> {
    id: &'a RunId,
    /// The directory of its files, if other runs have the same ID.
    directory: Option<&'a Path>,
}

/// Returns the runs in these files and directories.
pub(super) fn group(arguments: &[String]) -> Vec<Run> {
    let mut files = Vec::new();
    let mut step_files = Vec::new();
    for argument in arguments {
        let paths = input::traces_in(argument);
        if paths.iter().any(|path| has_steps(path)) {
            step_files.extend(paths);
        } else {
            files.extend(expand(argument));
        }
    }

    // A server that is killed before its first step leaves an empty file.
    let is_unused = |file: &TraceFile| {
        let is_sibling = |path: &String| Path::new(path).parent() == file.directory();
        file.is_empty && file.header.is_none() && step_files.iter().any(is_sibling)
    };
    files.retain(|file| !is_unused(file));

    let mut runs = group_events(&files);
    runs.extend(group_steps(step_files));
    runs
}

pub(super) fn has_steps(path: &str) -> bool {
    input::is_regular_file(path)
        && input::open(path).is_ok_and(|mut it| other_formats::has_steps(&mut it))
}

/// Groups files of steps, which do not name their run. They are one run unless two begin with the
/// same step. In that case, each directory is tried in the same way, and then each file is a run.
fn group_steps(paths: Vec<String>) -> Vec<Run> {
    let mut first_steps = BTreeSet::new();
    let mut starts = paths.iter().filter_map(|path| steps::first_step(input::open(path).ok()?));
    if !paths.is_empty() && starts.all(|first| first_steps.insert(first)) {
        return vec![Run { is_merged: paths.len() > 1, paths }];
    }

    let mut directories: IndexMap<Option<PathBuf>, Vec<String>> = IndexMap::new();
    for path in &paths {
        let directory = Path::new(path).parent().map(Path::to_owned);
        directories.entry(directory).or_default().push(path.clone());
    }
    if directories.len() > 1 {
        return directories.into_values().flat_map(group_steps).collect();
    }
    paths.into_iter().map(|path| Run { paths: vec![path], is_merged: false }).collect()
}

/// Returns one run for each real cluster that the headers identify, and one for every other file.
fn group_events(files: &[TraceFile]) -> Vec<Run> {
    let clusters: Vec<&RunId> = files.iter().filter_map(TraceFile::cluster).collect();
    let reused = reused_ids(files);

    let mut runs: Vec<Run> = Vec::new();
    // The index in `runs` of each cluster's run.
    let mut run_of_cluster: Vec<(Cluster<'_>, usize)> = Vec::new();
    let mut first_records = BTreeSet::new();
    for file in files {
        // Two files that begin with the same record are not parts of one run, so the second is
        // judged alone.
        let mut cluster = file.cluster_among(&clusters).map(|id| Cluster {
            id,
            directory: if reused.contains(&id) { file.directory() } else { None },
        });
        if let Some(Cluster { id, directory }) = cluster
            && let Some((_, first)) = &file.first
        {
            let is_new = first_records.insert((&id.name, id.seed, directory, first.at));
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
                run_of_cluster.push((cluster, runs.len()));
                runs.push(Run { paths: vec![path], is_merged: false });
            }
        }
    }
    runs
}

/// Returns the IDs that another recorder has given to several runs: files in different directories
/// begin with the same stamp. Merging such runs would invent violations.
fn reused_ids(files: &[TraceFile]) -> Vec<&RunId> {
    let mut directories = BTreeMap::new();
    let mut reused = Vec::new();
    for file in files {
        let (Some(header), Some((_, first))) = (&file.header, &file.first) else { continue };
        let id = &header.run;
        let directory =
            directories.entry((&id.name, id.seed, first.at)).or_insert(file.directory());
        if *directory != file.directory() && !header.is_from_kit() {
            reused.push(id);
        }
    }
    reused
}

/// Returns the files in a directory. If none of several identifies its cluster, returns those that
/// are unreadable, or else the directory itself.
fn expand(path: &str) -> Vec<TraceFile> {
    let mut files: Vec<TraceFile> =
        input::traces_in(path).into_iter().map(TraceFile::peek).collect();
    if files.len() == 1 || files.iter().any(|file| file.cluster().is_some()) {
        return files;
    }
    files.retain(|file| file.is_unreadable);
    if files.is_empty() { vec![TraceFile::peek(path.to_owned())] } else { files }
}

/// Says why the traces in a directory were not grouped. Returns `None` for any other path.
pub(super) fn explain_directory(path: &str) -> Option<String> {
    let paths = input::traces_in(path).into_iter().filter(|file| file != path);
    let (file, (line, record)) =
        paths.map(TraceFile::peek).find_map(|file| Some((file.path, file.first?)))?;
    if let Some(problem) = other_formats::time_unit(record.t_ns) {
        return Some(format!("{file}: line {line} {problem}"));
    }

    let reason = if is_from_real_cluster(&record) {
        format!("the header of {file} has seed 0")
    } else {
        format!("`t_ns` in line {line} of {file} is not in nanoseconds since 1970")
    };
    Some(format!(
        "{path} is a directory whose files do not identify a real cluster: {reason}. Specify the \
         trace files instead, or add --merge if they are one run"
    ))
}

/// What the first two lines of a file show.
#[derive(Default)]
struct TraceFile {
    path: String,
    header: Option<Header>,
    /// The first record and its line.
    first: Option<(u64, Record)>,
    /// Whether it ends before its first record is complete.
    is_empty: bool,
    is_unreadable: bool,
}

impl TraceFile {
    /// Reads the first two lines. Errors are reported later, when the file is judged.
    fn peek(path: String) -> TraceFile {
        let mut file = TraceFile { path, ..TraceFile::default() };
        if !input::is_regular_file(&file.path) {
            return file;
        }
        match input::open(&file.path).map(|input| file.read_start(input)) {
            Ok(Ok(())) => {}
            Ok(Err(ReadError { problem: Problem::Cut | Problem::Empty, .. })) => {
                file.is_empty = true
            }
            _ => file.is_unreadable = true,
        }
        file
    }

    fn read_start(&mut self, input: impl BufRead) -> Result<(), ReadError> {
        let (header, mut reader) = Reader::open(input)?;
        self.header = Some(header);
        self.first = reader.next_record().transpose()?;
        Ok(())
    }

    fn directory(&self) -> Option<&Path> {
        Path::new(&self.path).parent()
    }

    /// Returns the real cluster that wrote the file. Seed 0 identifies none.
    fn cluster(&self) -> Option<&RunId> {
        let run = &self.header.as_ref()?.run;
        let (_, first) = self.first.as_ref()?;
        if is_from_real_cluster(first) && run.seed != 0 { Some(run) } else { None }
    }

    /// Returns the cluster to which the file belongs. A process that is killed at startup leaves
    /// only a header, or part of one, which is assigned if all other files name the same cluster.
    fn cluster_among<'a>(&self, clusters: &[&'a RunId]) -> Option<&'a RunId> {
        if let Some(header) = &self.header {
            return clusters.iter().copied().find(|id| **id == header.run);
        }
        let first = *clusters.first()?;
        if self.is_empty && clusters.iter().all(|id| *id == first) { Some(first) } else { None }
    }
}
