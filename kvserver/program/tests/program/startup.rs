//! Starts and restores in the places where operators run them, and the advice if they fail.

use crate::support::{SINGLE_SERVER, kvserver, output};
use kv_fixture::Program;
use labrpc::process::command;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::Command;

fn backup() -> String {
    let path = testkit::workspace_root().join("kvserver/program/tests/e2e/etcd-3.5.30.db");
    path.display().to_string()
}

fn start_and_stop(command: &mut Command) {
    let mut server = Program::start(command);
    server.wait_for_line(" is listening on");
    server.stop();
}

/// Runs a command line in a shell, and checks that it succeeds.
fn shell(folder: &Path, line: &str) {
    let script = format!("kvserver() {{ \"$0\" \"$@\"; }}; {line}");
    let mut shell = command("sh");
    shell.args(["-c", &script]).arg(testkit::built_program("kvserver")).env("BACKUP", backup());
    let (code, _, error) = output(shell.current_dir(folder));
    assert_eq!(code, Some(0), "{line}: {error}");
}

#[cfg(target_os = "linux")]
#[test]
fn systemd_is_notified_at_a_path_and_at_an_abstract_address() {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    let folder = tempfile::tempdir().expect("a temporary directory");
    let name = folder.path().join("notify").display().to_string();
    for (variable, address) in [
        (name.clone(), SocketAddr::from_pathname(&name)),
        (format!("@{name}"), SocketAddr::from_abstract_name(&name)),
    ] {
        let socket = UnixDatagram::bind_addr(&address.expect("an address")).expect("a socket");
        socket.set_nonblocking(true).expect("the socket is open");
        start_and_stop(
            kvserver(&SINGLE_SERVER).env("NOTIFY_SOCKET", variable).current_dir(&folder),
        );
        for expected in ["READY=1\n", "STOPPING=1\n"] {
            let mut message = [0; 64];
            let length = socket.recv(&mut message).expect("a message has arrived");
            assert_eq!(&message[..length], expected.as_bytes());
        }
    }
}

#[test]
fn an_inaccessible_working_directory_is_reported() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let is_root = folder.path().metadata().expect("the directory exists").uid() == 0;
    let wrapper =
        if is_root { "setpriv --bounding-set -dac_override,-dac_read_search" } else { "" };
    let script = format!("chmod 0 . && exec {wrapper} \"$0\" \"$@\" <\"$BACKUP\"");
    for options in [&["restore", "-"][..], &["recover", "--yes"], &["adopt"], &SINGLE_SERVER] {
        let mut shell = command("sh");
        shell.args(["-c", &script]).arg(testkit::built_program("kvserver")).args(options);
        let (code, _, error) = output(shell.env("BACKUP", backup()).current_dir(&folder));
        fs::set_permissions(&folder, PermissionsExt::from_mode(0o700)).expect("it is ours");
        assert!(code == Some(1) && error.contains("kv-data/s1: Permission denied"), "{error}");
    }
}

#[test]
fn a_traced_server_starts_with_new_data_and_keeps_the_old_traces() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut traces = Vec::new();
    for step in [
        "true",
        "kvserver recover --yes",
        "rm -r kv-data && kvserver restore \"$BACKUP\"",
        "rm -r kv-data",
    ] {
        shell(folder.path(), step);
        start_and_stop(kvserver(&SINGLE_SERVER).arg("--storage-trace=new/s1").current_dir(&folder));

        let files = folder.path().join("new").read_dir().expect("the directory exists").flatten();
        let now: Vec<_> = files.map(|file| fs::read(file.path()).expect("a file")).collect();
        assert_eq!(now.len(), traces.len() + 1, "{step}");
        assert!(traces.iter().all(|trace| now.contains(trace)), "{step}");
        traces = now;
    }
}

#[test]
fn commands_that_would_lead_to_an_empty_or_unusable_server_are_refused() {
    let replacement = [&SINGLE_SERVER[..], &["--cluster-replace=s3"]].concat();
    for (options, code, expected) in [
        (&replacement[..], 2, "Pass `--cluster-join`"),
        (&["adopt"], 1, "contains no data"),
        (&["restore", &backup(), "--service=lab"], 2, "Remove service (--service)"),
    ] {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let mut program = Program::start(kvserver(options).current_dir(&folder));
        assert_eq!(program.wait_for_exit().code(), Some(code), "{options:?}");
        program.wait_for_line(expected);
        assert_eq!(folder.path().read_dir().expect("the directory exists").count(), 0);
    }
}

#[test]
fn advised_commands_work_on_the_copy_of_a_data_directory() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let server = |data: &str| {
        let mut server = kvserver(&["run", "--cluster-nodes=s2=127.0.0.1:0", "--api-listen=off"]);
        server.args(["--cluster-name=other", "--storage-data", data]).current_dir(&folder);
        server
    };
    start_and_stop(&mut server("kv-data"));

    for (name, confirmation) in [("kvserver adopt", ""), ("kvserver recover", "--yes")] {
        shell(folder.path(), "rm -rf 'a copy' && cp -Rp kv-data 'a copy'");
        let mut refused = Program::start(&mut server("a copy"));
        let message = refused.wait_for_line("is a copy");
        refused.wait_for_exit();
        let advice = message.split('`').find(|part| part.starts_with(name)).expect("a command");
        shell(folder.path(), &format!("{advice} {confirmation}"));
        start_and_stop(&mut server("a copy"));
    }
}
