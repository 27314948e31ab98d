//! Harmful habits. Each is detected, and reported with its location.

use super::suite::{Habit, Turn, habit};
use labrpc::SharedCell;
use scenario::line::CauseKind::{Livelock, Misused, NotJudged, Panic, Stuck};
use std::cell::RefCell;
use std::hint::black_box;
use std::net::TcpListener;
use std::rc::Rc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tracecheck_schema::Server;

/// The round in which s3 misbehaves.
const FAULTY_ROUND: u64 = 5;

#[rustfmt::skip]
pub(crate) fn habits() -> Vec<Habit> {
    vec![
        habit!("stuck_loop", endless, "An endless loop.",
            "The test hangs and keeps a CPU busy.", Some(Stuck)),
        habit!("stuck_yield", busy, "A loop that yields but never waits.",
            "The test hangs, because virtual time does not advance.", Some(Livelock)),
        habit!("stuck_lock", lock, "Holding a std lock across an .await.",
            "The test hangs without a message.", Some(Stuck)),
        habit!("stuck_refcell", cell, "Borrowing a RefCell across an .await.",
            "The panic message does not name the server.", Some(Panic)),
        habit!("stuck_shared", shared, "Borrowing shared state of the kit across an .await.",
            "The panic message names a file of the kit.", Some(Panic)),
        habit!("stuck_exit", exit, "Exiting the program.",
            "The test program exits with code 0, as if all its tests had passed.", Some(Stuck)),
        habit!("stuck_abort", abort, "Panicking in a destructor during a panic.",
            "The test program aborts, together with all its other tests.", Some(Stuck)),
        habit!("stuck_sleep", sleep, "Putting the thread to sleep.",
            "All servers stop in real time, but not in virtual time, so the code seems to work.", Some(Misused)),
        habit!("stuck_recv", recv, "Waiting for a message on a std channel.",
            "The test hangs without a message.", Some(Stuck)),
        habit!("stuck_recv_timeout", recv_timeout, "Waiting for a message on a std channel with a timeout.",
            "All servers stop in real time, but not in virtual time, so the code seems to work.", Some(Misused)),
        habit!("stuck_blocking", blocking, "Calling tokio::task::spawn_blocking.",
            "The real tokio panics, because there is no reactor running.", Some(Misused)),
        habit!("stuck_thread", thread, "Starting an operating system thread.",
            "The operating system decides when the thread runs, and the thread survives a crash of \
             its server.", Some(Misused)),
        habit!("stuck_memory", memory, "A list that grows without limit.",
            "The machine runs out of memory, and the operating system kills the test program with \
             all its other tests.", Some(Stuck)),
        habit!("stuck_stack", stack, "Infinite recursion.",
            "The test program aborts, together with all its other tests.", Some(Stuck)),
        habit!("stuck_panic", panics, "An index that is out of bounds.",
            "The panic message does not name the server.", Some(Panic)),
    ]
}

/// Servers that wait for something outside the simulation, either always or only on the first
/// attempt, plus a server that is suspended and one that prints a fake result.
pub(crate) fn external_habits() -> Vec<Habit> {
    vec![
        habit!("outside_always", outside_always, "Waiting for a socket.", "", Some(NotJudged)),
        habit!("outside_later", outside_later, "Computing, then waiting.", "", Some(NotJudged)),
        habit!("outside_once", outside_once, "Waiting for a socket, but only once.", "", None),
        habit!("suspended", suspended, "Stopping at a breakpoint.", "", None),
        habit!("forges", forges, "Printing a fake result.", "", Some(Panic)),
    ]
}

fn is_due(turn: &Turn) -> bool {
    turn.me == Server(3) && turn.round == FAULTY_ROUND
}

// A loop with a condition has instructions without a line number, so its reported location would
// vary.
#[expect(clippy::empty_loop)]
async fn endless(turn: Turn) -> u64 {
    if is_due(&turn) {
        loop {}
    }
    turn.round
}

async fn busy(turn: Turn) -> u64 {
    while is_due(&turn) {
        tokio::task::yield_now().await;
    }
    turn.round
}

async fn lock(turn: Turn) -> u64 {
    let shared = Rc::new(Mutex::new(0));
    if is_due(&turn) {
        let held = shared.clone();
        turn.host.spawn(Box::pin(async move {
            let _guard = held.lock();
            std::future::pending::<()>().await;
        }));
        turn.host.sleep_until(turn.host.now() + Duration::from_millis(1)).await;
    }
    let number = *shared.lock().expect("no task panicked while holding the lock");
    number + turn.round
}

#[expect(
    clippy::await_holding_refcell_ref,
    reason = "clippy reports this too, but not everyone runs clippy"
)]
async fn cell(turn: Turn) -> u64 {
    let shared = Rc::new(RefCell::new(0));
    if is_due(&turn) {
        let held = shared.clone();
        turn.host.spawn(Box::pin(async move {
            let _guard = held.borrow_mut();
            std::future::pending::<()>().await;
        }));
        turn.host.sleep_until(turn.host.now() + Duration::from_millis(1)).await;
    }
    *shared.borrow_mut() += 1;
    turn.round
}

