//! The names that another Raft's trace gives its servers, in place of `s1`, `s2` and so on.
//!
//! - Choice: a thread that reports on such a trace sets them, and `Server` prints and parses them.
//! - Reason: hundreds of sentences, tables and pages print servers, and wrap the text afterwards.
//! - Rejected: replacing names in finished text, which would also change users' text.

use std::cell::RefCell;
use std::rc::Rc;

thread_local! {
    /// The name of server 1 comes first.
    static NAMES: RefCell<Vec<Rc<str>>> = const { RefCell::new(Vec::new()) };
}

/// Names the servers 1, 2 and so on for this thread. An empty list restores the usual names.
pub fn set(names: &[String]) {
    NAMES.set(names.iter().map(|name| name.as_str().into()).collect());
}

/// Returns the name that was set for the server with this number.
pub(crate) fn of(number: u8) -> Option<Rc<str>> {
    let position = usize::from(number).checked_sub(1)?;
    // A server may be printed while its thread ends.
    NAMES.try_with(|names| names.borrow().get(position).cloned()).ok()?
}

/// Returns the number of the server for which this name was set.
pub fn find(name: &str) -> Option<u8> {
    let position = NAMES.with_borrow(|names| names.iter().position(|known| **known == *name))?;
    u8::try_from(position + 1).ok()
}
