//! Backs up a store and creates a new cluster from the backup.

use super::command::{Kv, revision, run};
use kv_cluster::backup;
use kv_fixture::Cluster;
use kv_node::restore;
use std::fs::{self, File};

#[cfg(unix)]
pub(crate) fn data_files_are_readable_only_by_the_owner(cluster: &mut Cluster) {
    use std::os::unix::fs::PermissionsExt;
    let subfolder = cluster.folder().join("below");
    for (name, mode) in [("old.json", 0o644), ("shared.json", 0o640)] {
        fs::write(subfolder.join(name), "").expect("the directory is writable");
        fs::set_permissions(subfolder.join(name), fs::Permissions::from_mode(mode))
            .expect("the file exists");
    }
    for line in [
        "put a 1",
        "snapshot",
        "backup backup",
        "export new.csv",
        "export old.json",
        "export shared.json",
    ] {
        cluster.ok(&line.split(' ').collect::<Vec<_>>());
    }
    let files = [subfolder, cluster.data(1)]
        .into_iter()
        .flat_map(|folder| folder.read_dir().expect("it exists"));
    for path in files.map(|file| file.expect("it is readable").path()).chain([cluster.data(1)]) {
        // The lock is empty, and a temporary file may be gone by now.
        let Some(metadata) = path.metadata().ok().filter(|metadata| metadata.len() > 0) else {
            continue;
        };
        let expected = if path.ends_with("shared.json") { 0o040 } else { 0 };
        assert_eq!(metadata.permissions().mode() & 0o077, expected, "{}", path.display());
    }
}

pub(crate) fn restoring_a_backup_restores_the_complete_store(cluster: &mut Cluster) {
    let lease = cluster.ok(&["lease", "grant", "600"]);
    cluster.ok(&["put", "--lease", lease.trim(), "who", "me"]);
    let first = cluster.revision();
    cluster.ok(&["put", "--lease", lease.trim(), "who", "you"]);
    // Large enough that the backup spans multiple parts.
    let large_value = "x".repeat(900_000);
    for key in ["a", "b", "c", "d"] {
        assert_eq!(cluster.kv(&["put", key, "-"], &large_value), (0, String::new(), String::new()));
    }
    let file = cluster.folder().join("store.backup");
    let path = file.to_str().expect("text");
    fs::write(&file, "the previous backup").expect("the file is written");
    assert!(backup::open(File::open(&file).expect("the file exists")).is_err());
    cluster.ok(&["backup", path]);
    let before = cluster.revision();
    // Later writes are not part of the backup.
    cluster.ok(&["put", "later", "x"]);
    assert_eq!(
        fs::read_dir(cluster.folder()).expect("the directory exists").count(),
        3,
        "temporary files remain"
    );
    for server in 1..=3 {
        cluster.stop(server);
    }

    let mut restored = Cluster::new(1);
    let settings = restored.settings(1);
    let address = restored.address(1).to_string();
    let open_backup = || {
        backup::open(File::open(&file).expect("the file exists")).expect("the backup is complete")
    };
    assert_eq!(restore(&settings, open_backup()).expect("the backup is valid"), 5);
    assert!(restore(&settings, open_backup()).is_err(), "restored into a directory with data");
    restored.start_node(1);
    let kv = |arguments: &[&str]| {
        run(cluster.folder(), &[arguments, &["--servers", &address]].concat(), "")
    };
    assert_eq!(kv(&["get", "--raw", "d"]), (0, large_value, String::new()));
    assert_eq!(kv(&["get", "later"]).0, 1);
    // New revisions are higher than any that a client of the old cluster has seen.
    let (_, stdout, _) = kv(&["txn", "{}"]);
    assert!(revision(&stdout) > before + 1_000_000, "{stdout}");
    let (code, _, stderr) = kv(&["watch", "who", "--rev", &(before + 2).to_string()]);
    assert!(code != 0 && stderr.contains("compacted"), "{stderr}");
    // The history is restored, too.
    for (revision, value) in [(first, "me\n"), (before, "you\n")] {
        assert_eq!(kv(&["get", "who", "--rev", &revision.to_string()]).1, value);
    }
    // The lease still exists, and revoking it deletes its key.
    assert_eq!(kv(&["lease", "revoke", lease.trim()]).0, 0);
    assert_eq!(kv(&["get", "who"]).0, 1);
    restored.stop(1);
    // A directory that contains only a log does not count as empty.
    fs::remove_file(restored.data(1).join("members")).expect("the file exists");
    assert!(restore(&settings, open_backup()).is_err());
}
