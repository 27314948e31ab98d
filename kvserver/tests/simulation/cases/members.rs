//! Membership changes: a server is replaced, removed, or moved.

use super::servers::assert_fails_with;
use super::{Servers, wait_until};
use crate::certificates::Certificates;
use futures::future::join_all;
use kv_cluster::protocol::{Disk, NodeError};
use kv_cluster::{Cluster, Files, Options, Tls};
use kv_node::Settings;
use kvclient::protocol::Server;
use labrpc::context;
use scenario::Scenario;
use serde_json::json;
use std::fs;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(super) const CASES: &[Scenario] = &[
    case!(3, a_server_that_lost_its_disk_is_replaced_by_a_new_one),
    case!(3, snapshots_contain_the_members),
    case!(3, a_removed_leader_steps_down_and_reports_its_removal),
    case!(1, a_learner_learns_of_its_removal_before_it_has_caught_up),
    case!(1, a_replaced_learner_is_no_longer_listed),
    case!(5, an_idle_leader_hands_over_to_a_running_server),
    case!(3, a_server_that_moves_is_found_again),
    case!(3, a_server_is_removed_only_if_a_majority_keeps_working),
    case!(3, only_one_server_at_a_time_is_permitted_to_stop),
    case!(3, a_wrong_address_of_a_new_server_is_discarded),
    case!(3, an_open_connection_does_not_confirm_a_wrong_address),
    case!(3, a_wrong_address_is_discarded_if_the_request_is_cancelled),
    case!(5, a_removed_server_does_not_delay_the_removal_of_the_next_absent_one),
    case!(3, a_leader_with_a_full_disk_transfers_leadership),
    case!(3, several_servers_can_join_at_the_same_time),
    case!(3, a_new_server_joins_after_losing_power_at_each_of_its_writes),
];

async fn a_server_that_lost_its_disk_is_replaced_by_a_new_one(servers: &Servers) {
    servers.start().await;
    servers.put("before").await;
    servers.stop(3).await;
    servers.wipe(&[3]);
    servers.add(4, |settings| settings.replaces = Some(Server(3))).await;
    servers.wait_for_members(&[1, 2, 4]).await;
    // Two of the three servers form a majority only if the new one is a voter.
    servers.stop(1).await;
    servers.put("after").await;
    servers.stop(2).await;
    servers.stop(4).await;
    for server in [1, 2, 4] {
        // The member list is read from the data directory, regardless of the settings.
        servers
            .restart(server, |settings| settings.members.retain(|member, _| member.0 == server))
            .await;
    }
    servers.wait_for_members(&[1, 2, 4]).await;
    // A new leader needs a moment to apply the tail of its log.
    let status = servers.wait_for_status(|status| status.keys == 2).await;
    assert_eq!(status.founders, [Server(1), Server(2), Server(3)]);
}

async fn snapshots_contain_the_members(servers: &Servers) {
    // The judge cannot tell what is on the disk of a server that starts from a snapshot without a
    // file.
    servers.disable_judge();
    servers.start().await;
    let use_small_snapshots = |settings: &mut Settings| {
        (settings.snapshot_bytes, settings.trailing_entries) = (20_000, 10)
    };
    for server in 1..=3 {
        servers.reboot(server, use_small_snapshots).await;
    }
    servers.add(4, use_small_snapshots).await;
    servers.wait_for_members(&[1, 2, 3, 4]).await;
    let index_after_join = servers.wait_for_status(|_| true).await.last_index;
    let mut client = servers.client().await;
    for number in 0.. {
        client.put(&format!("key{number}"), &"x".repeat(100)).await.expect("the write succeeds");
        let statuses = join_all((1..=4).map(|server| Servers::status(servers, server))).await;
        if statuses.iter().all(|status| status.snapshot_index > index_after_join) {
            break;
        }
    }
    servers.stop_all().await;
    for server in 1..=4 {
        servers.restart(server, use_small_snapshots).await;
    }
    servers.wait_for_members(&[1, 2, 3, 4]).await;
    // The new server receives a snapshot, which includes the member list, from another server.
    servers.add(5, use_small_snapshots).await;
    servers.wait_for_members(&[1, 2, 3, 4, 5]).await;
}

