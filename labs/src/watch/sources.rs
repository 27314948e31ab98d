//! Detects changes to the sources of a workspace.
//!
//! Polls the modification time of every file three times a second, which takes a few milliseconds
//! each time. This works in containers, on network drives and with every editor. Rejected: file
//! system events, because they are not delivered in all of these setups.

use crate::files::is_source;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

/// The polling interval.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Folders that contain no sources of this workspace.
const IGNORED_DIRS: [&str; 4] = ["target", "vendor", "node_modules", "site-packages"];

/// The metadata that shows whether a file has changed.
#[derive(Debug, PartialEq, Eq)]
struct Stamp {
    modified: Option<SystemTime>,
    size: u64,
}

type Stamps = BTreeMap<PathBuf, Stamp>;

/// The sources under a folder, as of the last check.
#[derive(Debug)]
pub struct Sources {
    root: PathBuf,
    stamps: Stamps,
    last_check: Instant,
}

impl Sources {
    /// Returns the current sources under `root`.
    pub fn scan(root: &Path) -> Sources {
        Sources { root: root.to_owned(), stamps: stamps(root), last_check: Instant::now() }
    }

    /// Returns whether a file has been saved, added or removed since the recorded state. Returns
    /// false without checking if the last check was less than `POLL_INTERVAL` ago.
    pub fn have_changed(&mut self) -> bool {
        if self.last_check.elapsed() < POLL_INTERVAL {
            return false;
        }
        self.last_check = Instant::now();
        stamps(&self.root) != self.stamps
    }

    /// Waits until the files stop changing, because editors may save in several steps, and records
    /// their state. Returns the changed paths, relative to the root.
    pub fn settle(&mut self) -> Vec<String> {
        let mut now = stamps(&self.root);
        loop {
            std::thread::sleep(POLL_INTERVAL / 3);
            let next = stamps(&self.root);
            if next == now {
                break;
            }
            now = next;
        }
        let before = std::mem::replace(&mut self.stamps, now);
        let paths = before.keys().chain(self.stamps.keys());
        let changed = paths.filter(|path| before.get(*path) != self.stamps.get(*path));
        let names =
            changed.map(|path| path.strip_prefix(&self.root).unwrap_or(path).display().to_string());
        names.collect::<BTreeSet<_>>().into_iter().collect()
    }
}

/// Returns the current state of the sources under `root`.
fn stamps(root: &Path) -> Stamps {
    let mut stamps = Stamps::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).into_iter().flatten().flatten() {
            let path = entry.path();
            let name = entry.file_name();
            let name = name.to_string_lossy();
            if name.starts_with('.') || IGNORED_DIRS.contains(&&*name) {
                continue;
            }
            // Symbolic links to folders are not followed, because they may form a loop.
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                folders.push(path);
            } else if is_source(&path)
                && let Ok(file) = std::fs::metadata(&path)
            {
                stamps.insert(path, Stamp { modified: file.modified().ok(), size: file.len() });
            }
        }
    }

    // Also watch the files that an external core's command names, since the kit cannot build it.
    for word in scenario::external::command().unwrap_or_default().split_whitespace() {
        let path = root.join(word.trim_matches(['\'', '"']));
        if let Ok(file) = std::fs::metadata(&path)
            && file.is_file()
        {
            stamps.insert(path, Stamp { modified: file.modified().ok(), size: file.len() });
        }
    }
    stamps
}
