//! Creates the students' version of this workspace, with stubs instead of the solution.
//!
//! Selects and changes its files ([`generate`]), writes the repository ([`publish`]), and verifies
//! it ([`check`]). This crate stays in the course's own tree: `cargo labs` starts it as a separate
//! program, so students neither get nor build it.
//!
//! Invariant: files that the modules here do not mention are copied byte for byte, except that
//! Rust, Python and Markdown files become UTF-8 with Unix line endings and no byte order mark.

pub mod added;
pub mod check;
pub mod cli;
pub mod course;
mod editor;
mod handouts;
mod manifests;
pub mod open;
pub mod paper;
pub mod passages;
pub mod prebuilt;
pub mod publish;
pub mod python;
mod search;
mod selection;
mod unreleased;
mod vendor;
mod wheel;

use anyhow::{anyhow, bail};
use course::Course;
use labs::files::Files;
use labs::student_files::{self, Part, StudentFiles};
use mutator::regions::{self, Region};
use raftlab_cargo::Layout;
use scenario::RaftMode;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

pub use labs::options::starter::Style;

/// Inserted above the stubs of a student's file.
pub const ALLOW_IN_FILE: &str =
    "// Stubs leave much of this file unused. Delete these two lines once you have implemented all of them.
#![allow(dead_code, unused_imports, unused_mut, unused_variables, clippy::ptr_arg)]
";
/// Inserted at the root of a crate with stubs.
pub const ALLOW_IN_CRATE: &str = "// Stubs leave much of this crate unused.
#![allow(dead_code, unused_imports)]
";
/// Inserted at the root of every crate that contains student code. The kit's own crates may call
/// the functions that this lint reports.
pub const WARN_IN_CRATE: &str = "// Warns about functions that make runs unrepeatable or survive a simulated crash. clippy.toml gives the reasons.
#![warn(clippy::disallowed_methods)]
";

/// What an instructor gives to students.
#[derive(Clone, Copy, Debug)]
pub struct Handout<'a> {
    /// The course; `None` for the whole kit with its default points.
    pub course: Option<&'a Course>,
    /// The Raft to teach if there is no course. A course has its own setting.
    pub raft: RaftMode,
    /// The last part to include; `None` for all parts.
    pub through: Option<&'a str>,
    /// The last part whose solution is included, along with the earlier ones of its sequence; `None`
    /// for no solutions. Commas separate the parts of different sequences.
    pub solved: Option<&'a str>,
    /// How much of Raft's core is included.
    pub style: Style,
    /// The layout that the pages describe. [`prebuilt::split`] completes a prebuilt starter.
    pub layout: Layout,
    /// How much AGENTS.md permits coding assistants to do.
    pub assistants: added::Assistants,
    /// Whether the solution's fields and blocks stay, because the new bodies use them.
    pub keeps_fields: bool,
    /// Returns the new body of a region, given the region and its solution. Bodies include their
    /// braces.
    pub new_body: fn(&Region, &str) -> String,
}

impl Default for Handout<'_> {
    /// Includes every part, and no solution.
    fn default() -> Self {
        Handout {
            course: None,
            raft: RaftMode::default(),
            through: None,
            solved: None,
            style: Style::default(),
            layout: Layout::Source,
            assistants: added::Assistants::default(),
            keeps_fields: false,
            new_body: |region, _| regions::stub(region),
        }
    }
}

/// The names of a starter's parts, in order.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// The parts whose tests it has.
    pub included: Vec<String>,
    /// Those of them that come with their solution.
    pub solved: Vec<String>,
}

