//! Tests that protected threads behave as intended, and that other threads are unaffected.

use labrpc_interpose::{
    Guarantee, Limits, Misuse, Stuck, ThreadMonitor, forbid_blocking, protect, set_now, take_misuse,
};
use libtest_mimic::{Arguments, Trial};
use rand::RngExt;
use std::backtrace::Backtrace;
use std::collections::HashMap;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

/// Internal: set for a process that only runs [`race_first_waits`].
const FIRST_WAITS_VAR: &str = "RAFTLAB_FIRST_WAITS";

fn main() -> ExitCode {
    if std::env::var_os(FIRST_WAITS_VAR).is_some() {
        race_first_waits();
        return ExitCode::SUCCESS;
    }
    let portable: [(&str, fn()); 2] = [
        ("other_threads_are_unaffected", other_threads),
        ("threads_can_wait_concurrently", concurrent_first_waits),
    ];
    let linux_only: [(&str, fn()); 12] = [
        ("exit_is_intercepted", process_exit),
        ("the_guarantee_is_complete", guarantee_is_complete),
        ("clocks_show_virtual_time", clocks_show_virtual_time),
        ("the_seed_determines_random_bytes", randomness),
        ("a_sleep_is_detected_and_takes_no_time", sleep_is_detected),
        ("no_thread_can_be_started", thread_spawn),
        ("a_misuse_while_other_threads_take_backtraces", concurrent_backtraces),
        ("a_timed_wait_is_detected", timed_wait_is_detected),
        ("a_deadlock_is_detected", deadlock),
        ("memory_is_counted", memory),
        ("infinite_loops_and_recursion_are_detected", infinite_loop_and_recursion),
        ("a_stack_overflow_in_the_allocator_is_detected", overflow_in_allocator),
    ];
    let is_supported =
        cfg!(all(target_os = "linux", target_env = "gnu", not(target_feature = "crt-static")));
    let make_trial = |(name, test): (&str, fn())| {
        Trial::test(name, move || {
            test();
            Ok(())
        })
    };
    let linux_only =
        linux_only.into_iter().map(|test| make_trial(test).with_ignored_flag(!is_supported));
    let tests = portable.into_iter().map(make_trial).chain(linux_only).collect();
    let failed = libtest_mimic::run(&Arguments::from_args(), tests).has_failed();
    labrpc_interpose::end_program(if failed { 101 } else { 0 })
}

/// Two threads perform the process's first waits at the same time.
fn race_first_waits() {
    static READY: AtomicUsize = AtomicUsize::new(0);
    let wait = || {
        READY.fetch_add(1, Ordering::SeqCst);
        while READY.load(Ordering::SeqCst) < 2 {
            std::hint::spin_loop();
        }
        thread::park_timeout(Duration::from_nanos(1));
    };
    let other = thread::spawn(wait);
    wait();
    other.join().expect("the thread ends");
}

/// Locks are built on the C library's functions, so the code that looks up those functions must not
/// take a lock.
fn concurrent_first_waits() {
    let program = std::env::current_exe().expect("a running program has a path");
    for _ in 0..100 {
        let out =
            Command::new(&program).env(FIRST_WAITS_VAR, "1").output().expect("the program starts");
        assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    }
}

const LIMITS: Limits = Limits { memory: 1 << 26, lock_wait: Duration::from_millis(50) };

/// Runs `action` on a new, protected thread.
fn run_protected<T: Send + 'static>(seed: u64, action: impl FnOnce() -> T + Send + 'static) -> T {
    let action = move || {
        let _guard = protect(seed, LIMITS, |_, _| ());
        action()
    };
    thread::spawn(action).join().expect("the thread does not panic")
}

/// Runs `action` on a new thread until it gets stuck. Returns the reason and the backtrace.
fn run_until_stuck(action: impl FnOnce() + Send + 'static) -> (Stuck, String) {
    static REPORT: Mutex<Option<mpsc::Sender<(Stuck, String)>>> = Mutex::new(None);
    static SERIAL: Mutex<()> = Mutex::new(());
    fn report(reason: Stuck, backtrace: Backtrace) {
        let sender =
            REPORT.lock().expect("the lock is not poisoned").take().expect("a test is listening");
        sender.send((reason, backtrace.to_string())).expect("a test is listening");
    }
    let _serial = SERIAL.lock();
    let (sender, receiver) = mpsc::channel();
    *REPORT.lock().expect("the lock is not poisoned") = Some(sender);
    let (monitor_sender, monitor) = mpsc::channel();
    thread::spawn(move || {
        monitor_sender
            .send(ThreadMonitor::for_current_thread().expect("a thread has a clock"))
            .expect("the receiver exists");
        let _guard = protect(1, LIMITS, report);
        forbid_blocking(true);
        action();
    });
    let monitor = monitor.recv().expect("the thread starts");
    loop {
        if let Ok(report) = receiver.recv_timeout(Duration::from_millis(20)) {
            return report;
        }
        if monitor.cpu_time().expect("the thread does not end") > Duration::from_millis(200) {
            monitor.stop_loop();
        }
    }
}

