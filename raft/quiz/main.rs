//! The part of `cargo labs quiz` that runs a student's core. The quiz builds it with many versions
//! of the core's functions, and reads its output; it is not meant to be run by hand.
//!
//! `quiz-steps --raftlab steps PART SEED VERSIONS [STEP]` collects steps of the unchanged core, and
//! repeats each of them, or only step number STEP, with each of the comma-separated VERSIONS. It
//! prints tab-separated lines:
//!
//! | line | meaning |
//! |---|---|
//! | `step N SERVER CORE INPUT` | A step, with the state before it |
//! | `outcome ID CORE EFFECTS` | The result of some step. Each one is printed once |
//! | `begin V` | Version V is about to run, and may overflow the stack |
//! | `version V ID ID …` | Its outcome for each step, or `-` if it panicked |
//! | `panic MESSAGE` | The unchanged core panics in most runs |
//!
//! Decision: this is a separate program that does not use the test harness, so it builds in
//! seconds.

mod cluster;

use cluster::Step;
use raft::SELECTED_VERSION;
use raft::core::reserved::members_in;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::panic::{self, AssertUnwindSafe};
use std::process::ExitCode;
use std::sync::atomic::Ordering;

fn main() -> ExitCode {
    // Skip the program's name and `--raftlab steps`.
    let arguments: Vec<String> = std::env::args().skip(3).collect();
    let [part, seed, versions, step_numbers @ ..] = &arguments[..] else {
        eprintln!("error: this program is a part of the quiz; run `cargo labs quiz`");
        return ExitCode::from(2);
    };

    // Print nothing for panics, because many versions panic.
    panic::set_hook(Box::new(|_| {}));
    let steps = match cluster::collect_steps(part, seed.parse().unwrap_or(0)) {
        Ok(steps) => steps,
        Err(panic) => {
            print(&["panic", labrpc::panic_message(&*panic)]);
            return ExitCode::SUCCESS;
        }
    };

    let mut selected = Vec::new();
    for (number, step) in steps.iter().enumerate() {
        if step_numbers.is_empty() || step_numbers.contains(&number.to_string()) {
            print_step(number, step);
            selected.push(step);
        }
    }

    let mut printed_outcomes = BTreeSet::new();
    for version in versions.split(',') {
        print(&["begin", version]);
        SELECTED_VERSION.store(version.parse().unwrap_or(0), Ordering::Relaxed);
        let mut ids = Vec::new();
        for step in &selected {
            ids.push(replay(step, &mut printed_outcomes));
        }
        print(&["version", version, &ids.join(" ")]);
    }
    ExitCode::SUCCESS
}

fn print_step(number: usize, step: &Step) {
    let (server, core, input) = match step {
        Step::Input(server, core, input) => (server, describe(core), describe(input)),
        Step::Restart(server, config, saved) => {
            let core = format!("Core {{ config: {config:?} }}");
            (server, core, format!("Restart({})", describe(saved)))
        }
    };
    print(&["step", &number.to_string(), &server.to_string(), &core, &input]);
}

/// Runs a step, and prints its outcome if that is new. Returns the outcome's ID, or `-` if the core
/// panics.
fn replay(step: &Step, printed_outcomes: &mut BTreeSet<String>) -> String {
    let Ok((core, effects)) = panic::catch_unwind(AssertUnwindSafe(|| step.run())) else {
        return "-".to_owned();
    };
    let id = hash(&(&core, &effects)).to_string();
    if !printed_outcomes.contains(&id) {
        print(&["outcome", &id, &describe(&core), &describe(&effects)]);
        printed_outcomes.insert(id.clone());
    }
    id
}

/// Prints a line that cannot be confused with the core's own output.
fn print(fields: &[&str]) {
    let fields: Vec<String> = fields.iter().map(|field| field.replace(['\t', '\n'], " ")).collect();
    println!("\nquiz-steps\t{}", fields.join("\t"));
}

fn hash(value: &impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// Returns a value's `Debug` output, with commands, snapshots and configurations as text instead of
/// lists of bytes.
fn describe(value: &impl Debug) -> String {
    let text = format!("{value:?}");
    let mut pieces = text.split('[');
    let mut out = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        if let Some((list, rest)) = piece.split_once(']')
            && let Some(bytes) = describe_bytes(list)
        {
            out.extend([&bytes, rest]);
        } else {
            out.extend(["[", piece]);
        }
    }
    out
}

/// Describes a list such as `97, 98` if it is a configuration or a word.
fn describe_bytes(list: &str) -> Option<String> {
    let bytes: Vec<u8> = list.split(", ").map(|byte| byte.parse().ok()).collect::<Option<_>>()?;
    if let Some(members) = members_in(&bytes) {
        return Some(format!("{members:?}"));
    }
    // A list of indexes or terms is never mistaken for a word, because those stay far below 97.
    if !bytes.iter().all(u8::is_ascii_lowercase) {
        return None;
    }
    Some(format!("{:?}", String::from_utf8_lossy(&bytes)))
}
