//! A single server with certificates.

use crate::support::{SINGLE_SERVER, kvserver, output, parse_port};
use kv_cluster::certificates::{Holder, current_year, make};
use kv_cluster::{Files, Options, Tls};
use kv_fixture::{Cluster, block_on, wait_for};
use labrpc::process::http;
use std::fs;
use std::process::Command;

const FILES: [&str; 3] =
    ["--security-authority=ca.pem", "--security-certificate=s1.pem", "--security-key=s1-key.pem"];

#[test]
fn a_server_with_certificates_serves_clients_and_health_checks() {
    let mut cluster = Cluster::new(1);
    let make_holder =
        |name: &str, server| Holder { name: name.to_owned(), server, hosts: Vec::new() };
    make(cluster.folder(), &[make_holder("s1", true), make_holder("kv", false)], current_year())
        .expect("certificates");
    for check in [
        servers_require_a_client_certificate,
        health_checks_need_no_certificate,
        systemd_unit_starts_a_server_with_its_certificate,
    ] {
        check(&mut cluster);
    }
}

#[test]
fn a_server_replaces_only_its_own_certificate_and_only_because_of_its_dates() {
    let holders =
        ["s1", "s2"].map(|name| Holder { name: name.to_owned(), server: true, hosts: Vec::new() });
    let operator_files = "--security-authority=own/ca.pem --security-authority-key=own/ca-key.pem";
    for age in [0, 20, -20] {
        let folder = tempfile::tempdir().expect("a directory");
        let path = |name: &str| folder.path().join(name);
        let read = |name: &str| fs::read(path(name)).expect("the file exists");
        // The invalid heartbeat stops the server once it has looked at its certificate.
        let is_replaced = |certificate: &str, options: &str| {
            let before = read(certificate);
            let mut command = kvserver(&["run", "--raft-heartbeat=1h"]);
            output(command.args(options.split_whitespace()).current_dir(&folder));
            read(certificate) != before
        };
        for name in ["own", "next", "kv-data/tls"] {
            make(&path(name), &[], current_year()).expect("a CA");
            make(&path(name), &holders, current_year() - age).expect("certificates");
        }
        fs::write(path("both.pem"), [read("own/s1.pem"), read("own/s1-key.pem")].concat())
            .expect("the file is written");

        for (certificate, key, expected) in [
            ("own/s2.pem", "own/s1-key.pem", false),
            ("own/s2.pem", "own/s2-key.pem", false),
            ("own/ca.pem", "own/ca-key.pem", false),
            ("own/s1.pem", "own/s2-key.pem", false),
            ("next/s1.pem", "next/s1-key.pem", false),
            ("both.pem", "both.pem", false),
            ("own/s1.pem", "own/s1-key.pem", age != 0),
        ] {
            let options = format!(
                "{operator_files} --security-certificate={certificate} --security-key={key}"
            );
            assert_eq!(is_replaced(certificate, &options), expected, "{options}, {age} years old");
        }

        // The same holds among the files that a server manages itself.
        let managed = "kv-data/tls/s1.pem";
        fs::write(path("kv-data/tls/identity.yaml"), "id: s1\n").expect("the file is written");
        assert!(is_replaced(managed, ""), "it lacks the server's host names");
        for foreign in ["next/s1.pem", "kv-data/tls/s2.pem", "kv-data/tls/ca.pem"] {
            fs::copy(path(foreign), path(managed)).expect("the file is written");
            assert!(!is_replaced(managed, ""), "{foreign}, {age} years old");
        }
    }
}

