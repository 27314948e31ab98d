//! `cargo grade export similarity`: exports the class for a plagiarism checker.
//!
//! Submissions are numbered, so that code is compared anonymously. The table that maps numbers to
//! names stays in the grades folder. The stubs and the released solutions are the base code, which
//! the tools ignore. The rest of the reference solution and earlier years' work are compared like
//! submissions, because students can find them.
//!
//! The layouts follow the tools' help and documentation: JPlag and compare50 read one folder per
//! student, Dolos one file. Moss is not offered because it does not support Rust.

use crate::delivery::cli::{SimilarityArguments, Tool};
use crate::disk::ensure_empty;
use crate::grades::gradebook::Gradebook;
use crate::grades::store::{Store, hash};
use crate::report::spreadsheet::escape_formula;
use crate::report::staleness;
use crate::report::summary;
use crate::runner::kit::Kit;
use anyhow::Context;
use labs::error::CliError;
use labs::files::{self, Files};
use starter::Handout;
use std::path::Path;
use std::process::ExitCode;

/// The file in the grades folder that maps numbers to names.
const NAMES_FILE: &str = "similarity.csv";

/// Code to compare.
#[derive(Clone, Debug)]
pub struct Entry {
    /// Its name in the export.
    pub label: String,
    /// Whose it is.
    pub owner: String,
    /// The lab files.
    pub files: Files,
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the folder is not empty or cannot be written.
pub fn main(arguments: &SimilarityArguments) -> Result<ExitCode, CliError> {
    let store = Store::open(&arguments.grades.grades)?;
    let folder = &arguments.out;
    ensure_empty(folder, "Choose a different folder with --out, or delete it")?;
    staleness::check(&store, None)?;
    summary::warn(&Gradebook::load(&store)?);

    let kit = Kit::discover()?;
    let base = base_code(&store, &kit)?;

    // Collect the code to compare: this class, earlier classes, and the reference solution.
    let mut entries = submissions(&store, "")?;
    let student_count = entries.len();
    for (number, path) in (1..).zip(&arguments.archive) {
        let scratch = tempfile::tempdir().context("cannot create a temporary folder")?;
        let archive = Store::open_archived(path, scratch.path())?;
        for mut entry in submissions(&archive, &format!("archive{number}-"))? {
            entry.owner = format!("{} in {}", entry.owner, path.display());
            entries.push(entry);
        }
    }
    let earlier_count = entries.len() - student_count;
    entries.push(Entry {
        label: "reference".to_owned(),
        owner: "the reference solution".to_owned(),
        files: kit.reference,
    });

    // Write the code to the export, and the names to the grades folder.
    let (tree, names) = build_export(arguments.tool, &base, &entries);
    std::fs::create_dir_all(folder)
        .map_err(|error| CliError::usage(format!("cannot create {}: {error}", folder.display())))?;
    files::write(&tree, folder)?;
    store.write(&store.path.join(NAMES_FILE), names.as_bytes())?;
    say!(
        "{} contains {student_count} anonymized submissions, {earlier_count} from earlier years \
         (--archive), and the reference solution. {} maps the numbers to names. Do not share \
         either.\n\n  {}",
        folder.display(),
        store.path.join(NAMES_FILE).display(),
        command(arguments.tool, folder)
    );
    if arguments.tool == Tool::Jplag {
        say!(
            "\nJPlag only supports Rust 1.60, without `let … else`. It prints errors for files \
             that use it and compares only parts of them. Dolos and compare50 compare complete \
             files."
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the lab files that every student was given: the stubs and the released solutions.
fn base_code(store: &Store, kit: &Kit) -> Result<Files, CliError> {
    let released = store.released_parts(&kit.student_files)?.join(",");
    let solved = if released.is_empty() { None } else { Some(released.as_str()) };
    let mut base = starter::generate(&kit.root, &Handout { solved, ..Handout::default() })?;
    base.retain(|path, _| kit.reference.contains_key(path));
    Ok(base)
}

/// Returns the submissions of a class, labelled with this prefix and a number.
fn submissions(store: &Store, prefix: &str) -> Result<Vec<Entry>, CliError> {
    let rows = Gradebook::load(store)?.rows;
    let mut submissions = Vec::new();
    for student in store.students()? {
        // Compare the files that earned the points, which may be those of an earlier attempt.
        let counted = rows.iter().map(|row| &row.student).find(|graded| graded.id == student.id);
        let files = store.load_graded_files(counted.unwrap_or(&student))?;
        if !files.is_empty() {
            submissions.push((student.id, files));
        }
    }

    // Number them in the order of their hashes, which reveals nothing about the names.
    submissions.sort_by_cached_key(|(_, files)| hash(files));
    let mut entries = Vec::new();
    for (number, (owner, files)) in (1..).zip(submissions) {
        entries.push(Entry { label: format!("{prefix}{number:03}"), owner, files });
    }
    Ok(entries)
}

/// Returns the files for the tool, and the table that maps numbers to names.
pub fn build_export(tool: Tool, base: &Files, entries: &[Entry]) -> (Files, String) {
    let mut tree = Files::new();
    let mut names = "number,student\n".to_owned();
    add_code(&mut tree, tool, "base", base);
    for Entry { label, owner, files } in entries {
        add_code(&mut tree, tool, &format!("submissions/{label}"), files);
        names.push_str(&format!(
            "{label},{}\n",
            escape_formula(owner).replace([',', '"', '\n'], " ")
        ));
    }
    (tree, names)
}

/// Adds one author's files to the export: as a folder, or joined into one file for Dolos.
fn add_code(tree: &mut Files, tool: Tool, name: &str, files: &Files) {
    match tool {
        Tool::Jplag | Tool::Compare50 => {
            for (path, bytes) in files {
                tree.insert(format!("{name}/{path}"), bytes.clone());
            }
        }
        Tool::Dolos => {
            let mut joined = Vec::new();
            for (path, bytes) in files {
                joined.extend(format!("// {path}\n").bytes());
                joined.extend(bytes);
                joined.push(b'\n');
            }
            tree.insert(format!("{name}.rs"), joined);
        }
    }
}

/// Returns the command to run next.
fn command(tool: Tool, folder: &Path) -> String {
    let folder = folder.to_string_lossy();
    let folder = scenario::shell_word(&folder);
    match tool {
        Tool::Jplag => {
            format!("java -jar jplag.jar -l rust -bc {folder}/base {folder}/submissions")
        }
        Tool::Dolos => format!("dolos run -l rust -i {folder}/base.rs {folder}/submissions/*.rs"),
        Tool::Compare50 => {
            format!("compare50 {folder}/submissions/* -d {folder}/base/* -o {folder}/report")
        }
    }
}
