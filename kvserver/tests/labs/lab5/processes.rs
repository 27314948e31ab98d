//! Tests that run the student's own servers as real processes: one server is killed, and a log is
//! damaged before a restart.
//!
//! These tests do not count towards the grade, because they depend on real time. If the host
//! machine may have caused a failure, the test fails as not judged.

use super::servers::{Binaries, Cluster, TestError, TestResult, error_context, name, wait};
use super::{new_log, run_disk_scenario};
use labrpc::NotImplemented;
use raft_wal::segment::{BATCH_HEADER_BYTES, HEAD, Segment};
use scenario::{Abort, Ending, ExtraTest};
use std::fs;
use std::path::{Path, PathBuf};

/// Adds these tests to the others.
pub(crate) fn with_process_tests(mut tests: Vec<ExtraTest>) -> Vec<ExtraTest> {
    let mut add = |name: &'static str, test: fn(&mut Cluster) -> TestResult| {
        tests.push((name.to_owned(), Box::new(move || run(name, test)) as _));
    };
    add("lab5_servers_survive_kill_9", killed_leader);
    add("lab5_servers_survive_a_torn_log", torn_log);
    tests
}

fn run(name: &str, test: fn(&mut Cluster) -> TestResult) -> anyhow::Result<()> {
    check_implemented()?;
    let result = Binaries::build().and_then(|programs| Cluster::start(programs, name)).and_then(
        |mut cluster| {
            test(&mut cluster).and_then(|()| cluster.judge()).map_err(|stop| match stop {
                TestError::Failed(message) => TestError::Failed(format!(
                    "{message}\n  traces, logs and data are in {}",
                    cluster.dir.display()
                )),
                other => other,
            })?;
            // Failing to delete the directory is not the servers' fault.
            let _ = fs::remove_dir_all(&cluster.dir);
            Ok(())
        },
    );
    match result {
        Ok(()) => Ok(()),
        Err(TestError::Failed(message)) => anyhow::bail!(message),
        Err(TestError::NotJudged(reason)) => {
            let reason = reason.trim_end();
            anyhow::bail!("not judged: {reason}\n  This costs no points. Run the test again.")
        }
    }
}

/// Fails immediately if recovery is not implemented, because building the servers takes minutes the
/// first time.
fn check_implemented() -> anyhow::Result<()> {
    let run = run_disk_scenario("lab5_servers", 0, |disk| {
        let log = new_log(0, true);
        disk.recover(&log.power_cut(log.changes(), |_| true));
        Ok(())
    });
    match run.ending {
        Ending::Aborted(Abort::NotImplemented(NotImplemented {
            what: message,
            place: location,
        })) => {
            anyhow::bail!("not implemented: {} ({location})", message.trim_end_matches('.'))
        }
        Ending::Aborted(Abort::Panic { message, place: location, .. }) => {
            anyhow::bail!("recovery panics on a new server's log: {message} ({location})")
        }
        _ => Ok(()),
    }
}

/// Writes 40 keys, kills the leader, writes 40 more, and restarts the killed server.
fn killed_leader(cluster: &mut Cluster) -> TestResult {
    (1..=40).try_for_each(|key| cluster.put(key))?;
    let leader = cluster.leader()?;
    cluster.kill(leader);
    (41..=80).try_for_each(|key| cluster.put(key))?;
    cluster.run(leader)?;
    // Now the quorum requires the restarted server.
    let new_leader = cluster.leader()?;
    cluster.kill(if new_leader == leader { (leader + 1) % 3 } else { new_leader });
    cluster.check_all_keys(80)
}

/// Damages a server's log: first its last bytes, which were never acknowledged, and then one bit in
/// an acknowledged batch.
fn torn_log(cluster: &mut Cluster) -> TestResult {
    (1..=20).try_for_each(|key| cluster.put(key))?;
    let victim = (cluster.leader()? + 1) % 3;
    let (path, offset) = kill_when_idle(cluster, victim)?;
    modify_file(&path, offset + BATCH_HEADER_BYTES / 2, |half| {
        half[..BATCH_HEADER_BYTES / 2].fill(0)
    })?;
    cluster.run(victim)?;
    // The other servers form a quorum without this one, so wait until it has read its log.
    // Otherwise the test would prove nothing.
    cluster.wait_until_ready(victim)?;
    (21..=40).try_for_each(|key| cluster.put(key))?;
    cluster.check_all_keys(40)?;

    cluster.kill(victim);
    let flip = |bytes: &mut [u8]| bytes[0] ^= 1;
    modify_file(&path, HEAD + BATCH_HEADER_BYTES, flip)?;
    cluster.run(victim)?;
    let file = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let output = cluster.expect_start_failure(victim)?;
    if !output.contains(&format!("{file}, byte {HEAD}")) {
        return Err(TestError::Failed(format!(
            "The first batch of {file} (byte {HEAD}) is damaged, but recovery did not report it. \
             {} printed:\n{}",
            name(victim),
            output.trim_end()
        )));
    }
    modify_file(&path, HEAD + BATCH_HEADER_BYTES, flip)?;
    cluster.run(victim)?;
    cluster.wait_until_ready(victim)?;
    cluster.check_all_keys(40)
}

/// Kills an idle server. Returns the position of its last batch, which is empty and was never
/// acknowledged. A server writes such a batch after being idle for a moment.
fn kill_when_idle(cluster: &mut Cluster, server: usize) -> TestResult<(PathBuf, usize)> {
    let log_dir = cluster.log_dir(server);
    let find_empty_tail = || {
        let (path, segment) = last_segment(&log_dir)?;
        let last = segment.batches_after(HEAD).last();
        Ok(last.filter(|batch| batch.records.is_empty()).map(|batch| (path, batch.begin)))
    };
    cluster.wait_until_ready(server)?;
    wait(&format!("{} was idle", name(server)), || {
        if find_empty_tail()?.is_none() {
            return Ok(None);
        }
        cluster.kill(server);
        // The server may have written more since.
        let tail = find_empty_tail()?;
        if tail.is_none() {
            cluster.run(server)?;
            cluster.wait_until_ready(server)?;
        }
        Ok(tail)
    })
}

/// Returns the last segment of a log.
fn last_segment(dir: &Path) -> TestResult<(PathBuf, Segment)> {
    let entries = fs::read_dir(dir).map_err(error_context("read a log directory"))?;
    let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    for path in paths.into_iter().rev() {
        let number =
            path.file_name().and_then(|name| name.to_str()?.strip_suffix(".segment")?.parse().ok());
        let Some(number) = number else { continue };
        let bytes = fs::read(&path).map_err(error_context("read a log"))?;
        // The salt is the fifth field of a segment's header.
        let salt = bytes
            .get(32..)
            .and_then(|rest| rest.first_chunk())
            .map_or(0, |salt| u64::from_le_bytes(*salt));
        let segment = Segment { number, salt, bytes };
        if segment.batch_at(HEAD).is_some() {
            return Ok((path, segment));
        }
    }
    Err(TestError::NotJudged("a server was killed before it had a log".to_owned()))
}

/// Modifies the bytes of a file, starting at offset `offset`.
fn modify_file(path: &Path, offset: usize, change: impl Fn(&mut [u8])) -> TestResult {
    let mut bytes = fs::read(path).map_err(error_context("read a log"))?;
    change(&mut bytes[offset..]);
    fs::write(path, bytes).map_err(error_context("write a log"))
}
