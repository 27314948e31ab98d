//! Commands, options and help texts.

use anyhow::Context;
use clap::{Args, Parser, Subcommand};
use labs::cli::Format;
use scenario::RaftMode;
use std::num::{NonZeroU64, NonZeroUsize};
use std::path::PathBuf;

/// The command line.
#[derive(Debug, Parser)]
#[command(
    name = "cargo kit",
    bin_name = "cargo kit",
    version,
    about = "Verify that the course's tests find bugs and accept correct solutions."
)]
pub struct Cli {
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The command to run.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run all scenarios against each planted bug in grading/mutants, and show which scenarios
    /// catch it.
    #[command(
        after_help = "Examples:\n  cargo kit mutants\n  cargo kit mutants --only 15 --seeds 100\n  \
                      cargo kit mutants --seed-sets 10\n\nA mutant is killed if it costs points \
                      under the default rubric.\n\nExit codes: 0 every mutant was killed in its own \
                      part, by an expected rule or scenario, with every set of seeds; 1 some were \
                      not; 2 the command could not run."
    )]
    Mutants(MutantsArguments),
    /// Generate all small mutations of the solution, run all scenarios, and list the mutants that
    /// survive.
    #[command(
        after_help = "Examples:\n  cargo kit generated --only lab2a\n  cargo kit generated --only \
                      Core::on_vote --format json\n  cargo kit generated --harmless --only lab1 \
                      --scenario adversary --seeds 30"
    )]
    Generated(GeneratedArguments),
    /// Run all scenarios against each correct variant in grading/variants, and report any that
    /// fail.
    ///
    /// The first seed also runs without the hooks in the C library, as on macOS and Windows, unless
    /// the variant uses a HashMap.
    #[command(
        after_help = "Example:\n  cargo kit variants --seeds 100\n\nExit codes: 0 every variant \
                      passed; 1 some did not; 2 the command could not run."
    )]
    Variants(VariantsArguments),
    /// Check that the mutants and variants of the service and of projects get the same verdicts when
    /// each server and client runs in its own process.
    #[command(
        after_help = "Example:\n  cargo kit apart --only 1215 --sample 100\n\nExit codes: 0 \
                            all verdicts are the same; 1 some are not; 2 the command could not \
                            run."
    )]
    Apart(ApartArguments),
    /// Write runs of Raft's mutants and variants as steps, and check that `tracecheck` finds the
    /// same runs unsafe.
    #[command(
        after_help = "Example:\n  cargo kit steps --only 15 --only small-chunks\n\nExit codes: 0 \
                      all verdicts agree; 1 some do not; 2 the command could not run."
    )]
    Steps(StepsArguments),
    /// Update the generated tables and command output in the books, or check that they are up to
    /// date.
    Book(BookArguments),
    /// Check that exhaustive exploration catches every mutant that has an `explore` field, and
    /// finds no difference for equivalent mutants.
    #[command(
        after_help = "Example:\n  cargo kit explore --only 15\n\nExit codes: 0 every bug was \
                      caught and no equivalent mutant behaved differently; 1 otherwise; 2 the \
                      command could not run."
    )]
    Explore(ExploreArguments),
    /// Run the store's simulated workload against each planted bug in
    /// kvserver/tests/simulation/mutants.
    #[command(
        after_help = "Example:\n  cargo kit store-mutants --only 3\n\nExit codes: 0 every bug was \
                      found; 1 some were not; 2 the command could not run."
    )]
    StoreMutants(StoreMutantsArguments),
    /// Shrink the first failing run of every mutant, and check that the reference passes the shrunk
    /// run.
    #[command(
        after_help = "Example:\n  cargo kit shrink --only 12\n\nExit codes: 0 the reference passes \
                      every shrunk run; 1 it does not, or a mutant gave no verdict; 2 the command \
                      could not run."
    )]
    Shrink(ShrinkArguments),
    /// Record each demo with its mutant and with the reference, or check that the recordings are up
    /// to date.
    Demos(DemosArguments),
    /// Record the runs that the book's figures show, or check that they are up to date.
    Runs(DemosArguments),
    /// Write the student-facing failure reports to grading/reports, or check that they are up to
    /// date.
    #[command(after_help = "Without --only, the command covers the mutants that have a report in \
            grading/reports.\n\nExamples:\n  cargo kit reports --only 15-commits-by-counting\n  cargo kit \
            mutants --full --format json > target/mutants.jsonl\n  cargo kit reports --sentences \
            target/mutants.jsonl")]
    Reports(ReportsArguments),
    /// Generate grading/POWER.md, the summary of what the tests catch and accept, from
    /// grading/results.
    ///
    /// New results replace earlier results for the same mutants, variants or scenarios; all others
    /// are kept.
    #[command(
        after_help = "Example:\n  cargo kit mutants --full --format json > target/mutants.jsonl\n  \
                      cargo kit page --matrix target/mutants.jsonl\n  cargo kit page --check"
    )]
    Page(PageArguments),
    /// Demonstrate on real servers how an unsafe membership change loses data.
    Lesson(labs::options::lesson::Arguments),
}

