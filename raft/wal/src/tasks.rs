//! Runs the log and its housekeeper as tasks instead of threads, for a simulation. Each step takes
//! a random time.

use crate::housekeeper::{CHECK_INTERVAL, Housekeeper};
use crate::thread::{LogThread, Request};
use labrpc::Host;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// The limits of the time that a step of the log takes, in microseconds.
const MIN_STEP_US: u64 = 50;
const MAX_STEP_US: u64 = 2_000;
/// One step in this many may take much longer, as on a disk that stalls.
const STEPS_PER_STALL: u64 = 50;
const MAX_STALL_US: u64 = 50_000;

/// The state that the two tasks work on. Dropping it handles the remaining requests, closes the log
/// and ends the tasks.
pub(crate) struct Tasks {
    log: RefCell<LogThread>,
    requests: RefCell<VecDeque<Request>>,
    has_request: Rc<Notify>,
    housekeeper: RefCell<Housekeeper>,
}

impl Tasks {
    pub(crate) fn start(
        host: &Rc<dyn Host>,
        log: LogThread,
        housekeeper: Housekeeper,
    ) -> Rc<Tasks> {
        let has_request = Rc::<Notify>::default();
        let requests = RefCell::default();
        let tasks = Rc::new(Tasks {
            log: log.into(),
            requests,
            has_request,
            housekeeper: housekeeper.into(),
        });

        host.spawn(Box::pin(write_log(
            host.clone(),
            Rc::downgrade(&tasks),
            tasks.has_request.clone(),
        )));
        host.spawn(Box::pin(maintain(host.clone(), Rc::downgrade(&tasks))));
        tasks
    }

    pub(crate) fn send(&self, request: Request) {
        self.requests.borrow_mut().push_back(request);
        self.has_request.notify_one();
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        let log = self.log.get_mut();
        for request in self.requests.take() {
            log.handle(request);
        }
        log.close();
    }
}

/// Does the work of the log thread. It holds `tasks` only between awaits, so that the log can be
/// dropped while it waits.
async fn write_log(host: Rc<dyn Host>, tasks: Weak<Tasks>, has_request: Rc<Notify>) {
    loop {
        let Some(current) = tasks.upgrade() else { return };
        let is_idle = current.requests.borrow().is_empty();
        let needs_disk = !matches!(current.requests.borrow().front(), Some(Request::Committed(_)));
        let idle_timeout = current.log.borrow().idle_timeout();
        drop(current);

        // Wait for a request, or for the idle timeout if there is one.
        if is_idle {
            let deadline = host.now() + idle_timeout.unwrap_or_default();
            tokio::select! {
                biased;
                () = has_request.notified() => continue,
                () = host.sleep_until(deadline), if idle_timeout.is_some() => {}
            }
        }

        // Let the step take some time before it has an effect.
        let may_stall = host.draw(0..=STEPS_PER_STALL - 1) == 0;
        let max_us = if may_stall { MAX_STALL_US } else { MAX_STEP_US };
        host.sleep_until(host.now() + Duration::from_micros(host.draw(MIN_STEP_US..=max_us))).await;
        if needs_disk {
            labrpc::system::wait_for_disk().await;
        }

        // A request that has arrived meanwhile waits behind the marker, as it does on a thread.
        let Some(tasks) = tasks.upgrade() else { return };
        let request = if is_idle { None } else { tasks.requests.borrow_mut().pop_front() };
        match request {
            Some(request) => tasks.log.borrow_mut().handle(request),
            None => tasks.log.borrow_mut().on_idle_timeout(),
        }
    }
}

/// Does the work of the housekeeper's thread, at random intervals.
async fn maintain(host: Rc<dyn Host>, tasks: Weak<Tasks>) {
    loop {
        let pause = Duration::from_millis(host.draw(1..=CHECK_INTERVAL.as_millis() as u64));
        host.sleep_until(host.now() + pause).await;

        let Some(tasks) = tasks.upgrade() else { return };
        tasks.housekeeper.borrow_mut().maintain_or_warn();
    }
}
