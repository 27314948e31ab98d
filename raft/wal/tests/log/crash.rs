//! Injects a crash at every change to the disk. Synced data must survive, and no data may appear
//! that was never written.

use super::server::TestServer;
use raft_wal::memory::MemoryDisk;

/// Runs a server for `steps` steps or until the power fails. Returns whether the power failed.
fn run(disk: &MemoryDisk, server: &mut TestServer, steps: usize) -> bool {
    let result = (0..steps).try_for_each(|_| server.step());
    let failed = disk.has_crashed();
    assert!(failed || result.is_ok(), "{result:?}");
    failed
}

#[test]
fn a_crash_at_any_change_loses_no_synced_data() {
    let disk = MemoryDisk::new(1);
    let mut server = TestServer::start(&disk, 1).expect("an empty disk opens");
    run(&disk, &mut server, 150);
    let changes = disk.state().changes;
    assert!(changes > 200);
    for crash_at in 1..=changes {
        for seed in 0..3 {
            let disk = MemoryDisk::new(seed);
            disk.state().crash_at = crash_at;
            let previous = TestServer::start(&disk, 1).ok().map(|mut server| {
                run(&disk, &mut server, 150);
                server
            });
            disk.restart();
            if let Err(error) = TestServer::start_after(&disk, 2, previous.as_ref()) {
                panic!("after a crash at change {crash_at} with seed {seed}: {error}");
            }
        }
    }
}

/// Runs a server through several crashes and restarts.
fn run_with_crashes(seed: u64, fsync: bool) {
    let disk = MemoryDisk::new(seed);
    let mut server: Option<TestServer> = None;
    for incarnation in 0..8 {
        let now = disk.state().changes;
        disk.state().crash_at = now + 1 + (seed * 7919 + incarnation * 104_729) % 300;
        // The power may also fail while the directory is being opened.
        match TestServer::start_with(&disk, seed + incarnation, server.as_ref(), fsync) {
            Ok(mut started) => {
                run(&disk, &mut started, 200);
                server = Some(started);
            }
            Err(error) => assert!(disk.has_crashed(), "seed {seed}, run {incarnation}: {error}"),
        }
        if (seed + incarnation).is_multiple_of(4) {
            // Only the process has crashed, so the page cache still returns data that is not on
            // disk.
            disk.state().crash_at = u64::MAX;
        } else {
            disk.restart();
        }
    }
}

#[test]
fn random_operations_survive_repeated_crashes() {
    for seed in 0..300 {
        run_with_crashes(seed, true);
    }
}

#[test]
fn without_syncs_a_crash_loses_only_the_latest_writes() {
    for seed in 0..300 {
        run_with_crashes(seed, false);
    }
}

/// The first crash can leave an incomplete temporary file behind, which the second attempt creates
/// again.
#[test]
fn two_crashes_while_opening_leave_a_directory_that_opens() {
    let used_disk = MemoryDisk::new(0);
    TestServer::start(&used_disk, 1).expect("an empty disk opens");
    for initial_disk in [MemoryDisk::new(0), used_disk] {
        for seed in 0..2000 {
            let disk = initial_disk.copy(seed);
            for change in [seed % 6, seed / 6 % 6] {
                disk.state().crash_at = change + 1;
                disk.state().changes = 0;
                drop(TestServer::start(&disk, 1));
                disk.restart();
            }
            if let Err(error) = TestServer::start(&disk, 1) {
                panic!("seed {seed}: {error}");
            }
        }
    }
}
