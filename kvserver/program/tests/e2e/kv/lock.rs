//! Tests locks and elections under failures.

use super::command::{Kv, negative_result};
use kv_fixture::{Cluster, wait_until};
use std::fs;
#[cfg(target_os = "linux")]
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Deletes all keys under a name, as an operator might if they looked stale.
fn delete_lock_keys(cluster: &Cluster, name: &str) {
    assert_eq!(cluster.ok(&["delete", &format!("{name}/"), "--prefix"]), "1 deleted\n");
}

fn signal(process: &Child, name: &str) {
    let status = Command::new("kill").args(["-s", name, &process.id().to_string()]).status();
    assert!(status.expect("`kill` is available").success());
}

/// Returns whether a process is still writing to this file.
fn is_growing(file: &Path) -> bool {
    let file_size = || fs::metadata(file).map_or(0, |file| file.len());
    let before = file_size();
    sleep(Duration::from_millis(500));
    file_size() > before
}

/// The command leaves behind a process that runs in its own session and ignores SIGTERM. The
/// command then exits with its own status.
#[cfg(target_os = "linux")]
pub(crate) fn no_process_of_a_command_outlives_its_lock(cluster: &mut Cluster) {
    let script = |name: &str| {
        let file = cluster.folder().join(name);
        let daemon = format!(
            "trap \"\" TERM; while :; do echo x >> \"{}\"; sleep 0.05; done",
            file.display()
        );
        let script = format!(
            "setsid sh -c '{daemon}' & trap 'echo > {0}.asked; exit 9' TERM; while :; do sleep \
             0.05; done",
            file.display()
        );
        (file, script)
    };
    for (signal_name, code) in [("KILL", None), ("STOP", None), ("TERM", Some(9))] {
        let (file, script) = script(signal_name);
        let mut kv =
            cluster.start_kv(&["lock", signal_name, "--ttl", "3", "--", "sh", "-c", &script]);
        wait_until("the daemon is running", || file.exists());
        signal(&kv, signal_name);
        wait_until("the command has received SIGTERM before SIGKILL", || {
            file.with_extension("asked").exists()
        });
        wait_until("the daemon has exited", || !is_growing(&file));
        if signal_name == "STOP" {
            kv.kill().expect("kv is running");
        }
        assert_eq!(kv.wait().expect("the process exits").code(), code);
    }
    let (file, script) = script("left");
    let command =
        format!("({script}) & while ! [ -e \"{}\" ]; do sleep 0.05; done; exit 5", file.display());
    assert_eq!(cluster.kv(&["lock", "left", "--", "sh", "-c", &command], "").0, 5);
    assert!(!is_growing(&file), "the lock was released too early");
    assert_eq!(cluster.kv(&["lock", "left", "--", "sh", "-c", "kill -9 $$"], "").0, 128 + 9);

    // A real-time signal ends an orphan, which does not affect the command, and then the command.
    let command = "(sh -c 'sleep 0.1; kill -40 $$' &); sleep 1; exit 6";
    assert_eq!(cluster.kv(&["lock", "left", "--", "sh", "-c", command], "").0, 6);
    assert_eq!(cluster.kv(&["lock", "left", "--", "sh", "-c", "sleep 600 & kill -41 $$"], "").0, 1);
}

/// The next holder can start as soon as the lease could have expired, so every process must have
/// exited by then. This must hold when no server responds, and also when `kv` itself is killed.
#[cfg(target_os = "linux")]
pub(crate) fn commands_ignoring_sigterm_end_before_the_lease_expires(cluster: &mut Cluster) {
    let holders: Vec<_> = ["partitioned", "killed"]
        .into_iter()
        .map(|name| {
            let file = cluster.folder().join(name);
            let script = format!(
                "trap '' TERM; while :; do echo x >> '{}'; sleep 0.05; done",
                file.display()
            );
            let kv = cluster.start_kv(&["lock", name, "--ttl", "3", "--", "sh", "-c", &script]);
            wait_until("the command is running", || file.exists());
            (kv, file)
        })
        .collect();
    for server in 1..=2 {
        cluster.stop(server);
    }
    // The lease cannot have been renewed after this.
    let lost_at = std::time::SystemTime::now();
    sleep(Duration::from_millis(1200));
    signal(&holders[1].0, "KILL");
    for (mut kv, file) in holders {
        wait_until("the command has exited", || !is_growing(&file));
        let last_write =
            fs::metadata(&file).and_then(|file| file.modified()).expect("the file exists");
        let overrun = last_write.duration_since(lost_at).unwrap_or_default();
        assert!(
            overrun < Duration::from_millis(2700),
            "{}: ran for {overrun:?} of 3 s",
            file.display()
        );
        kv.wait().expect("the process exits");
    }
}

