//! Records real processes, and checks their traces with `tracecheck`.

use crate::support::{http_ok, number_after, output};
use kv_fixture::etcd::Client;
use kv_fixture::{Cluster, block_on, wait_for};
use kv_node::etcd::messages::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use labrpc::process::command;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use testkit::built_program;

const EVENTS: [&str; 8] = [
    "PutRecvd",
    "PutFwd",
    "PutFwdRecvd",
    "PutResult",
    "GetRecvd",
    "GetFwd",
    "GetFwdRecvd",
    "GetResult",
];

/// Starts a server that writes its trace to the cluster's directory, and takes snapshots early.
fn start(cluster: &mut Cluster, server: u8, options: &[&str]) {
    let mut command = cluster.command(built_program("kvserver"), server);
    command.args(options).args([
        format!("--storage-trace=s{server}"),
        format!("--api-listen={}", cluster.http_address(server)),
        "--storage-snapshot-size=1KiB".to_owned(),
        "--raft-election-timeout=1s".to_owned(),
    ]);
    if !options.contains(&"--service=lab") {
        command.arg(format!("--etcd-listen={}", cluster.etcd_address(server)));
    }
    cluster.start_program(server, &mut command);
}

fn start_cluster(size: u8, options: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(size);
    (1..=size).for_each(|server| start(&mut cluster, server, options));
    (1..=size).for_each(|server| drop(http(&cluster, server, "GET", "/readyz", "")));
    cluster
}

/// Repeats a request until it succeeds.
fn http(cluster: &Cluster, server: u8, method: &str, path: &str, body: &str) -> String {
    let port = cluster.http_address(server).port();
    wait_for("the request succeeds", || http_ok(port, method, path, body))
}

fn kv(cluster: &Cluster, server: u8, arguments: &str) -> String {
    let mut command = command(built_program("kv"));
    command.arg(format!("--servers={}", cluster.address(server))).args(arguments.split(' '));
    let (code, out, error) = output(command.current_dir(cluster.folder()));
    assert_eq!(code, Some(0), "{arguments}: {error}");
    out
}

fn use_http(cluster: &Cluster, server: u8) {
    http(cluster, server, "PUT", "/kv/shared", r#"{"value":"http"}"#);
    assert!(http(cluster, server, "GET", "/kv/shared", "").contains("http"));
}

fn use_etcd(cluster: &Cluster, server: u8) {
    block_on(async {
        let client = Client::connect(cluster.etcd_address(server)).await;
        let put = PutRequest { key: "shared".into(), value: "etcd".into(), ..Default::default() };
        client.call::<PutResponse>("etcdserverpb.KV/Put", &put).await.expect("a leader");
        let range = RangeRequest { key: "shared".into(), ..Default::default() };
        let read = client.call::<RangeResponse>("etcdserverpb.KV/Range", &range).await;
        assert_eq!(read.expect("a leader").count, 1);
    });
}

fn use_kv(cluster: &Cluster, server: u8) {
    kv(cluster, server, "put shared kv");
    assert_eq!(kv(cluster, server, "get shared").trim_end(), "kv");
}

/// Uses every protocol. The results of the traced commands depend on what other clients wrote.
fn use_all(cluster: &Cluster, server: u8) {
    use_http(cluster, server);
    kv(cluster, server, "--trace . cas shared http swapped");
    use_etcd(cluster, server);
    assert_eq!(kv(cluster, server, "--trace . get shared").trim_end(), "etcd");
    use_kv(cluster, server);
    kv(cluster, server, "--trace . append own x");
    assert!(kv(cluster, server, "--trace . get own").starts_with('x'));
    kv(cluster, server, "--consistency stale get shared");
}

fn leader(cluster: &Cluster) -> u8 {
    number_after(&http(cluster, 1, "GET", "/cluster/leader", ""), "\"leader\":\"s") as u8
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = folder.read_dir().expect("a directory").map(|entry| entry.expect("a file").path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "jsonl")).collect()
}

