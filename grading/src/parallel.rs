//! Processes many items in parallel, with a progress bar.

use indicatif::{ProgressBar, ProgressStyle};
use labs::error::CliError;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

/// Calls `work` on every item using `jobs` threads, and `on_result` on the results in item order.
/// `work` also receives its zero-based thread index.
///
/// # Errors
/// Returns the first error from `work`. Items in progress are finished, but no new ones are
/// started.
pub fn for_each<T: Sync, R: Send>(
    jobs: usize,
    items: &[T],
    bar: &ProgressBar,
    work: impl Fn(usize, &T) -> Result<R, CliError> + Sync,
    mut on_result: impl FnMut(R),
) -> Result<(), CliError> {
    let next = AtomicUsize::new(0);
    let first_error = Mutex::new(None);
    let (sender, receiver) = mpsc::channel();
    std::thread::scope(|scope| {
        // Each thread claims the next item until none is left.
        for job in 0..jobs.min(items.len()) {
            let sender = sender.clone();
            let next = &next;
            let first_error = &first_error;
            let work = &work;
            scope.spawn(move || {
                while let Some((number, item)) = claim_next(next, items) {
                    match work(job, item) {
                        // The receiver outlives every sender.
                        Ok(result) => drop(sender.send((number, result))),
                        Err(error) => {
                            // Mark all items as claimed, which stops the threads.
                            next.store(items.len(), Ordering::Relaxed);
                            first_error
                                .lock()
                                .expect("no thread panics while holding the lock")
                                .get_or_insert(error);
                        }
                    }
                }
            });
        }
        drop(sender);

        // Results arrive in any order, so buffer each until all earlier ones have been passed on.
        let mut results = BTreeMap::new();
        let mut next_index = 0;
        for (number, result) in receiver {
            bar.inc(1);
            results.insert(number, result);
            while let Some(result) = results.remove(&next_index) {
                bar.suspend(|| on_result(result));
                next_index += 1;
            }
        }
    });
    bar.finish_and_clear();
    match first_error.into_inner().expect("no thread panicked while holding the lock") {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

/// Returns the next unclaimed item and its index.
fn claim_next<'a, T>(next: &AtomicUsize, items: &'a [T]) -> Option<(usize, &'a T)> {
    let number = next.fetch_add(1, Ordering::Relaxed);
    Some((number, items.get(number)?))
}

/// Creates a progress bar for `count` items.
pub fn progress_bar(count: usize, unit: &str) -> ProgressBar {
    let template = format!("{{bar:30}} {{pos}}/{{len}} {unit}  {{elapsed}} elapsed, {{eta}} left");
    let style = ProgressStyle::with_template(&template);
    ProgressBar::new(count as u64)
        .with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}
