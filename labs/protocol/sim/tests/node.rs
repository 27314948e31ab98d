//! Deadlines of calls, and the types of stored records.

use crate::{Case, ms};
use labrpc::schema::Event;
use protocol::{CALL_TIMEOUT, Node, Server, context};
use protocol_sim::{Cluster, Rule, Test};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::any::type_name;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tarpc::context::Context;
use tokio::time::sleep;

#[tarpc::service]
trait Relay {
    /// Waits, and returns the time that the last of `hops` further servers has left.
    async fn relay(delay: Duration, hops: u8) -> Option<Duration>;
}

#[derive(Clone)]
struct Station(Node);

impl Relay for Station {
    async fn relay(self, context: Context, delay: Duration, hops: u8) -> Option<Duration> {
        sleep(delay).await;
        if hops == 0 {
            return Some(context.deadline.saturating_duration_since(Instant::now()));
        }
        let next = RelayClient::from(self.0.connect(Server(2)));
        next.relay(context, Duration::ZERO, hops - 1).await.ok()?
    }
}

async fn deadlines(cluster: Cluster) {
    cluster.client(async |node| {
        let client = RelayClient::from(node.connect(Server(1)));
        let reused = [context(), labrpc::context()];
        let mut long = context();
        long.deadline += ms(3_000);
        let left = client.relay(long, ms(6_000), 1).await.expect("the deadline is later");
        assert_eq!(left, Some(ms(2_000)));
        assert!(client.relay(long, ms(2_000), 0).await.is_err());
        assert!(client.relay(context(), CALL_TIMEOUT, 0).await.is_err());
        for context in reused {
            let left = client.relay(context, ms(1_000), 1).await.expect("it has no deadline");
            assert_eq!(left, Some(CALL_TIMEOUT - Duration::from_nanos(1)));
        }
    });
}

/// Simulated time stands still between creating a context and setting its deadline.
async fn deadlines_like_the_default(cluster: Cluster) {
    cluster.client(async |node| {
        let client = RelayClient::from(node.connect(Server(1)));
        let mut contexts = Vec::new();
        for seconds in [4, 5, 6, 10] {
            for (origin, mut context) in [("protocol", context()), ("labrpc", labrpc::context())] {
                context.deadline = Instant::now() + Duration::from_secs(seconds);
                contexts.push((format!("{seconds} s from {origin}"), context));
            }
        }
        sleep(ms(11_000)).await;
        let mut unexpired = Vec::new();
        for (name, context) in contexts {
            if client.relay(context, Duration::ZERO, 0).await.is_ok() {
                unexpired.push(name);
            }
        }

        // A handler can also set the deadline of the context that it receives.
        let (sender, mut results) = tokio::sync::mpsc::unbounded_channel();
        node.serve(LateCaller(node.clone(), sender).serve());
        let _ = RelayClient::from(node.connect_to(node.id())).relay(context(), ms(6_000), 0).await;
        if results.recv().await.expect("the handler ends") {
            unexpired.push("5 s in a handler".to_owned());
        }
        assert_eq!(unexpired, [""; 0]);
    });
}

/// Without the hooks in the C library, `Instant` is the real clock, which runs on while a busy
/// machine pauses the thread.
async fn deadline_after_a_real_pause(cluster: Cluster) {
    cluster.client(async |node| {
        let client = RelayClient::from(node.connect(Server(1)));
        let context = context_with_deadline(ms(330));
        std::thread::sleep(ms(20));
        let start = tokio::time::Instant::now();
        assert!(client.relay(context, Duration::ZERO, 0).await.is_err());
        assert_eq!(start.elapsed(), ms(330));
    });
}

#[derive(Clone)]
struct Silent;

impl Relay for Silent {
    async fn relay(self, _: Context, _: Duration, _: u8) -> Option<Duration> {
        std::future::pending().await
    }
}

/// Repeats the book's two statements until the machine runs them without a pause in between.
fn context_with_deadline(limit: Duration) -> Context {
    loop {
        let start = Instant::now();
        let mut context = context();
        context.deadline = Instant::now() + limit;
        if start.elapsed() < Duration::from_micros(40) {
            return context;
        }
    }
}

/// Sets a deadline, waits, and reports whether a call still succeeds.
#[derive(Clone)]
struct LateCaller(Node, tokio::sync::mpsc::UnboundedSender<bool>);