impl Handout<'_> {
    /// Returns the Raft that the starter teaches.
    pub fn mode(&self) -> RaftMode {
        self.course.map_or(self.raft, |course| course.raft)
    }

    /// Returns the parts of the starter.
    ///
    /// # Errors
    /// Returns an error if a part does not exist, or cannot be included with its solution.
    pub fn parts(&self, list: &StudentFiles) -> anyhow::Result<Contents> {
        let solved_names = self.solved.iter().flat_map(|names| names.split(',')).map(str::trim);
        for part in solved_names.clone().chain(self.through) {
            paper::check_part(self.mode(), part)
                .map_err(|error| anyhow!("{error}. Choose another part"))?;
        }

        let mut list = list.clone();
        if let Some(course) = self.course {
            list.parts.retain(|part| course.parts.contains(&part.lab));
        }
        let mut solved = Vec::new();
        for lab in solved_names {
            solved.extend(list.up_to(lab)?);
        }

        let mut included = match self.through {
            Some(last) => self.parts_through(last, &list, &solved)?,
            None => Vec::from_iter(&list.parts),
        };
        match self.style {
            Style::Guided => {}
            Style::Open => reject_solved_core(&solved)?,
            Style::Python => self.limit_to_python(&mut included, &list, &solved)?,
        }

        let mut contents = Contents::default();
        for part in included {
            contents.included.push(part.lab.clone());
            if solved.contains(&part) {
                contents.solved.push(part.lab.clone());
            }
        }
        Ok(contents)
    }

    /// Returns the parts up to `last`, which must include the `solved` ones.
    fn parts_through<'a>(
        &self,
        last: &str,
        list: &'a StudentFiles,
        solved: &[&Part],
    ) -> anyhow::Result<Vec<&'a Part>> {
        let mut included = Vec::from_iter(&list.parts[..=list.position(last)?]);

        // Leave out the unsolved labs of other sequences. Only a course can say that a standalone
        // lab comes before the others.
        if self.course.is_none() {
            let sequence = list.up_to(last)?;
            included.retain(|part| sequence.contains(part) || solved.contains(part));
        }

        if let Some(part) = solved.iter().rfind(|part| !included.contains(part)) {
            bail!(
                "cannot include the solution to {}, because only the parts up to {last} are \
                 included",
                part.lab
            );
        }
        Ok(included)
    }

    /// Removes the parts that need a Raft in Rust, unless the solution to lab 2 provides one.
    fn limit_to_python(
        &self,
        included: &mut Vec<&Part>,
        list: &StudentFiles,
        solved: &[&Part],
    ) -> anyhow::Result<()> {
        if solved.iter().any(|part| part.lab == python::LAST_PART) {
            return Ok(());
        }
        // A course without the last Python part has no part that builds on it.
        let Ok(last_in_python) = list.position(python::LAST_PART) else { return Ok(()) };
        let needs_rust = |part: &Part| {
            part.project().is_none()
                && list.position(&part.lab).is_ok_and(|position| position > last_in_python)
        };

        if let Some(part) = self.through.and_then(|lab| list.part(lab))
            && needs_rust(part)
        {
            bail!(
                "cannot include {} in the Python style: it needs a Raft in Rust. Add `--solved {}` \
                 once lab 2 is over",
                part.lab,
                python::LAST_PART
            );
        }
        included.retain(|part| !needs_rust(part));
        Ok(())
    }
}

/// Rejects solutions to parts of Raft's core, which the open style does not have.
fn reject_solved_core(solved: &[&Part]) -> anyhow::Result<()> {
    for part in solved {
        if part.files.iter().any(|file| file.starts_with(student_files::CORE_DIR)) {
            bail!(
                "cannot include a solution to {} in the open style, where students design the Raft \
                 core themselves; create a guided starter for students who need one",
                part.lab
            );
        }
    }
    Ok(())
}

/// Creates the starter for the workspace at `root`.
///
/// # Errors
/// Returns an error if a part does not exist, or if markers or lists are invalid.
pub fn generate(root: &Path, handout: &Handout<'_>) -> anyhow::Result<Files> {
    let list = StudentFiles::load(root)?;
    generate_from(read_kit(root)?, list, handout)
}

