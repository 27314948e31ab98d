//! When a response is lost, `kv` resends its write, and the retry must have no further effect.

use super::command::Kv;
use kv_fixture::{Cluster, wait_until};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

/// The connections whose responses were dropped, or `None` once responses pass through again.
type StalledConnections = Arc<Mutex<Option<Vec<TcpStream>>>>;

/// Starts a proxy in front of a server and returns the proxy's address. The proxy drops responses
/// to requests that contain `marker`.
pub(super) fn start_lossy_proxy(
    server: &str,
    marker: &'static str,
    stalled: &StalledConnections,
) -> String {
    let socket = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = socket.local_addr().expect("the socket is bound").to_string();
    let server = server.to_owned();
    let stalled = stalled.clone();
    // The thread runs until the test ends.
    thread::spawn(move || {
        for caller in socket.incoming().flatten() {
            let Ok(server) = TcpStream::connect(&server) else { continue };
            let drop_responses = Arc::<AtomicBool>::default();
            let stalled = stalled.clone();
            let from = clone(&server);
            let to = clone(&caller);
            let is_dropping = drop_responses.clone();
            thread::spawn(move || relay(from, to, |_| !is_dropping.load(Ordering::SeqCst)));
            let ends = [clone(&caller), clone(&server)];
            let should_forward = move |bytes: &[u8]| {
                if bytes.windows(marker.len()).any(|part| part == marker.as_bytes())
                    && let Some(stalled) = &mut *stalled.lock().expect("no thread has panicked")
                {
                    drop_responses.store(true, Ordering::SeqCst);
                    stalled.extend(ends.iter().map(clone));
                }
                true
            };
            thread::spawn(move || relay(caller, server, should_forward));
        }
    });
    address
}

fn clone(stream: &TcpStream) -> TcpStream {
    stream.try_clone().expect("a file descriptor is available")
}

/// Copies bytes while both sides are connected. `should_forward` inspects them first and may drop
/// them.
fn relay(mut from: TcpStream, mut to: TcpStream, mut should_forward: impl FnMut(&[u8]) -> bool) {
    let mut bytes = vec![0; 1 << 16];
    while let Ok(count @ 1..) = from.read(&mut bytes) {
        if should_forward(&bytes[..count]) && to.write_all(&bytes[..count]).is_err() {
            break;
        }
    }
    // Signals the end of the stream to the reader.
    let _ = to.shutdown(Shutdown::Write);
}

/// Starts a proxy that closes its first connection, and returns its address.
fn start_late_proxy(server: String) -> String {
    let socket = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = socket.local_addr().expect("the socket is bound").to_string();
    thread::spawn(move || {
        for caller in socket.incoming().flatten().skip(1) {
            let Ok(server) = TcpStream::connect(&server) else { continue };
            for (from, to) in [(clone(&server), clone(&caller)), (caller, server)] {
                thread::spawn(move || relay(from, to, |_| true));
            }
        }
    });
    address
}

pub(crate) fn a_failed_first_attempt_does_not_change_the_result(cluster: &mut Cluster) {
    wait_until("s1 may stop", || cluster.kv(&["cluster", "may-stop", "s1"], "").0 == 0);
    for (command, expected) in [(&["cluster", "may-stop", "s2"][..], 1), (&["backup", "file"], 0)] {
        let proxy = start_late_proxy(cluster.address(3).to_string());
        let (code, out, error) = cluster.kv(&[command, &["--servers", &proxy]].concat(), "");
        assert_eq!(code, expected, "{command:?}: {out}{error}");
    }
    // The permit ends with a restart.
    cluster.stop(1);
}

pub(crate) fn retried_import_does_not_undo_newer_writes(cluster: &mut Cluster) {
    let stalled: StalledConnections = Arc::new(Mutex::new(Some(Vec::new())));
    let servers: Vec<String> = cluster
        .members
        .values()
        .map(|server| start_lossy_proxy(server, "imported", &stalled))
        .collect();
    let servers = servers.join(",");
    thread::scope(|scope| {
        let options = ["import", "-", "--timeout", "60s", "--servers", &servers];
        let import_thread = scope.spawn({
            let cluster = &*cluster;
            move || cluster.kv(&options, "greeting,imported\n")
        });
        while cluster.kv(&["get", "greeting"], "").1 != "imported\n" {
            assert!(!import_thread.is_finished(), "the import finished without writing");
        }
        cluster.ok(&["put", "greeting", "newer"]);
        let connections = stalled
            .lock()
            .expect("no thread has panicked")
            .take()
            .expect("the connections are taken only once");
        assert!(!connections.is_empty() && !import_thread.is_finished(), "no response was dropped");
        for stream in &connections {
            let _ = stream.shutdown(Shutdown::Both);
        }
        assert_eq!(
            import_thread.join().expect("the process exits").2,
            "imported 1 key from standard input\n"
        );
    });
    assert_eq!(cluster.ok(&["get", "greeting"]), "newer\n");
}

/// Waits until the first server is ready, and returns its address.
fn wait_for_first_server(cluster: &Cluster) -> &str {
    let first = cluster.members.values().next().expect("there are three members");
    cluster.ok(&["put", "k", "a", "--servers", first]);
    wait_until("the first server is ready", || cluster.status(1).ready);
    first
}

pub(crate) fn a_write_needs_one_response_after_the_handshake(cluster: &mut Cluster) {
    let first = wait_for_first_server(cluster);
    for write in
        [&["put", "k", "b"][..], &["append", "k", "c"], &["cas", "k", "bc", "d"], &["delete", "k"]]
    {
        let socket = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = socket.local_addr().expect("the socket is bound").to_string();
        let server = TcpStream::connect(first).expect("the server is listening");
        // The proxy accepts one connection, and passes two responses.
        thread::spawn(move || {
            let (caller, _) = socket.accept().expect("kv connects");
            drop(socket);
            let from = clone(&server);
            let to = clone(&caller);
            let mut responses = 0..2;
            thread::spawn(move || relay(from, to, |_| responses.next().is_some()));
            relay(caller, server, |_| true);
        });
        cluster.ok(&[write, &["--servers", &address]].concat());
    }
}

pub(crate) fn a_single_write_is_retried_on_another_member_and_applied_once(cluster: &mut Cluster) {
    let first = wait_for_first_server(cluster);
    for (write, expected_value) in
        [(&["append", "k", "+once"][..], "a+once\n"), (&["cas", "k", "newer", "+once"], "+once\n")]
    {
        let stalled: StalledConnections = Arc::new(Mutex::new(Some(Vec::new())));
        let proxy = start_lossy_proxy(first, "+once", &stalled);
        thread::scope(|scope| {
            let writer = scope.spawn(|| {
                cluster.ok(&[write, &["--timeout", "60s", "--servers", &proxy]].concat())
            });
            while cluster.ok(&["get", "k"]) != expected_value {
                assert!(
                    !writer.is_finished() || cluster.ok(&["get", "k"]) == expected_value,
                    "nothing was written"
                );
            }
            cluster.ok(&["put", "k", "newer"]);
            // The proxy keeps dropping responses, so only a member that it does not front can
            // confirm the write.
            let connections = stalled
                .lock()
                .expect("no thread has panicked")
                .replace(Vec::new())
                .unwrap_or_default();
            assert!(!connections.is_empty(), "no response was dropped");
            for stream in &connections {
                let _ = stream.shutdown(Shutdown::Both);
            }
        });
        assert_eq!(cluster.ok(&["get", "k"]), "newer\n");
    }
}
