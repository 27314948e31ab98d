//! Upgrades a cluster from the released version and migrates it to the store, under load and while
//! one server is killed.

use super::mixed_versions::Version::{New, Old};
use super::mixed_versions::{MixedCluster, run_under_load};
use std::thread;
use std::time::Duration;

#[test]
#[ignore = "requires released programs in the directory RAFTLAB_OLD_PROGRAMS; .ci/nightly provides them"]
fn migration_to_the_store_survives_a_killed_server() {
    for (victim, delay) in [(1, 0), (2, 150), (3, 300), (1, 600)] {
        let mut cluster = run_under_load(
            |cluster| upgrade_and_finalize(cluster, victim, Duration::from_millis(delay)),
            |kv, key, expected| {
                assert!(kv.retry(&format!("get {key}")) == expected, "{key} lost writes")
            },
        );
        // The cluster can no longer be downgraded, and the released binaries report that.
        cluster.servers.stop(victim);
        let old_server = cluster.run(victim, Old);
        assert!(
            !old_server.wait_for_exit().success(),
            "a released server started with the store's data"
        );
        old_server.wait_for_line("earlier versions of this program cannot go on with this folder");
    }
}

/// Upgrades all servers, downgrades and upgrades one of them again, and migrates the cluster to the
/// store, while another server is killed.
fn upgrade_and_finalize(cluster: &mut MixedCluster, victim: u8, delay: Duration) {
    let kv = cluster.kv(New);
    for (server, version) in [(1, New), (2, New), (3, New), (2, Old)] {
        cluster.switch_version(server, version);
    }
    let (succeeded, message) = kv.run("cluster finalize-upgrade");
    assert!(!succeeded && message.contains("s2 is down or runs an earlier version"), "{message}");
    cluster.switch_version(2, New);
    kv.retry("cluster may-stop s1");
    thread::scope(|scope| {
        let finalize_thread = scope.spawn(|| kv.retry("cluster finalize-upgrade"));
        thread::sleep(delay);
        cluster.servers.kill(victim);
        thread::sleep(delay);
        cluster.run(victim, New);
        finalize_thread.join().expect("the upgrade is finalized");
    });
    // Every server runs the store.
    for server in 1..=3 {
        kv.retry(&format!("cluster transfer s{server}"));
        kv.retry(r#"txn {"then":[{"put":{"key":"empty","value":""}}]}"#);
    }
    kv.retry("cluster may-stop s1");
}
