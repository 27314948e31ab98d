//! Servers that accept connections but never respond. The timeout is one hour here, so waiting for
//! any of them would block the test.

use super::command::{Kv, run};
use kv_cluster::Options;
use kv_fixture::{Cluster, block_on, wait_for};
use kvclient::Patience;
use labrpc::context;
use raftlab_types::Server;
use std::io::Write;
use std::net::TcpListener;
use std::process::Stdio;
use std::thread;
use std::time::{Duration, Instant};

const HOUR: Duration = Duration::from_secs(60 * 60);

pub(crate) fn unresponsive_servers_do_not_block_requests(servers: &mut Cluster) {
    servers.ok(&["put", "k", "v"]);
    servers.stop(1);
    let hung_listeners = [servers.members[&Server(1)].as_str(), "127.0.0.1:0"];
    let hung_listeners = hung_listeners
        .map(|address| wait_for("the address is free", || TcpListener::bind(address).ok()));
    let addresses = hung_listeners
        .iter()
        .map(|socket| socket.local_addr().expect("the socket is bound").to_string());
    let addresses: Vec<_> = addresses.chain(servers.members.values().skip(1).cloned()).collect();

    block_on(async {
        // List the unresponsive servers first, then interleave them with the others.
        for order in [[0, 1, 2, 3], [2, 0, 1, 3]] {
            let list = order.iter().map(|at| addresses[*at].clone()).collect();
            let cluster =
                kv_cluster::Cluster::new(list, Options { timeout: HOUR, ..Options::default() });
            cluster
                .ask(async |node| node.status(context()).await)
                .await
                .expect("two servers respond");
            let members = cluster.members().await.expect("two servers respond");
            assert_eq!(members, servers.members);
            let timeouts = Patience { attempt: HOUR, operation: HOUR, ..Patience::default() };
            let mut client = cluster.client(timeouts).await.expect("two servers respond");
            client.put("k", "w").await.expect("two of three servers are a quorum");
            cluster.release_client(client).await;
            let statuses =
                cluster.broadcast(&members, async |node| node.status(context()).await).await;
            let answers: Vec<_> = statuses.values().map(Result::is_ok).collect();
            assert_eq!(answers, [false, true, true]);
        }
    });
}

/// A server closes its first connection and then never responds. The first error is more helpful
/// than a timeout.
#[test]
fn errors_contain_the_reason_from_an_earlier_attempt() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    for command in [&["get", "k"][..], &["put", "k", "v"]] {
        let socket = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = socket.local_addr().expect("the socket is bound").to_string();
        thread::spawn(move || {
            drop(socket.accept());
            // The remaining connections stay open but never get a response.
            socket.incoming().collect::<Vec<_>>()
        });
        let options = ["--servers", &address, "--timeout", "1500ms"];
        let (code, _, stderr) = run(folder.path(), &[command, &options].concat(), "");
        assert!(
            code == 3 && stderr.contains(&address) && !stderr.contains("timed out"),
            "{stderr}"
        );
    }
}

#[test]
fn one_deadline_covers_a_traced_write() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let socket = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = socket.local_addr().expect("the socket is bound");
    let line = format!("--servers {address} --user ann:pw --timeout 5s --trace . put k v");
    let start = Instant::now();
    let (code, _, stderr) = run(folder.path(), &line.split(' ').collect::<Vec<_>>(), "");
    assert!(code == 3 && !stderr.contains("unknown"), "{stderr}");
    // A second timeout would make it 10 s. The rest is for a busy machine.
    assert!(start.elapsed() < Duration::from_millis(9_500), "{:?}", start.elapsed());
}

#[test]
fn waiting_for_input_does_not_count_towards_the_timeout() {
    let cluster = Cluster::start(1);
    let servers = format!("--servers={}", cluster.address(1));
    let processes = [&["put", "k", "-"][..], &["txn", "-"]].map(|command| {
        let mut kv = cluster.kv_command(&[command, &[&servers, "--timeout=5s"]].concat());
        kv.stdin(Stdio::piped()).spawn().expect("kv starts")
    });
    thread::sleep(Duration::from_secs(6));
    for mut kv in processes {
        kv.stdin.take().expect("the stream is piped").write_all(b"{}").expect("kv reads its input");
        let output = kv.wait_with_output().expect("kv exits");
        assert!(output.status.success(), "{output:?}");
    }
}
