//! Sleeping.
//!
//! A simulated sleep sets its timer when it is first polled.

use super::{Duration, Instant};
use crate::world::{LocalBoxFuture, current_node};
use pin_project_lite::pin_project;
use real::task::coop::poll_proceed;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// Completes after `duration`: exactly in virtual time, and rounded up to a millisecond in real
/// time.
///
/// # Panics
/// Panics on a real system outside a runtime.
#[track_caller]
pub fn sleep(duration: Duration) -> Sleep {
    sleep_until(Instant::now().checked_add(duration).unwrap_or_else(Instant::far_future))
}

/// Completes at `deadline`.
///
/// # Panics
/// Panics on a real system outside a runtime.
#[track_caller]
pub fn sleep_until(deadline: Instant) -> Sleep {
    let timer = match current_node() {
        Some(_) => Timer::Simulated { wait: None, elapsed: false },
        None => Timer::Real { sleep: real::time::sleep_until(deadline.into_real()) },
    };
    Sleep { deadline, timer }
}

pin_project! {
    /// Returned by [`sleep`] and [`sleep_until`].
    #[must_use = "futures do nothing unless you `.await` or poll them"]
    pub struct Sleep {
        deadline: Instant,
        #[pin]
        timer: Timer,
    }
}

pin_project! {
    // Pinned in both cases, because tokio's own sleep must be.
    #[project = TimerProjection]
    enum Timer {
        Real { #[pin] sleep: real::time::Sleep },
        Simulated { wait: Option<LocalBoxFuture<'static, ()>>, elapsed: bool },
    }
}

impl Sleep {
    /// Returns the instant at which this sleep completes.
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Returns whether the deadline has passed.
    pub fn is_elapsed(&self) -> bool {
        match &self.timer {
            Timer::Real { sleep } => sleep.is_elapsed(),
            Timer::Simulated { elapsed, .. } => *elapsed || Instant::now() >= self.deadline,
        }
    }

    /// Sets a new deadline. A sleep that has already completed can then be awaited again.
    pub fn reset(self: Pin<&mut Self>, deadline: Instant) {
        let this = self.project();
        *this.deadline = deadline;
        match this.timer.project() {
            TimerProjection::Real { sleep } => sleep.reset(deadline.into_real()),
            TimerProjection::Simulated { wait, elapsed } => (*wait, *elapsed) = (None, false),
        }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.project();
        match this.timer.project() {
            TimerProjection::Real { sleep } => sleep.poll(cx),
            TimerProjection::Simulated { wait, elapsed } => {
                // Like every tokio future, yield to other tasks once the cooperative budget is
                // exhausted.
                let budget = ready!(poll_proceed(cx));
                if *elapsed {
                    budget.made_progress();
                    return Poll::Ready(());
                }
                let start_timer = || {
                    let node =
                        current_node().expect("a simulated sleep is polled by its node's tasks");
                    node.sleep_until(this.deadline.since_start())
                };
                ready!(wait.get_or_insert_with(start_timer).as_mut().poll(cx));
                (*wait, *elapsed) = (None, true);
                budget.made_progress();
                Poll::Ready(())
            }
        }
    }
}

impl fmt::Debug for Sleep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sleep").field("deadline", &self.deadline).finish()
    }
}
