//! The commands that export grades and distribute grading.

use super::shard::Shard;
use crate::sandbox::Level;
use clap::{Args, Subcommand, ValueEnum, value_parser};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Build an autograder for the course's platform, which grades each submission as it arrives.
    #[command(
        after_help = "Example:\n  cargo grade bundle gradescope --out raft.zip --part lab2\n\nThe \
                      file contains no secret seeds and, without --solved, no solution."
    )]
    Bundle(BundleArguments),
    /// Export the grades for gradebooks, platforms and other tools.
    #[command(subcommand)]
    Export(Export),
    /// Prepare each student's feedback page for distribution.
    #[command(
        after_help = "Examples:\n  cargo grade pages class     an archive to upload to Canvas or \
                      Moodle, if the submissions were downloaded from there\n  cargo grade \
                      pages           a folder with a list of email addresses, for mail merge"
    )]
    Pages(PagesArguments),
    /// Merge the grades from several machines that ran `cargo grade run --shard`.
    #[command(
        after_help = "Example:\n  cargo grade merge grades-1 grades-2 grades-3 --out grades\n\n\
                      Nothing is written if a submission is missing or duplicated, or if kits, \
                      seeds or sandboxes differ."
    )]
    Merge(MergeArguments),
    /// Generate secret seeds for a final run on several machines.
    Seeds(SeedsArguments),
    /// Run a bundle on its platform.
    #[command(hide = true)]
    Bundled(BundledArguments),
}

/// The option that locates the grades.
#[derive(Debug, Args)]
pub struct GradesArgument {
    /// The folder with the grades.
    #[arg(long, value_name = "DIR", default_value = "grades")]
    pub grades: PathBuf,
}

/// A platform that runs autograders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Host {
    /// Gradescope's programming assignments.
    #[default]
    Gradescope,
    /// Classroom 50's autograders, which run in GitHub Actions.
    Classroom50,
    /// PrairieLearn's external graders.
    Prairielearn,
    /// Autolab's autograders, which run in Tango.
    Autolab,
}

/// Arguments of `bundle`.
#[derive(Debug, Args)]
pub struct BundleArguments {
    /// The platform.
    #[arg(value_name = "PLATFORM")]
    pub host: Host,
    /// Output file.
    #[arg(long, value_name = "FILE")]
    pub out: PathBuf,
    /// Name of the container image that you build from the bundle. Gradescope builds its own.
    #[arg(long, value_name = "NAME", default_value = "raftlab-grader")]
    pub image: String,
    /// Grade only this part, for example lab2b, or lab2 for all its parts. Repeatable.
    #[arg(long, value_name = "PART")]
    pub part: Vec<String>,
    /// Number of seeds per test. Students run the same seeds [default: as in the rubric, or 10].
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..=100_000))]
    pub seeds: Option<u64>,
    /// The first seed to use.
    #[arg(long, value_name = "SEED", default_value = "0", value_parser = value_parser!(u64).range(..=1 << 52))]
    pub first_seed: u64,
    /// Include the released Raft solution up to this part, and retry failed tests of later labs
    /// with it.
    #[arg(long, value_name = "PART")]
    pub solved: Option<String>,
    /// Judge labs 1, 3, 5 and 6 outside the students' processes, like labs 2 and 4. This is slower.
    #[arg(long)]
    pub apart: bool,
    /// A rubric that overrides the rules in labs/course.toml, as in `cargo grade run`.
    #[arg(long, value_name = "FILE")]
    pub rubric: Option<PathBuf>,
    /// Sandbox for students' programs on the platform [default: the strongest one that works there,
    /// which requires Landlock or root; `none` works everywhere, but only enforces limits].
    #[arg(long, value_name = "LEVEL", value_enum)]
    pub sandbox: Option<Level>,
    /// The platform's time limit for one submission, in minutes: at most 40 on Gradescope, 15 on
    /// Autolab, 12 on Classroom 50 and 10 on PrairieLearn.
    #[arg(long, value_name = "MINUTES", default_value = "10", value_parser = value_parser!(u64).range(1..=1_440))]
    pub minutes: u64,
}

