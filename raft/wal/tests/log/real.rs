//! Tests the threaded log on real files.

use super::server::identity;
use raft::core::{Change, Entry, Hard, Server, Write};
use raft::storage::Store;
use raft_wal::{Descriptor, Identity, OpenError, Options, Wal};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs};

fn small_segments() -> Options {
    Options { segment_bytes: 16 * 1024, ..Options::default() }
}

fn open(folder: &Path) -> Wal {
    Wal::open(folder, &identity(), small_segments()).expect("the directory can be opened")
}

/// Blocks this thread until a sync completes.
fn sync(wal: &mut Wal) -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime starts");
    runtime.block_on(wal.sync())
}

fn entry(index: u64) -> Write {
    let entries = vec![Entry { term: 1, command: Some(vec![index as u8; 100]) }];
    Write::Log(Change { from: index, entries })
}

#[test]
fn a_restarted_server_recovers_its_data() {
    let folder = tempfile::tempdir().expect("the disk has space");
    let path = folder.path().join("deep/in/data");
    for incarnation in 0..4 {
        let mut wal = open(&path);
        // An operator's files outlast restarts and snapshots.
        for file in ["node.yaml.new", "1-before-upgrade.snapshot"].map(|name| path.join(name)) {
            assert_eq!(file.exists(), incarnation > 0, "{file:?}");
            fs::write(file, "").expect("the disk has space");
        }
        assert_eq!(wal.incarnation(), incarnation + 1);
        let saved = wal.load();
        let first = saved.log.last_index() + 1;
        assert_eq!(first, u64::from(incarnation) * 500 + 1);
        assert_eq!(saved.hard.term, u64::from(incarnation));
        assert_eq!(wal.committed_at_open(), first - 1);
        if let Some(snap) = &saved.snap {
            let descriptor = Descriptor::from_snap(snap).expect("the descriptor is valid");
            assert_eq!(wal.snapshots().read(&descriptor).expect("it exists"), b"the state");
        }
        wal.write(Write::Hard(Hard { term: u64::from(incarnation) + 1, vote: Some(Server(2)) }));
        for index in first..first + 500 {
            wal.write(entry(index));
            if index % 10 == 0 {
                sync(&mut wal).expect("the disk works");
            }
        }
        let upto = first + 400;
        let write_state = |out: &mut dyn std::io::Write| out.write_all(b"the state");
        let descriptor = wal.snapshots().write(upto, 1, write_state).expect("the disk works");
        wal.write(Write::Snapshot(descriptor.to_snap()));
        wal.write(Write::Compact { upto });
        wal.committed(first + 499);
        sync(&mut wal).expect("the disk works");
        assert_eq!(wal.snapshot_bytes(), 9);
        assert_eq!(wal.live_bytes(), 99 * 125);
    }
    let snapshots = fs::read_dir(&path).expect("it exists").flatten();
    let snapshots =
        snapshots.filter(|file| file.path().extension().is_some_and(|end| end == "snapshot"));
    assert!(snapshots.count() <= 3 + 1, "one is the operator's");
}

#[test]
fn a_reader_returns_only_committed_and_stored_entries() {
    let folder = tempfile::tempdir().expect("the disk has space");
    let mut wal = open(folder.path());
    let last_index_of =
        |wal: &Wal| wal.reader().read().expect("the directory can be read").log.last_index();
    for index in 1..=10 {
        wal.write(entry(index));
    }
    sync(&mut wal).expect("the disk works");
    assert_eq!(last_index_of(&wal), 0);
    // Another leader has replaced the last entries, but the change is not on disk yet.
    let entries = vec![Entry { term: 2, command: None }; 4];
    wal.write(Write::Log(Change { from: 7, entries }));
    wal.committed(8);
    assert_eq!(last_index_of(&wal), 0);
    sync(&mut wal).expect("the disk works");
    let saved = wal.reader().read().expect("the directory can be read");
    assert_eq!((saved.log.last_index(), saved.log.last_term()), (8, 2));
}

