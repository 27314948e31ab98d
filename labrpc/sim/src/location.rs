//! Finds the location in the student's own code where something happened.

use raftlab_types::sorted::SortedMap;
use std::backtrace::Backtrace;
use std::panic::Location;
use std::path::PathBuf;
use std::sync::{LazyLock, OnceLock};

/// The kit's own source directories, relative to the workspace root. All other source files below
/// the root count as the user's own.
const KIT_DIRS: [&str; 5] =
    ["labrpc/", "labs/protocol/", "labs/scenario/src/", "tracecheck/", "labs/src/"];

/// Returns whether a file is student-written. The path is relative to the workspace root.
pub type IsStudentFile = fn(&str) -> bool;

static IS_STUDENT_FILE: OnceLock<IsStudentFile> = OnceLock::new();

/// Makes [`find_location`] prefer student-written files over files that came with the course.
pub fn prefer_student_files(is_student_file: IsStudentFile) {
    let _ = IS_STUDENT_FILE.set(is_student_file);
}

/// Returns the root of the workspace under test, with a trailing slash.
///
/// This crate may have been built in another copy of the course, so its own build-time location is
/// only a fallback.
fn root() -> &'static str {
    const CRATE_DIR: &str = "labrpc/sim/";
    static ROOT: LazyLock<String> = LazyLock::new(|| {
        // Cargo and `cargo labs` set this to the package directory of the test binary.
        let manifest_dir = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
        let runtime_root = manifest_dir
            .iter()
            .flat_map(|manifest_dir| manifest_dir.ancestors())
            .find(|root| root.join(CRATE_DIR).is_dir());
        let build_root = concat!(env!("CARGO_MANIFEST_DIR"), "/");
        let build_root = build_root.strip_suffix(CRATE_DIR).unwrap_or(build_root);
        runtime_root.map_or_else(
            || build_root.to_owned(),
            |root| format!("{}/", root.display()).replace('\\', "/"),
        )
    });
    &ROOT
}

/// Formats a source location as file and line.
pub fn file_and_line(location: &Location<'_>) -> String {
    format!("{}:{}", without_root(location.file()), location.line())
}

/// Returns the path relative to the workspace root, if it is inside the workspace.
pub(crate) fn without_root(path: &str) -> &str {
    path.strip_prefix(root()).unwrap_or(path)
}

/// Returns the innermost location in the user's own code as file and line, or `None` if the
/// backtrace contains only kit code.
pub fn find_location(backtrace: &Backtrace) -> Option<String> {
    let frames = user_frames(backtrace);
    let frame = frames.iter().find(|frame| frame.is_student_code()).or_else(|| frames.first())?;
    Some(format!("{}:{}", frame.file, frame.line))
}

/// Returns the student-written functions in the backtrace or, if there are none, the innermost
/// function in the user's own code. Removes duplicates, because a stack overflow can repeat the
/// same function a hundred thousand times.
pub fn find_functions(backtrace: &Backtrace) -> Vec<String> {
    let mut frames = user_frames(backtrace);
    if frames.iter().any(Frame::is_student_code) {
        frames.retain(Frame::is_student_code);
    } else {
        frames.truncate(1);
    }
    let names: SortedMap<String, ()> =
        frames.into_iter().map(|frame| (frame.function, ())).collect();
    names.iter().map(|(name, ())| name.clone()).collect()
}

/// Returns whether the file, as named by the compiler, is in the workspace and not part of the kit.
pub fn is_user_file(file: &str) -> bool {
    user_location(&format!("{file}:1:1")).is_some()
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
    let parse_frame = |line| {
        let line = str::trim_start(line);
        let Some(location) = line.strip_prefix("at ") else {
            function = line.split_once(": ").map_or(line, |(_, name)| name);
            return None;
        };
        let (file, line) = user_location(location)?;
        Some(Frame { function: function.to_owned(), file, line })
    };
    text.lines().filter_map(parse_frame).collect()
}

/// Returns the file and line of a frame such as `/path/file.rs:7:9`, if the file is in the
/// workspace and not part of the kit.
fn user_location(frame: &str) -> Option<(String, String)> {
    let frame = frame.replace('\\', "/");
    // The build may have made paths relative to the workspace.
    let path = frame.strip_prefix(root()).unwrap_or(&frame);
    let is_external = path.starts_with('/') || path.chars().nth(1) == Some(':');
    let mut parts = path.rsplitn(3, ':');
    let _ = parts.next()?;
    let line = parts.next()?;
    let file = parts.next()?;
    let kit = KIT_DIRS.iter().any(|kit| file.starts_with(kit)) || !file.ends_with(".rs");
    (!is_external && !kit).then(|| (file.to_owned(), line.to_owned()))
}
