//! `cargo kit lesson`: runs a membership change on real servers that omit a step, and then on
//! normal ones.
//!
//! Exit codes: 0 only the unsafe servers lost a write, 1 any other outcome, 2 the lesson could not
//! be run.

use anyhow::{Context, bail};
use chaos::{Lesson, Outcome, run_lesson};
use clap::Parser;
use raftlab_options::lesson::{Arguments, LessonName};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Runs the lesson. Returns whether only the unsafe servers lost a write.
fn run(arguments: &Arguments) -> anyhow::Result<bool> {
    let lesson = match arguments.lesson {
        LessonName::NoJoint => Lesson::NoJoint,
        LessonName::EarlyVote => Lesson::EarlyVote,
    };
    let out_dir = choose_out_dir(arguments.out.as_deref())?;

    let faulty = run_on_cluster(lesson, "kvserver-lesson", lesson.mode(), &out_dir)?;
    let safe = run_on_cluster(lesson, "kvserver", "safe", &out_dir)?;
    println!("\nTraces, logs and disks: {}", out_dir.display());

    // `kept` says that the acknowledged write has survived, and `broken` lists the violated rules.
    let has_faulty_failed = !faulty.kept && !faulty.broken.is_empty();
    let has_safe_passed = safe.kept && safe.broken.is_empty();
    Ok(has_faulty_failed && has_safe_passed)
}

/// Returns a directory that does not exist. Deletes the default one, but never a requested one.
fn choose_out_dir(requested: Option<&Path>) -> anyhow::Result<PathBuf> {
    if let Some(out_dir) = requested {
        if out_dir.exists() {
            bail!("{} already exists; choose a new directory with --out", out_dir.display());
        }
        return Ok(out_dir.to_owned());
    }

    let target = raftlab_cargo::target_dir(raftlab_cargo::workspace_root())?;
    let out_dir = target.join("raftlab/lesson");
    if out_dir.exists() {
        fs::remove_dir_all(&out_dir)
            .with_context(|| format!("cannot delete {}", out_dir.display()))?;
    }
    Ok(out_dir)
}

/// Runs the lesson on one cluster, and prints its steps and its outcome.
fn run_on_cluster(
    lesson: Lesson,
    program: &str,
    cluster: &str,
    out_dir: &Path,
) -> anyhow::Result<Outcome> {
    println!("\n== {cluster}");
    let start = Instant::now();
    let mut print_step = |step: &str| println!("{:>5.1} s  {step}.", start.elapsed().as_secs_f64());
    let program = raftlab_cargo::program(program)?;
    let outcome = run_lesson(lesson, &program, cluster, &out_dir.join(cluster), &mut print_step)?;
    print_outcome(&outcome);
    Ok(outcome)
}

fn print_outcome(outcome: &Outcome) {
    let verdict =
        if outcome.kept { "Nothing was lost." } else { "An acknowledged write was LOST." };
    println!("\n{verdict}");
    for (message, proof) in &outcome.broken {
        println!("\nBROKEN  {message}");
        for line in proof.lines() {
            println!("        {line}");
        }
    }
    if outcome.broken.is_empty() {
        let (rule_count, _) = outcome.held;
        println!("The traces satisfy all {rule_count} rules exercised by these steps.");
    }
}
