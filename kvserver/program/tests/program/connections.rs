//! What each port does with too many connections, and with each version of TLS.

use crate::support::http_ok;
use kv_cluster::certificates::{Holder, current_year, make};
use kv_fixture::{Cluster, Program, wait_for};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

/// Starts a server that may open 256 files. Returns it with its addresses for `kv`, HTTP, etcd and
/// health checks.
fn start(cluster: &Cluster, options: &[&str]) -> (Program, [SocketAddr; 4]) {
    let addresses = [
        cluster.address(1),
        cluster.http_address(1),
        cluster.etcd_address(1),
        cluster.http_address(2),
    ];
    let [kv, http, etcd, health] = addresses;
    let mut command = labrpc::process::command("sh");
    command.args(["-c", r#"ulimit -n 256 && exec "$0" run "$@""#]);
    command.arg(testkit::built_program("kvserver")).args(options).args([
        format!("--cluster-nodes=s1={kv}"),
        format!("--api-listen={http}"),
        format!("--etcd-listen={etcd}"),
        format!("--health-listen={health}"),
    ]);
    let server = Program::start(command.current_dir(cluster.folder()));
    wait_for("the server is ready", || http_ok(health.port(), "GET", "/readyz", ""));
    (server, addresses)
}

#[test]
fn idle_connections_to_all_ports_leave_files_for_snapshots() {
    let cluster = Cluster::new(2);
    let (mut server, addresses) = start(&cluster, &[]);
    let [_, http, etcd, _] = addresses;
    let mut leaked = Vec::new();
    for address in addresses.repeat(100) {
        leaked.push(TcpStream::connect(address).expect("the server is listening"));
    }

    server.wait_for_line("too many connections to the etcd port");
    server.wait_for_line("too many connections to the port for servers");
    assert!(http_ok(etcd.port(), "POST", "/v3/kv/put", r#"{"key":"YQ=="}"#).is_some());
    assert!(http_ok(http.port(), "POST", "/cluster/snapshot", "").is_some());
    drop(leaked);
    server.stop();
    assert!(!server.output_lines().concat().contains("Too many open files"));
}

/// Other systems limit the backlog to 128 by default.
#[cfg(target_os = "linux")]
#[test]
fn a_burst_of_connections_waits_for_a_busy_server_on_the_http_ports() {
    use nix::sys::signal::Signal::SIGSTOP;
    use std::time::Duration;

    let somaxconn = std::fs::read_to_string("/proc/sys/net/core/somaxconn").expect("Linux has it");
    let somaxconn: usize = somaxconn.trim().parse().expect("a number");
    let cluster = Cluster::new(2);
    let (server, [_, http, etcd, health]) = start(&cluster, &[]);

    // A closed connection stays in the backlog until the server accepts it.
    server.signal(SIGSTOP);
    for address in [http, etcd, health] {
        for count in 1..somaxconn.min(300) {
            let result = TcpStream::connect_timeout(&address, Duration::from_secs(10));
            assert!(result.is_ok(), "connection {count} to {address}: {result:?}");
        }
    }
}

/// Offers TLS 1.`minor` and nothing newer. Returns whether the server continues the handshake.
fn accepts_tls(address: SocketAddr, minor: u8) -> bool {
    const HANDSHAKE: u8 = 0x16;
    let hello: [&[u8]; 5] = [
        // The headers of the record and of the ClientHello, and the version.
        &[HANDSHAKE, 3, 1, 0, 69, 1, 0, 0, 65, 3, minor + 1],
        // Random bytes, and no session.
        &[0; 33],
        // ECDHE-ECDSA-AES128-GCM-SHA256, without compression.
        &[0, 2, 0xc0, 0x2b, 1, 0],
        // Extensions: the curve P-256, and uncompressed points.
        &[0, 22, 0, 10, 0, 4, 0, 2, 0, 23, 0, 11, 0, 2, 1, 0],
        // Signatures with ECDSA and SHA-256.
        &[0, 13, 0, 4, 0, 2, 4, 3],
    ];
    let mut stream = TcpStream::connect(address).expect("the server is listening");
    stream.write_all(&hello.concat()).expect("the server reads");
    let mut record_type = [0];
    stream.read_exact(&mut record_type).is_ok() && record_type == [HANDSHAKE]
}

#[test]
fn only_http_and_etcd_clients_may_use_tls_1_2_and_refusals_are_logged() {
    let cluster = Cluster::new(2);
    let holder = Holder { name: "s1".to_owned(), server: true, hosts: Vec::new() };
    make(cluster.folder(), &[holder], current_year()).expect("the directory is writable");
    let files = [
        "--security-authority=ca.pem",
        "--security-certificate=s1.pem",
        "--security-key=s1-key.pem",
    ];
    let (server, addresses) = start(&cluster, &files);

    assert_eq!(addresses.map(|address| accepts_tls(address, 2)), [false, true, true, false]);
    assert_eq!(addresses.map(|address| accepts_tls(address, 1)), [false; 4]);
    server.wait_for_line("it offers no supported TLS version");
    server.wait_for_line("rejected a TLS connection");
}
