//! Files that only the starter contains: README, AGENTS.md, and settings for clippy, editors,
//! containers and CI. Settings that exist in the course's own tree are copied from there.

use labs::files::Files;
use labs::student_files::Part;
use raftlab_cargo::Layout;

pub use labs::options::starter::Assistants;

/// Returns the section of AGENTS.md that says what coding assistants may do.
fn permissions(assistants: Assistants) -> &'static str {
    match assistants {
        Assistants::Question => include_str!("added/assistants/question.md"),
        Assistants::Explain => include_str!("added/assistants/explain.md"),
        Assistants::Review => include_str!("added/assistants/review.md"),
    }
}

/// The first page for students.
const FIRST_CHAPTER: &str = "labs/book/src/start.md";
/// The test that this page names in the repository. Each starter replaces it with its own.
const DEFAULT_FIRST_TEST: &str = "cargo test -p kvserver lab1_08";
/// The instructions for coding assistants.
pub(crate) const AGENTS: &str = "AGENTS.md";
/// The workflow that tests each push.
pub(crate) const WORKFLOW: &str = ".github/workflows/labs.yml";

/// Path and content of each file.
const SETTINGS: [(&str, &str); 5] = [
    ("clippy.toml", include_str!("added/clippy.toml")),
    (".editorconfig", include_str!("added/editorconfig")),
    (".vscode/extensions.json", include_str!("added/extensions.json")),
    (".devcontainer/devcontainer.json", include_str!("added/devcontainer.json")),
    (WORKFLOW, include_str!("added/labs.yml")),
];

/// Adds these files to a starter that contains `parts`, and the solutions of those in `solved`.
pub(crate) fn add(
    files: &mut Files,
    parts: &[Part],
    solved: &[String],
    course_parts: &[String],
    assistants: Assistants,
    layout: Layout,
) {
    if layout == Layout::Prebuilt {
        files.insert(WORKFLOW.to_owned(), include_str!("added/labs-prebuilt.yml").into());
    }
    let lists: Vec<String> =
        parts.iter().map(|part| list_files(part, solved.contains(&part.lab))).collect();
    let fill = |text: &str| text.replace("@FILES@", &lists.join("\n"));
    let agents =
        include_str!("added/AGENTS.md").replace("@ASKED@", permissions(assistants).trim_end());
    for (path, text) in SETTINGS.into_iter().chain([(AGENTS, agents.as_str())]) {
        files.entry(path.to_owned()).or_insert_with(|| fill(text).into_bytes());
    }
    if !solved.is_empty() {
        let list = solved.join("\n") + "\n";
        files.insert(labs::student_files::SOLVED_PARTS_PATH.to_owned(), list.into_bytes());
    }

    // The README and the first chapter start with the same test as `cargo labs progress`.
    let first_unsolved = labs::progress::first_part(parts, solved, course_parts);
    let first_part = first_unsolved.or(parts.last());
    let lab = first_part.map_or("", |part| part.lab.as_str());
    let command = first_test_command(files, lab, first_part.and_then(Part::project));
    if let Some(bytes) = files.get_mut(FIRST_CHAPTER) {
        *bytes = String::from_utf8_lossy(bytes).replace(DEFAULT_FIRST_TEST, &command).into_bytes();
    }
    let readme = readme(lab, &command, first_unsolved);
    files.insert("README.md".to_owned(), fill(&readme).into_bytes());
}

/// Returns the command that runs a part's first test.
fn first_test_command(files: &Files, lab: &str, project: Option<&str>) -> String {
    let package = project.or_else(|| package_with_tests(files, lab)).unwrap_or("raft");
    let chapter = files.get(&format!("labs/book/src/{lab}.md")).map_or(&[][..], Vec::as_slice);
    let test = scenario::first_in_book_order(&String::from_utf8_lossy(chapter), lab);
    format!("cargo test -p {package} {test}")
}

/// Returns the README. `command` is the second command in it, which tests the part `lab`.
fn readme(lab: &str, command: &str, first_unsolved: Option<&Part>) -> String {
    let (result, next_step) = match first_unsolved {
        Some(_) => (
            "fails as expected: nothing is implemented yet",
            format!(
                "The second command fails with the line `not implemented: {lab}: …`, which names \
                 the first function to implement. Continue with [the book's first \
                 chapter]({FIRST_CHAPTER})."
            ),
        ),
        None => (
            "passes: this tree contains its solution",
            format!(
                "Both commands succeed, because this tree contains all solutions. Continue with \
                 [the book's first chapter]({FIRST_CHAPTER})."
            ),
        ),
    };
    include_str!("added/README.md")
        .replace("@TEST@", &format!("{command:<32} "))
        .replace("@PART@", lab)
        .replace("@FAILS@", result)
        .replace("@THEN@", &textwrap::fill(&next_step, 120))
}

/// Returns the package that has a file of graded tests for this part.
fn package_with_tests<'a>(files: &'a Files, lab: &str) -> Option<&'a str> {
    for path in files.keys() {
        if let Some((package, _)) = path.split_once("/tests/labs/")
            && path.ends_with(&format!("/{lab}.rs"))
        {
            return Some(package);
        }
    }
    None
}

/// Returns a list item that names a part's files.
fn list_files(part: &Part, solved: bool) -> String {
    let files: Vec<String> = part.files.iter().map(|file| format!("`{file}`")).collect();
    let name = match part.lab.strip_prefix("lab") {
        Some(number) => number.to_uppercase(),
        None => format!("`{}`", part.lab),
    };
    let solved = if solved { " (solution included)" } else { "" };
    format!("- Lab {name}{solved}: {}", files.join(", "))
}
