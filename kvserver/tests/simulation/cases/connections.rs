//! Idle connections, their limit, and the chunks of the JSON gateway.

use super::Servers;
use super::limits::{execute, write};
use kv_node::etcd::messages::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use kv_store::{Command, Delete, Keys, Operation};
use labrpc::context;
use labrpc::tcp::Stream;
use real_tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use scenario::Scenario;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(super) const CASES: &[Scenario] = &[
    case!(2, leaked_connections_shut_out_neither_clients_nor_servers),
    case!(1, idle_connections_are_closed_before_those_with_a_call),
    case!(2, a_change_of_members_continues_without_its_caller),
    case!(3, a_connection_outlasts_its_watch),
    case!(1, stalled_watchers_neither_delay_nor_split_responses),
    case!(1, each_watch_response_is_one_chunk),
];

/// An HTTP/1.1 connection to the etcd port of s1.
struct Gateway(BufReader<Box<dyn Stream>>);

impl Gateway {
    async fn connect(servers: &Servers) -> Gateway {
        let address = servers.settings(1).etcd.expect("every server has one");
        let (stream, _) = labrpc::system::connect(&address).await.expect("s1 is running");
        Gateway(BufReader::new(stream))
    }

    /// Sends a request, and reads to the end of the response's headers. Returns whether they came.
    async fn post(&mut self, path: &str, body: &str) -> bool {
        let length = body.len();
        let request = format!("POST /v3/{path} HTTP/1.1\r\ncontent-length: {length}\r\n\r\n{body}");
        // If this fails, so does reading.
        let _ = self.0.write_all(request.as_bytes()).await;
        let mut head = String::new();
        while self.0.read_line(&mut head).await.is_ok_and(|count| count > 0) {
            if head.ends_with("\r\n\r\n") {
                return true;
            }
        }
        false
    }

    async fn is_served(&mut self) -> bool {
        self.post("maintenance/status", "{}").await
    }

    /// Returns the number of events in the next chunk.
    async fn next_events(&mut self) -> usize {
        let mut line = String::new();
        self.0.read_line(&mut line).await.expect("the watch continues");
        let length = usize::from_str_radix(line.trim(), 16).expect("a chunk has a length");
        let mut chunk = vec![0; length + "\r\n".len()];
        self.0.read_exact(&mut chunk).await.expect("the chunk is complete");
        let response: Value = serde_json::from_slice(&chunk).expect("a chunk is one document");
        response["result"]["events"].as_array().map_or(0, Vec::len)
    }
}

async fn leaked_connections_shut_out_neither_clients_nor_servers(servers: &Servers) {
    const LIMIT: usize = 16;
    servers.start_all(|settings| settings.max_connections = LIMIT).await;
    let mut gateway = Gateway::connect(servers).await;
    assert!(gateway.is_served().await);
    let grpc = servers.etcd(1).await;
    assert_eq!(grpc.http("/version", &[], "").await.0, 200);

    // Each of these clients makes one request, and then stays connected.
    let mut leaked = Vec::new();
    for _ in 0..3 * LIMIT {
        let mut gateway = Gateway::connect(servers).await;
        assert!(gateway.is_served().await);
        let node = servers.node(1);
        node.status(context()).await.expect("a new client is served");
        leaked.push((gateway, node));
    }

    servers.reboot(2, |_| {}).await;
    sleep(Duration::from_secs(40)).await;
    write(servers, "a", 1).await.expect("s2 has connected again");
    assert!(gateway.is_served().await);
    assert_eq!(grpc.http("/version", &[], "").await.0, 200);

    let mut open = 0;
    for (gateway, _) in &mut leaked {
        open += usize::from(gateway.is_served().await);
    }
    assert_eq!(open, LIMIT - 2);
}