/// Options of `mutants`.
#[derive(Debug, Args)]
pub struct MutantsArguments {
    /// Run only this mutant, given by number or full name. Can be repeated.
    #[arg(long, value_name = "ID")]
    pub only: Vec<String>,
    /// Run seeds 0 to N−1 of each scenario, until one fails.
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = parse_seeds, default_value = "10")]
    pub seeds: NonZeroU64,
    /// Run only scenarios whose names contain NAME, for example `adversary`, and accept a kill by
    /// any of them. Can be repeated.
    #[arg(long, value_name = "NAME")]
    pub scenario: Vec<String>,
    /// Use the tests and the solution of a course with this setting: thesis or paper. With paper, run
    /// the mutants of labs 2 and 3, and accept a kill by any test of their own part.
    #[arg(long, value_name = "MODE", value_parser = parse_mode, default_value_t)]
    pub raft: RaftMode,
    /// Run every scenario with all seeds, even after a mutant has been killed as expected.
    #[arg(long)]
    pub full: bool,
    /// Check that each mutant costs points with each of K disjoint sets of N seeds, and list those
    /// that depend on luck.
    #[arg(long, value_name = "K", allow_negative_numbers = true, value_parser = parse_sets)]
    pub seed_sets: Option<NonZeroU64>,
    /// Report which mutants and variants do not compile, without running anything.
    #[arg(long, conflicts_with_all = ["full", "format", "seed_sets"])]
    pub check: bool,
    /// Number of mutants to run in parallel; builds are sequential [default: one per processor].
    #[arg(long, short, value_name = "J", allow_negative_numbers = true, value_parser = parse_jobs)]
    pub jobs: Option<NonZeroUsize>,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Format::Human)]
    pub format: Format,
}

/// Options of `generated`.
#[derive(Debug, Args)]
pub struct GeneratedArguments {
    /// Only mutate this part, function, file or line, such as `lab2a`, `on_vote` or
    /// `election.rs:57`. Can be repeated.
    #[arg(long, value_name = "NAME")]
    pub only: Vec<String>,
    /// Run seeds 0 to N−1 of each scenario, until one fails.
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = parse_seeds, default_value = "10")]
    pub seeds: NonZeroU64,
    /// Run every scenario with all seeds, even on mutants whose first three runs match the
    /// reference's.
    #[arg(long)]
    pub full: bool,
    /// Run only the tests that need no seed, and only those of the mutated function's part.
    #[arg(long, conflicts_with = "seeds")]
    pub own_part: bool,
    /// Run only the mutants that grading/harmless.toml calls harmless, with all seeds, and fail if
    /// a test rejects one.
    #[arg(long, conflicts_with_all = ["own_part", "check"])]
    pub harmless: bool,
    /// Run this package's scenarios, also on the mutants of raft.
    #[arg(long, value_name = "PACKAGE", value_parser = ["kvserver"], requires = "harmless")]
    pub under: Option<String>,
    /// Run only scenarios whose names contain NAME. Can be repeated.
    #[arg(long, value_name = "NAME", requires = "harmless")]
    pub scenario: Vec<String>,
    /// Fail if a mutant survives that grading/harmless.toml does not list.
    #[arg(long)]
    pub check: bool,
    /// Number of mutants to run in parallel [default: one per processor].
    #[arg(long, short, value_name = "J", allow_negative_numbers = true, value_parser = parse_jobs)]
    pub jobs: Option<NonZeroUsize>,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Format::Human)]
    pub format: Format,
}

