//! What etcd's tools learn about servers that are down or have left.

use crate::cases::limits::write;
use crate::cases::{Servers, wait_until};
use kv_node::etcd::messages::{HealthCheckRequest, HealthCheckResponse};
use kvclient::protocol::Server;
use labrpc::context;
use scenario::Scenario;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::sleep;

pub(super) const CASES: &[Scenario] = &[
    case!(3, a_dead_member_keeps_its_client_url),
    case!(3, health_checks_fail_after_a_removal_and_without_a_quorum),
    case!(1, a_new_learner_does_not_report_that_it_was_removed),
];

async fn urls_of_s3(servers: &Servers, asked: u8) -> Value {
    let list = servers.json(asked, "cluster/member/list", &json!({})).await.expect("it answers");
    list["members"][2]["clientURLs"].clone()
}

async fn a_dead_member_keeps_its_client_url(servers: &Servers) {
    servers.start().await;
    servers.reboot(3, |settings| settings.etcd = Some("host3:2479".to_owned())).await;
    sleep(Duration::from_secs(2)).await;
    servers.machine(3).kill();
    let expected = json!(["http://host3:2479"]);
    assert_eq!(urls_of_s3(servers, 1).await, expected);

    // A new member has never met s3.
    servers.add(4, |_| {}).await;
    servers.wait_for_voters(4, 4).await;
    assert_eq!(urls_of_s3(servers, 4).await, expected);

    // A server that restarts alone can ask nobody.
    servers.stop_all().await;
    servers.restart(2, |_| {}).await;
    assert_eq!(urls_of_s3(servers, 2).await, expected);

    // Earlier versions did not store the address. Tools would skip a member without a URL.
    servers.stop(2).await;
    servers.write_file(
        2,
        "profiles",
        r#"{"s3":{"start":1,"memory_quota":null,"command_kinds":8}}"#,
    );
    servers.restart(2, |_| {}).await;
    assert_eq!(urls_of_s3(servers, 2).await, json!(["http://host3:7001"]));
}

async fn health_checks_fail_after_a_removal_and_without_a_quorum(servers: &Servers) {
    const NOT_SERVING: i32 = 2;
    servers.start().await;
    let client = servers.etcd(3).await;
    let request = HealthCheckRequest::default();
    let mut updates = client.open("grpc.health.v1.Health/Watch").await;
    updates.send_message(&request);
    updates.next::<HealthCheckResponse>().await.expect("the stream starts");

    servers.request(async |node| node.leave(context(), Server(3)).await).await.expect("it leaves");
    wait_until("s3 knows of its removal", async || servers.status(3).await.removed).await;
    let expected = HealthCheckResponse { status: NOT_SERVING };
    assert_eq!(client.call("grpc.health.v1.Health/Check", &request).await, Ok(expected.clone()));
    assert_eq!(updates.next().await, Ok(Some(expected)));

    // The cluster has a leader, so s3 must not deny that, or suggest a recovery.
    wait_until("s3 has no leader", async || servers.status(3).await.leader.is_none()).await;
    let checks = servers.node(3).checks(context()).await.expect("the server is running");
    assert!(!format!("{checks:?}").contains("there is no leader"), "{checks:?}");

    servers.machine(2).kill();
    for server in [1, 3] {
        for path in ["/health", "/readyz"] {
            assert_eq!(servers.etcd(server).await.http(path, &[], "").await.0, 503, "{path}");
        }
        let checks = servers.node(server).checks(context()).await.expect("the server is running");
        assert!(checks.iter().any(|check| check.problem.is_some() && !check.harmless));
    }
}

async fn a_new_learner_does_not_report_that_it_was_removed(servers: &Servers) {
    servers.start().await;
    // The cluster adds a learner at once, but this much data takes a while to arrive.
    for key in 0..8 {
        write(servers, &key.to_string(), 600_000).await.expect("there is no quota");
    }
    let learner = json!({"peerURLs": ["http://host2:7001"], "isLearner": true});
    servers.json(1, "cluster/member/add", &learner).await.expect("the URL is new");
    servers.add(2, |_| {}).await;

    // A removed server also closes its connections.
    let node = servers.node(2);
    for _ in 0..500 {
        assert!(!node.status(context()).await.expect("s2 responds").removed);
        sleep(Duration::from_millis(1)).await;
    }
    servers.wait_for_members(&[1, 2]).await;
    servers.request(async |node| node.leave(context(), Server(2)).await).await.expect("it leaves");
    wait_until("s2 knows of its removal", async || servers.status(2).await.removed).await;
}
