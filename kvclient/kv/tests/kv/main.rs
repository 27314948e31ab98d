//! Runs the `kv` command against three real servers in this process.

mod backup;
#[cfg(unix)]
mod bytes;
mod history;
mod lock;
mod lost_response;
#[cfg(unix)]
mod restart;
mod rotation;
mod store;
mod tls;
mod unresponsive;
mod users;

use kv_node::{Node, Settings};
use labrpc::context;
use labrpc::process::free_addresses;
use raftlab_types::Server;
use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// A three-server cluster, and a working directory from which `kv` discovers it.
struct TestCluster {
    folder: TempDir,
    members: BTreeMap<Server, String>,
    nodes: Vec<Option<Node>>,
    /// Adjusts the settings of each server.
    configure: fn(&mut Settings),
}

impl TestCluster {
    fn start() -> TestCluster {
        TestCluster::start_with(|_| {})
    }

    fn start_with(configure: fn(&mut Settings)) -> TestCluster {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let free = free_addresses(3).expect("three ports");
        let members: BTreeMap<_, _> = (1..).map(Server).zip(free.iter().map(ToString::to_string)).collect();
        let data = folder.path().join("kv-data");
        fs::create_dir_all(folder.path().join("below")).expect("a temporary directory");
        fs::create_dir_all(&data).expect("a temporary directory");
        let list: String = members.values().map(|address| format!("{address}\n")).collect();
        fs::write(data.join("servers"), list).expect("the file is written");
        let mut three = TestCluster { folder, members, nodes: vec![None, None, None], configure };
        (0..3).for_each(|at| three.restart(at, "test"));
        three
    }

    fn data_dir(&self, at: usize) -> PathBuf {
        self.folder.path().join(format!("kv-data/s{}", at + 1))
    }

    /// Restarts a server from its on-disk state as a member of the given cluster.
    fn restart(&mut self, at: usize, cluster: &str) {
        let me = Server(at as u8 + 1);
        let mut settings = Settings::new(cluster, me, self.members.clone(), self.data_dir(at));
        (self.configure)(&mut settings);
        self.nodes[at] = Some(Node::start(settings).expect("the server starts"));
    }

    fn stop(&mut self, at: usize) {
        self.nodes[at].take().expect("the server is running").stop().expect("the server stops cleanly");
    }

    /// Runs `kv`. Returns its exit code, standard output and standard error.
    fn kv(&self, arguments: &[&str], input: &str) -> (i32, String, String) {
        run(&self.folder.path().join("below"), arguments, input)
    }

    /// Runs `kv`, which must succeed, and returns its output.
    fn ok(&self, arguments: &[&str]) -> String {
        let (code, out, err) = self.kv(arguments, "");
        assert_eq!(code, 0, "{arguments:?}: {err}");
        out
    }
}

fn run(folder: &Path, arguments: &[&str], input: &str) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kv"));
    command.args(arguments).current_dir(folder).env_remove("KV_SERVERS");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().expect("kv starts");
    process
        .stdin
        .take()
        .expect("the stream is piped")
        .write_all(input.as_bytes())
        .expect("kv reads its input");
    let output = process.wait_with_output().expect("kv exits");
    let text = |bytes| String::from_utf8(bytes).expect("kv prints text");
    (output.status.code().expect("kv exits normally"), text(output.stdout), text(output.stderr))
}

fn negative_result(sentence: &str) -> (i32, String, String) {
    (1, String::new(), format!("{sentence}\n"))
}

#[test]
fn keys_are_written_read_and_listed() {
    let three = TestCluster::start();
    assert_eq!(three.ok(&["put", "greeting", "hello"]), "");
    assert_eq!(three.ok(&["append", "greeting", " world"]), "");
    assert_eq!(three.ok(&["get", "greeting"]), "hello world\n");
    assert_eq!(three.kv(&["put", "a/b\u{1b}[1m", "-"], "two\nlines\n"), (0, String::new(), String::new()));
    assert_eq!(three.ok(&["list", "a"]), "a/b\\u{1b}[1m\ttwo\\nlines\\n\n");
    assert_eq!(three.ok(&["get", "a/b\u{1b}[1m"]), "two\nlines\n");
    assert_eq!(three.ok(&["get", "--raw", "greeting"]), "hello world");
    assert!(
        three
            .ok(&["get", "greeting", "--json", "--consistency", "leader"])
            .contains("\"consistency\":\"leader\"")
    );
    assert_eq!(three.ok(&["cas", "greeting", "hello world", "-5"]), "");
    assert_eq!(
        three.kv(&["cas", "greeting", "hello", "bye"], ""),
        negative_result("\"greeting\" does not have the value \"hello\"; nothing was changed")
    );
    assert_eq!(three.ok(&["delete", "greeting"]), "");
    assert_eq!(three.kv(&["get", "greeting"], ""), negative_result("key not found: \"greeting\""));
}