fn guarantee_is_complete() {
    assert!(Guarantee::test().is_complete(), "{:?}", Guarantee::test());
}

fn clocks_show_virtual_time() {
    run_protected(1, || {
        let instant = Instant::now();
        let time = SystemTime::now();
        set_now(2_500_000_001);
        assert_eq!(instant.elapsed(), Duration::from_nanos(2_500_000_001));
        assert_eq!(time.elapsed().ok(), Some(Duration::from_nanos(2_500_000_001)));
    });
}

/// Returns the iteration order of a map, and a random number.
fn sample_randomness() -> (Vec<u32>, u64) {
    let map: HashMap<u32, ()> = (0..64).map(|key| (key, ())).collect();
    (map.into_keys().collect(), rand::rng().random())
}

fn randomness() {
    assert_eq!(run_protected(5, sample_randomness), run_protected(5, sample_randomness));
    let first = run_protected(5, sample_randomness);
    let second = run_protected(6, sample_randomness);
    assert!(first.0 != second.0 && first.1 != second.1);
}

fn sleep_is_detected() {
    let start = Instant::now();
    let misuse = run_protected(1, || {
        forbid_blocking(true);
        thread::sleep(Duration::from_secs(3_600));
        forbid_blocking(false);
        take_misuse().map(|(kind, backtrace)| (kind, backtrace.to_string()))
    });
    let (kind, backtrace) = misuse.expect("the misuse is detected");
    assert_eq!(kind, Misuse::Sleep(Duration::from_secs(3_600)));
    assert!(
        backtrace.contains("interpose.rs") && start.elapsed() < Duration::from_secs(3_000),
        "{backtrace}"
    );
}

fn thread_spawn() {
    let misuse = run_protected(1, || {
        let allowed = thread::Builder::new().spawn(|| 7).map(thread::JoinHandle::join);
        forbid_blocking(true);
        let refused = thread::Builder::new().spawn(|| 7).is_err();
        forbid_blocking(false);
        (allowed.is_ok(), refused, take_misuse().map(|(kind, _)| kind))
    });
    assert_eq!(misuse, (true, true, Some(Misuse::Thread)));
}

fn backtrace_at_depth(depth: u64) -> usize {
    if std::hint::black_box(depth) == 0 {
        Backtrace::force_capture().to_string().len()
    } else {
        backtrace_at_depth(depth - 1) + 1
    }
}

/// Recording a misuse takes a lock that all threads share. A thread that waits for it is not stuck.
fn concurrent_backtraces() {
    static DONE: AtomicBool = AtomicBool::new(false);
    static STUCK: AtomicBool = AtomicBool::new(false);
    let others = [0; 2].map(|_| {
        thread::spawn(|| {
            while !DONE.load(Ordering::SeqCst) {
                std::hint::black_box(backtrace_at_depth(20));
            }
        })
    });
    let (sender, receiver) = mpsc::channel();
    let misuse: Vec<Option<Misuse>> = (0..10)
        .map(|_| {
            let sender = sender.clone();
            thread::spawn(move || {
                let limits = Limits { lock_wait: Duration::from_micros(1), ..LIMITS };
                let _guard = protect(1, limits, |_, _| STUCK.store(true, Ordering::SeqCst));
                forbid_blocking(true);
                thread::sleep(Duration::from_secs(1));
                forbid_blocking(false);
                sender.send(take_misuse().map(|(kind, _)| kind)).expect("the receiver exists");
            });
            // A stuck thread never responds.
            while !STUCK.load(Ordering::SeqCst) {
                if let Ok(misuse) = receiver.recv_timeout(Duration::from_millis(20)) {
                    return misuse;
                }
            }
            None
        })
        .collect();
    DONE.store(true, Ordering::SeqCst);
    for other in others {
        other.join().expect("the thread does not panic");
    }
    assert_eq!(misuse, [Some(Misuse::Sleep(Duration::from_secs(1))); 10]);
}