#[cfg(target_os = "linux")]
pub(crate) fn exit_codes_survive_an_ignored_sigchld(cluster: &mut Cluster) {
    for code in [0, 7] {
        let script = format!("trap '' CHLD; exec \"$0\" lock ignored -- sh -c 'exit {code}'");
        let mut shell = Command::new("bash");
        shell.args(["-c", &script]).arg(&*super::command::KV);
        let status = shell.current_dir(cluster.folder()).env_remove("KV_SERVERS").status();
        assert_eq!(status.expect("bash starts").code(), Some(code));
    }
}

/// Kills the whole process group of `kv`, as `timeout -s KILL` does.
#[cfg(target_os = "linux")]
pub(crate) fn nothing_outlives_a_killed_process_group(cluster: &mut Cluster) {
    let file = cluster.folder().join("group");
    let daemon = format!("while :; do echo x >> \"{}\"; sleep 0.05; done", file.display());
    let mut command = cluster.kv_command(&["lock", "group", "--", "setsid", "sh", "-c", &daemon]);
    let mut kv = command.process_group(0).spawn().expect("kv starts");
    wait_until("the command is running", || file.exists());
    let status = Command::new("kill").args(["-s", "KILL", "--", &format!("-{}", kv.id())]).status();
    assert!(status.expect("`kill` is available").success());
    wait_until("the command has exited", || !is_growing(&file));
    kv.wait().expect("the process exits");
}

#[cfg(target_os = "linux")]
pub(crate) fn a_command_starts_only_after_its_guard_has_left_the_process_group(
    cluster: &mut Cluster,
) {
    // Uses only builtins, to read the guard's session ID as early as possible.
    let script = "read -r pid _ _ _ _ session _ < /proc/$PPID/stat; echo $((session - pid))";
    for _ in 0..20 {
        assert_eq!(cluster.ok(&["lock", "early", "--", "sh", "-c", script]), "0\n");
    }
}

#[cfg(target_os = "linux")]
pub(crate) fn terminal_is_restored_after_a_command_is_killed(cluster: &mut Cluster) {
    let file = cluster.folder().join("tty");
    let script = r#""$KV" lock tty sh -c 'stty -echo -icanon; echo > tty; exec sleep 60'; stty -a"#;
    let mut terminal = Command::new("script");
    terminal.args(["--quiet", "--command", script, "/dev/null"]).current_dir(cluster.folder());
    terminal
        .env("KV", &*super::command::KV)
        .env_remove("KV_SERVERS")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let terminal = terminal.spawn().expect("`script` is available");
    wait_until("the command is running", || file.exists());
    delete_lock_keys(cluster, "tty");
    let stdout = terminal.wait_with_output().expect("the process exits").stdout;
    let stdout = String::from_utf8_lossy(&stdout);
    assert!(stdout.contains(" echo ") && stdout.contains(" icanon "), "{stdout}");
}

pub(crate) fn locks_are_mutually_exclusive(cluster: &mut Cluster) {
    let file = cluster.folder().join("count");
    fs::write(&file, "0").expect("the file is written");
    // If two clients are in the critical section at the same time, an increment is lost.
    let increment_script =
        format!("n=$(cat \"{0}\"); sleep 0.05; echo $((n + 1)) > \"{0}\"", file.display());
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for _ in 0..3 {
                    drop(cluster.ok(&["lock", "count", "sh", "-c", &increment_script]));
                }
            });
        }
    });
    assert_eq!(fs::read_to_string(&file).expect("the file exists").trim(), "12");
    assert_eq!(cluster.kv(&["lock", "count", "sh", "-c", "exit 7"], "").0, 7);
    assert_eq!(
        cluster.kv(&["elect", "scheduler"], ""),
        negative_result("no leader for \"scheduler\"")
    );
}

