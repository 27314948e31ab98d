//! Runs one node over TCP: `cargo run -p locks -- s1 DIRECTORY ADDRESS…`. s1 is the lock server, the
//! other servers are workers, and c1 stores their counter and prints each access.

use locks::counter::{Backend, Request, Response, Stored};
use protocol::{Node, NodeId, context};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tarpc::context::Context;
use tokio::time::sleep;

const STORAGE: NodeId = NodeId::Client(1);
/// Long enough to pause a worker by hand in the middle of it.
const WRITE_TIME: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// A call must not expire while its worker is paused, because the retry could repeat a write.
const STORAGE_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

#[tarpc::service]
trait Storage {
    async fn perform(worker: NodeId, request: Request) -> Response;
}

#[derive(Clone, Default)]
struct OneCounter {
    stored: Rc<RefCell<Stored>>,
}

impl Storage for OneCounter {
    async fn perform(self, _: Context, worker: NodeId, request: Request) -> Response {
        let mut stored = self.stored.borrow_mut();
        let (verb, token, value) = match request {
            Request::NextJob => return Response::Job("a".to_owned()),
            Request::Read { token, .. } => ("reads", token, stored.value),
            Request::Write { token, value, .. } => ("writes", token, value),
        };
        if !stored.admit(token) {
            println!("{worker} {verb} with token {token}: rejected");
            return Response::Rejected;
        }

        let is_lost = matches!(request, Request::Write { .. }) && value != stored.value + 1;
        let remark = if is_lost { ": LOST UPDATE" } else { "" };
        println!("{worker} {verb} {value} with token {token}{remark}");
        stored.value = value;
        Response::Accepted(value)
    }
}

async fn call_storage(node: Node, request: Request) -> Response {
    if let Request::Write { .. } = request {
        sleep(WRITE_TIME).await;
    }
    let storage = StorageClient::from(node.connect_to(STORAGE));
    loop {
        let mut context = context();
        context.deadline = Instant::now() + STORAGE_TIMEOUT;
        match storage.perform(context, node.id(), request.clone()).await {
            Ok(response) => return response,
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}

fn start(node: Node) {
    // Exit on a panic. Otherwise it would end only its task, and the server would seem to hang.
    let print_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print_panic(panic);
        std::process::exit(1);
    }));

    println!("{} is running. Press Ctrl-C to crash it, or Ctrl-Z to pause it.", node.id());
    let caller = node.clone();
    let backend: Backend = Rc::new(move |request| Box::pin(call_storage(caller.clone(), request)));
    locks::start_with(node, backend);
}

fn main() -> std::process::ExitCode {
    protocol::main(start, async |client| {
        if client.id() != STORAGE {
            eprintln!("error: the workers call only {STORAGE}. Start that client instead");
            std::process::exit(2);
        }
        println!("{STORAGE} stores the counter, and is waiting for workers.");
        client.serve(OneCounter::default().serve());
        std::future::pending().await
    })
}
