//! Lets a test decide the fate of single messages: lose one, or hold it back for as long as the
//! test likes.

use labrpc::schema::Node;
use std::cell::RefCell;
use std::rc::Rc;

/// A type of message. All requests for one method of a service have the same type, and so do their
/// replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageType {
    /// The name of the service.
    pub service: &'static str,
    /// The position of the method in the service's definition.
    pub method: u8,
    /// Whether this is the reply.
    pub is_reply: bool,
}

/// A message that is about to be sent over a link that is not cut.
#[derive(Clone, Copy, Debug)]
pub struct Message {
    /// The sender.
    pub from: Node,
    /// The recipient.
    pub to: Node,
    /// Its type.
    pub kind: MessageType,
    /// Whether this is the reply to a request that was held back.
    pub answers_held: bool,
}

/// What happens to an intercepted message. Each counts as a loss, which a [`Plan`](crate::Plan) can
/// leave out.
pub enum Handling {
    /// It is lost.
    Lose,
    /// It arrives when the latch is released, even if the link has been cut since: it has passed
    /// that point.
    Hold(Latch),
    /// It is sent as usual, and a copy is held. Only requests can be repeated; a reply is just
    /// sent.
    Repeat(Latch),
}

/// Returns how to handle a message, or `None` to send it as usual.
pub(crate) type Interceptor = Box<dyn FnMut(&Message) -> Option<Handling>>;

/// Holds back messages. Clones refer to the same latch.
#[derive(Clone, Default)]
pub struct Latch {
    held: Rc<RefCell<Vec<Delivery>>>,
}

type Delivery = Box<dyn FnOnce()>;

impl Latch {
    /// Lets the messages that it holds arrive at this instant.
    pub fn release(&self) {
        for deliver in self.held.take() {
            deliver();
        }
    }

    pub(crate) fn hold(&self, deliver: impl FnOnce() + 'static) {
        self.held.borrow_mut().push(Box::new(deliver));
    }
}
