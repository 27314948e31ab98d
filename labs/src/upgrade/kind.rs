//! The kinds of starter. A class can mix them, so a student may be given the wrong one.

use crate::files::Files;
use crate::student_files::{OWN_CORE, PYTHON_CORE, StudentFiles};
use raftlab_cargo::Layout;
use std::fmt;

/// How students write and test lab 2 in a starter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Guided,
    Open,
    Python,
    Prebuilt,
}

impl Kind {
    pub(super) fn of(files: &Files, list: &StudentFiles) -> Kind {
        let has = |path: &str| list.all().flat_map(|part| &part.files).any(|file| file == path);
        if has(OWN_CORE) {
            Kind::Open
        } else if !has(PYTHON_CORE) {
            Kind::Guided
        } else if files.contains_key(Layout::REQUIREMENTS) {
            Kind::Prebuilt
        } else {
            Kind::Python
        }
    }

    pub(super) fn is_rust(self) -> bool {
        matches!(self, Kind::Guided | Kind::Open)
    }

    /// Returns the file by which the grader recognizes a submission of this kind.
    pub(super) fn core_file(self) -> Option<&'static str> {
        match self {
            Kind::Guided => None,
            Kind::Open => Some(OWN_CORE),
            Kind::Python | Kind::Prebuilt => Some(PYTHON_CORE),
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::Guided => "a guided Rust starter",
            Kind::Open => "an open Rust starter",
            Kind::Python => "a Python starter that builds its tests with Cargo",
            Kind::Prebuilt => "a prebuilt Python starter",
        })
    }
}
