//! Tests the generator against a real server, over the native protocol and over HTTP. The server
//! supports every kind of operation, and the resulting histories are linearizable.

use kv_fixture::{Cluster, TIMEOUT, block_on};
use kv_http::{Forwarder, HttpServer, Limits};
use kv_load::{Http, Length, Native, Plan, Store, Workload, run};
use raftlab_types::KvCall;
use std::fs::File;
use std::io::BufReader;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;
use tarpc::client::stub::Stub;
use tracecheck::linear::{self, Budget, Verdict};

/// Runs every kind of operation on a few keys and checks the history.
fn assert_linearizable(store: &impl Store, folder: &Path, prefix: &str) {
    let history = folder.join("history.jsonl");
    let mix = "get=3,put=1,append=1,cas=2,delete=1".parse().expect("a mix");
    // A space in a key must be escaped in the URL.
    let work = Workload {
        mix,
        keys: 4,
        prefix: format!("{prefix} "),
        value_bytes: 20,
        ..Workload::default()
    };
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
    let mut single_server = Cluster::start(1);
    let address = single_server.address(1).to_string();
    let unused_address = single_server.address(2).to_string();
    let socket = TcpListener::bind("127.0.0.1:0").expect("a port");
    let handle = single_server.node(1).handle();
    let forwarder = Forwarder::with(move |context, request| {
        let handle = handle.clone();
        Box::pin(async move { handle.call(context, request).await })
    });
    let server = HttpServer::open(socket, forwarder, Limits::default()).expect("HTTP starts");

    let native =
        Native { servers: vec![address], options: Default::default(), share: 3, timeout: TIMEOUT };
    assert_linearizable(&native, single_server.folder(), "own");
    // The unavailable server is tried first.
    let http = server.address().to_string();
    assert_linearizable(
        &Http { servers: vec![unused_address.clone(), http], timeout: TIMEOUT },
        single_server.folder(),
        "http",
    );

    server.stop();
    single_server.stop(1);
    let error = run(
        &Http { servers: vec![unused_address.clone()], timeout: TIMEOUT },
        &Plan::default(),
        |_| {},
    );
    let error = error.expect_err("the server is unavailable").to_string();
    assert!(error.starts_with(&format!("cannot connect to {unused_address}: ")), "{error}");
}

#[test]
fn a_full_store_is_reported_as_such() {
    let cluster = Cluster::start_with(1, |settings| settings.memory_quota = Some(50_000));
    let (servers, timeout) = (vec![cluster.address(1).to_string()], Duration::from_millis(500));
    let native = Native { servers, options: Default::default(), share: 2, timeout };
    let work = Workload {
        mix: "put=1".parse().expect("a mix"),
        value_bytes: 10_000,
        ..Workload::default()
    };
    let plan = Plan { clients: 2, length: Length::Operations(200), work, ..Plan::default() };
    let report = run(&native, &plan, |_| {}).expect("the server responds");
    let mut errors = report.errors.iter();
    assert!(errors.any(|(kind, count)| kind.contains("is full") && *count > 100), "{report}");

    let put = KvCall::Put { key: "a".to_owned(), value: "b".to_owned() };
    let refusal = block_on(async { cluster.client().write_once(&put, Default::default()).await });
    assert!(refusal.is_err_and(|error| error.is_store_full()));
}
