//! `cargo labs demo`: classic Raft scenarios, played by both a faulty and a correct implementation.
//!
//! Each demo in `labs/demos` consists of a script with narration and the traces of both
//! implementations. The traces are part of the kit because students have neither implementation.
//! The faulty run continues after it has broken a rule, until the harm is visible.
//!
//! The traces are rechecked on every run, and a trace that does not match its script is an error.
//! The command waits for a key press only on a terminal.

mod recording;
mod story;
mod text;
mod views;

pub use recording::{BrokenRule, Recording};
pub use story::{BugSource, Implementation, Line, Scene, Story};
pub use text::Demo;
pub use views::ClusterView;

use crate::cli::DemoArguments;
use crate::error::CliError;
use crate::suggest;
use crate::syllabus::Syllabus;
use anyhow::{Context, anyhow, bail};
use raftlab_cargo::Layout;
use scenario::RaftMode;
use std::io::{self, BufRead, IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;

/// The files of a demo in `labs/demos`.
#[derive(Clone, Copy, Debug)]
pub struct StoryFiles {
    /// The name of the demo.
    pub name: &'static str,
    /// The script.
    pub script: &'static str,
    /// The trace of the faulty implementation.
    pub faulty: &'static str,
    /// The trace of the correct implementation.
    pub correct: &'static str,
}

macro_rules! files {
    ($name:literal) => {
        StoryFiles {
            name: $name,
            script: include_str!(concat!("../../demos/", $name, ".script")),
            faulty: include_str!(concat!("../../demos/", $name, ".wrong.jsonl")),
            correct: include_str!(concat!("../../demos/", $name, ".right.jsonl")),
        }
    };
}

/// All demos, in lab order.
pub const STORIES: [StoryFiles; 7] = [
    files!("one-way-cut"),
    files!("figure8"),
    files!("lost-vote"),
    files!("snapshot"),
    files!("no-joint"),
    files!("no-noop-barrier"),
    files!("early-vote"),
];

/// Runs the command.
pub fn main(arguments: &DemoArguments) -> Result<ExitCode, CliError> {
    let current_dir = std::env::current_dir().unwrap_or_default();
    let stories = offered(Syllabus::load(raftlab_cargo::workspace_of(&current_dir))?.raft)?;
    let Some(name) = &arguments.name else { return list(&stories) };
    let Some(files) = stories.iter().find(|story| story.name == name) else {
        let names: Vec<String> = stories.iter().map(|story| story.name.to_owned()).collect();
        return Err(CliError::usage(suggest::unknown_demo(name, &names)));
    };
    let color = anstream::AutoStream::choice(&io::stdout()) != anstream::ColorChoice::Never;
    let pages = pages(files, color)?;
    let pause = if arguments.no_wait || !io::stdout().is_terminal() {
        Pause::Never
    } else if let Some(millis) = arguments.auto {
        Pause::Timed(Duration::from_millis(millis))
    } else if io::stdin().is_terminal() {
        Pause::UntilKeyPress
    } else {
        Pause::Never
    };
    show(&pages, pause).context("cannot print the demo")?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the demos of a course in this mode.
///
/// # Errors
///
/// Returns an error if a script cannot be parsed, which is a bug in the kit.
pub fn offered(mode: RaftMode) -> anyhow::Result<Vec<StoryFiles>> {
    let mut stories = Vec::new();
    for files in STORIES {
        if mode.requires_extensions() || Story::parse(files.script)?.raft() == mode {
            stories.push(files);
        }
    }
    Ok(stories)
}

/// Renders the pages of a demo.
///
/// # Errors
///
/// Returns an error if a file cannot be parsed or the traces do not match the script, which is a
/// bug in the kit.
pub fn pages(files: &StoryFiles, color: bool) -> anyhow::Result<Vec<String>> {
    render_pages(files, color).map_err(|error| {
        anyhow!("the demo {} is corrupt: {error:#}. This is a bug in the kit", files.name)
    })
}

fn render_pages(files: &StoryFiles, color: bool) -> anyhow::Result<Vec<String>> {
    let story = Story::parse(files.script)?;
    let faulty_story = Story::parse_for(Implementation::Faulty, files.script)?;
    let faulty = Recording::read(files.faulty, &faulty_story, story.ignored_rule.as_deref())?;
    let correct = Recording::read(files.correct, &story, None)?;

    // Check that the recordings show what the story claims.
    let broken_rule = match &faulty.broken_rule {
        Some(broken) if broken.violation.rule.id == story.rule => broken,
        _ => bail!("the faulty implementation does not break {}", story.rule),
    };
    if !faulty.is_complete {
        bail!("the faulty run stops before the end of its script");
    }
    if let Some(id) = &story.harm_rule
        && faulty.violation_of(id).is_none()
    {
        bail!("the faulty implementation does not go on to break {id}");
    }
    if !text::passed(&correct) {
        bail!("the correct implementation breaks a rule");
    }

    let demo = Demo {
        name: files.name,
        story: &story,
        faulty_story: &faulty_story,
        faulty: &faulty,
        broken_rule,
        correct: &correct,
        color,
    };
    Ok(demo.pages())
}

/// Prints the list of demos.
fn list(stories: &[StoryFiles]) -> Result<ExitCode, CliError> {
    println!("Raft scenarios, each played by both a faulty and a correct implementation:\n");
    let has_only_lab2 = Layout::of(raftlab_cargo::workspace_root()) == Layout::Prebuilt;
    for files in stories {
        let story = Story::parse(files.script)?;
        if !has_only_lab2 || story.lab.starts_with("lab2") {
            println!("  {:<17}{}", files.name, story.title);
        }
    }
    println!("\nPlay one with: cargo labs demo figure8");
    Ok(ExitCode::SUCCESS)
}

/// How to move from one page to the next.
#[derive(Clone, Copy)]
enum Pause {
    Never,
    Timed(Duration),
    UntilKeyPress,
}

fn show(pages: &[String], pause: Pause) -> io::Result<()> {
    let mut out = io::stdout();
    for (index, page) in pages.iter().enumerate() {
        if index > 0 {
            let should_continue = wait(pause)?;
            if !should_continue {
                return Ok(());
            }
        }
        let separator = if index > 0 { "\n" } else { "" };
        let write_result =
            out.write_all(format!("{separator}{page}").as_bytes()).and_then(|()| out.flush());
        match write_result {
            // The reader closed the pipe, for example `head`.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
            write_result => write_result?,
        }
    }
    Ok(())
}

/// Waits for the next page. Returns false if the user quits the demo.
fn wait(pause: Pause) -> io::Result<bool> {
    match pause {
        Pause::Never => {}
        Pause::Timed(time) => std::thread::sleep(time),
        Pause::UntilKeyPress => {
            print!("\n[Enter: next page, q: quit] ");
            io::stdout().flush()?;
            let mut input = String::new();
            let is_eof = io::stdin().lock().read_line(&mut input)? == 0;
            return Ok(!is_eof && !input.trim().eq_ignore_ascii_case("q"));
        }
    }
    Ok(true)
}
