//! Opens the inputs named on the command line: files, or `-` for standard input.

use crate::text::Text;
use anyhow::{Context, bail};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// The size of a file's buffer.
const BUFFER_BYTES: usize = 1 << 16;

/// The extensions of the files in a directory that may be traces.
const EXTENSIONS: [&str; 3] = [".jsonl", ".ndjson", ".log"];
const COMPRESSED_EXTENSIONS: [&str; 4] = [".gz", ".zst", ".xz", ".bz2"];

thread_local! {
    /// The contents of the pipes that [`retain`] has read, by path.
    static PIPES: RefCell<BTreeMap<String, Rc<[u8]>>> = RefCell::default();
}

/// Expands the globs in a command line, except in the values of options.
pub fn expand_globs(
    command: &clap::Command,
    arguments: impl Iterator<Item = OsString>,
) -> Vec<OsString> {
    let commands = command.get_subcommands().chain([command]);
    let mut options_with_value = Vec::new();
    for option in commands.flat_map(clap::Command::get_arguments) {
        if option.get_action().takes_values() {
            options_with_value.extend(option.get_long().map(|name| format!("--{name}")));
            options_with_value.extend(option.get_short().map(|letter| format!("-{letter}")));
        }
    }

    let mut expanded: Vec<OsString> = Vec::new();
    for argument in arguments {
        let previous = expanded.last().and_then(|previous| previous.to_str());
        if options_with_value.iter().any(|option| Some(option.as_str()) == previous) {
            expanded.push(argument);
        } else {
            expanded.extend(expand(argument));
        }
    }
    expanded
}

/// Expands a glob such as `traces/*.jsonl`, because not every shell does. An argument that is not a
/// glob, or matches no file, is returned unchanged.
fn expand(argument: OsString) -> Vec<OsString> {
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
    files.retain(|file| EXTENSIONS.iter().any(|end| unpacked_name(file).ends_with(end)));
    files.sort();

    // Skip the logs next to the traces. If there are only logs, reading them shows what is wrong.
    if files.iter().any(|file| is_meant_as_trace(file)) {
        files.retain(|file| is_meant_as_trace(file));
    }
    if files.is_empty() { vec![path.to_owned()] } else { files }
}

fn unpacked_name(path: &str) -> &str {
    COMPRESSED_EXTENSIONS.iter().find_map(|end| path.strip_suffix(end)).unwrap_or(path)
}

/// Whether a file's name or start is that of a trace, even if it cannot be read as one.
fn is_meant_as_trace(path: &str) -> bool {
    let unpacked = unpacked_name(path);
    if unpacked != path {
        return !unpacked.ends_with(".log") && !Path::new(unpacked).exists();
    }
    path.ends_with(".jsonl") || (is_regular_file(path) && mentions_header(path).unwrap_or(false))
}

fn mentions_header(path: &str) -> io::Result<bool> {
    let mut start = Vec::new();
    let text = Text::new(BufReader::new(File::open(path)?));
    text.take(BUFFER_BYTES as u64).read_to_end(&mut start)?;
    let start = String::from_utf8_lossy(&start);
    Ok(start.contains("\"schema\"") && start.contains("\"servers\""))
}

/// Whether the input is a file, and not a pipe, which can be read only once.
pub fn is_regular_file(path: &str) -> bool {
    path != "-" && Path::new(path).is_file()
}

/// Whether the input can be read again.
pub fn can_reopen(path: &str) -> bool {
    is_regular_file(path) || PIPES.with_borrow(|pipes| pipes.contains_key(path))
}

/// Reads a pipe into memory, so that it can be opened more than once.
pub fn retain(path: &str) -> anyhow::Result<()> {
    if can_reopen(path) { Ok(()) } else { retain_open(path, open(path)?) }
}

/// Like [`retain`], for a pipe that is open, but of which nothing has been consumed.
pub(super) fn retain_open(path: &str, mut pipe: impl Read) -> anyhow::Result<()> {
    let mut bytes = Vec::new();
    pipe.read_to_end(&mut bytes).with_context(|| format!("cannot read {}", name(path)))?;
    PIPES.with_borrow_mut(|pipes| pipes.insert(path.to_owned(), bytes.into()));
    Ok(())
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
    if let Some(bytes) = PIPES.with_borrow(|pipes| pipes.get(path).cloned()) {
        return Ok(Box::new(Cursor::new(bytes)));
    }
    if path == "-" {
        return Ok(Box::new(BufReader::new(io::stdin())));
    }
    let is_directory = std::fs::metadata(path).is_ok_and(|metadata| metadata.is_dir());
    if is_directory && traces_in(path) == [path] {
        bail!(
            "{path} is a directory without traces ({}); specify the one that the nodes write to",
            EXTENSIONS.join(", ")
        );
    } else if is_directory {
        bail!(
            "{path} is a directory; specify a trace file instead, for example {}",
            traces_in(path)[0]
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
