//! Opens the inputs named on the command line: files, or `-` for standard input.

use anyhow::bail;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read};
use std::path::{Path, PathBuf};

/// The size of a file's buffer.
const BUFFER_BYTES: usize = 1 << 16;

/// Expands a glob such as `traces/*.jsonl`, because not every shell does. An argument that is not a
/// glob, or matches no file, is returned unchanged.
pub fn expand(argument: OsString) -> Vec<OsString> {
    let Some(pattern) = argument.to_str() else { return vec![argument] };
    let is_glob = !pattern.starts_with('-')
        && !Path::new(pattern).exists()
        && pattern.contains(['*', '?', '[']);
    if !is_glob {
        return vec![argument];
    }

    let Ok(matches) = glob::glob(pattern) else { return vec![argument] };
    let files: Vec<OsString> = matches.flatten().map(PathBuf::into_os_string).collect();
    if files.is_empty() { vec![argument] } else { files }
}

/// Returns the traces in a directory, or else the path itself.
pub fn traces_in(path: &str) -> Vec<String> {
    let Ok(entries) = std::fs::read_dir(path) else { return vec![path.to_owned()] };
    let mut files: Vec<String> =
        entries.flatten().map(|entry| entry.path().display().to_string()).collect();
    files.retain(|file| file.ends_with(".jsonl"));
    files.sort();
    if files.is_empty() { vec![path.to_owned()] } else { files }
}

/// Returns the display name of an input.
pub fn name(path: &str) -> &str {
    if path == "-" { "standard input" } else { path }
}

/// Returns the display name of the file or the files of one run.
pub fn name_of_run(paths: &[String]) -> String {
    let first = paths.first().map_or("", |path| name(path));
    match paths.len() {
        0 | 1 => first.to_owned(),
        count => format!("{first} and {} more", count - 1),
    }
}

/// Opens the input.
pub fn open(path: &str) -> anyhow::Result<Box<dyn BufRead>> {
    if path == "-" {
        return Ok(Box::new(BufReader::new(io::stdin())));
    }
    let is_directory = std::fs::metadata(path).is_ok_and(|metadata| metadata.is_dir());
    if is_directory && traces_in(path) == [path] {
        bail!("{path} is a directory without traces; specify the one that the nodes write to");
    } else if is_directory {
        bail!(
            "{path} is a directory; specify the trace files instead, for example {path}/*.jsonl, or add --merge if they are one run"
        );
    }
    match File::open(path).and_then(buffer) {
        Ok(input) => Ok(input),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            bail!("{path} does not exist; check the path and make sure that the run was recorded")
        }
        Err(error) => bail!("cannot open {path}: {error}"),
    }
}

/// Reads a small file at once and closes it, because a run has a file for each traced `kv` command.
fn buffer(mut file: File) -> io::Result<Box<dyn BufRead>> {
    let metadata = file.metadata()?;
    if !metadata.is_file() || metadata.len() > BUFFER_BYTES as u64 {
        return Ok(Box::new(BufReader::with_capacity(BUFFER_BYTES, file)));
    }
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    Ok(Box::new(Cursor::new(bytes)))
}