/// Arguments of `bundled`.
#[derive(Debug, Args)]
pub struct BundledArguments {
    /// The folder with the unpacked bundle.
    #[arg(value_name = "DIR")]
    pub bundle: PathBuf,
    /// The submission. If omitted, only the shared dependencies are built.
    #[arg(value_name = "SUBMISSION", requires = "results")]
    pub submission: Option<PathBuf>,
    /// The results file, rewritten after each test.
    #[arg(value_name = "RESULTS")]
    pub results: Option<PathBuf>,
    /// The assignment's `bundle.json` [default: the one in DIR].
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

/// The export formats.
#[derive(Debug, Subcommand)]
pub enum Export {
    /// Fill in a gradebook exported from Canvas, ready to be imported again.
    #[command(
        after_help = "Example:\n  cargo grade export canvas Grades.csv --column 'lab2=Lab 2: Raft'"
    )]
    Canvas(GradebookArguments),
    /// Fill in a plain text gradebook exported from Moodle, ready to be imported again.
    #[command(
        after_help = "Example:\n  cargo grade export moodle Grades.csv\n\nWhen importing in \
                      Moodle, map `Email address` to `Email address` and the filled columns to \
                      their grade items."
    )]
    Moodle(GradebookArguments),
    /// Export the whole class as JUnit XML, which most CI systems can display.
    Junit(ClassArguments),
    /// Export the whole class as Markdown, for a GitHub Actions job summary.
    #[command(
        after_help = "Example:\n  cargo grade export github >> \"$GITHUB_STEP_SUMMARY\"\n\nThe \
                      summary contains names, which everyone with read access to the repository \
                      can see."
    )]
    Github(ClassArguments),
    /// Export one submission for Gradescope. `cargo grade bundle` creates a complete autograder.
    Gradescope(SubmissionArguments),
    /// Export one submission for PrairieLearn's external graders.
    Prairielearn(SubmissionArguments),
    /// Export one submission for Autolab. Name its problems after the parts, for example lab2a.
    Autolab(SubmissionArguments),
    /// Export one submission for Classroom 50.
    Classroom50(SubmissionArguments),
    /// Export one submission for CodeGrade's tests.
    #[command(after_help = "Example, in a Custom Test:\n  cargo grade export codegrade >&3")]
    Codegrade(SubmissionArguments),
    /// Export the class's code, anonymized, for a plagiarism checker.
    #[command(after_help = "Example:\n  cargo grade export similarity --for dolos --archive \
                      class-2025.tar.gz")]
    Similarity(SimilarityArguments),
}

/// A plagiarism checker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Tool {
    /// Runs on your own machine, with Java.
    Jplag,
    /// Runs on your own machine, with Node.
    Dolos,
    /// Runs on your own machine, with Python.
    Compare50,
}

/// Arguments of `export similarity`.
#[derive(Debug, Args)]
pub struct SimilarityArguments {
    /// The plagiarism checker to export for.
    #[arg(long = "for", value_name = "TOOL")]
    pub tool: Tool,
    /// An earlier year's archive or grades folder, whose submissions are compared too. Repeatable.
    #[arg(long, value_name = "FILE")]
    pub archive: Vec<PathBuf>,
    /// The folder to create. It must be empty or not exist yet.
    #[arg(long, value_name = "DIR", default_value = "similarity")]
    pub out: PathBuf,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub grades: GradesArgument,
}

/// Arguments for exporting a whole class.
#[derive(Debug, Args)]
pub struct ClassArguments {
    /// Output file [default: standard output].
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub grades: GradesArgument,
}

/// Arguments for exporting a single submission.
#[derive(Debug, Args)]
pub struct SubmissionArguments {
    /// The student, as named in the grades [default: the only one].
    #[arg(value_name = "STUDENT")]
    pub student: Option<String>,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub class: ClassArguments,
}

/// Arguments for exporting to a gradebook.
#[derive(Debug, Args)]
pub struct GradebookArguments {
    /// The file exported from the platform. It is not modified.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// The column that receives the points for a lab, a part, or the `total` [default: matched by
    /// title]. Repeatable.
    #[arg(long, value_name = "PART=COLUMN")]
    pub column: Vec<String>,
    /// Enter zero for each lab that a student has not handed in [default: leave their cells
    /// unchanged].
    #[arg(long = "nothing-is-zero")]
    pub missing_is_zero: bool,
    /// Output file [default: next to the exported file].
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub grades: GradesArgument,
}

/// Arguments of `run` for grading a class on several machines.
#[derive(Debug, Default, Args)]
pub struct MachinesArguments {
    /// Grade only this machine's share of the class: 2/8 is the second of eight. Combine the
    /// results with `cargo grade merge`.
    #[arg(long, value_name = "I/N")]
    pub shard: Option<Shard>,
    /// Secret seeds file from `cargo grade seeds` [default: generate new seeds].
    #[arg(long, value_name = "FILE", requires = "is_final")]
    pub seeds: Option<PathBuf>,
}

/// Arguments of `pages`.
#[derive(Debug, Args)]
pub struct PagesArguments {
    /// The submissions as downloaded from Canvas or Moodle. The file names identify the students.
    #[arg(value_name = "CLASS")]
    pub class: Option<PathBuf>,
    /// Output archive or folder [default: pages.zip, or pages if no class is given].
    #[arg(long, value_name = "PATH")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub grades: GradesArgument,
}

/// Arguments of `merge`.
#[derive(Debug, Args)]
pub struct MergeArguments {
    /// The grades folders of all machines.
    #[arg(value_name = "DIR", required = true)]
    pub folders: Vec<PathBuf>,
    /// The folder for the merged grades. Existing adjustments in it are kept.
    #[arg(long, value_name = "DIR", default_value = "grades")]
    pub out: PathBuf,
}

/// Arguments of `seeds`.
#[derive(Debug, Args)]
pub struct SeedsArguments {
    /// Output file.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Number of runs per test.
    #[arg(long, value_name = "N", default_value = "10", value_parser = value_parser!(u64).range(1..=100_000))]
    pub count: u64,
}
