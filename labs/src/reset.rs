//! `cargo labs reset`: restores the stubs of one part.
//!
//! The stubs come from the git history. No work is lost: every file is copied before any is
//! changed, and a copy never replaces another one. The copies are next to their files, because
//! `cargo clean` would delete them from the build directory.

use crate::cli::ResetArguments;
use crate::error::CliError;
use crate::files::{self, Files};
use crate::progress::{is_stub, locate, marked_functions};
use crate::source_text;
use crate::submit::starter_tree::{StarterTree, find_in_history};
use crate::targets::Workspace;
use anyhow::{Context, bail, ensure};
use proc_macro2::TokenStream;
use std::ops::Range;
use std::path::Path;
use std::process::ExitCode;

/// Runs the command.
pub fn main(arguments: &ResetArguments) -> Result<ExitCode, CliError> {
    let root = Workspace::current()?.root;
    let part = &arguments.part;
    let tree = StarterTree::read(&root).map_err(CliError::usage)?;
    let mut restored = restored_files(&tree, part).map_err(CliError::usage)?;
    restored.retain(|path, bytes| tree.graded.get(path) != Some(&*bytes));
    if restored.is_empty() {
        println!("Nothing was changed: the functions of {part} are still stubs.");
        return Ok(ExitCode::SUCCESS);
    }

    for (path, bytes) in files::read(&root, restored.keys().cloned())? {
        let copy = copy_path(&root, &path);
        files::write(&Files::from([(copy.clone(), bytes)]), &root)?;
        println!("Copied {path} to {copy}");
    }
    files::write(&restored, &root)?;
    println!("Restored the stubs of {part}. To undo this, rename each copy to its original name.");
    Ok(ExitCode::SUCCESS)
}

/// Returns the first unused path for a copy of this file.
fn copy_path(root: &Path, path: &str) -> String {
    let mut number = 1;
    while root.join(format!("{path}.{number}.bak")).exists() {
        number += 1;
    }
    format!("{path}.{number}.bak")
}

/// Returns the part's files with their stubs restored.
fn restored_files(tree: &StarterTree, part: &str) -> anyhow::Result<Files> {
    let mut restored = Files::new();
    for path in &tree.list.parts[tree.list.position(part)?].files {
        let Some(stubs) = version_with_stubs(tree, path, part)? else { continue };
        let is_shared =
            tree.list.parts.iter().any(|other| other.lab != part && other.files.contains(path));

        // In a file that other parts share, replace only this part's functions.
        let text = match tree.graded.get(path) {
            Some(current) if is_shared => {
                replace_functions(&String::from_utf8_lossy(current), &stubs, part)
                    .with_context(|| format!("cannot restore the stubs in {path}"))?
            }
            _ => stubs,
        };
        restored.insert(path.clone(), text.into_bytes());
    }
    ensure!(!restored.is_empty(), "cannot reset {part}: this starter has no stubs for it");
    Ok(restored)
}

/// Returns the file with the part's stubs, or `None` if it was handed out without any.
fn version_with_stubs(
    tree: &StarterTree,
    path: &str,
    part: &str,
) -> anyhow::Result<Option<String>> {
    let has_stubs = |bytes: &Vec<u8>| {
        let text = source_text::to_text(bytes);
        let functions = marked_functions(&text, part);
        !functions.is_empty() && functions.iter().all(|name| is_stub(&text, part, name))
    };
    let original = tree.original(path);
    let has_original = original.is_some();

    // Use the file as it was handed out if it has the stubs, and otherwise search the history. An
    // upgrade keeps the student's file, so git may only have the stubs of an older starter.
    let found = match original.filter(has_stubs) {
        None => find_in_history(&tree.root, path, has_stubs)?,
        original => original,
    };
    if found.is_none() && !has_original {
        bail!(
            "cannot restore the stubs in {path}: git does not have them. Copy the file from your \
             course's starter"
        );
    }
    Ok(found.map(|bytes| source_text::to_text(&bytes)))
}

/// Returns `current` with the part's functions replaced by those in `stubs`.
fn replace_functions(current: &str, stubs: &str, part: &str) -> anyhow::Result<String> {
    let stub_lines: Vec<&str> = stubs.lines().collect();
    let mut text = current.to_owned();
    for name in marked_functions(stubs, part) {
        let (Some(current_range), Some(stub_range)) =
            (lines_of(&text, part, &name), lines_of(stubs, part, &name))
        else {
            bail!(
                "cannot find where `{name}` starts and ends. Keep the `region` comment above \
                 it, format the file, and try again"
            );
        };

        // Give the stub the function's indentation. In Python, that decides which class it is in.
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        let indent = indent_of(&lines[current_range.start]).to_owned();
        let stub_indent = indent_of(stub_lines[stub_range.start]);
        let stub = stub_lines[stub_range].iter().map(|line| match line.strip_prefix(stub_indent) {
            Some(rest) => format!("{indent}{rest}"),
            None => (*line).to_owned(),
        });
        lines.splice(current_range, stub);
        text = lines.join("\n") + "\n";
    }
    Ok(text)
}

/// Returns the indexes of a marked function's lines. It relies mostly on indentation,
/// because code that a student gives up on often does not compile.
fn lines_of(text: &str, part: &str, function: &str) -> Option<Range<usize>> {
    // Require the marker, because an unmarked function with this name may be another one.
    let location = locate("", text, part, function)?;
    let has_marker = location.task.is_some();
    if !has_marker {
        return None;
    }

    let start = location.line - 1;
    let lines: Vec<&str> = text.lines().map(str::trim_end).skip(start).collect();
    let indent = indent_of(lines[0]);
    let length = if lines[0].trim_start().starts_with("def ") {
        python_length(&lines, indent)
    } else {
        rust_length(&lines, indent)?
    };
    Some(start..start + length)
}

fn indent_of(line: &str) -> &str {
    &line[..line.len() - line.trim_start().len()]
}

/// Returns the number of lines of the Rust function that starts `lines`.
fn rust_length(lines: &[&str], indent: &str) -> Option<usize> {
    // It ends on its first line or with a brace at its own indentation, before the next function.
    let closing = format!("{indent}}}");
    let mut lengths = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        if index > 0 && is_outside_body(line, indent) {
            break;
        }
        if line.starts_with(&closing) || (index == 0 && line.ends_with('}')) {
            lengths.push(index + 1);
        }
    }

    // In unformatted code, an inner block can end there too, so prefer an end that balances.
    let is_balanced = |length: &&usize| lines[..**length].join("\n").parse::<TokenStream>().is_ok();
    let ends_with_brace = |length: &&usize| lines[**length - 1].ends_with('}');
    lengths.iter().find(is_balanced).or(lengths.iter().find(ends_with_brace)).copied()
}

/// Returns whether a line cannot be in the body of a function with this indentation: it is indented
/// less, or is a comment or another function at the same level.
fn is_outside_body(line: &str, indent: &str) -> bool {
    let Some(rest) = line.strip_prefix(indent) else { return !line.is_empty() };
    rest.starts_with("//") || (rest.contains("fn ") && !rest.starts_with([' ', '\t']))
}

/// Returns the number of lines of the Python function that starts `lines`.
fn python_length(lines: &[&str], indent: &str) -> usize {
    let mut length = 1;
    for (index, line) in lines.iter().enumerate().skip(1) {
        // A long signature ends at the function's own indentation.
        if line.strip_prefix(indent).is_some_and(|rest| rest.starts_with([' ', '\t', ')'])) {
            length = index + 1;
        } else if !line.is_empty() && !line.trim_start().starts_with('#') {
            break;
        }
    }
    length
}
