//! A server's certificate has a server's rights only while that server is a member.

use super::Servers;
use super::servers::assert_fails_with;
use crate::certificates::Certificates;
use kv_cluster::handshake::{self, Hello, Purpose, Reply};
use kv_cluster::protocol::{Consistency, NodeError};
use kv_cluster::tls::ANY_SERVER;
use kv_cluster::{Cluster, Files, Options, Tls};
use kv_fixture::etcd::Client;
use kv_store::Keys;
use kvclient::protocol::{KvCall, Server};
use labrpc::tcp::Stream;
use labrpc::{context, system};
use real_tokio::io::{AsyncReadExt, AsyncWriteExt};
use scenario::Scenario;
use std::error::Error;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(super) const CASES: &[Scenario] = &[
    case!(3, a_removed_server_loses_its_rights_on_every_protocol_and_on_open_connections),
    case!(3, only_the_key_that_a_member_uses_has_its_rights),
    case!(3, a_key_that_is_replaced_without_a_restart_loses_its_rights),
    case!(3, a_new_key_causes_no_election),
    case!(3, an_unused_certificate_may_only_join),
    case!(3, a_server_that_missed_a_removal_does_not_write_for_the_removed_one),
    case!(3, a_new_server_joins_although_the_leader_that_announced_it_is_gone),
];

/// Starts a cluster with TLS.
async fn start(servers: &Servers) -> &Certificates {
    let certificates = servers.use_tls();
    servers.start().await;
    servers.wait_for_members(&[1, 2, 3]).await;
    certificates
}

/// Returns a copy of a server's current files, as a thief would have it.
fn steal_certificate(certificates: &Certificates, server: &str) -> Tls {
    let Files { authority, certificate, key } = certificates.files(server);
    let copy = |file: PathBuf| {
        // Outside the server's directory, which is deleted when it gets a new key.
        let copy = certificates.folder("").join(file.file_name().expect("it is a file"));
        fs::copy(file, &copy).expect("the file exists");
        copy
    };
    Tls::open(Files { authority, certificate: copy(certificate), key: copy(key) })
        .expect("the files match")
}

fn connect(servers: &Servers, server: u8, tls: &Tls) -> Cluster {
    let options = Options { tls: Some(tls.clone()), ..Options::default() };
    Cluster::new(vec![servers.address(server)], options)
}

/// Writes with a server's rights, and retries while there is no leader.
async fn put(cluster: &Cluster) -> Result<(), Box<dyn Error>> {
    let put = || KvCall::Put { key: "till".to_owned(), value: "4711".to_owned() };
    loop {
        match cluster.request(async |node| node.operate(context(), put()).await).await? {
            Err(NodeError::NoLeader | NodeError::Unknown) => {}
            result => return Ok(result.map(drop)?),
        }
    }
}

async fn send_hello(
    servers: &Servers,
    to: u8,
    hello: &Hello,
    tls: &Tls,
) -> (Box<dyn Stream>, Reply) {
    let (socket, _) = system::connect(&servers.address(to)).await.expect("the server is listening");
    handshake::call(socket, hello, &[], Some(tls)).await.expect("the server responds")
}

/// Returns the hello of a running server, with the disk identity that it shows to any client.
async fn server_hello(servers: &Servers, server: u8, tls: &Tls) -> Hello {
    let from = labrpc::schema::Node::Client(0);
    let hello = Hello { cluster: None, from, to: None, purpose: Purpose::Node, card: None };
    let identity = send_hello(servers, server, &hello, tls)
        .await
        .1
        .answer
        .expect("the client is welcome")
        .card;
    Hello { from: Server(server).into(), purpose: Purpose::Peer, card: Some(identity), ..hello }
}

async fn assert_refused_as_server(servers: &Servers, hello: &Hello, tls: &Tls) {
    for purpose in [
        Purpose::StoreRaft,
        Purpose::Replica,
        Purpose::Node,
        Purpose::Kv,
        Purpose::Peer,
        Purpose::Control,
    ] {
        let (_, reply) = send_hello(servers, 1, &Hello { purpose, ..hello.clone() }, tls).await;
        assert!(
            reply.answer.is_err_and(|error| error.contains("does not belong to a member")),
            "{purpose:?}"
        );
    }
}