/// Options of `book`.
#[derive(Debug, Args)]
pub struct BookArguments {
    /// Write nothing; fail if a page is out of date.
    #[arg(long)]
    pub check: bool,
    /// Update only the tables of tests, points and rules.
    #[arg(long)]
    pub tables: bool,
    /// Run the commands in the README and the books as written, in a fresh copy of the project.
    #[arg(long, conflicts_with_all = ["check", "tables"])]
    pub follow: bool,
    /// Follow only the pages whose paths start with this, such as kvserver/manual. Can be repeated.
    #[arg(long, value_name = "PATH", requires = "follow")]
    pub only: Vec<String>,
    /// Follow only the README, grade one part with one seed, and reuse this checkout's build.
    #[arg(long, requires = "follow", conflicts_with = "only")]
    pub quick: bool,
}

/// Options of `apart`.
#[derive(Debug, Args)]
pub struct ApartArguments {
    /// Run only this mutant or variant, given by number or full name. Can be repeated.
    #[arg(long, value_name = "ID")]
    pub only: Vec<String>,
    /// Use this seed.
    #[arg(long, value_name = "SEED", default_value = "0")]
    pub seed: u64,
    /// Compare N failing and N passing scenarios of the parts that each one changes.
    #[arg(long, value_name = "N", default_value = "2")]
    pub sample: usize,
    /// Number of mutants and variants to run in parallel [default: one per processor].
    #[arg(long, short, value_name = "J", allow_negative_numbers = true, value_parser = parse_jobs)]
    pub jobs: Option<NonZeroUsize>,
}

/// Options of `steps`.
#[derive(Debug, Args)]
pub struct StepsArguments {
    /// Run only this mutant or variant, given by number or full name. Can be repeated.
    #[arg(long, value_name = "ID")]
    pub only: Vec<String>,
    /// Use this seed.
    #[arg(long, value_name = "SEED", default_value = "0")]
    pub seed: u64,
    /// Compare N runs that break a rule, and N others, of each mutant and variant.
    #[arg(long, value_name = "N", default_value = "10")]
    pub sample: usize,
    /// Keep each compared run in this directory, as events and as steps.
    #[arg(long, value_name = "DIR")]
    pub trace_dir: Option<PathBuf>,
    /// Number of mutants and variants to run in parallel [default: one per processor].
    #[arg(long, short, value_name = "J", allow_negative_numbers = true, value_parser = parse_jobs)]
    pub jobs: Option<NonZeroUsize>,
}

/// Options of `variants`.
#[derive(Debug, Args)]
pub struct VariantsArguments {
    /// Run only this variant, given by name. Can be repeated.
    #[arg(long, value_name = "ID")]
    pub only: Vec<String>,
    /// Use the tests and the solution of a course with this setting: thesis or paper. Each mode has
    /// its own variants.
    #[arg(long, value_name = "MODE", value_parser = parse_mode, default_value_t)]
    pub raft: RaftMode,
    /// Run this package's scenarios on variants of its dependencies, for example `kvserver` on the
    /// raft variants.
    #[arg(long, value_name = "PACKAGE")]
    pub under: Option<String>,
    /// Run only scenarios whose names contain NAME, for example new ones. Can be repeated.
    #[arg(long, value_name = "NAME")]
    pub scenario: Vec<String>,
    /// Run seeds 0 to N−1 of each scenario, until one fails.
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = parse_seeds, default_value = "1000")]
    pub seeds: NonZeroU64,
    /// Number of variants to run in parallel; builds are sequential [default: one per processor].
    #[arg(long, short, value_name = "J", allow_negative_numbers = true, value_parser = parse_jobs)]
    pub jobs: Option<NonZeroUsize>,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Format::Human)]
    pub format: Format,
}

/// Options of `explore`.
#[derive(Debug, Args)]
pub struct ExploreArguments {
    /// Explore only this mutant, given by number or full name. Can be repeated.
    #[arg(long, value_name = "ID")]
    pub only: Vec<String>,
}

/// Options of `store-mutants`.
#[derive(Debug, Args)]
pub struct StoreMutantsArguments {
    /// Run only this mutant, given by number or full name. Can be repeated.
    #[arg(long, value_name = "ID")]
    pub only: Vec<String>,
    /// Run seeds 0 to N−1, until one fails.
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = parse_seeds, default_value = "100")]
    pub seeds: NonZeroU64,
}

