//! A single server with certificates.

use crate::support::{SINGLE_SERVER, kvserver, output, parse_port};
use kv_cluster::certificates::{Holder, make};
use kv_cluster::{Files, Options, Tls};
use kv_testing::{Cluster, block_on, wait_for};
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
    make(cluster.folder(), &[make_holder("s1", true), make_holder("kv", false)], 2026)
        .expect("certificates");
    for check in [
        servers_require_a_client_certificate,
        health_checks_need_no_certificate,
        systemd_unit_starts_a_server_with_its_certificate,
    ] {
        check(&mut cluster);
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
