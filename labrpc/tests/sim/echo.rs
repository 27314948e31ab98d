//! An echo service for tests, and worlds that provide it.

use labrpc::schema::{Node, Record, Server};
use labrpc::{End, Host, ServiceHandler, context};
use labrpc_sim::{Options, Outcome, Sim};
use std::cell::Cell;
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

#[tarpc::service]
pub(crate) trait Echo {
    /// Counts the call, waits for `ms` of virtual time, and returns the text. "write" also goes to
    /// the disk.
    async fn echo(text: String, ms: u64) -> String;
}

#[derive(Clone)]
struct EchoServer {
    host: Rc<dyn Host>,
    handled_count: Rc<Cell<u64>>,
}

impl Echo for EchoServer {
    async fn echo(self, _: tarpc::context::Context, text: String, ms: u64) -> String {
        self.handled_count.set(self.handled_count.get() + 1);
        self.host.sleep_until(self.host.now() + Duration::from_millis(ms)).await;
        if text == "write" {
            self.host.disk().write(text.as_bytes());
        }
        text
    }
}

pub(crate) fn s(number: u8) -> Server {
    Server(number)
}

/// Sets up servers s1 and s2, with the service on s2. Returns a counter of the calls that s2 has
/// handled.
pub(crate) fn start_echo_cluster(sim: &Sim) -> Rc<Cell<u64>> {
    sim.start(s(1).into());
    serve(sim, s(2))
}

pub(crate) fn serve(sim: &Sim, server: Server) -> Rc<Cell<u64>> {
    let handled_count = Rc::new(Cell::new(0));
    let host = sim.start(server.into());
    let service = EchoServer { host, handled_count: handled_count.clone() };
    let handler = ServiceHandler::new(server.into(), Rc::new(|| None), service.serve());
    sim.serve(server.into(), "echo", Rc::new(handler));
    handled_count
}

/// Calls s2 from s1.
pub(crate) async fn call(sim: &Sim, text: &str, ms: u64) -> Option<String> {
    let (from, to): (Node, Node) = (s(1).into(), s(2).into());
    let end = End::over_wire(from, Rc::new(|| None), sim.wire(from, to, "echo", |_, _| None));
    let client: EchoClient<_> = EchoClient::from(end);
    client.echo(context(), text.to_owned(), ms).await.ok()
}

/// Runs a test in a new world, and expects it to complete. A failed assertion in the test ends the
/// run, not the thread.
pub(crate) fn run<F, T>(seed: u64, options: Options, main: F) -> Vec<Record>
where
    F: FnOnce(Sim) -> T + 'static,
    T: Future<Output = ()>,
{
    let (outcome, records) = run_with_outcome(seed, options, main);
    assert_eq!(outcome, Outcome::Completed);
    records
}

pub(crate) fn run_with_outcome<F, T>(seed: u64, options: Options, main: F) -> (Outcome, Vec<Record>)
where
    F: FnOnce(Sim) -> T + 'static,
    T: Future<Output = ()>,
{
    let sim = Sim::new(seed, options);
    let world = sim.clone();
    let (outcome, finished) = sim.run(async move { main(world).await });
    (outcome, finished.records)
}
