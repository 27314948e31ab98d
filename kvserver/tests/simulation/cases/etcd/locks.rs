//! The queues of locks and elections.

use crate::cases::Servers;
use kv_fixture::etcd::{Client, Stream};
use kv_node::etcd::messages::*;
use labrpc::Sink;
use labrpc::schema::{Event, Record};
use scenario::Scenario;
use serde_json::json;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(super) const CASES: &[Scenario] = &[
    case!(1, a_handover_wakes_only_the_next_waiter),
    case!(1, a_cancelled_json_call_leaves_the_queue),
    case!(1, an_observer_sees_every_proclamation),
    case!(1, a_leader_that_proclaims_without_its_lease_still_expires),
    case!(1, an_abandoned_retry_leaves_the_queue_unless_it_holds_the_lock),
];

const METHODS: [&str; 2] = ["v3lockpb.Lock/Lock", "v3electionpb.Election/Campaign"];
/// Enough for the server to finish whatever it can.
const PAUSE: Duration = Duration::from_millis(200);

/// Joins the queue that is named after the method. Both methods accept this message.
async fn join(client: &Client, method: &'static str, lease: i64) -> Stream {
    let mut call = client.open(method).await;
    call.send_message(&LockRequest { name: method.into(), lease });
    sleep(PAUSE).await;
    call
}

async fn queued_leases(client: &Client, method: &str) -> Vec<i64> {
    let key = format!("{method}/").into();
    let range = RangeRequest { key, range_end: format!("{method}0").into(), ..Default::default() };
    let response = client.call::<RangeResponse>("etcdserverpb.KV/Range", &range).await;
    response.expect("there is a leader").kvs.iter().map(|pair| pair.lease).collect()
}

/// Counts the reads in a trace. A waiter that wakes up reads the queue.
struct ReadCounter(Rc<Cell<usize>>);

impl Sink for ReadCounter {
    fn keeps(&self) -> bool {
        true
    }

    fn now_ns(&self) -> u64 {
        0
    }

    fn take(&self, record: Record) {
        if let Event::GetRecvd { .. } = record.event {
            self.0.set(self.0.get() + 1);
        }
    }
}

async fn a_handover_wakes_only_the_next_waiter(servers: &Servers) {
    let read_count = Rc::new(Cell::new(0));
    servers.disable_judge();
    servers.machine(1).sink.replace(Rc::new(ReadCounter(read_count.clone())));
    servers.start_all(|settings| settings.trace = Some("traces".into())).await;
    let client = servers.etcd(1).await;
    for lease in 1..=9 {
        super::grant_lease(&client, lease).await;
    }

    for method in METHODS {
        let mut calls = Vec::new();
        for lease in 1..=9 {
            calls.push(join(&client, method, lease).await);
        }
        read_count.set(0);
        let unlock = UnlockRequest { key: format!("{method}/1").into() };
        client.call::<UnlockResponse>("v3lockpb.Lock/Unlock", &unlock).await.expect("it is held");
        calls[1].next::<LockResponse>().await.expect("the second waiter is next");
        sleep(PAUSE).await;
        assert_eq!(read_count.get(), 1, "{method}");

        // A change at the end of the queue wakes no observer.
        let mut observer = client.open("v3electionpb.Election/Observe").await;
        observer.send_message(&LeaderRequest { name: method.into() });
        observer.next::<LeaderResponse>().await.expect("there is a holder");
        read_count.set(0);
        calls.pop().expect("there are waiters").cancel();
        sleep(PAUSE).await;
        assert_eq!(read_count.get(), 0, "{method}");
    }
}

async fn a_cancelled_json_call_leaves_the_queue(servers: &Servers) {
    servers.start().await;
    let client = servers.etcd(1).await;
    for lease in [1, 2] {
        super::grant_lease(&client, lease).await;
    }
    for (method, path) in METHODS.into_iter().zip(["/v3/lock/lock", "/v3/election/campaign"]) {
        let _holder = join(&client, method, 1).await;
        let request = json!(LockRequest { name: method.into(), lease: 2 }).to_string();
        timeout(PAUSE, client.http(path, &[], &request)).await.expect_err("the call waits");
        sleep(PAUSE).await;
        assert_eq!(queued_leases(&client, method).await, [1], "{method}");
    }
}

async fn elect(client: &Client) -> LeaderKey {
    super::grant_lease(client, 1).await;
    let response = join(client, METHODS[1], 1).await.next::<CampaignResponse>().await;
    response.expect("there is no rival").and_then(|it| it.leader).expect("the field is set")
}

async fn proclaim(client: &Client, leader: LeaderKey) {
    let request = ProclaimRequest { leader: Some(leader), value: "v".into() };
    let response = client.call::<ProclaimResponse>("v3electionpb.Election/Proclaim", &request);
    response.await.expect("it leads");
}

async fn an_observer_sees_every_proclamation(servers: &Servers) {
    servers.start().await;
    let client = servers.etcd(1).await;
    let mut observer = client.open("v3electionpb.Election/Observe").await;
    observer.send_message(&LeaderRequest { name: METHODS[1].into() });
    let leader = elect(&client).await;
    futures::future::join_all((0..20).map(|_| proclaim(&client, leader.clone()))).await;
    for version in 1..=21 {
        let response = observer.next::<LeaderResponse>().await.expect("the stream continues");
        assert_eq!(response.and_then(|it| it.kv).map(|pair| pair.version), Some(version));
    }
}

async fn a_leader_that_proclaims_without_its_lease_still_expires(servers: &Servers) {
    servers.start().await;
    let client = servers.etcd(1).await;
    proclaim(&client, LeaderKey { lease: 0, ..elect(&client).await }).await;
    sleep(Duration::from_secs(70)).await;
    assert!(queued_leases(&client, METHODS[1]).await.is_empty());
}

async fn an_abandoned_retry_leaves_the_queue_unless_it_holds_the_lock(servers: &Servers) {
    servers.start().await;
    for lease in [1, 2] {
        super::grant_lease(&servers.etcd(1).await, lease).await;
    }
    for method in METHODS {
        let client = servers.etcd(1).await;
        let _calls = [join(&client, method, 1).await, join(&client, method, 2).await];
        servers.machine(1).kill();
        servers.start().await;

        let client = servers.etcd(1).await;
        assert_eq!(queued_leases(&client, method).await, [1, 2]);
        for lease in [1, 2] {
            join(&client, method, lease).await.cancel();
        }
        sleep(PAUSE).await;
        assert_eq!(queued_leases(&client, method).await, [1], "{method}");
    }
}