fn servers_require_a_client_certificate(cluster: &mut Cluster) {
    // Use a fixed address, because `health` needs it too.
    let address = cluster.address(1).to_string();
    let http_address = cluster.http_address(1);
    let [mut run, mut health] = ["run", "health"].map(|name| {
        let mut command = kvserver(&[
            name,
            &format!("--cluster-nodes=s1={address}"),
            &format!("--api-listen={http_address}"),
        ]);
        command.args(FILES).current_dir(cluster.folder());
        command
    });
    health.arg("--ready");
    let server = cluster.start_program(1, &mut run);
    assert!(
        server.wait_for_line("s1 is listening on").contains(&format!("https://{http_address}"))
    );
    wait_for("the server is ready", || output(&mut health).0.filter(|code| *code == 0));
    let plain_response = http(http_address.port(), "GET", "/livez", "")
        .expect("a server with TLS explains the error to plain HTTP clients");
    assert!(plain_response.0 == 400 && plain_response.1.contains("https://"), "{plain_response:?}");

    let path_of = |name: &str| cluster.folder().join(name);
    let files = Files {
        authority: path_of("ca.pem"),
        certificate: path_of("kv.pem"),
        key: path_of("kv-key.pem"),
    };
    let status_with = |tls| {
        let cluster =
            kv_cluster::Cluster::new(vec![address.clone()], Options { tls, ..Options::default() });
        block_on(cluster.members()).is_ok()
    };
    assert!(status_with(Some(Tls::open(files).expect("the certificate files match"))));
    assert!(!status_with(None));
}

fn health_checks_need_no_certificate(cluster: &mut Cluster) {
    let mut command = kvserver(&SINGLE_SERVER);
    command.args(FILES).current_dir(cluster.folder());
    let server = cluster.start_program(1, &mut command);
    let line = server.wait_for_line("s1 is listening on");
    let health_port = parse_port(&line);
    let status = |path: &str| http(health_port, "GET", path, "").map(|(status, _)| status);
    wait_for("the server is ready", || status("/readyz").filter(|status| *status == 200));
    assert_eq!((status("/livez"), status("/health")), (Some(200), Some(200)));
    assert!(
        http(health_port, "GET", "/metrics", "")
            .expect("the server responds")
            .1
            .contains("\nkv_keys 0\n")
    );
    for (method, path) in
        [("PUT", "/kv/greeting"), ("GET", "/kv"), ("GET", "/export"), ("GET", "/cluster/status")]
    {
        let (status, body) = http(health_port, method, path, "hello").expect("the server responds");
        assert!(
            status == 404 && body.contains("Keys are available at the address in `api.listen`"),
            "{path}: {body}"
        );
    }
    // Health checks on this machine need no certificate either.
    let health = format!("--health-listen=127.0.0.1:{health_port}");
    let result =
        output(kvserver(&["health", "--ready", &health]).args(FILES).current_dir(cluster.folder()));
    assert_eq!(result, (Some(0), String::new(), String::new()));
}

/// Simulates how systemd runs the unit: substitutes the instance name, provides the credentials,
/// and sets the environment.
fn systemd_unit_starts_a_server_with_its_certificate(cluster: &mut Cluster) {
    let settings = cluster.folder().to_owned();
    let credentials = cluster.folder().join("credentials");
    fs::create_dir(&credentials).expect("a temporary directory");
    fs::write(
        settings.join("node.yaml"),
        "cluster: {nodes: [{id: s1, address: \"127.0.0.1:0\"}]}\napi: {listen: \"127.0.0.1:0\"}\n",
    )
    .expect("the file is written");
    let unit = include_str!("../../deploy/kvserver@.service")
        .replace("%i", "s1")
        .replace("%d", credentials.to_str().expect("the path is valid UTF-8"))
        .replace("/etc/kvserver", settings.to_str().expect("the path is valid UTF-8"));
    let unit_values = |name: &'static str| {
        unit.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix('='))
    };
    for credential in unit_values("LoadCredential") {
        let (id, path) = credential.split_once(':').expect("the credential has a name and a file");
        fs::copy(path, credentials.join(id)).expect("`kv tls init` has created the file");
    }
    let start = unit_values("ExecStart").next().expect("the unit has a command");
    let options: Vec<&str> = start.split(' ').skip(1).collect();
    let mut command: Command = kvserver(&options);
    command
        .envs(unit_values("Environment").filter_map(|assignment| assignment.split_once('=')))
        .current_dir(cluster.folder());
    let server = cluster.start_program(1, &mut command);
    assert!(server.wait_for_line("s1 is listening on").contains("HTTP: https://"));
}
