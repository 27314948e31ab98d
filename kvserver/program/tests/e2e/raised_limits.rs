//! Values of the highest size that a server can allow work with `kv` and HTTP, and survive a restart.

use kv_cluster::protocol::HIGHEST_REQUEST_LIMIT;
use kv_fixture::{Cluster, program};
use std::fs;
use std::process::Command;
use testkit::http::Request;

fn start(cluster: &mut Cluster, options: &[&str]) {
    let mut command = cluster.command(program("kvserver"), 1);
    command.arg(format!("--api-listen={}", cluster.http_address(1))).args(options);
    cluster.start_program(1, &mut command);
    assert_eq!(kv(cluster, "put ready yes").0, Some(0));
}

/// Returns the exit code, and standard output or else the error.
fn kv(cluster: &Cluster, arguments: &str) -> (Option<i32>, Vec<u8>) {
    let mut command = Command::new(program("kv"));
    command.args(["--timeout", "60s", "--servers", &cluster.address(1).to_string()]);
    let output = command.args(arguments.split(' ')).current_dir(cluster.folder()).output();
    let output = output.expect("kv starts");
    (output.status.code(), if output.status.success() { output.stdout } else { output.stderr })
}

#[track_caller]
fn ok(cluster: &Cluster, arguments: &str) -> Vec<u8> {
    let (code, output) = kv(cluster, arguments);
    assert_eq!(code, Some(0), "{arguments}: {}", String::from_utf8_lossy(&output));
    output
}

#[test]
fn the_largest_values_are_written_listed_exported_and_imported() {
    let mut cluster = Cluster::new(1);
    start(&mut cluster, &["--limits-max-request-bytes=10MiB"]);

    // They are not text, and two of them do not fit into one response.
    let value = vec![0xff; HIGHEST_REQUEST_LIMIT - 100];
    fs::write(cluster.folder().join("value"), &value).expect("the file is written");
    ok(&cluster, "put large/a --file value");
    let response = Request::new("PUT", "/kv/large/b").body(&value).send(cluster.http_address(1));
    assert_eq!(response.expect("the server answers").status, 200);
    assert_eq!(ok(&cluster, "list large/").iter().filter(|byte| **byte == b'\n').count(), 2);

    ok(&cluster, "delete large/b");
    ok(&cluster, "export large.json --prefix large/");
    ok(&cluster, "delete large/a");
    ok(&cluster, "import large.json");

    // With the default limit, the value can still be read, but not written.
    start(&mut cluster, &[]);
    assert!(ok(&cluster, "get large/a").starts_with(&value));
    for arguments in ["put large/a --file value", "import large.json"] {
        let (code, error) = kv(&cluster, arguments);
        let error = String::from_utf8_lossy(&error);
        assert!(code == Some(2) && error.contains("limits.max-request-bytes"), "{error}");
    }
}
