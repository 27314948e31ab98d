//! Where settings come from, and how invalid ones are reported.

use crate::support::{kvserver, output};
use kv_cluster::certificates::{Holder, current_year, make};
use std::fs;
use std::net::TcpListener;
use std::process::Command;
use tempfile::TempDir;

fn temp_dir() -> TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

fn write_config(folder: &TempDir, contents: impl AsRef<[u8]>) {
    fs::write(folder.path().join("node.yaml"), contents).expect("the file is written");
}

const THREE_SERVERS: &str = "cluster:
  nodes:
    - id: s1
      address: 127.0.0.1:7001
    - {id: node2, address: \"127.0.0.1:7002\", http: \"127.0.0.1:8082\"}
    - {id: 3, address: \"127.0.0.1:7003\"}
raft:
  election_timeout: 1s
  heartbeat: 100ms
";

/// Returns what `kvserver check` prints for a setting: its value and where it was set.
fn reported_setting(text: &str, name: &str) -> Vec<String> {
    let line = text.lines().find(|line| line.split_whitespace().next() == Some(name));
    line.unwrap_or_else(|| panic!("no {name} in {text}"))
        .split_whitespace()
        .skip(1)
        .map(str::to_owned)
        .collect()
}

#[test]
fn options_override_environment_and_file() {
    let folder = temp_dir();
    write_config(&folder, THREE_SERVERS);
    let mut check =
        kvserver(&["check", "--config", "node.yaml", "--id", "2", "--raft-max-entries", "7"]);
    check
        .env("KVSERVER_RAFT_MAX_ENTRIES", "8")
        .env("KVSERVER_RAFT_HEARTBEAT", "20ms")
        .current_dir(&folder);
    let (code, stdout, stderr) = output(&mut check);
    assert_eq!((code, stderr.as_str()), (Some(0), ""));
    assert_eq!(reported_setting(&stdout, "raft.max-entries"), ["7", "--raft-max-entries"]);
    assert_eq!(reported_setting(&stdout, "raft.heartbeat"), ["20ms", "KVSERVER_RAFT_HEARTBEAT"]);
    assert_eq!(reported_setting(&stdout, "raft.election-timeout"), ["1s", "node.yaml:8"]);
    assert_eq!(reported_setting(&stdout, "storage.fsync"), ["true", "default"]);
    assert!(
        stdout.ends_with(
            "\ns2 listens on 127.0.0.1:7002; HTTP: 127.0.0.1:8082; health: off; data: kv-data/s2\n"
        ),
        "{stdout}"
    );
}

#[test]
fn settings_file_may_use_a_bom_crlf_or_utf16() {
    let folder = temp_dir();
    let crlf_config = THREE_SERVERS.replace('\n', "\r\n");
    let utf16: Vec<u8> =
        format!("\u{feff}{crlf_config}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (n, bytes) in
        [format!("\u{feff}{THREE_SERVERS}").into_bytes(), crlf_config.into_bytes(), utf16]
            .iter()
            .enumerate()
    {
        write_config(&folder, bytes);
        let (code, stdout, _) = output(
            kvserver(&["check", "--config", "node.yaml", "--id", "s3"]).current_dir(&folder),
        );
        assert_eq!(
            (code, reported_setting(&stdout, "raft.heartbeat")[1].as_str()),
            (Some(0), "node.yaml:9"),
            "{n}"
        );
    }
}

#[test]
fn settings_file_errors_include_line_numbers() {
    let folder = temp_dir();
    let run = |text: &str| {
        write_config(&folder, text);
        let (code, _, stderr) =
            output(kvserver(&["run", "--config", "node.yaml"]).current_dir(&folder));
        assert_eq!(code, Some(2), "{stderr}");
        stderr
    };
    assert_eq!(
        run(
            "cluster:
  nodes:
    - {id: s1, adress: 127.0.0.1:7001}
    - {id: one, address: \"127.0.0.1:7002\"}
    - {id: s3}
raft:
  hartbeat: 100ms
  fsync: false
  election-timeout: 300
storge:
  data: x
"
        ),
        "error: node.yaml:3: unknown setting adress in cluster.nodes; did you mean address?
error: node.yaml:4: invalid ID `one`; expected a server ID, for example s1: an optional name and a number up to 255
error: node.yaml:5: a server needs an ID and an address, for example {id: s1, address: \"127.0.0.1:7001\"}
error: node.yaml:7: unknown setting hartbeat in raft; did you mean heartbeat?
error: node.yaml:8: unknown setting fsync in raft; use storage.fsync
error: node.yaml:9: raft.election-timeout is `300`; expected a duration with a unit, for example 300ms or 2s
error: node.yaml:10: unknown setting storge; did you mean storage?
"
    );
    assert_eq!(
        run("raft:\n\theartbeat: 1s\n"),
        "error: node.yaml:2: the line is indented with a tab. Use spaces\n"
    );
    assert_eq!(run(""), "error: node.yaml:1: the file contains no settings\n");
    assert_eq!(run("id: s1\nid: s2\n"), "error: node.yaml:2: duplicate id; first set on line 1\n");
    for (text, expected) in [
        ("storage.data: a\nstorage: {data: b}", ":2: duplicate storage.data; first set on line 1"),
        ("raft: {max_entries: 1, maxEntries: 2}", "duplicate raft.max-entries"),
        ("log: {level: }", "log.level has no value"),
        ("log: {level: NULL}", "log.level has no value"),
        ("log: {level: Null}", "log.level has no value"),
        ("log:\n\t\n  level: a: b", ":3: invalid YAML"),
        ("# a\u{a0}b\nlog:\n  level: a: b", ":3: invalid YAML"),
    ] {
        assert!(run(&format!("{text}\nid: x")).contains(expected), "{text}");
    }
    assert_eq!(
        run("- id: s1\n"),
        "error: node.yaml:1: expected sections, for example `cluster:` with `nodes:`\n"
    );
}

#[test]
fn server_lists_are_accepted_in_every_notation() {
    let folder = temp_dir();
    for nodes in [
        "{s1: \"127.0.0.1:7001\", s2: \"127.0.0.2:7001\"}",
        "{s1: {address: \"127.0.0.1:7001\"}, node2: \
         {address: \"127.0.0.2:7001\", http: \"127.0.0.2:8080\"}}",
        "\n    - s1: 127.0.0.1:7001\n    - s2:\n        address: 127.0.0.2:7001",
        "[s1=127.0.0.1:7001, s2=127.0.0.2:7001]",
        "s1=127.0.0.1:7001,s2=127.0.0.2:7001",
    ] {
        write_config(&folder, format!("cluster:\n  nodes: {nodes}\n"));
        let check = ["check", "--config", "node.yaml", "--id", "s2"];
        let (code, text, stderr) = output(kvserver(&check).current_dir(&folder));
        assert_eq!((code, stderr.as_str()), (Some(0), ""), "{nodes}");
        assert!(text.contains("\ns2 listens on 127.0.0.2:7001;"), "{text}");
    }
    write_config(&folder, "cluster: {nodes: {s1: {adress: x}}}\n");
    let (code, _, text) =
        output(kvserver(&["check", "--config", "node.yaml"]).current_dir(&folder));
    assert_eq!(code, Some(2));
    assert_eq!(
        text,
        "error: node.yaml:1: unknown setting adress in cluster.nodes; did you mean address?\n"
    );
}

#[test]
fn zero_based_names_resolve_against_the_node_list() {
    let run = |command: &mut Command| {
        let (code, text, stderr) = output(command);
        (code, text.lines().last().unwrap_or_default().to_owned() + &stderr)
    };
    let three_nodes = |prefix: &str, digits: usize| -> String {
        let format_node = |n| format!("{prefix}{n:0digits$}=127.0.0.{}:7001", n + 1);
        (0..3).map(format_node).collect::<Vec<_>>().join(",")
    };
    for (prefix, digits, id, server) in [
        ("kv-", 1, "kv-0", "s1"),
        ("kv-", 1, "kv-2", "s3"),
        ("kv-", 1, "1", "s2"),
        ("node-", 2, "node-01", "s2"),
        ("s", 1, "s0", "s1"),
        ("s", 1, "s2", "s3"),
        ("kv2-", 1, "kv2-1", "s2"),
    ] {
        let nodes = three_nodes(prefix, digits);
        let (code, text) = run(&mut kvserver(&["check", "--cluster-nodes", &nodes, "--id", id]));
        assert_eq!(code, Some(0), "{text}");
        assert!(text.starts_with(&format!("{server} listens on ")), "{id} of {nodes}: {text}");
    }
    let nodes = three_nodes("kv-", 1);
    let (code, text) = run(&mut kvserver(&["check", "--cluster-nodes", &nodes, "--id", "kv-3"]));
    assert_eq!(code, Some(2));
    assert!(
        text.ends_with(
            "unknown server kv-3; servers in the cluster: kv-0 (s1), kv-1 (s2), kv-2 (s3)\n"
        ),
        "{text}"
    );
}

#[test]
fn home_directories_in_paths_are_expanded_or_rejected() {
    let folder = temp_dir();
    let home = folder.path().join("user");
    let home = home.to_str().expect("the path is valid UTF-8");
    write_config(&folder, "storage: {data: ~/kv}\nlog: {folder: \"~\"}\n");
    let check = |home: Option<&str>, options: &[&str]| {
        let mut command = kvserver(&["check", "--config", "node.yaml"]);
        command
            .args(options)
            .current_dir(&folder)
            .env_remove("HOME")
            .envs(home.map(|home| ("HOME", home)));
        output(&mut command)
    };
    let (code, text, _) = check(Some(home), &["--storage-trace=~/trace"]);
    assert_eq!(code, Some(0));
    assert_eq!(reported_setting(&text, "storage.data")[0], format!("{home}/kv"));
    assert_eq!(reported_setting(&text, "log.folder")[0], home);
    assert_eq!(reported_setting(&text, "storage.trace")[0], format!("{home}/trace"));
    for (home, options, expected) in [
        (None, &[][..], "HOME is not an absolute path"),
        (Some("relative"), &[], "HOME is not an absolute path"),
        (
            Some(home),
            &["--storage-data=~other/kv"],
            "other users' home directories are not expanded",
        ),
        (Some(home), &["--storage-data=$HOME/kv"], "variables are not expanded"),
    ] {
        let (code, _, text) = check(home, options);
        assert!(code == Some(2) && text.contains(expected), "{text}");
    }
    let mut dev = kvserver(&["dev", "--data=~/kv"]);
    let (code, _, text) = output(dev.current_dir(&folder).env_remove("HOME"));
    assert!(code == Some(2) && text.contains("HOME is not an absolute path"), "{text}");
    assert!(!folder.path().join("~").exists());
    // Data that an earlier version wrote there is still used.
    fs::create_dir_all(folder.path().join("~/kv")).expect("a temporary directory");
    assert_eq!(reported_setting(&check(Some(home), &[]).1, "storage.data")[0], "~/kv");
}

#[test]
fn dev_does_not_take_the_data_of_a_server_with_certificates() {
    let folder = temp_dir();
    let data = folder.path().join("kv-data");
    fs::create_dir_all(data.join("tls")).expect("a temporary directory");
    fs::write(data.join("tls/identity.yaml"), "id: s1\n").expect("the file is written");
    for (count, addresses) in [("3", "127.0.0.1:1\n"), ("1", "127.0.0.1:1\n"), ("3", "")] {
        fs::write(data.join("servers"), addresses).expect("the file is written");
        let (code, _, text) = output(kvserver(&["dev", "--servers", count]).current_dir(&folder));
        assert!(code == Some(2) && text.contains("manages its own certificates"), "{text}");
    }
}

#[test]
fn unknown_variables_are_rejected_with_a_suggestion() {
    let folder = temp_dir();
    // Without the server list, the program would start a single-server cluster.
    for command in ["run", "check", "health", "dev"] {
        let mut command = kvserver(&[command]);
        command
            .env("KVSERVER_CLUSTER_NOEDS", "s1=127.0.0.1:1,s2=127.0.0.1:2")
            .env("KVSERVER_NODES", "s1");
        command.env("KVSERVER_XYZ", "1").current_dir(&folder);
        let (code, _, stderr) = output(&mut command);
        assert_eq!(code, Some(2), "{stderr}");
        assert_eq!(
            stderr,
            "error: unknown variable KVSERVER_CLUSTER_NOEDS; did you mean KVSERVER_CLUSTER_NODES?
error: unknown variable KVSERVER_NODES; did you mean KVSERVER_CLUSTER_NODES?
error: unknown variable KVSERVER_XYZ; `kvserver run --help` lists all settings (--raft-heartbeat is KVSERVER_RAFT_HEARTBEAT)
"
        );
    }
    assert_eq!(
        fs::read_dir(&folder).expect("a temporary directory").count(),
        0,
        "the server has written files"
    );
}

#[test]
fn check_rejects_the_same_settings_as_run() {
    let folder = temp_dir();
    let run = |command: &[&str], options: &[&str]| {
        let (code, _, stderr) = output(kvserver(command).args(options).current_dir(&folder));
        (code, stderr)
    };
    // No other program can use this port during the test.
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let used_address = listener.local_addr().expect("the socket is bound");
    let node = format!("--cluster-nodes=s1={used_address}");
    let http_option = format!("--api-listen={used_address}");
    let free_port_options = ["--cluster-nodes=s1=127.0.0.1:0", "--api-listen=127.0.0.1:0"];
    let files = [
        "--security-authority=ca.pem",
        "--security-certificate=s1.pem",
        "--security-key=s1-key.pem",
    ];
    for (options, expected) in [
        (
            [&free_port_options[..], &["--raft-heartbeat=150ms"]],
            "raft.election-timeout (300ms, default) must be more than twice",
        ),
        ([&free_port_options, &files], "cannot read ca.pem: "),
        (
            [&[&node], &[&http_option]],
            "cluster.listen and api.listen have the same address, 127.0.0.1:",
        ),
    ] {
        let options = options.concat();
        let check_result = run(&["check"], &options);
        assert_eq!(check_result, run(&["run", "--until-stdin-closes"], &options));
        assert!(check_result.0 == Some(2) && check_result.1.contains(expected), "{check_result:?}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_wildcard_address_takes_its_port_on_every_interface() {
    for option in
        ["--api-listen=0.0.0.0:7001", "--cluster-listen=0.0.0.0:8080", "--api-listen=[::]:7001"]
    {
        let (_, _, error) = output(&mut kvserver(&["check", "--security-unprotected", option]));
        assert!(error.contains("Use different ports"), "{option}: {error}");
    }
}

#[test]
fn inconsistent_settings_are_rejected() {
    let run = |options: &[&str]| {
        let folder = temp_dir();
        let (code, stdout, stderr) = output(kvserver(&["run"]).args(options).current_dir(&folder));
        assert_eq!((code, stdout.as_str()), (Some(2), ""), "{stderr}");
        assert_eq!(
            fs::read_dir(&folder).expect("a temporary directory").count(),
            0,
            "the server has written files"
        );
        stderr
    };
    let three_nodes = "s1=127.0.0.1:7001,s2=127.0.0.1:7002,s3=127.0.0.1:7003";
    assert_eq!(
        run(&["--cluster-nodes", three_nodes]),
        "error: set this server's ID with --id or KVSERVER_ID. Servers in the cluster: s1, s2, s3\n"
    );
    assert_eq!(
        run(&["--cluster-nodes", three_nodes, "--id", "s4"]),
        "error: --id: unknown server s4; servers in the cluster: s1, s2, s3\n"
    );
    assert_eq!(
        run(&["--raft-heartbeat", "200ms"]),
        "error: raft.election-timeout (300ms, default) must be more than twice raft.heartbeat \
         (200ms, --raft-heartbeat); otherwise, a single late heartbeat starts an election\n"
    );
    assert_eq!(
        run(&["--raft-heartbeat", "111111111111d"]),
        "error: --raft-heartbeat: raft.heartbeat is `111111111111d`; expected at most 1000 years\n"
    );
    assert_eq!(
        run(&["--api-listen", "0.0.0.0:0"]),
        "error: api.listen is 0.0.0.0:0, which other machines can reach. They could read and \
         change every key. Use TLS (--security-auto, or `kv tls init`), or allow this with \
         --security-unprotected if the network is trusted\n"
    );
    assert_eq!(
        run(&["--security-key", "k"]),
        "error: security.authority is missing; TLS requires security.authority, \
         security.certificate, security.key\n"
    );
}

#[test]
fn example_settings_are_valid_on_every_server() {
    let folder = temp_dir();
    let certificates = folder.path().to_str().expect("the path is valid UTF-8");
    for id in ["s1", "s2", "s3"] {
        make(
            folder.path(),
            &[Holder { name: id.to_owned(), server: true, hosts: Vec::new() }],
            current_year(),
        )
        .expect("the certificates are created");
        let settings = include_str!("../../deploy/node.yaml")
            .replace("/etc/kvserver", certificates)
            .replace("server.pem", &format!("{id}.pem"))
            .replace("server-key.pem", &format!("{id}-key.pem"));
        write_config(&folder, settings);
        let mut check = kvserver(&["check", "--config", "node.yaml", "--id", id]);
        check
            .args(["--cluster-listen=127.0.0.1:0", "--api-listen=127.0.0.1:0"])
            .current_dir(&folder);
        let (code, stdout, stderr) = output(&mut check);
        assert_eq!((code, stderr.as_str()), (Some(0), ""));
        assert!(
            stdout.contains(&format!("\n{id} listens on ")) && !stdout.contains("Warning"),
            "{stdout}"
        );
    }
}

#[test]
fn limits_must_be_in_range_and_fit_the_quota() {
    let folder = temp_dir();
    for (flag, value, quota, expected_error) in [
        ("--history-max-size", "1GiB", "2GiB", None),
        ("--history-max-size", "1GiB", "off", None),
        ("--history-max-size", "1GiB", "1GiB", Some("needs a memory quota of 2.0 GiB")),
        ("--history-max-size", "128MiB", "64MiB", Some("needs a memory quota of 256.0 MiB")),
        ("--history-max-size", "128", "off", Some("from 1.0 MiB")),
        ("--limits-max-request-bytes", "1572864", "8MiB", None),
        ("--limits-max-request-bytes", "10485760", "160MiB", None),
        ("--limits-max-request-bytes", "10MiB", "64MiB", Some("a memory quota of 160.0 MiB")),
        ("--limits-max-request-bytes", "32MiB", "off", Some("from 1.0 MiB to 10.0 MiB")),
        ("--limits-max-txn-ops", "10240", "160MiB", None),
        ("--limits-max-txn-ops", "10240", "64MiB", Some("a memory quota of 160.0 MiB")),
        ("--limits-max-txn-ops", "100000", "off", Some("from 8 to 10240")),
        // The defaults work with any quota.
        ("--raft-max-entries", "1", "8MiB", None),
    ] {
        let mut check = kvserver(&["check", flag, value, "--storage-memory-quota", quota]);
        let (code, _, stderr) = output(check.current_dir(&folder));
        assert_eq!(code == Some(0), expected_error.is_none(), "{flag} {value}: {stderr}");
        assert!(stderr.contains(expected_error.unwrap_or_default()), "{flag} {value}: {stderr}");
    }
}

#[test]
fn settings_with_which_earlier_versions_started_are_accepted() {
    let folder = temp_dir();
    let join = "--cluster-join=s2=127.0.0.1:7002,127.0.0.1:7003";
    let mut check = kvserver(&["check", join, "--api-hosts=.example.com"]);
    let (code, stdout, stderr) = output(check.current_dir(&folder));
    assert_eq!(code, Some(0), "{stderr}");
    assert_eq!(reported_setting(&stdout, "cluster.join")[0], "127.0.0.1:7002,127.0.0.1:7003");
    assert!(stdout.contains("Warning: `.example.com` in api.hosts"), "{stdout}");
}
