//! The prebuilt starter: lab 2 in Python, with a wheel in place of the kit's sources.
//!
//! Both are made from the same generated starter, so the wheel contains nothing that students may
//! not read. The course's own test program contains the solution.
//!
//! - Choice: [`translate`] changes the commands and paths in the pages and in the wheel's sources.
//! - Reason: one function covers messages, help texts, web pages, hints and the book.
//! - Rejected: choosing a command's name at run time, which every new message could forget.

use crate::course::{self, Course};
use crate::open::{edit_file, text, write_list};
use crate::{added, selection, wheel};
use anyhow::bail;
use labs::files::Files;
use labs::student_files::{self, Part, StudentFiles};
use labs::{requirements, syllabus};
use raftlab_cargo::Layout;
use std::path::Path;

/// The prefixes of the paths that a prebuilt starter shares with the others.
const KEPT_PATHS: [&str; 10] = [
    ".gitattributes",
    "AGENTS.md",
    "LICENSE-",
    "README.md",
    "labs/book/",
    student_files::PYTHON_DIR,
    student_files::SOLVED_PARTS_PATH,
    syllabus::PATH,
    "raft/tests/labs/secret/",
    added::WORKFLOW,
];
/// The paths that depend on the layout.
const MOVED_PATHS: [fn(Layout) -> &'static str; 4] =
    [Layout::hints_dir, Layout::demos_dir, Layout::scripts_dir, Layout::script_reference];
const IGNORED_BY_GIT: &str = "/target\n.venv/\nvenv/\n__pycache__/\n*.swp\n";
/// How students install the wheel, and the README's heading that it goes below.
const INSTALLATION: &str = include_str!("added/prebuilt.md");
const INSTALLATION_HEADING: &str = "\n## Quick start\n\n";

/// A prebuilt starter whose wheel has yet to be built.
#[derive(Debug)]
pub struct Prebuilt {
    /// What students get, in addition to the wheel.
    pub files: Files,
    /// The workspace that the wheel is built from.
    pub wheel_sources: Files,
}

/// Returns the course for a prebuilt starter: the instructor's, or else lab 2 with default rules.
///
/// # Errors
/// Returns an error if the course has a part that students write in Rust.
pub fn course(root: &Path, course: Option<Course>) -> anyhow::Result<Course> {
    const PARTS: &str = "parts = [\"lab2\"]";
    let mut course = match course {
        Some(course) => course,
        None => Course::from_text(root, PARTS)?,
    };
    let list = StudentFiles::load(root)?.for_python_style();
    if let Some(part) = course.parts.iter().find(|lab| !list.part(lab).is_some_and(Part::is_python))
    {
        bail!(
            "cannot create a prebuilt starter: your course has {part}, which needs Rust. Set \
             `{PARTS}` in {}, or leave out --prebuilt",
            course::PATH
        );
    }
    course.has_store = false;
    Ok(course)
}

/// Divides a generated Python starter into what students get and what is compiled for them.
///
/// # Errors
/// Returns an error if a list, a manifest or a source file is invalid.
pub fn split(mut sources: Files) -> anyhow::Result<Prebuilt> {
    for bytes in sources.values_mut() {
        if let Ok(text) = str::from_utf8(bytes) {
            *bytes = translate(text).into_bytes();
        }
    }

    let mut files = Files::new();
    for (path, bytes) in &sources {
        let new_path = translate(path);
        // The demos' recordings are compiled in.
        if KEPT_PATHS.iter().any(|kept| new_path.starts_with(kept)) && !path.ends_with(".jsonl") {
            files.insert(new_path, bytes.clone());
        }
    }
    // This script needs mdBook, which is installed with Cargo.
    files.remove("labs/book/site");
    let reference = script_reference(&text(&sources, Layout::Source.script_reference())?);
    files.insert(Layout::Prebuilt.script_reference().to_owned(), reference.into_bytes());
    files.insert(".gitignore".to_owned(), IGNORED_BY_GIT.into());
    edit_file(&mut files, "README.md", |readme| {
        let (before, after) = readme.split_once(INSTALLATION_HEADING)?;
        Some(format!("{before}{INSTALLATION_HEADING}{INSTALLATION}{after}"))
    })?;

    let mut list = StudentFiles::parse(&text(&sources, student_files::PATH)?)?;
    list.later.retain(Part::is_python);
    write_list(&mut files, &list)?;
    edit_file(&mut files, student_files::PATH, |list| Some(student_files::hide_settings(list)))?;
    selection::remove_dead_links(&mut files, &sources);

    let version = wheel::add_package(&mut sources)?;
    files.insert(Layout::REQUIREMENTS.to_owned(), requirements::to_text(&version).into_bytes());
    Ok(Prebuilt { files, wheel_sources: sources })
}

/// Turns the documentation of the scripts' module into a page.
fn script_reference(source: &str) -> String {
    let docs = source.lines().map_while(|line| line.strip_prefix("//!"));
    let mut page = "# The steps of a script\n\n".to_owned();
    for line in docs.skip_while(|line| !line.contains("```")) {
        page += line.strip_prefix(' ').unwrap_or(line);
        page.push('\n');
    }
    page
}

/// Returns a text with the commands and paths of a prebuilt starter.
pub fn translate(text: &str) -> String {
    let mut pieces = text.split("cargo");
    let mut out = pieces.next().unwrap_or_default().to_owned();
    for rest in pieces {
        out += &without_cargo(rest).unwrap_or_else(|| format!("cargo{rest}"));
    }
    for path_in in MOVED_PATHS {
        out = out.replace(path_in(Layout::Source), path_in(Layout::Prebuilt));
    }
    out.replace("labs doctor --build", "labs doctor")
}

/// Translates the text after the word `cargo`, if it is a command that the wheel replaces.
fn without_cargo(rest: &str) -> Option<String> {
    // A page or a string literal may continue on the next line.
    let command = rest.strip_prefix([' ', '\n'])?.trim_start_matches([' ', '\\', '\n']);
    if command.starts_with("labs") || command.starts_with("tracecheck") {
        return Some(command.to_owned());
    }
    let test = command.strip_prefix("test -p raft ")?;
    if test.starts_with("lab") {
        return Some(format!("labs run {test}"));
    }
    let script = test.strip_prefix("mine_")?;
    let (name, after) = script.split_at(script.find([' ', '\n', '`']).unwrap_or(script.len()));
    Some(format!("labs play raft/tests/labs/mine/{name}.script{after}"))
}
