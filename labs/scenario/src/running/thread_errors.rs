//! Describes how code blocked or terminated its whole thread: one sentence for the error, one for
//! the remedy.

use crate::text::seconds;
use labrpc_interpose::{Misuse as ThreadMisuse, Stuck};
use labrpc_sim::{Abort, Misuse, Turn};

/// A stuck thread.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StuckThread {
    /// How the thread got stuck.
    pub reason: Stuck,
    /// The node whose code ran, and the virtual time. `None` outside of a simulation.
    pub turn: Option<Turn>,
    /// The location in the student's own code, if known.
    pub location: Option<String>,
}

impl StuckThread {
    /// Describes the error.
    pub(crate) fn message(&self) -> String {
        let subject = match self.turn {
            Some((node, ns)) => format!("At {}, {node}", seconds(ns)),
            None => "The code under test".to_owned(),
        };
        let location =
            self.location.as_ref().map_or_else(String::new, |location| format!(" ({location})"));
        let problem = match self.reason {
            Stuck::Loop => "is stuck in an endless loop: it neither returns nor waits at an .await",
            Stuck::Lock => {
                "blocks its thread forever: it waits for a lock or a message that only other code \
                 on the same thread could provide"
            }
            Stuck::Memory => "uses more than 1 GiB of memory",
            Stuck::Stack => "overflows its stack",
            Stuck::Exit => "terminates the whole test program",
            Stuck::Signal(signal) => {
                return format!("{subject} terminates the whole test program: {signal}{location}.");
            }
        };
        format!("{subject} {problem}{location}.")
    }

    /// Returns advice on what to do instead.
    pub(crate) fn remedy(&self) -> &'static str {
        match self.reason {
            Stuck::Loop => {
                "No other task can run while the loop is spinning. Make sure the loop terminates, \
                 or .await a message or a timer in every iteration."
            }
            Stuck::Lock => {
                "Release locks before you .await, and never let servers share a lock through a \
                 static. Alternatively, use the async locks and channels in tokio::sync."
            }
            Stuck::Memory => {
                "Look for a collection that only ever grows, or a queue that is never emptied."
            }
            Stuck::Stack => "Look for recursion that never ends, or a very large local array.",
            Stuck::Exit | Stuck::Signal(_) => {
                "This would skip all remaining tests. If your code cannot continue, panic instead: \
                 the report will show where and why."
            }
        }
    }
}

/// Describes why code stopped outside of a simulation, as a phrase that completes the sentence "the
/// code …".
pub fn describe_abort(abort: Abort) -> String {
    match abort {
        Abort::NotImplemented(stub) => format!("panicked: not implemented: {}", stub.what),
        Abort::Misused { what: misuse, place: location, .. } => {
            let location = location.map_or_else(String::new, |location| format!(" ({location})"));
            let (description, _remedy) = describe_misuse(misuse);
            format!("{description}{location}")
        }
        Abort::Panic { message, .. } => format!("panicked: {message}"),
        Abort::Deadlock(message) | Abort::Livelock(message) | Abort::TimeUp(message) => message,
    }
}

/// Returns a description of the misuse, phrased to follow the node's name, and advice on what to do
/// instead.
pub(crate) fn describe_misuse(misuse: Misuse) -> (String, &'static str) {
    match misuse {
        Misuse::Thread(ThreadMisuse::Sleep(time)) => (
            format!("puts its whole thread to sleep for {} ms", time.as_millis()),
            "No other task can run while the thread sleeps. Use tokio::time::sleep(…).await.",
        ),
        Misuse::Thread(ThreadMisuse::Thread) => (
            "starts an operating system thread".to_owned(),
            "The seed does not control thread scheduling, and a server crash does not stop the \
             thread. Use tokio::spawn: a task runs concurrently with the others and stops when its \
             server does.",
        ),
        Misuse::Thread(ThreadMisuse::Wait) => (
            "blocks its whole thread until a timeout expires".to_owned(),
            "No other task can run while the thread is blocked. Use tokio::time::timeout(…).await.",
        ),
        Misuse::Tokio(function) => (
            format!("calls {function}, which needs a second thread"),
            "A server has only one thread, here and in the real cluster. Do the work inline. If it \
             takes a long time, call tokio::task::yield_now().await periodically so that other \
             tasks can run.",
        ),
    }
}
