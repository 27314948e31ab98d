//! Finds the functions that students write, and distinguishes stubs from implemented functions.
//!
//! A *marker* is the comment `region PART: TASK` above such a function. This module works on lines
//! of text, so it can handle files that do not compile.

/// The maximum number of lines between a marker and its function, which may have attributes and
/// documentation.
const MAX_MARKER_DISTANCE: usize = 12;

/// The location of a function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// The path of the file, relative to the workspace root.
    pub file: String,
    /// The 1-based line number.
    pub line: usize,
    /// The task description in the function's marker.
    pub task: Option<String>,
}

/// Returns whether the file contains this function's stub: an uncommented call to the stub macro
/// with the function's name.
pub fn is_stub(text: &str, part: &str, function: &str) -> bool {
    let message = format!("\"{part}: {function}: ");
    text.lines().any(|line| line.contains(&message) && comment(line).is_none())
}

/// Returns the text of a line that is only a comment, in Rust or in Python.
fn comment(line: &str) -> Option<&str> {
    let line = line.trim();
    line.strip_prefix("//").or(line.strip_prefix('#'))
}

/// Returns the task, if this line is one of the part's markers.
fn marked_task<'a>(line: &'a str, part: &str) -> Option<&'a str> {
    comment(line)?.strip_prefix(" region ")?.strip_prefix(part)?.strip_prefix(':')
}

/// Returns the functions that have a marker for this part, in order.
pub fn marked_functions(text: &str, part: &str) -> Vec<String> {
    let lines: Vec<&str> = text.lines().collect();
    let markers = (0..lines.len()).filter(|index| marked_task(lines[*index], part).is_some());
    let function_after = |index: usize| {
        lines[index + 1..].iter().take(MAX_MARKER_DISTANCE).find_map(|line| declared_function(line))
    };
    markers.filter_map(function_after).map(str::to_owned).collect()
}

/// Finds a function of this part in a file: the one with a marker, or else the first with this
/// name.
pub fn locate(file: &str, text: &str, part: &str, function: &str) -> Option<Location> {
    let lines: Vec<&str> = text.lines().collect();
    let mut locations = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        if declared_function(line) == Some(function) {
            let task = task(&lines[..index], part);
            locations.push(Location { file: file.to_owned(), line: index + 1, task });
        }
    }
    locations.iter().find(|location| location.task.is_some()).or(locations.first()).cloned()
}

/// Returns the name of the function that this line declares.
fn declared_function(line: &str) -> Option<&str> {
    let (before, after) = line.split_once("fn ").or(line.split_once("def "))?;
    let length = after.find(|character: char| !character.is_alphanumeric() && character != '_')?;
    // The keyword must be a whole word, and not in a comment.
    let is_code = !before.contains("//")
        && !before.contains("# ")
        && (before.is_empty() || before.ends_with([' ', '\t']));
    let (name, rest) = after.split_at(length);
    let is_declaration = is_code && !name.is_empty() && rest.starts_with(['(', '<']);
    if is_declaration { Some(name) } else { None }
}

/// Returns the task description from this part's marker directly above a function.
fn task(lines_above: &[&str], part: &str) -> Option<String> {
    let is_other_function = |line: &str| line.trim() == "}" || declared_function(line).is_some();
    let nearby_lines = lines_above.iter().rev().take(MAX_MARKER_DISTANCE);
    let mut nearby_lines = nearby_lines.take_while(|line| !is_other_function(line));
    nearby_lines.find_map(|line| marked_task(line, part)).map(|task| task.trim().to_owned())
}
