//! A minimal simulated node: a queue of woken tasks, timers, and predetermined random numbers.

use futures::FutureExt;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::panic::Location;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use tokio::world::{LocalBoxFuture, Node, Refused, enter};

#[derive(Default)]
pub(crate) struct World {
    now: Cell<Duration>,
    tasks: RefCell<Vec<Option<LocalBoxFuture<'static, ()>>>>,
    ready: Arc<Mutex<VecDeque<usize>>>,
    timers: RefCell<BTreeMap<(Duration, usize), Rc<Timer>>>,
    /// The number of timers that were set.
    timer_count: Cell<usize>,
    seed: Cell<u32>,
    /// The number of branches for each random choice.
    pub(crate) branch_counts: RefCell<Vec<u32>>,
    pub(crate) refused_calls: RefCell<Vec<(Refused, u32)>>,
}

#[derive(Default)]
struct Timer {
    fired: Cell<bool>,
    waker: RefCell<Option<Waker>>,
}

struct Task(usize, Arc<Mutex<VecDeque<usize>>>);

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        let mut ready = self.1.lock().expect("the lock is not poisoned");
        if !ready.contains(&self.0) {
            ready.push_back(self.0);
        }
    }
}

impl Node for World {
    fn now(&self) -> Duration {
        self.now.get()
    }

    fn sleep_until(&self, at: Duration) -> LocalBoxFuture<'static, ()> {
        let timer =
            Rc::new(Timer { fired: Cell::new(at <= self.now.get()), waker: RefCell::default() });
        if !timer.fired.get() {
            let number = self.timer_count.get();
            self.timer_count.set(number + 1);
            self.timers.borrow_mut().insert((at, number), timer.clone());
        }
        Box::pin(std::future::poll_fn(move |cx| {
            *timer.waker.borrow_mut() = Some(cx.waker().clone());
            if timer.fired.get() { Poll::Ready(()) } else { Poll::Pending }
        }))
    }

    fn spawn(&self, task: LocalBoxFuture<'static, ()>) {
        let mut tasks = self.tasks.borrow_mut();
        self.ready.lock().expect("the lock is not poisoned").push_back(tasks.len());
        tasks.push(Some(task));
    }

    fn choose(&self, count: u32) -> u32 {
        self.branch_counts.borrow_mut().push(count);
        // Knuth's multiplicative generator: different for each seed, and its high bits are good
        // enough.
        self.seed.set(self.seed.get().wrapping_mul(2_654_435_761).wrapping_add(12_345));
        (self.seed.get() >> 16) % count
    }

    fn refuse(&self, call: Refused, location: &'static Location<'static>) {
        assert!(
            location.file().ends_with("tasks.rs"),
            "{location} is the place of the call in the test"
        );
        self.refused_calls.borrow_mut().push((call, location.line()));
    }
}

impl World {
    fn poll(self: &Rc<Self>, number: usize) {
        let Some(mut task) = self.tasks.borrow_mut()[number].take() else { return };
        let waker = Waker::from(Arc::new(Task(number, self.ready.clone())));
        let previous = enter(Some(self.clone()));
        let result = task.as_mut().poll(&mut Context::from_waker(&waker));
        enter(previous);
        if result.is_pending() {
            self.tasks.borrow_mut()[number] = Some(task);
        }
    }

    fn run_until(self: &Rc<Self>, done: &Cell<bool>) {
        while !done.get() {
            let next = self.ready.lock().expect("the lock is not poisoned").pop_front();
            if let Some(number) = next {
                self.poll(number);
                continue;
            }
            let next = self.timers.borrow_mut().pop_first();
            let ((at, _), timer) = next.expect("a task can run");
            self.now.set(at);
            timer.fired.set(true);
            if let Some(waker) = timer.waker.take() {
                waker.wake();
            }
        }
    }

    /// Drops every task, like a crash.
    pub(crate) fn crash(&self) {
        let tasks = std::mem::take(&mut *self.tasks.borrow_mut());
        drop(tasks);
    }
}

/// Runs `main` and everything it spawns until `main` completes. `seed` determines the node's random
/// numbers.
pub(crate) fn run_with(seed: u32, main: impl Future<Output = ()> + 'static) -> Rc<World> {
    let world = Rc::new(World { seed: Cell::new(seed), ..World::default() });
    let done = Rc::new(Cell::new(false));
    let done_flag = done.clone();
    world.spawn(main.map(move |()| done_flag.set(true)).boxed_local());
    world.run_until(&done);
    world
}

pub(crate) fn run(main: impl Future<Output = ()> + 'static) -> Rc<World> {
    run_with(1, main)
}

pub(crate) fn ms(number: u64) -> Duration {
    Duration::from_millis(number)
}

/// Creates a log that tasks can write to.
pub(crate) fn new_log<T>() -> Rc<RefCell<Vec<T>>> {
    Rc::default()
}
