//! Reads the instructor's configuration for students and points.
//!
//! There are five sources, all optional: `class.csv` lists the class ([`ClassList`]), and [`link`]
//! finds each student's submission; `rubric.toml` changes points, seeds, limits and deadlines
//! ([`Rubric`]); `adjustments.toml` contains manual adjustments ([`Adjustments`]); `times.csv` says
//! when students handed in ([`Times`]).
//!
//! Invariant: invalid input is reported, never guessed at. Each error gives the line number and
//! says what to write instead.

mod adjustments;
mod cells;
mod class_list;
mod columns;
mod extensions;
mod file_names;
mod index;
mod late;
mod link;
mod roles;
mod rubric;
mod rubric_reader;
mod teams;
mod times;

pub use adjustments::{Adjustment, Adjustments, AppendOutcome, FILE as ADJUSTMENTS, parse_points};
pub use class_list::{ClassList, Person};
pub use extensions::{Extension, Length};
pub(crate) use index::Index;
pub use late::{LateRule, Lateness};
pub(crate) use late::{add_days, days_late, format_time};
pub use link::{MatchedClass, MatchedStudent, link};
pub use rubric::Rubric;
pub use times::Times;

use anyhow::bail;
use std::path::Path;

/// Returns the contents of a hand-written file, and its name for use in messages.
fn read(path: &Path) -> anyhow::Result<(String, String)> {
    let name = path.file_name().unwrap_or(path.as_os_str()).to_string_lossy().into_owned();
    match tracecheck::text::read(path) {
        Ok(text) => Ok((text, name)),
        Err(error) if error.kind() == std::io::ErrorKind::InvalidData => bail!("{name}, {error}"),
        Err(error) => bail!("cannot read {}: {error}", path.display()),
    }
}
