//! Users, roles and certificates that a release created keep working after an upgrade, and after a
//! downgrade.

use super::mixed_versions::Version::{New, Old};
use super::mixed_versions::{Kv, MixedCluster};
use std::fs::{self, File};
use std::process::Command;

/// Checks that ann, who has a password, and bob, who has a certificate, may use the keys of their
/// role and no others.
fn assert_permissions(kv: &Kv) {
    kv.retry("--user bob put web/b 2");
    assert!(kv.run("--user bob put other 2").1.contains("permission denied"));
    let run_as_user = |password: &str, command: &str| {
        let output =
            kv.command(&format!("--user ann {command}")).env("KV_PASSWORD", password).output();
        output.expect("kv starts").status.code()
    };
    assert_eq!(run_as_user("ann-secret", "get web/b"), Some(0));
    assert_eq!(run_as_user("ann-secret", "get other"), Some(2));
    assert_eq!(run_as_user("a-wrong-password", "get web/b"), Some(2));
}

#[test]
#[ignore = "requires released programs in the directory RAFTLAB_OLD_PROGRAMS; .ci/nightly provides them"]
fn users_roles_and_certificates_survive_an_upgrade() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let tls = folder.path().join("certificates");
    let password = folder.path().join("password");
    for (command, names) in
        [("init", &["s1", "s2", "s3"][..]), ("client", &["root"]), ("client", &["bob"])]
    {
        let output =
            Command::new(Old.program("kv")).args(["tls", command]).arg(&tls).args(names).output();
        assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{output:?}");
    }
    let mut cluster = MixedCluster::start_with_tls([Old; 3], Some(tls));
    let old = cluster.kv(Old);
    old.retry("status");
    old.run_ok("user add root --role root --no-password");
    old.run_ok("role add web");
    old.run_ok("role grant web readwrite web/ --prefix");
    old.run_ok("user add bob --role web --no-password");
    // Half of the users are in a snapshot, and the rest in the log.
    old.run_ok("snapshot");
    fs::write(&password, "ann-secret").expect("the directory is writable");
    let output = old
        .command("user add ann --role web")
        .stdin(File::open(password).expect("it exists"))
        .output();
    assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{output:?}");
    old.run_ok("auth enable");
    for version in [New, Old] {
        for server in 1..=3 {
            old.retry(&format!("--user root cluster may-stop s{server} --wait"));
            cluster.servers.stop(server);
            cluster.run(server, version);
            for client in [Old, New] {
                assert_permissions(&cluster.kv(client));
            }
        }
    }
}
