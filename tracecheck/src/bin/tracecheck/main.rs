//! The judge's command-line interface: `check`, `view`, `linearizable`, `log`, `summary`,
//! `elections`, `operation`, `diff`, `shard`, `stats`, `export`, `rules`, `events`, `explain` and
//! `schema`.
//!
//! Exit codes: 0 if every rule held; 1 if a rule was violated; 2 if an input could not be read or
//! the usage is invalid; 3 if the verdict is unknown. With several files, the worst result
//! determines the code, in the order 1, 2, 3, 0.

mod explain;
mod figure;
mod heartbeats;
mod linearizable;
mod log;
mod questions;
mod shard;
mod stats;
mod trace;
mod view;

use clap::{CommandFactory, Parser, Subcommand};
use std::process::ExitCode;
use tracecheck::cli::output::{self, Output};
use tracecheck::cli::{Color, Status, check, files, input};

/// Check traces against Raft's rules, and against the rules of the project that wrote them.
#[derive(Parser)]
#[command(name = "tracecheck", version, after_help = explain::describe_families())]
struct Cli {
    #[command(subcommand)]
    command: Command,
    /// When to use colours.
    #[arg(long, global = true, value_enum, default_value_t = Color::Auto)]
    color: Color,
}

#[derive(Subcommand)]
enum Command {
    /// Judge traces. Exit codes: 0 pass, 1 fail, 2 unreadable input, 3 unknown.
    ///
    /// Files are streamed, so records are not kept in memory. The judge stores each server's log as
    /// reconstructed from its writes (16 bytes per entry per server, twice that with real disks),
    /// one copy of every distinct entry and commit (about 250 bytes per index), votes and
    /// elections, the last 1,024 AppendEntries on each link, and a vector clock for each message
    /// that carries new information (8 bytes per node). A run of a million records with 20,000
    /// entries takes about 35 MB. With --merge, records are also buffered until their causes have
    /// been read. The trace of a project or of another recorder is kept in memory, and so is a
    /// file of a real run that is passed alone.
    ///
    /// If the trace is not from raftlab's own recorder, rules that need events it does not record
    /// are reported as not checked. In a trace of steps, a departure from the paper on which safety
    /// does not rest is only a warning.
    Check(check::Args),
    /// Write a web page that shows servers, messages and states over time. Exit codes: 0 success, 2
    /// unreadable input, 3 truncated trace.
    ///
    /// If a rule is violated, the page opens at the violation and its witnesses, and otherwise at a
    /// summary. The page is a single file and works offline.
    View(view::Args),
    /// Judge whether a history is linearizable. Exit codes: 0 yes, 1 no, 2 unreadable input, 3
    /// unknown.
    ///
    /// Reads raftlab traces and other formats: Jepsen, Knossos and Maelstrom histories
    /// (history.edn, history.txt, jepsen.log), the same maps as JSON, and DistributedClocks tracing
    /// server logs. Supported operations are read, write, append, delete and compare-and-set, on
    /// one or more keys. Lines are assumed to be in real-time order unless their :time says
    /// otherwise. The verdict is unknown if the search exceeds its limit or no operation succeeded.
    Linearizable(linearizable::Args),
    /// Show a trace as a table with one column per server.
    Log(log::Args),
    /// Summarize a run: its leaders, faults and operations. Exit codes: 0 success, 2 unreadable
    /// input, 3 truncated trace.
    Summary(questions::SummaryArgs),
    /// Explain each attempt to become the leader: who granted, who refused, and what was lost or
    /// late. Exit codes: as for `summary`.
    Elections(questions::ElectionsArgs),
    /// Follow one operation: its attempts, its log entry and its replies. Exit codes: as for
    /// `summary`.
    Operation(questions::OperationArgs),
    /// Show where two runs of one seed first differ, and how each goes on. Exit codes: 0 same, 1
    /// different, 2 unreadable input, 3 truncated trace.
    Diff(questions::DiffArgs),
    /// Show the story of one shard across all groups: its owners, its moves and the requests for
    /// it.
    Shard(shard::Args),
    /// Show trace statistics. Exit codes: 0 success, 2 unreadable input, 3 truncated trace.
    Stats(stats::Args),
    /// Export a trace for ShiViz or as OpenTelemetry spans, or draw a part of it as an SVG figure.
    /// Exit codes: 0 success, 2 unreadable input or a figure that is too large, 3 truncated
    /// trace.
    Export(view::ExportArgs),
    /// List the rules, and the families of events that each one reads.
    Rules,
    /// List the events by family.
    Events,
    /// Explain a rule and show a run that violates it, or describe an event and its fields.
    Explain {
        /// Rule or event to explain, for example `E3` or `VoteConfirm`.
        id: String,
    },
    /// Print a JSON Schema for the lines of a trace.
    Schema,
}

fn main() -> ExitCode {
    let mut cli = Cli::parse_from(input::expand_globs(&Cli::command(), std::env::args_os()));

    // These commands read their files as one run, so replace a directory by the traces in it.
    if let Command::View(view::Args { files, .. })
    | Command::Export(view::ExportArgs { files, .. })
    | Command::Log(log::Args { files, .. })
    | Command::Stats(stats::Args { files, merge: true, .. }) = &mut cli.command
    {
        *files = files.iter().flat_map(|path| input::traces_in(path)).collect();
    }

    let mut out = Output::new(cli.color);
    let result = match &cli.command {
        Command::Check(args) => check::run(args, &[], &mut out),
        Command::View(args) => view::run(args, &mut out),
        Command::Linearizable(args) => linearizable::run(args, &mut out),
        Command::Log(args) => log::run(args, &mut out),
        Command::Summary(args) => questions::summary(args, &mut out),
        Command::Elections(args) => questions::elections(args, &mut out),
        Command::Operation(args) => questions::operation(args, &mut out),
        Command::Diff(args) => questions::diff(args, &mut out),
        Command::Shard(args) => shard::run(args, &mut out),
        Command::Stats(args) => stats::run(args, &mut out),
        Command::Export(args) => view::export(args, &mut out),
        Command::Rules => explain::list(&mut out),
        Command::Events => explain::list_events(&mut out),
        Command::Schema => explain::print_schema(&mut out),
        Command::Explain { id } => explain::run(id, &mut out),
    };
    out.finish(result)
}
