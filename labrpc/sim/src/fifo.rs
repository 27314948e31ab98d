//! FIFO links: a message that has arrived waits for those that were sent before it.

use crate::clock::{Action, Clock};
use labrpc::schema::Node;
use raftlab_types::sorted::SortedMap;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

/// A message's place in a queue. Once the message has arrived, it holds the function that delivers
/// it.
type Arrival = Rc<Cell<Option<Box<dyn FnOnce()>>>>;
type Queue = Rc<RefCell<VecDeque<Arrival>>>;

#[derive(Default)]
pub(crate) struct Fifo {
    /// The messages in flight on each link, oldest first. `None` if links may reorder messages.
    queues: RefCell<Option<SortedMap<(Node, Node), Queue>>>,
}

impl Fifo {
    pub(crate) fn enable(&self) {
        self.queues.borrow_mut().get_or_insert_default();
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.queues.borrow().is_some()
    }

    /// Reserves the next place on a link. Returns what to call when the message arrives.
    pub(crate) fn send(
        &self,
        clock: &Rc<Clock>,
        link: (Node, Node),
        deliver: impl FnOnce() + 'static,
    ) -> Box<dyn FnOnce()> {
        let mut queues = self.queues.borrow_mut();
        let Some(queues) = queues.as_mut() else { return Box::new(deliver) };
        let arrival = Arrival::default();
        let queue = queues.get_or_default(link);
        queue.borrow_mut().push_back(arrival.clone());

        // Use weak references to avoid a cycle: the queue owns the waiting messages, and they own
        // the network.
        let queue = Rc::downgrade(queue);
        let clock = Rc::downgrade(clock);
        Box::new(move || {
            if let (Some(queue), Some(clock)) = (queue.upgrade(), clock.upgrade()) {
                arrival.set(Some(Box::new(deliver)));
                deliver_arrived(&mut queue.borrow_mut(), &clock);
            }
        })
    }

    pub(crate) fn clear(&self) {
        self.queues.take();
    }
}

/// Delivers the messages at the front of a queue, up to the first that is still in flight.
fn deliver_arrived(queue: &mut VecDeque<Arrival>, clock: &Clock) {
    while let Some(arrival) = queue.front() {
        let Some(deliver) = arrival.take() else { return };
        queue.pop_front();
        clock.schedule(clock.now(), Action::Callback(deliver));
    }
}