/// Returns the complete lines of a trace.
fn lines(path: &Path) -> Vec<Value> {
    let text = fs::read_to_string(path).expect("the file is readable");
    text.lines().map_while(|line| serde_json::from_str(line).ok()).collect()
}

/// Returns the exit code of `tracecheck check`, and its report on each run.
fn check(paths: &[&Path]) -> (i32, Vec<Value>) {
    let mut command = command(built_program("tracecheck"));
    let (code, out, _) = output(command.args(["check", "--format=json"]).args(paths));
    let reports = out.lines().map(|line| serde_json::from_str(line).expect("JSON"));
    (code.expect("an exit code"), reports.collect())
}

/// Checks a copy of the traces in which `change` has edited the records of each file.
fn check_changed(folder: &Path, change: impl Fn(&mut Vec<Value>)) -> (i32, Vec<Value>) {
    let copy = tempfile::tempdir().expect("a temporary directory");
    for path in files(folder) {
        let mut header = lines(&path);
        let mut records = header.split_off(1);
        change(&mut records);
        let text: String = header.iter().chain(&records).map(|line| format!("{line}\n")).collect();
        fs::write(copy.path().join(path.file_name().expect("a file")), text).expect("a copy");
    }
    check(&[copy.path()])
}

#[test]
fn a_cluster_with_all_clients_and_a_killed_leader_passes() {
    let mut cluster = start_cluster(3, &[]);
    (1..=3).for_each(|server| use_all(&cluster, server));

    let killed = leader(&cluster);
    cluster.kill(killed);
    use_all(&cluster, killed % 3 + 1);
    start(&mut cluster, killed, &[]);
    start(&mut cluster, 4, &[]);
    for server in [killed, 4] {
        http(&cluster, server, "GET", "/readyz", "");
        use_all(&cluster, server);
    }
    (1..=4).for_each(|server| cluster.stop(server));

    let folder = cluster.folder();
    let (code, reports) = check(&[folder]);
    assert_eq!((code, reports.len()), (0, 1), "{reports:?}");
    let rules = reports[0]["rules"].as_array().expect("a list");
    for id in ["K1", "K2", "K3", "K4", "K5", "K6", "K7", "L9"] {
        assert!(rules.iter().any(|rule| rule["rule"] == id && rule["verdict"] == "pass"), "{id}");
    }

    let records = files(folder).into_iter().flat_map(|path| lines(&path));
    let mut invocations = records.filter(|record| record["action"] == "Invoke");
    assert!(invocations.all(|record| record["body"]["op"]["opId"].as_u64() <= Some(2)));

    clocks_change_no_verdict(folder, rules);
    missing_parts_are_never_violations(folder);
}

fn clocks_change_no_verdict(folder: &Path, expected: &[Value]) {
    const HOUR: u64 = 3_600_000_000_000;
    let clocks: [fn(u64, u64) -> u64; 4] = [
        |t_ns, _| t_ns + HOUR,
        |t_ns, _| t_ns - HOUR,
        |t_ns, seq| t_ns + HOUR - seq / 20 % 3 * HOUR,
        |_, seq| seq,
    ];
    for (server, clock) in ["s1", "s2", "s3"].iter().flat_map(|s| clocks.map(|clock| (*s, clock))) {
        let (_, reports) = check_changed(folder, |records| {
            for record in records.iter_mut().filter(|record| record["node"] == server) {
                let number = |field: &str| record[field].as_u64().expect("a number");
                record["t_ns"] = clock(number("t_ns"), number("seq")).into();
            }
        });
        assert_eq!(reports[0]["rules"].as_array().expect("a list"), expected, "{server}");
    }
}

fn missing_parts_are_never_violations(folder: &Path) {
    for path in files(folder) {
        let (code, reports) = check(&[&path]);
        assert_eq!(code, 3, "{reports:?}");
    }
    for (server, tenths) in (1..=9).map(|tenths| (format!("s{}", tenths % 4 + 1), tenths)) {
        for is_everywhere in [false, true] {
            let (code, reports) = check_changed(folder, |records| {
                if is_everywhere || records[0]["node"] == *server {
                    records.drain(..records.len() * tenths / 10);
                }
            });
            assert_eq!(code, 3, "{reports:?}");
        }
    }
}

