//! Runs node code without a simulated world, for exploration.

use crate::location::find_location;
use crate::outcome::{Abort, Misuse};
use crate::{panics, printed, turn};
use labrpc::schema::Node;

/// Calls code under test without a simulated world. Anything that would abort a simulated run is
/// detected here as well: a panic, a blocked thread and, if another thread is monitoring this one,
/// an infinite loop. Printed output is discarded, because explorations call the code 100,000 times.
///
/// # Errors
/// Returns an [`Abort`] if the code could not continue.
pub fn run_standalone<T>(code: impl FnOnce() -> T) -> Result<T, Abort> {
    printed::start_capture(None);
    turn::begin_isolated();
    labrpc_interpose::forbid_blocking(true);
    let result = panics::catch(code);
    labrpc_interpose::forbid_blocking(false);
    turn::end();
    let node = Node::Run;
    let t_ns = 0;
    if let Some((misuse, backtrace)) = labrpc_interpose::take_misuse() {
        return Err(Abort::Misused {
            node,
            t_ns,
            what: Misuse::Thread(misuse),
            place: find_location(&backtrace),
        });
    }
    result.map_err(|panic| panic.into_abort(node, t_ns))
}