async fn a_removed_server_loses_its_rights_on_every_protocol_and_on_open_connections(
    servers: &Servers,
) {
    let certificates = start(servers).await;
    let stolen_tls = steal_certificate(certificates, "s3");
    let administrator = servers.node(1);
    let client = connect(servers, 1, &stolen_tls);
    let hello = server_hello(servers, 3, &stolen_tls).await;
    put(&client).await.expect("the certificate is a member's");
    let (mut server_stream, reply) = send_hello(servers, 1, &hello, &stolen_tls).await;
    reply.answer.expect("s3 is a member");
    let (socket, _) = system::connect("host1:2379").await.expect("the server is listening");
    let stream = stolen_tls.connect(socket, ANY_SERVER).await.expect("the certificate is valid");
    let etcd = Client::over(Box::new(stream)).await.expect("the server supports HTTP/2");
    let watch = etcd.http("/v3/watch", &[], r#"{"create_request":{"key":"dGlsbA=="}}"#);

    let node = &client.nodes()[0].1;
    let remove = async {
        // Let the watches start.
        sleep(Duration::from_millis(500)).await;
        while administrator.leave(context(), Server(3)).await.expect("s1 is running").is_err() {}
        put(&connect(servers, 1, &steal_certificate(certificates, "s2")))
            .await
            .expect("the certificate is a member's");
    };
    let (events, (_, watch_output), ()) =
        tokio::join!(node.events(context(), Keys::One("till".into()), None, 4_000), watch, remove);
    assert!(!matches!(&events, Ok(Ok(Ok(batch))) if !batch.events.is_empty()), "{events:?}");
    assert!(watch_output.contains("created") && !watch_output.contains("events"), "{watch_output}");
    let stale_read = node.read(context(), "till".to_owned(), Consistency::Stale).await;
    assert!(matches!(stale_read, Ok(Err(NodeError::Auth(_)))), "{stale_read:?}");
    let rejoin = node.join(context(), Server(3), None, None).await;
    assert!(matches!(rejoin, Ok(Err(NodeError::Auth(_)))), "{rejoin:?}");
    // The start of a message, which a member's connection would wait to see completed.
    server_stream.write_all(&[0]).await.expect("the connection is open");
    assert!(!matches!(server_stream.read(&mut [0]).await, Ok(1)));
    assert_refused_as_server(servers, &hello, &stolen_tls).await;
    // A restart forgets nothing, and an administrator can undo the removal.
    servers.reboot(1, |_| {}).await;
    assert_fails_with(put(&connect(servers, 1, &stolen_tls)).await, "s3 does not belong");
    let administrator = servers.node(1);
    while administrator
        .join(context(), Server(3), None, None)
        .await
        .expect("s1 is running")
        .is_err()
    {}
    put(&connect(servers, 1, &stolen_tls)).await.expect("the certificate is a member's");
}

/// The old key stands for an earlier server with the same ID, too.
async fn only_the_key_that_a_member_uses_has_its_rights(servers: &Servers) {
    let certificates = start(servers).await;
    let old_tls = steal_certificate(certificates, "s3");
    for changes_address in [false, true] {
        let tls = certificates.client(Some("s3"));
        let hello = server_hello(servers, 3, &tls).await;
        let (mut open_stream, reply) = send_hello(servers, 1, &hello, &tls).await;
        reply.answer.expect("s3 uses this key");
        servers.stop(3).await;
        // The next start issues a new key.
        fs::remove_dir_all(certificates.folder("s3")).expect("the directory can be deleted");
        if changes_address {
            servers.move_to(3, "host3:8001".to_owned());
        }
        servers.restart(3, |_| {}).await;
        let new_tls = certificates.client(Some("s3"));
        put(&connect(servers, 3, &new_tls)).await.expect("the certificate is a member's");
        while put(&connect(servers, 1, &new_tls)).await.is_err() {}
        assert!(put(&connect(servers, 1, &old_tls)).await.is_err());
        // The start of a message, which a member's connection would wait to see completed.
        let _ = open_stream.write_all(&[0]).await;
        let end = timeout(Duration::from_secs(3), open_stream.read(&mut [0])).await;
        assert!(matches!(end, Ok(Ok(0) | Err(_))), "{end:?}");
        if !changes_address {
            assert_refused_as_server(servers, &server_hello(servers, 3, &new_tls).await, &old_tls)
                .await;
        }
    }
}

async fn a_key_that_is_replaced_without_a_restart_loses_its_rights(servers: &Servers) {
    let certificates = start(servers).await;
    for (name, others) in [("s3", [1, 2]), ("s1", [2, 3])] {
        // Let the servers open all their connections.
        sleep(Duration::from_secs(10)).await;
        let old_tls = steal_certificate(certificates, name);
        let clients = others.map(|server| connect(servers, server, &old_tls));
        for client in &clients {
            put(client).await.expect("the certificate is a member's");
        }

        fs::remove_dir_all(certificates.folder(name)).expect("the directory can be deleted");
        certificates.files(name);
        sleep(Duration::from_secs(15)).await;
        for client in &clients {
            assert!(put(client).await.is_err(), "the old key of {name} still works");
        }
    }
}

async fn a_new_key_causes_no_election(servers: &Servers) {
    let certificates = start(servers).await;
    sleep(Duration::from_secs(10)).await;
    let term = servers.status(1).await.term;
    // With one follower down, the leader cannot do without any connection to the other.
    let leader = servers.wait_for_status(|status| status.ready).await.server.0;
    let follower = leader % 3 + 1;
    servers.stop(follower % 3 + 1).await;
    for name in [format!("s{leader}"), format!("s{follower}")] {
        fs::remove_dir_all(certificates.folder(&name)).expect("the directory can be deleted");
        certificates.files(&name);
        sleep(Duration::from_secs(15)).await;
        assert_eq!(servers.status(leader).await.term, term, "{name}");
    }
}

async fn an_unused_certificate_may_only_join(servers: &Servers) {
    let certificates = start(servers).await;
    let unused_tls = steal_certificate(certificates, "s4");
    let client = connect(servers, 1, &unused_tls);
    assert_fails_with(put(&client).await, "permission denied");
    let join_result =
        client.nodes()[0].1.join(context(), Server(5), Some(servers.address(5)), None).await;
    assert!(matches!(join_result, Ok(Err(NodeError::Auth(_)))), "{join_result:?}");
    // s2 misses the change, and must still accept s4 as its leader.
    servers.stop(2).await;
    servers.add(4, |_| {}).await;
    servers.wait_for_members(&[1, 2, 3, 4]).await;
    let new_node = servers.node(4);
    while new_node.transfer(context(), Some(Server(4))).await.expect("s4 is running").is_err() {}
    servers.restart(2, |settings| drop(settings.members.remove(&Server(4)))).await;
    while put(&connect(servers, 2, &unused_tls)).await.is_err() {}
}

async fn a_server_that_missed_a_removal_does_not_write_for_the_removed_one(servers: &Servers) {
    let stolen_tls = steal_certificate(start(servers).await, "s3");
    let sim = &servers.world.sim;
    servers.add(4, |_| {}).await;
    servers.wait_for_members(&[1, 2, 3, 4]).await;
    let client = connect(servers, 2, &stolen_tls);
    put(&client).await.expect("the certificate is a member's");
    let all_servers = [1, 2, 3, 4].map(Server);
    sim.isolate(Server(2), &all_servers);
    servers.wait_for_leader_loss(2).await;
    while servers.node(1).leave(context(), Server(3)).await.expect("s1 is running").is_err() {}
    let heal = async {
        // The request has arrived by then.
        sleep(Duration::from_millis(100)).await;
        sim.heal_all(&all_servers);
    };
    let write = KvCall::Put { key: "stolen".to_owned(), value: "1".to_owned() };
    let (result, ()) = tokio::join!(client.nodes()[0].1.operate(context(), write), heal);
    assert!(result.expect("s2 is running").is_err());
}

async fn a_new_server_joins_although_the_leader_that_announced_it_is_gone(servers: &Servers) {
    start(servers).await;
    let mut members = vec![1, 2, 3];
    // The leader fails a little later in each round.
    for (server, delay_ms) in (4..=9).zip([20, 30, 35, 40, 45, 60]) {
        let leader = servers.wait_for_status(|_| true).await.server.0;
        servers.add(server, |_| {}).await;
        sleep(Duration::from_millis(delay_ms)).await;
        servers.machine(leader).kill();
        sleep(Duration::from_millis(1)).await;
        servers.machine(leader).start();
        sleep(Duration::from_millis(100)).await;
        members.push(server);
        servers.wait_for_members(&members).await;
    }
}
