//! Tests TCP calls between well-behaved peers.

use super::echo::*;
use super::peer::Peer;
use futures::future::join_all;
use labrpc::context;
use labrpc::tcp::{Listener, Options, serve};
use real_tokio::task::spawn_local;
use std::io::ErrorKind;
use tarpc::client::RpcError;

#[test]
fn one_connection_multiplexes_concurrent_calls() {
    const CALLS: u32 = 300;
    run_local(async {
        let server = EchoServer::default();
        let listener = server.start(any_port()).await;
        let (address, accepted) = Peer::Relay(listener.local_addr()).start().await;
        let client = client(end(address, long_timeouts()));

        let calls = join_all((0..CALLS).map(|_| client.wait(context())));
        let release_all = async {
            consume_permits(&server.started, CALLS).await;
            server.gate.add_permits(CALLS as usize);
        };
        let (results, ()) = real_tokio::join!(calls, release_all);
        assert!(results.iter().all(|result| matches!(result, Ok(42))));
        assert_eq!(accepted.get(), 1);
    });
}

#[test]
fn replies_are_matched_to_their_calls() {
    run_local(async {
        let (_server, _listener, client) = server_and_client().await;
        let texts: Vec<String> = (0..500).map(|number| number.to_string()).collect();
        let echoes = join_all(texts.iter().map(|text| client.echo(context(), text.clone()))).await;
        assert_eq!(
            echoes.into_iter().map(|echo| echo.expect("the server answers")).collect::<Vec<_>>(),
            texts
        );
    });
}

#[test]
fn delayed_reply_is_flushed_by_next_reply_or_timer() {
    run_local(async {
        let (_server, _listener, client) = server_and_client().await;
        for _ in 0..3 {
            let start = real_tokio::time::Instant::now();
            client.delay(context()).await.expect("the server answers");
            assert!(start.elapsed().as_millis() >= 5, "{:?}", start.elapsed());
        }
        let next = async {
            client.echo(context(), "now".to_owned()).await.expect("the server answers");
        };
        real_tokio::select! {
            biased;
            delayed = client.delay(context()) => delayed.expect("the server answers"),
            () = next => panic!("the delayed reply was left behind"),
        }
    });
}

#[test]
fn queued_calls_time_out() {
    run_local(async {
        let server = EchoServer::default();
        let listener = server.start(any_port()).await;
        let client =
            client(end(listener.local_addr(), Options { max_in_flight: 1, ..short_timeouts() }));
        let (first, second) = real_tokio::join!(client.wait(context()), client.wait(context()));
        assert!(matches!(first, Err(RpcError::DeadlineExceeded)), "{first:?}");
        assert!(matches!(second, Err(RpcError::DeadlineExceeded)), "{second:?}");
        assert_eq!(server.started.available_permits(), 1);
    });
}

#[test]
fn a_handler_survives_a_dropped_call() {
    run_local(async {
        let (server, _listener, client) = server_and_client().await;

        let caller = client.clone();
        let call = spawn_local(async move { caller.wait(context()).await });
        consume_permits(&server.started, 1).await;
        call.abort();
        assert!(call.await.expect_err("the call was aborted").is_cancelled());
        // The first echo may overtake tarpc's cancellation; the second cannot.
        for _ in 0..2 {
            client.echo(context(), String::new()).await.expect("the server answers");
        }
        assert_eq!(server.dropped.get(), 0);
        server.gate.add_permits(1);
        consume_permits(&server.finished, 1).await;
    });
}

#[test]
fn handler_survives_caller_disconnect() {
    run_local(async {
        let (server, _listener, client) = server_and_client().await;
        let call = spawn_local(async move { client.wait(context()).await });
        consume_permits(&server.started, 1).await;
        // This was the last user of the connection.
        call.abort();
        assert!(call.await.expect_err("the call was aborted").is_cancelled());
        server.gate.add_permits(1);
        consume_permits(&server.finished, 1).await;
    });
}

#[test]
fn a_failing_handler_affects_only_its_caller() {
    run_local(async {
        let (_server, _listener, client) = server_and_client().await;
        for (unimplemented, expected) in
            [(false, "the handler panicked: as planned"), (true, "not implemented: everything")]
        {
            let error =
                client.fail(context(), unimplemented).await.expect_err("the handler panics");
            let RpcError::Server(error) = error else { panic!("{error:?}") };
            assert!(error.detail.starts_with(expected), "{error}");
        }
        client.echo(context(), String::new()).await.expect("the server is still running");
    });
}

#[test]
fn oversized_message_affects_only_its_caller() {
    run_local(async {
        let server = EchoServer::default();
        let small_frame_listener =
            Listener::bind(any_port()).await.expect("a port is free").max_frame_bytes(1000);
        let tcp_server = serve(small_frame_listener, server.handler());
        let (address, accepted) = Peer::Relay(tcp_server.local_addr()).start().await;
        let client = client(end(address, Options { max_frame_bytes: 1000, ..long_timeouts() }));

        let calls = async {
            let error = client
                .echo(context(), "x".repeat(1000))
                .await
                .expect_err("the request is too large");
            assert!(matches!(error, RpcError::Send(_)), "{error:?}");
            let error = client.bytes(context(), 1000).await.expect_err("the response is too large");
            let RpcError::Server(error) = error else { panic!("{error:?}") };
            assert_eq!(error.kind, ErrorKind::InvalidData, "{error}");
            client.bytes(context(), 900).await.expect("the response is within the limit");
            server.gate.add_permits(1);
        };
        let (bystander, ()) = real_tokio::join!(client.wait(context()), calls);
        assert_eq!(bystander.expect("the server answers"), 42);
        assert_eq!(accepted.get(), 1);
    });
}
