//! Tests of the command line and its components. They never build a package; `check-starter` covers
//! that.

mod cli;
mod demo;
mod doctor;
mod explore;
mod fingerprint;
mod forbidden;
mod hint;
mod new;
mod points;
mod progress;
mod search;
mod signatures;
mod suggest;
mod table;
mod watch;

use std::path::Path;

/// Writes a file below `root`, and creates its directory if necessary.
fn write_file(root: &Path, path: &str, text: &str) {
    labs::files::write(&[(path.to_owned(), text.into())].into(), root)
        .expect("the file can be written");
}
