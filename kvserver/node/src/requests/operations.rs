//! Operations from programs that have no session. This server acts as the client on their behalf.
//!
//! A *session* is a client ID with increasing operation numbers, by which the state machine
//! recognizes a retry. For the lab service, this server runs each operation under one of its own
//! IDs; the store numbers requests itself. The server also assigns IDs to clients that keep their
//! own sessions.
//!
//! Invariant: each client ID has at most one operation in progress, and its operation numbers
//! increase even if the ID changes owner, so no operation is mistaken for a retry of another.

use crate::requests::engine::{Backend, Engine};
use crate::requests::lab_hooks::check_append;
use crate::requests::store_server::{StoreServer, to_client_error};
use kv_cluster::protocol::{ClientIdLease, NodeError, OperationResult};
use kv_store::auth::Caller;
use kvclient::protocol::{KvCall, KvOutcome, Op, Refusal, Request, Response, Server};
use kvclient::remote::Handlers;
use labrpc::Host;
use labrpc::schema::client_ids;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long this server tries to execute an operation.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long this server then waits for the operation to be applied locally.
const LOCAL_EXECUTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The client IDs that a server assigns.
///
/// The state machine remembers client IDs forever, including those assigned before a server lost
/// its disk, so the server cannot rely on a counter on disk. Instead, client IDs start at a random
/// position, and operation numbers are derived from the time. No client completes a million
/// operations per millisecond, so a later owner of an ID always has higher numbers.
pub(crate) struct ClientIds {
    /// The IDs for clients.
    clients: RangeInclusive<u32>,
    /// The IDs for this server itself.
    server: RangeInclusive<u32>,
    /// The position of the next ID in `clients`. Starts at a random value.
    next_client_position: Cell<u32>,
    /// The position of the next ID in `server`. Starts at a random value.
    next_server_position: Cell<u32>,
    /// This server's idle IDs.
    idle_ids: RefCell<Vec<ClientIdLease>>,
    /// IDs returned by clients, each with its last operation number.
    returned_ids: RefCell<BTreeMap<u32, u64>>,
}

impl ClientIds {
    pub(crate) fn new(me: Server, host: &dyn Host) -> ClientIds {
        let [clients, server] = client_ids(me.0);
        let random_position = |ids: &RangeInclusive<u32>| {
            Cell::new(host.draw(0..=u64::from(ids.end() - ids.start())) as u32)
        };
        ClientIds {
            next_client_position: random_position(&clients),
            next_server_position: random_position(&server),
            clients,
            server,
            idle_ids: RefCell::default(),
            returned_ids: RefCell::default(),
        }
    }

    /// Assigns an ID to a client, either recycled or new. After eight million assignments, IDs wrap
    /// around; an ID's previous owner is then told that the outcome of its operation is unknown.
    pub(crate) fn lease(&self) -> ClientIdLease {
        let returned = self.returned_ids.borrow_mut().pop_first();
        match returned {
            // Continue after the previous owner's operations even if the clock has been set back.
            Some((client_id, last_op)) => {
                ClientIdLease { client_id, last_op: initial_op_number().max(last_op) }
            }
            None => {
                let client_id = next_id(&self.clients, &self.next_client_position);
                ClientIdLease { client_id, last_op: initial_op_number() }
            }
        }
    }

    /// Assigns an ID that has not been used since this server started, for one operation of a client
    /// that writes a trace. `last_op` must be higher than in all earlier starts.
    pub(crate) fn lease_unused(&self, last_op: u64) -> ClientIdLease {
        ClientIdLease { client_id: next_id(&self.clients, &self.next_client_position), last_op }
    }

    /// Reclaims the ID of a client that has finished and knows the outcome of its last operation.
    /// Any requests still in flight have no effect, so the ID can be assigned again.
    pub(crate) fn reclaim(&self, ClientIdLease { client_id, last_op }: ClientIdLease) {
        // A higher number would leave the next owner too few operation numbers.
        if self.clients.contains(&client_id) && last_op < u64::MAX / 2 {
            self.returned_ids.borrow_mut().insert(client_id, last_op);
        }
    }

