//! FIFO links: a message that has arrived waits for those that were sent before it.

use crate::clock::{Action, Clock};
use labrpc::schema::Node;
use raftlab_types::sorted::SortedMap;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

/// Delivers a message. It is `None` until the message has arrived.
type Arrival = Rc<Cell<Option<Box<dyn FnOnce()>>>>;
type Queue = Rc<RefCell<VecDeque<Arrival>>>;

/// The messages in flight on each link, oldest first. `None` if links may reorder messages.
#[derive(Default)]
pub(crate) struct Fifo(RefCell<Option<SortedMap<(Node, Node), Queue>>>);

impl Fifo {
    pub(crate) fn enable(&self) {
        self.0.borrow_mut().get_or_insert_default();
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.0.borrow().is_some()
    }

    /// Reserves the next place on a link. Returns what to call when the message arrives.
    pub(crate) fn send(
        &self,
        clock: &Rc<Clock>,
        link: (Node, Node),
        deliver: impl FnOnce() + 'static,
    ) -> Box<dyn FnOnce()> {
        let mut queues = self.0.borrow_mut();
        let Some(queues) = queues.as_mut() else { return Box::new(deliver) };
        let arrival = Arrival::default();
        let queue = queues.get_or_default(link);
        queue.borrow_mut().push_back(arrival.clone());
        // The queue owns the waiting messages, and they own the network.
        let (queue, clock) = (Rc::downgrade(queue), Rc::downgrade(clock));
        Box::new(move || {
            let (Some(queue), Some(clock)) = (queue.upgrade(), clock.upgrade()) else { return };
            arrival.set(Some(Box::new(deliver)));
            let mut queue = queue.borrow_mut();
            while let Some(deliver) = queue.front().and_then(|arrival| arrival.take()) {
                queue.pop_front();
                clock.schedule(clock.now(), Action::Callback(deliver));
            }
        })
    }

    pub(crate) fn clear(&self) {
        self.0.take();
    }
}