impl Relay for LateCaller {
    async fn relay(self, mut context: Context, delay: Duration, _: u8) -> Option<Duration> {
        context.deadline = Instant::now() + CALL_TIMEOUT;
        sleep(delay).await;
        let next = RelayClient::from(self.0.connect(Server(2)));
        let _ = self.1.send(next.relay(context, Duration::ZERO, 0).await.is_ok());
        None
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Record<Text> {
    Empty,
    Vote { term: u64, server: Option<Server> },
    Names(BTreeMap<(u8, i64), Text>, Vec<u8>),
}

#[derive(Deserialize)]
enum Other {
    #[allow(dead_code, reason = "it is never loaded")]
    Start,
}

fn loads<T: DeserializeOwned>(node: &Node) -> bool {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| node.load::<T>())).is_ok()
}

async fn records(cluster: Cluster) {
    fn all<Text>(text: Text) -> [Record<Text>; 3] {
        let vote = Record::Vote { term: 3, server: Some(Server(2)) };
        [Record::Empty, vote, Record::Names([((1, -1), text)].into(), vec![7])]
    }
    cluster.client(async |node| {
        for record in all("text") {
            node.store(&record).await;
        }
        // Released kits wrote records like this.
        node.disk().write(&labrpc::encode(&Record::<&str>::Empty));
        let loaded: Vec<Record<String>> = node.load();
        assert_eq!((&loaded[..3], &loaded[3]), (&all("text".to_owned())[..], &Record::Empty));
        assert!(!loads::<Record<Vec<u8>>>(&node));
    });
    cluster.client(async |node| {
        node.store(&(7_u64, 7_i64)).await;
        assert!(
            loads::<(usize, i64)>(&node) && !loads::<(i64, u64)>(&node) && !loads::<u64>(&node)
        );
    });
    cluster.client(async |node| {
        node.store(&Record::<()>::Empty).await;
        assert!(!loads::<Other>(&node) && !loads::<bool>(&node));
    });
}

async fn misread(cluster: Cluster) {
    cluster.client(async |node| {
        node.store(&7).await;
        node.load::<u64>();
    });
}

async fn missing_service(cluster: Cluster) {
    cluster.kill(Server(2));
    cluster.client(async |node| {
        for server in [Server(1), Server(2)] {
            let client = RelayClient::from(node.connect(server));
            assert!(client.relay(context(), Duration::ZERO, 0).await.is_err());
        }
    });
}

#[tarpc::service]
trait Ping {
    async fn ping();
}

impl Ping for Station {
    async fn ping(self, _: Context) {}
}

/// Returns a case in which s1 runs without the service that the client calls, and s2 is down.
fn missing_service_case(name: &'static str, start: fn(Node)) -> Case {
    let rule = Rule::named("reasons", "The trace says why a call is lost.").check(|trace| {
        let reasons = trace.records.iter().filter_map(|record| match &record.event {
            Event::RpcLost { why, .. } => Some(why.as_str()),
            _ => None,
        });
        let reasons: Vec<&str> = reasons.collect();
        let unserved = format!("the node does not serve {}", type_name::<RelayRequest>());
        assert_eq!(reasons, [&unserved, "the receiver is down"]);
        Ok(reasons.len())
    });
    Case { start, rules: vec![rule], ..Case::new(Test::new(name, "", missing_service)) }
}

pub(crate) fn cases() -> Vec<Case> {
    let start = |node: Node| node.serve(Relay::serve(Station(node.clone())));
    vec![
        Case { start, ..Case::new(Test::new("node_01_deadlines", "", deadlines)) },
        Case::new(Test::new("node_02_records", "", records)),
        Case {
            report: &["cannot load record 1: it is not of type `u64`", "tests/node.rs"],
            ..Case::new(Test::new("node_03_misread", "", misread))
        },
        missing_service_case("node_04_no_service", |_| {}),
        missing_service_case("node_05_other_service", |node| {
            node.serve(Ping::serve(Station(node.clone())));
        }),
        Case {
            start,
            ..Case::new(Test::new("node_06_like_default", "", deadlines_like_the_default))
        },
        Case {
            start: |node| node.serve(Silent.serve()),
            environment: &[("RAFTLAB_UNPROTECTED", "1")],
            ..Case::new(Test::new("node_07_real_pause", "", deadline_after_a_real_pause))
        },
    ]
}
