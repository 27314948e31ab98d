//! Over TCP, a server calls a client, even though it has restarted since they last spoke.

use crate::ms;
use labrpc::process::free_addresses;
use protocol::{Node, NodeId, Server, context};
use std::net::TcpListener;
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

/// Reaches a stub, and returns while another task's call is pending.
async fn leave_unfinished_work(node: Node) {
    node.use_tarpc_semantics();
    let client = CallbackClient::from(node.connect(Server(1)));
    tokio::spawn(async move { client.ring(context()).await });
    let _ = tokio::spawn(async { labrpc::not_implemented!("Ring back.") }).await;
}

pub(crate) fn run_node() -> ExitCode {
    protocol::main(start, async |node| {
        if node.id() == NodeId::Client(2) {
            return leave_unfinished_work(node).await;
        }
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

/// The stub is named, and the pending call does not disturb the exit.
fn run_unfinished_client(directory: &Path) {
    let silent_server = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let address = silent_server.local_addr().expect("it listens").to_string();
    let mut command = Command::new(std::env::current_exe().expect("the program has a path"));
    command.env(NODE_VARIABLE, "1").arg("c2").arg(directory).arg(address);
    let output = command.output().expect("the program starts");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(text.starts_with("error: not implemented: Ring back. ("), "{text}");
    assert!(output.status.success() && text.lines().count() == 1, "{text}");
}

pub(crate) fn server_calls_client() {
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    let address = free_addresses(1).expect("there is a free port")[0].to_string();
    mistype_arguments(directory.path(), &address);
    run_unfinished_client(directory.path());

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
