//! Tests whole terms against what really happened.
//!
//! From a seed, `generator` invents a `term`, and `schedule` what staff do in it. `staff` runs the
//! commands on real `downloads`, `lists` and repositories (`server`), with a `kit` that compiles
//! nothing. `check` requires that each total is that of the `model`, or that staff are asked about
//! an ambiguity that the model has declared. Some terms are graded on several `machines`.
//!
//! `RAFTLAB_TERMS=0..1000` selects the seeds. A single seed, as in `RAFTLAB_TERMS=17`, also prints
//! the commands and their output, and keeps the term's folder.

mod check;
mod downloads;
mod generator;
mod kit;
mod lists;
mod machines;
mod model;
mod points;
mod schedule;
mod server;
mod staff;
mod term;

use crate::support::{temp_dir, write_file};
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};

const SEEDS_VARIABLE: &str = "RAFTLAB_TERMS";
/// These terms depend on an earlier upload (0), a merged line of work (26), a stale list of times
/// (45, 62, 81, 187), late days that move (111), machines that have an earlier lab (421), and a
/// teammate's replaced upload (603), a group with a participant's number (29), an extension that was
/// imported in another zone (78), an upload without a time during an extension (20827014), and a stale
/// list that reorders a team's uploads (20827985). After a change to the generator, choose again.
const DEFAULT_SEEDS: &str = "0..5,10,12,26,29,45,62,78,81,111,187,421,603,20827014,20827985";
/// The first argument of a process that plays terms. They need their own, because commands print,
/// and use the process's directory and kit.
const PLAYER: &str = "--play-terms";

/// Whether a term has an ambiguity, or why it failed.
type Verdict = Result<bool, String>;

pub(crate) fn totals_are_right_or_staff_are_asked() {
    testkit::program("git");
    let selection = std::env::var(SEEDS_VARIABLE).unwrap_or_else(|_| DEFAULT_SEEDS.to_owned());
    let parse = |text: &str| text.parse::<u64>().expect("expected seeds such as 17 or 0..1000");
    let mut seeds = Vec::new();
    for item in selection.split(',') {
        match item.split_once("..") {
            Some((start, end)) => seeds.extend(parse(start)..parse(end)),
            None => seeds.push(parse(item)),
        }
    }

    let mut failures = Vec::new();
    let mut clear_count = 0;
    for (seed, verdict) in seeds.iter().zip(play_in_parallel(&seeds)) {
        match verdict {
            Ok(is_ambiguous) => clear_count += usize::from(!is_ambiguous),
            Err(error) => failures.push(format!("{SEEDS_VARIABLE}={seed}: {error}")),
        }
    }
    println!("{clear_count} of {} terms have no ambiguity, and ask nothing", seeds.len());
    assert!(failures.is_empty(), "{} terms failed:\n{}", failures.len(), failures.join("\n"));
    assert!(seeds.len() < 100 || clear_count * 2 >= seeds.len(), "most terms are ambiguous");
}

fn play_in_parallel(seeds: &[u64]) -> Vec<Verdict> {
    // On a disk, most of the time goes to waiting for `fsync`.
    let mut folder = tempfile::tempdir_in("/dev/shm").unwrap_or_else(|_| temp_dir());
    let is_replay = seeds.len() == 1;
    if is_replay {
        folder.disable_cleanup(true);
        println!("The term is kept in {}", folder.path().join("0/term").display());
    }

    let mut players = Vec::new();
    for (index, share) in seeds.chunks(seeds.len().div_ceil(labs::run::default_jobs())).enumerate()
    {
        let mut command = Command::new(std::env::current_exe().expect("this program exists"));
        command.arg(PLAYER).arg(folder.path().join(index.to_string()));
        command.args(share.iter().map(u64::to_string));
        if !is_replay {
            command.stdout(Stdio::null()).stderr(Stdio::null());
        }
        players.push(command.spawn().expect("this program can be started"));
    }
    for mut player in players {
        player.wait().expect("it has been started");
    }
    let read = |seed| match std::fs::read(folder.path().join(format!("{seed}.json"))) {
        Ok(bytes) => serde_json::from_slice(&bytes).expect("a player has written it"),
        Err(_) => Err("the process ended before this term did".to_owned()),
    };
    seeds.iter().map(read).collect()
}

/// Plays terms, if this process was started for that.
pub(crate) fn serve() -> Option<ExitCode> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let (folder, seeds) = arguments.strip_prefix(&[PLAYER.to_owned()])?.split_first()?;
    let folder = Path::new(folder);
    let term_folder = folder.join("term");
    std::fs::create_dir_all(&term_folder).expect("the folder is writable");
    kit::preload(folder);

    for seed in seeds {
        std::env::set_current_dir(folder)
            .and_then(|()| std::fs::remove_dir_all(&term_folder))
            .and_then(|()| std::fs::create_dir(&term_folder))
            .and_then(|()| std::env::set_current_dir(&term_folder))
            .expect("the folder is writable");
        let verdict: Verdict = match check::play(seed.parse().expect("it is a number")) {
            Ok(ambiguities) => Ok(!ambiguities.is_empty()),
            Err(error) => Err(format!("{error:#}")),
        };
        let json = serde_json::to_vec(&verdict).expect("it is serializable");
        write_file(folder.with_file_name(format!("{seed}.json")), json);
    }
    Some(ExitCode::SUCCESS)
}
