//! The lock server, the workers, the service between them, and two rules about their events.

#[allow(unused_imports, reason = "anything that you print is recorded in the trace")]
use labrpc::{dbg, eprintln, println};

use crate::LOCK_SERVER;
use crate::counter::{Counter, Jobs, Rejected};
use protocol::{Node, Rule, context, publish};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;
use tarpc::context::Context;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use tracing::{info, instrument};

/// From this trait, tarpc generates `LocksClient`. You may add further services.
// solution locks: Add `#[tarpc::service]` here with your first method. It rejects an empty trait.
#[tarpc::service]
// end of solution
trait Locks {
    // solution locks: Design the calls between the workers and the lock server.
    /// Joins the queue, or stays in it. Returns the token if this ticket holds the lock.
    async fn acquire(lock: String, ticket: Ticket) -> Option<u64>;

    /// Extends the lease, if this ticket still holds the lock.
    async fn renew(lock: String, ticket: Ticket);

    /// Ends this ticket for good, whether or not it still holds the lock.
    async fn release(lock: String, ticket: Ticket);
    // end of solution
}

/// Runs on s1, at first and after each crash. The tasks that it has spawned and the services that
/// it serves keep running after it has returned.
///
/// Keep the first line here and in `worker`. With it, a handler is dropped when its deadline passes
/// or its caller drops the call.
// region locks: Serve a lock for each counter.
pub(crate) async fn lock_server(node: Node) {
    node.use_tarpc_semantics(); // provided

    // The last holder of each lock may still be writing, so it gets a new lease.
    let mut table = LockTable::default();
    for Grant { lock, ticket, token } in node.load() {
        let holder = Some(Lease::new(ticket));
        table.locks.insert(lock, Lock { holder, token, queue: VecDeque::new() });
    }
    node.serve(LockServer { node: node.clone(), table: Rc::new(Mutex::new(table)) }.serve());
}

/// Runs on each other server, at first and after each crash.
// region locks: For each job, get its counter's lock, add 1 to the counter, and release the lock.
pub(crate) async fn worker(node: Node, jobs: Jobs) {
    node.use_tarpc_semantics(); // provided

    let server = LocksClient::from(node.connect(LOCK_SERVER));
    let mut ticket = Ticket { session: node.random(0..=u64::from(u32::MAX)), number: 0 };
    loop {
        let counter = jobs.next().await;
        loop {
            ticket.number += 1;
            if attempt_job(&server, &counter, ticket).await.is_ok() {
                break;
            }
        }
    }
}

/// Use one of the kinds of rules, not a function.
// region locks: State that a worker uses a lock only after the server has granted it, each time.
pub fn granted_first() -> Rule {
    Rule::named("granted-first", "A worker uses a lock only after the server has granted it.")
        .per(&["lock", "token"])
        .only_after("Acquired", "Granted")
}

/// Use one of the kinds of rules, not a function.
// region locks: State that each grant ends, even if its holder crashes.
pub fn grants_end() -> Rule {
    Rule::named("grants-end", "Each grant ends, with a release or with its lease.")
        .per(&["lock", "token"])
        .leads_to("Granted", "Freed")
}

// solution locks: Add your types, the handlers of your service, and helpers.
/// Holders and waiters that are silent for this long lose their place.
const LEASE_TIME: Duration = Duration::from_secs(3);
const RENEW_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// One late message must not hold up the renewals.
const CALL_TIME_LIMIT: Duration = Duration::from_millis(400);

type ServerStub = LocksClient<protocol::Stub<LocksRequest, LocksResponse>>;

/// Identifies one attempt to get a lock, so that a late message cannot affect a later attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Ticket {
    /// Differs for each start of a worker.
    session: u64,
    number: u64,
}

/// What the server stores before anybody learns of a token.
#[derive(Serialize, Deserialize)]
struct Grant {
    lock: String,
    ticket: Ticket,
    token: u64,
}

/// The place of a holder or of a waiter.
struct Lease {
    ticket: Ticket,
    renewed_at: Instant,
}

impl Lease {
    fn new(ticket: Ticket) -> Lease {
        Lease { ticket, renewed_at: Instant::now() }
    }

    fn has_expired(&self) -> bool {
        self.renewed_at.elapsed() >= LEASE_TIME
    }
}

#[derive(Default)]
struct Lock {
    holder: Option<Lease>,
    /// The token of the latest grant.
    token: u64,
    queue: VecDeque<Lease>,
}

impl Lock {
    fn is_held_by(&self, ticket: Ticket) -> bool {
        self.holder.as_ref().is_some_and(|holder| holder.ticket == ticket)
    }

