//! Fallback for platforms that cannot run servers in separate processes, where requesting them is
//! an error.

use super::RequestHandler;
use anyhow::bail;

const UNSUPPORTED_MESSAGE: &str = "running servers in separate processes requires Linux with \
                                   glibc; omit --cores to run them in one process";

/// Returns `None`, because servers always run in this process.
pub(crate) fn connect(_seed: u64) -> Option<RequestHandler> {
    None
}

pub(super) fn reject(description: &'static str) -> ! {
    unreachable!("no process can have {description}, because there is none")
}

pub(crate) fn uses_separate_processes() -> bool {
    false
}

pub(crate) fn use_cores(_socket: &str) -> anyhow::Result<()> {
    bail!(UNSUPPORTED_MESSAGE)
}

pub(crate) fn serve(_socket: &str, _new_handler: fn() -> RequestHandler) -> anyhow::Result<()> {
    bail!(UNSUPPORTED_MESSAGE)
}
