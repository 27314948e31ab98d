//! Reads folders on disk without ever escaping them, even if they are modified concurrently.

use super::collect::{Anomaly, Collector, FileHandling};
use super::input::Input;
use super::names;
use std::fs::File;
use std::io;
use std::path::Path;

/// Maximum depth of nested folders.
const MAX_DEPTH: usize = 40;

/// The type of a folder entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Folder,
    File,
    Link,
    /// A pipe, a socket or a device. Opening one could block or have side effects.
    Other,
}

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

/// Opens a file without following symlinks.
pub(super) fn open(path: &Path) -> io::Result<File> {
    let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    let parent =
        path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    Folder::open(parent)?.file(&name.to_string_lossy())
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

pub(super) use system::Folder;

#[cfg(unix)]
mod system {
    use super::Kind;
    use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, openat, statat};
    use std::fs::File;
    use std::io;
    use std::os::fd::OwnedFd;
    use std::path::Path;

    /// An open folder. Entries are opened relative to it, one path component at a time, so no link
    /// is followed.
    pub(in crate::intake) struct Folder(OwnedFd);

    const OPEN_FLAGS: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

    fn kind(file_type: FileType) -> Kind {
        match file_type {
            FileType::Directory => Kind::Folder,
            FileType::RegularFile => Kind::File,
            FileType::Symlink => Kind::Link,
            _ => Kind::Other,
        }
    }

    impl Folder {
        pub(in crate::intake) fn kind_of(path: &Path) -> io::Result<Kind> {
            let stat = statat(CWD, path, AtFlags::SYMLINK_NOFOLLOW)?;
            Ok(kind(FileType::from_raw_mode(stat.st_mode)))
        }

        pub(in crate::intake) fn open(path: &Path) -> io::Result<Folder> {
            Ok(Folder(openat(CWD, path, OPEN_FLAGS, Mode::empty())?))
        }

        pub(in crate::intake) fn folder(&self, name: &str) -> io::Result<Folder> {
            Ok(Folder(openat(&self.0, name, OPEN_FLAGS | OFlags::NOFOLLOW, Mode::empty())?))
        }

        /// Opens a file. Does not block if the file has been replaced with a pipe.
        pub(in crate::intake) fn file(&self, name: &str) -> io::Result<File> {
            let flags = OFlags::RDONLY
                | OFlags::NOFOLLOW
                | OFlags::NONBLOCK
                | OFlags::NOCTTY
                | OFlags::CLOEXEC;
            let file = File::from(openat(&self.0, name, flags, Mode::empty())?);
            if file.metadata()?.is_file() {
                Ok(file)
            } else {
                Err(io::Error::other("not a regular file"))
            }
        }

        /// Returns the entries, sorted by name. Names that are not UTF-8 are skipped, because all
        /// course files have UTF-8 names.
        pub(in crate::intake) fn entries(&self) -> io::Result<Vec<(String, Kind)>> {
            let mut entries = Vec::new();
            for entry in Dir::read_from(&self.0)? {
                let entry = entry?;
                let Ok(name) = entry.file_name().to_str() else { continue };
                if name == "." || name == ".." {
                    continue;
                }
                let kind = match entry.file_type() {
                    // Some file systems do not report the type.
                    FileType::Unknown => match statat(&self.0, name, AtFlags::SYMLINK_NOFOLLOW) {
                        Ok(stat) => kind(FileType::from_raw_mode(stat.st_mode)),
                        Err(_) => continue,
                    },
                    file_type => kind(file_type),
                };
                entries.push((name.to_owned(), kind));
            }
            entries.sort_by(|(left, _), (right, _)| left.cmp(right));
            Ok(entries)
        }
    }
}

#[cfg(not(unix))]
mod system {
    use super::Kind;
    use std::fs::File;
    use std::io;
    use std::path::{Path, PathBuf};

    /// A folder. On this platform, a symlink is followed only if it is swapped in just as the file
    /// is being opened.
    pub(in crate::intake) struct Folder(PathBuf);

    fn kind(file_type: std::fs::FileType) -> Kind {
        match () {
            () if file_type.is_symlink() => Kind::Link,
            () if file_type.is_dir() => Kind::Folder,
            () if file_type.is_file() => Kind::File,
            () => Kind::Other,
        }
    }

    impl Folder {
        pub(in crate::intake) fn kind_of(path: &Path) -> io::Result<Kind> {
            Ok(kind(std::fs::symlink_metadata(path)?.file_type()))
        }

        pub(in crate::intake) fn open(path: &Path) -> io::Result<Folder> {
            Ok(Folder(path.to_owned()))
        }

        pub(in crate::intake) fn folder(&self, name: &str) -> io::Result<Folder> {
            let path = self.0.join(name);
            if Folder::kind_of(&path)? == Kind::Folder {
                Ok(Folder(path))
            } else {
                Err(io::Error::other("not a folder"))
            }
        }

        pub(in crate::intake) fn file(&self, name: &str) -> io::Result<File> {
            let path = self.0.join(name);
            if Folder::kind_of(&path)? == Kind::File {
                File::open(path)
            } else {
                Err(io::Error::other("not a regular file"))
            }
        }

        pub(in crate::intake) fn entries(&self) -> io::Result<Vec<(String, Kind)>> {
            let mut entries = Vec::new();
            for entry in std::fs::read_dir(&self.0)? {
                let entry = entry?;
                if let Some(name) = entry.file_name().to_str() {
                    entries.push((name.to_owned(), kind(entry.file_type()?)));
                }
            }
            entries.sort_by(|(left, _), (right, _)| left.cmp(right));
            Ok(entries)
        }
    }
}
