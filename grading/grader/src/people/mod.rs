//! Reads the instructor's configuration for students and points.
//!
//! There are five sources, all optional: `class.csv` lists the class ([`ClassList`]), and [`link`]
//! finds each student's submission; the course file and `rubric.toml` set points, seeds, limits and
//! deadlines ([`Rubric`]); `adjustments.toml` contains manual adjustments ([`Adjustments`]); `times.csv` says
//! when students handed in ([`Times`]).
//!
//! Invariant: invalid input is reported, never guessed at. Each error gives the line number and
//! says what to write instead. Where valid input can be read in several ways, a note says which
//! one was used.

mod adjustments;
pub(crate) mod cells;
mod class_list;
mod columns;
mod deadline_titles;
mod extensions;
mod file_names;
mod index;
mod late;
mod link;
mod marks;
mod nearest;
mod notes;
mod person;
mod roles;
mod scope;
mod sharing;
mod standing;
mod submitters;
pub(crate) mod table;
mod teams;
mod times;

pub use adjustments::{
    Adjustment, Adjustments, AppendOutcome, FILE as ADJUSTMENTS, TOTAL, parse_part, parse_points,
};
pub use class_list::ClassList;
pub(crate) use index::{Index, People};
pub use late::Lateness;
pub(crate) use late::{add_days, days_late, format_time, is_before_last_day};
pub(crate) use link::link_owners;
pub use link::{MatchedClass, MatchedStudent, link};
pub use marks::Mark;
pub(crate) use nearest::Nearest;
pub use notes::Notes;
pub use person::{Extension, Length, Person, Standing};
pub use starter::course::{LastDay, LateRule, Rubric};
pub(crate) use submitters::find as find_submitters;
pub use times::Times;
