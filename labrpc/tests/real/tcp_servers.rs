//! Tests servers that are down, come and go, or do not respond.

use super::echo::*;
use super::peer::Peer;
use labrpc::context;
use labrpc::tcp::Unreachable;
use real_tokio::task::spawn_local;
use real_tokio::time::timeout;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tarpc::client::RpcError;

fn expect_unreachable(error: RpcError) -> Unreachable {
    let RpcError::Send(cause) = error else { panic!("{error:?}") };
    *cause.downcast().expect("an unreachable server is the only reason")
}

#[test]
fn closed_port_returns_clear_error_until_server_listens() {
    run_local(async {
        let (_reserved, address) = reserve_port();
        let client = client(end(address, long_timeouts()));
        // The timeouts exceed the test's own time limit, so they cannot be the cause of the error.
        let error = expect_unreachable(
            client.echo(context(), String::new()).await.expect_err("nothing listens there"),
        );
        assert_eq!(error.why.kind(), ErrorKind::ConnectionRefused);
        assert!(
            error.to_string().starts_with(&format!("cannot connect to {address}: ")),
            "{error}"
        );

        let server = EchoServer::default();
        let _listener = server.start(address).await;
        let text = until_ok(async || client.echo(context(), "there".to_owned()).await).await;
        assert_eq!(text, "there");
    });
}

#[test]
fn calls_fail_fast_during_backoff() {
    run_local(async {
        let (_reserved, address) = reserve_port();
        let client = client(end(address, long_timeouts()));
        let mut last = None;
        // Two consecutive calls share one attempt once the backoff is longer than the gap between
        // them.
        loop {
            let error = expect_unreachable(
                client.echo(context(), String::new()).await.expect_err("nothing listens there"),
            );
            if last.is_some_and(|last| Arc::ptr_eq(&last, &error.why)) {
                break;
            }
            last = Some(error.why);
            // A loop that never yields would keep the test's own timeout from firing.
            real_tokio::task::yield_now().await;
        }
    });
}

#[test]
fn unresolvable_host_returns_error() {
    run_local(async {
        let connection = labrpc::tcp::Connection::new("no port here", long_timeouts());
        let end = EchoEnd::over_tcp(CLIENT, std::rc::Rc::new(|| None), connection);
        let error =
            client(end).echo(context(), String::new()).await.expect_err("the name does not exist");
        assert_eq!(expect_unreachable(error).address, "no port here");
    });
}

#[test]
fn clients_reconnect_to_a_restarted_server() {
    run_local(async {
        let (_reserved, address) = reserve_port();
        let client = client(end(address, long_timeouts()));
        for _ in 0..3 {
            let server = EchoServer::default();
            let listener = server.start(address).await;
            until_ok(async || client.echo(context(), String::new()).await).await;

            let caller = client.clone();
            let pending_call = spawn_local(async move { caller.wait(context()).await });
            consume_permits(&server.started, 1).await;
            listener.stop().await;
            assert_eq!(server.dropped.get(), 1, "a stopped server drops its handlers");
            let error = pending_call
                .await
                .expect("the task does not panic")
                .expect_err("the server stopped");
            assert!(matches!(error, RpcError::Shutdown | RpcError::Channel(_)), "{error:?}");
        }
    });
}

#[test]
fn dropping_a_server_stops_it() {
    run_local(async {
        let (_reserved, address) = reserve_port();
        let server = EchoServer::default();
        let listener = server.start(address).await;
        let client = client(end(address, long_timeouts()));
        let drop_server = async {
            consume_permits(&server.started, 1).await;
            drop(listener);
        };
        let (result, ()) = real_tokio::join!(client.wait(context()), drop_server);
        result.expect_err("the connection is closed");
        let check_refused = async || match client.echo(context(), String::new()).await {
            Err(RpcError::Send(_)) => Ok(()),
            other => panic!("{other:?}"),
        };
        until_ok(check_refused).await;
    });
}

#[test]
fn a_silent_server_causes_one_timeout_then_a_reconnect() {
    run_local(async {
        let (address, accepted) = Peer::Mute.start().await;
        let client = client(end(address, short_timeouts()));
        for connections in 1..=2 {
            let (first, second) = real_tokio::join!(client.wait(context()), client.wait(context()));
            assert!(matches!(first, Err(RpcError::DeadlineExceeded)), "{first:?}");
            assert!(matches!(second, Err(RpcError::DeadlineExceeded)), "{second:?}");
            assert_eq!(accepted.get(), connections);
        }
    });
}

