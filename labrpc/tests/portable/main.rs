//! Runs the same programs on the real tokio, and on `raftlab-tokio` in the simulation and outside
//! it. All three must meet the same assertions. `differences` has the exceptions.

// Elsewhere, the real tokio's clock cannot be replaced.
#![cfg(all(target_os = "linux", target_env = "gnu"))]
#![allow(clippy::duplicate_mod, reason = "each environment compiles the programs again")]

mod differences;

use labrpc_interpose::{Limits, protect, set_now};
use labrpc_sim::{Options, Outcome, Sim};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::time::Duration;

macro_rules! environment {
    ($name:ident, $tokio:ident, $run:ident) => {
        #[path = "."]
        mod $name {
            use crate::{Log, ms, panic_message};
            use ::$tokio as tokio;

            /// Requires `Send`, which shows that the futures of both tokios have it.
            fn run(main: impl Future<Output = ()> + Send + 'static) {
                crate::$run(main);
            }

            mod select;
            mod sync;
            mod tasks;
            mod time;
        }
    };
}

environment!(reference, real_tokio, run_on_runtime);
environment!(outside, tokio, run_on_runtime);
environment!(simulated, tokio, simulate);

fn simulate(main: impl Future<Output = ()> + 'static) {
    assert_eq!(Sim::new(1, Options::default()).run(main).0, Outcome::Completed);
}

/// Runs `main` on a real runtime. Its clock advances by a millisecond after 50 rounds of all ready
/// tasks, so that timers are exact even on a busy machine.
fn run_on_runtime(main: impl Future<Output = ()> + 'static) {
    let limits = Limits { memory: usize::MAX, lock_wait: Duration::MAX };
    let _guard = protect(1, limits, |stuck, _| panic!("{stuck:?}"));
    // The first reading fixes the start of the process.
    tokio::time::Instant::now();
    let runtime = real_tokio::runtime::Builder::new_current_thread().enable_time().build();
    let tasks = real_tokio::task::LocalSet::new();
    let main = tasks.spawn_local(main);
    tasks.block_on(&runtime.expect("the runtime starts"), async {
        for round in (0..).take_while(|_| !main.is_finished()) {
            assert!(round < 50_000, "the program did not finish within a second");
            set_now(round / 50 * 1_000_000);
            real_tokio::task::yield_now().await;
        }
        main.await.expect("the program does not panic");
    });
}

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Returns the message of the panic that `code` must cause.
fn panic_message<T>(code: impl FnOnce() -> T) -> String {
    let panic = catch_unwind(AssertUnwindSafe(code)).err().expect("the code panics");
    let text = panic.downcast_ref::<&str>().map(ToString::to_string);
    text.or_else(|| panic.downcast_ref().cloned()).expect("the panic has a message")
}

/// A list that tasks append to.
#[derive(Clone, Default)]
struct Log<T>(Arc<Mutex<Vec<T>>>);

impl<T: Clone> Log<T> {
    fn push(&self, entry: T) {
        self.0.lock().expect("no task has panicked").push(entry);
    }

    fn entries(&self) -> Vec<T> {
        self.0.lock().expect("no task has panicked").clone()
    }
}

/// Covers what the crate implements itself. Everything else is tokio's own code.
#[test]
fn every_public_function_and_type_occurs_in_a_program() {
    let read = |paths: &str| -> String {
        let read = |path| std::fs::read_to_string(path).expect("the file exists");
        let files = paths.split(' ').flat_map(std::fs::read_dir).flatten().flatten();
        let files = files.map(|file| file.path()).filter(|path| path.is_file());
        files.filter(|path| !path.ends_with("world.rs")).map(read).collect()
    };
    let programs = read("portable");
    let words: Vec<&str> = programs.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
    let facade = read("../tokio/src ../tokio/src/sync ../tokio/src/task ../tokio/src/time");
    let names =
        ["pub fn ", "pub async fn ", "pub struct "].map(|start| facade.split(start).skip(1));
    let names = names.into_iter().flatten().filter_map(|rest| rest.split(['(', '<', ' ']).next());
    let (covered, missing): (Vec<_>, Vec<_>) =
        names.filter(|name| !name.starts_with('$')).partition(|name| words.contains(name));
    assert!(covered.len() > 80 && missing.is_empty(), "no program uses {missing:?}");
}
