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
const OTHER_LANGUAGES: [&str; 9] =
    ["csv", "diff", "json", "markdown", "python", "rust", "text", "toml", "yaml"];

/// An instruction on a page.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step<'a> {
    Write { path: &'a str, text: String },
    Append { path: &'a str, text: String },
    Apply(String),
    Run { command: &'a str, failure: Option<&'a str> },
}

/// Returns the page's steps with their line numbers.
pub(super) fn steps(page: &str) -> anyhow::Result<Vec<(usize, Step<'_>)>> {
    let mut steps = Vec::new();
    let mut file = None;
    let mut previous = "";
    let mut lines = (1..).zip(page.lines());
    while let Some((number, line)) = lines.next() {
        let line = line.trim();
        let marker = std::mem::replace(&mut previous, line);
        if let Some(rest) = line.strip_prefix("New file `") {
            file = rest.split('`').next().map(|path| (path, false));
        } else if let Some(rest) = line.strip_prefix("Append to `") {
            file = rest.split('`').next().map(|path| (path, true));
        }
        steps.extend(
            comment(line, "test").map(|command| (number, Step::Run { command, failure: None })),
        );

        let Some(language) = line.strip_prefix("```") else { continue };
        let block: Vec<(usize, &str)> =
            lines.by_ref().take_while(|(_, line)| line.trim() != "```").collect();
        let text = block.iter().map(|(_, line)| format!("{line}\n")).collect();
        match (file.take(), language.split(',').next().unwrap_or_default()) {
            _ if comment(marker, "not run").is_some() => {}
            (Some((path, false)), _) => steps.push((number, Step::Write { path, text })),
            (Some((path, true)), _) => steps.push((number, Step::Append { path, text })),
            (None, "diff") => steps.push((number, Step::Apply(text))),
            (None, "sh") => {
                for (index, (number, command)) in block.iter().enumerate() {
                    let failure = comment(marker, "fails").filter(|_| index + 1 == block.len());
                    steps.push((*number, Step::Run { command: command.trim(), failure }));
                }
            }
            (None, language) if OTHER_LANGUAGES.contains(&language) => {
                ensure!(
                    !text.starts_with("cargo "),
                    "line {number}: this block has commands; mark it as `sh`"
                );
            }
            _ => bail!(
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
