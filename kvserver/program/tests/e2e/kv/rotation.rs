//! `kv cluster rotate-ca`.

use super::command::{Kv, start_three_servers};
use kv_cluster::Files;
use kv_cluster::certificates::{Holder, current_year, make};
use kv_fixture::{Cluster, wait_until};
use kv_node::Settings;
use std::fs;

/// Gives a server its own copy of the CA in `below/old`, as a join token does.
fn with_authority_key(settings: &mut Settings) {
    let subfolder =
        settings.data.ancestors().nth(2).expect("the cluster's directory").join("below");
    let old = subfolder.join("old");
    let server_folder = subfolder.join(settings.me.to_string());
    let holder = |name: &str, server| Holder { name: name.to_owned(), server, hosts: Vec::new() };
    if !old.exists() {
        make(&old, &[holder("kv", false)], current_year()).expect("the directory is writable");
    }
    if fs::create_dir(&server_folder).is_ok() {
        for name in ["ca.pem", "ca-key.pem"] {
            fs::copy(old.join(name), server_folder.join(name)).expect("the file exists");
        }
        let holders = [holder(&settings.me.to_string(), true), holder("root", false)];
        make(&server_folder, &holders, current_year()).expect("the directory is writable");
    }
    let path_with = |suffix| server_folder.join(format!("{}{suffix}.pem", settings.me));
    settings.tls = Some(Files {
        authority: server_folder.join("ca.pem"),
        certificate: path_with(""),
        key: path_with("-key"),
    });
    settings.authority_key = Some(server_folder.join("ca-key.pem"));
}

#[track_caller]
fn assert_output(cluster: &Cluster, line: &str, code: i32, text: &str) {
    let (actual, stdout, stderr) = cluster.kv(&line.split(' ').collect::<Vec<_>>(), "");
    assert!(
        actual == code && (stdout.contains(text) || stderr.contains(text)),
        "{line}: {actual} {stdout}{stderr}"
    );
}

#[test]
fn rotation_neither_waits_for_nor_locks_out_down_servers() {
    let mut cluster = start_three_servers(with_authority_key);
    assert_output(&cluster, "--tls old put a 1", 0, "");
    assert_output(&cluster, "--tls old cluster token", 0, "kvjoin");
    assert_output(
        &cluster,
        "--tls s1 cluster rotate-ca --finish",
        2,
        "Run `kv cluster rotate-ca` first",
    );
    cluster.stop(3);
    assert_output(
        &cluster,
        "--tls s1 cluster rotate-ca",
        0,
        "both CAs are trusted on s1, s2\nnot responding: s3",
    );
    assert_output(&cluster, "--tls s1 cluster rotate-ca --finish", 2, "has not reached s3");
    assert_output(&cluster, "--tls s1 cluster token", 2, "the CA is being replaced");
    cluster.start_node(3);
    // Until the others have reconnected, the command rightly reports s3 as not responding.
    wait_until("the rotation reaches s3", || {
        cluster
            .ok(&["--tls", "s1", "cluster", "rotate-ca"])
            .contains("both CAs are trusted on s1, s2, s3")
    });
    assert_output(&cluster, "--tls old status", 0, "the CA is being replaced");
    assert_output(&cluster, "--tls old cluster rotate-ca --finish", 2, "you would be locked out");
    assert_output(&cluster, "tls client s2 kv", 0, "");

    cluster.stop(3);
    assert_output(
        &cluster,
        "--tls s2 cluster rotate-ca --finish",
        0,
        "only the new CA is trusted on s1, s2\n",
    );
    let subfolder = cluster.folder().join("below");
    fs::copy(subfolder.join("s1/ca.pem"), subfolder.join("old/ca.pem")).expect("the file exists");
    assert_output(
        &cluster,
        "--tls old --timeout 1s get a",
        3,
        "the server rejected the client certificate",
    );
    cluster.start_node(3);
    let read_authority =
        |server: &str| fs::read(subfolder.join(server).join("ca.pem")).expect("the file exists");
    wait_until("s3 trusts only the new CA", || read_authority("s3") == read_authority("s1"));
    assert_output(&cluster, "--tls s3 cluster token", 0, "kvjoin");
    assert_output(&cluster, "--tls s3 cluster leave s1", 0, "run `kv cluster rotate-ca`");
    assert_output(&cluster, "--tls s3 get a", 0, "1");

    // A rotation does not start unless every server can follow.
    for server in 1..=2 {
        cluster.stop(server);
    }
    cluster.start_node_with(2, |settings| settings.authority_key = None);
    cluster.wait_until_ready();
    let before = read_authority("s3");
    assert_output(
        &cluster,
        "--tls s3 cluster rotate-ca",
        2,
        "on s2: it does not have the CA's key",
    );
    assert_eq!(read_authority("s3"), before);
    let s2_address = cluster.address(2).to_string();
    let output = cluster.ok(&["--tls", "s3", "--servers", &s2_address, "cluster", "leave", "s3"]);
    assert_eq!(output, "removed s3. Stop it and delete its data\n");
}
