//! `cargo grade export similarity`: exports the class for a plagiarism checker.
//!
//! Submissions are numbered, so that code is compared anonymously. The table that maps numbers to names stays in the
//! grades folder. The starter's files are exported as well, so that the tools can ignore the starter code.
//!
//! The layouts follow the tools' help and documentation: JPlag and compare50 read one folder per student, Dolos one
//! file. Moss is not offered because it does not support Rust.

use crate::delivery::cli::{SimilarityArguments, Tool};
use crate::disk::ensure_empty;
use crate::grades::gradebook::Gradebook;
use crate::grades::spreadsheet::escape_formula;
use crate::grades::store::{Store, hash};
use crate::runner::kit::Kit;
use labs::error::CliError;
use labs::files::{self, Files};
use std::path::Path;
use std::process::ExitCode;

/// The file in the grades folder that maps numbers to names.
const NAMES_FILE: &str = "similarity.csv";

/// Runs the command.
///
/// # Errors
/// Returns an error if the folder is not empty or cannot be written.
pub fn main(arguments: &SimilarityArguments) -> Result<ExitCode, CliError> {
    let store = Store::open(&arguments.grades.grades)?;
    let folder = &arguments.out;
    ensure_empty(folder, "Choose a different folder with --out, or delete it")?;
    let base = Kit::discover()?.stubs();
    let mut students = Vec::new();
    let rows = Gradebook::load(&store)?.rows;
    for student in store.students()? {
        // Compare the files that earned the points, which may be those of an earlier attempt.
        let student = rows
            .iter()
            .map(|row| &row.student)
            .find(|graded| graded.id == student.id)
            .cloned()
            .unwrap_or(student);
        let files = store.load_graded_files(&student)?;
        if !files.is_empty() {
            students.push((hash(&files), student.id, files));
        }
    }
    // Sort so that the numbering reveals nothing about the names.
    students.sort();
    let (tree, names) = build_export(arguments.tool, &base, &students);
    std::fs::create_dir_all(folder)
        .map_err(|error| CliError::usage(format!("cannot create {}: {error}", folder.display())))?;
    files::write(&tree, folder)?;
    store.write(&store.path.join(NAMES_FILE), names.as_bytes())?;
    say!(
        "{} contains {} anonymized submissions. {} maps the numbers to names; do not share it.\n\n  {}",
        folder.display(),
        students.len(),
        store.path.join(NAMES_FILE).display(),
        command(arguments.tool, folder)
    );
    if arguments.tool == Tool::Jplag {
        say!(
            "\nJPlag only supports Rust 1.60, without `let … else`. It prints errors for files that use it \
             and compares only parts of them. Dolos and compare50 compare complete files."
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the files for the tool, and the table that maps numbers to names.
pub fn build_export(tool: Tool, base: &Files, students: &[(String, String, Files)]) -> (Files, String) {
    let mut tree = Files::new();
    let mut names = "number,student\n".to_owned();
    let mut add = |name: &str, files: &Files| match tool {
        Tool::Jplag | Tool::Compare50 => {
            tree.extend(files.iter().map(|(path, bytes)| (format!("{name}/{path}"), bytes.clone())));
        }
        Tool::Dolos => {
            let contents = files
                .iter()
                .flat_map(|(path, bytes)| [format!("// {path}\n").as_bytes(), bytes, b"\n"].concat());
            tree.insert(format!("{name}.rs"), contents.collect());
        }
    };
    add("base", base);
    for (number, (_, id, files)) in students.iter().enumerate() {
        let number = format!("{:03}", number + 1);
        add(&format!("submissions/{number}"), files);
        names.push_str(&format!("{number},{}\n", escape_formula(id)));
    }
    (tree, names)
}

/// Returns the command to run next.
fn command(tool: Tool, folder: &Path) -> String {
    let folder = folder.to_string_lossy();
    let folder = scenario::shell_word(&folder);
    match tool {
        Tool::Jplag => format!("java -jar jplag.jar -l rust -bc {folder}/base {folder}/submissions"),
        Tool::Dolos => format!("dolos run -l rust -i {folder}/base.rs {folder}/submissions/*.rs"),
        Tool::Compare50 => format!("compare50 {folder}/submissions/* -d {folder}/base/* -o {folder}/report"),
    }
}
