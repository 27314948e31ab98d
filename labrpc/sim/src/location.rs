//! Finds the location in the student's own code where something happened.

use raftlab_cargo::workspace_root;
use std::backtrace::Backtrace;
use std::panic::Location;
use std::path::Path;
use std::sync::{LazyLock, OnceLock};

/// The directories of the kit and of its dependencies, relative to the workspace root. All other
/// source files below the root count as the user's own.
const KIT_DIRS: [&str; 8] = [
    "labrpc/",
    "labs/protocol/src/",
    "labs/protocol/sim/",
    "labs/scenario/src/",
    "tracecheck/",
    "labs/src/",
    "vendor/",
    ".cargo/",
];

/// Returns whether a file is student-written. The path is relative to the workspace root.
pub type IsStudentFile = fn(&str) -> bool;

static IS_STUDENT_FILE: OnceLock<IsStudentFile> = OnceLock::new();

/// Makes [`find_location`] prefer student-written files over files that came with the course.
pub fn prefer_student_files(is_student_file: IsStudentFile) {
    let _ = IS_STUDENT_FILE.set(is_student_file);
}

/// Returns the prefixes that paths in this workspace can have in a backtrace.
fn roots() -> &'static [String] {
    static ROOTS: LazyLock<Vec<String>> = LazyLock::new(|| {
        let mut roots = Vec::new();
        let root = workspace_root();
        if root.join("Cargo.lock").is_file() {
            roots.push(format!("{}/", root.display()).replace('\\', "/"));
        }
        // The grader's sandbox hides the workspace, but debug information still names the folder in
        // which the code was compiled. This path is only compared, and never opened.
        let compiled_in = env!("CARGO_MANIFEST_DIR").replace('\\', "/");
        if let Some(root) = compiled_in.strip_suffix("labrpc/sim") {
            roots.push(root.to_owned());
        }
        // With `trim-paths` in the profile.
        roots.push("./".to_owned());
        roots
    });
    &ROOTS
}

/// Formats a source location as file and line.
pub fn file_and_line(location: &Location<'_>) -> String {
    format!("{}:{}", without_root(location.file()), location.line())
}

/// Returns the path relative to the workspace root, if it is inside the workspace.
pub(crate) fn without_root(path: &str) -> &str {
    if let Some(relative_path) = roots().iter().find_map(|root| path.strip_prefix(root)) {
        return relative_path;
    }
    if !Path::new(path).is_absolute() {
        return path;
    }
    // Find an end of the path that exists in the workspace and has at least two directories. The
    // course may have been copied or renamed more than once, with a build in between.
    for (index, _) in path.match_indices('/') {
        let tail = &path[index + 1..];
        if tail.matches('/').count() >= 2 && workspace_root().join(tail).is_file() {
            return tail;
        }
    }
    path
}

/// Returns the innermost location in the user's own code as file and line, or `None` if the
/// backtrace contains only kit code.
pub fn find_location(backtrace: &Backtrace) -> Option<String> {
    let frames = user_frames(backtrace);
    let frame = frames.iter().find(|frame| frame.is_student_code()).or_else(|| frames.first())?;
    Some(format!("{}:{}", frame.file, frame.line))
}

/// Returns the student-written functions in the backtrace or, if there are none, the innermost
/// function in the user's own code, each with the address that it has reached. Removes duplicates,
/// because a stack overflow can repeat the same function a hundred thousand times.
pub fn find_functions(backtrace: &Backtrace) -> Vec<String> {
    let mut frames = user_frames(backtrace);
    if frames.iter().any(Frame::is_student_code) {
        frames.retain(Frame::is_student_code);
    } else {
        frames.truncate(1);
    }
    let mut names: Vec<String> = frames.into_iter().map(|frame| frame.function).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// Returns whether the file, as named by the compiler, is in the workspace and not part of the kit.
pub fn is_user_file(file: &str) -> bool {
    user_path(file).is_some()
}

/// Returns whether this `file:line` location is in a student-written file.
pub(crate) fn is_student_location(location: &str) -> bool {
    let file = location.rsplit_once(':').map_or(location, |(file, _)| file);
    IS_STUDENT_FILE.get().is_some_and(|is_student_file| is_student_file(file))
}

/// A stack frame in the user's own code.
struct Frame {
    function: String,
    file: String,
    line: String,
}

impl Frame {
    fn is_student_code(&self) -> bool {
        is_student_location(&self.file)
    }
}

/// Returns the stack frames in the user's own code, innermost first.
fn user_frames(backtrace: &Backtrace) -> Vec<Frame> {
    // The alternate format has full paths. The line after each function has its location.
    let text = format!("{backtrace:#}");
    let mut function = "";
    let mut frames = Vec::new();
    for line in text.lines().map(str::trim_start) {
        let Some(location) = line.strip_prefix("at ") else {
            function = line.split_once(": ").map_or(line, |(_, name)| name);
            continue;
        };
        if let Some(frame) = user_frame(function, location) {
            frames.push(frame);
        }
    }
    frames
}

/// Returns the frame for a location such as `/path/file.rs:7:9`, if that is in the user's own code.
fn user_frame(function: &str, location: &str) -> Option<Frame> {
    let (file_and_line, _column) = location.rsplit_once(':')?;
    let (file, line) = file_and_line.rsplit_once(':')?;
    let file = user_path(file)?;
    Some(Frame { function: function.to_owned(), file, line: line.to_owned() })
}

/// Returns a file's path relative to the workspace, if it is inside and not part of the kit.
fn user_path(path: &str) -> Option<String> {
    let path = path.replace('\\', "/");
    let file = without_root(&path);

    // A path that is still absolute, on Unix or with a drive letter, is outside the workspace.
    let is_external = file.starts_with('/') || file.chars().nth(1) == Some(':');
    let is_kit = KIT_DIRS.iter().any(|kit| file.starts_with(kit));
    if is_external || is_kit || !file.ends_with(".rs") {
        return None;
    }
    Some(file.to_owned())
}