#[test]
fn the_directory_of_another_server_is_rejected_and_unchanged() {
    let folder = tempfile::tempdir().expect("the disk has space");
    let path = folder.path().join("data");
    let first = open(&path);
    assert!(matches!(Wal::open(&path, &identity(), small_segments()), Err(OpenError::InUse(_))));
    drop(first);
    let before = fs::read(path.join("identity")).expect("it exists");
    let server = Identity { server: Server(2), ..identity() };
    assert!(matches!(
        Wal::open(&path, &server, small_segments()),
        Err(OpenError::OtherServer { .. })
    ));
    let cluster = Identity { cluster: "other".to_owned(), ..identity() };
    assert!(matches!(
        Wal::open(&path, &cluster, small_segments()),
        Err(OpenError::OtherCluster { .. })
    ));
    assert_eq!(fs::read(path.join("identity")).expect("it exists"), before);

    let old = folder.path().join("old");
    fs::create_dir(&old).expect("the disk has space");
    fs::write(old.join("journal"), "").expect("the disk has space");
    assert!(matches!(Wal::open(&old, &identity(), small_segments()), Err(OpenError::Journal(_))));
    assert_eq!(fs::read_dir(&old).expect("it exists").count(), 1);
}

#[test]
#[cfg(unix)]
fn a_directory_stays_locked_if_its_lock_file_is_removed_or_replaced() {
    let folder = tempfile::tempdir().expect("the disk has space");
    let open_again = || Wal::open(folder.path(), &identity(), small_segments());
    let first = open(folder.path());
    fs::remove_file(folder.path().join("lock")).expect("it exists");
    assert!(matches!(open_again(), Err(OpenError::InUse(_))));
    fs::write(folder.path().join("lock"), "").expect("the disk has space");
    assert!(matches!(open_again(), Err(OpenError::InUse(_))));
    drop(first);
    assert_eq!(open(folder.path()).incarnation(), 2);
}

#[test]
fn the_files_of_an_operator_are_not_taken_for_a_log() {
    let folder = tempfile::tempdir().expect("the disk has space");
    for name in ["etcd.snapshot", "notes.segment"] {
        fs::write(folder.path().join(name), "").expect("the disk has space");
    }
    fs::create_dir(folder.path().join("journal")).expect("the disk has space");
    open(folder.path());
}

#[test]
fn an_unreadable_snapshot_is_not_reported_as_lost() {
    let folder = tempfile::tempdir().expect("the disk has space");
    let mut wal = open(folder.path());
    let descriptor = wal.snapshots().write(5, 1, |_| Ok(())).expect("the disk works");
    wal.write(Write::Snapshot(descriptor.to_snap()));
    sync(&mut wal).expect("the disk works");
    drop(wal);
    let open_error =
        || Wal::open(folder.path(), &identity(), small_segments()).err().expect("it is needed");

    let file = folder.path().join(descriptor.file_name());
    fs::remove_file(&file).expect("it exists");
    assert!(matches!(open_error(), OpenError::Damaged { .. }));
    // Unlike permissions, this also keeps root from opening the file.
    fs::create_dir(&file).expect("the disk has space");
    let error = open_error();
    assert!(matches!(error, OpenError::Io { .. }), "{error}");
    assert!(error.to_string().contains(&descriptor.file_name()), "{error}");
}

#[test]
fn a_segment_from_another_disk_is_rejected() {
    let folder = tempfile::tempdir().expect("the disk has space");
    let (first, second) = (folder.path().join("one"), folder.path().join("other"));
    drop((open(&first), open(&second)));
    fs::copy(first.join("0000000001.segment"), second.join("0000000001.segment"))
        .expect("the disk has space");
    let error = Wal::open(&second, &identity(), small_segments())
        .err()
        .expect("the segment belongs to another disk");
    assert!(error.to_string().contains("another disk"), "{error}");
}

/// The environment variable that passes the data directory to the child process.
const FOLDER_VAR: &str = "RAFT_WAL_TEST_FOLDER";

/// Writes until it is killed, and prints the index of each durable entry.
#[test]
#[ignore = "not a test: the next test starts it as a separate process"]
fn process_that_writes_until_it_is_killed() {
    let path = env::var(FOLDER_VAR).expect("the parent process names the folder");
    let mut wal = open(Path::new(&path));
    let first = wal.load().log.last_index() + 1;
    for index in first.. {
        wal.write(entry(index));
        sync(&mut wal).expect("the disk works");
        println!("\ndurable {index}");
    }
}

