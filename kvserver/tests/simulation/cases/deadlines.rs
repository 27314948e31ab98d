//! Each kind of request of the client library, against silent, slow and distant servers.

use super::Servers;
use super::users::add_users;
use futures::future::{join, join_all};
use kv_cluster::auth::Credentials;
use kv_cluster::protocol::Consistency;
use kv_cluster::{Options, StoreClient};
use kv_store::Keys;
use kv_store::auth::Secret;
use kvclient::Patience;
use kvclient::protocol::KvCall;
use labrpc::context;
use labrpc::schema::{Node, Server};
use scenario::Scenario;
use std::error::Error;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(super) const CASES: &[Scenario] = &[
    case!(3, a_deadline_holds_if_all_servers_are_silent),
    case!(3, a_deadline_holds_without_a_quorum),
    case!(3, a_deadline_is_not_spent_on_a_silent_leader),
    case!(3, a_deadline_is_not_spent_on_a_silent_server_while_the_others_restart),
    case!(1, a_deadline_is_not_spent_on_a_dead_connection),
    case!(1, a_deadline_is_not_spent_on_a_lost_handshake),
    case!(3, a_deadline_is_enough_for_a_distant_client_that_logs_in),
    case!(3, a_deadline_is_enough_for_slow_commits),
    case!(1, a_deadline_is_enough_for_a_server_that_stalls),
    case!(3, a_deadline_leaves_the_outcome_of_a_sent_write_unknown),
];

#[derive(Clone, Copy, Debug)]
enum Request {
    Read,
    NewerCall,
    Watch,
    Command,
    SingleWrite,
    TracedWrite,
    Login,
    Discovery,
    Session,
}

use Request::*;

const WRITES: &[Request] = &[Command, SingleWrite, TracedWrite];
const NEED_QUORUM: &[Request] = &[Read, NewerCall, Watch, Command, SingleWrite, TracedWrite];
const ALL: &[Request] =
    &[Read, NewerCall, Watch, Command, SingleWrite, TracedWrite, Login, Discovery, Session];

async fn send(client: &StoreClient, request: Request) -> Result<(), Box<dyn Error>> {
    let cluster = &client.cluster;
    let append = KvCall::Append { key: "a".to_owned(), value: "x".to_owned() };
    let timeouts = Patience { operation: client.timeout, ..Patience::default() };
    match request {
        Read => _ = client.find(&kv_store::Read::of(Keys::all()), Consistency::Strong).await?,
        NewerCall => _ = client.ask_if_supported(async |node| node.leases(context()).await).await?,
        Watch => _ = client.events(&Keys::all(), None, 0).await?,
        Command => _ = client.grant(60).await?,
        SingleWrite => _ = cluster.write_once(&append, timeouts).await??,
        TracedWrite => {
            let folder = tempfile::tempdir()?;
            cluster.operate_traced(append, timeouts, folder.path()).await??;
        }
        Login => client.check_login().await?,
        Discovery => _ = cluster.discover().await?,
        Session => _ = cluster.client(timeouts).await?,
    }
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    Done,
    NotApplied,
    Unknown,
}

/// Sends these requests at once. Each must have the expected outcome within the client's timeout.
async fn check(client: &StoreClient, requests: &[Request], expected: Outcome) {
    let start = Instant::now();
    let problems = join_all(requests.iter().map(async |request| {
        let result = send(client, *request).await;
        let outcome = match &result {
            Ok(()) => Outcome::Done,
            Err(error) if error.to_string().contains("unknown") => Outcome::Unknown,
            Err(_) => Outcome::NotApplied,
        };
        let time = start.elapsed();
        let is_late = time > client.timeout + Duration::from_millis(5);
        (outcome != expected || is_late).then(|| format!("{request:?} after {time:?}: {result:?}"))
    }));
    let problems: Vec<String> = problems.await.into_iter().flatten().collect();
    assert!(problems.is_empty(), "expected {expected:?} in {:?}: {problems:#?}", client.timeout);
}

fn client(servers: &Servers, timeout_ms: u64) -> StoreClient {
    let timeout = Duration::from_millis(timeout_ms);
    StoreClient::new(servers.addresses(), Options { timeout, ..servers.options() })
}

/// Starts the servers with s1, which clients try first, as their leader.
async fn start(servers: &Servers, election_timeout_ms: u64) {
    // The clients of single writes are not in the simulation's trace.
    servers.disable_judge();
    let election_timeout = Duration::from_millis(election_timeout_ms);
    servers.start_all(|settings| settings.election_timeout = election_timeout).await;
    let client = client(servers, 60_000);
    let transfer = client.ask(async |node| node.transfer(context(), Some(Server(1))).await);
    transfer.await.expect("s1 becomes the leader");
    sleep(Duration::from_secs(2)).await;
}

/// Pauses these servers for a while.
async fn stall(servers: &Servers, stalled: &[u8], milliseconds: u64) {
    for server in stalled {
        servers.world.sim.pause(Server(*server));
    }
    sleep(Duration::from_millis(milliseconds)).await;
    for server in stalled {
        servers.world.sim.resume(Server(*server));
    }
}

