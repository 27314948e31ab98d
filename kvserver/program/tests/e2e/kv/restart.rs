//! Restarts of all servers: with one command, and during a watch.

use super::command::{Kv, run};
use kv_fixture::{Cluster, wait_until};
use std::io::{BufRead, BufReader};
use std::process::ChildStdout;
use std::thread::sleep;
use std::time::Duration;
use std::{fs, thread};

pub(crate) fn servers_are_restarted_one_at_a_time(cluster: &mut Cluster) {
    cluster.ok(&["put", "a", "1"]);
    let folder = cluster.folder().join("below");
    // The command only asks for the restart, which this test performs a little later.
    let command = ["cluster", "restart", "--", "touch", "{server}@{host}"];
    let mut order = Vec::new();
    let (code, out, error) = thread::scope(|scope| {
        let kv = scope.spawn(|| run(&folder, &command, ""));
        wait_until("the restart has finished", || {
            for server in (1..=3).filter(|server| {
                fs::remove_file(folder.join(format!("s{server}@127.0.0.1"))).is_ok()
            }) {
                cluster.stop(server);
                // Gives `kv` time to make the mistake.
                sleep(Duration::from_millis(300));
                let requests = folder.read_dir().expect("the directory exists").count();
                assert_eq!(requests, 0, "the next restart began too early");
                cluster.start_node(server);
                order.push(format!(
                    "restarted s{server}, which runs version {}\n",
                    env!("CARGO_PKG_VERSION")
                ));
            }
            kv.is_finished()
        });
        kv.join().expect("the thread does not panic")
    });
    assert_eq!((code, out, order.len()), (0, order.concat(), 3), "{error}");
    assert_eq!(cluster.ok(&["get", "a"]), "1\n");
}

pub(crate) fn the_first_failure_ends_the_restart(cluster: &mut Cluster) {
    cluster.ok(&["put", "a", "1"]);
    let assert_fails = |cluster: &Cluster, command: &[&str], code, expected_error: &str| {
        let (exit_code, out, error) =
            cluster.kv(&[&["--timeout", "5s", "cluster", "restart", "--"], command].concat(), "");
        assert!(exit_code == code && out.is_empty() && error.contains(expected_error), "{error}");
    };
    assert_fails(cluster, &["true"], 2, "Add {server} or {host}");
    assert_fails(cluster, &["false", "{server}"], 3, "failed (exit status: 1). Not restarted: s");
    assert_fails(cluster, &["true", "{server}"], 3, "its process is still the same");
    let hanging = ["sh", "-c", "exec sleep 30 >/dev/null 2>&1", "{server}"];
    assert_fails(
        cluster,
        &hanging,
        3,
        "did not finish within 5s (--timeout), and is still running",
    );
    cluster.stop(3);
    assert_fails(cluster, &["touch", "{server}"], 3, "cannot restart");
    assert_eq!(cluster.folder().join("below").read_dir().expect("the directory exists").count(), 0);
}

/// Returns the next change printed by a watch.
fn next_line(lines: &mut std::io::Lines<BufReader<ChildStdout>>) -> String {
    lines.next().expect("the watch continues").expect("text")
}

pub(crate) fn a_watch_survives_a_full_cluster_restart(cluster: &mut Cluster) {
    // The timeout is shorter than the maximum time a server may hold a watch request.
    let mut watch = cluster.start_kv(&["watch", "a", "--timeout", "3s"]);
    let mut lines = BufReader::new(watch.stdout.take().expect("the stream is piped")).lines();
    // The watch starts with the next change, so the first line is one of these.
    let reader = std::thread::spawn(move || (next_line(&mut lines), lines));
    wait_until("the watch has started", || {
        cluster.ok(&["put", "a", "0"]);
        sleep(Duration::from_millis(100));
        reader.is_finished()
    });
    let (_, mut lines) = reader.join().expect("the watch prints a change");
    for server in 1..=3 {
        cluster.stop(server);
    }
    // Longer than the timeout.
    sleep(Duration::from_secs(4));
    for server in 1..=3 {
        cluster.start_node(server);
    }
    for value in ["x", "y"] {
        cluster.ok(&["put", "a", value]);
    }
    let mut line = next_line(&mut lines);
    while line.ends_with("\t0") {
        line = next_line(&mut lines);
    }
    assert!(line.ends_with("put\ta\tx"), "{line}");
    assert!(next_line(&mut lines).ends_with("put\ta\ty"));
    watch.kill().expect("the watch is running");
    watch.wait().expect("the process exits");
}
