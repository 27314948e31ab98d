//! A single server that is started again and again: its signals, data directory and logs.

use crate::support::{SINGLE_SERVER, http_ok, kvserver, parse_port};
use kv_fixture::{Cluster, Program, wait_for};
use labrpc::process::http;
use nix::sys::signal::Signal;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, SystemTime};

#[test]
fn a_single_server_starts_logs_and_stops() {
    let cluster = Cluster::new(1);
    server_waits_for_an_unresolvable_host_name(&cluster);
    single_server_persists_its_data(&cluster);
    server_under_nohup_survives_a_hangup(&cluster);
    journal_lines_start_with_their_priority(&cluster);
    json_log_lines_are_valid(&cluster);
    log_directory_keeps_a_limited_number_of_days(&cluster);
    warns_if_http_is_unreachable_from_outside_a_container(&cluster);
    graceful_shutdown_acknowledges_every_applied_http_write(&cluster);
}

/// Starts the server and waits until it is ready. Returns it with its HTTP port.
fn start(cluster: &Cluster) -> (Program, u16) {
    let mut command =
        kvserver(&["run", "--cluster-nodes", "s1=127.0.0.1:0", "--api-listen", "127.0.0.1:0"]);
    let server = Program::start(command.current_dir(cluster.folder()));
    let http_port = parse_port(&server.wait_for_line("s1 is listening on"));
    wait_for("there is a leader", || http_ok(http_port, "GET", "/readyz", ""));
    (server, http_port)
}

fn server_waits_for_an_unresolvable_host_name(cluster: &Cluster) {
    let health_address = cluster.http_address(1);
    let health = format!("--health-listen={health_address}");
    let unresolvable_node = "s1=kv1.not-yet.invalid:7001";
    for options in [
        ["--cluster-nodes", unresolvable_node, "--api-listen=127.0.0.1:0"],
        ["--cluster-nodes", "s1=127.0.0.1:0", "--api-listen=kv1.not-yet.invalid:8080"],
    ] {
        let mut server =
            Program::start(kvserver(&["run", &health]).args(options).current_dir(cluster.folder()));
        server.wait_for_line("the host name cannot be resolved yet");
        wait_for("the health check succeeds", || {
            http_ok(health_address.port(), "GET", "/livez", "")
        });
        assert_eq!(
            http(health_address.port(), "GET", "/readyz", "").expect("the server responds").0,
            503
        );
        server.stop();
    }
    assert_eq!(
        fs::read_dir(cluster.folder()).expect("a temporary directory").count(),
        0,
        "the server has written files"
    );
}

fn single_server_persists_its_data(cluster: &Cluster) {
    let (mut server, http_port) = start(cluster);
    assert_eq!(
        http(http_port, "PUT", "/kv/greeting", "hello").expect("the server responds").0,
        200
    );
    server.stop();
    let (mut server, http_port) = start(cluster);
    assert_eq!(http(http_port, "GET", "/kv/greeting?raw", ""), Some((200, "hello".to_owned())));
    server.stop();
}

fn server_under_nohup_survives_a_hangup(cluster: &Cluster) {
    let mut command = labrpc::process::command("nohup");
    command.arg(testkit::built_program("kvserver")).args(SINGLE_SERVER);
    let mut server = Program::start(command.current_dir(cluster.folder()));
    let http_port = parse_port(&server.wait_for_line("s1 is listening on"));
    server.signal(Signal::SIGHUP);
    wait_for("a write succeeds", || http_ok(http_port, "PUT", "/kv/greeting", "hello"));
    server.stop();
}

fn journal_lines_start_with_their_priority(cluster: &Cluster) {
    let capture_stderr = |is_journal: bool, options: &[&str]| {
        let path = cluster.folder().join("said");
        let file = File::create(&path).expect("the file is written");
        let data = file.metadata().expect("the file exists");
        let stream = format!("{}:{}", data.dev(), data.ino() + u64::from(!is_journal));
        let mut command = kvserver(&SINGLE_SERVER);
        command.args(options).arg("--until-stdin-closes").current_dir(cluster.folder());
        let status =
            command.env("JOURNAL_STREAM", stream).stdin(Stdio::null()).stderr(file).status();
        status.expect("the program starts");
        fs::read_to_string(path).expect("text")
    };
    let warning_options = ["--storage-fsync=false"];
    let invalid_options = ["--raft-heartbeat=1h"];
    assert!(capture_stderr(true, &warning_options).starts_with("<4>2"));
    assert!(capture_stderr(true, &invalid_options).starts_with("<3>error: "));
    assert!(
        capture_stderr(false, &warning_options).starts_with('2')
            && capture_stderr(false, &invalid_options).starts_with("error: ")
    );
}

/// Returns what s1 has written to the log directory.
fn read_log(folder: &Path) -> Option<String> {
    let files = fs::read_dir(folder.join("log/s1")).ok()?.flatten();
    files.map(|file| fs::read_to_string(file.path()).ok()).collect()
}

