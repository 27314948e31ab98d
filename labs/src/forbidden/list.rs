//! The paths that server code must not use, along with their effects and alternatives.

use super::advice::Advice;

/// The message for any path that starts with one of these prefixes.
pub(super) struct Entry {
    pub(super) paths: &'static [&'static str],
    pub(super) problem: &'static str,
    pub(super) advice: Advice,
}

const LEAVE_TO_KIT_HINT: Advice = Advice::Fixed("leave it to the kit");

/// `core` and `alloc` count as `std`. Macros end with `!`.
const FORBIDDEN: &[Entry] = &[
    Entry {
        paths: &[
            "std::fs",
            "std::os",
            "tokio::fs",
            "labrpc::real",
            "std::path::Path::canonicalize",
            "std::path::Path::exists",
            "std::path::Path::is_dir",
            "std::path::Path::is_file",
            "std::path::Path::is_symlink",
            "std::path::Path::metadata",
            "std::path::Path::read_dir",
            "std::path::Path::read_link",
            "std::path::Path::symlink_metadata",
            "std::path::Path::try_exists",
        ],
        problem: "accesses files, which outlive crashes and runs",
        advice: Advice::Files,
    },
    Entry {
        paths: &[
            "std::include!",
            "std::include_str!",
            "std::include_bytes!",
            "include!",
            "include_str!",
            "include_bytes!",
        ],
        problem: "includes another file, which is not submitted",
        advice: Advice::Fixed("move its contents into this file"),
    },
    Entry {
        paths: &["std::net", "tokio::net", "labrpc::tcp", "tarpc::serde_transport"],
        problem: "opens connections outside the simulated network",
        advice: Advice::Network,
    },
    Entry {
        paths: &["std::process", "tokio::process", "tokio::signal"],
        problem: "starts or ends programs, and could terminate the test program itself",
        advice: Advice::Fixed("return an error, or panic: panics are reported per server"),
    },
    Entry {
        paths: &["std::thread", "tokio::runtime", "tokio::task::spawn_blocking"],
        problem: "starts or stops threads, but a server has only one",
        advice: Advice::Threads,
    },
    Entry {
        paths: &[
            "std::thread_local!",
            "thread_local!",
            "tokio::task_local!",
            "tokio::task::LocalKey",
        ],
        problem: "creates state that all servers share",
        advice: Advice::SharedState,
    },
    Entry {
        paths: &["std::env", "std::env!", "std::option_env!", "env!", "option_env!"],
        problem: "reads the machine's environment, which differs on the grading machine",
        advice: Advice::Fixed("pass the value as an argument"),
    },
    Entry {
        paths: &["std::arch", "std::alloc::GlobalAlloc", "std::alloc::System"],
        problem: "depends on the processor or the memory allocator",
        advice: Advice::Fixed("ordinary Rust is fast enough here"),
    },
    Entry {
        paths: &[
            "std::io::stdin",
            "std::io::stdout",
            "std::io::stderr",
            "std::io::pipe",
            "std::print!",
            "std::println!",
            "std::eprint!",
            "std::eprintln!",
            "tokio::io::stdin",
            "tokio::io::stdout",
            "tokio::io::stderr",
        ],
        problem: "prints output that the trace does not record",
        advice: Advice::Printing,
    },
    Entry {
        paths: &[
            "std::panic::catch_unwind",
            "std::panic::resume_unwind",
            "std::panic::set_hook",
            "std::panic::take_hook",
            "std::panic::update_hook",
        ],
        problem: "hides panics from the tests",
        advice: Advice::Fixed("return an error if an operation can fail"),
    },
    Entry {
        paths: &[
            "labrpc::emit",
            "labrpc::JsonLines",
            "labrpc::Recorder",
            "labrpc::Sink",
            "labrpc::reply_with_stamp",
            "labrpc::offer_prints",
            "labrpc::Served",
            "labrpc::ServiceHandler",
            "tracing::subscriber",
            "tracing::dispatcher",
            "tracing::Dispatch",
            "tracing::Subscriber",
        ],
        problem: "writes or diverts the trace used to judge the run",
        advice: LEAVE_TO_KIT_HINT,
    },
    Entry {
        paths: &["tokio::world", "tokio::inner"],
        problem: "changes which server a task belongs to",
        advice: LEAVE_TO_KIT_HINT,
    },
];

/// Returns whether this crate or module contains forbidden items. Re-exporting it under another
/// name would hide which of them are used.
pub(super) fn contains_forbidden(path: &[String]) -> bool {
    let prefix = format!("{}::", path.join("::"));
    FORBIDDEN.iter().flat_map(|entry| entry.paths).any(|forbidden| forbidden.starts_with(&prefix))
}

/// Returns the entry for this path or one of its prefixes.
pub(super) fn find(path: &[String]) -> Option<&'static Entry> {
    FORBIDDEN.iter().find(|entry| entry.paths.iter().any(|prefix| starts_with(path, prefix)))
}

pub(super) fn starts_with(path: &[String], prefix: &str) -> bool {
    let mut segments = path.iter();
    prefix.split("::").all(|segment| segments.next().is_some_and(|actual| actual == segment))
}