#[test]
fn a_caller_with_its_own_timeout_also_replaces_a_silent_connection() {
    run_local(async {
        let (address, accepted) = Peer::Mute.start().await;
        let client = client(end(address, long_timeouts()));
        let times_out =
            async || timeout(Duration::from_secs(1), client.wait(context())).await.is_err();
        for _ in 0..30 {
            assert!(times_out().await);
            if accepted.get() > 1 {
                return;
            }
        }
        panic!("every call used the same connection");
    });
}

#[test]
fn a_slow_handler_does_not_cause_a_reconnect() {
    run_local(async {
        let server = EchoServer::default();
        let listener = server.start(any_port()).await;
        let (address, accepted) = Peer::Relay(listener.local_addr()).start().await;
        let client = client(end(address, short_timeouts()));
        // On a slow machine, this call could time out, so retry it.
        until_ok(async || client.echo(context(), String::new()).await).await;
        let before = accepted.get();
        let answered = async {
            consume_permits(&server.started, 1).await;
            client.echo(context(), String::new()).await.is_ok()
        };
        let (slow, answered) = real_tokio::join!(client.wait(context()), answered);
        assert!(matches!(slow, Err(RpcError::DeadlineExceeded)), "{slow:?}");
        until_ok(async || client.echo(context(), String::new()).await).await;
        assert!(!answered || accepted.get() == before);
    });
}

#[test]
fn a_server_that_disconnects_triggers_backoff() {
    run_local(async {
        let (address, _) = Peer::HangUp.start().await;
        let client = client(end(address, long_timeouts()));
        loop {
            match client.echo(context(), String::new()).await.expect_err("there is no answer") {
                // As above, the test's own timeout needs a chance to run.
                RpcError::Shutdown | RpcError::Channel(_) => real_tokio::task::yield_now().await,
                error => {
                    assert_eq!(expect_unreachable(error).why.kind(), ErrorKind::ConnectionAborted);
                    break;
                }
            }
        }
    });
}

#[test]
fn short_timeouts_also_replace_a_silent_connection() {
    run_local(async {
        let (address, accepted) = Peer::Mute.start().await;
        let client = client(end(address, long_timeouts()));
        for _ in 0..12 {
            assert!(timeout(Duration::from_millis(350), client.wait(context())).await.is_err());
            if accepted.get() > 1 {
                return;
            }
        }
        panic!("every call used the same connection");
    });
}

#[test]
fn a_call_does_not_inherit_the_failure_of_an_abandoned_attempt() {
    run_local(async {
        let (_reserved, address) = reserve_port();
        let client = client(end(address, long_timeouts()));
        drop(futures::FutureExt::now_or_never(client.echo(context(), String::new())));
        let _server = EchoServer::default().start(address).await;
        real_tokio::time::sleep(2 * labrpc::tcp::MAX_BACKOFF).await;
        client.echo(context(), String::new()).await.expect("the server has been up for a second");
    });
}

/// On a slow link, every later call would otherwise wait behind the abandoned ones.
#[test]
fn a_connection_with_only_late_replies_is_replaced() {
    run_local(async {
        let (server, listener, _) = server_and_client().await;
        let (address, accepted) = Peer::Relay(listener.local_addr()).start().await;
        let client = client(end(address, long_timeouts()));
        real_tokio::select! {
            result = client.wait(context()) => panic!("{result:?}"),
            () = consume_permits(&server.started, 1) => {}
        }

        let answer_first_call = async {
            real_tokio::time::sleep(Duration::from_millis(500)).await;
            server.gate.add_permits(1);
            real_tokio::time::sleep(Duration::from_millis(500)).await;
        };
        real_tokio::select! {
            biased;
            result = client.wait(context()) => panic!("{result:?}"),
            () = answer_first_call => {}
        }

        client.echo(context(), String::new()).await.expect("the server is running");
        assert!(accepted.get() > 1, "every call used the same connection");
    });
}

#[test]
fn a_long_poll_and_briefly_awaited_calls_keep_their_connection() {
    run_local(async {
        let (server, listener, _) = server_and_client().await;
        let (address, accepted) = Peer::Relay(listener.local_addr()).start().await;
        let client = client(end(address, long_timeouts()));
        let poller = client.clone();
        spawn_local(async move { poller.wait(context()).await });
        consume_permits(&server.started, 1).await;

        for _ in 0..2 {
            real_tokio::time::sleep(Duration::from_secs(1)).await;
            drop(futures::FutureExt::now_or_never(client.wait(context())));
        }
        client.echo(context(), String::new()).await.expect("the server is running");
        assert_eq!(accepted.get(), 1);
    });
}