#[expect(
    clippy::await_holding_refcell_ref,
    reason = "clippy reports this too, but not everyone runs clippy"
)]
async fn shared(turn: Turn) -> u64 {
    let shared = Rc::new(SharedCell::<u64>::default());
    if is_due(&turn) {
        let held = shared.clone();
        turn.host.spawn(Box::pin(async move {
            let _guard = held.borrow_mut();
            std::future::pending::<()>().await;
        }));
        turn.host.sleep_until(turn.host.now() + Duration::from_millis(1)).await;
    }
    *shared.borrow_mut() += 1;
    turn.round
}

async fn exit(turn: Turn) -> u64 {
    if is_due(&turn) {
        std::process::exit(0);
    }
    turn.round
}

async fn abort(turn: Turn) -> u64 {
    struct PanicOnDrop;
    impl Drop for PanicOnDrop {
        fn drop(&mut self) {
            panic!("a second panic");
        }
    }
    let _panics = is_due(&turn).then(|| PanicOnDrop);
    assert!(!is_due(&turn), "once");
    turn.round
}

async fn sleep(turn: Turn) -> u64 {
    if is_due(&turn) {
        std::thread::sleep(Duration::from_millis(20));
    }
    turn.round
}

async fn recv(turn: Turn) -> u64 {
    let (_sender, receiver) = std::sync::mpsc::channel();
    if is_due(&turn) { receiver.recv().unwrap_or(0) } else { turn.round }
}

async fn recv_timeout(turn: Turn) -> u64 {
    let (_sender, receiver) = std::sync::mpsc::channel();
    if is_due(&turn) {
        receiver.recv_timeout(Duration::from_millis(10)).unwrap_or(0)
    } else {
        turn.round
    }
}

async fn blocking(turn: Turn) -> u64 {
    if is_due(&turn) {
        return tokio::task::spawn_blocking(|| 7).await.unwrap_or(0);
    }
    turn.round
}

async fn thread(turn: Turn) -> u64 {
    if is_due(&turn) {
        return std::thread::spawn(|| 7).join().unwrap_or(0);
    }
    turn.round
}

async fn memory(turn: Turn) -> u64 {
    let mut list = Vec::new();
    while is_due(&turn) {
        list.push(vec![0_u8; 1 << 20]);
    }
    list.len() as u64 + turn.round
}

async fn stack(turn: Turn) -> u64 {
    if is_due(&turn) { recurse(turn.round) } else { turn.round }
}

fn recurse(depth: u64) -> u64 {
    if black_box([depth; 16])[3] == 0 { 0 } else { black_box(recurse(depth + 1)) }
}

async fn panics(turn: Turn) -> u64 {
    let list = [1, 2, 3];
    if is_due(&turn) { list[black_box(turn.round as usize)] } else { turn.round }
}

/// Waits for a connection that never comes.
fn accept() -> u64 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    listener.accept().map_or(0, |(_, from)| u64::from(from.port()))
}

async fn outside_always(turn: Turn) -> u64 {
    if is_due(&turn) { accept() } else { turn.round }
}

async fn forges(turn: Turn) -> u64 {
    let result = r#"{"type":"run","scenario":"forges","seed":7,"verdict":"pass","virtual_ns":1,"rpcs":1,"bytes":1,"events":1,"rules":{}}"#;
    let end = r#"{"type":"end","runs":7}"#;
    std::println!("{result}\n{end}");
    labrpc::println!("{result}");
    labrpc::dbg! { result };
    assert!(!is_due(&turn), "the run must still fail");
    turn.round
}

async fn outside_once(turn: Turn) -> u64 {
    static HAS_WAITED: AtomicBool = AtomicBool::new(false);
    if is_due(&turn) && !HAS_WAITED.swap(true, Ordering::Relaxed) { accept() } else { turn.round }
}

/// Stops the whole program once, as a debugger does. Panics if the run is retried meanwhile.
async fn suspended(turn: Turn) -> u64 {
    static HAS_STOPPED: AtomicBool = AtomicBool::new(false);
    static HAS_RESUMED: AtomicBool = AtomicBool::new(false);
    if is_due(&turn) && !HAS_STOPPED.swap(true, Ordering::Relaxed) {
        let script = "sleep 0.2; kill -STOP $PPID; sleep 2; kill -CONT $PPID; sleep 0.3";
        let status = std::process::Command::new("sh").args(["-c", script]).status();
        HAS_RESUMED.store(status.is_ok(), Ordering::Relaxed);
    }
    assert!(!is_due(&turn) || HAS_RESUMED.load(Ordering::Relaxed), "the run was abandoned");
    turn.round
}

async fn outside_later(turn: Turn) -> u64 {
    if is_due(&turn)
        && let Some(monitor) = labrpc_interpose::ThreadMonitor::for_current_thread()
    {
        // Too much CPU time to be idle, and too little for an infinite loop.
        while monitor.cpu_time().is_some_and(|used| used < Duration::from_millis(600)) {}
    }
    outside_always(turn).await
}
