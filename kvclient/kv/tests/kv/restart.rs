//! Restarts all servers with one command.

use crate::{TestCluster, run};
use std::time::Duration;
use std::{fs, thread};

#[test]
fn servers_are_restarted_one_at_a_time() {
    let mut three = TestCluster::start();
    three.ok(&["put", "a", "1"]);
    let folder = three.folder.path().join("below");
    // The command only asks for the restart, which this test performs a little later.
    let command = ["cluster", "restart", "--", "touch", "{server}@{host}"];
    let mut order = Vec::new();
    let (code, out, error) = thread::scope(|scope| {
        let kv = scope.spawn(|| run(&folder, &command, ""));
        let deadline = std::time::Instant::now() + testkit::TIMEOUT;
        while !kv.is_finished() {
            assert!(std::time::Instant::now() < deadline, "the restart does not finish");
            for at in
                (0..3).filter(|at| fs::remove_file(folder.join(format!("s{}@127.0.0.1", at + 1))).is_ok())
            {
                three.stop(at);
                thread::sleep(Duration::from_millis(300));
                assert_eq!(
                    folder.read_dir().expect("the directory exists").count(),
                    0,
                    "the next restart began too early"
                );
                three.restart(at, "test");
                order.push(format!(
                    "restarted s{}, which runs version {}\n",
                    at + 1,
                    env!("CARGO_PKG_VERSION")
                ));
            }
            thread::sleep(Duration::from_millis(20));
        }
        kv.join().expect("the thread does not panic")
    });
    assert_eq!((code, out, order.len()), (0, order.concat(), 3), "{error}");
    assert_eq!(three.ok(&["get", "a"]), "1\n");
}

#[test]
fn the_first_failure_ends_the_restart() {
    let mut three = TestCluster::start();
    three.ok(&["put", "a", "1"]);
    let fails = |three: &TestCluster, command: &[&str], code, why: &str| {
        let (exit, out, error) =
            three.kv(&[&["--timeout", "5s", "cluster", "restart", "--"], command].concat(), "");
        assert!(exit == code && out.is_empty() && error.contains(why), "{error}");
    };
    fails(&three, &["true"], 2, "Add {server} or {host}");
    fails(&three, &["false", "{server}"], 3, "failed (exit status: 1). Not restarted: s");
    fails(&three, &["true", "{server}"], 3, "its process is still the same");
    three.stop(2);
    fails(&three, &["touch", "{server}"], 3, "cannot restart");
    assert_eq!(three.folder.path().join("below").read_dir().expect("the directory exists").count(), 0);
}