#[test]
fn consecutive_writes_use_one_session() {
    let three = TestCluster::start();
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let node = three.nodes[0].as_ref().expect("the server is running").client();
    let next_name = || runtime.block_on(node.lease(context())).expect("the server is running").client_id;
    let first = next_name();
    for write in [&["put", "k", "a"][..], &["append", "k", "b"], &["cas", "k", "ab", "c"], &["delete", "k"]] {
        three.ok(write);
    }
    // `kv` does not wait for the server to take the ID back.
    three.kv(&["get", "k"], "");
    assert_eq!(next_name(), first + 1);
}

#[test]
fn files_are_exported_and_imported_completely() {
    let three = TestCluster::start();
    let lines: String = (0..1000).map(|n| format!("k{n:04},value {n}\n")).collect();
    let (code, _, said) = three.kv(&["import", "-"], &lines);
    assert_eq!((code, said.as_str()), (0, "imported 1000 keys from standard input\n"));
    let file = three.folder.path().join("all.json");
    fs::write(&file, "old").expect("the file is written");
    let path = file.to_str().expect("the path is valid UTF-8");
    three.ok(&["export", path]);
    let export = fs::read_to_string(&file).expect("the export exists");
    assert_eq!(export.lines().count(), 1002);
    assert_eq!(three.ok(&["export", "--prefix", "k099"]).lines().count(), 12);
    three.ok(&["delete", "k0500"]);
    three.ok(&["import", path]);
    assert_eq!(three.ok(&["get", "k0500"]), "value 500\n");
    // The error reports its position in the file and the number of keys imported so far.
    let (code, _, said) = three.kv(&["import", "-"], "a,1\nb\n");
    assert_eq!(code, 2);
    assert_eq!(
        said,
        "error: standard input: line 2: expected 2 columns, a key and a value, but found 1 (1 key imported \
         before the error; it is safe to rerun the import)\n"
    );
}

#[test]
fn invalid_files_are_not_partially_imported() {
    let three = TestCluster::start();
    let path = three.folder.path().join("keys.csv").to_str().expect("the path is valid UTF-8").to_owned();
    let lines: String = (0..1000).map(|n| format!("k{n:04},{n}\n")).collect();
    let why = "expected 2 columns, a key and a value, but found 1";
    fs::write(&path, format!("{lines}b\n")).expect("the file is written");
    let (code, _, said) = three.kv(&["import", &path], "");
    assert_eq!((code, said), (2, format!("error: {path}: line 1001: {why}. Nothing was written\n")));
    assert_eq!(three.ok(&["list"]), "");
}

