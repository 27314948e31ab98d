//! Sleeping.
//!
//! A simulated sleep sets its timer when it is first polled.

use super::{Duration, FAR_FUTURE, Instant};
use crate::world::{Alarm, current_node};
use pin_project_lite::pin_project;
use real::task::coop::poll_proceed;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker, ready};

/// Completes after `duration`: exactly in virtual time, and rounded up to a millisecond in real
/// time.
///
/// # Panics
/// Panics on a real system outside a runtime.
#[track_caller]
pub fn sleep(duration: Duration) -> Sleep {
    sleep_until(Instant::now() + duration.min(FAR_FUTURE))
}

/// Completes at `deadline`.
///
/// # Panics
/// Panics on a real system outside a runtime.
#[track_caller]
pub fn sleep_until(deadline: Instant) -> Sleep {
    let timer = match current_node() {
        Some(_) => Timer::Simulated { alarm: None },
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
        Simulated { alarm: Option<Arc<Alarm>> },
    }
}

impl Sleep {
    /// Returns the instant at which this sleep completes.
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Returns whether the deadline has passed.
    pub fn is_elapsed(&self) -> bool {
        Instant::now() >= self.deadline
    }

    /// Sets a new deadline. A sleep that has already completed can then be awaited again.
    pub fn reset(self: Pin<&mut Self>, deadline: Instant) {
        let this = self.project();
        *this.deadline = deadline;
        match this.timer.project() {
            TimerProjection::Real { sleep } => sleep.reset(deadline.into_real()),
            TimerProjection::Simulated { alarm } => {
                // Cancel the alarm. If a task is waiting for it, set the new one on its behalf,
                // because it will not poll again until it is woken.
                let Some(cancelled) = alarm.take() else { return };
                let Some(waker) = cancelled.waker.take() else { return };
                drop(cancelled);
                if current_node().is_none() || poll_alarm(alarm, deadline, &waker).is_ready() {
                    waker.wake();
                }
            }
        }
    }
}

/// Sets the alarm if there is none yet, and waits for it.
fn poll_alarm(alarm: &mut Option<Arc<Alarm>>, deadline: Instant, waker: &Waker) -> Poll<()> {
    let alarm = match alarm {
        Some(alarm) => alarm,
        None => {
            let node = current_node().expect("a simulated sleep is polled by its node's tasks");
            if deadline.since_start() <= node.now() {
                return Poll::Ready(());
            }
            let alarm = alarm.insert(Arc::default());
            node.set_alarm(deadline.since_start(), Arc::downgrade(alarm));
            alarm
        }
    };
    if alarm.has_rung.load(Ordering::Relaxed) {
        return Poll::Ready(());
    }
    alarm.waker.register(waker);
    Poll::Pending
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.project();
        match this.timer.project() {
            TimerProjection::Real { sleep } => sleep.poll(cx),
            TimerProjection::Simulated { alarm } => {
                // Like every tokio future, yield to other tasks once the cooperative budget is
                // exhausted.
                let budget = ready!(poll_proceed(cx));
                ready!(poll_alarm(alarm, *this.deadline, cx.waker()));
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