    /// Returns an ID for an operation of this server: an idle one, or else a new one.
    fn take_local_id(&self) -> ClientIdLease {
        if let Some(idle) = self.idle_ids.borrow_mut().pop() {
            return idle;
        }
        let client_id = next_id(&self.server, &self.next_server_position);
        ClientIdLease { client_id, last_op: initial_op_number() }
    }

    /// Makes one of this server's IDs available for another operation.
    fn release_local_id(&self, client_id: u32, last_op: u64) {
        self.idle_ids.borrow_mut().push(ClientIdLease { client_id, last_op });
    }
}

/// Returns the next ID in `ids`, wrapping around at the end.
fn next_id(ids: &RangeInclusive<u32>, counter: &Cell<u32>) -> u32 {
    let position = counter.get();
    let is_last = ids.start() + position == *ids.end();
    counter.set(if is_last { 0 } else { position + 1 });
    ids.start() + position
}

/// Returns the milliseconds since the Unix epoch, scaled to allow a million operations per
/// millisecond.
pub(crate) fn initial_op_number() -> u64 {
    let since_epoch = labrpc::system::unix_time();
    (since_epoch.as_millis() as u64) << 20
}

/// Executes an operation on whichever server is the leader.
pub(crate) async fn operate(
    engine: &Engine,
    host: &Rc<dyn Host>,
    client_ids: &ClientIds,
    caller: &Caller,
    call: KvCall,
) -> Result<OperationResult, NodeError> {
    // The checks take a whole request. Its operation ID is a placeholder.
    let mut request = Request { op: Op { client_id: 0, op_id: 0 }, call };
    request.check_size().map_err(|error| NodeError::TooLarge(error.to_string()))?;
    let lab = match &engine.backend {
        Backend::Store(store) => return operate_store(engine, store, caller, request).await,
        Backend::Lab(lab) => lab,
    };

    // Give the operation the next number of one of this server's IDs.
    let is_write = !request.call.is_get();
    let ClientIdLease { client_id, last_op } = client_ids.take_local_id();
    let op = Op { client_id, op_id: last_op + 1 };
    request.op = op;

    // Execute the operation. If its outcome is unknown, it may still be in progress, so its ID is
    // not reused.
    let local_execution = if is_write { Some(lab.executed(op)) } else { None };
    let applied_before = engine.applied_index();
    let result = Box::pin(request_with_retries(engine, host, &request)).await;
    if result != Err(NodeError::Unknown) {
        client_ids.release_local_id(client_id, op.op_id);
    }

    let outcome = result?;
    check_append(&request.call, &outcome)?;

    let index = match local_execution {
        Some(execution) => {
            // Wait until this server has applied the write too, so that a later read from it sees
            // the write. That usually takes only one round trip.
            let _ = timeout(LOCAL_EXECUTION_TIMEOUT, execution).await;
            engine.applied_index()
        }
        // For a read, the leader had applied at least up to this index.
        None => applied_before,
    };
    Ok(OperationResult { outcome, index })
}

/// Executes an operation on the store, which numbers requests itself.
async fn operate_store(
    engine: &Engine,
    store: &StoreServer,
    caller: &Caller,
    request: Request,
) -> Result<OperationResult, NodeError> {
    if engine.lacks_space(&request) {
        return Err(store.rejection_error());
    }
    let Some(result) = store.operate(caller, request.call.clone(), OPERATION_TIMEOUT).await else {
        return Err(store.rejection_error());
    };
    let outcome = result.map_err(to_client_error)?;

    check_append(&request.call, &outcome)?;
    Ok(OperationResult { outcome, index: engine.applied_index() })
}