async fn a_removed_leader_steps_down_and_reports_its_removal(servers: &Servers) {
    servers.start().await;
    let leader = servers.wait_for_status(|_| true).await.server;
    let result = loop {
        match servers.request(async |node| node.leave(context(), leader).await).await {
            Err(NodeError::UnderWay | NodeError::NoLeader) => {}
            result => break result,
        }
    };
    assert_eq!(result, Ok(()));
    let others: Vec<u8> = (1..=3).filter(|server| *server != leader.0).collect();
    servers.wait_for_members(&others).await;
    servers.put("after").await;
    wait_until("the server reports its removal", async || servers.status(leader.0).await.removed)
        .await;
    let cluster = Cluster::new(vec![servers.address(others[0])], Options::default());
    let response = cluster.ask(async |node| node.leave(context(), Server(9)).await).await;
    let result = response.expect("the server answers");
    assert!(
        matches!(result, Err(NodeError::Invalid(error)) if error.contains("s9 is not a member of this cluster"))
    );
}

async fn a_learner_learns_of_its_removal_before_it_has_caught_up(servers: &Servers) {
    servers.start().await;
    announce_learner(servers, 2).await;
    servers.add(2, |_| {}).await;
    // It now refuses all entries.
    servers.disk(2).set_free_space(Some(Disk::MIN_FREE_BYTES - 1));
    sleep(Duration::from_secs(3)).await;
    servers.wait_for_members(&[1, 2]).await;
    let status = servers.status(2).await;
    assert_eq!((status.last_index, status.removed), (0, false));
    servers.json(1, "cluster/member/remove", &json!({"ID": 2})).await.expect("s2 is a member");
    servers.wait_for_problem(2, "has been removed").await;
}

async fn a_replaced_learner_is_no_longer_listed(servers: &Servers) {
    servers.start().await;
    announce_learner(servers, 2).await;
    servers.add(2, |_| {}).await;
    servers.wait_for_members(&[1, 2]).await;
    servers.stop(2).await;
    servers.add(3, |settings| settings.replaces = Some(Server(2))).await;
    servers.wait_for_members(&[1, 3]).await;
    sleep(Duration::from_secs(1)).await;
    let list = servers.json(1, "cluster/member/list", &json!({})).await.expect("s1 is running");
    assert_eq!(list["members"].as_array().map(Vec::len), Some(2), "{list}");
}

async fn an_idle_leader_hands_over_to_a_running_server(servers: &Servers) {
    servers.start().await;
    transfer_leadership(servers, 1).await;
    sleep(Duration::from_secs(1)).await;
    for server in [2, 5] {
        servers.stop(server).await;
    }
    sleep(Duration::from_secs(1)).await;
    let successor = servers.node(1).transfer(context(), None).await.expect("s1 is running");
    assert!(matches!(successor, Ok(Server(3 | 4))), "{successor:?}");
}

async fn a_server_that_moves_is_found_again(servers: &Servers) {
    servers.start().await;
    servers.put("before").await;
    servers.stop(2).await;
    servers.move_to(2, "host2:8001".to_owned());
    // The new address appears only in the moved server's own settings.
    servers.restart(2, |_| {}).await;
    servers
        .stop(if servers.wait_for_status(|_| true).await.server == Server(1) { 3 } else { 1 })
        .await;
    // Without the server that moved, there is no majority.
    servers.put("after").await;
}

async fn a_server_is_removed_only_if_a_majority_keeps_working(servers: &Servers) {
    servers.start().await;
    servers.put("before").await;
    let leader = servers
        .wait_for_status(|status| status.members.iter().all(|member| member.heard_ms.is_some()))
        .await
        .server;
    let others: Vec<u8> = (1..=3).filter(|server| *server != leader.0).collect();
    // The leader heard from this server only a moment ago.
    servers.stop(others[1]).await;
    let node = servers.node(leader.0);
    let may_stop =
        node.may_stop(context(), Server(others[0])).await.expect("the server is running");
    let leave = node.leave(context(), Server(others[0])).await.expect("the server is running");
    let responses = format!("{may_stop:?}, {leave:?}");
    let expected = format!("s{} is not responding", others[1]);
    assert_eq!(responses.matches(&expected).count(), 2, "{responses}");
    servers.put("after").await;
}

