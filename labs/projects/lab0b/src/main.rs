//! Counts the words of real files with your MapReduce: `cargo run -p lab0b -- DIRECTORY FILE…`.
//!
//! This program starts itself once for each server. The servers call each other over TCP, and share
//! the files in the directory.

mod real;

use anyhow::{Context, bail, ensure};
use lab0b::job::output_name;
use labrpc::process::{Process, free_addresses};
use real::{DIRECTORY_VAR, Directory, PARTITIONS};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, ExitCode, ExitStatus};
use std::time::{Duration, Instant};

const SERVERS: usize = 4;
const RESTART_DELAY: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const SHOWN_WORDS: usize = 5;

fn main() -> ExitCode {
    if std::env::var_os(DIRECTORY_VAR).is_some() {
        return protocol::main(real::start, async |_| {});
    }
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    let result = match &arguments[..] {
        [directory, inputs @ ..] if !inputs.is_empty() => count_words(directory.as_ref(), inputs),
        _ => {
            eprintln!("error: missing arguments. Pass a new directory, and the files to count");
            return ExitCode::from(2);
        }
    };
    let Err(error) = result else { return ExitCode::SUCCESS };
    eprintln!("error: {error:#}");
    ExitCode::FAILURE
}

fn count_words(path: &Path, inputs: &[impl AsRef<Path>]) -> anyhow::Result<()> {
    let mut texts = Vec::new();
    for input in inputs.iter().map(AsRef::as_ref) {
        let text = labrpc::schema::text::read(input);
        texts.push(text.with_context(|| format!("cannot read {}", input.display()))?);
    }
    let directory = Directory::create(path, &texts)?;
    run_servers(&directory)?;

    let mut expected: BTreeMap<String, usize> = BTreeMap::new();
    for word in texts.iter().flat_map(|text| real::words(text)) {
        *expected.entry(word).or_default() += 1;
    }
    check_output(&directory, &expected)?;

    let mut counts = Vec::from_iter(expected);
    counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    println!("\nThe counts of all {} words equal those of a sequential run.", counts.len());
    for (word, count) in counts.iter().take(SHOWN_WORDS) {
        println!("{count:>8} {word}");
    }
    Ok(())
}

/// Runs the servers until the coordinator has returned, and restarts those that are killed.
fn run_servers(directory: &Directory) -> anyhow::Result<()> {
    let addresses = free_addresses(SERVERS).context("cannot find free ports")?;
    let mut servers = Vec::new();
    for number in 1..=SERVERS {
        servers.push(start_server(directory, number, &addresses)?);
    }

    let mut killed_at = BTreeMap::new();
    while !directory.is_finished() {
        std::thread::sleep(POLL_INTERVAL);
        for (number, server) in (1..).zip(&mut servers) {
            let Some(status) = server.exit_status() else { continue };
            if !was_killed(status) {
                let output = fs::read_to_string(directory.log(number)).unwrap_or_default();
                bail!("s{number} failed with {status}:\n{}", output.trim_end());
            }
            let since = killed_at.entry(number).or_insert_with(|| {
                println!("s{number} was killed");
                Instant::now()
            });
            if since.elapsed() >= RESTART_DELAY {
                killed_at.remove(&number);
                *server = start_server(directory, number, &addresses)?;
            }
        }
    }
    Ok(())
}

/// Returns whether SIGHUP, SIGINT, SIGKILL or SIGTERM has ended a server. Other signals come from
/// its own bugs, such as a stack overflow, which a restart would only repeat.
#[cfg(unix)]
fn was_killed(status: ExitStatus) -> bool {
    matches!(std::os::unix::process::ExitStatusExt::signal(&status), Some(1 | 2 | 9 | 15))
}

#[cfg(not(unix))]
fn was_killed(_: ExitStatus) -> bool {
    false
}

fn start_server(
    directory: &Directory,
    number: usize,
    addresses: &[SocketAddr],
) -> anyhow::Result<Process> {
    let mut command = Command::new(std::env::current_exe()?);
    command.env(DIRECTORY_VAR, directory.root()).arg(format!("s{number}")).arg(directory.root());
    command.args(addresses.iter().map(ToString::to_string));
    let log = File::options().create(true).append(true).open(directory.log(number));
    let process = log
        .and_then(|log| Process::start(&mut command, log))
        .with_context(|| format!("cannot start s{number}"))?;

    let role = if number == 1 { "the coordinator" } else { "a worker" };
    println!("s{number} is {role}. To crash it: kill -9 {}", process.id());
    Ok(process)
}

fn check_output(directory: &Directory, expected: &BTreeMap<String, usize>) -> anyhow::Result<()> {
    let mut counts = BTreeMap::new();
    for name in (0..PARTITIONS).map(output_name) {
        let pairs = directory.read(&name)?;
        for pair in pairs.with_context(|| format!("the coordinator returned without {name}"))? {
            let word = pair.key.escape_debug().to_string();
            ensure!(expected.contains_key(&pair.key), "{name} has `{word}`, which no input has");
            ensure!(!counts.contains_key(&pair.key), "the output has `{word}` twice");
            counts.insert(pair.key, pair.value);
        }
    }
    for (word, count) in expected {
        let actual = counts.get(word).map_or("0", String::as_str);
        ensure!(
            actual == count.to_string(),
            "the inputs have `{word}` {count} times, but the output says {}",
            actual.escape_debug()
        );
    }
    Ok(())
}
