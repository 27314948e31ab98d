//! Reads earlier revisions, and compacts them automatically.

use super::command::Kv;
use kv_fixture::{Cluster, wait_until};
use std::time::Duration;

pub(crate) fn a_deletion_is_undone_by_importing_the_revision_before_it(cluster: &mut Cluster) {
    let start = cluster.revision();
    let [second, last, future_revision] = [2, 5, 998].map(|writes| (start + writes).to_string());
    // Together they need more than one page.
    let large_value = "x".repeat(700_000);
    for (key, value) in [
        ("app/a", &*large_value),
        ("app/b", &large_value),
        ("app/c", &large_value),
        ("app/empty", ""),
        ("other", "1"),
    ] {
        assert_eq!(cluster.kv(&["put", key, "-"], value).0, 0);
    }
    let before = cluster.ok(&["get", "--prefix", "app/"]);
    assert_eq!(before.lines().count(), 4);
    cluster.ok(&["delete", "--prefix", ""]);
    assert_eq!(cluster.ok(&["get", "--prefix", "app/"]), "");
    assert_eq!(cluster.ok(&["get", "--prefix", "app/", "--rev", &last]), before);
    assert_eq!(cluster.ok(&["list", "--rev", &second]).lines().count(), 2);

    let export = cluster.ok(&["export", "--prefix", "app/", "--revision", &last]);
    assert_eq!(cluster.kv(&["import", "-"], &export).0, 0);
    assert_eq!(cluster.ok(&["list"]), before);
    cluster.ok(&["compact"]);
    for (revision, code, expected_error) in [
        (&*last, 1, "compacted"),
        (&future_revision, 1, "in the future"),
        ("0", 2, "the first revision is 1"),
    ] {
        let (exit_code, out, error) = cluster.kv(&["export", "--revision", revision], "");
        assert!(
            exit_code == code && out.is_empty() && error.contains(expected_error),
            "{revision}: {error}"
        );
    }
}

/// Leaves automatic compaction on.
pub(crate) fn old_revisions_are_compacted_by_count_or_age(cluster: &mut Cluster) {
    for (count, age, expected) in [(Some(3), None, 3), (None, Some(Duration::from_secs(1)), 1)] {
        for server in 1..=3 {
            cluster.stop(server);
            cluster.start_node_with(server, |settings| {
                (settings.max_history_revisions, settings.max_history_age) = (count, age);
            });
            cluster.wait_until_ready();
        }
        let last = cluster.revision() + 5;
        for revision in last - 4..=last {
            cluster.ok(&["put", "a", &revision.to_string()]);
        }
        let read = |revision: i64| cluster.kv(&["get", "a", "--rev", &revision.to_string()], "");
        let oldest = last + 1 - expected;
        wait_until("older revisions are compacted", || read(oldest - 1).2.contains("compacted"));
        assert_eq!(read(oldest).1, format!("{oldest}\n"));
    }
}
