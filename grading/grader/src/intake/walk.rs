//! Collects the files of a submission that is a file or a folder on disk.

use super::collect::{Anomaly, Collector, FileHandling};
use super::folder::{Folder, Kind, open};
use super::input::Input;
use super::names;
use std::path::Path;

/// Maximum depth of nested folders.
const MAX_DEPTH: usize = 40;

/// Reads a submitted file or folder.
pub(super) fn read_piece(collector: &mut Collector, path: &Path, name: &str) {
    let display_path = if name.is_empty() {
        path.file_name().unwrap_or_default().to_string_lossy()
    } else {
        name.into()
    };
    let result = match Folder::kind_of(path) {
        Ok(Kind::Folder) => Folder::open(path).map(|folder| walk(collector, &folder, name, 0)),
        Ok(Kind::File) => {
            open(path).and_then(Input::new).map(|input| collector.read_file(name, input, 0))
        }
        Ok(Kind::Link) => return collector.record_anomaly(Anomaly::Link, &display_path),
        Ok(Kind::Other) => return collector.record_anomaly(Anomaly::SpecialFile, &display_path),
        Err(error) => Err(error),
    };
    if let Err(error) = result {
        collector.record_unreadable(&display_path, &error);
    }
}

fn walk(collector: &mut Collector, folder: &Folder, path: &str, depth: usize) {
    let entries = match folder.entries() {
        Ok(entries) => entries,
        Err(error) => {
            return collector.record_unreadable(path, &error);
        }
    };
    for (name, kind) in entries {
        if collector.is_full() {
            return;
        }
        let path = names::join_path(path, &name);
        match kind {
            Kind::Folder if depth >= MAX_DEPTH => {
                collector.record_read_error(format!(
                    "Folders more than {MAX_DEPTH} levels deep were ignored."
                ));
            }
            // Entries of a skipped folder do not even count towards the limit.
            Kind::Folder if !collector.should_enter(&path) => {}
            Kind::Folder => match folder.folder(&name) {
                Ok(folder) => walk(collector, &folder, &path, depth + 1),
                Err(error) => collector.record_unreadable(&path, &error),
            },
            kind => match (collector.classify(&path, 0), kind) {
                (FileHandling::Skip, _) => {}
                (_, Kind::Link) => collector.record_anomaly(Anomaly::Link, &path),
                (_, Kind::Other) => collector.record_anomaly(Anomaly::SpecialFile, &path),
                (handling, _) => match folder.file(&name) {
                    Ok(file) if handling == FileHandling::Archive => match Input::new(file) {
                        Ok(input) => collector.read_file(&path, input, 0),
                        Err(error) => collector.record_io_error(&path, &error),
                    },
                    Ok(mut file) => collector.read(handling, &path, &mut file, 0),
                    Err(error) => collector.record_unreadable(&path, &error),
                },
            },
        }
    }
}