#[test]
fn a_killed_server_keeps_acknowledged_entries() {
    let folder = tempfile::tempdir().expect("the disk has space");
    let program = env::current_exe().expect("this program has a path");
    let mut last = 0;
    for incarnation in 1..=5 {
        let mut child = Command::new(&program)
            .args([
                "--exact",
                "real::process_that_writes_until_it_is_killed",
                "--ignored",
                "--nocapture",
            ])
            .env(FOLDER_VAR, folder.path())
            .stdout(Stdio::piped())
            .spawn()
            .expect("this program can be started");
        let output = BufReader::new(child.stdout.take().expect("standard output is piped"));
        let acknowledged = output.lines().map_while(Result::ok).filter_map(|line| {
            let index = line.strip_prefix("durable ")?;
            index.parse::<u64>().ok()
        });
        for (count, index) in acknowledged.enumerate() {
            last = index;
            if count == 37 * incarnation {
                // Read any remaining output printed before the kill.
                child.kill().expect("the process is running");
            }
        }
        child.wait().expect("the process ends");
        let mut wal = open(folder.path());
        let last_index = wal.load().log.last_index();
        // At most one entry was written but not acknowledged.
        assert!(
            last_index == last || last_index == last + 1,
            "{last} entries were acknowledged, but the log contains {last_index}"
        );
    }
    assert!(last > 500);
}

#[test]
fn damage_to_the_last_record_is_detected_after_the_log_was_idle() {
    let folder = tempfile::tempdir().expect("the disk has space");
    let (path, copy) = (folder.path().join("data"), folder.path().join("copy"));
    let mut wal = open(&path);
    wal.write(entry(1));
    sync(&mut wal).expect("the disk works");
    let count_batches =
        || raft_wal::inspect(&path).expect("it is a server's data directory").segments[0].batches;
    // There are three batches: the summary, the entry, and the marker proving that both are
    // durable.
    let start = Instant::now();
    while count_batches() < 3 {
        assert!(
            start.elapsed() < Duration::from_secs(30),
            "the log was idle but did not write a batch as proof"
        );
        std::thread::sleep(Duration::from_millis(1));
    }
    // The server is still running, so this copy is what a power failure would leave.
    fs::create_dir(&copy).expect("the disk has space");
    let name = "0000000001.segment";
    fs::copy(path.join("identity"), copy.join("identity")).expect("the disk has space");
    let mut bytes = fs::read(path.join(name)).expect("it exists");
    let command = bytes
        .windows(100)
        .position(|part| part == [1; 100])
        .expect("the entry is in the first segment");
    bytes[command] = 2;
    fs::write(copy.join(name), bytes).expect("the disk has space");
    let error = Wal::open(&copy, &identity(), small_segments())
        .err()
        .expect("a confirmed entry has changed");
    assert!(
        error.to_string().contains("batch 2 is damaged, but this server had acknowledged it"),
        "{error}"
    );
}

#[test]
fn inspecting_a_directory_changes_nothing() {
    let folder = tempfile::tempdir().expect("the disk has space");
    let mut wal = open(folder.path());
    for index in 1..=200 {
        wal.write(entry(index));
        sync(&mut wal).expect("the disk works");
    }
    drop(wal);
    let files = || {
        let files = fs::read_dir(folder.path()).expect("it exists").flatten();
        let mut files: Vec<_> =
            files.map(|file| (file.path(), fs::read(file.path()).ok())).collect();
        files.sort();
        files
    };
    let before = files();
    let inspection = raft_wal::inspect(folder.path()).expect("it is a server's data directory");
    assert_eq!(
        (&inspection.identity, inspection.incarnation, &inspection.damage),
        (&identity(), 1, &None)
    );
    let last = inspection.segments.iter().filter_map(|segment| segment.entries).next_back();
    assert_eq!(
        (inspection.segments[0].entries.map(|entries| entries.0), last.map(|entries| entries.1)),
        (Some(1), Some(200))
    );
    assert!(files() == before);

    let segment = folder.path().join(&inspection.segments[0].file);
    let mut bytes = fs::read(&segment).expect("it exists");
    bytes[5000] ^= 1;
    fs::write(&segment, bytes).expect("the disk has space");
    let inspection = raft_wal::inspect(folder.path()).expect("it is a server's data directory");
    assert!(!inspection.to_string().contains("term 0"), "{inspection}");
    let damage = inspection.damage.expect("a bit has changed");
    assert!(damage.contains("0000000001.segment, byte "), "{damage}");
}
