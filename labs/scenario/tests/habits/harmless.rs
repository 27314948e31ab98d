//! Harmless habits: the same seed produces the same run.

use super::suite::{Habit, Turn, habit};
// The labs' crates import these macros in every file.
use labrpc::{eprintln, print, println};
use rand::RngExt;
use std::cell::Cell;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::time::{Duration, Instant, SystemTime};
use tracecheck_schema::Node;

#[rustfmt::skip]
pub(crate) fn habits() -> Vec<Habit> {
    vec![
        habit!("habit_hash_map", hash_map, "Iterating over a HashMap.",
            "The order is different in every process, and so is the trace.", None),
        habit!("habit_hash_set", hash_set, "Taking the first element of a HashSet.",
            "The order is different in every process, and so is the trace.", None),
        habit!("habit_rand", rand, "Calling rand::rng().",
            "The numbers come from the operating system, so every trace is different.", None),
        habit!("habit_instant", instant, "Reading std::time::Instant.",
            "The code measures real time: microseconds instead of the run's milliseconds. Every \
             trace is different.", None),
        habit!("habit_system_time", system_time, "Reading std::time::SystemTime.",
            "The code measures real time: microseconds instead of the run's milliseconds. Every \
             trace is different.", None),
        habit!("habit_select", select, "Using tokio::select! with several branches that are ready.",
            "The real tokio selects the branch with a random generator that all runs of the \
             process share, so the result depends on the tests that ran before.", None),
        habit!("habit_spawn", spawn, "Spawning tasks with tokio::spawn that sleep, time out and tick.",
            "The real tokio panics, because there is no reactor running.", None),
        habit!("habit_std_instant", std_instant, "Converting a std::time::Instant into a tokio Instant.",
            "The code measures real time, so every trace is different.", None),
        habit!("habit_greedy", greedy, "A task that only awaits what is already available.",
            "The task never lets another one run.", None),
        habit!("habit_prints", prints, "Calling println!, eprintln! and tracing::info!.",
            "The lines have no timestamps, and appear between the names of the tests.", None),
        habit!("habit_orphan", orphan, "Calling tokio::spawn on a node that crashes: the task ends \
                                        with the node.",
            "In the real tokio the task belongs to the process, and continues after the crash.", None),
    ]
}

async fn hash_map(turn: Turn) -> u64 {
    let map: HashMap<u64, u64> = (0..8).map(|key| (key, key * turn.round)).collect();
    map.iter().fold(0, |folded, (key, value)| folded * 7 + key + value) % 10_007
}

async fn hash_set(turn: Turn) -> u64 {
    let set: HashSet<String> = (0..8).map(|key| format!("{key}/{}", turn.me)).collect();
    set.iter().next().map_or(0, |first| u64::from(first.as_bytes()[0]))
}

async fn rand(_: Turn) -> u64 {
    rand::rng().random_range(0..1_000_000)
}

async fn instant(turn: Turn) -> u64 {
    let before = Instant::now();
    turn.host.sleep_until(turn.host.now() + Duration::from_micros(turn.round)).await;
    before.elapsed().as_nanos() as u64 / 100
}

async fn system_time(_: Turn) -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    since.map_or(0, |since| since.as_nanos() as u64 / 1_000)
}

async fn std_instant(turn: Turn) -> u64 {
    let before = tokio::time::Instant::from(Instant::now());
    tokio::time::sleep(Duration::from_micros(turn.round)).await;
    before.elapsed().as_nanos() as u64 / 100
}

async fn greedy(turn: Turn) -> u64 {
    let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
    let other = tokio::spawn(async {});
    let mut messages = turn.round;
    while !other.is_finished() {
        sender.send(messages).expect("the receiver still exists");
        messages = receiver.recv().await.unwrap_or(0) + 1;
    }
    messages
}

async fn prints(turn: Turn) -> u64 {
    print!("round ");
    println!("{}", turn.round);
    tracing::info!(server = %turn.me, "works");
    eprintln!("done");
    turn.round
}

async fn select(_: Turn) -> u64 {
    let mut number = 0;
    for _ in 0..4 {
        let branch = tokio::select! {
            _ = async {} => 1,
            _ = async {} => 2,
            _ = async {} => 3,
            _ = async {} => 4,
        };
        number = number * 5 + branch;
    }
    number
}

/// The real tokio picks `select!` branches independently of the seed.
pub(crate) fn real_tokio() -> Habit {
    habit!(
        "real_tokio",
        real_select,
        "Using select! of the real tokio with several branches that are ready.",
        "",
        None
    )
}

async fn real_select(_: Turn) -> u64 {
    let mut number = 0;
    for _ in 0..4 {
        let branch = real_tokio::select! {
            _ = async {} => 1,
            _ = async {} => 2,
            _ = async {} => 3,
            _ = async {} => 4,
        };
        number = number * 5 + branch;
    }
    number
}

async fn spawn(turn: Turn) -> u64 {
    let delay = Duration::from_micros(100 * (turn.round % 7));
    let task = tokio::spawn(async move {
        tokio::time::sleep(delay).await;
        let mut interval = tokio::time::interval(Duration::from_millis(1));
        for _ in 0..3 {
            interval.tick().await;
        }
        3
    });
    let pending_task = tokio::spawn(std::future::pending::<()>());
    let timeout_result = tokio::time::timeout(Duration::from_millis(2), pending_task).await;
    let number = task.await.unwrap_or(100);
    number
        + u64::from(timeout_result.is_err())
        + tokio::time::Instant::now().elapsed().as_nanos() as u64
}

async fn orphan(turn: Turn) -> u64 {
    let ticks = Rc::new(Cell::new(0));
    let node = Node::Client(100 * u32::from(turn.me.0) + turn.round as u32);
    let task_ticks = ticks.clone();
    turn.sim.start(node).spawn(Box::pin(async move {
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(Duration::from_micros(100)).await;
                task_ticks.set(task_ticks.get() + 1);
            }
        });
    }));
    tokio::time::sleep(Duration::from_millis(1)).await;
    turn.sim.crash(node);
    let before = ticks.get();
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert_eq!((before > 5, ticks.get()), (true, before), "the task outlived its node");
    before + turn.round
}
