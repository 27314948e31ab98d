//! Errors that need no cluster. The tests with servers are in `kvserver/program/tests/e2e/kv`.

use labrpc::process::free_addresses;
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

/// Runs `kv`, and returns its exit code and standard error.
fn run(folder: &Path, arguments: &[&str]) -> (i32, String) {
    let mut command = Command::new(testkit::built_program("kv"));
    command.args(arguments).current_dir(folder).env_remove("KV_SERVERS");
    let output = command.output().expect("kv starts");
    let code = output.status.code().expect("kv exits normally");
    (code, String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn missing_cluster_fails_immediately() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let free = free_addresses(1).expect("a port")[0];
    fs::create_dir(folder.path().join("kv-data")).expect("a temporary directory");
    fs::write(folder.path().join("kv-data/servers"), free.to_string())
        .expect("the file is written");
    let (code, stderr) = run(folder.path(), &["get", "k"]);
    assert_eq!(code, 3);
    assert!(stderr.starts_with("error: no cluster is running here. Start one with `"), "{stderr}");
}

#[test]
fn usage_errors_are_reported_before_connecting() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    // Only this socket is contacted, regardless of what is listening on the default ports.
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("the socket is bound").to_string();
    let stderr_of = |arguments: &[&str]| {
        let (code, stderr) = run(folder.path(), arguments);
        assert_eq!(code, 2, "{stderr}");
        stderr
    };
    assert_eq!(
        stderr_of(&["put", "", "v", "--servers", &address]),
        "error: the key must not be empty\n"
    );
    assert_eq!(
        stderr_of(&["delete", "", "--servers", &address]),
        "error: the key must not be empty\n"
    );
    for scheme in ["http", "https"] {
        let error = stderr_of(&["get", "k", "--servers", &format!("{scheme}://{address}")]);
        assert!(error.starts_with("error: invalid server address"), "{error}");
    }
    for option in ["--json", "--svg"] {
        let error = stderr_of(&["load", option, "missing/file", "--servers", &address]);
        assert!(error.starts_with("error: cannot write missing/file"), "{error}");
    }
    assert_eq!(
        stderr_of(&["get", "k", "--servers", "localhost"]),
        "error: invalid server address `localhost`; expected host and port, for example \
         127.0.0.1:7001\n"
    );
}
