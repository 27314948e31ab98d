//! A service that reports what has become of its handlers.

use protocol::Node;
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::future::pending;
use std::io::ErrorKind;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tarpc::ServerError;
use tarpc::context::Context;
use tarpc::server::Serve;

#[tarpc::service]
pub(super) trait Probe {
    /// Never returns.
    async fn wait();
    /// Calls `wait` with the same context.
    async fn relay();
    /// Waits in a spawned task.
    async fn detach();
    async fn waits() -> Waits;
    async fn time_left() -> Duration;
    /// The server answers with an error.
    async fn refuse();
    async fn crash();
}

/// The numbers of handlers of `wait`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Waits {
    pub(super) started: u32,
    pub(super) running: u32,
}

struct WaitGuard(Rc<Cell<Waits>>);

impl Drop for WaitGuard {
    fn drop(&mut self) {
        self.0.update(|waits| Waits { running: waits.running - 1, ..waits });
    }
}

#[derive(Clone)]
struct Handlers<S> {
    own_client: ProbeClient<S>,
    crash: Rc<dyn Fn()>,
    waits: Rc<Cell<Waits>>,
}

impl<S: ProbeStub + 'static> Probe for Handlers<S> {
    async fn wait(self, _: Context) {
        self.waits.update(|old| Waits { started: old.started + 1, running: old.running + 1 });
        let _guard = WaitGuard(self.waits);
        pending().await
    }

    async fn relay(self, context: Context) {
        let _ = self.own_client.wait(context).await;
        pending().await
    }

    async fn detach(self, context: Context) {
        let _ = tokio::spawn(self.wait(context)).await;
    }

    async fn waits(self, _: Context) -> Waits {
        self.waits.get()
    }

    async fn time_left(self, context: Context) -> Duration {
        context.deadline.saturating_duration_since(Instant::now())
    }

    async fn refuse(self, _: Context) {}

    async fn crash(self, _: Context) {
        (self.crash)();
        pending().await
    }
}

/// Returns the service. `own_stub` connects the server to itself.
pub(super) fn new(
    own_stub: impl ProbeStub + Clone + 'static,
    crash: Rc<dyn Fn()>,
) -> impl Serve<Req = ProbeRequest, Resp = ProbeResponse> + Clone {
    let handlers =
        Handlers { own_client: ProbeClient::from(own_stub), crash, waits: Rc::default() };
    tarpc::server::serve(move |context, request| async move {
        if let ProbeRequest::Refuse {} = request {
            return Err(ServerError::new(ErrorKind::TimedOut, "too busy".to_owned()));
        }
        handlers.serve().serve(context, request).await
    })
}

/// Starts a server. Those with odd numbers use tarpc's semantics.
pub(super) fn start(node: &Node, crash: Rc<dyn Fn()>) {
    node.serve(new(node.connect_to(node.id()), crash));
    // This comes last, because it must also cover existing stubs and services.
    if node.id().server().is_some_and(|server| server.0 % 2 == 1) {
        node.use_tarpc_semantics();
    }
}

pub(super) fn within(time: Duration) -> Context {
    let mut context = tarpc::context::current();
    context.deadline = Instant::now() + time;
    context
}
