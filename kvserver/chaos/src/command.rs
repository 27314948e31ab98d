//! The command line, and the program's output.

use anyhow::{Context, Result, bail, ensure};
use chaos::{Kind, Plan, RunError, check_fault_supported, check_hosts_supported, draw, play};
use clap::{Parser, ValueEnum};
use raftlab_options::chaos::{Arguments, NetworkMode};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Longer runs are not traced, because their traces would fill the disk and the checker's memory.
const MAX_TRACED_TIME: Duration = Duration::from_secs(60);

pub(crate) fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(2)
        }
    }
}

fn run(arguments: &Arguments) -> Result<u8> {
    let program = match &arguments.program {
        Some(program) => program.clone(),
        None => raftlab_cargo::program("kvserver")?,
    };
    let path = program.display();
    ensure!(
        program.is_file(),
        "{path} does not exist; build it with `cargo build -p raftlab-kvserver`"
    );
    let folder = create_run_folder(arguments)?;
    let use_hosts = choose_network(arguments)?;
    let faults = select_faults(&arguments.faults, &folder, use_hosts)?;
    let plan = Plan {
        seed: arguments.seed,
        time: arguments.time,
        servers: arguments.servers,
        clients: arguments.clients,
        rate: arguments.rate,
        faults,
        needs_every_fault: !arguments.faults.is_empty(),
        hosts: use_hosts,
        folder,
        program,
        traced: arguments.time <= MAX_TRACED_TIME,
    };
    let interrupted = Arc::new(AtomicBool::new(false));
    let flag = interrupted.clone();
    ctrlc::set_handler(move || flag.store(true, Ordering::Relaxed))?;
    println!(
        "Seed {}: {} servers and {} clients for {}.",
        plan.seed,
        plan.servers,
        plan.clients,
        humantime::format_duration(plan.time)
    );
    let print_fault = |at: Duration, description: &str, duration_ms: u64| {
        println!(
            "{:>7.1} s  {description}, for {:.1} s",
            at.as_secs_f64(),
            duration_ms as f64 / 1000.0
        )
    };
    let report = match play(&plan, &interrupted, print_fault) {
        Ok(report) => report,
        Err(RunError::Interrupted) => {
            println!("Stopped early, so nothing was checked.");
            return Ok(3);
        }
        Err(RunError::Failed(reason)) => bail!(reason),
    };
    println!("\n{report}");
    let chart_path = plan.folder.join("chaos.svg");
    fs::write(&chart_path, draw(&report, &format!("seed {}", plan.seed))?)
        .with_context(|| format!("cannot write {}", chart_path.display()))?;
    println!("Chart: {}", chart_path.display());
    let code = report.exit_code();
    if code == 0 && !arguments.keep {
        clean_up(&plan.folder);
    } else {
        println!("Traces, logs and disks: {}", plan.folder.display());
    }
    println!("To reproduce this run: {}", reproduce_command(&plan));
    Ok(code)
}

/// Returns whether each server gets its own host, and prints which network is used.
fn choose_network(arguments: &Arguments) -> Result<bool> {
    let proxies = "Network: all servers run on this machine, with proxies between them";
    // Only proxies can delay messages.
    let wants_proxies = arguments.network.is_none() && arguments.faults.contains(&Kind::Delay);
    if wants_proxies || arguments.network == Some(NetworkMode::Proxies) {
        println!("{proxies}.");
        return Ok(false);
    }
    match (check_hosts_supported(), arguments.network) {
        (Ok(()), _) => {
            println!("Network: each server runs on its own host (a network namespace).");
            Ok(true)
        }
        (Err(error), None) => {
            println!("{proxies}. Separate hosts are not available: {error}.");
            Ok(false)
        }
        (Err(error), Some(_)) => bail!("separate hosts are not available on this machine: {error}"),
    }
}

/// Returns the requested faults, or all that this machine supports.
fn select_faults(requested: &[Kind], folder: &Path, use_hosts: bool) -> Result<Vec<Kind>> {
    let mut supported = Vec::new();
    // Excluded by default, because it replaces the cluster.
    let defaults: Vec<Kind> =
        Kind::value_variants().iter().copied().filter(|kind| *kind != Kind::LostMajority).collect();
    for kind in if requested.is_empty() { &defaults } else { requested } {
        match (check_fault_supported(*kind, folder, use_hosts), requested) {
            (Ok(()), _) => supported.push(*kind),
            (Err(error), []) => println!("Skipping {kind}: {error}."),
            (Err(error), _) => bail!("{kind} is not available on this machine: {error}"),
        }
    }
    Ok(supported)
}

/// Creates an empty directory for the run, and returns its path.
fn create_run_folder(arguments: &Arguments) -> Result<PathBuf> {
    let folder = match &arguments.out {
        Some(folder) => folder.clone(),
        None => {
            let target = raftlab_cargo::target_dir(raftlab_cargo::workspace_root())?;
            let folder = target.join("raftlab/chaos").join(arguments.seed.to_string());
            if folder.exists() {
                fs::remove_dir_all(&folder)
                    .with_context(|| format!("cannot empty {}", folder.display()))?;
            }
            folder
        }
    };
    let result = fs::create_dir_all(&folder).and_then(|()| folder.canonicalize());
    let created = result.with_context(|| format!("cannot create {}", folder.display()))?;

    // Check this last, because a path such as `new/..` cannot be read before it is created.
    if created.read_dir()?.next().is_some() {
        bail!("{} is not empty; choose a new directory", folder.display());
    }
    Ok(created)
}

/// Removes files that are not needed after a run in which all checks passed.
fn clean_up(folder: &Path) {
    for entry in folder.read_dir().into_iter().flatten().flatten() {
        let path = entry.path();
        if path.extension().is_none_or(|extension| extension != "svg") {
            // Leftover files are harmless.
            let _ = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
        }
    }
}

/// Returns the command that reproduces the same schedule.
fn reproduce_command(plan: &Plan) -> String {
    let mut command = format!(
        "cargo labs chaos --seed {} --for {} --servers {} --clients {} --rate {} --network {}",
        plan.seed,
        humantime::format_duration(plan.time).to_string().replace(' ', ""),
        plan.servers,
        plan.clients,
        plan.rate,
        if plan.hosts { "hosts" } else { "proxies" }
    );
    // Listing the default faults would require each of them to happen.
    if plan.needs_every_fault {
        let faults: Vec<String> = plan.faults.iter().map(Kind::to_string).collect();
        command += &format!(" --faults {}", faults.join(","));
    }
    command
}
