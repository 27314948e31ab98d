//! Join tokens, and the replacement of the cluster's CA.

use super::Servers;
use super::servers::assert_fails_with;
use crate::certificates::Certificates;
use kv_cluster::protocol::Consistency;
use kv_cluster::tls::rotation::{RotationRequest, Step};
use kv_cluster::{Cluster, NodeClient, Options};
use kvclient::protocol::Server;
use labrpc::context;
use scenario::Scenario;
use std::error::Error;
use std::fs;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const CASES: &[Scenario] = &[
    case!(3, a_join_token_admits_one_machine_until_it_expires),
    case!(3, a_server_that_is_down_catches_up_with_the_new_authority),
    case!(3, a_server_catches_up_with_a_rotation_that_it_has_replayed),
    case!(2, tokens_and_rotations_need_the_key_of_the_authority),
    case!(2, a_refused_certificate_stays_unless_the_authority_is_being_replaced),
];

async fn rotate(node: &NodeClient, request: RotationRequest) -> Result<Vec<Step>, Box<dyn Error>> {
    Ok(node.rotation(context(), request).await??.steps.into_values().collect())
}

async fn a_join_token_admits_one_machine_until_it_expires(servers: &Servers) {
    let certificates = servers.use_tls();
    servers.start_all(|settings| certificates.configure(settings)).await;
    servers.put("k").await;
    let create_token = async |seconds| {
        let token = servers.node(1).join_token(context(), seconds).await;
        token.expect("s1 is running").expect("s1 has the CA's key")
    };
    let token = create_token(60).await;
    let short_lived_token = create_token(1).await;
    let mut forged_token = create_token(60).await;
    forged_token.secret.0[0] ^= 1;
    // After a lost response, the same attempt may ask another server.
    for server in [2, 3] {
        let (enrollment, _) =
            token.enroll(&servers.address(server), [1; 16], None).await.expect("it is valid");
        assert_eq!((&*enrollment.cluster, enrollment.server), ("test", Server(4)));
    }
    sleep(Duration::from_secs(2)).await;
    for (token, id, expected) in [
        (&token, None, "has already been used by s4"),
        (&short_lived_token, None, "has expired"),
        (&forged_token, None, "is unknown to this cluster"),
        (&create_token(60).await, Some(Server(2)), "ID s2 has already been used"),
    ] {
        assert_fails_with(token.enroll(&servers.address(1), [2; 16], id).await, expected);
    }
    servers.add(4, |settings| certificates.configure(settings)).await;
    servers.wait_for_members(&[1, 2, 3, 4]).await;
}

async fn a_server_that_is_down_catches_up_with_the_new_authority(servers: &Servers) {
    miss_both_ends_of_a_rotation(servers, 1_000).await;
}

async fn a_server_catches_up_with_a_rotation_that_it_has_replayed(servers: &Servers) {
    miss_both_ends_of_a_rotation(servers, 0).await;
}

