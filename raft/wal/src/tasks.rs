//! Runs the log and its housekeeper as tasks instead of threads, for a simulation. Each step takes
//! a random time.

use crate::housekeeper::{CHECK_INTERVAL, Housekeeper};
use crate::record::KeptSnapshots;
use crate::thread::{LogThread, Request};
use labrpc::Host;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::sync::mpsc::Receiver;
use std::time::Duration;
use tokio::sync::Notify;

/// The log's end of the tasks. Dropping it writes what is left, and ends them.
pub(crate) struct Tasks {
    log: RefCell<LogThread>,
    requests: RefCell<VecDeque<Request>>,
    has_request: Rc<Notify>,
    housekeeper: RefCell<Housekeeper>,
    updates: Receiver<KeptSnapshots>,
}

impl Tasks {
    pub(crate) fn start(
        host: &Rc<dyn Host>,
        log: LogThread,
        housekeeper: Housekeeper,
        updates: Receiver<KeptSnapshots>,
    ) -> Rc<Tasks> {
        let has_request = Rc::<Notify>::default();
        let requests = RefCell::default();
        let tasks = Rc::new(Tasks {
            log: log.into(),
            requests,
            has_request,
            housekeeper: housekeeper.into(),
            updates,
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
            log.handle(Some(request));
        }
        log.close();
    }
}

async fn write_log(host: Rc<dyn Host>, tasks: Weak<Tasks>, has_request: Rc<Notify>) {
    let state_of =
        |tasks: Rc<Tasks>| (tasks.requests.borrow().is_empty(), tasks.log.borrow().idle_timeout());
    while let Some((is_idle, idle_timeout)) = tasks.upgrade().map(state_of) {
        if is_idle {
            tokio::select! {
                biased;
                () = has_request.notified() => continue,
                () = host.sleep_until(host.now() + idle_timeout.unwrap_or_default()), if idle_timeout.is_some() => {}
            }
        }

        // One step in 50 may be slow, as on a disk that stalls.
        let max_delay_us = if host.draw(0..=49) == 0 { 50_000 } else { 2_000 };
        host.sleep_until(host.now() + Duration::from_micros(host.draw(50..=max_delay_us))).await;

        let Some(tasks) = tasks.upgrade() else { return };
        let request = tasks.requests.borrow_mut().pop_front();
        tasks.log.borrow_mut().handle(request);
    }
}

async fn maintain(host: Rc<dyn Host>, tasks: Weak<Tasks>) {
    loop {
        host.sleep_until(
            host.now() + Duration::from_millis(host.draw(1..=CHECK_INTERVAL.as_millis() as u64)),
        )
        .await;

        let Some(tasks) = tasks.upgrade() else { return };
        let mut housekeeper = tasks.housekeeper.borrow_mut();
        if let Some(snapshots) = tasks.updates.try_iter().last() {
            housekeeper.kept = snapshots;
        }
        housekeeper.maintain_or_warn();
    }
}