/// Retries until the outcome is known or the timeout expires. All attempts have the same operation
/// ID, so the operation is executed at most once.
async fn request_with_retries(
    engine: &Engine,
    host: &Rc<dyn Host>,
    request: &Request,
) -> Result<KvOutcome, NodeError> {
    let deadline = host.now() + OPERATION_TIMEOUT;
    let mut may_be_applied = false;
    loop {
        match engine.request(request.clone()).await {
            Response::Done(KvOutcome::Unknown {}) => return Err(NodeError::Unknown),
            Response::Done(outcome) => return Ok(outcome),
            Response::Refused { why: Refusal::Busy, taken: false } if !may_be_applied => {
                return Err(NodeError::Busy);
            }
            Response::Refused { taken, .. } => may_be_applied |= taken,
        }

        if !may_be_applied {
            return Err(NodeError::NoLeader);
        }
        if host.now() >= deadline {
            return Err(NodeError::Unknown);
        }
        sleep(Duration::from_millis(20)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvserver::Machine;
    use labrpc::real::{HostOptions, RealHost};

    /// Returns the IDs for a new run of server 3. The random starting position is the same every
    /// time, which is unlikely in practice but possible.
    fn new_client_ids() -> ClientIds {
        let options = HostOptions { seed: Some(1), ..HostOptions::default() };
        let host = RealHost::without_disk(Server(3).into(), 1, options, false)
            .expect("a host without a disk cannot fail");
        // Real restarts take longer than this.
        std::thread::sleep(Duration::from_millis(2));
        ClientIds::new(Server(3), &*host)
    }

    /// Executes a put as this client, and returns the key's value afterwards.
    fn put(machine: &mut Machine, client_id: u32, last: u64, value: &str) -> Option<String> {
        let call = KvCall::Put { key: "k".to_owned(), value: value.to_owned() };
        machine.execute(Op { client_id, op_id: last + 1 }, &call);
        machine.keys().get("k").cloned()
    }

    #[test]
    fn a_server_that_lost_its_disk_does_not_reuse_operation_numbers() {
        let mut machine = Machine::default();
        let first_ids = new_client_ids();
        let local_id = first_ids.take_local_id();
        let first = first_ids.lease();
        assert_eq!(
            put(&mut machine, local_id.client_id, local_id.last_op, "1").as_deref(),
            Some("1")
        );
        assert_eq!(put(&mut machine, first.client_id, first.last_op, "2").as_deref(), Some("2"));
        let second_ids = new_client_ids();
        let reused_id = second_ids.take_local_id();
        let second = second_ids.lease();
        assert_eq!(
            (reused_id.client_id, second.client_id),
            (local_id.client_id, first.client_id),
            "the random position differs, so this test proves nothing"
        );
        assert_eq!(
            put(&mut machine, reused_id.client_id, reused_id.last_op, "3").as_deref(),
            Some("3")
        );
        assert_eq!(put(&mut machine, second.client_id, second.last_op, "4").as_deref(), Some("4"));
    }

    #[test]
    fn a_returned_id_is_reused_with_higher_numbers() {
        let ids = new_client_ids();
        let mut machine = Machine::default();
        let first = ids.lease();
        assert_ne!(ids.lease().client_id, first.client_id);
        // The clock was ahead.
        let future_op = first.last_op + (1 << 40);
        assert_eq!(put(&mut machine, first.client_id, future_op, "1").as_deref(), Some("1"));
        ids.reclaim(ClientIdLease { last_op: future_op + 1, ..first });
        let second = ids.lease();
        assert_eq!(second.client_id, first.client_id);
        assert_eq!(put(&mut machine, second.client_id, second.last_op, "2").as_deref(), Some("2"));
        // A late retry by the ID's previous owner.
        assert_eq!(put(&mut machine, first.client_id, future_op, "1").as_deref(), Some("2"));
        // Clients are never assigned another server's IDs, IDs for this server's own use, or IDs
        // whose operation numbers are exhausted.
        let foreign_ids = [ids.take_local_id().client_id, *client_ids(4)[0].start()]
            .map(|client_id| ClientIdLease { client_id, last_op: 1 });
        let last = ClientIdLease { last_op: u64::MAX, ..second };
        for lease in foreign_ids.into_iter().chain([last]) {
            ids.reclaim(lease);
        }
        assert!(ids.returned_ids.borrow().is_empty());
    }
}
