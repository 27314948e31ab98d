//! Tiny protocols whose runs the book draws as figures. Those of the labs would give their solutions
//! away. `cargo kit runs` records them.

use protocol::{Model, Node, Outcome, Rule, Server, context, linearizable};
use protocol_sim::{Cluster, Handling, Test};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::Duration;
use tarpc::context::Context;
use tokio::time::sleep;
use tracing::info;

const S1: Server = Server(1);
const S2: Server = Server(2);
const S3: Server = Server(3);

async fn wait_ms(ms: u64) {
    sleep(Duration::from_millis(ms)).await;
}

#[tarpc::service]
trait Toy {
    /// Adds 1 to the server's number.
    async fn add();
    async fn hello();
    /// Sets the number if there is a value, and returns it.
    async fn set(value: Option<u64>) -> u64;
    async fn run(task: u32);
    /// Returns a token, however recently the last one was granted.
    async fn lock() -> u64;
    /// Returns whether no higher token has been seen.
    async fn write(token: u64) -> bool;
}

#[derive(Clone, Default)]
struct Number(Rc<Cell<u64>>);

impl Toy for Number {
    async fn add(self, _: Context) {
        self.0.set(self.0.get() + 1);
        info!("total is {}", self.0.get());
    }

    async fn hello(self, _: Context) {}

    async fn set(self, _: Context, value: Option<u64>) -> u64 {
        self.0.set(value.unwrap_or(self.0.get()));
        self.0.get()
    }

    async fn run(self, _: Context, task: u32) {
        info!("begins task {task}");
        wait_ms(1_000).await;
        info!("publishes the output of task {task}");
    }

    async fn lock(self, _: Context) -> u64 {
        if self.0.get() > 0 {
            info!("lease {} has expired", self.0.get());
        }
        self.0.set(self.0.get() + 1);
        self.0.get()
    }

    async fn write(self, _: Context, token: u64) -> bool {
        self.0.set(self.0.get().max(token));
        let is_accepted = token == self.0.get();
        if !is_accepted {
            info!("rejects it: it has seen token {}", self.0.get());
        }
        is_accepted
    }
}

fn connect(node: &Node, server: Server) -> ToyClient<protocol::Stub<ToyRequest, ToyResponse>> {
    ToyClient::from(node.connect(server))
}

fn serve(node: Node) {
    node.serve(Number::default().serve());
}

/// The first request is lost, and then the first reply.
async fn lost_messages(cluster: Cluster) {
    let mut count = 0;
    cluster.sim.intercept(move |_| {
        count += 1;
        [1, 3].contains(&count).then_some(Handling::Lose)
    });
    cluster.client(async |node| while connect(&node, S1).add(context()).await.is_err() {});
    wait_ms(1_000).await;
}

fn start_chain(node: Node) {
    serve(node.clone());
    tokio::spawn(async move {
        match node.id().server() {
            Some(S1) => {
                wait_ms(10).await;
                info!("event A");
                let _ = connect(&node, S2).hello(context()).await;
            }
            Some(S2) => {
                wait_ms(30).await;
                info!("event C");
            }
            _ => {
                wait_ms(20).await;
                info!("event B");
            }
        }
    });
}

/// s1 gives a task to s2, and to s3 when s2 does not answer.
fn start_coordinator(node: Node) {
    serve(node.clone());
    if node.id() == S1.into() {
        tokio::spawn(async move {
            if connect(&node, S2).run(context(), 7).await.is_err() {
                let _ = connect(&node, S3).run(context(), 7).await;
            }
        });
    }
}

/// s1 is the lock server, s4 the storage, and s3 asks for the lock when s2's lease is over.
fn start_workers(node: Node) {
    let delay_ms = match node.id().server() {
        Some(S2) => 0,
        Some(S3) => 4_000,
        _ => return serve(node),
    };
    tokio::spawn(async move {
        wait_ms(delay_ms).await;
        let token = connect(&node, S1).lock(context()).await.expect("no message is lost");
        wait_ms(1_000).await;
        let _ = connect(&node, Server(4)).write(context(), token).await;
    });
}

async fn pause_s2(cluster: Cluster) {
    wait_ms(500).await;
    cluster.sim.pause(S2);
    wait_ms(7_000).await;
    cluster.sim.resume(S2);
}

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Register(u64);

#[derive(Debug, Serialize, Deserialize)]
enum Call {
    Write(u64),
    Read,
}

impl Model for Register {
    type Call = Call;
    type Output = u64;

    fn apply(&mut self, call: &Call) -> u64 {
        if let Call::Write(value) = call {
            self.0 = *value;
        }
        self.0
    }
}

/// c1 writes to s1, from which c2 reads. c3 reads from s2, which has not received the write.
async fn lagging_copy(cluster: Cluster) {
    for (delay_ms, server, value) in [(0, S1, Some(1)), (1, S1, None), (20, S2, None)] {
        cluster.client(async move |node| {
            wait_ms(delay_ms).await;
            let client = connect(&node, server);
            let swap = async {
                client.set(context(), value).await.map_or(Outcome::Unknown, Outcome::Done)
            };
            node.record::<Register>(value.map_or(Call::Read, Call::Write), swap).await;
        });
    }
}

#[tarpc::service]
trait Account {
    async fn add(id: u64);
}

/// Stores its total, but not the last request that it has executed.
#[derive(Clone)]
struct Forgetful {
    node: Node,
    total: Rc<Cell<u64>>,
    last_id: Rc<Cell<u64>>,
}

impl Account for Forgetful {
    async fn add(self, _: Context, id: u64) {
        if self.last_id.replace(id) != id {
            self.total.set(self.total.get() + 1);
            self.node.store(&self.total.get()).await;
            info!("executes request {id}, and saves the total {}", self.total.get());
        }
    }
}

fn start_forgetful(node: Node) {
    let total = node.load::<u64>().pop().inspect(|total| info!("restores the total {total}"));
    let total = Rc::new(Cell::new(total.unwrap_or(0)));
    node.serve(Forgetful { node: node.clone(), total, last_id: Rc::default() }.serve());
}

async fn restart_before_retry(cluster: Cluster) {
    let mut is_first = true;
    cluster.sim.intercept(move |message| {
        (message.kind.is_reply && std::mem::take(&mut is_first)).then_some(Handling::Lose)
    });
    cluster.client(async |node| {
        while AccountClient::from(node.connect(S1)).add(context(), 7).await.is_err() {
            wait_ms(1_000).await;
        }
    });
    wait_ms(500).await;
    cluster.sim.crash(S1.into());
    wait_ms(100).await;
    cluster.restart(S1);
}

fn main() -> ExitCode {
    let tests = vec![
        Test::new("book_01_lost_messages", "A client retries.", lost_messages).servers(1),
        Test::new("book_02_happened_before", "Three servers record an event.", |_| async {})
            .starting(start_chain),
        Test::new("book_03_task_runs_twice", "A worker is paused.", pause_s2)
            .starting(start_coordinator),
        Test::new("book_04_fencing", "A lock's holder is paused.", pause_s2)
            .starting(start_workers)
            .servers(4),
        Test::new("book_05_lagging_copy", "A client reads an old copy.", lagging_copy)
            .servers(2)
            .rules(vec![
                Rule::named("linearizable", "The servers behave like one.")
                    .check(linearizable(Register(0))),
            ]),
        Test::new("book_06_snapshot_without_sessions", "A server restarts.", restart_before_retry)
            .starting(start_forgetful)
            .servers(1),
    ];
    protocol_sim::main(serve, Vec::new(), tests)
}
