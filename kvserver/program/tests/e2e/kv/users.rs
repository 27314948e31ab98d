//! `kv user`, `kv role` and `kv auth`.

use super::command::Kv;
use kv_fixture::{Cluster, wait_until};
use kv_node::replication::load;
use std::io::{BufRead, BufReader};

/// Disables authentication as root, and deletes these users.
fn remove_users(cluster: &Cluster, root_password: &str, names: &[&str]) {
    cluster.ok(&["--user", &format!("root:{root_password}"), "auth", "disable"]);
    for name in names {
        cluster.ok(&["user", "delete", name]);
    }
}

/// Leaves authentication enabled.
pub(crate) fn role_permissions_are_enforced(cluster: &mut Cluster) {
    let kv = |cluster: &Cluster, line: &str, input| {
        cluster.kv(&line.split(' ').collect::<Vec<_>>(), input)
    };
    for (line, input) in [
        ("user add root --role root", "secret\n"),
        ("role add web", ""),
        ("role grant web READ web/ --prefix", ""),
        ("role grant web write a c", ""),
        ("user add ann --role web", "\u{feff}pw\r\n"),
        ("put web/a 1", ""),
        ("auth enable", ""),
    ] {
        assert_eq!(kv(cluster, line, input).0, 0, "{line}");
    }
    for (line, code, expected) in [
        ("get web/a", 2, "authentication required"),
        ("put b 1", 2, "authentication required"),
        ("--user ann:wrong put b 1", 2, "login failed"),
        ("--user ann:pw get web/a", 0, "1"),
        ("--user ann:pw put b 1", 0, ""),
        ("--user ann:pw get b", 2, "permission denied"),
        ("--user ann:pw cas b 1 2", 2, "permission denied"),
        ("--user ann:pw put c 1", 2, "permission denied"),
        ("--user ann:pw role list", 0, r#"from "a" end "c""#),
        ("--user ann:pw user delete root", 2, "permission denied"),
        ("--user root:secret user add bob --role none", 2, "no such role"),
        ("--user ann:pw backup backup", 2, "permission denied"),
        ("--user root:secret backup backup", 0, ""),
    ] {
        let (actual, out, error) = kv(cluster, line, "");
        assert!(
            actual == code && (out.contains(expected) || error.contains(expected)),
            "{line}: {actual} {out}{error}"
        );
    }
    let file =
        std::fs::File::open(cluster.folder().join("below/backup")).expect("the backup exists");
    let backup = load(kv_cluster::backup::open(file).expect("the backup is valid"))
        .expect("the backup is valid");
    let auth = backup.machine.store.auth();
    assert!(auth.enabled && auth.users.len() == 2 && auth.token_key.0.is_empty());

    // Without TLS, a new server has to be admitted.
    cluster.start_node(4);
    let join = format!("cluster join s4 {}", cluster.address(4));
    assert_eq!(kv(cluster, &join, "").0, 2);
    assert!(!cluster.ok(&["cluster", "peers"]).contains("s4"));
    for line in [&join, "cluster leave s4"] {
        assert_eq!(kv(cluster, &format!("--user root:secret {line}"), "").0, 0, "{line}");
    }
    cluster.kill(4);

    // A user can be locked out while a server is down, even by servers that have never heard from
    // it.
    for server in 1..=3 {
        cluster.stop(server);
    }
    for server in 1..=2 {
        cluster.start_node(server);
    }
    assert_eq!(kv(cluster, "--user root:secret user revoke ann web", "").0, 0);
    assert_eq!(kv(cluster, "--user ann:pw get web/a", "").0, 2);
}

pub(crate) fn clients_with_a_password_continue_when_authentication_is_enabled(
    cluster: &mut Cluster,
) {
    let login = ["--user", "root:secret"];
    let mut watch = cluster.start_kv(&[&login[..], &["watch", "price", "--rev", "1"]].concat());
    let mut leader =
        cluster.start_kv(&[&login[..], &["elect", "boss", "ann", "--ttl", "60"]].concat());
    let mut events = BufReader::new(watch.stdout.take().expect("the stream is piped")).lines();
    let mut next_event = || events.next().expect("the watch goes on").expect("kv prints text");
    cluster.ok(&["put", "price", "before"]);
    assert!(next_event().contains("before"));
    wait_until("ann is elected", || cluster.kv(&["elect", "boss"], "").0 == 0);
    // The user does not even exist when they start.
    assert_eq!(cluster.kv(&["user", "add", "root", "--role", "root"], "secret\n").0, 0);
    cluster.ok(&["auth", "enable"]);
    cluster.ok(&[&login[..], &["put", "price", "after"]].concat());
    assert!(next_event().contains("after"));
    cluster.ok(&[&login[..], &["delete", "boss/", "--prefix"]].concat());
    assert_eq!(
        leader.wait().expect("kv exits").code(),
        Some(1),
        "it notices the loss, and is not denied"
    );
    watch.kill().and_then(|()| watch.wait()).expect("kv is running");
    remove_users(cluster, "secret", &["root"]);
}

pub(crate) fn every_valid_user_name_can_log_in(cluster: &mut Cluster) {
    let longest_name = "é".repeat(127);
    let names = ["root", "system", "system:node:1", " a b ", &longest_name];
    for name in names {
        assert_eq!(
            cluster.kv(&["user", "add", name, "--role", "root"], "pass:word\n").0,
            0,
            "{name}"
        );
    }
    for (kind, name) in
        [("user", &"é".repeat(128)[..]), ("user", "two\nlines"), ("role", &"r".repeat(100_000))]
    {
        let (code, _, error) = cluster
            .kv(&[kind, "add", name, "--no-password"][..if kind == "user" { 4 } else { 3 }], "");
        assert!(code == 2 && error.contains("invalid name") && error.len() < 200, "{error}");
    }
    cluster.ok(&["role", "add", "archive"]);
    cluster.ok(&["role", "grant", "archive", "read", "a", &"z".repeat(70_000)]);
    assert!(cluster.ok(&["role", "list"]).len() < 71_000);
    cluster.ok(&["auth", "enable"]);
    for name in names {
        assert!(
            cluster.ok(&["--user", &format!("{name}:pass:word"), "auth", "status"]).contains(name)
        );
        let output = cluster
            .kv_command(&["--user", name, "auth", "status"])
            .env("KV_PASSWORD", "pass:word")
            .output();
        assert!(
            String::from_utf8_lossy(&output.expect("kv starts").stdout).contains(name),
            "{name}"
        );
    }
    remove_users(cluster, "pass:word", &names);
}