fn timed_wait_is_detected() {
    let misuse = run_protected(1, || {
        forbid_blocking(true);
        let (_sender, receiver) = mpsc::channel::<()>();
        let timed_out = receiver.recv_timeout(Duration::from_secs(3_600)).is_err();
        forbid_blocking(false);
        (timed_out, take_misuse().map(|(kind, _)| kind))
    });
    assert_eq!(misuse, (true, Some(Misuse::Wait)));
    // The standard library waits with an absolute deadline, whereas this crate uses a relative
    // timeout.
    let misuse = run_protected(1, || {
        forbid_blocking(true);
        let condition = (parking_lot::Mutex::new(()), parking_lot::Condvar::new());
        let hour = Duration::from_secs(3_600);
        let timed_out =
            condition.1.wait_while_for(&mut condition.0.lock(), |()| true, hour).timed_out();
        forbid_blocking(false);
        (timed_out, take_misuse().map(|(kind, _)| kind))
    });
    assert_eq!(misuse, (true, Some(Misuse::Wait)));
}

/// Covers both the first thread to terminate the program and a later one, which the standard
/// library would block.
fn process_exit() {
    for _ in 0..2 {
        let (reason, backtrace) = run_until_stuck(|| std::process::exit(0));
        assert_eq!(reason, Stuck::Exit);
        assert!(backtrace.contains("process_exit"), "{backtrace}");
    }
    let (reason, _) = run_until_stuck(|| std::process::abort());
    assert!(matches!(reason, Stuck::Signal(_)), "{reason:?}");
}

fn deadlock() {
    let (reason, backtrace) = run_until_stuck(|| {
        let condition = (Mutex::new(()), Condvar::new());
        drop(condition.1.wait(condition.0.lock().expect("the lock is not poisoned")));
    });
    assert_eq!(reason, Stuck::Lock);
    assert!(backtrace.contains("Condvar"), "{backtrace}");
}

fn memory() {
    let (reason, backtrace) = run_until_stuck(|| {
        let mut blocks = Vec::new();
        loop {
            blocks.push(vec![1_u8; 4096]);
        }
    });
    assert_eq!(reason, Stuck::Memory);
    assert!(backtrace.contains("interpose.rs"), "{backtrace}");
    // Freed memory does not count.
    run_protected(1, || {
        for _ in 0..1_000 {
            std::hint::black_box(vec![1_u8; 1 << 20]);
        }
    });
}

fn recurse_forever(number: u64) -> u64 {
    if std::hint::black_box(number) == 0 { 0 } else { recurse_forever(number + 1) + 1 }
}

fn infinite_loop_and_recursion() {
    let (reason, backtrace) = run_until_stuck(|| {
        loop {
            // The loop allocates, so the signal may arrive inside the allocator.
            drop(std::hint::black_box(vec![1_u8; 16]));
        }
    });
    assert_eq!(reason, Stuck::Loop);
    assert!(backtrace.contains("interpose.rs"), "{backtrace}");
    let (reason, backtrace) = run_until_stuck(|| {
        std::hint::black_box(recurse_forever(1));
    });
    assert_eq!(reason, Stuck::Stack);
    assert!(backtrace.contains("recurse_forever"));
}

/// Allocates at every recursion depth.
fn recurse_and_allocate(depth: u64) -> u64 {
    if std::hint::black_box(depth) == 0 {
        return 0;
    }
    let padding = std::hint::black_box([1_u8; 512]);
    let allocation = std::hint::black_box(vec![padding[0]; 24]);
    recurse_and_allocate(depth + 1) + allocation.len() as u64
}

/// Starts the same recursion below `frames` small stack frames.
fn recurse_after_frames(frames: u64) -> u64 {
    if std::hint::black_box(frames) == 0 {
        recurse_and_allocate(1)
    } else {
        recurse_after_frames(frames - 1) + 1
    }
}

/// Where the stack overflows depends on where the recursion starts; in some of these runs, it
/// overflows inside the allocator.
fn overflow_in_allocator() {
    for frames in 0..32 {
        let (reason, backtrace) = run_until_stuck(move || {
            std::hint::black_box(recurse_after_frames(frames));
        });
        assert_eq!(reason, Stuck::Stack);
        assert!(backtrace.contains("recurse_and_allocate"), "{backtrace}");
    }
}

fn other_threads() {
    let before = Instant::now();
    thread::sleep(Duration::from_millis(2));
    assert!(before.elapsed() >= Duration::from_millis(2));
    assert!(
        SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970")
            > Duration::from_secs(1)
    );
    let sample_on_new_thread =
        || thread::spawn(sample_randomness).join().expect("the thread does not panic");
    assert_ne!(sample_on_new_thread(), sample_on_new_thread());
}
