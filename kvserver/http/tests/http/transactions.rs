//! Transactions that write wait for each other only if their results are large.

use kv_cluster::protocol::{NodeRpcRequest, NodeRpcResponse};
use kv_http::{Forwarder, HttpServer, Limits};
use kv_store::Store;
use std::net::TcpListener;
use std::sync::Arc;
use testkit::http::Request;
use tokio::sync::Barrier;

#[test]
fn small_transactions_with_ranges_run_together() {
    const CLIENTS: usize = 8;
    // The server answers only once it has the writes of all clients.
    let barrier = Arc::new(Barrier::new(CLIENTS));
    let forwarder = Forwarder::with(move |_, request| {
        let barrier = barrier.clone();
        Box::pin(async move {
            Ok(match request {
                NodeRpcRequest::Find { read, .. } => {
                    NodeRpcResponse::Find(Ok(Store::default().read(&read)))
                }
                NodeRpcRequest::Execute { command } => {
                    barrier.wait().await;
                    NodeRpcResponse::Execute(Ok(Store::default().execute(&command)))
                }
                other => unreachable!("a transaction does not need {other:?}"),
            })
        })
    });
    let socket = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let server = HttpServer::open(socket, forwarder, Limits::default()).expect("HTTP starts");
    let address = server.address();

    for body in [
        r#"{"then":[{"put":{"key":"a/1","value":"1"}},{"get":{"prefix":"a/"}}]}"#,
        r#"{"then":[{"delete":{"prefix":"a/","previous":true}}]}"#,
    ] {
        let send = move || Request::new("POST", "/txn").body(body).send(address);
        for client in [send; CLIENTS].map(std::thread::spawn) {
            let response = client.join().expect("no panic").expect("the server responds");
            assert_eq!(response.status, 200, "{}", response.body);
        }
    }
}
