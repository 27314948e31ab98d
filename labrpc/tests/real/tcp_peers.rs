//! Tests that a peer that violates the protocol affects only its own connection.

use super::echo::*;
use labrpc::{Packet, context, encode};
use real_tokio::io::{AsyncReadExt, AsyncWriteExt};
use real_tokio::net::{TcpListener, TcpStream};
use real_tokio::task::spawn_local;
use std::net::SocketAddr;

/// Returns a frame: its length and its content.
fn frame(content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len()).expect("the frame is small");
    [&length.to_be_bytes(), content].concat()
}

fn encode_call(id: u64, body: EchoRequest) -> Vec<u8> {
    frame(&encode(&(0_u8, id, Packet { from: CLIENT, stamp: None, body })))
}

/// Sends the bytes, and reads until the server closes the connection.
async fn send_until_closed(server: SocketAddr, bytes: &[u8]) -> Vec<u8> {
    let mut socket = TcpStream::connect(server).await.expect("the server is listening");
    let mut response = Vec::new();
    // If the server closes early, the connection may be reset in either direction, which is
    // expected here.
    let _ = socket.write_all(bytes).await;
    let _ = socket.read_to_end(&mut response).await;
    response
}

#[test]
fn a_protocol_violation_closes_only_its_connection() {
    let valid_frame = encode_call(1, EchoRequest::Echo { text: "hello".to_owned() });
    let cases: [(&str, Vec<u8>); 8] = [
        ("text", b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n".to_vec()),
        ("the largest length", vec![0xff; 4]),
        ("one byte more than allowed", ((16_u32 << 20) + 1).to_be_bytes().to_vec()),
        ("noise in a frame", frame(&[0xff; 64])),
        ("an empty frame", frame(&[])),
        ("a message that ends early", frame(&valid_frame[4..valid_frame.len() - 1])),
        ("a message with a tail", frame(&[&valid_frame[4..], b"x"].concat())),
        ("a cancellation of nothing, then noise", [frame(&[1, 9]), frame(&[2])].concat()),
    ];
    run_local(async {
        let (server, listener, client) = server_and_client().await;
        let others = async {
            consume_permits(&server.started, 1).await;
            for (name, bytes) in &cases {
                let response = send_until_closed(listener.local_addr(), bytes).await;
                assert!(response.is_empty(), "{name}");
                client.echo(context(), String::new()).await.expect(name);
            }
            server.gate.add_permits(1);
        };
        let (bystander, ()) = real_tokio::join!(client.wait(context()), others);
        assert_eq!(bystander.expect("the connection is still open"), 42);
    });
}

#[test]
fn a_connection_closed_in_mid_frame_is_dropped() {
    let valid_frame = encode_call(1, EchoRequest::Echo { text: "hello".to_owned() });
    run_local(async {
        let (server, listener, client) = server_and_client().await;
        for length in [0, 1, 4, 5, valid_frame.len() - 1] {
            let mut socket =
                TcpStream::connect(listener.local_addr()).await.expect("the server is listening");
            socket.write_all(&valid_frame[..length]).await.expect("the socket is open");
            socket.shutdown().await.expect("the socket is open");
            let mut response = Vec::new();
            let _ = socket.read_to_end(&mut response).await;
            assert!(response.is_empty());
            client.echo(context(), String::new()).await.expect("the server is still running");
        }
        assert!(server.incoming.take().is_some_and(|incoming| incoming.stamp.is_some()));
    });
}

#[test]
fn cancelled_call_closes_socket_mid_write() {
    // More than the system's buffers can hold.
    const PAYLOAD_BYTES: usize = 15 << 20;
    run_local(async {
        let listener = TcpListener::bind(any_port()).await.expect("a port is free");
        let client =
            client(end(listener.local_addr().expect("the socket is listening"), long_timeouts()));
        let call =
            spawn_local(async move { client.echo(context(), "x".repeat(PAYLOAD_BYTES)).await });
        let (mut socket, _) = listener.accept().await.expect("the call connects");
        socket.read_u32().await.expect("the call has begun to send");
        call.abort();
        assert!(call.await.expect_err("the call was aborted").is_cancelled());
        let mut rest = Vec::new();
        // A reset is as good as an end of file.
        let _ = socket.read_to_end(&mut rest).await;
        assert!(rest.len() < PAYLOAD_BYTES);
    });
}

#[test]
fn connection_is_closed_after_caller_disconnects() {
    run_local(async {
        let server = EchoServer::default();
        let listener = server.start(any_port()).await;
        let mut socket =
            TcpStream::connect(listener.local_addr()).await.expect("the server is listening");
        socket.write_all(&encode_call(1, EchoRequest::Wait {})).await.expect("the socket is open");
        consume_permits(&server.started, 1).await;
        socket.shutdown().await.expect("the socket is open");
        // The handler is still waiting, so this would hang if the server kept the socket open until
        // the handler finished.
        let mut response = Vec::new();
        let _ = socket.read_to_end(&mut response).await;
        assert!(response.is_empty());
        server.gate.add_permits(1);
        consume_permits(&server.finished, 1).await;
    });
}

#[test]
fn a_valid_raw_call_is_answered() {
    run_local(async {
        let server = EchoServer::default();
        let listener = server.start(any_port()).await;
        let mut socket =
            TcpStream::connect(listener.local_addr()).await.expect("the server is listening");
        let request = encode_call(1, EchoRequest::Echo { text: "hello".to_owned() });
        socket.write_all(&request).await.expect("the socket is open");
        let body = EchoResponse::Echo("hello".to_owned());
        let response = Packet { from: SERVER, stamp: Some(server_stamp()), body };
        // A reply consists of the call ID followed by the packet.
        let expected = frame(&encode(&(0_u8, 1_u8, response)));
        let mut response = vec![0; expected.len()];
        socket.read_exact(&mut response).await.expect("the server answers");
        assert_eq!(response, expected);
    });
}

#[test]
fn pipelined_calls_pause_while_their_replies_are_not_read() {
    run_local(async {
        let (server, listener, client) = server_and_client().await;
        let mut socket =
            TcpStream::connect(listener.local_addr()).await.expect("the server is listening");
        let mut calls = encode_call(1, EchoRequest::Bytes { count: 1 << 20 }).repeat(32);
        calls.extend(encode_call(2, EchoRequest::Wait {}));
        socket.write_all(&calls).await.expect("the socket is open");
        socket.read_u32().await.expect("the server answers");
        client.echo(context(), String::new()).await.expect("other peers are served");
        assert_eq!(server.started.available_permits(), 0);
        socket.read_exact(&mut vec![0; 32 << 20]).await.expect("the server answers");
        consume_permits(&server.started, 1).await;
    });
}

/// A peer may vanish, and be sent data just before keepalive would have given up on it.
#[cfg(target_os = "linux")]
#[test]
fn a_vanished_peer_is_dropped_within_two_minutes_even_with_unacknowledged_data() {
    let runtime = real_tokio::runtime::Builder::new_current_thread().enable_io().build();
    runtime.expect("the runtime starts").block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let address = listener.local_addr().expect("it is bound");
        let socket = TcpStream::connect(address).await.expect("it is listening");
        labrpc::tcp::configure(&socket).expect("the socket is open");
        let limit = socket2::SockRef::from(&socket).tcp_user_timeout().expect("the socket is open");
        assert!(limit.is_some_and(|limit| 2 * limit.as_secs() < 120), "{limit:?}");
    });
}
