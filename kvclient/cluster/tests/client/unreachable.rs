//! A client whose only server never completes a handshake.

use kv_cluster::client::{Credentials, Secret};
use kv_cluster::lock::{LockRequest, with_lock};
use kv_cluster::{Failure, NodeClient, Options, StoreClient};
use raftlab_types::Server;
use std::cell::Cell;
use std::net::TcpListener;
use std::time::Duration;
use tarpc::client::RpcError;
use tokio::task::LocalSet;

fn client_with(options: Options) -> (StoreClient, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("a port").to_string();
    (StoreClient::new(vec![address], options), listener)
}

#[tokio::test]
async fn a_write_that_was_never_sent_names_the_server() {
    let timeout = Duration::from_millis(100);
    let (client, _listener) = client_with(Options { timeout, ..Options::default() });
    let result = LocalSet::new().run_until(client.grant(1)).await;
    let error = result.expect_err("no server responds").to_string();
    assert!(error.contains("127.0.0.1") && !error.contains("unknown"), "{error}");
}

#[tokio::test]
async fn a_password_that_no_server_would_read_is_reported() {
    let credentials = Some(Credentials::Password("ann".into(), Secret("x".repeat(5_000))));
    let (client, _listener) = client_with(Options { credentials, ..Options::default() });
    let result = LocalSet::new().run_until(client.cluster.members()).await;
    let error = result.expect_err("nothing is sent").to_string();
    assert!(error.contains("too long"), "{error}");
}

#[tokio::test]
async fn a_lock_can_be_interrupted_before_it_has_a_lease() {
    for timeout in [Duration::from_secs(5), Duration::MAX] {
        let (client, _listener) = client_with(Options { timeout, ..Options::default() });
        let request = LockRequest { name: "a", seconds: 10, timeout: Some(timeout) };
        let interrupted = tokio::task::yield_now();
        let lock = with_lock(&client, request, ("", ""), interrupted, async |_, _| Ok(()));
        let result = LocalSet::new().run_until(lock).await;
        assert_eq!(result, Err(Failure::No("interrupted while waiting".to_owned())));
    }
}

#[tokio::test]
async fn a_quick_failure_does_not_cut_a_broadcast_short() {
    let (client, _listener) = client_with(Options::default());
    let members = [1, 2].map(|id| (Server(id), String::new())).into();
    let is_first = Cell::new(true);
    let request = async |_: &NodeClient| {
        if is_first.replace(false) {
            return Err(RpcError::Shutdown);
        }
        tokio::time::sleep(Duration::from_millis(1_200)).await;
        Ok(())
    };
    assert!(client.cluster.broadcast(&members, request).await.values().any(Result::is_ok));
}