/// Like [`generate`], for [the kit's files](paper::kit_files) in the default mode.
///
/// # Errors
/// See [`generate`].
pub fn generate_from(
    mut kit: Files,
    mut list: StudentFiles,
    handout: &Handout<'_>,
) -> anyhow::Result<Files> {
    let contents = handout.parts(&list)?;
    paper::convert(&mut kit, handout.mode())?;
    let has_store = handout.course.is_none_or(|course| course.has_store);

    // Select the files, and replace the solution with stubs in the requested style.
    let mut files = selection::select(&kit, has_store);
    reject_unreadable_pages(&files)?;
    insert_stubs(&mut files, &kit, &list, &contents.solved, handout)?;
    let python_solution = files.remove(student_files::PYTHON_CORE).unwrap_or_default();
    match handout.style {
        Style::Guided => {}
        Style::Open => list = open::convert(&mut files)?,
        Style::Python => {
            let solution = String::from_utf8_lossy(&python_solution);
            let stubs = python::with_stubs(&solution, &contents.solved)?;
            files.insert(student_files::PYTHON_CORE.to_owned(), stubs.into_bytes());
            list = python::configure(&mut files)?;
            python::convert_handouts(&mut files, &list)?;
        }
    }

    // The editor's settings must not depend on which parts are included.
    if handout.layout == Layout::Source {
        editor::add(&mut files, &list, handout.course);
    }

    // Remove the tests of the parts that students do not get yet, and what only those need.
    let (included, withheld): (Vec<Part>, Vec<Part>) =
        list.parts.iter().cloned().partition(|part| contents.included.contains(&part.lab));
    unreleased::withhold_tests(&mut files, &withheld, &included)?;
    if !has_store {
        unreleased::withhold_process_tests(&mut files);
    }
    manifests::trim(&mut files, &kit)?;

    // Add the starter's own files, and adapt the pages to it.
    added::add(
        &mut files,
        &included,
        &contents.solved,
        handout.course.map_or(&[], |course| &course.parts),
        handout.assistants,
        handout.layout,
    );
    handouts::adapt(&mut files, &list, &withheld, handout)?;
    selection::remove_dead_links(&mut files, &kit);
    if handout.layout == Layout::Source {
        search::add(&mut files, &list, handout.course)?;
    }
    if let Some(bytes) = files.get_mut(student_files::PATH) {
        *bytes = student_files::hide_settings(&String::from_utf8_lossy(bytes)).into_bytes();
    }
    Ok(files)
}

/// Reads the kit's files. Sources and pages lose what an editor on Windows may have added, because
/// they are edited line by line.
pub(crate) fn read_kit(root: &Path) -> anyhow::Result<Files> {
    let is_plain = |text: &str| !text.starts_with('\u{feff}') && !text.contains('\r');
    let mut kit = labs::kit_files::read(root)?;
    for (path, bytes) in &mut kit {
        if [".rs", ".py", ".md"].iter().any(|extension| path.ends_with(extension))
            && !str::from_utf8(bytes).is_ok_and(is_plain)
            && let Ok(text) = tracecheck::text::decode(bytes)
        {
            *bytes = text.replace("\r\n", "\n").into_bytes();
        }
    }
    Ok(kit)
}

/// Rejects a page in an unknown encoding, because editing it would destroy some of its characters.
fn reject_unreadable_pages(files: &Files) -> anyhow::Result<()> {
    for (path, bytes) in files.iter().filter(|(path, _)| path.ends_with(".md")) {
        tracecheck::text::decode(bytes).map_err(|error| anyhow!("{path}, {error}"))?;
    }
    Ok(())
}

/// Replaces the solution with stubs, except in the `solved` parts.
fn insert_stubs(
    files: &mut Files,
    kit: &Files,
    list: &StudentFiles,
    solved: &[String],
    handout: &Handout<'_>,
) -> anyhow::Result<()> {
    let regions_by_path =
        regions_by_file(kit, list).map_err(|problems| anyhow!(problems.join("\n       ")))?;
    // The root file of each crate that contains student code, and whether the crate has stubs.
    let mut crates: BTreeMap<String, bool> = BTreeMap::new();
    for (path, regions) in &regions_by_path {
        let text = String::from_utf8_lossy(&kit[path]);
        let unsolved_regions: Vec<&Region> =
            regions.iter().filter(|region| !solved.contains(&region.lab)).collect();
        let has_stubs = !unsolved_regions.is_empty();
        if has_stubs {
            let mut text = regions::replace_bodies(&text, unsolved_regions, handout.new_body);
            for part in &list.parts {
                if !handout.keeps_fields && !solved.contains(&part.lab) {
                    text = without_solution(&without_fields(&text, &part.lab), &part.lab);
                }
            }
            files.insert(path.clone(), insert_below_docs(&text, ALLOW_IN_FILE).into_bytes());
        }
        if let Some((package, _)) = path.split_once("/src/") {
            *crates.entry(format!("{package}/src/lib.rs")).or_default() |= has_stubs;
        }
    }

    // Set the lints of those crates.
    for (root, has_stubs) in crates {
        if let Some(bytes) = files.get_mut(&root) {
            let text = String::from_utf8_lossy(bytes);
            // A root with stubs already allows these lints, and clippy rejects duplicates.
            let needs_allow = has_stubs && !text.contains(ALLOW_IN_FILE);
            let allow = if needs_allow { ALLOW_IN_CRATE } else { "" };
            *bytes = insert_below_docs(&text, &format!("{allow}{WARN_IN_CRATE}")).into_bytes();
        }
    }
    Ok(())
}