    fn free(&mut self, name: &str, why: &str) {
        self.holder = None;
        info!(lock = name, token = self.token, why, "Freed");
    }

    /// Leases only matter to waiters, so their calls check them, and the server needs no timer.
    fn expire_leases(&mut self, name: &str) {
        self.queue.retain(|waiter| !waiter.has_expired());
        if self.holder.as_ref().is_some_and(Lease::has_expired) {
            self.free(name, "expired");
        }
    }

    fn enqueue(&mut self, ticket: Ticket) {
        match self.queue.iter_mut().find(|waiter| waiter.ticket == ticket) {
            Some(waiter) => *waiter = Lease::new(ticket),
            None => self.queue.push_back(Lease::new(ticket)),
        }
    }
}

#[derive(Default)]
struct LockTable {
    locks: BTreeMap<String, Lock>,
    /// The number of each session's last released ticket.
    released: BTreeMap<u64, u64>,
}

#[derive(Clone)]
struct LockServer {
    node: Node,
    /// Stays locked while a grant is being stored.
    table: Rc<Mutex<LockTable>>,
}

impl Locks for LockServer {
    async fn acquire(self, _: Context, name: String, ticket: Ticket) -> Option<u64> {
        let mut table = self.table.lock().await;
        if table.released.get(&ticket.session).is_some_and(|last| ticket.number <= *last) {
            return None;
        }
        let lock = table.locks.entry(name.clone()).or_default();
        lock.expire_leases(&name);

        // The reply to an earlier call may have been lost.
        if lock.is_held_by(ticket) {
            lock.holder = Some(Lease::new(ticket));
            return Some(lock.token);
        }
        lock.enqueue(ticket);
        if lock.holder.is_some() || lock.queue[0].ticket != ticket {
            return None;
        }

        // The handler can be dropped while it stores, so change the state afterwards.
        let token = lock.token + 1;
        self.node.store(&Grant { lock: name.clone(), ticket, token }).await;
        lock.queue.pop_front();
        lock.holder = Some(Lease::new(ticket));
        lock.token = token;
        info!(lock = name, token, "Granted");
        publish!(lock = name, token, waiters = lock.queue.len());
        Some(token)
    }

    async fn renew(self, _: Context, name: String, ticket: Ticket) {
        let mut table = self.table.lock().await;
        let lock = table.locks.entry(name).or_default();
        if lock.is_held_by(ticket) {
            lock.holder = Some(Lease::new(ticket));
        }
    }

    async fn release(self, _: Context, name: String, ticket: Ticket) {
        let mut table = self.table.lock().await;
        let last = table.released.entry(ticket.session).or_default();
        *last = ticket.number.max(*last);

        let lock = table.locks.entry(name.clone()).or_default();
        lock.queue.retain(|waiter| waiter.ticket != ticket);
        if lock.is_held_by(ticket) {
            lock.free(&name, "released");
        }
    }
}

fn short_deadline() -> Context {
    let mut context = context();
    context.deadline = std::time::Instant::now() + CALL_TIME_LIMIT;
    context
}

#[instrument(skip_all, fields(lock = counter.name(), attempt = ticket.number))]
async fn attempt_job(
    server: &ServerStub,
    counter: &Counter,
    ticket: Ticket,
) -> Result<(), Rejected> {
    let lock = counter.name();
    let token = wait_for_lock(server, lock, ticket).await;
    info!(token, "Acquired");

    let renewals = tokio::spawn(keep_renewing(server.clone(), lock.to_owned(), ticket));
    let result = add_one(counter, token).await;
    renewals.abort();

    while server.release(short_deadline(), lock.to_owned(), ticket).await.is_err() {
        sleep(RETRY_INTERVAL).await;
    }
    result
}

async fn wait_for_lock(server: &ServerStub, lock: &str, ticket: Ticket) -> u64 {
    loop {
        match server.acquire(short_deadline(), lock.to_owned(), ticket).await {
            Ok(Some(token)) => return token,
            Ok(None) | Err(_) => sleep(RETRY_INTERVAL).await,
        }
    }
}

/// If the lease is lost anyway, the counter rejects the token, so the reply does not matter.
async fn keep_renewing(server: ServerStub, lock: String, ticket: Ticket) {
    loop {
        sleep(RENEW_INTERVAL).await;
        let _ = server.renew(short_deadline(), lock.clone(), ticket).await;
    }
}

async fn add_one(counter: &Counter, token: u64) -> Result<(), Rejected> {
    let value = counter.read(token).await?;
    counter.write(token, value + 1).await
}
// end of solution
