//! Clients that use every operation, with unusual arguments and with short timeouts.

use crate::client::Client;
use crate::workload::Workload;
use adversary::{Adversary, Dice};
use kvclient::Patience;
use kvclient::protocol::{KvCall, KvOutcome};
use kvclient::remote::until;
use labrpc::schema::{Node, Server};
use labrpc_sim::Sim;
use monitors::kv::Unanswered;
use scenario::{Expectation, ScenarioResult, unmet};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tracecheck::Witness;

/// How long clients may take to finish once the faults have ended, in virtual milliseconds.
pub(super) const SETTLE_MS: u64 = 15_000;
/// Longer than any attack, so a client with this timeout never gives up.
const PATIENT: Duration = Duration::from_secs(120);

/// A mix of operations, for the clients of one attack.
pub(crate) struct Operations {
    keys: Vec<String>,
    kinds: Vec<Kind>,
    /// The values that have been written or read most recently. A swap expects one of them.
    values: RefCell<Vec<String>>,
    pub(crate) max_pause_ms: u64,
}

#[derive(Clone, Copy)]
enum Kind {
    Get,
    Put,
    Append,
    Swap,
    Delete,
}

impl Operations {
    pub(crate) fn draw(dice: &Dice, keys: Vec<String>) -> Operations {
        let writes = dice
            .sample(&[Kind::Put, Kind::Append, Kind::Append, Kind::Swap, Kind::Swap, Kind::Delete], 2..=6);
        let kinds = [writes, vec![Kind::Get; dice.pick(&[1, 3, 6])]].concat();
        Operations {
            keys,
            kinds,
            values: RefCell::new(vec![String::new()]),
            max_pause_ms: dice.pick(&[60, 200, 400]),
        }
    }

    /// Returns the next operation. Most operations write `unique`.
    pub(crate) fn next(&self, dice: &Dice, unique: String) -> KvCall {
        let (key, kind) = (dice.pick(&self.keys), dice.pick(&self.kinds));
        let value = if dice.percent(8) { dice.pick(&["", "ü\"\n"]).to_owned() } else { unique };
        let from = dice.pick(&self.values.borrow());
        if matches!(kind, Kind::Put | Kind::Swap) {
            self.remember(&value);
        }
        match kind {
            Kind::Get => KvCall::Get { key },
            Kind::Put => KvCall::Put { key, value },
            Kind::Append => KvCall::Append { key, value },
            Kind::Swap => KvCall::Cas { key, from, to: value },
            Kind::Delete => KvCall::Delete { key },
        }
    }

    pub(crate) fn observe(&self, outcome: &KvOutcome) {
        if let KvOutcome::Value { value } = outcome {
            self.remember(value);
        }
    }

    fn remember(&self, value: &str) {
        let mut values = self.values.borrow_mut();
        values.insert(1, value.to_owned());
        values.truncate(3);
    }
}

#[derive(Clone)]
pub(super) struct Clients {
    sim: Sim,
    adversary: Adversary,
    pub(super) dice: Rc<Dice>,
    unanswered: Rc<RefCell<Unanswered>>,
    /// A client that gives up cannot know whether the network will repeat a request that was refused.
    are_patient: bool,
    /// The number of clients so far.
    count: Rc<Cell<u32>>,
}

impl Clients {
    pub(super) fn new(
        sim: &Sim,
        adversary: &Adversary,
        dice: Dice,
        unanswered: &Rc<RefCell<Unanswered>>,
        are_patient: bool,
        count: &Rc<Cell<u32>>,
    ) -> Clients {
        let (sim, adversary, dice, unanswered) =
            (sim.clone(), adversary.clone(), Rc::new(dice), unanswered.clone());
        Clients { sim, adversary, dice, unanswered, are_patient, count: count.clone() }
    }

