//! Futures with a deadline.
//!
//! Each poll checks the future first and then the clock, so a completed future never times out.

use super::error::Elapsed;
use super::{Duration, Instant, Sleep, sleep, sleep_until};
use pin_project_lite::pin_project;
use real::task::coop::{has_budget_remaining, unconstrained};
use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::task::{Context, Poll};

/// Returns the future's result, or [`Elapsed`] after `duration`. Dropping this future drops the
/// inner one.
///
/// # Panics
/// Panics on a real system outside a runtime.
#[track_caller]
pub fn timeout<F: IntoFuture>(duration: Duration, future: F) -> Timeout<F::IntoFuture> {
    Timeout { value: future.into_future(), delay: sleep(duration) }
}

/// Returns the future's result, or [`Elapsed`] at `deadline`.
///
/// # Panics
/// Panics on a real system outside a runtime.
#[track_caller]
pub fn timeout_at<F: IntoFuture>(deadline: Instant, future: F) -> Timeout<F::IntoFuture> {
    Timeout { value: future.into_future(), delay: sleep_until(deadline) }
}

pin_project! {
    /// Returned by [`timeout`] and [`timeout_at`].
    #[must_use = "futures do nothing unless you `.await` or poll them"]
    #[derive(Debug)]
    pub struct Timeout<T> {
        #[pin]
        value: T,
        #[pin]
        delay: Sleep,
    }
}

impl<T> Timeout<T> {
    /// Returns a reference to the inner future.
    pub fn get_ref(&self) -> &T {
        &self.value
    }

    /// Returns a mutable reference to the inner future.
    pub fn get_mut(&mut self) -> &mut T {
        &mut self.value
    }

    /// Returns the inner future without its deadline.
    pub fn into_inner(self) -> T {
        self.value
    }
}

impl<T: Future> Future for Timeout<T> {
    type Output = Result<T::Output, Elapsed>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let had_budget = has_budget_remaining();
        if let Poll::Ready(value) = this.value.poll(cx) {
            return Poll::Ready(Ok(value));
        }
        // Even if the future has used up its task's budget, the clock must still be checked.
        let expired = if had_budget && !has_budget_remaining() {
            Pin::new(&mut unconstrained(this.delay)).poll(cx)
        } else {
            this.delay.poll(cx)
        };
        expired.map(|()| Err(Elapsed(())))
    }
}