/// Options of `shrink`.
#[derive(Debug, Args)]
pub struct ShrinkArguments {
    /// Shrink only this mutant, given by number or full name. Can be repeated.
    #[arg(long, value_name = "ID")]
    pub only: Vec<String>,
    /// Shrink only mutants that are tested by this package's scenarios.
    #[arg(long, value_name = "PACKAGE")]
    pub package: Option<String>,
    /// Shrink the expected failure with the most events instead of the first one, because students
    /// may encounter any of them.
    #[arg(long)]
    pub largest: bool,
    /// Look for a failure among seeds 0 to N−1 of each scenario.
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = parse_seeds, default_value = "10")]
    pub seeds: NonZeroU64,
    /// Number of mutants to shrink in parallel; builds are sequential [default: one per processor].
    #[arg(long, short, value_name = "J", allow_negative_numbers = true, value_parser = parse_jobs)]
    pub jobs: Option<NonZeroUsize>,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Format::Human)]
    pub format: Format,
}

/// Options of `demos` and `runs`.
#[derive(Debug, Args)]
pub struct DemosArguments {
    /// Write nothing; fail if a recording is out of date.
    #[arg(long)]
    pub check: bool,
}

/// Options of `reports`.
#[derive(Debug, Args)]
pub struct ReportsArguments {
    /// Only this mutant, given by number or full name. Can be repeated.
    #[arg(long, value_name = "ID")]
    pub only: Vec<String>,
    /// Report only this scenario. If the mutant already has a report, the new one gets its own
    /// file.
    #[arg(long, value_name = "NAME", conflicts_with = "check")]
    pub scenario: Option<String>,
    /// List the scenario failure messages that no mutant triggers, based on the output of
    /// `cargo kit mutants --full --format json`.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["only", "scenario", "check", "jobs"])]
    pub sentences: Option<PathBuf>,
    /// Write nothing; check that the reports are up to date.
    #[arg(long)]
    pub check: bool,
    /// Number of mutants to run in parallel; builds are sequential [default: one per processor].
    #[arg(long, short, value_name = "J", allow_negative_numbers = true, value_parser = parse_jobs)]
    pub jobs: Option<NonZeroUsize>,
}

/// Options of `page`.
#[derive(Debug, Args)]
pub struct PageArguments {
    /// Add results from the output of `cargo kit mutants --format json`, for some or all mutants.
    #[arg(long, value_name = "FILE")]
    pub matrix: Option<PathBuf>,
    /// Add results from the output of `cargo kit variants --format json`, for some or all variants.
    #[arg(long, value_name = "FILE")]
    pub variants: Option<PathBuf>,
    /// Replace the results for generated bugs with the output of `cargo kit generated --format json`.
    #[arg(long, value_name = "FILE")]
    pub generated: Option<PathBuf>,
    /// Add results from the output of `cargo labs soak --format json`, for some or all scenarios.
    #[arg(long, value_name = "FILE")]
    pub soak: Option<PathBuf>,
    /// Print the detailed results of this package, including the points that each bug costs.
    #[arg(long, value_name = "PACKAGE")]
    pub package: Option<String>,
    /// Output file [default: grading/POWER.md].
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Write nothing; check that the page matches grading/results.
    #[arg(long, conflicts_with_all = ["matrix", "variants", "soak", "generated"])]
    pub check: bool,
    /// Ignored, because this command does not run any tests.
    #[arg(long, short, value_name = "J", allow_negative_numbers = true, value_parser = parse_jobs, hide = true)]
    pub jobs: Option<NonZeroUsize>,
}

fn parse_mode(text: &str) -> anyhow::Result<RaftMode> {
    let mode = RaftMode::ALL.iter().find(|mode| mode.name() == text);
    mode.copied().context("expected thesis or paper")
}

fn parse_seeds(text: &str) -> anyhow::Result<NonZeroU64> {
    text.parse()
        .ok()
        .context("the number of seeds must be a whole number of at least 1, for example --seeds 10")
}

fn parse_sets(text: &str) -> anyhow::Result<NonZeroU64> {
    text.parse().ok().context(
        "the number of sets must be a whole number of at least 1, for example --seed-sets 10",
    )
}

fn parse_jobs(text: &str) -> anyhow::Result<NonZeroUsize> {
    text.parse()
        .ok()
        .context("the number of jobs must be a whole number of at least 1, for example --jobs 2")
}
