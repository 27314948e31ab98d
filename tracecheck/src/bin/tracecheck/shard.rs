//! `tracecheck shard`: prints the story of one shard.

use crate::Status;
use crate::files::Files;
use crate::output::{Output, print_error};
use anyhow::Context;
use tracecheck::schema::{SHARDS, Shard};
use tracecheck::story::Story;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Trace of a lab 6 run; `-` is standard input.
    #[arg(value_name = "FILE")]
    file: String,
    /// Shard to follow, from 0 to 9.
    #[arg(value_name = "SHARD", value_parser = parse_shard)]
    shard: Shard,
}

fn parse_shard(text: &str) -> anyhow::Result<Shard> {
    let shard = text.parse().ok().filter(|shard| *shard < SHARDS);
    shard.context("expected a number from 0 to 9; the key k3 is in shard 3")
}

pub(crate) fn run(args: &Args, out: &mut Output) -> anyhow::Result<Status> {
    let report_error = |(problem, status): (String, Status)| {
        print_error(&problem);
        status
    };
    let mut files = match Files::single(&args.file) {
        Ok((_, files)) => files,
        Err(problem) => return Ok(report_error(problem)),
    };
    let mut story = Story::new(args.shard, &[]);
    let mut status = Status::Pass;
    for next in files.in_causal_order() {
        match next {
            Ok(record) => story.push(&record),
            Err(problem) => status = report_error(problem),
        }
    }
    anyhow::ensure!(
        !story.is_unsharded(),
        "{} has no shards: only lab 6 runs do. Use `tracecheck log`",
        args.file
    );
    let text = story.render(out.width, usize::MAX);
    out.text(&text)?;
    Ok(status)
}
