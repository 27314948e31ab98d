//! Benchmarks simulated calls against a baseline that does only the work any simulation must do.
//!
//! Three kinds of call over 1–5 ms links are interleaved within one run, so that a busy machine
//! slows all of them equally. The best round of each kind is reported:
//! - *bare* (the baseline): a message passes through the delay heap into a `tokio` mpsc channel,
//!   and the answer comes back through a oneshot channel and the heap; nothing is serialized or
//!   counted, and no faults are possible.
//! - *rpc*: a call through a tarpc client, [`labrpc::End`], the simulated network and the tarpc
//!   service.
//! - *judged*: the same, with every send and receive recorded and all rules of `tracecheck`
//!   enabled.
//!
//! The last two also run on a *protected* thread (`labrpc-interpose`), as all lab runs do. The
//! benchmark measures the thread's CPU time where the system provides it.
//!
//! Run it with `cargo bench -p labrpc-sim`. Goals: rpc reaches at least 30% of the throughput of
//! bare, and judged at least 50% of rpc.

use labrpc::schema::{Durability, Event, Header, Kind, Role, RunId, SCHEMA, Server, State};
use labrpc::{End, Host, Recorder, ServiceHandler, context, incoming};
use labrpc_interpose::{Limits, ThreadMonitor};
use labrpc_sim::{Link, Options, Sim};
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};
use tracecheck::Judge;

const CLIENTS: u8 = 8;
/// Calls per round. A round is as long as a long lab test: 32,000 records.
const CALLS: u64 = 1_000;
const ROUNDS: usize = 50;
const DELAY_NS: (u64, u64) = (1_000_000, 5_000_000);

/// The same size as an AppendEntries message with one small entry.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Message {
    term: u64,
    leader: u64,
    prev: (u64, u64),
    entry: Vec<u8>,
    commit: u64,
}

impl Message {
    fn new(n: u64) -> Self {
        Message { term: 3, leader: 1, prev: (n, 3), entry: vec![7; 32], commit: n }
    }
}

/// Replies to each message with its commit index.
#[tarpc::service]
pub trait Service {
    /// Sends one message.
    async fn append(message: Message) -> u64;
}

#[derive(Clone)]
struct BenchServer(Option<Recorder>);

impl Service for BenchServer {
    async fn append(self, _: tarpc::context::Context, message: Message) -> u64 {
        if let (Some(recorder), Some(incoming)) = (&self.0, incoming()) {
            let from = incoming.from.server().unwrap_or(Server(1));
            let received =
                Event::Recv { kind: Kind::AppendRequest, from, term: 3, armed: vec![], says: None };
            recorder.record(received, Some(STATE), incoming.stamp);
            recorder.record(send_event(Kind::AppendReply, from), None, None);
        }
        message.commit
    }
}

const STATE: State = State {
    term: 3,
    role: Role::Follower,
    voted_for: None,
    leader_id: Some(Server(1)),
    commit_index: 0,
    last_index: 0,
    last_term: 0,
};

fn send_event(kind: Kind, to: Server) -> Event {
    Event::Send { kind, to, term: 3, votes_for: None, match_index: None, says: None }
}

type Benchmark = (fn(u64) -> Duration, bool);

fn main() {
    let benchmarks: [Benchmark; 5] = [
        (bench_channels, false),
        (bench_rpc, false),
        (bench_judged_rpc, false),
        (bench_rpc, true),
        (bench_judged_rpc, true),
    ];
    let mut best = [Duration::MAX; 5];
    for round in 0..ROUNDS {
        eprint!("\rround {} of {ROUNDS}", round + 1);
        for (best, kind) in best.iter_mut().zip(benchmarks) {
            *best = (*best).min(run_on_new_thread(kind, round as u64));
        }
    }
    eprintln!("\r                 ");
    let rate_of = |kind: usize| (u64::from(CLIENTS) * CALLS) as f64 / best[kind].as_secs_f64();
    let ratio = |kind: usize, other: usize| rate_of(kind) / rate_of(other);
    println!(
        "{} calls by {CLIENTS} clients over 1-5 ms links, best of {ROUNDS} rounds",
        u64::from(CLIENTS) * CALLS
    );
    println!(
        "  bare               {:>9.0} calls/s  (mpsc and oneshot channels with the same heap)",
        rate_of(0)
    );
    println!(
        "  rpc                {:>9.0} calls/s  {:.2} of bare   (goal 0.30)",
        rate_of(1),
        ratio(1, 0)
    );
    let note = "4 records per call, all rules";
    println!(
        "  judged             {:>9.0} calls/s  {:.2} of rpc    (goal 0.50; {note})",
        rate_of(2),
        ratio(2, 1)
    );
    println!("  rpc, protected     {:>9.0} calls/s  {:.2} of rpc", rate_of(3), ratio(3, 1));
    println!("  judged, protected  {:>9.0} calls/s  {:.2} of judged", rate_of(4), ratio(4, 2));
}

/// Runs on a fresh thread, protected or not.
fn run_on_new_thread((run, protected): Benchmark, seed: u64) -> Duration {
    let thread = std::thread::spawn(move || {
        let limits = Limits { memory: 1 << 30, lock_wait: Duration::from_secs(1) };
        let _protected = protected.then(|| labrpc_interpose::protect(seed, limits, |_, _| ()));
        run(seed)
    });
    thread.join().expect("the benchmark thread should not panic")
}