    /// Starts a client that knows these servers, in this order.
    pub(super) fn client(&self, servers: Vec<Server>, operation: Duration) -> Client {
        self.count.set(self.count.get() + 1);
        // Real IDs are large, and some differ only in their high bits.
        let id = if self.sim.seed() % 5 == 4 { self.count.get() << 16 } else { self.count.get() };
        let attempt = if servers.len() == 1 {
            Duration::from_millis(self.dice.pick(&[300, 4_000]))
        } else {
            Patience::default().attempt
        };
        Client::start(
            &self.sim,
            self.sim.start(Node::Client(id)),
            servers,
            Patience { operation, attempt, ..Patience::default() },
        )
    }

    /// Starts a few clients, which run until the workload is finished.
    pub(super) fn start(&self, servers: &[Server], may_give_up: bool) -> Workload {
        let (dice, work) = (&self.dice, Workload::empty(&self.sim, &self.unanswered));
        let keys = dice.sample(&["a", "b", "", "a key/ü"].map(str::to_owned), 1..=2);
        let operations = Rc::new(Operations::draw(dice, keys));
        for _ in 0..dice.draw(3..=5) {
            let is_impatient = may_give_up && !self.are_patient && dice.percent(50);
            let timeout =
                if is_impatient { Duration::from_millis(dice.pick(&[200, 1_000, 3_100])) } else { PATIENT };
            let client = self.client(dice.sample(servers, 9..=9), timeout);
            let (this, host) = (self.clone(), client.host.clone());
            let (going, operations, servers) = (work.clone(), operations.clone(), servers.len() as u64);
            work.spawn(
                &*host,
                Box::pin(async move {
                    this.adversary.report(this.work(client, timeout, servers, &going, &operations).await)
                }),
            );
        }
        work
    }

    async fn work(
        &self,
        mut client: Client,
        timeout: Duration,
        servers: u64,
        work: &Workload,
        operations: &Operations,
    ) -> ScenarioResult {
        let host = client.host.clone();
        let node = host.recorder().node();
        let requests = || self.adversary.requests(&|sender| sender == node);
        // A client that leaves early may be watching a server.
        let (mut left, mut count) = (self.dice.pick(&[5, u32::MAX, u32::MAX, u32::MAX]), 0);
        while work.is_going() && left > 0 {
            count += 1;
            let call = operations.next(&self.dice, format!("{node}.{count} "));
            let (began, before) = (host.now(), requests());
            // Before its first operation, a client waits for a server that is ready.
            let result =
                until(&*host, began + 2 * timeout + Duration::from_secs(1), client.operate(call.clone()))
                    .await;
            let (ms, sent) = ((host.now() - began).as_millis() as u64, requests() - before);
            let fail = |what: String, expected: &str| -> Expectation {
                let witness = host
                    .recorder()
                    .last()
                    .map(|at| Witness { at, note: format!("the last event of {node}") });
                let call: String = call.to_string().chars().take(40).collect();
                unmet(
                    "the course's design",
                    format!("{node}, whose timeout is {timeout:?}, {what} for `{call}`."),
                    expected,
                    Vec::from_iter(witness),
                )
            };
            match result {
                None => {
                    return Err(fail(
                        format!("has waited {ms} ms"),
                        "It should return an error when its timeout expires.",
                    ));
                }
                Some(Err(_)) if u128::from(ms) < timeout.as_millis() / 2 => {
                    return Err(fail(
                        format!("tried only {ms} ms"),
                        "It should retry until its timeout expires.",
                    ));
                }
                // One request to each server every 10 ms is the most that the other tests allow.
                _ if sent > 20 + ms * servers.max(2) / 10 => {
                    let expected = "It should wait at least `patience.pause` between attempts, and between checks of a server.";
                    return Err(fail(format!("sent {sent} requests in {ms} ms"), expected));
                }
                Some(Ok(outcome)) => operations.observe(&outcome),
                // If it went on with a get, the judge could not always tell whether the abandoned write takes effect.
                Some(Err(_)) => break,
            }
            left -= 1;
            self.adversary.sleep_ms(self.dice.draw(0..=operations.max_pause_ms)).await;
        }
        client.stop();
        Ok(())
    }
}