#[test]
fn files_of_other_formats_are_not_imported() {
    let three = TestCluster::start();
    three.ok(&["put", "old", "stays"]);
    let import = |name: &str, content: &str| {
        let path = three.folder.path().join(name);
        fs::write(&path, content).expect("the file is written");
        let (code, _, said) = three.kv(&["import", path.to_str().expect("the path is valid UTF-8")], "");
        assert_eq!(code == 0, !said.starts_with("error: "), "{said}");
        code == 0
    };
    // Each line has one comma or contains the key.
    for (name, content) in [
        ("hosts.ini", "[servers]\nweb=a,b\n"),
        ("crontab", "0,30 * * * * backup\n15,45 * * * * sync\n"),
        ("notes.md", "Ann,hello\nBob,bye\n"),
        ("users.json", "{\"name\":\"old\"}\n{\"name\":\"new\"}\n"),
        (
            "keys.json",
            r#"{"header":{"revision":5},"kvs":[{"key":"b2xk","create_revision":2,"mod_revision":2,"version":1}],"count":1}"#,
        ),
    ] {
        assert!(!import(name, content), "{name}");
        assert_eq!(three.ok(&["list"]), "old\tstays\n", "{name}");
    }
    assert!(import("mine.json", r#"{"a":"1","b":""}"#));
    assert!(import("two.csv", "c,3\nd,\n"));
    assert!(import("titled.txt", "key,value\ne: f,5\n"));
    assert_eq!(three.ok(&["list"]), "a\t1\nb\t\nc\t3\nd\t\ne: f\t5\nold\tstays\n");
}

#[test]
fn leadership_is_transferred_on_request_and_before_shutdown() {
    // A transfer is abandoned after one election timeout, and a sync on a busy machine can exceed the default.
    let mut three =
        TestCluster::start_with(|settings| settings.election_timeout = std::time::Duration::from_secs(1));
    three.ok(&["put", "k", "v"]);
    for server in ["s1", "s2", "s3"] {
        assert_eq!(three.ok(&["cluster", "transfer", server]), format!("{server} is now the leader\n"));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let terms = |three: &TestCluster| -> Vec<u64> {
        let nodes = three.nodes[..2].iter().flatten();
        nodes
            .map(|node| {
                runtime.block_on(node.client().status(context())).expect("the server is running").term
            })
            .collect()
    };
    let before = terms(&three);
    three.stop(2);
    // The other servers were notified directly, so no election timeout had to expire.
    assert!(terms(&three).iter().max() > before.iter().max(), "{before:?}");
    assert_eq!(three.ok(&["get", "k"]), "v\n");
}

#[test]
fn status_shows_failed_servers_and_remaining_tolerance() {
    let mut three = TestCluster::start();
    three.ok(&["put", "k", "v"]);
    let status = three.ok(&["status"]);
    assert!(status.ends_with("The cluster accepts writes and tolerates 1 server failure.\n"), "{status}");
    three.stop(0);
    three.ok(&["put", "k", "w"]);
    let status = three.ok(&["status"]);
    assert!(status.contains("\ns1      no response from 127.0.0.1:"), "{status}");
    assert!(status.ends_with("accepts writes but cannot tolerate another server failure.\n"), "{status}");
    three.stop(1);
    let (code, _, said) = three.kv(&["status"], "");
    assert_eq!(code, 3);
    let needs = "is not accepting writes: 1 of 3 servers are available, but it needs 2, including a leader. \
        Start s1, s2 ";
    assert!(said.contains(needs) && said.contains("`kvserver recover`"), "{said}");
    assert_eq!(three.ok(&["get", "k", "--consistency", "stale"]), "w\n");
    // A single server may be missing writes, so its export never replaces an existing file.
    let file = three.folder.path().join("saved.json").display().to_string();
    let export = || three.kv(&["export", &file, "--consistency", "stale"], "");
    let (code, _, said) = export();
    assert!(code == 3 && said.contains("may be missing committed writes"), "{said}");
    assert!(fs::read_to_string(&file).is_ok_and(|saved| saved.contains("\"k\":\"w\"")));
    let (code, _, said) = export();
    assert!(code == 2 && said.contains("already exists and was not replaced"), "{said}");
    let (code, _, said) = three.kv(&["get", "k", "--timeout", "500ms"], "");
    assert_eq!(code, 3, "{said}");
}

#[test]
fn status_does_not_count_rejected_servers() {
    let mut three = TestCluster::start();
    three.ok(&["put", "k", "v"]);
    let status = three.ok(&["status"]);
    // All servers follow the leader, so all are connected to it.
    assert!(status.ends_with("tolerates 1 server failure.\n"), "{status}");
    assert!(three.ok(&["status", "--json"]).contains("\"disk\":{\"free_bytes\":"));
    let follower = usize::from(status.contains("\nThe leader is s1."));
    let spare = "accepts writes but cannot tolerate another server failure.\n";

    three.stop(follower);
    fs::remove_dir_all(three.data_dir(follower)).expect("the directory is removed");
    three.restart(follower, "test");
    let status = three.ok(&["status"]);
    assert!(status.contains(&format!("different disk ID on record for s{}", follower + 1)), "{status}");
    assert!(status.ends_with(spare), "{status}");

    three.stop(follower);
    fs::remove_dir_all(three.data_dir(follower)).expect("the directory is removed");
    three.restart(follower, "another");
    let status = three.ok(&["status", "--servers", &three.members[&Server(3)]]);
    assert!(status.contains("of cluster `another`, not `test`. Check the address\n"), "{status}");
    assert!(status.ends_with(spare), "{status}");
}

#[test]
fn load_writes_results_and_history() {
    let three = TestCluster::start();
    let file =
        |name: &str| three.folder.path().join(name).to_str().expect("the path is valid UTF-8").to_owned();
    let (json, svg, history) = (file("load.json"), file("load.svg"), file("load.jsonl"));
    let out = three.ok(&[
        "load",
        "--operations",
        "300",
        "--clients",
        "6",
        "--keys",
        "5",
        "--json",
        &json,
        "--svg",
        &svg,
        "--history",
        &history,
    ]);
    assert!(out.starts_with("6 clients, unlimited rate, 300 operations: get=1,put=1 on 5 keys"), "{out}");
    assert!(out.contains("\n300 operations in "), "{out}");
    assert!(fs::read_to_string(json).expect("the file was written").contains("\"operations\": 300,"));
    assert!(fs::read_to_string(svg).expect("the file was written").starts_with("<svg"));
    // A header, two lines per operation, and a trailer.
    assert_eq!(fs::read_to_string(history).expect("the file was written").lines().count(), 602);
    let (code, _, said) = three.kv(&["load", "--http"], "");
    assert_eq!((code, &*said), (3, "error: no server reports an address for its HTTP API\n"));
    let (code, _, said) = three.kv(&["load", "--clients", "0"], "");
    assert_eq!((code, &*said), (2, "error: the number of clients must be at least 1\n"));
    let (code, _, said) = three.kv(&["load", "--mix", "write=1"], "");
    assert_eq!(code, 2);
    assert!(said.contains("unknown operation `write`; expected get, put, append, cas or delete"), "{said}");
}

#[test]
fn missing_cluster_fails_immediately() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let free = free_addresses(1).expect("a port")[0];
    fs::create_dir(folder.path().join("kv-data")).expect("a temporary directory");
    fs::write(folder.path().join("kv-data/servers"), free.to_string()).expect("the file is written");
    let (code, _, said) = run(folder.path(), &["get", "k"], "");
    assert_eq!(code, 3);
    assert!(said.starts_with("error: no cluster is running here. Start one with `"), "{said}");
}

#[test]
fn usage_errors_are_reported_before_connecting() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    // Only this socket is contacted, regardless of what is listening on the default ports.
    let own = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = own.local_addr().expect("the socket is bound").to_string();
    let said = |arguments: &[&str]| {
        let (code, _, said) = run(folder.path(), arguments, "");
        assert_eq!(code, 2, "{said}");
        said
    };
    assert_eq!(said(&["put", "", "v", "--servers", &address]), "error: the key must not be empty\n");
    assert_eq!(
        said(&["get", "k", "--servers", "localhost"]),
        "error: invalid server address `localhost`; expected host and port, for example 127.0.0.1:7001\n"
    );
}

#[test]
fn a_reinstalled_machine_must_replace_its_former_self() {
    let mut three = TestCluster::start();
    three.ok(&["put", "a", "1"]);
    three.stop(2);
    // The address is spelled differently, and is still the same.
    let address = three.members[&Server(3)].replace("127.0.0.1", "localhost");
    let mut settings =
        Settings::new("test", Server(4), [(Server(4), address.clone())].into(), three.data_dir(3));
    (settings.join, settings.listen) =
        (vec![three.members[&Server(1)].clone()], three.members[&Server(3)].clone());
    let _fourth = Node::start(settings).expect("the server starts");
    let (code, _, error) = three.kv(&["cluster", "join", "s4", &address], "");
    assert!(code == 2 && error.contains("--cluster-replace s3"), "{error}");
    three.ok(&["cluster", "join", "s4", &address, "--instead-of", "s3"]);
    assert!(!three.ok(&["cluster", "peers"]).contains("s3"));
}

#[test]
fn a_member_is_not_ready_because_another_one_has_its_address() {
    let mut three = TestCluster::start();
    three.ok(&["put", "a", "1"]);
    (1..3).for_each(|at| three.stop(at));
    three.members.insert(Server(2), three.members[&Server(3)].clone());
    three.restart(1, "test");
    testkit::wait_until("s2 is back", || three.kv(&["status"], "").0 == 0);
    let status = three.ok(&["status"]);
    let row = status.lines().find(|row| row.starts_with("s3")).expect("s3 is a member");
    assert!(row.contains("no response") && row.contains("is s2") && !row.contains("yes"), "{status}");
}

#[cfg(unix)]
#[test]
fn only_their_owner_can_read_files_with_values() {
    use std::os::unix::fs::PermissionsExt;
    let three = TestCluster::start_with(|settings| settings.trace = Some(settings.data.join("trace")));
    let below = three.folder.path().join("below");
    for (name, mode) in [("old.json", 0o644), ("shared.json", 0o640)] {
        fs::write(below.join(name), "").expect("the directory is writable");
        fs::set_permissions(below.join(name), fs::Permissions::from_mode(mode)).expect("the file exists");
    }
    for line in
        ["put a 1", "snapshot", "backup backup", "export new.csv", "export old.json", "export shared.json"]
    {
        three.ok(&line.split(' ').collect::<Vec<_>>());
    }
    let files =
        [below, three.data_dir(0)].into_iter().flat_map(|folder| folder.read_dir().expect("it exists"));
    for path in files.map(|file| file.expect("it is readable").path()).chain([three.data_dir(0)]) {
        // The lock is empty, and a temporary file may be gone by now.
        let Some(found) = path.metadata().ok().filter(|found| found.len() > 0) else { continue };
        let expected = if path.ends_with("shared.json") { 0o040 } else { 0 };
        assert_eq!(found.permissions().mode() & 0o077, expected, "{}", path.display());
    }
}