/// Returns a message for every invalid marker in the workspace at `root`.
///
/// # Errors
/// Returns an error if the workspace or the list of students' files cannot be read.
pub fn invalid_markers(root: &Path) -> anyhow::Result<Vec<String>> {
    let kit = read_kit(root)?;
    let list = StudentFiles::load(root)?;
    Ok(regions_by_file(&kit, &list).err().unwrap_or_default())
}

/// Returns the regions of every source file that has any.
///
/// # Errors
/// On error, returns a message for every problem with the markers and the list of students' files.
pub fn regions_by_file(
    kit: &Files,
    list: &StudentFiles,
) -> Result<BTreeMap<String, Vec<Region>>, Vec<String>> {
    let mut regions_by_path = BTreeMap::new();
    let mut problems = Vec::new();
    for (path, bytes) in kit {
        if !path.contains("/src/") || !path.ends_with(".rs") {
            continue;
        }
        let text = String::from_utf8_lossy(bytes);
        match regions::find(&text) {
            Ok(regions) => {
                problems.extend(invalid_blocks(path, &text, &regions, list));
                problems.extend(unlisted_regions(path, &regions, list));
                if !regions.is_empty() {
                    regions_by_path.insert(path.clone(), regions);
                }
            }
            Err(error) => problems.push(format!("{path}:{}: {}", error.line, error.message)),
        }
    }

    // Conversely, every listed file needs a region. An earlier problem may explain why it has none.
    let list_path = student_files::PATH;
    for Part { lab, files, .. } in list.all() {
        for file in files {
            let has_region = regions_by_path
                .get(file)
                .is_some_and(|regions| regions.iter().any(|region| region.lab == *lab));
            let is_reported =
                problems.iter().any(|message| message.starts_with(&format!("{file}:")));
            if !kit.contains_key(file) {
                problems
                    .push(format!("{list_path}: {file} is listed for {lab}, but does not exist"));
            } else if !has_region && !is_reported {
                problems.push(format!(
                    "{file}: {list_path} lists this file for {lab}, but it has no {lab} region"
                ));
            }
        }
    }
    if problems.is_empty() { Ok(regions_by_path) } else { Err(problems) }
}

/// Returns a message for each region whose part does not list this file.
fn unlisted_regions(path: &str, regions: &[Region], list: &StudentFiles) -> Vec<String> {
    let mut problems = Vec::new();
    for Region { lab, line, .. } in regions {
        if !list.owns(lab, path) {
            problems.push(format!(
                "{path}:{line}: this file has a {lab} region, but {} does not list it for {lab}; \
                 list it, or move the function",
                student_files::PATH
            ));
        }
    }
    problems
}

/// Removes a part's blocks of solution code. [`regions_by_file`] has checked their markers.
pub(crate) fn without_solution(text: &str, lab: &str) -> String {
    let (remaining, _) = regions::split_solutions(text, lab).expect("every block has an end");
    remaining
}

