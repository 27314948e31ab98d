//! Real sockets, and JSON over HTTP/1.

use kv_fixture::etcd::{Client, json};
use kv_fixture::{Cluster, block_on};
use kv_node::etcd::messages::*;
use serde_json::json as value;
use std::net::SocketAddr;

#[test]
fn server_supports_both_http_versions_and_tcp_keepalive() {
    let cluster = Cluster::start(1);
    assert_values_written_as_json_can_be_read_over_grpc(cluster.etcd_address(1));
    #[cfg(target_os = "linux")]
    assert_idle_connections_are_probed(&cluster);
}

fn assert_values_written_as_json_can_be_read_over_grpc(address: SocketAddr) {
    let response = json(
        address,
        "kv/put",
        &value!({"key": "YQ", "value": "Yg==", "prevKv": true, "lease": null}),
    );
    assert_eq!(response.expect("the write succeeds")["header"]["revision"], "2");
    let range = RangeRequest { key: "a".into(), ..RangeRequest::default() };
    let read: RangeResponse = block_on(async {
        Client::connect(address)
            .await
            .call("etcdserverpb.KV/Range", &range)
            .await
            .expect("the read succeeds")
    });
    assert_eq!((read.count, &*read.kvs[0].value, read.kvs[0].version), (1, &b"b"[..], 1));
    // Enumerations may be written by name or by number.
    let sorted_range = value!({"key": "AA==", "range_end": "AA==", "sortTarget": "VALUE", "sort_order": 2, "limit": "1"});
    assert_eq!(
        json(address, "kv/range", &sorted_range).expect("the read succeeds")["kvs"][0]["key"],
        "YQ=="
    );
    for (request, error) in [
        (value!({"key": ""}), "etcdserver: key is not provided"),
        (
            value!({"key": "YQ==", "sort_order": "UP"}),
            "invalid value \"UP\"; expected one of NONE, ASCEND, DESCEND",
        ),
        (value!({"key": "*"}), "invalid base64 `*`: Invalid symbol 42, offset 0."),
        (
            value!({"key": "YQ==", "limit": "many"}),
            "invalid number \"many\"; expected a 64-bit integer",
        ),
    ] {
        assert_eq!(json(address, "kv/range", &request), Err((3, error.to_owned())));
    }
}

/// The column `tr` shows the kind of the pending timer; 2 is keepalive.
#[cfg(target_os = "linux")]
fn assert_idle_connections_are_probed(cluster: &Cluster) {
    for address in [cluster.etcd_address(1), cluster.address(1)] {
        let socket = std::net::TcpStream::connect(address).expect("the server is listening");
        let ports = [address, socket.local_addr().expect("it is connected")]
            .map(|end| format!(":{:04X}", end.port()));
        kv_fixture::wait_until("the connection has a keepalive timer", || {
            std::fs::read_to_string("/proc/net/tcp").expect("Linux lists its sockets").lines().any(
                |line| {
                    let columns: Vec<&str> = line.split_whitespace().collect();
                    columns[1].ends_with(&ports[0])
                        && columns[2].ends_with(&ports[1])
                        && columns[5].starts_with("02")
                },
            )
        });
    }
}
