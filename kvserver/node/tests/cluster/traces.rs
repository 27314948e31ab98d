//! The traces of real servers satisfy the judge, however a request was served.

use futures::future::{join, join_all};
use kv_cluster::auth::{AuthRequest, AuthResponse, Credentials};
use kv_cluster::protocol::ClientIdLease;
use kv_cluster::{Cluster, Options};
use kv_fixture::block_on;
use kv_store::auth::{AuthChange, ROOT, Secret};
use kvclient::Patience;
use kvclient::protocol::{KvCall, Server};
use labrpc::real::RealHost;
use labrpc::schema::{Event, Node, Record, Stamp};
use labrpc::{Sink, context};
use std::cell::{Cell, RefCell};
use std::fs;
use std::rc::Rc;
use std::time::{Duration, UNIX_EPOCH};
use tracecheck::read::Reader;
use tracecheck::{Offline, Verdict, Verdicts};

/// The clients' records.
#[derive(Default)]
struct Records(RefCell<Vec<Record>>);

impl Sink for Records {
    fn now_ns(&self) -> u64 {
        UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as u64
    }

    fn take(&self, record: Record) {
        self.0.borrow_mut().push(record);
    }

    fn keeps(&self) -> bool {
        true
    }
}

/// Sends gets to every server from nine clients, beginning with `first_id`, while `action` runs.
fn send_gets(
    servers: &kv_fixture::Cluster,
    records: &Rc<Records>,
    first_id: u32,
    credentials: Option<Credentials>,
    action: impl AsyncFnOnce(&Cluster),
) {
    let is_done = Cell::new(false);
    block_on(async {
        let options = Options { credentials, ..Options::default() };
        let cluster = Cluster::new(servers.members.values().cloned().collect(), options);
        let clients = (first_id..first_id + 9).map(async |client_id| {
            let host = RealHost::recording_to(records.clone(), Node::Client(client_id), 1)
                .expect("a host");
            let server = servers.members.iter().nth(client_id as usize % 3);
            let lease = ClientIdLease { client_id, last_op: 0 };
            let mut client = cluster.client_on(host, lease, server, Patience::default());
            while !is_done.get() {
                let _ = client.get("key").await;
            }
            for _ in 0..30 {
                while client.get("key").await.is_err() {}
            }
        });
        let action = async {
            action(&cluster).await;
            is_done.set(true);
        };
        join(join_all(clients), action).await;
    });
}

#[test]
fn traces_verify_every_get() {
    let mut servers = kv_fixture::Cluster::start_with(3, |settings| {
        settings.trace = Some(settings.data.with_extension("trace"));
    });
    let records = Rc::new(Records::default());
    send_gets(&servers, &records, 1, None, replace_leaders);
    send_gets(&servers, &records, 11, Some(Credentials::Password(root(), password())), enable_auth);
    let verdicts = assert_no_rule_fails(&mut servers, records.0.take());
    assert!(matches!(verdicts.get("K4"), Some(Verdict::Pass(_))), "{:?}", verdicts.get("K4"));
}

/// `kv put` and `kv delete` send their request with the handshake, and write no trace.
#[test]
fn traces_show_the_arrival_of_single_writes() {
    let mut servers = kv_fixture::Cluster::start_with(3, |settings| {
        settings.service = Some(kv_node::Service::Lab);
        settings.trace = Some(settings.data.with_extension("trace"));
    });
    block_on(async {
        let cluster = Cluster::new(servers.members.values().cloned().collect(), Options::default());
        let key = || "key".to_owned();
        for call in
            [KvCall::Put { key: key(), value: "1".to_owned() }, KvCall::Delete { key: key() }]
        {
            while !matches!(cluster.write_once(&call, Patience::default()).await, Ok(Ok(_))) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    });
    let verdicts = assert_no_rule_fails(&mut servers, Vec::new());
    assert!(matches!(verdicts.get("K3"), Some(Verdict::Pass(_))), "{:?}", verdicts.get("K3"));
}

/// Stops the servers, and judges their traces together with the clients' records.
fn assert_no_rule_fails(servers: &mut kv_fixture::Cluster, mut records: Vec<Record>) -> Verdicts {
    let mut header = None;
    for server in 1..=3 {
        servers.stop(server);
        let trace =
            fs::read(servers.data(server).with_extension("trace-1.jsonl")).expect("a trace");
        let (server_header, mut reader) = Reader::open(&trace[..]).expect("a header");
        header = Some(server_header);
        records.extend(
            std::iter::from_fn(|| reader.next_record()).map(|next| next.expect("a record").1),
        );
    }
    records.retain(|record| !matches!(record.event, Event::RunEnd { .. }));
    records.sort_by_key(|record| (record.t_ns, record.at));
    let at = Stamp { node: Node::Run, inc: 1, seq: 1 };
    let t_ns = records[records.len() - 1].t_ns;
    let event = Event::RunEnd { records: records.len() as u64, completed: true };
    records.push(Record { at, t_ns, event, state: None, cause: None, clock: None });
    let mut judge = Offline::merging(&header.expect("three traces"));
    for (line, record) in (1..).zip(records) {
        judge.push(line, record);
    }
    let (verdicts, _) = judge.finish(false);
    assert_eq!(verdicts.failed().map(ToString::to_string).collect::<Vec<_>>(), [""; 0]);
    verdicts
}

/// Makes gets wait on a leader while it is replaced.
async fn replace_leaders(cluster: &Cluster) {
    let mut transfers = 0;
    while transfers < 20 {
        let to = Some(Server(transfers % 3 + 1));
        let result = cluster.request(async |node| node.transfer(context(), to).await).await;
        transfers += u8::from(matches!(result, Ok(Ok(_))));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn root() -> String {
    ROOT.to_owned()
}

fn password() -> Secret<String> {
    Secret("secret".to_owned())
}

async fn enable_auth(cluster: &Cluster) {
    let grant = AuthRequest::Change(AuthChange::GrantRole { user: root(), role: root() });
    for request in [AuthRequest::AddUser(root(), Some(password())), grant, AuthRequest::Enable] {
        // On a busy machine, a retry may find that the first attempt has succeeded. The login
        // checks the result.
        while cluster
            .request(async |node| node.auth(context(), request.clone()).await)
            .await
            .is_err()
        {}
    }
    // The clients are logging in, too, and the servers limit the number of attempts.
    let log_in =
        async || cluster.request(async |node| node.auth(context(), AuthRequest::Login).await).await;
    while !matches!(log_in().await, Ok(Ok(AuthResponse::Token(_)))) {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
