//! Tests replacing files.

use labrpc::atomic::{self, Options, Replacement};
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};

#[test]
fn a_file_keeps_its_permissions_unless_it_must_be_private() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("grades");
    for (before, is_private, after) in
        [(0o600, false, 0o600), (0o660, false, 0o660), (0o644, true, 0o600), (0o444, false, 0o444)]
    {
        fs::write(&path, "old").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(before)).unwrap();
        atomic::write(&path, b"new", Options { is_private, is_shared: false }).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, after);
    }
}

#[test]
fn the_permissions_apply_to_the_same_owner_and_group() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("grades");
    fs::write(&path, "old").unwrap();
    // Only root can give a file away.
    let _ = chown(&path, Some(1), Some(2));
    let owners = || fs::metadata(&path).map(|file| (file.uid(), file.gid())).unwrap();
    let before = owners();
    atomic::write(&path, b"new", Options::default()).unwrap();
    assert_eq!(owners(), before);
}

/// Root may read any directory, so this checks something only for other users.
#[test]
fn a_file_can_be_committed_in_a_directory_that_cannot_be_listed() {
    let directory = tempfile::tempdir().unwrap();
    let set_mode = |mode| fs::set_permissions(&directory, Permissions::from_mode(mode)).unwrap();
    set_mode(0o300);
    let replacement = Replacement::create(&directory.path().join("backup"), Options::default());
    let result = replacement.and_then(Replacement::commit_durably);
    set_mode(0o700);
    result.unwrap();
}