async fn only_one_server_at_a_time_is_permitted_to_stop(servers: &Servers) {
    servers.start().await;
    servers.put("k").await;
    let may_stop = async |server: u8| {
        let refusal =
            servers.request(async |node| node.may_stop(context(), Server(server)).await).await;
        refusal.expect("there is a leader").is_none()
    };
    let permitted = futures::join!(may_stop(2), may_stop(3));
    assert_ne!(permitted, (true, true));
    let (stopping, other) = if permitted.1 { (3, 2) } else { (2, 3) };
    assert!(permitted.0 || permitted.1 || may_stop(stopping).await);
    // The next leader also knows about the stop permit, which expires when the server restarts.
    let next = if servers.wait_for_status(|_| true).await.server == Server(1) { other } else { 1 };
    let hand_over =
        async |node: &kv_cluster::NodeClient| node.transfer(context(), Some(Server(next))).await;
    // An election may be in progress, in which case the client has to retry.
    while let Err(error) = servers.request(hand_over).await {
        assert!(
            error == NodeError::NoLeader || error.to_string().contains("retry in a moment"),
            "{error}"
        );
        sleep(Duration::from_millis(20)).await;
    }
    assert!(!may_stop(other).await);
    servers.reboot(stopping, |_| {}).await;
    servers.put("again").await;
    wait_until("the server may stop", async || may_stop(other).await).await;
}

async fn a_wrong_address_of_a_new_server_is_discarded(servers: &Servers) {
    servers.start().await;
    let wrong_address = "host4:8001".to_owned();
    let result = servers
        .request(async |node| {
            node.join(context(), Server(4), Some(wrong_address.clone()), None).await
        })
        .await;
    assert!(matches!(result, Err(NodeError::Invalid(error)) if error.contains(&wrong_address)));
    servers.add(4, |_| {}).await;
    servers.wait_for_members(&[1, 2, 3, 4]).await;
    for server in 1..=3 {
        let status = servers.status(server).await;
        assert_eq!(status.members[3].address, servers.address(4), "s{server}");
    }
}

async fn an_open_connection_does_not_confirm_a_wrong_address(servers: &Servers) {
    servers.start().await;
    servers.add(4, |_| {}).await;
    servers.wait_for_members(&[1, 2, 3, 4]).await;
    let leader = servers.wait_for_status(|_| true).await.server.0;
    let node = servers.node(leader);
    for address in ["host4:8001", "misspelt:7001"] {
        node.leave(context(), Server(4))
            .await
            .expect("the leader is running")
            .expect("s4 is a member");
        let result = node.join(context(), Server(4), Some(address.to_owned()), None).await;
        assert!(
            matches!(&result, Ok(Err(NodeError::Invalid(error))) if error.contains(address)),
            "{result:?}"
        );
        let result = node.join(context(), Server(4), None, None).await;
        result.expect("the leader is running").expect("it has kept the right address");
    }
    servers.reboot(4, |_| {}).await;
    servers.put("k").await;
    servers.wait_for_key(4, "k").await;
}

async fn a_wrong_address_is_discarded_if_the_request_is_cancelled(servers: &Servers) {
    // s1 also trusts a second CA, which has issued an administrator's certificate.
    let certificates = servers.use_tls();
    let second_certificates = Certificates::new();
    let administrator = second_certificates.files("root");
    let trusted_file = certificates.files("s1").authority;
    let cluster_ca = fs::read_to_string(&trusted_file).expect("the file exists");
    let second_ca = fs::read_to_string(&administrator.authority).expect("the file exists");
    fs::write(&trusted_file, format!("{cluster_ca}{second_ca}")).expect("the file is writable");
    servers.start().await;
    transfer_leadership(servers, 1).await;

    let files = Files { authority: certificates.files("root").authority, ..administrator };
    let tls = Some(Tls::open(files).expect("the files match"));
    let cluster = Cluster::new(vec![servers.address(1)], Options { tls, ..Options::default() });
    let node = &cluster.nodes()[0].1;
    // This is s2's port for etcd clients, so it accepts connections.
    let wrong_address = "host2:2379";
    let join = async || node.join(context(), Server(4), Some(wrong_address.to_owned()), None).await;
    assert_fails_with(join().await.expect("s1 trusts the second CA"), "is not responding at");

    // Once s1 no longer trusts that CA, it closes the connection and cancels the running request.
    fs::write(&trusted_file, cluster_ca).expect("the file is writable");
    while join().await.is_ok() {}

    // Another leader adds s4 at the right address, which s1 must then use too.
    transfer_leadership(servers, 2).await;
    servers.add(4, |_| {}).await;
    servers.wait_for_members(&[1, 2, 3, 4]).await;
    transfer_leadership(servers, 1).await;
    servers.put("k").await;
    servers.wait_for_key(4, "k").await;
}

