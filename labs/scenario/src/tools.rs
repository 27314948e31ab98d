//! What a test target offers to `cargo labs` in addition to its scenarios: script playback and
//! bounded exploration.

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
    /// Starts a server in a separate process.
    pub answer: fn() -> RequestHandler,
}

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
    /// The name.
    pub name: String,
    /// The purpose of the bounds.
    pub sentence: String,
    /// The bounds as text.
    pub numbers: String,
}

/// The result of an exploration.
#[derive(Clone, Debug)]
pub struct Exploration {
    /// The name of the bounds, or `own` if they have none.
    pub name: String,
    /// The bounds as text.
    pub bounds: String,
    /// All bounds: key, value and meaning.
    pub numbers: Vec<(String, u64, String)>,
    /// The final progress statistics.
    pub reached: ExplorationProgress,
    /// The outcome.
    pub found: ExplorationOutcome,
}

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
        /// The source of the property.
        source: String,
        /// What happened, as a sentence without its full stop.
        sentence: String,
        /// One of the shortest histories that violate the property, as a script.
        script: String,
        /// The run of that script.
        run: Box<Run>,
    },
}
