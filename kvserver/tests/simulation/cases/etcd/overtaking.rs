//! Watches that the server's own compaction must not overtake, and one that it must.

use super::watches::{create, next, put};
use crate::cases::Servers;
use futures::future::{join, join_all};
use kv_fixture::etcd::{Client, Stream};
use kv_node::Settings;
use kv_node::etcd::messages::{WatchCreateRequest, WatchResponse};
use kv_store::{Keys, Revision};
use labrpc::context;
use scenario::Scenario;
use std::cell::Cell;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const CASES: &[Scenario] = &[
    case!(1, a_quiet_watch_is_told_its_progress_before_each_kind_of_compaction),
    case!(1, a_quiet_native_watch_is_told_its_progress_too),
    case!(1, a_watch_that_is_not_read_is_cancelled_and_delays_no_write),
];

const NO_PUT: i32 = 0;

async fn start(servers: &Servers, change: impl Fn(&mut Settings)) -> Client {
    servers.start_all(change).await;
    // Let the leader change the size of the history.
    sleep(Duration::from_secs(2)).await;
    servers.etcd(1).await
}

async fn watch(client: &Client, request: WatchCreateRequest) -> Stream {
    let mut stream = client.open("etcdserverpb.Watch/Watch").await;
    create(&mut stream, request);
    assert!(next(&mut stream).await.created);
    stream
}

fn key(key: &'static str) -> WatchCreateRequest {
    WatchCreateRequest { key: key.into(), ..Default::default() }
}

/// Whether a watch could resume after this revision.
async fn can_resume(servers: &Servers, revision: Revision) -> bool {
    let events = servers.node(1).events(context(), Keys::all(), Some(revision + 1), 0).await;
    events.expect("the server is running").expect("it has a store").is_ok()
}

async fn a_quiet_watch_is_told_its_progress_before_each_kind_of_compaction(servers: &Servers) {
    let limits: [fn(&mut Settings); 3] = [
        |settings| settings.max_history_bytes = 64 << 10,
        |settings| settings.max_history_revisions = Some(40),
        |settings| settings.max_history_age = Some(Duration::from_secs(8)),
    ];
    // The second watch is woken by every write, but its filter drops them all.
    let requests = [key("quiet"), WatchCreateRequest { filters: vec![NO_PUT], ..key("loud") }];
    for limit in limits {
        let client = start(servers, limit).await;
        let first = put(&client, "loud", Vec::new()).await;
        let told = [Cell::new(first), Cell::new(first)];
        let read = async |(request, told): (&WatchCreateRequest, &Cell<Revision>)| {
            let request = WatchCreateRequest { progress_notify: true, ..request.clone() };
            let mut stream = watch(&client, request).await;
            loop {
                told.set(next(&mut stream).await.header.expect("the field is set").revision);
            }
        };
        let write = async {
            for _ in 0..100 {
                sleep(Duration::from_millis(150)).await;
                let told_before = told.each_ref().map(Cell::get);
                put(&client, "loud", vec![0; 2_000]).await;
                for revision in told_before {
                    assert!(can_resume(servers, revision).await, "overtaken at {revision}");
                }
            }
        };
        tokio::select! {
            _ = join_all(requests.iter().zip(&told).map(read)) => unreachable!("they never end"),
            () = write => {}
        }
        assert!(!can_resume(servers, first).await, "nothing was compacted");
        servers.stop(1).await;
    }
}

async fn a_quiet_native_watch_is_told_its_progress_too(servers: &Servers) {
    let client = start(servers, |settings| settings.max_history_bytes = 64 << 10).await;
    let node = servers.node(1);
    let poll = async {
        let events = node.events(context(), Keys::One("quiet".into()), Some(1), 5_000).await;
        let next = events.expect("it runs").expect("it has a store").expect("it is valid").next;
        assert!((2..20).contains(&next), "the watch was told of revision {next}");
    };
    let write = async {
        for _ in 0..40 {
            sleep(Duration::from_millis(50)).await;
            put(&client, "loud", vec![0; 2_000]).await;
        }
    };
    join(poll, write).await;
}

async fn a_watch_that_is_not_read_is_cancelled_and_delays_no_write(servers: &Servers) {
    let writer = start(servers, |settings| settings.max_history_bytes = 1 << 20).await;
    let mut stream = watch(&servers.etcd(1).await, key("large")).await;
    for _ in 0..80 {
        let write = put(&writer, "large", vec![0; 100_000]);
        tokio::time::timeout(Duration::from_millis(200), write).await.expect("it does not wait");
    }
    loop {
        let WatchResponse { canceled, compact_revision, .. } = next(&mut stream).await;
        if canceled {
            return assert!(compact_revision > 0);
        }
    }
}
