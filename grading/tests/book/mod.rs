//! Checks that the books refer only to existing tests, rules, commands, functions and pages, and
//! cover all of them.

mod citations;
mod claims;
mod commands;
mod markers;
mod messages;
mod overview;
mod page;
mod paper;
mod starters;
mod taught;

use crate::{files, root};
use grading::book::{self, tables};
use labs::files::Files;
use labs::student_files::StudentFiles;
use page::Page;
use scenario::StepClaim;
use std::collections::{BTreeSet, HashSet};

/// Paths and commands that are not available to students, so the student pages must not mention
/// them.
const INSTRUCTOR_ONLY: [&str; 8] = [
    "grading/",
    ".ci/",
    ".github/",
    "cargo grade",
    "cargo kit",
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
    "instructors/",
];

/// Returns the names in a source file, including those that tarpc generates for its services.
fn names_in(text: &str) -> Vec<String> {
    let mut names: Vec<String> = page::identifiers(text).map(str::to_owned).collect();
    for item in text.split("#[tarpc::service]").skip(1) {
        if let Some(service) = page::identifiers(item).skip_while(|word| *word != "trait").nth(1) {
            names.extend(["Request", "Response", "Stub"].map(|kind| format!("{service}{kind}")));
        }
    }
    names
}

/// Fails if there are any problems, and lists all of them.
fn assert_no_problems(problems: &[String]) {
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}

/// The nightly checks run every step; this test is a quick check that none is overlooked or out of
/// date.
#[test]
fn command_blocks_are_run_or_marked_and_diffs_apply() {
    let mut files = files();
    if let Err(error) = book::check_steps(&files) {
        panic!("{error:#}\nIf you changed lines that the page quotes, update them there.");
    }
    files.retain(|path, _| path.ends_with(".md"));
    for block in [
        "```\nkv status\n```",
        "```bash\nls\n```",
        "```text\ncargo test\n```",
        "<!-- not run: -->\n```\nls\n```",
    ] {
        files.insert("README.md".to_owned(), block.into());
        let error = format!("{:#}", book::check_steps(&files).expect_err(block));
        assert!(error.starts_with("README.md: line ") && error.contains("as `sh`"), "{error}");
    }
}

#[test]
fn private_content_is_found_under_any_name() {
    let folder_with = |path: &str, text: &str| {
        let folder = tempfile::tempdir().expect("a directory");
        labs::files::write(&Files::from([(path.to_owned(), text.into())]), folder.path())
            .expect("it is writable");
        folder
    };
    let search = |published: &str| {
        let mut check = book::PrivacyCheck::default();
        check.add_checkout(
            folder_with("grades/seeds.json", "{\n  \"first\": 3141592653589793,\n").path(),
            &Files::new(),
        )?;
        check.add_starter("starter".to_owned(), folder_with("notes.md", published).path())?;
        check.finish()
    };
    search("\"first\": 0,\n").expect("nothing is private");
    let error = search("# Notes\r\n\"first\": 3141592653589793,\r\n")
        .expect_err("the seed is private")
        .to_string();
    assert!(error.ends_with("notes.md in starter contains a line of grades/seeds.json"), "{error}");
    book::PrivacyCheck::default().finish().expect_err("an empty search proves nothing");
}

/// Everything that a name in the books can refer to.
struct Names {
    tests: Vec<String>,
    parts: Vec<String>,
    /// The names of all packages.
    packages: BTreeSet<String>,
    words: HashSet<String>,
}

impl Names {
    fn from_files(files: &Files) -> Names {
        let is_source = |path: &str| {
            [".go", ".py", ".rs", ".sh", ".yaml", ".yml"].iter().any(|end| path.ends_with(end))
        };
        let sources = files
            .iter()
            .filter(|(path, _)| is_source(path) && !path.starts_with("grading/tests/book"));
        let texts = sources.map(|(_, bytes)| String::from_utf8_lossy(bytes).into_owned());
        // The names of a trace's fields are derived from those in the sources.
        let words = texts
            .chain([tracecheck::reference::json_schema().to_string()])
            .flat_map(|text| names_in(&text))
            .collect();
        let manifests = files.iter().filter(|(path, _)| path.ends_with("Cargo.toml"));
        let parse_package_name =
            |text: &str| Some(text.split_once("\nname = \"")?.1.split_once('"')?.0.to_owned());
        let packages = manifests
            .filter_map(|(_, bytes)| parse_package_name(&String::from_utf8_lossy(bytes)))
            .collect();
        let student_files =
            StudentFiles::load(root()).expect("the list of students' files is readable");
        Names {
            tests: tables::tests(files).into_iter().map(|test| test.name).collect(),
            parts: student_files.parts.into_iter().map(|part| part.lab).collect(),
            packages,
            words,
        }
    }

    /// Validates an inline code span. Returns the problem, if any.
    fn check_code_span(&self, code: &str) -> Option<String> {
        let looks_like_rule = code.len() <= 3
            && code.starts_with(|ch: char| ch.is_ascii_uppercase())
            && code[1..].bytes().all(|b| b.is_ascii_digit())
            && code.len() > 1;
        if code.starts_with("cargo ") {
            return commands::check_command(code, self);
        }
        if looks_like_rule {
            return tracecheck::rule(code).is_none().then(|| format!("unknown rule {code}"));
        }
        let has_number_after = |prefix: &str| {
            let rest = code.strip_prefix(prefix).unwrap_or_default();
            rest.starts_with(|ch: char| ch.is_ascii_digit())
        };
        if has_number_after("lab")
            || self.parts.iter().any(|part| has_number_after(&format!("{part}_")))
        {
            return (!self.is_lab(code)).then(|| format!("no test or part is named {code}"));
        }
        if code.contains('/') {
            // The tidy test checks that files exist.
            return None;
        }
        let is_known = |word: &str| self.words.contains(word);
        let unknown = page::identifiers(code).find(|word| word.len() > 2 && !is_known(word))?;
        Some(format!("`{unknown}` does not occur in the sources"))
    }