fn time_run(sim: &Sim, main: impl Future<Output = ()> + 'static) -> Duration {
    let monitor = ThreadMonitor::for_current_thread();
    let start = Instant::now();
    let cpu_time = || monitor.as_ref().and_then(ThreadMonitor::cpu_time);
    let before = cpu_time();
    let (outcome, _) = sim.run(main);
    assert_eq!(outcome, labrpc_sim::Outcome::Completed);
    match (before, cpu_time()) {
        (Some(before), Some(after)) => after - before,
        _ => start.elapsed(),
    }
}

/// Runs the same number of calls for each client, with all clients running concurrently.
async fn run_clients<F, T>(hosts: Vec<Rc<dyn Host>>, run_client: F)
where
    F: Fn(Rc<dyn Host>) -> T,
    T: Future<Output = ()> + 'static,
{
    let (done, mut all_done) = mpsc::unbounded_channel();
    let count = hosts.len();
    for host in hosts {
        let client = run_client(host.clone());
        let done = done.clone();
        host.spawn(Box::pin(async move {
            client.await;
            done.send(()).expect("the test is waiting");
        }));
    }
    for _ in 0..count {
        all_done.recv().await;
    }
}

fn bench_channels(seed: u64) -> Duration {
    let sim = Sim::new(seed, Options { record: false, ..Options::default() });
    let world = sim.clone();
    time_run(&sim, async move {
        let server = world.start(Server(100).into());
        let (to_server, mut requests) =
            mpsc::unbounded_channel::<(Message, oneshot::Sender<u64>)>();
        server.spawn(Box::pin(async move {
            while let Some((message, reply)) = requests.recv().await {
                // Ignore the error if the caller is gone.
                let _ = reply.send(message.commit);
            }
        }));
        let hosts = (1..=CLIENTS).map(|n| world.start(Server(n).into())).collect();
        run_clients(hosts, move |host| {
            let to_server = to_server.clone();
            async move {
                let draw_deadline =
                    || host.now() + Duration::from_nanos(host.draw(DELAY_NS.0..=DELAY_NS.1));
                for n in 0..CALLS {
                    let (reply, reply_receiver) = oneshot::channel();
                    host.sleep_until(draw_deadline()).await;
                    to_server.send((Message::new(n), reply)).expect("the server is waiting");
                    assert_eq!(reply_receiver.await, Ok(n));
                    host.sleep_until(draw_deadline()).await;
                }
            }
        })
        .await;
    })
}

fn bench_rpc(seed: u64) -> Duration {
    time_calls(seed, false)
}

fn bench_judged_rpc(seed: u64) -> Duration {
    time_calls(seed, true)
}

fn time_calls(seed: u64, is_judged: bool) -> Duration {
    let sim = Sim::new(seed, Options { record: is_judged, ..Options::default() });
    if is_judged {
        let servers: Vec<Server> = (1..=CLIENTS).chain([100]).map(Server).collect();
        let mut judge = Judge::new(&Header {
            schema: SCHEMA,
            run: RunId { name: "bench".to_owned(), seed },
            kit: String::new(),
            servers: servers.clone(),
            voters: servers,
            scripted: vec![],
            durability: Durability::Assumed,
        });
        sim.watch(move |record| judge.observe(record).is_some());
    }
    let world = sim.clone();
    time_run(&sim, async move {
        world.links(&Link { delay_ns: DELAY_NS.0..=DELAY_NS.1, ..Link::reliable() });
        let start = |server: Server| {
            let host = world.start(server.into());
            host.recorder().record(Event::ServerStart { server_id: server }, Some(STATE), None);
            host
        };
        let server = Server(100);
        let recorder = start(server).recorder().clone();
        let last_stamp = {
            let recorder = recorder.clone();
            Rc::new(move || recorder.last())
        };
        let handler = ServiceHandler::new(
            server.into(),
            last_stamp,
            BenchServer(is_judged.then_some(recorder)).serve(),
        );
        world.serve(server.into(), "bench", Rc::new(handler));
        let hosts = (1..=CLIENTS).map(|n| start(Server(n))).collect();
        run_clients(hosts, move |host| {
            let recorder = host.recorder().clone();
            let last_stamp = {
                let recorder = recorder.clone();
                Rc::new(move || recorder.last())
            };
            let wire = world.wire(recorder.node(), server.into(), "bench", |_, _| None);
            let end: End<ServiceRequest, ServiceResponse> =
                End::over_wire(recorder.node(), last_stamp, wire);
            async move {
                if is_judged {
                    for n in 0..CALLS {
                        let stamp =
                            recorder.record(send_event(Kind::AppendRequest, server), None, None);
                        let request = ServiceRequest::Append { message: Message::new(n) };
                        let reply = end.call_stamped(Some(stamp), request).await;
                        let (cause, ServiceResponse::Append(reply)) =
                            reply.expect("no message is lost");
                        assert_eq!(reply, n);
                        let received = Event::Recv {
                            kind: Kind::AppendReply,
                            from: server,
                            term: 3,
                            armed: vec![],
                            says: None,
                        };
                        recorder.record(received, Some(STATE), cause);
                    }
                } else {
                    let client = ServiceClient::from(end);
                    for n in 0..CALLS {
                        assert_eq!(
                            client
                                .append(context(), Message::new(n))
                                .await
                                .expect("no message is lost"),
                            n
                        );
                    }
                }
            }
        })
        .await;
    })
}
