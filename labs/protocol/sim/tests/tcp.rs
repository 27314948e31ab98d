//! Over TCP, a server calls a client, even though it has restarted since they last spoke.

use crate::ms;
use labrpc::process::free_addresses;
use protocol::{Node, NodeId, context};
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};
use tarpc::context::Context;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

/// Makes this program a node.
pub(crate) const NODE_VARIABLE: &str = "PROTOCOL_NODE";

#[tarpc::service]
trait Callback {
    async fn ring();
}

impl Callback for mpsc::UnboundedSender<Duration> {
    async fn ring(self, context: Context) {
        let _ = self.send(context.deadline.saturating_duration_since(Instant::now()));
    }
}

/// Calls c1 once, and exits.
fn start(node: Node) {
    tokio::spawn(async move {
        let client = || CallbackClient::from(node.connect_to(NodeId::Client(1)));
        let mut context = context();
        context.deadline += ms(55_000);
        while client().ring(context).await.is_err() && Instant::now() < context.deadline {
            sleep(ms(20)).await;
        }
        std::process::exit(0)
    });
}

pub(crate) fn run_node() -> ExitCode {
    protocol::main(start, async |node| {
        let (sender, mut calls) = mpsc::unbounded_channel();
        node.serve(sender.serve());
        for _ in 0..2 {
            let left = timeout(ms(60_000), calls.recv()).await.expect("the server calls");
            assert!(left > Some(protocol::CALL_TIMEOUT), "the handler has {left:?}");
        }
        // The reply has yet to be sent.
        sleep(ms(500)).await;
    })
}

/// A mistyped command fails at once, and leaves nothing behind that would spoil the run.
fn mistype_arguments(directory: &Path, address: &str) {
    let mistakes = [
        ("data", "7001", "invalid address"),
        ("data", "localhost:70001", "invalid address"),
        ("data", &format!("{address},{address}"), "invalid address"),
        (address, address, "expected a directory"),
    ];
    for (data, address, expected) in mistakes {
        let mut command = Command::new(std::env::current_exe().expect("the program has a path"));
        command.env(NODE_VARIABLE, "1").current_dir(directory).args(["c1", data, address]);
        let output = command.output().expect("the program starts");
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && text.contains(expected), "{text}");
        assert!(!directory.join(data).exists());
    }
}

pub(crate) fn server_calls_client() {
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    let address = free_addresses(1).expect("there is a free port")[0].to_string();
    mistype_arguments(directory.path(), &address);

    let start = |node| {
        let mut command = Command::new(std::env::current_exe().expect("the program has a path"));
        command.env(NODE_VARIABLE, "1").arg(node).arg(directory.path()).arg(&address);
        command.spawn().expect("the program starts")
    };
    let mut client = start("c1");
    for _ in 0..2 {
        assert!(start("s1").wait().expect("it has started").success());
    }
    assert!(client.wait().expect("it has started").success());
}
