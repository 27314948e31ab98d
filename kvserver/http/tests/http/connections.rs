//! Tests what happens when the connection limit is exceeded.

use crate::store::Store;
use kv_http::{Limits, ServerOptions};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;
use testkit::{TIMEOUT, wait_until};

/// The client sends nothing.
const EMPTY_REQUEST: &str = "";
const PARTIAL_HEADER: &str = "GET /kv/k HTTP/1.1\r\nho";
const PARTIAL_BODY: &str =
    "PUT /kv/k HTTP/1.1\r\nhost: localhost\r\ncontent-length: 100\r\n\r\nhalf";
const COMPLETE_REQUEST: &str = "GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n";

fn store(connections: usize) -> Store {
    Store::with(ServerOptions {
        limits: Limits { connections, ..Limits::default() },
        ..ServerOptions::default()
    })
}

fn connect(store: &Store, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(store.address()).expect("the server is listening");
    stream.set_read_timeout(Some(TIMEOUT)).expect("the socket is valid");
    stream.write_all(request.as_bytes()).expect("the server reads");
    stream
}

/// Returns whether the server has closed the connection.
fn is_closed(mut stream: &TcpStream) -> bool {
    stream.set_read_timeout(Some(Duration::from_millis(1))).expect("the socket is valid");
    let read = stream.read(&mut [0; 4096]);
    match read {
        Ok(count) => count == 0,
        Err(error) => !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut),
    }
}

/// Returns whether the server has begun a successful response.
fn is_served(stream: &TcpStream) -> bool {
    stream.set_read_timeout(Some(Duration::from_millis(1))).expect("the socket is valid");
    let mut start = [0; 12];
    stream.peek(&mut start).is_ok() && &start == b"HTTP/1.1 200"
}

/// Opens a connection whose request is being processed, and lacks 96 bytes of its body.
fn connect_busy(store: &Store) -> TcpStream {
    let mut stream = connect(
        store,
        "PUT /kv/k HTTP/1.1\r\nhost: localhost\r\ncontent-length: 100\r\nexpect: 100-continue\r\n\
         \r\n",
    );
    // The server sends this when it starts to read the body.
    let mut response = [0; 25];
    stream.read_exact(&mut response).expect("the server responds");
    assert_eq!(&response, b"HTTP/1.1 100 Continue\r\n\r\n");
    stream.write_all(b"half").expect("the server reads");
    stream
}

#[test]
fn health_checks_work_at_the_connection_limit() {
    for (limit, client_count) in [(1, 90), (100, 150), (100, 400)] {
        for request in [EMPTY_REQUEST, PARTIAL_HEADER, PARTIAL_BODY, COMPLETE_REQUEST] {
            let store = store(limit);
            let clients: Vec<_> = (0..client_count).map(|_| connect(&store, request)).collect();
            for path in ["/livez", "/readyz", "/metrics"] {
                assert_eq!(
                    store.get(path).status,
                    200,
                    "{path} with {client_count} connections open of {limit}: {request:?}"
                );
            }
            drop(clients);
        }
    }
}

/// Each client requests more data than the OS can buffer, and never reads it.
#[test]
fn health_checks_work_with_clients_that_do_not_read() {
    let store = store(10);
    assert_eq!(store.send("PUT", "/kv/k", &[], &"x".repeat(1_000_000)).status, 200);
    let requests = "GET /kv/k HTTP/1.1\r\nhost: localhost\r\n\r\n".repeat(20);
    let clients: Vec<_> = (0..100).map(|_| connect(&store, &requests)).collect();
    wait_until("all slots are taken", || {
        clients.iter().filter(|client| is_served(client)).count() >= 10
    });
    assert_eq!(store.get("/livez").status, 200);
    assert_eq!(store.get("/readyz").status, 200);
    drop(clients);
}

#[test]
fn idle_connections_are_closed_first() {
    let store = store(3);
    let mut busy = connect_busy(&store);
    let connect_idle = || {
        let mut stream = connect(&store, COMPLETE_REQUEST);
        // Read the whole response, so that the connection is idle from here on.
        let mut response = Vec::new();
        while !response.ends_with(b"ok\n") {
            let mut buffer = [0; 512];
            let count = stream.read(&mut buffer).expect("the server responds");
            response.extend_from_slice(&buffer[..count]);
        }
        stream
    };
    let first = connect_idle();
    let second = connect_idle();
    assert!(!is_closed(&first) && !is_closed(&second));
    let third = connect_idle();
    wait_until("the oldest idle connection is closed", || is_closed(&first));
    assert!(!is_closed(&second) && !is_closed(&third));
    busy.write_all(&[b'x'; 96]).expect("the server still reads");
    let mut response = [0; 12];
    busy.read_exact(&mut response).expect("the server responds");
    assert_eq!(&response, b"HTTP/1.1 200");
}

#[test]
fn a_waiting_connection_replaces_one_that_becomes_idle() {
    let header = 10 * TIMEOUT;
    let limits = Limits { connections: 1, reserved_connections: 0, header, ..Limits::default() };
    let store = Store::with(ServerOptions { limits, ..ServerOptions::default() });
    let mut busy = connect_busy(&store);
    let waiting = connect(&store, COMPLETE_REQUEST);
    assert!((0..20).all(|_| !is_served(&waiting)));
    busy.write_all(&[b'x'; 96]).expect("the server still reads");
    wait_until("the new connection is served", || is_served(&waiting));
}

#[test]
fn an_incomplete_body_times_out() {
    let limits = Limits { body: Duration::from_millis(1), ..Limits::default() };
    let store = Store::with(ServerOptions { limits, ..ServerOptions::default() });
    for request in ["PUT /kv/k", "POST /cluster/join", "POST /cluster/transfer"] {
        let mut stream = connect(&store, &PARTIAL_BODY.replace("PUT /kv/k", request));
        let mut response = [0; 12];
        stream.read_exact(&mut response).expect("the server responds");
        assert_eq!(&response, b"HTTP/1.1 408", "{request}");
    }
}

#[test]
fn requests_beyond_the_limit_wait() {
    let store = store(2);
    let mut busy: Vec<_> = (0..2).map(|_| connect_busy(&store)).collect();
    let request = "GET /kv/other HTTP/1.0\r\nhost: localhost\r\n\r\n";
    let mut queued = connect(&store, request);
    assert!(!is_closed(&queued), "the waiting connection was closed");
    busy[0].write_all(&[b'x'; 96]).expect("the server still reads");
    queued.set_read_timeout(Some(TIMEOUT)).expect("the socket is valid");
    let mut response = String::new();
    queued.read_to_string(&mut response).expect("the server responds");
    assert!(
        response.starts_with("HTTP/1.0 404") || response.starts_with("HTTP/1.1 404"),
        "{response}"
    );
}