fn json_log_lines_are_valid(cluster: &Cluster) {
    let mut command = kvserver(&SINGLE_SERVER);
    let etcd = cluster.etcd_address(1);
    command.args([
        "--log-json=true",
        "--log-folder=log",
        "--log-level=debug",
        &format!("--etcd-listen={etcd}"),
    ]);
    let mut server = Program::start(command.current_dir(cluster.folder()));
    let line = server.wait_for_line("leads");
    let line: serde_json::Value = serde_json::from_str(&line).expect("the line is valid JSON");
    assert_eq!(
        (line["level"].as_str(), line["message"].as_str()),
        (Some("INFO"), Some("leads")),
        "{line}"
    );
    wait_for("a request succeeds", || {
        http_ok(etcd.port(), "POST", "/v3/kv/range", r#"{"key":"YQ=="}"#)
    });
    let span: serde_json::Value = serde_json::from_str(&server.wait_for_line("request ended"))
        .expect("the line is valid JSON");
    assert!(span["method"].to_string().contains("Range") && span["duration_us"].is_u64(), "{span}");
    server.stop();
    let log = read_log(cluster.folder()).expect("the file exists");
    assert!(
        log.lines().all(|line| serde_json::from_str::<serde_json::Value>(line).is_ok()),
        "{log}"
    );
    fs::remove_dir_all(cluster.folder().join("log")).expect("the directory exists");
}

fn log_directory_keeps_a_limited_number_of_days(cluster: &Cluster) {
    fs::create_dir_all(cluster.folder().join("log/s1")).expect("a temporary directory");
    let file = |name: &str| cluster.folder().join(format!("log/s1/{name}.log"));
    let date = |days_ago: u64| {
        let time = SystemTime::now() - Duration::from_secs(days_ago * 24 * 3600);
        humantime::format_rfc3339(time).to_string()[..10].to_owned()
    };
    // The expired file is the last one to be created.
    let names = [date(1), "2020-01-01.old".to_owned(), "incident".to_owned(), date(3)];
    for name in &names {
        fs::write(file(name), "old").expect("the file is written");
    }
    let start = || {
        let mut command = kvserver(&SINGLE_SERVER);
        command.args(["--log-folder=log", "--log-days=2"]).current_dir(cluster.folder());
        Program::start(&mut command)
    };
    let mut server = start();
    let leader_line = server.wait_for_line(" leads");
    wait_for("the line is in the log directory", || {
        read_log(cluster.folder()).filter(|log| log.contains(&leader_line))
    });
    assert_eq!(names.map(|name| file(&name).exists()), [true, true, true, false]);

    // If the directory is deleted, the next log line recreates it.
    fs::remove_dir_all(cluster.folder().join("log")).expect("the directory exists");
    let http_port = parse_port(&server.wait_for_line("s1 is listening on"));
    wait_for("a write succeeds", || http_ok(http_port, "PUT", "/kv/greeting", "hello"));
    assert_eq!(
        http(http_port, "POST", "/cluster/snapshot", "").expect("the server responds").0,
        200
    );
    wait_for("there is a new file", || {
        read_log(cluster.folder()).filter(|log| log.contains("took a snapshot"))
    });

    // So does the next line after only the file was deleted.
    for file in cluster.folder().join("log/s1").read_dir().expect("the directory exists") {
        fs::remove_file(file.expect("the directory is readable").path()).expect("the file exists");
    }
    wait_for("there is a new file", || {
        http_ok(http_port, "PUT", "/kv/greeting", "again")?;
        http_ok(http_port, "POST", "/cluster/snapshot", "")?;
        read_log(cluster.folder()).filter(|log| log.contains("took a snapshot"))
    });

    // The log directory also records why startup failed: here, the data directory is in use.
    let mut other = start();
    assert_eq!(other.wait_for_exit().code(), Some(1));
    let message = other.wait_for_line("error: s1 cannot start: ");
    let message = message.strip_prefix("error: ").expect("the message starts like this");
    wait_for("the error is in the log", || {
        read_log(cluster.folder()).filter(|log| log.contains(&format!(" ERROR {message}\n")))
    });
    server.stop();
}

fn warns_if_http_is_unreachable_from_outside_a_container(cluster: &Cluster) {
    // Podman and systemd-nspawn set this variable.
    let server = Program::start(
        kvserver(&SINGLE_SERVER).env("container", "podman").current_dir(cluster.folder()),
    );
    let message = server.wait_for_line("cannot be reached from outside this container");
    assert!(message.contains("KVSERVER_API_LISTEN=0.0.0.0:"), "{message}");
}

fn graceful_shutdown_acknowledges_every_applied_http_write(cluster: &Cluster) {
    let (mut server, http_port) = start(cluster);
    let ack_count = AtomicUsize::new(0);
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                while let Some((200, _)) = http(http_port, "POST", "/kv/count", r#"{"append":"x"}"#)
                {
                    ack_count.fetch_add(1, Relaxed);
                }
            });
        }
        wait_for("some writes are acknowledged", || (ack_count.load(Relaxed) > 100).then_some(()));
        server.signal(Signal::SIGTERM);
    });
    assert_eq!(server.wait_for_exit().code(), Some(0));
    // An existing directory that others can read still opens.
    let permissions = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    fs::set_permissions(cluster.data(1), permissions).expect("the directory exists");
    let (server, http_port) = start(cluster);
    server.wait_for_line("Run `chmod 700 ");
    assert_eq!(
        http(http_port, "GET", "/kv/count?raw", "").map(|(_, value)| value.len()),
        Some(ack_count.into_inner())
    );
}
