//! Protects a thread, and tests whether protection works.

use crate::platform;
use crate::state::{OnStuck, STATE, forbid_blocking, set_now, take_misuse};
use std::marker::PhantomData;
use std::time::{Duration, Instant, SystemTime};

/// A guard that protects the current thread until the guard is dropped.
#[derive(Debug)]
pub struct ProtectionGuard(PhantomData<*const ()>);

impl Drop for ProtectionGuard {
    fn drop(&mut self) {
        STATE.with(|state| state.enabled.set(false));
        platform::end();
    }
}

/// The limits beyond which a protected thread counts as stuck.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum number of bytes that the thread may allocate.
    pub memory: usize,
    /// Maximum time to wait for a lock or for a message from another thread, in real time; at least
    /// one microsecond.
    pub lock_wait: Duration,
}

/// Protects the current thread, which must be freshly spawned. From now on, its random bytes are
/// determined by the seed, and its clocks report the time set by [`set_now`]. If the thread gets
/// stuck, `on_stuck` is called.
pub fn protect(seed: u64, limits: Limits, on_stuck: OnStuck) -> ProtectionGuard {
    platform::begin();
    STATE.with(|state| {
        state.now.set(0);
        state.rng_state.set(seed);
        state.allocated.set(0);
        state.memory_limit.set(isize::try_from(limits.memory).unwrap_or(isize::MAX));
        state.lock_wait.set(limits.lock_wait);
        state.on_stuck.set(Some(on_stuck));
        state.enabled.set(true);
    });
    ProtectionGuard(PhantomData)
}

/// The isolation guarantees that this process can give a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Guarantee {
    /// `Instant` and `SystemTime` report virtual time.
    pub clock: bool,
    /// The operating system's random bytes are determined by the seed.
    pub randomness: bool,
    /// The iteration order of a `HashMap` is determined by the seed.
    pub hash_order: bool,
    /// Threads, blocking sleeps and deadlocks are detected.
    pub threads: bool,
}

impl Guarantee {
    /// Tests which guarantees hold in this process.
    pub fn test() -> Guarantee {
        std::thread::spawn(test_this_thread).join().unwrap_or_default()
    }

    /// Returns whether all guarantees hold.
    pub fn is_complete(&self) -> bool {
        self.clock && self.randomness && self.hash_order && self.threads
    }
}

fn test_this_thread() -> Guarantee {
    let limits = Limits { memory: usize::MAX, lock_wait: Duration::from_secs(1) };
    let _guard = protect(7, limits, |_, _| ());

    // Check that both clocks follow virtual time. Its start is arbitrary.
    set_now(12_345_000_000_000);
    let instant = Instant::now();
    let time = SystemTime::now();
    set_now(12_346_000_000_000);
    let second = Duration::from_secs(1);
    let clock = instant.elapsed() == second && time.elapsed().ok() == Some(second);

    // Check that the keys of a hash map come from our generator.
    let count_draws = || STATE.with(|state| state.draws.get());
    let draws_before = count_draws();
    drop(std::hash::RandomState::new());
    let hash_order = count_draws() > draws_before;

    // Check that starting a thread is refused and reported.
    forbid_blocking(true);
    let refused = std::thread::Builder::new().spawn(|| ()).is_err();
    forbid_blocking(false);
    let threads = refused && take_misuse().is_some();

    Guarantee { clock, randomness: platform::is_getrandom_interposed(), hash_order, threads }
}
