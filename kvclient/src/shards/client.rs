//! The client API of the sharded store.
//!
//! Like `KvClient`, it numbers the operations and records when each one starts and ends. The router
//! does everything in between.

use super::router::Router;
use super::{ConfigStore, GroupId, Layout, Network, shard_of};
use crate::clerk::Clerk;
use crate::patience::{KvError, Patience};
use crate::protocol::{KvCall, KvOutcome, Op, Request, SERVICE};
use crate::remote::Remote;
use labrpc::schema::Event;
use labrpc::{Host, LocalBoxFuture};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// A clerk gives up soon, because its group may have left and shut down.
const CLERK_TIMEOUTS: Patience = Patience {
    attempt: Duration::from_millis(400),
    operation: Duration::from_millis(1_500),
    pause: Duration::from_millis(20),
};

/// The result of asking one group.
pub(super) enum Answer {
    /// The group executed the operation.
    Done(KvOutcome),
    /// The group does not serve the key's shard now. It may have executed an earlier attempt while
    /// it still did.
    WrongGroup,
    /// The group did not respond in time. It may be down, or may still execute the operation.
    NoResponse,
}

/// A lab 3 clerk for each group.
pub(super) struct Clerks {
    host: Rc<dyn Host>,
    clerks: BTreeMap<GroupId, Clerk>,
}

impl Clerks {
    /// Sends the request to a group, and retries there for up to 1.5 s.
    pub(super) async fn ask(&mut self, group: GroupId, request: &Request) -> Answer {
        let Some(clerk) = self.clerks.get_mut(&group) else { return Answer::NoResponse };
        match clerk.operate(request.clone()).await {
            // Lab 3's messages cannot change, because solutions match on them. Lab 3 never sends
            // this outcome.
            Ok(KvOutcome::Failed {}) => {
                let op = request.op;
                let shard = shard_of(request.call.key());
                self.host.recorder().record(Event::WrongGroup { op, shard, group }, None, None);
                Answer::WrongGroup
            }
            Ok(outcome) => Answer::Done(outcome),
            Err(_) => Answer::NoResponse,
        }
    }
}

/// A client of the sharded store. It runs one operation at a time.
pub struct ShardClient {
    host: Rc<dyn Host>,
    router: Router,
    last: Op,
}

impl ShardClient {
    /// Starts a client that knows `layout`, which may be outdated. The `client_id` must never have
    /// been used before.
    pub fn start(
        network: &Network,
        client_id: u32,
        layout: Layout,
        timeouts: Patience,
    ) -> ShardClient {
        let host = network.host.clone();
        host.recorder().record(Event::KvslibStart { client_id }, None, None);
        let clerk = |(group, servers): (&GroupId, &Vec<_>)| {
            let remotes = servers
                .iter()
                .map(|to| Remote::new(host.clone(), *to, network.connect(*to, SERVICE)));
            (*group, Clerk::new(host.clone(), remotes.collect(), CLERK_TIMEOUTS))
        };
        let clerks = Clerks {
            host: host.clone(),
            clerks: network.directory.groups.iter().map(clerk).collect(),
        };
        let router = Router::new(host.clone(), ConfigStore::new(network), clerks, timeouts, layout);
        ShardClient { host, router, last: Op { client_id, op_id: 0 } }
    }

    /// Runs one operation.
    ///
    /// # Errors
    /// Returns a [`KvError`] if the operation is too large or times out.
    pub async fn operate(&mut self, call: KvCall) -> Result<KvOutcome, KvError> {
        self.operate_boxed(call).await
    }

    /// Compiles the router into this crate, for the same reasons as the clerk.
    fn operate_boxed(&mut self, call: KvCall) -> LocalBoxFuture<'_, Result<KvOutcome, KvError>> {
        Box::pin(self.execute(call))
    }

    async fn execute(&mut self, call: KvCall) -> Result<KvOutcome, KvError> {
        let op = Op { op_id: self.last.op_id + 1, ..self.last };
        let request = Request { op, call };
        request.check_size()?;
        self.last = op;
        self.host.recorder().record(
            Event::Invoke { op, call: Box::new(request.call.clone()) },
            None,
            None,
        );
        let result = self.router.route(&request).await;
        self.host.recorder().record(
            Event::Return { op, outcome: crate::client::outcome(&result) },
            None,
            None,
        );
        result
    }

    /// Stops the client.
    pub fn stop(self) {
        drop(self.router);
        self.host.recorder().record(
            Event::KvslibStop { client_id: self.last.client_id },
            None,
            None,
        );
    }
}
