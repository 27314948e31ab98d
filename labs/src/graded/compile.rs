//! The result of a build, and the compiler's errors.

use crate::cargo;
use crate::points::{Status, Test, TestResult};

/// A compiler error.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompileError {
    /// The location and the first line.
    pub summary: String,
    /// The complete message.
    pub full: String,
}

/// The result of building a program of type `T`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Build<T> {
    /// The code compiles.
    Built(T),
    /// The compiler has rejected the code, with at least one error.
    Rejected(Vec<CompileError>),
    /// Whether the code compiles is unknown, for this reason.
    Unknown(String),
}

impl<T> Build<T> {
    /// Returns the compiler's errors.
    pub fn errors(&self) -> &[CompileError] {
        match self {
            Build::Rejected(errors) => errors,
            Build::Built(_) | Build::Unknown(_) => &[],
        }
    }

    /// Returns the result of a test if there is no program to run it.
    pub fn blocked_result(&self, test: &Test) -> Option<TestResult> {
        if let Build::Unknown(reason) = self {
            return Some(TestResult::not_passed(test, Status::NotGraded, reason));
        }
        let error = self.errors().first()?;
        Some(TestResult {
            report: Some(format!("The code does not compile:\n\n{}", error.full)),
            cause: Some("does not compile".to_owned()),
            ..TestResult::not_run(test, &format!("does not compile: {}", error.summary))
        })
    }
}

/// Returns the errors in cargo's JSON messages. An error inside a macro is located at the call site.
pub fn errors(messages: &str) -> Vec<CompileError> {
    let mut errors = Vec::new();
    for error in cargo::diagnostics(messages).filter(|diagnostic| diagnostic.level == "error") {
        let Some(span) = error.primary_span().and_then(|span| span.with_call_sites().last()) else {
            continue;
        };
        let path = span.file_name.replace('\\', "/");
        let summary = format!("{path}:{}: {}", span.line_start, error.message);
        errors.push(CompileError { summary, full: error.rendered.trim_end().to_owned() });
    }
    errors
}

/// Returns all that a failed build has reported: the errors in cargo's JSON messages, and then
/// `stderr`. Those of the linker, for example, belong to no file and are not among [`errors`].
pub fn full_output(messages: &str, stderr: &[u8]) -> String {
    let errors = cargo::diagnostics(messages).filter(|error| error.level.starts_with("error"));
    errors.map(|error| error.rendered).collect::<String>() + &String::from_utf8_lossy(stderr)
}
