//! Tests the generator against a real server, over the native protocol and over HTTP. The server supports every kind of
//! operation, and the resulting histories are linearizable.

use kv_http::{Forwarder, HttpServer, Limits};
use kv_load::{Http, Length, Native, Plan, Store, Workload, run};
use kv_node::{Node, Settings};
use labrpc::process::free_addresses;
use raftlab_types::Server;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufReader;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;
use tarpc::client::stub::Stub;
use tracecheck::linear::{self, Budget, Verdict};

const TIMEOUT: Duration = Duration::from_secs(20);

/// Runs every kind of operation on a few keys and checks the history.
fn assert_linearizable(store: &impl Store, folder: &Path, prefix: &str) {
    let history = folder.join("history.jsonl");
    let mix = "get=3,put=1,append=1,cas=2,delete=1".parse().expect("a mix");
    // A space in a key must be escaped in the URL.
    let work =
        Workload { mix, keys: 4, prefix: format!("{prefix} "), value_bytes: 20, ..Workload::default() };
    let length = Length::Operations(800);
    let plan = Plan { clients: 8, length, work, history: Some(history.clone()), ..Plan::default() };
    let report = run(store, &plan, |_| {}).expect("the server responds");
    assert_eq!((report.operations, report.failed), (800, 0), "{report}");
    assert!(report.kinds.len() == 5 && report.not_swapped > 0, "{report}");
    let file = BufReader::new(File::open(history).expect("the file was written"));
    let loaded = linear::formats::load(file, None).expect("the history is valid");
    let verdict = linear::check(&loaded.history, Budget::default());
    assert!(matches!(verdict, Verdict::Linearizable { operations: 800, .. }), "{verdict:?}");
}

#[test]
fn native_protocol_and_http_are_supported() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    // Bind this first, so that it does not take one of the free ports.
    let socket = TcpListener::bind("127.0.0.1:0").expect("a port");
    let free = free_addresses(2).expect("two ports");
    let (address, nobody) = (free[0].to_string(), free[1].to_string());
    let members = BTreeMap::from([(Server(1), address.clone())]);
    let node = Node::start(Settings::new("test", Server(1), members, folder.path().join("s1")));
    let node = node.expect("the server starts");
    let handle = node.handle();
    let ask = Forwarder::with(move |context, request| {
        let handle = handle.clone();
        Box::pin(async move { handle.call(context, request).await })
    });
    let server = HttpServer::open(socket, ask, Limits::default()).expect("HTTP starts");

    let native = Native { servers: vec![address], options: Default::default(), share: 3, timeout: TIMEOUT };
    assert_linearizable(&native, folder.path(), "own");
    // The unavailable server is tried first.
    let http = server.address().to_string();
    assert_linearizable(
        &Http { servers: vec![nobody.clone(), http], timeout: TIMEOUT },
        folder.path(),
        "http",
    );

    server.stop();
    node.stop().expect("the server stops cleanly");
    let why = run(&Http { servers: vec![nobody.clone()], timeout: TIMEOUT }, &Plan::default(), |_| {});
    let why = why.expect_err("the server is unavailable").to_string();
    assert!(why.starts_with(&format!("cannot connect to {nobody}: ")), "{why}");
}
