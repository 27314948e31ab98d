//! Reads folders on disk without ever escaping them, even if they are modified concurrently.

use super::collect::{Anomaly, Collector, Handling};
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
pub(super) fn read_piece(seen: &mut Collector, path: &Path, name: &str) {
    let shown =
        if name.is_empty() { path.file_name().unwrap_or_default().to_string_lossy() } else { name.into() };
    let result = match Folder::kind_of(path) {
        Ok(Kind::Folder) => Folder::open(path).map(|folder| walk(seen, &folder, name, 0)),
        Ok(Kind::File) => open(path).and_then(Input::new).map(|input| seen.read_file(name, input, 0)),
        Ok(Kind::Link) => return seen.record_anomaly(Anomaly::Link, &shown),
        Ok(Kind::Other) => return seen.record_anomaly(Anomaly::NoFile, &shown),
        Err(why) => Err(why),
    };
    if let Err(why) = result {
        seen.record_unreadable(&shown, &why);
    }
}

/// Opens a file without following symlinks.
pub(super) fn open(path: &Path) -> io::Result<File> {
    let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    Folder::open(parent)?.file(&name.to_string_lossy())
}

fn walk(seen: &mut Collector, folder: &Folder, path: &str, depth: usize) {
    let entries = match folder.entries() {
        Ok(entries) => entries,
        Err(why) => {
            return seen.record_unreadable(path, &why);
        }
    };
    for (name, kind) in entries {
        if seen.is_full() {
            return;
        }
        let path = names::join_path(path, &name);
        match kind {
            Kind::Folder if depth >= MAX_DEPTH => {
                seen.record_read_error(format!("Folders more than {MAX_DEPTH} levels deep were ignored."));
            }
            // Entries of a skipped folder do not even count towards the limit.
            Kind::Folder if !seen.should_enter(&path) => {}
            Kind::Folder => match folder.folder(&name) {
                Ok(folder) => walk(seen, &folder, &path, depth + 1),
                Err(why) => seen.record_unreadable(&path, &why),
            },
            kind => match (seen.classify(&path, 0), kind) {
                (Handling::Nothing, _) => {}
                (_, Kind::Link) => seen.record_anomaly(Anomaly::Link, &path),
                (_, Kind::Other) => seen.record_anomaly(Anomaly::NoFile, &path),
                (want, _) => match folder.file(&name) {
                    Ok(file) if want == Handling::Archive => match Input::new(file) {
                        Ok(input) => seen.read_file(&path, input, 0),
                        Err(why) => seen.record_io_error(&path, &why),
                    },
                    Ok(mut file) => seen.read(want, &path, &mut file, 0),
                    Err(why) => seen.record_unreadable(&path, &why),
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

    /// An open folder. Entries are opened relative to it, one path component at a time, so no link is followed.
    pub(in crate::intake) struct Folder(OwnedFd);

    const FOLDER: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

    fn kind(of: FileType) -> Kind {
        match of {
            FileType::Directory => Kind::Folder,
            FileType::RegularFile => Kind::File,
            FileType::Symlink => Kind::Link,
            _ => Kind::Other,
        }
    }

    impl Folder {
        pub(in crate::intake) fn kind_of(path: &Path) -> io::Result<Kind> {
            let found = statat(CWD, path, AtFlags::SYMLINK_NOFOLLOW)?;
            Ok(kind(FileType::from_raw_mode(found.st_mode)))
        }

        pub(in crate::intake) fn open(path: &Path) -> io::Result<Folder> {
            Ok(Folder(openat(CWD, path, FOLDER, Mode::empty())?))
        }

        pub(in crate::intake) fn folder(&self, name: &str) -> io::Result<Folder> {
            Ok(Folder(openat(&self.0, name, FOLDER | OFlags::NOFOLLOW, Mode::empty())?))
        }

        /// Opens a file. Does not block if the file has been replaced with a pipe.
        pub(in crate::intake) fn file(&self, name: &str) -> io::Result<File> {
            let how = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
            let file = File::from(openat(&self.0, name, how, Mode::empty())?);
            if file.metadata()?.is_file() { Ok(file) } else { Err(io::Error::other("not a regular file")) }
        }

        /// Returns the entries, sorted by name. Names that are not UTF-8 are skipped, because all course files have
        /// UTF-8 names.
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
                        Ok(found) => kind(FileType::from_raw_mode(found.st_mode)),
                        Err(_) => continue,
                    },
                    known => kind(known),
                };
                entries.push((name.to_owned(), kind));
            }
            entries.sort_by(|(one, _), (two, _)| one.cmp(two));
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

    /// A folder. On this platform, a symlink is followed only if it is swapped in just as the file is being opened.
    pub(in crate::intake) struct Folder(PathBuf);

    fn kind(of: std::fs::FileType) -> Kind {
        match () {
            () if of.is_symlink() => Kind::Link,
            () if of.is_dir() => Kind::Folder,
            () if of.is_file() => Kind::File,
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
            entries.sort_by(|(one, _), (two, _)| one.cmp(two));
            Ok(entries)
        }
    }
}
