//! The situations, and their outcomes on tarpc and on each pair of nodes.

use super::service::{ProbeClient, ProbeStub, Waits, within};
use crate::ms;
use Outcome::{Ages, Continues, Dropped, Fresh, SendError, ServerError, Shutdown};
use std::io::ErrorKind;
use std::time::Duration;
use tarpc::client::RpcError;
use tarpc::context::Context;
use tokio::time::{Instant, sleep};

/// No machine needs this long for something that must happen.
const PATIENCE: Duration = Duration::from_secs(30);
/// A deadline that never passes.
const HOUR: Duration = Duration::from_secs(3600);

/// The original, or which of two nodes use its semantics.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Column {
    Tarpc,
    Both,
    OnlyServer,
    OnlyCaller,
    Neither,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Network {
    Simulated,
    Real,
}

#[derive(Clone, Copy, Debug)]
enum Method {
    Wait,
    Relay,
    Detach,
}

#[derive(Clone, Copy, Debug)]
enum Situation {
    DeadlinePasses(Method),
    CallerDrops(Method),
    DefaultContextIsReused,
    ServerRefuses,
    ServerIsDead,
    ServerDies,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    Dropped,
    Continues,
    Ages,
    Fresh,
    Shutdown,
    SendError,
    ServerError,
}

/// Returns each situation with its outcome in each [`Column`].
fn table(network: Network) -> [(Situation, [Outcome; 5]); 10] {
    use Method::{Detach, Relay, Wait};
    let dead = if network == Network::Real { SendError } else { ServerError };
    let dies = if network == Network::Real { Shutdown } else { ServerError };
    [
        (Situation::DeadlinePasses(Wait), [Dropped, Dropped, Dropped, Continues, Continues]),
        (Situation::DeadlinePasses(Relay), [Dropped, Dropped, Dropped, Continues, Continues]),
        (Situation::DeadlinePasses(Detach), [Continues; 5]),
        (Situation::CallerDrops(Wait), [Dropped, Dropped, Continues, Continues, Continues]),
        (Situation::CallerDrops(Relay), [Dropped, Dropped, Continues, Continues, Continues]),
        (Situation::CallerDrops(Detach), [Continues; 5]),
        (Situation::DefaultContextIsReused, [Ages, Fresh, Fresh, Fresh, Fresh]),
        (Situation::ServerRefuses, [ServerError; 5]),
        (Situation::ServerIsDead, [Shutdown, Shutdown, dead, Shutdown, dead]),
        (Situation::ServerDies, [Shutdown, Shutdown, dies, Shutdown, dies]),
    ]
}

/// Checks one column, with a running and a dead server.
pub(super) async fn check<S: ProbeStub>(network: Network, column: Column, running: S, dead: S) {
    let client = ProbeClient::from(running);
    let dead = ProbeClient::from(dead);
    let is_up = async || client.waits(within(HOUR)).await.is_ok();
    assert!(becomes_true(PATIENCE, is_up).await, "the server does not start");

    for (situation, outcomes) in table(network) {
        let expected = outcomes[column as usize];
        let before = waits(&client).await;
        let outcome = match situation {
            Situation::DeadlinePasses(method) => {
                let_expire(&client, method, before).await;
                fate(&client, before, expected).await
            }
            Situation::CallerDrops(method) => {
                drop_call(&client, method, before).await;
                fate(&client, before, expected).await
            }
            Situation::DefaultContextIsReused => reuse_context(&client, column).await,
            Situation::ServerRefuses => error_of(client.refuse(within(PATIENCE)).await),
            Situation::ServerIsDead => error_of(dead.wait(within(PATIENCE)).await),
            Situation::ServerDies => error_of(client.crash(within(PATIENCE)).await),
        };
        assert_eq!(outcome, expected, "{situation:?} in column {column:?}");
    }
}

async fn call(
    client: &ProbeClient<impl ProbeStub>,
    method: Method,
    context: Context,
) -> Result<(), RpcError> {
    match method {
        Method::Wait => client.wait(context).await,
        Method::Relay => client.relay(context).await,
        Method::Detach => client.detach(context).await,
    }
}

async fn let_expire(client: &ProbeClient<impl ProbeStub>, method: Method, before: Waits) {
    // On a busy machine, a call can expire before its handler starts.
    let attempt = async || {
        let result = call(client, method, within(ms(100))).await;
        assert!(matches!(result, Err(RpcError::DeadlineExceeded)), "{result:?}");
        waits(client).await.started > before.started
    };
    assert!(becomes_true(PATIENCE, attempt).await, "the handler does not start");
}

async fn drop_call(client: &ProbeClient<impl ProbeStub>, method: Method, before: Waits) {
    let has_started = async || waits(client).await.started > before.started;
    tokio::select! {
        result = call(client, method, within(HOUR)) => panic!("the call returned {result:?}"),
        has_started = becomes_true(PATIENCE, has_started) => assert!(has_started),
    }
}

/// Returns what becomes of the handlers that have started since `before`.
async fn fate(client: &ProbeClient<impl ProbeStub>, before: Waits, expected: Outcome) -> Outcome {
    let limit = if expected == Dropped { PATIENCE } else { ms(100) };
    let is_dropped = async || waits(client).await.running == before.running;
    if becomes_true(limit, is_dropped).await { Dropped } else { Continues }
}

async fn reuse_context(client: &ProbeClient<impl ProbeStub>, column: Column) -> Outcome {
    let (context, lifetime) = match column {
        Column::Tarpc => (tarpc::context::current(), ms(10_000)),
        _ => (protocol::context(), protocol::CALL_TIMEOUT),
    };
    sleep(ms(300)).await;

    // Ask several times, because a busy server can lose time before it reads its clock.
    for _ in 0..5 {
        if client.time_left(context).await.is_ok_and(|left| left > lifetime - ms(300)) {
            return Fresh;
        }
    }
    Ages
}

fn error_of(result: Result<(), RpcError>) -> Outcome {
    match result {
        Err(RpcError::Shutdown) => Shutdown,
        Err(RpcError::Send(_)) => SendError,
        Err(RpcError::Server(error)) if error.kind == ErrorKind::TimedOut => ServerError,
        other => panic!("unexpected result {other:?}"),
    }
}

async fn waits(client: &ProbeClient<impl ProbeStub>) -> Waits {
    client.waits(within(PATIENCE)).await.expect("the server is running")
}

async fn becomes_true(limit: Duration, condition: impl AsyncFn() -> bool) -> bool {
    let end = Instant::now() + limit;
    while !condition().await {
        if Instant::now() > end {
            return false;
        }
        sleep(ms(20)).await;
    }
    true
}
