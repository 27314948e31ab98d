//! Backups that are restored on the servers of a new cluster.

use super::requests::back_up;
use super::servers::assert_fails_with;
use super::{Servers, wait_until};
use kv_cluster::auth::{AuthRequest, AuthResponse, Credentials};
use kv_cluster::protocol::Consistency;
use kv_cluster::{Cluster, Options};
use kv_node::{DataDir, Settings};
use kv_store::auth::{AuthChange, AuthError, Secret};
use kv_store::{Keys, Read};
use labrpc::context;
use scenario::Scenario;

pub(super) const CASES: &[Scenario] = &[
    case!(3, restoring_a_backup_on_every_server_creates_one_cluster),
    case!(3, an_interrupted_restore_does_not_start_with_empty_data),
    case!(3, interrupted_backups_make_room_for_a_new_one),
    case!(3, servers_without_the_backup_join_one_that_has_it),
    case!(3, a_restored_cluster_keeps_its_users_but_not_their_tokens),
    case!(3, revisions_advance_by_a_chosen_increment),
];

/// Waits until every server follows a leader, and knows that all are voters.
async fn wait_until_all_are_voters(servers: &Servers) {
    for server in 1..=3 {
        wait_until("all servers are voters", async || {
            let status = servers.status(server).await;
            status.leader.is_some()
                && status.members.iter().filter(|member| member.votes).count() == 3
        })
        .await;
    }
}

/// Stops all servers and starts new ones. The backup is restored on the ones listed in `targets`.
async fn restore_on_servers(servers: &Servers, targets: &[u8]) {
    servers.start().await;
    servers.put("old").await;
    let backup = back_up(&servers.node(1)).await.expect("the cluster runs the store");
    servers.stop_all().await;
    servers.wipe(&[1, 2, 3]);
    for server in targets {
        assert_eq!(
            servers.restore(*server, &backup).await.expect("the data directory is empty"),
            1
        );
        assert_fails_with(servers.restore(*server, &backup).await, "already contains cluster data");
    }
    servers.start_all(|_| {}).await;
    // The client sends its request before the cluster exists.
    servers.put("early").await;
    wait_until_all_are_voters(servers).await;
}

async fn restoring_a_backup_on_every_server_creates_one_cluster(servers: &Servers) {
    restore_on_servers(servers, &[1, 2, 3]).await;
    servers.put("new").await;
    for server in 1..=3 {
        for key in ["old", "new"] {
            assert_eq!(
                servers.read(server, key, Consistency::Strong).await.as_deref(),
                Ok("x"),
                "s{server}"
            );
        }
    }
    servers.stop_all().await;

    servers.start_all(|_| {}).await;
    assert_eq!(servers.read(3, "new", Consistency::Strong).await.as_deref(), Ok("x"));
}

async fn an_interrupted_restore_does_not_start_with_empty_data(servers: &Servers) {
    servers.start().await;
    let backup = back_up(&servers.node(1)).await.expect("the cluster runs the store");
    servers.stop_all().await;
    servers.wipe(&[1]);
    servers
        .restore(1, &backup[..backup.len() / 2])
        .await
        .expect_err("half of the backup is missing");
    assert_fails_with(servers.try_start(1, servers.settings(1)).await, "restore the backup again");
    servers.wipe(&[1]);
    servers.restore(1, &backup).await.expect("the backup is complete");
}

async fn interrupted_backups_make_room_for_a_new_one(servers: &Servers) {
    servers.start().await;
    let node = servers.node(1);
    while node.backup(context(), None).await.expect("s1 is running").is_ok() {}
    tokio::time::sleep(std::time::Duration::from_secs(6)).await;
    back_up(&node).await.expect("the other backups are idle");
}

async fn servers_without_the_backup_join_one_that_has_it(servers: &Servers) {
    restore_on_servers(servers, &[2]).await;
    assert_eq!(servers.read(1, "old", Consistency::Strong).await.as_deref(), Ok("x"));
}

async fn a_restored_cluster_keeps_its_users_but_not_their_tokens(servers: &Servers) {
    servers.start().await;
    let root = || "root".to_owned();
    let password = || Secret("secret".to_owned());
    let send_auth = async |credentials, request: AuthRequest| {
        let cluster =
            Cluster::new(servers.addresses(), Options { credentials, ..Options::default() });
        cluster
            .request(async |node| node.auth(context(), request.clone()).await)
            .await
            .expect("a response")
    };
    let grant = AuthRequest::Change(AuthChange::GrantRole { user: root(), role: root() });
    for request in [AuthRequest::AddUser(root(), Some(password())), grant, AuthRequest::Enable] {
        send_auth(None, request).await.expect("the request is valid");
    }
    let log_in = async || match send_auth(
        Some(Credentials::Password(root(), password())),
        AuthRequest::Login,
    )
    .await
    {
        Ok(AuthResponse::Token(token)) => Some(Credentials::Token(token)),
        other => panic!("{other:?}"),
    };
    let old_token = log_in().await;
    let cluster = Cluster::new(
        vec![servers.address(1)],
        Options { credentials: old_token.clone(), ..Options::default() },
    );
    let backup = back_up(&cluster.nodes()[0].1).await.expect("the cluster runs the store");
    servers.stop_all().await;
    servers.wipe(&[1, 2, 3]);
    servers.restore(2, &backup).await.expect("the data directory is empty");
    servers.start_all(|_| {}).await;
    wait_until_all_are_voters(servers).await;
    assert_eq!(
        send_auth(old_token, AuthRequest::WhoAmI).await,
        Err(AuthError::InvalidToken.into())
    );
    assert_eq!(
        send_auth(log_in().await, AuthRequest::WhoAmI).await,
        Ok(AuthResponse::Caller(Some(root())))
    );
}

async fn revisions_advance_by_a_chosen_increment(servers: &Servers) {
    let write = async || {
        servers.put("k").await;
        let node = servers.node(1);
        let response = node.find(context(), Read::of(Keys::all()), Consistency::Strong).await;
        response.expect("s1 is running").expect("a leader").expect("the read is valid").revision
    };
    let settings = |server, increment| Settings {
        revision_increment: Some(increment),
        ..servers.settings(server)
    };
    servers.start().await;
    let original = write().await;
    let backup = back_up(&servers.node(1)).await.expect("the cluster runs the store");
    let restore = async |server, increment| {
        servers.wipe(&[server]);
        let restore =
            async |dir: &DataDir, settings: &Settings| dir.restore(settings, &*backup).await;
        servers.run_offline(server, &settings(server, increment), restore).await.expect("no data");
    };
    servers.stop_all().await;

    // The servers start without the option, and must agree on it.
    for (server, increment) in [(1, 5), (2, 1_000), (3, 1_000)] {
        restore(server, increment).await;
    }
    servers.start_all(|_| {}).await;
    servers.wait_for_problem(2, "with the same options").await;
    servers.stop_all().await;
    restore(1, 1_000).await;
    servers.start_all(|_| {}).await;
    wait_until_all_are_voters(servers).await;
    let restored = write().await;
    assert_eq!(restored, original + 1_000 + 1);

    servers.stop_all().await;
    servers.run_offline(1, &settings(1, 70), DataDir::recover).await.expect("s1 is stopped");
    servers.restart(1, |_| {}).await;
    assert_eq!(write().await, restored + 70 + 1);
}