/// Returns a message for each block of solution code that a starter would not withhold.
fn invalid_blocks(path: &str, text: &str, regions: &[Region], list: &StudentFiles) -> Vec<String> {
    let mut problems = Vec::new();
    for (line, lab) in regions::solution_markers(text) {
        if !regions.iter().any(|region| region.lab == lab) {
            problems.push(format!(
                "{path}:{line}: this block needs a {lab} region in the same file; check the name \
                 of the part, or move the block"
            ));
        } else if let Err(error) = regions::split_solutions(text, lab) {
            problems.push(format!("{path}:{}: {}", error.line, error.message));
            break;
        }
    }
    if problems.is_empty() && !regions.is_empty() {
        problems.extend(unused_marker(path, text, regions, list));
    }
    problems
}

/// Returns a message if a marker remains once all of a file's fields and blocks are withheld.
fn unused_marker(
    path: &str,
    text: &str,
    regions: &[Region],
    list: &StudentFiles,
) -> Option<String> {
    let mut rest = text.to_owned();
    for lab in BTreeSet::from_iter(regions.iter().map(|region| &region.lab)) {
        rest = regions::split_solutions(&without_fields(&rest, lab), lab).ok()?.0;
    }
    // The markers of regions stay, and have been checked.
    let mut lines = rest.lines().map(str::trim).filter(|line| !line.starts_with("// region "));
    let marker = lines.find(|line| resembles_marker(line, list))?;
    Some(format!(
        "{path}: the marker `{marker}` withholds nothing. Write `// region PART: TASK` above a \
         function, `// solution PART: TASK` at the start of a block, or `// fields PART: TASK` \
         above a top-level struct with named fields"
    ))
}

/// Whether a line is a marker, even a misspelled one such as `//Region lab2a: vote`.
fn resembles_marker(line: &str, list: &StudentFiles) -> bool {
    let Some(comment) = line.strip_prefix("//") else { return false };
    if let ["fields" | "solution", lab, ..] = Vec::from_iter(comment.split_whitespace())[..]
        && lab.contains(':')
    {
        return true;
    }

    // Any other spelling could be an ordinary comment, unless it names a part.
    let comment = comment.to_lowercase();
    let words = comment.split([' ', '\t', ':', '/', '!']).filter(|word| !word.is_empty());
    match Vec::from_iter(words)[..] {
        ["end", "of", "solution"] => true,
        ["region" | "fields" | "solution", lab, ..] => list.all().any(|part| part.lab == lab),
        _ => false,
    }
}

/// Empties each top-level struct below a marker such as `// fields lab1: what to add`. Its fields
/// are part of the solution, so the marker's text takes their place.
fn without_fields(text: &str, lab: &str) -> String {
    empty_marked_structs(text, lab).unwrap_or_else(|| text.to_owned())
}

/// Does the work of [`without_fields`]. Returns `None` if the text has no marked struct.
fn empty_marked_structs(text: &str, lab: &str) -> Option<String> {
    let (before, rest) = text.split_once(&format!("\n// fields {lab}: "))?;
    let (task, rest) = rest.split_once('\n')?;
    let (head, rest) = rest.split_once("{\n")?;
    if head.lines().any(|line| !line.starts_with("//") && line.ends_with([';', '}'])) {
        // The marked item has ended, so this brace opens another one.
        return None;
    }
    let (_fields, rest) = rest.split_once("\n}")?;
    let after = without_fields(rest, lab);
    Some(format!("{before}\n{head}{{\n    // {lab}: {task}\n}}{after}"))
}

/// Inserts lines below the documentation at the top of a source file, formatted as rustfmt would
/// format them.
fn insert_below_docs(text: &str, lines: &str) -> String {
    let docs_len: usize =
        text.split_inclusive('\n').take_while(|line| line.starts_with("//!")).map(str::len).sum();
    let (docs, rest) = text.split_at(docs_len);
    // Attributes are not separated by blank lines, even if they have comments.
    let next_code = rest.lines().find(|line| !line.is_empty() && !line.starts_with("//"));
    if next_code.is_some_and(|line| line.starts_with("#![")) {
        return format!("{docs}{lines}{}", rest.trim_start_matches('\n'));
    }
    // Deleting the lines leaves one blank line below the documentation, or none if there is no
    // documentation.
    let blank = if docs.is_empty() || rest.starts_with('\n') { "" } else { "\n" };
    format!("{docs}{lines}{blank}{rest}")
}
