//! Reads earlier revisions, and compacts them automatically.

use crate::TestCluster;
use std::time::{Duration, Instant};

#[test]
fn a_deletion_is_undone_by_importing_the_revision_before_it() {
    let three = TestCluster::start();
    // Together they need more than one page.
    let large = "x".repeat(700_000);
    for (key, value) in
        [("app/a", &*large), ("app/b", &large), ("app/c", &large), ("app/empty", ""), ("other", "1")]
    {
        assert_eq!(three.kv(&["put", key, "-"], value).0, 0);
    }
    let before = three.ok(&["get", "--prefix", "app/"]);
    assert_eq!(before.lines().count(), 4);
    three.ok(&["delete", "--prefix", ""]);
    assert_eq!(three.ok(&["get", "--prefix", "app/"]), "");
    assert_eq!(three.ok(&["get", "--prefix", "app/", "--rev", "6"]), before);
    assert_eq!(three.ok(&["list", "--rev", "3"]).lines().count(), 2);

    let export = three.ok(&["export", "--prefix", "app/", "--revision", "6"]);
    assert_eq!(three.kv(&["import", "-"], &export).0, 0);
    assert_eq!(three.ok(&["list"]), before);
    three.ok(&["compact"]);
    for (revision, code, why) in
        [("6", 1, "compacted"), ("999", 1, "in the future"), ("0", 2, "the first revision is 1")]
    {
        let (exit, out, error) = three.kv(&["export", "--revision", revision], "");
        assert!(exit == code && out.is_empty() && error.contains(why), "{revision}: {error}");
    }
}

#[test]
fn old_revisions_are_compacted_by_count_or_age() {
    let by_count = TestCluster::start_with(|settings| settings.max_history_revisions = Some(3));
    let by_age = TestCluster::start_with(|settings| settings.max_history_age = Some(Duration::from_secs(1)));
    for (three, oldest) in [(by_count, 4), (by_age, 6)] {
        (2..=6).for_each(|revision| drop(three.ok(&["put", "a", &revision.to_string()])));
        let read = |revision: i64| three.kv(&["get", "a", "--rev", &revision.to_string()], "");
        let end = Instant::now() + Duration::from_secs(60);
        while !read(oldest - 1).2.contains("compacted") {
            assert!(Instant::now() < end, "revision {} is still there", oldest - 1);
            std::thread::sleep(Duration::from_millis(100));
        }
        assert_eq!(read(oldest).1, format!("{oldest}\n"));
    }
}