async fn announce_learner(servers: &Servers, server: u8) {
    let url = format!("http://{}", servers.address(server));
    let learner = json!({"peerURLs": [url], "isLearner": true});
    servers.json(1, "cluster/member/add", &learner).await.expect("the URL is new");
}

/// Makes this server the leader. Retries, because an election may be in progress.
async fn transfer_leadership(servers: &Servers, to: u8) {
    let to = Server(to);
    while servers.request(async |node| node.transfer(context(), Some(to)).await).await != Ok(to) {
        sleep(Duration::from_millis(20)).await;
    }
}

async fn a_removed_server_does_not_delay_the_removal_of_the_next_absent_one(servers: &Servers) {
    servers.start_all(|settings| settings.size = Some(5)).await;
    transfer_leadership(servers, 1).await;
    // s5 stays down for much longer than s4 before their replacements join.
    servers.stop(5).await;
    sleep(Duration::from_secs(33)).await;
    servers.stop(4).await;
    sleep(Duration::from_secs(48)).await;
    servers.add(6, |_| {}).await;
    servers.add(7, |_| {}).await;

    // The leader removes one server at each check, every ten seconds.
    let both_removed = servers.wait_for_members(&[1, 2, 3, 6, 7]);
    timeout(Duration::from_secs(25), both_removed).await.expect("two checks remove s5 and s4");
}

async fn a_leader_with_a_full_disk_transfers_leadership(servers: &Servers) {
    servers.start().await;
    let leader = servers.wait_for_status(|_| true).await.server;
    servers.reboot(leader.0, |settings| settings.reserve_bytes = Some(u64::MAX)).await;
    servers.put("k").await;
    let result = servers.request(async |node| node.transfer(context(), Some(leader)).await).await;
    assert!(matches!(result, Err(NodeError::Invalid(error)) if error.contains("nearly full")));
    // If this server has to become the leader because no other server has all the entries, it leads
    // only briefly.
    for other in (1..=3).filter(|server| *server != leader.0) {
        servers.reboot(other, |_| {}).await;
        servers.put("again").await;
    }
}

async fn several_servers_can_join_at_the_same_time(servers: &Servers) {
    servers.start().await;
    for server in 4..=6 {
        servers.add(server, |_| {}).await;
    }
    servers.wait_for_members(&[1, 2, 3, 4, 5, 6]).await;
    // The outcome of an earlier change is stale once the next leader has made another change.
    let changes = [
        ("lead", 1),
        ("leave", 6),
        ("join", 6),
        ("lead", 2),
        ("leave", 6),
        ("lead", 1),
        ("join", 6),
    ];
    for (action, id) in changes {
        let cluster = servers.cluster();
        let server = Server(id);
        let request = async |node: &kv_cluster::NodeClient| match action {
            "join" => node.join(context(), server, None, None).await,
            "leave" => node.leave(context(), server).await,
            _ => node.transfer(context(), Some(server)).await.map(|leader| leader.map(drop)),
        };
        let result = loop {
            match cluster.request(request).await.expect("a server answers") {
                Err(NodeError::UnderWay | NodeError::NoLeader) => {}
                result => break result,
            }
        };
        assert_eq!(result, Ok(()), "{action} {server}");
    }
    servers.wait_for_members(&[1, 2, 3, 4, 5, 6]).await;
}

async fn a_new_server_joins_after_losing_power_at_each_of_its_writes(servers: &Servers) {
    servers.start().await;
    servers.put("before").await;
    let join = servers.addresses();
    let machine = servers.world.add(4, Settings { join, ..crate::world::settings(4, 3) });
    for write in 1..=80 {
        machine.start();
        machine.fail_at_write(write);
        sleep(Duration::from_millis(50)).await;
        machine.kill();
        sleep(Duration::from_millis(1)).await;
    }
    machine.start();
    servers.wait_for_members(&[1, 2, 3, 4]).await;
    servers.wait_for_status(|status| status.members.iter().all(|member| member.votes)).await;
}
