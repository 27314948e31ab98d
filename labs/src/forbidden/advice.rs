//! What to write instead of a forbidden construct. That depends on what the file's lab offers.

use scenario::PROJECTS_DIR;
use std::path::Path;

/// The alternative to a construct.
#[derive(Clone, Copy)]
pub(super) enum Advice {
    /// The same text in every lab.
    Fixed(&'static str),
    Files,
    Network,
    Threads,
    SharedState,
    Printing,
}

/// The kind of code in a student's file.
#[derive(Clone, Copy)]
pub(super) enum Code {
    /// Lab 0B.
    MapReduce,
    /// Lab 0A and any other protocol that runs on a `Node`.
    Project,
    RaftCore,
    /// The servers and clients of the key/value store.
    Service,
    /// Plain functions, such as the recovery of a log.
    Functions,
}

impl Code {
    /// Classifies a file by its path from the workspace root.
    pub(super) fn of(path: &str) -> Code {
        let path = Path::new(path);
        match path.strip_prefix(PROJECTS_DIR) {
            Ok(project) if project.starts_with("lab0b") => Code::MapReduce,
            Ok(_) => Code::Project,
            Err(_) if path.starts_with("raft/src/core") => Code::RaftCore,
            Err(_) if path.starts_with("raft") => Code::Functions,
            Err(_) => Code::Service,
        }
    }
}

impl Advice {
    pub(super) fn text(self, code: Code) -> &'static str {
        use Advice::{Files, Fixed, Network, Printing, SharedState, Threads};
        use Code::{Functions, MapReduce, Project, RaftCore, Service};

        match (self, code) {
            (Fixed(text), _) => text,

            (Files, MapReduce) => {
                "use `job.read` and `job.write` for shared files, and `node.store` to make a \
                 server's own data durable"
            }
            (Files, Project) => "to make data durable, use `node.store` and `node.load`",
            (Files, RaftCore) => "to make data durable, use Raft's `Effect::Write`",
            (Files, Service) => "keep the data in memory; the kit stores what must be durable",

            (Network, MapReduce | Project) => "use `node.connect` and `node.serve`",
            (Network, RaftCore) => "use `Effect::Send` to reach other servers",
            (Network, Service) => "use the kit's RPCs to reach other servers",

            (Threads, MapReduce | Project | Service) => {
                "use `tokio::spawn` and `tokio::time::sleep`"
            }
            (Threads, RaftCore) => "finish each step at once, and use `Effect::SetTimer` to wait",

            (Files | Network | Threads, Functions) => "compute the result from the arguments alone",

            (SharedState, MapReduce | Project) => {
                "create it when the server starts, and share it between its tasks with an `Rc`; \
                 use `const` for a fixed value"
            }
            (SharedState, RaftCore | Service) => {
                "store it in a field of the server or client; use `const` for a fixed value"
            }
            (SharedState, Functions) => "pass it as an argument; use `const` for a fixed value",

            (Printing, MapReduce | Project) => "record an event with `tracing::info!`",
            (Printing, RaftCore | Service | Functions) => {
                "call `println!` without a path, which uses the kit's version"
            }
        }
    }
}
