//! Runs one table of situations on tarpc itself, in the simulation, with a process for each
//! simulated node, and over TCP.

mod faults;
mod page;
mod service;
mod table;

pub(crate) use faults::cases;

use futures::{SinkExt, StreamExt};
use labrpc::process::{Process, free_addresses};
use libtest_mimic::Trial;
use protocol::{Node, NodeId, Server};
use protocol_sim::{Cluster, Procedure, Test};
use scenario::line::{RunLine, RunVerdict};
use service::{ProbeRequest, ProbeResponse};
use std::process::{Command, ExitCode};
use std::rc::Rc;
use table::{Column, Network, check};
use tarpc::server::{BaseChannel, Channel};
use tokio::sync::Notify;

/// These make this program the simulated suite, or a node on TCP.
const SUITE_VARIABLE: &str = "PROTOCOL_TABLE_SUITE";
const NODE_VARIABLE: &str = "PROTOCOL_TABLE_NODE";
const TEST: &str = "original_01_table";
const DEAD: Server = Server(5);

pub(crate) fn trials() -> impl Iterator<Item = Trial> {
    let tests: [(&str, fn()); 4] = [
        ("original_on_tarpc", on_tarpc),
        ("original_simulated_and_apart", simulated_and_apart),
        ("original_over_tcp", over_tcp),
        ("original_page", page::check),
    ];
    tests.into_iter().map(|(name, test)| {
        Trial::test(name, move || {
            test();
            Ok(())
        })
    })
}

/// Returns `None` unless one of these tests has started this process.
pub(crate) fn run_child() -> Option<ExitCode> {
    if std::env::var_os(NODE_VARIABLE).is_some() {
        let start = |node| service::start(&node, Rc::new(|| std::process::exit(0)));
        return Some(protocol::main(start, async |node| check_nodes(&node, Network::Real).await));
    }
    std::env::var_os(SUITE_VARIABLE)?;
    protocol_sim::offer(&[&CHECK_NODES]);
    let test = Test::new(TEST, "", story).servers(DEAD.0);
    Some(protocol_sim::main(start_simulated, Vec::new(), vec![test]))
}

fn child(variable: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("the program has a path"));
    command.env(variable, "1");
    command
}

fn start_process(command: &mut Command) -> Process {
    let output = tempfile::tempfile().expect("a temporary file can be created");
    Process::start(command, output).expect("the program starts")
}

/// Checks every column but tarpc's. Each has its own server, which the last situation kills.
async fn check_nodes(node: &Node, network: Network) {
    let column = |column, server| check(network, column, node.connect(server), node.connect(DEAD));
    tokio::join!(column(Column::OnlyServer, Server(1)), column(Column::Neither, Server(2)));
    node.use_tarpc_semantics();
    tokio::join!(column(Column::Both, Server(3)), column(Column::OnlyCaller, Server(4)));
}

fn on_tarpc() {
    let test = async {
        let crash = Rc::new(Notify::new());
        crash.notify_one();
        check(Network::Real, Column::Tarpc, start_tarpc(Rc::default()), start_tarpc(crash)).await;
    };
    labrpc::real::run(test).expect("the runtime starts");
}

/// Connects tarpc's client to tarpc's server, which runs until `crash` is notified.
fn start_tarpc(crash: Rc<Notify>) -> tarpc::client::Channel<ProbeRequest, ProbeResponse> {
    let (client_end, mut server_end) = tarpc::transport::channel::bounded(100);
    let connection = tarpc::client::new(tarpc::client::Config::default(), client_end);
    let dispatch = tokio::spawn(connection.dispatch);

    let trigger = crash.clone();
    let service = service::new(connection.client.clone(), Rc::new(move || trigger.notify_one()));
    tokio::spawn(async move {
        let handlers = BaseChannel::with_defaults(&mut server_end).execute(service);
        let handlers = handlers.take_until(crash.notified());
        handlers.for_each_concurrent(None, |handler| handler).await;

        // As on the socket of a dead process, the client reads the end before a write fails.
        server_end.close().await.expect("the channel closes");
        let _ = dispatch.await;
    });
    connection.client
}

static CHECK_NODES: Procedure<(), ()> = Procedure {
    name: "check the table",
    run: |node, ()| Box::pin(async move { check_nodes(&node, Network::Simulated).await }),
};

fn start_simulated(node: Node) {
    let victim = node.clone();
    let crash = move || {
        let victim = victim.clone();
        tokio::spawn(async move { victim.call_device::<()>(&()).await });
    };
    service::start(&node, Rc::new(crash));
}

async fn story(cluster: Cluster) {
    let sim = cluster.sim.clone();
    cluster.provide_device(move |node: NodeId, (): ()| {
        sim.crash(node);
        async {}
    });
    cluster.kill(DEAD);
    cluster.call(&CHECK_NODES, ()).await;
}

fn simulated_and_apart() {
    let mut suite = child(SUITE_VARIABLE);
    suite.args(["--raftlab", "run", "--names", TEST, "--seeds", "1"]);
    let in_one_process = passing_run(&mut suite);

    if cfg!(target_os = "linux") {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let socket = directory.path().join("cores");
        let _cores = start_process(child(SUITE_VARIABLE).args(["--raftlab", "cores"]).arg(&socket));
        assert_eq!(passing_run(suite.arg("--cores").arg(&socket)), in_one_process);
    }
}

fn passing_run(suite: &mut Command) -> RunLine {
    let output = suite.output().expect("the program starts");
    let text = String::from_utf8_lossy(&output.stdout);
    let run = text.lines().find_map(|line| serde_json::from_str::<RunLine>(line).ok());
    let run = run.unwrap_or_else(|| panic!("no run was reported: {output:?}"));
    assert_eq!(run.verdict, RunVerdict::Pass, "{}", run.report.unwrap_or_default());
    run
}

fn over_tcp() {
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    let addresses = free_addresses(DEAD.0.into()).expect("there are free ports");
    let node = |name| {
        let mut command = child(NODE_VARIABLE);
        command.arg(name).arg(directory.path()).args(addresses.iter().map(ToString::to_string));
        command
    };
    let _servers = ["s1", "s2", "s3", "s4"].map(|name| start_process(&mut node(name)));
    assert!(node("c1").status().expect("the program starts").success());
}