pub(crate) fn losing_a_lock_or_leadership_ends_the_command(cluster: &mut Cluster) {
    for arguments in
        [&["elect", "boss", "me"][..], &["lock", "boss"], &["lock", "boss", "--", "sleep", "60"]]
    {
        let kv = cluster.start_kv(arguments);
        wait_until("the lock is held", || cluster.ok(&["lease", "list"]).lines().count() == 1);
        wait_until("the key exists", || {
            cluster.ok(&["txn", r#"{"then":[{"get":{"prefix":"boss/"}}]}"#]).contains("boss/")
        });
        let start = Instant::now();
        delete_lock_keys(cluster, "boss");
        let output = kv.wait_with_output().expect("the process exits");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(1) && stderr.contains("\"boss\" was lost"),
            "{arguments:?}: {stderr}"
        );
        assert!(start.elapsed() < Duration::from_secs(20), "the command was not terminated");
        assert_eq!(cluster.ok(&["lease", "list"]), "", "{arguments:?} did not revoke its lease");
    }
}

pub(crate) fn waiter_fails_if_removed_from_the_queue(cluster: &mut Cluster) {
    let mut holder = cluster.start_kv(&["lock", "job"]);
    let list_queue = || {
        let keys = cluster.ok(&["list", "job/", "--json"]);
        keys.split('"')
            .filter(|text| text.starts_with("job/"))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    wait_until("the lock is held", || list_queue().len() == 1);
    let first_key = list_queue().remove(0);
    for (arguments, recreates_key) in
        [(&["lock", "job", "--", "echo", "started"][..], false), (&["elect", "job", "me"], true)]
    {
        let waiter = cluster.start_kv(arguments);
        wait_until("the waiter is in the queue", || list_queue().len() == 2);
        let key =
            list_queue().into_iter().find(|key| *key != first_key).expect("there are two keys");
        // A key with the same name is at the end of the queue.
        signal(&waiter, "STOP");
        cluster.ok(&["delete", &key]);
        if recreates_key {
            cluster.ok(&["put", &key, "other"]);
            cluster.ok(&["delete", &first_key]);
        }
        signal(&waiter, "CONT");
        let output = waiter.wait_with_output().expect("the process exits");
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!((output.status.code(), &*output.stdout), (Some(1), &b""[..]), "{error}");
        assert!(error.contains("stopped waiting for"), "{error}");
    }
    assert_eq!(holder.wait().expect("the process exits").code(), Some(1));
}

pub(crate) fn lock_timeout_differs_from_cluster_failure(cluster: &mut Cluster) {
    let mut holder = cluster.start_kv(&["elect", "boss", "me"]);
    wait_until("the client leads", || cluster.kv(&["elect", "boss"], "").0 == 0);
    // This key does not belong to a client waiting for the lock.
    cluster.ok(&["put", "backup/last", "monday"]);
    for (arguments, subject, key) in [
        (&["lock", "boss", "--timeout", "0s", "--", "true"][..], "the lock \"boss\"", "boss/"),
        (&["elect", "boss", "you", "--timeout", "1ms"], "the leadership of \"boss\"", "boss/"),
        (&["lock", "boss", "--timeout", "1s", "--", "true"], "the lock \"boss\"", "boss/"),
        (&["elect", "boss", "you", "--timeout", "5s"], "the leadership of \"boss\"", "boss/"),
        (
            &["lock", "backup", "--timeout", "1s", "--", "true"],
            "the lock \"backup\"",
            "backup/last\"",
        ),
    ] {
        let (code, _, stderr) = cluster.kv(arguments, "");
        assert!(
            code == 1 && stderr.contains(&format!("{subject} is still held")),
            "{arguments:?}: {stderr}"
        );
        let waiting_message =
            format!("waiting for {subject}; the next client ahead in the queue has key \"{key}");
        let waited = arguments.iter().any(|time| ["1s", "5s"].contains(time));
        assert!(
            !waited || stderr.matches(&waiting_message).count() == 1,
            "{arguments:?}: {stderr}"
        );
    }
    assert_eq!(
        cluster.ok(&["lease", "list"]).lines().count(),
        1,
        "waiting clients did not revoke their leases"
    );
    assert_eq!(
        cluster.kv(&["lock", "free", "--timeout", "0s", "--", "sh", "-c", "exit 7"], "").0,
        7
    );
    holder.kill().expect("the holder is running");
    holder.wait().expect("the process exits");
}
