//! The help text for `cargo labs`, with the commands grouped by purpose.
//!
//! Every visible command belongs to a group. The groups for students come first.

use crate::cli::Cli;
use crate::external_core;
use crate::layout::{WIDTH, paragraph};
use clap::{ArgMatches, Command, CommandFactory, FromArgMatches};
use raftlab_cargo::Layout;

/// The groups and their commands.
const GROUPS: [(&str, &[&str]); 7] = [
    ("Write code", &["progress", "hint", "watch", "run", "submit", "reset"]),
    ("Debug failures", &["replay", "stress", "shrink", "play"]),
    ("Learn how Raft works", &["step", "quiz", "hunt", "demo", "explore"]),
    ("Build your own protocol", &["new"]),
    ("Test real servers", &["chaos"]),
    ("Set up and upgrade", &["doctor", "upgrade", "add-tests"]),
    ("For instructors", &["starter", "soak"]),
];

/// The commands that a prebuilt starter lacks.
pub(crate) const NEED_RUST: [&str; 6] =
    ["quiz", "hunt", "new", "chaos", "starter", "check-starter"];

/// The template of the help text. The groups come after the usage line.
const TEMPLATE: &str = "{about}\n\n{usage-heading} {usage}{after-help}\n\nOptions:\n{options}";

/// Returns the name of the requested command, without parsing its options.
pub fn command_name() -> String {
    std::env::args_os().nth(1).unwrap_or_default().to_string_lossy().into_owned()
}

/// Parses the command line. Exits the process on a usage error or a request for help.
pub fn parse(command: Command) -> (Cli, ArgMatches) {
    let matches = command.get_matches();
    (Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()), matches)
}

/// Returns the command-line definition with grouped help.
pub fn command() -> Command {
    command_for(Layout::Source)
}

/// Like [`command`], with help that lists only what works in this layout.
pub fn command_for(layout: Layout) -> Command {
    let command = external_core::add_option(Cli::command()).max_term_width(WIDTH);
    let groups = groups(&command, layout);
    command.help_template(TEMPLATE).after_help(groups)
}

fn groups(command: &Command, layout: Layout) -> String {
    let mut out = String::new();
    let has_store = raftlab_cargo::has_store(raftlab_cargo::workspace_root());
    for (title, names) in GROUPS {
        let mut names = names.to_vec();
        names.retain(|name| layout == Layout::Source || !NEED_RUST.contains(name));
        // `chaos` runs the production store, which some starters omit.
        names.retain(|name| has_store || *name != "chaos");
        if names.is_empty() {
            continue;
        }
        if !out.is_empty() {
            out.push('\n');
        }
        out.push_str(&format!("{title}:\n"));
        for name in names {
            let Some(about) = command.find_subcommand(name).and_then(Command::get_about) else {
                continue;
            };
            let text = paragraph(&about.to_string(), &format!("  {name:<10}"), &" ".repeat(12));
            out.push_str(&format!("{text}\n"));
        }
    }
    out.push_str(
        "\nSee `cargo labs help COMMAND` for more information on a command.\nSet TERM=dumb to \
         print plain lines instead of progress bars.",
    );
    out
}
