//! What `kv status` and `kv cluster` report when servers stop, lose their disks or change their
//! addresses.

use super::command::Kv;
use kv_fixture::{Cluster, wait_for, wait_until};
use raftlab_types::Server;
use std::fs;

/// Waits until the leader has heard from every server, and returns the status.
fn healthy_status(cluster: &Cluster) -> String {
    wait_for("the status shows that all servers are available", || {
        let status = cluster.kv(&["status"], "").1;
        status
            .ends_with("The cluster accepts writes and tolerates 1 server failure.\n")
            .then_some(status)
    })
}

pub(crate) fn leadership_is_transferred_on_request_and_before_shutdown(cluster: &mut Cluster) {
    cluster.ok(&["put", "k", "v"]);
    for server in ["s1", "s2", "s3"] {
        assert_eq!(
            cluster.ok(&["cluster", "transfer", server]),
            format!("{server} is now the leader\n")
        );
    }
    let terms_of = |cluster: &Cluster| [1, 2].map(|server| cluster.status(server).term);
    let before = terms_of(cluster);
    cluster.stop(3);
    // The other servers were notified directly, so no election timeout had to expire.
    assert!(terms_of(cluster).iter().max() > before.iter().max(), "{before:?}");
    assert_eq!(cluster.ok(&["get", "k"]), "v\n");
}

pub(crate) fn status_shows_failed_servers_and_remaining_tolerance(cluster: &mut Cluster) {
    let answer = cluster.ok(&["txn", r#"{"then":[{"put":{"key":"k","value":"v"}}]}"#]);
    let answer: serde_json::Value = serde_json::from_str(&answer).expect("valid JSON");
    let revision = format!("--rev={}", answer["revision"]);
    healthy_status(cluster);
    cluster.stop(1);
    cluster.ok(&["put", "k", "w"]);
    let status = cluster.ok(&["status"]);
    assert!(status.contains("\ns1      no response from 127.0.0.1:"), "{status}");
    assert!(
        status.ends_with("accepts writes but cannot tolerate another server failure.\n"),
        "{status}"
    );
    cluster.stop(2);
    let (code, _, stderr) = cluster.kv(&["status"], "");
    assert_eq!(code, 3);
    let expected = "is not accepting writes: 1 of 3 servers are available, but it needs 2, \
                    including a leader. Start s1, s2 ";
    assert!(stderr.contains(expected) && stderr.contains("`kvserver recover`"), "{stderr}");
    assert_eq!(cluster.ok(&["get", "k", "--consistency", "stale"]), "w\n");
    assert_eq!(cluster.ok(&["get", "k", &revision, "--consistency", "stale"]), "v\n");
    cluster.ok(&["service", "list", "--consistency", "stale"]);
    assert_eq!(cluster.kv(&["elect", "nobody", "--consistency", "stale"], "").0, 1);
    let mut unread = cluster.start_kv(&["status"]);
    drop(unread.stdout.take());
    assert_eq!(unread.wait_with_output().expect("kv exits").status.code(), Some(3));
    // A single server may be missing writes, so its export never replaces an existing file.
    let file = cluster.folder().join("saved.json").display().to_string();
    let export = || cluster.kv(&["export", &file, "--consistency", "stale"], "");
    let (code, _, stderr) = export();
    assert!(code == 3 && stderr.contains("may be missing committed writes"), "{stderr}");
    assert!(fs::read_to_string(&file).is_ok_and(|saved| saved.contains("\"k\":\"w\"")));
    let (code, _, stderr) = export();
    assert!(code == 2 && stderr.contains("already exists and was not replaced"), "{stderr}");
    let (code, _, stderr) = cluster.kv(&["get", "k", "--timeout", "500ms"], "");
    assert_eq!(code, 3, "{stderr}");
}

pub(crate) fn the_quota_of_a_stopped_server_is_reported(cluster: &mut Cluster) {
    cluster.ok(&["put", "k", "v"]);
    cluster.stop(1);
    cluster.start_node_with(1, |settings| settings.memory_quota = Some(1));
    let reports_quota = |cluster: &Cluster| {
        let status = cluster.kv(&["status"], "").1;
        status.contains("s2: writes are rejected") && status.contains("s3: writes are rejected")
    };
    wait_until("the others know the quota", || reports_quota(cluster));
    // This is also the server that `kv` tries first.
    cluster.stop(1);

    for command in [&["status"][..], &["put", "k", "w"]] {
        wait_until("the command names the quota", || {
            let (code, _, stderr) = cluster.kv(command, "");
            assert_eq!(code, 3, "{command:?}: {stderr}");
            stderr.contains("memory quota") && !stderr.contains("Also,")
        });
    }

    cluster.start_node(1);
    healthy_status(cluster);
}

pub(crate) fn member_with_a_duplicate_address_is_not_ready(cluster: &mut Cluster) {
    cluster.ok(&["put", "a", "1"]);
    for server in 2..=3 {
        cluster.stop(server);
    }
    let used_address = cluster.address(3).to_string();
    cluster.start_node_with(2, |settings| {
        settings.members.insert(Server(2), used_address.clone());
        settings.listen = used_address;
    });
    wait_until("s2 is back", || cluster.kv(&["status"], "").0 == 0);
    let status = cluster.ok(&["status"]);
    let row = status.lines().find(|row| row.starts_with("s3")).expect("s3 is a member");
    assert!(
        row.contains("no response") && row.contains("is s2") && !row.contains("yes"),
        "{status}"
    );
    cluster.stop(2);
}

/// Replaces s3 for good.
pub(crate) fn reinstalled_server_is_not_counted_until_it_is_replaced(cluster: &mut Cluster) {
    cluster.ok(&["put", "k", "v"]);
    cluster.ok(&["cluster", "transfer", "s1"]);
    healthy_status(cluster);
    assert!(cluster.ok(&["status", "--json"]).contains("\"disk\":{\"free_bytes\":"));
    let tolerance = "accepts writes but cannot tolerate another server failure.\n";

    cluster.stop(3);
    fs::remove_dir_all(cluster.data(3)).expect("the directory is removed");
    cluster.start_node(3);
    let status = cluster.ok(&["status"]);
    assert!(status.contains("different disk ID on record for s3"), "{status}");
    assert!(status.ends_with(tolerance), "{status}");

    cluster.stop(3);
    fs::remove_dir_all(cluster.data(3)).expect("the directory is removed");
    cluster.start_node_with(3, |settings| settings.cluster = "another".to_owned());
    let status = cluster.ok(&["status", "--servers", &cluster.members[&Server(2)]]);
    assert!(status.contains("of cluster `another`, not `test`. Check the address\n"), "{status}");
    assert!(status.ends_with(tolerance), "{status}");

    cluster.stop(3);
    // The address is spelled differently, and is still the same.
    let address = cluster.members[&Server(3)].replace("127.0.0.1", "localhost");
    let listen = cluster.address(3).to_string();
    cluster.start_node_with(4, |settings| {
        (settings.members, settings.listen) = ([(Server(4), address.clone())].into(), listen);
    });
    let (code, _, error) = cluster.kv(&["cluster", "join", "s4", &address], "");
    assert!(code == 2 && error.contains("--cluster-replace s3"), "{error}");
    cluster.ok(&["cluster", "join", "s4", &address, "--instead-of", "s3"]);
    assert!(!cluster.ok(&["cluster", "peers"]).contains("s3"));
}
