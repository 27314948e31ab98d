//! Which service a cluster runs.

use super::Servers;
use super::servers::assert_fails_with;
use kv_cluster::protocol::Consistency;
use kv_node::{Service, Settings};
use labrpc::context;
use scenario::Scenario;

pub(super) const CASES: &[Scenario] = &[
    case!(3, a_cluster_keeps_its_initial_service),
    case!(3, a_new_cluster_runs_the_lab_service_if_one_of_its_servers_does),
    case!(3, reads_need_no_write_after_all_servers_started_from_snapshots),
    case!(3, two_of_three_servers_continue_when_one_needs_a_snapshot_without_a_file),
];

/// Writes a value, and reads it from each server.
async fn assert_write_and_read(servers: &Servers, value: &str) {
    let cluster = servers.cluster();
    let mut client = servers.client().await;
    client.put("greeting", value).await.expect("the write succeeds");
    for (_, node) in cluster.nodes() {
        let response = node.read(context(), "greeting".to_owned(), Consistency::Strong).await;
        assert_eq!(response.expect("the server answers").expect("the read succeeds").value, value);
    }
}

fn service(servers: &Servers, server: u8) -> String {
    let members = servers.read_file(server, "members");
    let service = members.lines().nth(1).unwrap_or("lab");
    service.split(" (").next().unwrap_or_default().to_owned()
}

async fn a_cluster_keeps_its_initial_service(servers: &Servers) {
    servers.start().await;
    assert_write_and_read(servers, "1").await;
    assert_eq!(service(servers, 1), "store");
    servers.stop(1).await;
    let lab_settings = Settings { service: Some(Service::Lab), ..servers.settings(1) };
    assert_fails_with(
        servers.try_start(1, lab_settings).await,
        "the cluster runs the `store` service",
    );
    servers.restart(1, |_| {}).await;
    assert_write_and_read(servers, "2").await;
}

async fn a_new_cluster_runs_the_lab_service_if_one_of_its_servers_does(servers: &Servers) {
    servers
        .start_all(|settings| settings.service = (settings.me.0 == 2).then_some(Service::Lab))
        .await;
    assert_write_and_read(servers, "1").await;
    for server in 1..=3 {
        assert_eq!(service(servers, server), "lab");
        servers.reboot(server, |_| {}).await;
    }
    assert_write_and_read(servers, "2").await;
    // A server that joins later learns the service from the others.
    servers.add(4, |_| {}).await;
    assert_write_and_read(servers, "3").await;
    assert_eq!(service(servers, 4), "lab");
}

async fn reads_need_no_write_after_all_servers_started_from_snapshots(servers: &Servers) {
    servers.start().await;
    assert_write_and_read(servers, "1").await;
    // Each snapshot ends with a new leader's internal no-op entry.
    for server in [1, 2, 3, 1, 2, 3] {
        let response = servers.node(server).snapshot(context()).await;
        response.expect("the server is running").expect("the snapshot is taken");
        servers.reboot(server, |_| {}).await;
        for reader in 1..=3 {
            assert_eq!(
                servers.read(reader, "greeting", Consistency::Strong).await.as_deref(),
                Ok("1")
            );
        }
    }
}

async fn two_of_three_servers_continue_when_one_needs_a_snapshot_without_a_file(servers: &Servers) {
    for service in [Service::Store, Service::Lab] {
        let settings = |settings: &mut Settings| {
            settings.trailing_entries = 5;
            settings.service = Some(service);
        };
        servers.stop_all().await;
        servers.wipe(&[1, 2, 3]);
        servers.start_all(settings).await;
        assert_write_and_read(servers, "1").await;
        servers.stop(3).await;
        let mut client = servers.client().await;
        for number in 0..50 {
            client.put("greeting", &number.to_string()).await.expect("two servers are a majority");
        }
        servers.stop(2).await;
        servers.reboot(1, settings).await;
        servers.restart(3, settings).await;
        let mut client = servers.client().await;
        client.append("greeting", "!").await.expect("two servers are a majority");
        assert_eq!(client.get("greeting").await.as_deref(), Ok("49!"), "{service}");
    }
}
