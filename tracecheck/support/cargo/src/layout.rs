//! Where a course's programs and files are, with and without Cargo.

use std::path::{Path, PathBuf};
use std::{env, io};

/// How a course or a starter is laid out. Students' files have the same paths in both layouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// A Cargo workspace, which builds its own programs.
    Source,
    /// A starter without Rust. pip has installed its programs from a wheel, and the kit's files
    /// that students read are part of its book.
    Prebuilt,
}

impl Layout {
    /// The folder with a prebuilt starter's wheels, one for each platform.
    pub const WHEELS_DIR: &str = "wheels";
    /// The file that names the version of those wheels. It marks a prebuilt starter's root.
    pub const REQUIREMENTS: &str = "wheels/requirements.txt";
    /// The name of a wheel's test program.
    pub const TEST_PROGRAM: &str = "raftlab-tests";
    /// The folder of Raft's published secret tests, in both layouts.
    pub const SECRET_TESTS_DIR: &str = "raft/tests/labs/secret";

    /// Returns the layout of the tree at `root`.
    pub fn of(root: &Path) -> Layout {
        if !root.join("Cargo.toml").is_file() && root.join(Layout::REQUIREMENTS).is_file() {
            Layout::Prebuilt
        } else {
            Layout::Source
        }
    }

    /// Returns the file that marks the root. This and the other paths are relative to the root.
    pub const fn root_marker(self) -> &'static str {
        match self {
            Layout::Source => "Cargo.lock",
            Layout::Prebuilt => Layout::REQUIREMENTS,
        }
    }

    /// Returns the folder of the hints.
    pub const fn hints_dir(self) -> &'static str {
        match self {
            Layout::Source => "labs/hints",
            Layout::Prebuilt => "labs/book/hints",
        }
    }

    /// Returns the folder of the demos' scripts.
    pub const fn demos_dir(self) -> &'static str {
        match self {
            Layout::Source => "labs/demos",
            Layout::Prebuilt => "labs/book/demos",
        }
    }

    /// Returns the folder of the scripts that Raft's tests play.
    pub const fn scripts_dir(self) -> &'static str {
        match self {
            Layout::Source => "raft/tests/labs/scripts",
            Layout::Prebuilt => "labs/book/scripts",
        }
    }

    /// Returns the file that describes the language of scripts.
    pub const fn script_reference(self) -> &'static str {
        match self {
            Layout::Source => "raft/tests/labs/script/mod.rs",
            Layout::Prebuilt => "labs/book/scripts/README.md",
        }
    }

    /// Returns the folder into which pip has installed this program and the rest of its wheel.
    ///
    /// # Errors
    /// Returns an error if the system does not report this program's path.
    pub fn installed_dir() -> io::Result<PathBuf> {
        Ok(env::current_exe()?.with_file_name(""))
    }
}
