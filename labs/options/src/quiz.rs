//! The options of `cargo labs quiz` and `cargo labs hunt`.

use clap::Parser;
use std::num::NonZeroUsize;
use std::path::PathBuf;

/// Find and fix a small bug planted in a copy of your own code.
#[derive(Debug, Parser)]
#[command(
    name = "cargo labs hunt",
    bin_name = "cargo labs hunt",
    after_help = "The bug compiles without warnings and makes some of the part's tests fail. Any \
                  fix that makes all tests pass is accepted.\n\nExamples:\n  cargo labs hunt \
                  lab2b\n  cargo labs hunt lab2b --folder /tmp/hunt\n  cargo labs hunt lab2b \
                  --reveal"
)]
pub struct HuntArguments {
    /// The part to plant the bug in, for example `lab2b`.
    #[arg(value_name = "PART")]
    pub part: String,
    /// Write the copy to this directory, which must not exist yet [default: `hunt-PART` next to
    /// this workspace].
    #[arg(long, value_name = "DIR")]
    pub folder: Option<PathBuf>,
    /// Seed that selects the bug; reuse it to plant the same bug again [default: random].
    #[arg(long, value_name = "NUMBER")]
    pub seed: Option<u64>,
    /// Build at most this many code changes. A limit speeds up the build, and one bug does not need
    /// them all.
    #[arg(long, value_name = "N", hide = true)]
    pub changes: Option<usize>,
    /// Instead of planting a bug, sample this many bugs and print how hard each is to find.
    #[arg(long, value_name = "N", hide = true)]
    pub measure: Option<usize>,
    /// Show the most recently planted bug.
    #[arg(long, conflicts_with_all = ["folder", "seed"])]
    pub reveal: bool,
}

/// Answer questions about your own code: predict what it does, and what a small change would do.
#[derive(Debug, Parser)]
#[command(
    name = "cargo labs quiz",
    bin_name = "cargo labs quiz",
    after_help = "The quiz first builds many slightly modified versions of your code, which can \
                  take a minute or two. Your answers are not stored or sent anywhere.\n\n\
                  Examples:\n  cargo labs quiz lab2b\n  cargo labs quiz lab2a --count 10\n  cargo \
                  labs quiz lab2b --script\n  cargo labs quiz lab2b --script my.script"
)]
pub struct Arguments {
    /// The part to be quizzed on, for example `lab2a`.
    #[arg(value_name = "PART")]
    pub part: String,
    /// Number of questions.
    #[arg(long, value_name = "N", default_value = "5")]
    pub count: NonZeroUsize,
    /// Ask the questions in the browser, where the debugger shows the servers and their messages.
    /// Available only for Raft parts.
    #[arg(long)]
    pub page: bool,
    /// Ask about whole runs instead of single steps, also in Raft parts.
    #[arg(long)]
    pub runs: bool,
    /// Port to serve the page on [default: any free port].
    #[arg(
        long,
        value_name = "PORT",
        default_value = "0",
        hide_default_value = true,
        requires = "page"
    )]
    pub port: u16,
    /// Print the page's URL without opening a browser.
    #[arg(long, requires = "page")]
    pub no_browser: bool,
    /// Show one small change to your code, and ask for a script that makes the two versions behave
    /// differently. With FILE, check that script.
    #[arg(long, value_name = "FILE", num_args = 0..=1, conflicts_with_all = ["page", "count", "json"])]
    pub script: Option<Option<PathBuf>>,
    /// With `--script`: print a short script that shows the difference.
    #[arg(long, requires = "script")]
    pub reveal: bool,
    /// Seed that selects the questions; reuse it to get the same questions again [default: random].
    #[arg(long, value_name = "NUMBER")]
    pub seed: Option<u64>,
    /// Build at most this many code changes. A limit speeds up the build, and a short quiz does not
    /// need them all.
    #[arg(long, value_name = "N", hide = true)]
    pub changes: Option<usize>,
    /// Start at this question number, which determines the kind of question.
    #[arg(long, value_name = "N", hide = true, default_value = "1")]
    pub first: usize,
    /// Prefer questions about behaviour that differs from the solution in this workspace.
    #[arg(long, value_name = "DIR", hide = true)]
    pub reference: Option<PathBuf>,
    /// Print each question and its answer as a line of JSON instead of asking.
    #[arg(long, hide = true, conflicts_with = "page")]
    pub json: bool,
}