    /// Returns whether `word` is a test, a part, or a prefix of either.
    fn is_lab(&self, word: &str) -> bool {
        let has_prefix = |name: &String| name == word || name.starts_with(word);
        self.parts.iter().any(has_prefix) || self.tests.iter().any(|test| test.starts_with(word))
    }
}

/// Pages outside the books that also mention commands, tests and rules.
const OTHER_PAGES: [&str; 4] =
    ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "labs/COMMANDS.md"];

#[test]
fn books_refer_only_to_existing_names() {
    check_names(&files());
}

fn check_names(files: &Files) {
    let names = Names::from_files(files);
    let mut problems = Vec::new();
    let other_pages =
        OTHER_PAGES.map(|path| (path, std::str::from_utf8(&files[path]).expect("a page is UTF-8")));
    for (path, text) in book::pages(files).into_iter().chain(other_pages) {
        // The extension guide creates the things it refers to; `cargo kit book --follow` checks it.
        if path.ends_with("instructors/extend.md") {
            continue;
        }
        for (line, code) in Page::parse(text).code {
            let problem = names.check_code_span(code);
            problems.extend(problem.map(|message| format!("{path}:{line}: {message}")));
        }
    }
    assert!(names.tests.len() > 90, "the tests were not found in the sources");
    assert_no_problems(&problems);
}

#[test]
fn student_pages_omit_instructor_material() {
    let mut problems = Vec::new();
    for (path, text) in book::pages(&files()) {
        if path.starts_with("labs/book/instructors/") {
            continue;
        }
        for (line, text) in (1..).zip(text.lines()) {
            let mentioned = INSTRUCTOR_ONLY.iter().filter(|word| text.contains(**word));
            problems.extend(
                mentioned.map(|word| format!("{path}:{line}: students do not have `{word}`")),
            );
        }
    }
    assert_no_problems(&problems);
}

#[test]
fn generated_tables_are_up_to_date() {
    let files = files();
    let stale = book::stale_tables(&files).expect("every table can be generated");
    assert!(stale.is_empty(), "update them with `cargo kit book`: {}", stale.join(", "));
}

#[test]
fn links_resolve_and_the_summary_is_complete() {
    check_links(&files());
}

/// Returns the problem with each link on a page that leads to none of these files.
fn broken_links(files: &Files, path: &str, text: &str) -> Vec<String> {
    let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
    let mut problems = Vec::new();
    for (line, link) in Page::parse(text).links {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let target = if file.is_empty() { path.to_owned() } else { page::resolve(folder, file) };
        let Some(bytes) = files.get(&target) else {
            problems.push(format!("{path}:{line}: {target} does not exist"));
            continue;
        };
        if !anchor.is_empty() && !page::anchors(&String::from_utf8_lossy(bytes)).contains(anchor) {
            problems.push(format!("{path}:{line}: {target} has no heading for #{anchor}"));
        }
    }
    problems
}

fn check_links(files: &Files) {
    let pages = book::pages(files);
    let mut problems = Vec::new();
    for (path, text) in &pages {
        problems.extend(broken_links(files, path, text));
        let (folder, _) = path.rsplit_once('/').expect("pages are in a folder");
        let summary = pages.get(format!("{folder}/SUMMARY.md").as_str());
        let name = &path[folder.len() + 1..];
        if !summary
            .is_some_and(|summary| name == "SUMMARY.md" || summary.contains(&format!("({name})")))
        {
            problems.push(format!("{path} is missing from the SUMMARY.md in the same folder"));
        }
    }
    assert_no_problems(&problems);
}

/// Each chapter's steps cover the whole part: every function is implemented in some step, and every
/// test passes after some step.
#[test]
fn chapters_cover_every_function_and_test() {
    check_chapters(&files());
}

fn check_chapters(files: &Files) {
    let names = Names::from_files(files);
    let student_files =
        StudentFiles::load(root()).expect("the list of students' files is readable");
    let mut problems = Vec::new();
    for part in &student_files.parts {
        let path = format!("labs/book/src/{}.md", part.lab);
        let Some(text) = files.get(&path).map(|bytes| String::from_utf8_lossy(bytes)) else {
            problems.push(format!("{} has no chapter: {path}", part.lab));
            continue;
        };
        let steps =
            text.split("## In small steps").nth(1).and_then(|rest| rest.split("\n## ").next());
        let steps = steps.unwrap_or_default();
        for file in &part.files {
            let regions = mutator::regions::find(&String::from_utf8_lossy(&files[file]))
                .expect("the regions are marked correctly");
            let missing = regions.iter().filter(|region| region.lab == part.lab);
            let missing =
                missing.filter(|region| !steps.contains(&format!("`{}`", region.function)));
            problems.extend(
                missing.map(|region| format!("{path}: no step implements `{}`", region.function)),
            );
        }
        let claims = StepClaim::find_all(steps);
        let is_catch_all = |claim: &&StepClaim| claim.lists_exceptions && claim.tests.is_empty();
        if claims.iter().filter(is_catch_all).count() != 1 {
            problems
                .push(format!("{path}: one step must end with **Passes now:** everything else"));
        }
        let unknown = claims.iter().flat_map(|claim| &claim.tests);
        let unknown = unknown
            .filter(|test| !names.tests.iter().any(|name| name.starts_with(&format!("{test}_"))));
        problems.extend(unknown.map(|test| format!("{path}: {test} is not the number of a test")));
    }
    assert_no_problems(&problems);
}
