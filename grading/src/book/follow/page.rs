//! Reads the steps of a page.
//!
//! | in the page | step |
//! |---|---|
//! | A block marked `sh` | Each line is a command, which must succeed |
//! | A block marked `diff` | The change is applied |
//! | ``New file `PATH`:`` before a block | The file is written |
//! | ``Append to `PATH`:`` before a block | The block is added at the end of the file |
//! | `<!-- test: COMMAND -->` | A command that readers do not see: what other people do, or a check of the result |
//! | `<!-- fails: TEXT -->` before a block | Its last command must fail, and print this text |
//! | `<!-- not run: REASON -->` before a block | None |

use anyhow::{bail, ensure};

/// The languages of blocks that contain no commands.
const OTHER_LANGUAGES: [&str; 10] =
    ["csv", "diff", "go", "json", "markdown", "python", "rust", "text", "toml", "yaml"];

/// An instruction on a page.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step<'a> {
    Write { path: &'a str, text: String },
    Append { path: &'a str, text: String },
    Apply(String),
    Run { command: &'a str, failure: Option<&'a str> },
}

/// What a sentence such as ``New file `PATH`:`` says to do with the next block.
enum FileTarget<'a> {
    New(&'a str),
    Append(&'a str),
}

impl FileTarget<'_> {
    fn parse(line: &str) -> Option<FileTarget<'_>> {
        if let Some(rest) = line.strip_prefix("New file `") {
            return rest.split('`').next().map(FileTarget::New);
        }
        line.strip_prefix("Append to `")?.split('`').next().map(FileTarget::Append)
    }
}

/// Returns the page's steps with their line numbers.
pub(super) fn steps(page: &str) -> anyhow::Result<Vec<(usize, Step<'_>)>> {
    let mut steps = Vec::new();
    let mut file_target = None;
    let mut previous_line = "";
    let mut lines = (1..).zip(page.lines());
    while let Some((number, line)) = lines.next() {
        let line = line.trim();
        // If this line opens a block, the line above may say how to treat it.
        let marker = previous_line;
        previous_line = line;

        if let Some(target) = FileTarget::parse(line) {
            file_target = Some(target);
        }
        if let Some(command) = comment(line, "test") {
            steps.push((number, Step::Run { command, failure: None }));
        }

        // Read a code block up to its closing fence. It uses up the file target.
        let Some(info) = line.strip_prefix("```") else { continue };
        let language = info.split(',').next().unwrap_or_default();
        let block: Vec<(usize, &str)> =
            lines.by_ref().take_while(|(_, line)| line.trim() != "```").collect();
        let text = block.iter().map(|(_, line)| format!("{line}\n")).collect();
        let target = file_target.take();
        if comment(marker, "not run").is_some() {
            continue;
        }

        match target {
            Some(FileTarget::New(path)) => steps.push((number, Step::Write { path, text })),
            Some(FileTarget::Append(path)) => steps.push((number, Step::Append { path, text })),
            None if language == "diff" => steps.push((number, Step::Apply(text))),
            None if language == "sh" => {
                for (index, (number, command)) in block.iter().enumerate() {
                    let is_last = index + 1 == block.len();
                    let failure = if is_last { comment(marker, "fails") } else { None };
                    steps.push((*number, Step::Run { command: command.trim(), failure }));
                }
            }
            None if OTHER_LANGUAGES.contains(&language) => {
                ensure!(
                    !text.starts_with("cargo "),
                    "line {number}: this block has commands; mark it as `sh`"
                );
            }
            None => bail!(
                "line {number}: mark this block as `sh` if it has commands, and otherwise as `text`"
            ),
        }
    }
    Ok(steps)
}

/// Returns the text of a comment such as `<!-- kind: text -->`.
fn comment<'a>(line: &'a str, kind: &str) -> Option<&'a str> {
    line.strip_prefix("<!-- ")?.strip_prefix(kind)?.strip_prefix(": ")?.strip_suffix(" -->")
}
