//! What a test target offers to `cargo labs` in addition to its scenarios: script playback and
//! bounded exploration.
//!
//! A *script* is a text that lists each step of a run. An *exploration* tries every order of events
//! within *bounds*, which are limits such as `timeouts=2`. A *preset* is a named set of bounds.
//!
//! The fields here are part of the released API (see `COMPATIBILITY.md`), so those with vague names
//! cannot be renamed. Their comments and type aliases say what they hold.

use crate::line::ExplorationProgress;
use crate::process::RequestHandler;
use crate::scenario::Run;

/// The functions that a test target offers.
#[derive(Clone, Copy, Debug)]
pub struct Tools {
    /// Plays a script, given as text. Returns an error if the script is invalid.
    pub play: Play,
    /// Returns the named sets of bounds.
    pub presets: fn() -> Vec<Preset>,
    /// Explores all runs within the given bounds.
    pub explore: Explore,
    /// Runs a scenario with a seed and converts the run into a script.
    pub to_script: fn(scenario: &str, seed: u64) -> anyhow::Result<String>,
    /// Creates the handler that answers the simulation's requests to one server. It is called in
    /// that server's own process, if servers run in separate processes.
    pub answer: NewHandler,
}

/// Creates the request handler of a server's process.
type NewHandler = fn() -> RequestHandler;

/// Plays a script, given as text.
pub type Play = fn(text: &str) -> anyhow::Result<Run>;

/// Explores all runs within the bounds, which are given as text. Returns an error if the text is
/// invalid. With `digest`, also computes [`ExplorationProgress::observed`]. Calls `progress`
/// periodically.
pub type Explore = fn(
    bounds: &str,
    digest: bool,
    progress: &mut dyn FnMut(&ExplorationProgress),
) -> anyhow::Result<Exploration>;

/// A named set of exploration bounds.
#[derive(Clone, Debug)]
pub struct Preset {
    /// The name by which `cargo labs explore` selects the preset.
    pub name: String,
    /// The preset's purpose, in one sentence for the list of presets.
    pub sentence: String,
    /// The bounds, as `key=value` pairs separated by spaces.
    pub numbers: String,
}

/// The result of an exploration.
#[derive(Clone, Debug)]
pub struct Exploration {
    /// The name of the preset, or `own` if the bounds come from none.
    pub name: String,
    /// A summary of the bounds as `key=value` pairs. It may omit those with default values.
    pub bounds: String,
    /// Every bound, including those that have their default values.
    pub numbers: Vec<(BoundKey, u64, BoundDescription)>,
    /// How many states and steps the exploration has covered.
    pub reached: ExplorationProgress,
    /// Whether the exploration found a violation, found none, or stopped early.
    pub found: ExplorationOutcome,
}

/// The key of a bound, such as `timeouts`.
type BoundKey = String;
/// What a bound limits, for users to read.
type BoundDescription = String;

/// The outcome of an exploration.
#[derive(Clone, Debug)]
pub enum ExplorationOutcome {
    /// All states within the bounds were visited, and none of them violates a property.
    NoViolation,
    /// Not all states were visited, so a violation may remain undetected. The sentence gives the
    /// reason.
    Unfinished(String),
    /// A property is violated.
    Violation {
        /// The name of the property.
        property: String,
        /// Where the property is stated, such as a section of the paper.
        source: String,
        /// What happened, as a sentence without its full stop.
        sentence: String,
        /// One of the shortest histories that violate the property, as a script.
        script: String,
        /// The run of that script.
        run: Box<Run>,
    },
}
