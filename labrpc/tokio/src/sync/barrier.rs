//! tokio's barrier, based on our [`watch`].

use super::watch;
use std::sync::{Mutex, PoisonError};

/// Lets a number of tasks wait for each other.
#[derive(Debug)]
pub struct Barrier {
    state: Mutex<State>,
    /// The last generation that was released. Each time the barrier fills up is a generation.
    released: watch::Receiver<usize>,
    task_count: usize,
}

#[derive(Debug)]
struct State {
    release_sender: watch::Sender<usize>,
    arrived: usize,
    generation: usize,
}

impl Barrier {
    /// Creates a barrier for `n` tasks; 0 counts as 1.
    pub fn new(n: usize) -> Barrier {
        let (release_sender, released) = watch::channel(0);
        Barrier {
            state: Mutex::new(State { release_sender, arrived: 0, generation: 1 }),
            released,
            task_count: n.max(1),
        }
    }

    /// Waits until `n` tasks have called this method. The last one to arrive is the leader. A task
    /// that is dropped while waiting still counts.
    pub async fn wait(&self) -> BarrierWaitResult {
        let Some(generation) = self.arrive() else { return BarrierWaitResult(true) };
        let mut released = self.released.clone();
        // This cannot fail, because the sender lives as long as the barrier.
        let _ = released.wait_for(|released| *released >= generation).await;
        BarrierWaitResult(false)
    }

    /// Returns the generation to wait for, or `None` if this task was the last one and has opened
    /// the barrier.
    fn arrive(&self) -> Option<usize> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let generation = state.generation;
        state.arrived += 1;
        if state.arrived < self.task_count {
            return Some(generation);
        }
        state.release_sender.send_replace(generation);
        state.arrived = 0;
        state.generation += 1;
        None
    }
}

/// The result of [`Barrier::wait`].
#[derive(Debug, Clone)]
pub struct BarrierWaitResult(bool);

impl BarrierWaitResult {
    /// Returns whether this task was the last to arrive. This is true for exactly one of the tasks.
    pub fn is_leader(&self) -> bool {
        self.0
    }
}