#[test]
fn every_protocol_records_the_events_of_the_design() {
    let cluster = start_cluster(3, &[]);
    let recorded = || -> BTreeSet<(String, String)> {
        let records = files(cluster.folder()).into_iter().flat_map(|path| lines(&path));
        let event = |record: Value| {
            Some((record["action"].as_str()?.to_owned(), record["body"].get("op")?.to_string()))
        };
        records.filter_map(event).collect()
    };

    for (protocol, send) in [use_kv, use_http, use_etcd].into_iter().enumerate() {
        let before = recorded();
        (1..=3).for_each(|server| send(&cluster, server));
        let after = recorded();
        for event in EVENTS {
            let mut new = after.difference(&before);
            assert!(new.any(|(action, _)| action == event), "protocol {protocol} lacks {event}");
        }
    }
}

#[test]
fn clusters_with_the_same_name_are_separate_runs() {
    let clusters = [(); 2].map(|()| {
        let mut cluster = start_cluster(1, &[]);
        use_http(&cluster, 1);
        cluster.stop(1);
        cluster
    });
    let [first, second] = [clusters[0].folder(), clusters[1].folder()];
    let (code, reports) = check(&[first, second]);
    assert_eq!((code, reports.len()), (0, 2), "{reports:?}");
    assert_eq!(check(&[Path::new("--merge"), first, second]).0, 2);
}

#[test]
fn the_lab_service_passes_too() {
    let mut cluster = Cluster::new(3);
    (1..=3).for_each(|server| start(&mut cluster, server, &["--service=lab"]));
    for server in 1..=3 {
        use_http(&cluster, server);
        use_kv(&cluster, server);
        kv(&cluster, server, "--trace . append own x");
        kv(&cluster, server, "--trace . get own");
    }
    (1..=3).for_each(|server| cluster.kill(server));
    let (code, reports) = check(&[cluster.folder()]);
    assert_eq!(code, 0, "{reports:?}");
}

/// The cluster's ID comes from the disk of s1, which s4 never meets.
#[test]
fn a_server_that_replaces_the_first_one_belongs_to_the_same_run() {
    let mut cluster = start_cluster(3, &[]);
    cluster.kill(1);
    let mut command = command(built_program("kvserver"));
    command.current_dir(cluster.folder()).args(
        [
            "run --id=s4 --cluster-replace=s1 --storage-trace=s4".to_owned(),
            format!("--cluster-nodes=s4={}", cluster.address(4)),
            format!("--cluster-join={}", cluster.address(2)),
            format!("--api-listen={}", cluster.http_address(4)),
        ]
        .iter()
        .flat_map(|options| options.split(' ')),
    );
    cluster.start_program(4, &mut command);
    use_http(&cluster, 4);
    (2..=4).for_each(|server| cluster.stop(server));
    let (code, reports) = check(&[cluster.folder()]);
    assert_eq!((code, reports.len()), (0, 1), "{reports:?}");
}

#[test]
fn a_trace_rolls_over_and_stays_within_its_limit() {
    let mut cluster = start_cluster(1, &["--storage-trace-size=200KB"]);
    let folder = cluster.folder().to_owned();
    while !folder.join("s1-1.3.jsonl").exists() {
        use_http(&cluster, 1);
    }
    let (code, reports) = check(&[&folder]);
    assert_eq!(code, 0, "{reports:?}");

    while !folder.join("s1-1.12.jsonl").exists() {
        use_http(&cluster, 1);
    }
    cluster.program(1).wait_for_line("deleted s1-1.jsonl");
    cluster.stop(1);
    let bytes: u64 = files(&folder).iter().map(|path| path.metadata().expect("a file").len()).sum();
    assert!(bytes < 205_000, "{bytes}");
    let (code, reports) = check(&[&folder]);
    let reason = reports[0]["rules"][0]["sentence"].to_string();
    assert!(code == 3 && reason.contains("the records of s1 before"), "{reports:?}");
}
