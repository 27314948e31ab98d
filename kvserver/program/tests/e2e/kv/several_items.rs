//! What each command with several items does if one of them is bad. The table of commands in
//! `every_command.rs` refers to these checks.

use super::command::{Kv, Output, start_three_servers};
use kv_fixture::Cluster;
use std::fs;
use std::path::PathBuf;

/// Starts a cluster in which `ann` may write only keys and addresses that start with `ok`.
pub(crate) fn start_cluster() -> Cluster {
    let cluster = start_three_servers(|_| {});
    for line in [
        "user add root --role root",
        "role add some",
        "role grant some write ok --prefix",
        "role grant some write services/web/ok --prefix",
        "role grant some read services/ --prefix",
        "user add ann --role some",
        "auth enable",
    ] {
        let input = if line.starts_with("user") { "pw\n" } else { "" };
        assert_eq!(cluster.kv(&line.split(' ').collect::<Vec<_>>(), input).0, 0, "{line}");
    }
    cluster
}

fn kv(cluster: &Cluster, user: &str, line: &str) -> Output {
    let words =
        shlex::split(&format!("--user {user}:pw --timeout 60s {line}")).expect("valid quotes");
    cluster.kv(&words.iter().map(String::as_str).collect::<Vec<_>>(), "")
}

#[track_caller]
fn ok(cluster: &Cluster, line: &str) -> String {
    let (code, out, error) = kv(cluster, "root", line);
    assert_eq!(code, 0, "{line}: {error}");
    out
}

/// Runs a command that must fail with this code and name these items. Returns its output and error.
#[track_caller]
fn fails(cluster: &Cluster, user: &str, line: &str, code: i32, items: &[&str]) -> (String, String) {
    let (actual, out, error) = kv(cluster, user, line);
    let names_items = items.iter().all(|item| error.contains(item));
    assert!(actual == code && names_items, "{line}: {actual}: {error}");
    (out, error)
}

/// Returns the last command that an error advises.
fn advice(error: &str) -> &str {
    error.rsplit_once("`kv ").and_then(|(_, rest)| rest.split('`').next()).expect(error)
}

fn path(cluster: &Cluster, name: &str) -> PathBuf {
    cluster.folder().join("below").join(name)
}

pub(crate) fn import(cluster: &Cluster) {
    // Empty values take another path than text.
    let others: String = (0..100).map(|number| format!("ok{number},1\nok{number}e,\n")).collect();
    fs::write(path(cluster, "keys.csv"), format!("bad1,1\nbad2,\n{others}"))
        .expect("it is written");
    fails(
        cluster,
        "ann",
        "import keys.csv",
        2,
        &["imported 200 keys", "2 keys, including \"bad1\""],
    );
    assert_eq!(ok(cluster, "list ok").lines().count(), 200);
}

pub(crate) fn register(cluster: &Cluster) {
    fails(
        cluster,
        "ann",
        "service register web bad:1 ok:1 bad:2 --ttl 600",
        2,
        &["bad:1", "bad:2"],
    );
    assert_eq!(ok(cluster, "service list"), "web\tok:1\n");
}

pub(crate) fn renew(cluster: &Cluster) {
    ok(cluster, "service register web bad:1 --ttl 500");
    for (bad, code) in [("gone:1", 1), ("bad:1", 2)] {
        let (out, _) =
            fails(cluster, "ann", &format!("service renew web {bad} ok:1"), code, &[bad]);
        assert_eq!(out, "600 s\n");
    }
}

pub(crate) fn deregister(cluster: &Cluster) {
    fails(cluster, "ann", "service deregister web bad:1 ok:0 ok:1", 2, &["bad:1", "ok:0"]);
    assert_eq!(ok(cluster, "service list"), "web\tbad:1\n");
    ok(cluster, "service deregister web bad:1 bad:1");
}

/// A user with only some of the roles could not be added again, so nothing happens.
pub(crate) fn add_user(cluster: &Cluster) {
    let add = "user add bob --no-password --role some";
    fails(cluster, "root", &format!("{add} --role bad1 --role bad2"), 2, &["bad1", "bad2"]);
    ok(cluster, &format!("{add} --role some"));
}

pub(crate) fn load(cluster: &Cluster) {
    let line = "load --operations 1 --clients 1 --json /dev/full --svg chart.svg";
    fails(cluster, "root", line, 2, &["/dev/full"]);
    assert!(path(cluster, "chart.svg").exists());
}

/// Going on could lose the quorum, so the error names the servers that are left.
pub(crate) fn restart(cluster: &Cluster) {
    fails(cluster, "root", "cluster restart -- false {server}", 3, &["s1", "s2", "s3"]);
}

pub(crate) fn create_certificates(cluster: &Cluster) {
    ok(cluster, "tls init 'my certs' s1 s2");
    fs::remove_file(path(cluster, "my certs/s1-key.pem")).expect("the file exists");
    fs::remove_file(path(cluster, "my certs/s2.pem")).expect("the file exists");
    let (out, error) =
        fails(cluster, "root", "tls init 'my certs' s1 s2 s3", 2, &["s1.pem", "s2-key.pem"]);
    assert_eq!(out, "my certs/s3.pem\nmy certs/s3-key.pem\n");
    assert_eq!(ok(cluster, advice(&error)), "my certs/s1.pem\n");
}

pub(crate) fn renew_certificates(cluster: &Cluster) {
    let file = |name: &str| path(cluster, "c").join(name);
    ok(cluster, "tls init c s1 s2=10.0.0.2 s3 s4");
    ok(cluster, "tls init foreign s1");
    // s1 is damaged, the key of s2 is elsewhere, and s3 is from another CA.
    fs::write(file("s1.pem"), "").expect("the file is written");
    fs::rename(file("s2-key.pem"), file("private.pem")).expect("the file exists");
    fs::remove_file(file("s3-key.pem")).expect("the file exists");
    fs::copy(path(cluster, "foreign/s1.pem"), file("s3.pem")).expect("the file exists");

    let old = fs::read(file("s2.pem")).expect("the file exists");
    let (out, _) = fails(cluster, "root", "tls renew c", 2, &["s1.pem", "s3.pem"]);
    assert_eq!(out, "c/kv.pem\nc/s2.pem\nc/s4.pem\n");
    assert_ne!(fs::read(file("s2.pem")).expect("the file exists"), old);
    let files = kv_cluster::Files {
        authority: file("ca.pem"),
        certificate: file("s2.pem"),
        key: file("private.pem"),
    };
    let tls = kv_cluster::Tls::open(files).expect("the certificate is for the same key");
    tls.check_server("s2").expect("the names are kept");

    let (out, error) = fails(cluster, "root", "tls renew c s5 s4", 2, &["s5"]);
    assert_eq!(out, "c/s4.pem\n");
    ok(cluster, advice(&error));
}