async fn idle_connections_are_closed_before_those_with_a_call(servers: &Servers) {
    const LIMIT: usize = 16;
    servers.start_all(|settings| settings.max_connections = LIMIT).await;
    let mut leaked = Vec::new();
    let mut leak = async || {
        for _ in 0..LIMIT {
            let mut gateway = Gateway::connect(servers).await;
            assert!(gateway.is_served().await);
            let node = servers.node(1);
            node.status(context()).await.expect("a new client is served");
            leaked.push((gateway, node));
        }
    };
    write(servers, "a", 1).await.expect("there is a leader");
    leak().await;

    let mut watch = Gateway::connect(servers).await;
    assert!(watch.post("watch", r#"{"create_request":{"key":"YQ=="}}"#).await);
    let grpc = servers.etcd(1).await;
    let mut keep_alive = grpc.open("etcdserverpb.Lease/LeaseKeepAlive").await;
    let node = servers.node(1);
    let (events, ()) = tokio::join!(node.events(context(), Keys::all(), None, 4_000), async {
        leak().await;
        write(servers, "a", 1).await.expect("there is a leader");
    });

    assert!(matches!(events, Ok(Ok(Ok(_)))));
    assert_eq!([watch.next_events().await, watch.next_events().await], [0, 1]);
    keep_alive.send_message(&LeaseKeepAliveRequest::default());
    keep_alive.next::<LeaseKeepAliveResponse>().await.expect("the stream is open");
}

async fn a_change_of_members_continues_without_its_caller(servers: &Servers) {
    servers.start().await;
    write(servers, "a", 1).await.expect("there is a leader");
    servers.machine(2).kill();
    let mut gateway = Gateway::connect(servers).await;
    let add = gateway.post("cluster/member/add", r#"{"peerURLs":["http://host3:1"]}"#);
    timeout(Duration::from_millis(100), add).await.expect_err("there is no quorum");
    drop(gateway);
    sleep(Duration::from_millis(100)).await;

    servers.restart(2, |_| {}).await;
    sleep(Duration::from_secs(10)).await;
    let list = servers.json(1, "cluster/member/list", &json!({})).await.expect("s1 is running");
    assert_eq!(list["members"][2]["ID"], "3");
}

async fn a_connection_outlasts_its_watch(servers: &Servers) {
    servers.start().await;
    let mut watch = Gateway::connect(servers).await;
    assert!(watch.post("watch", r#"{"create_request":{"key":"YQ=="}}"#).await);
    // Enabling authentication ends the watch.
    super::users::add_users(servers).await;
    let mut body = String::new();
    while !body.ends_with("\r\n0\r\n\r\n") {
        assert!(watch.0.read_line(&mut body).await.is_ok_and(|count| count > 0), "{body}");
    }
    assert!(body.contains(r#""grpc_code":14"#), "{body}");
    assert!(watch.is_served().await);
}

async fn stalled_watchers_neither_delay_nor_split_responses(servers: &Servers) {
    servers.start_all(|settings| settings.memory_quota = Some(32 << 20)).await;
    let create = r#"{"create_request":{"key":"AA==","range_end":"AA==","prev_kv":true,"filters":["NOPUT"]}}"#;
    let mut watches = Vec::new();
    for _ in 0..3 {
        let mut watch = Gateway::connect(servers).await;
        assert!(watch.post("watch", create).await);
        assert_eq!(watch.next_events().await, 0);
        watches.push(watch);
    }

    // An eighth of the quota would hold the first response once, and the second not at all.
    for (count, bytes) in [(40, 40_000), (4, 800_000)] {
        for key in 0..count {
            write(servers, &key.to_string(), bytes).await.expect("it is within the quota");
        }
        let delete = Operation::Delete(Delete { keys: Keys::all(), previous: false });
        execute(servers, Command::Do(delete)).await.expect("there is a leader");
        for watch in watches.iter_mut().rev() {
            let events = timeout(Duration::from_secs(2), watch.next_events()).await;
            assert_eq!(events.ok(), Some(count));
        }
    }
}

async fn each_watch_response_is_one_chunk(servers: &Servers) {
    servers.start().await;
    // The responses to two watches are ready at the same time.
    let create = r#"{"create_request":{"key":"AA==","range_end":"AA==","prev_kv":true,"filters":["NOPUT"]}}"#;
    let mut watch = Gateway::connect(servers).await;
    assert!(watch.post("watch", &create.repeat(2)).await);
    assert_eq!([watch.next_events().await, watch.next_events().await], [0, 0]);

    for (count, bytes) in [(1, 1), (8, 20_000), (4, 800_000)] {
        for key in 0..count {
            write(servers, &key.to_string(), bytes).await.expect("there is no quota");
        }
        let delete = Operation::Delete(Delete { keys: Keys::all(), previous: false });
        execute(servers, Command::Do(delete)).await.expect("there is a leader");
        assert_eq!([watch.next_events().await, watch.next_events().await], [count, count]);
    }
}
