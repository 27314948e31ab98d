//! Tests of which service a cluster runs.

use crate::three::{Three, local};
pub(crate) use kv_cluster::protocol::Consistency;
use kv_node::{Node, Service, Settings};
use kvclient::Patience;
use kvclient::protocol::Server;
use labrpc::context;

/// Writes a value, and reads it from each server.
fn assert_write_and_read(three: &Three, value: &str) {
    local(async {
        let cluster = three.cluster();
        let mut client = cluster.client(Patience::default()).await.expect("the servers answer");
        client.put("greeting", value).await.expect("the write succeeds");
        for (_, node) in cluster.nodes() {
            let held = node.read(context(), "greeting".to_owned(), Consistency::Strong).await;
            assert_eq!(held.expect("the server answers").expect("the read succeeds").value, value);
        }
    });
}

fn service(settings: &Settings) -> String {
    let members = std::fs::read_to_string(settings.data.join("members")).expect("the service is stored");
    let service = members.lines().nth(1).unwrap_or("lab");
    service.split(" (").next().unwrap_or_default().to_owned()
}

#[test]
fn a_cluster_keeps_its_initial_service() {
    let mut three = Three::start();
    assert_write_and_read(&three, "1");
    assert_eq!(service(&three.settings(1)), "store");
    three.stop(1);
    let other = Settings { service: Some(Service::Lab), ..three.settings(1) };
    let why = Node::start(other).err().expect("the settings select a different service").to_string();
    assert!(why.contains("the cluster runs the `store` service"), "{why}");
    three.restart(1, |_| {});
    assert_write_and_read(&three, "2");
}

#[test]
fn a_new_cluster_runs_the_lab_service_if_one_of_its_servers_does() {
    let mut three = Three::start_new_with(|server, settings| {
        settings.service = (server == 2).then_some(Service::Lab);
    });
    assert_write_and_read(&three, "1");
    for server in 1..=3 {
        assert_eq!(service(&three.settings(server)), "lab");
        three.stop(server);
        three.restart(server, |_| {});
    }
    assert_write_and_read(&three, "2");
    // A server that joins later learns the service from the others.
    let address = labrpc::process::free_addresses(1).expect("a port is free")[0].to_string();
    let settings = Settings {
        members: [(Server(4), address.clone())].into(),
        listen: address,
        join: three.members.values().cloned().collect(),
        ..three.settings(4)
    };
    three.nodes.insert(Server(4), Node::start(settings.clone()).expect("the cluster adds the server"));
    assert_write_and_read(&three, "3");
    assert_eq!(service(&settings), "lab");
}

#[test]
fn reads_need_no_write_after_all_servers_started_from_snapshots() {
    let mut three = Three::start();
    assert_write_and_read(&three, "1");
    // Each snapshot ends with a new leader's internal no-op entry.
    for server in [1, 2, 3, 1, 2, 3] {
        local(async { three.nodes[&Server(server)].client().snapshot(context()).await })
            .expect("the server is running")
            .expect("the snapshot is taken");
        three.stop(server);
        three.restart(server, |_| {});
        for node in three.nodes.values() {
            let read = local(async {
                node.client().read(context(), "greeting".to_owned(), Consistency::Strong).await
            });
            assert_eq!(read.expect("the server is running").expect("a leader confirms the read").value, "1");
        }
    }
}

#[test]
fn two_of_three_servers_continue_when_one_needs_a_snapshot_without_a_file() {
    for service in [Service::Store, Service::Lab] {
        let settings = |settings: &mut Settings| {
            settings.trailing_entries = 5;
            settings.service = Some(service);
        };
        let mut three = Three::start_new_with(|_, new| settings(new));
        assert_write_and_read(&three, "1");
        three.stop(3);
        local(async {
            let mut client = three.cluster().client(Patience::default()).await.expect("the servers answer");
            for number in 0..50 {
                client.put("greeting", &number.to_string()).await.expect("two servers are a majority");
            }
        });
        three.stop(2);
        three.stop(1);
        three.restart(1, settings);
        three.restart(3, settings);
        local(async {
            let mut client = three.cluster().client(Patience::default()).await.expect("the servers answer");
            client.append("greeting", "!").await.expect("two servers are a majority");
            assert_eq!(client.get("greeting").await.as_deref(), Ok("49!"), "{service}");
        });
    }
}