/// At its last start, s3 leaves `trailing_entries` unapplied.
async fn miss_both_ends_of_a_rotation(servers: &Servers, trailing_entries: u64) {
    let certificates = servers.use_tls();
    servers.start_all(|settings| certificates.configure(settings)).await;
    servers.put("k").await;
    // A server's files follow the rotation, and the administrator's do not.
    let connect = |server: u8| {
        let tls = Some(certificates.client(Some(&format!("s{server}"))));
        let cluster =
            Cluster::new(vec![servers.address(server)], Options { tls, ..Options::default() });
        cluster.nodes()[0].1.clone()
    };
    let wait_for_steps = async |request, steps: [Step; 3]| {
        while !rotate(&connect(1), request).await.is_ok_and(|reached| reached == steps) {
            // Each attempt costs a TLS handshake.
            sleep(Duration::from_millis(500)).await;
        }
    };
    let finish = async || rotate(&connect(1), RotationRequest::Finish).await;
    assert_fails_with(finish().await, "the CA is not being replaced");

    // The cluster's first metadata can only be written while all servers are up.
    servers
        .node(1)
        .join_token(context(), 60)
        .await
        .expect("s1 is running")
        .expect("s1 has the CA's key");
    servers.stop(3).await;
    let log = super::users::capture_log(servers);
    let count = |text: &str| log.borrow().matches(text).count();
    let command = connect(1);
    let started = [Step::TrustsBoth, Step::TrustsBoth, Step::NotStarted];
    while !rotate(&command, RotationRequest::Start).await.is_ok_and(|steps| steps == started) {}
    rotate(&command, RotationRequest::Start).await.expect("the request can be repeated");
    sleep(Duration::from_secs(6)).await;
    assert_eq!(count(r#"new CA" result="ok"#), 1);
    assert_eq!([count("s3 has stopped responding"), count("s3 is responding again")], [1, 0]);
    assert_fails_with(finish().await, "the new CA has not reached s3");
    let token = servers.node(1).join_token(context(), 60).await.expect("s1 is running");
    assert_fails_with(token, "the CA is being replaced");
    servers.restart(3, |settings| certificates.configure(settings)).await;
    wait_for_steps(RotationRequest::Status, [Step::TrustsBoth; 3]).await;
    sleep(Duration::from_secs(3)).await;
    assert_eq!([count("s3 has stopped responding"), count("s3 is responding again")], [1, 1]);

    for _ in 0..5 {
        servers.put("later").await;
    }
    servers.stop(3).await;
    wait_for_steps(RotationRequest::Finish, [Step::Finished, Step::Finished, Step::TrustsBoth])
        .await;
    servers
        .restart(3, |settings| {
            certificates.configure(settings);
            settings.trailing_entries = trailing_entries;
        })
        .await;
    wait_for_steps(RotationRequest::Status, [Step::Finished; 3]).await;
    assert_eq!(count(r#"replacing the CA" result="ok"#), 1);
    let read = connect(3).read(context(), "k".to_owned(), Consistency::Strong).await;
    assert_eq!(read.expect("s3 is running").expect("s3 has a leader").value, "x");
    let read_authority =
        |name| fs::read(certificates.files(name).authority).expect("the file exists");
    assert!(
        read_authority("s3") == read_authority("s1")
            && read_authority("s3") != read_authority("root")
    );
    servers.node(1).status(context()).await.expect_err("the old certificates are worthless");
}

async fn tokens_and_rotations_need_the_key_of_the_authority(servers: &Servers) {
    let certificates = servers.use_tls();
    servers.restart(1, |settings| certificates.configure(settings)).await;
    servers.restart(2, |_| {}).await;
    servers.put("k").await;
    let token = servers.node(2).join_token(context(), 60).await.expect("s2 is running");
    assert_fails_with(token, "s2 does not have the key");
    assert_fails_with(
        rotate(&servers.node(1), RotationRequest::Start).await,
        "cannot replace the CA on s2: it does not have the CA's key",
    );
}

async fn a_refused_certificate_stays_unless_the_authority_is_being_replaced(servers: &Servers) {
    let certificates = servers.use_tls();
    servers.start_all(|settings| certificates.configure(settings)).await;
    servers.put("k").await;
    servers.stop(2).await;

    // The operator moves s2 to another CA by hand, before s1 trusts that CA.
    let next_certificates = Certificates::new();
    let next = next_certificates.files("s2");
    let files = certificates.files("s2");
    let read = |path| fs::read_to_string(path).expect("the file exists");
    for (path, text) in [
        (&files.authority, read(&files.authority) + &read(&next.authority)),
        (&files.certificate, read(&next.certificate)),
        (&files.key, read(&next.key)),
    ] {
        fs::write(path, text).expect("the file is writable");
    }
    servers.restart(2, |settings| certificates.configure(settings)).await;
    sleep(Duration::from_secs(3)).await;
    assert_eq!(read(&files.certificate), read(&next.certificate));
}