async fn a_deadline_holds_if_all_servers_are_silent(servers: &Servers) {
    start(servers, 300).await;
    let requests = async {
        for timeout_ms in [100, 1_000, 7_000] {
            let client = client(servers, timeout_ms);
            check(&client, NEED_QUORUM, Outcome::NotApplied).await;
            check(&client, &[Discovery, Session], Outcome::NotApplied).await;
            // This reports only refusals.
            check(&client, &[Login], Outcome::Done).await;
        }
    };
    join(stall(servers, &[1, 2, 3], 30_000), requests).await;
}

async fn a_deadline_holds_without_a_quorum(servers: &Servers) {
    start(servers, 300).await;
    let requests = async {
        sleep(Duration::from_secs(5)).await;
        let client = client(servers, 2_000);
        check(&client, &[Read, Watch, SingleWrite, TracedWrite], Outcome::NotApplied).await;
        check(&client, &[Login, Discovery, Session], Outcome::Done).await;
    };
    join(stall(servers, &[1, 2], 30_000), requests).await;
}

async fn a_deadline_is_not_spent_on_a_silent_leader(servers: &Servers) {
    start(servers, 300).await;
    let requests = async {
        sleep(Duration::from_secs(2)).await;
        for timeout_ms in [300, 3_000] {
            check(&client(servers, timeout_ms), ALL, Outcome::Done).await;
        }
    };
    join(stall(servers, &[1], 20_000), requests).await;
}

async fn a_deadline_is_not_spent_on_a_silent_server_while_the_others_restart(servers: &Servers) {
    start(servers, 300).await;
    servers.stop(2).await;
    servers.stop(3).await;
    let restart = async {
        sleep(Duration::from_millis(600)).await;
        servers.restart(2, |_| {}).await;
        servers.restart(3, |_| {}).await;
    };
    let client = client(servers, 5_000);
    tokio::join!(stall(servers, &[1], 20_000), restart, check(&client, ALL, Outcome::Done));
}

async fn a_deadline_is_not_spent_on_a_dead_connection(servers: &Servers) {
    start(servers, 300).await;
    let client = client(servers, 20_000);
    check(&client, &[Read], Outcome::Done).await;

    // After this outage, TCP would not retransmit on the old connection before the deadline.
    let set_cut = |cut| servers.world.sim.link(Node::Run, Server(1).into(), |link| link.cut = cut);
    set_cut(true);
    let heal = async {
        sleep(Duration::from_secs(14)).await;
        set_cut(false);
    };
    join(heal, check(&client, &[Read, Watch], Outcome::Done)).await;
}

async fn a_deadline_is_not_spent_on_a_lost_handshake(servers: &Servers) {
    start(servers, 300).await;
    let set_cut = |cut| servers.world.sim.link(Node::Run, Server(1).into(), |link| link.cut = cut);
    for request in [Read, SingleWrite] {
        set_cut(true);
        let heal = async {
            sleep(Duration::from_secs(16)).await;
            set_cut(false);
        };
        join(heal, check(&client(servers, 22_000), &[request], Outcome::Done)).await;
    }
}

async fn a_deadline_is_enough_for_a_distant_client_that_logs_in(servers: &Servers) {
    start(servers, 300).await;
    add_users(servers).await;
    servers.stop_all().await;
    let tls = Some(servers.use_tls().client(None));
    start(servers, 300).await;

    for round_trip_ms in [300, 900] {
        let delay_ns = round_trip_ms * 1_000_000 / 2;
        for server in (1..=3).map(|server| Node::from(Server(server))) {
            for (from, to) in [(Node::Run, server), (server, Node::Run)] {
                servers.world.sim.link(from, to, |link| link.delay_ns = delay_ns..=delay_ns);
            }
        }
        let options = Options {
            tls: tls.clone(),
            credentials: Some(Credentials::Password("root".into(), Secret("secret".into()))),
            timeout: Duration::from_millis(10 * round_trip_ms),
            cluster: None,
        };
        check(&StoreClient::new(servers.addresses(), options), ALL, Outcome::Done).await;
    }
    assert_eq!(servers.read(1, "a", Consistency::Strong).await.as_deref(), Ok("xxxx"));
}

async fn a_deadline_is_enough_for_slow_commits(servers: &Servers) {
    start(servers, 5_000).await;
    join(stall(servers, &[2, 3], 2_500), check(&client(servers, 3_000), ALL, Outcome::Done)).await;
    assert_eq!(servers.read(1, "a", Consistency::Strong).await.as_deref(), Ok("xx"));
}

async fn a_deadline_is_enough_for_a_server_that_stalls(servers: &Servers) {
    start(servers, 300).await;
    let client = client(servers, 10_000);
    check(&client, &[Read], Outcome::Done).await;
    join(stall(servers, &[1], 8_000), check(&client, ALL, Outcome::Done)).await;
    assert_eq!(servers.read(1, "a", Consistency::Strong).await.as_deref(), Ok("xx"));
}

async fn a_deadline_leaves_the_outcome_of_a_sent_write_unknown(servers: &Servers) {
    start(servers, 5_000).await;
    let client = client(servers, 1_000);
    join(stall(servers, &[2, 3], 2_500), check(&client, WRITES, Outcome::Unknown)).await;
}
