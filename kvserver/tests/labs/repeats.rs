//! Each operation with each outcome, and its repetition. Labs 1, 3 and 6 repeat the same requests
//! after their own kinds of disruption.
//!
//! Between a request and its repetition, the key gets a value that reveals a second execution. A
//! key is named after its row, so the judge's reports name the row too.

use crate::check::describe;
use crate::client::RawClient;
use kvclient::protocol::{KvCall, KvOutcome, MAX_OPERATION_BYTES, Request, Response};
use labrpc::schema::{Node, Quoted, Stamp};
use labrpc_sim::Sim;
use raft::core::Server;
use scenario::{Expectation, ScenarioResult, unmet};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use tracecheck::Witness;

/// A store to which requests are sent without a clerk.
pub(crate) trait Store {
    fn sim(&self) -> &Sim;

    fn new_raw_client(&self) -> RawClient;

    fn all_servers(&self) -> Vec<Server>;

    /// Returns the running servers that should be able to answer requests for this key.
    fn servers_for(&self, key: &str) -> Vec<Server>;
}

#[derive(Clone, Copy)]
enum Call {
    Get,
    Put(&'static str),
    Append(&'static str),
    Delete,
    /// From, to, and whether the swap succeeds.
    Cas(&'static str, &'static str, bool),
}

/// A name, the key's value before a call, the call, the value after it, and the value that is
/// written before the call is repeated.
#[derive(Clone, Copy)]
pub(crate) struct Row(&'static str, &'static str, Call, &'static str, &'static str);

/// Text that breaks an encoding with separators or without escapes.
const ODD_TEXT: &str = " ü\n=,;:\"\\\0 ";

const APPEND: Row = Row("append", "a", Call::Append("b"), "ab", "x");

/// The rows in which a second execution changes data come first, because that is the worse failure.
const ROWS: &[Row] = &[
    Row("put-new", "", Call::Put("a"), "a", "x"),
    Row("put-over", "a", Call::Put("b"), "b", ""),
    Row("put-same", "a", Call::Put("a"), "a", "x"),
    Row("put-empty", "a", Call::Put(""), "", "x"),
    Row("put-empty-to-missing", "", Call::Put(""), "", "x"),
    Row("put-odd-text", "a", Call::Put(" "), " ", ODD_TEXT),
    APPEND,
    Row("append-to-missing", "", Call::Append("a"), "a", ""),
    Row("delete", "a", Call::Delete, "", "a"),
    Row("delete-missing", "", Call::Delete, "", "x"),
    Row("swap", "a", Call::Cas("a", "b", true), "b", "a"),
    Row("swap-from-empty", "", Call::Cas("", "a", true), "a", ""),
    Row("swap-to-empty", "a", Call::Cas("a", "", true), "", "a"),
    Row("failed-swap", "ab", Call::Cas("a", "c", false), "ab", "a"),
    Row("failed-swap-of-missing", "", Call::Cas("a", "b", false), "", "a"),
    Row("failed-swap-from-empty", "a", Call::Cas("", "b", false), "a", ""),
    Row("failed-swap-to-empty", "a", Call::Cas("b", "", false), "a", "b"),
    Row("failed-swap-to-current", "a", Call::Cas("b", "a", false), "a", "b"),
    Row("swap-to-same", "a", Call::Cas("a", "a", true), "a", "x"),
    Row("swap-empty-to-empty", "", Call::Cas("", "", true), "", "x"),
    Row("append-empty", "a", Call::Append(""), "a", "x"),
    Row("append-empty-to-missing", "", Call::Append(""), "", "x"),
    Row("get", "a", Call::Get, "a", "x"),
    Row("get-missing", "", Call::Get, "", "x"),
];

/// Keys that are not named after their row, one for each [`Progress`].
const ODD_KEYS: [&str; 3] = ["", " ", ODD_TEXT];

/// The sizes at which other implementations split messages, writes and snapshots.
pub(crate) const THRESHOLDS: [usize; 4] = [32 << 10, 64 << 10, 128 << 10, 1 << 20];
pub(crate) const BOUNDARIES: [u64; 2] = [1 << 16, 1 << 32];

/// Returns a value that just exceeds a threshold, or else the largest one that a request can carry.
pub(crate) fn largest_request(threshold: usize) -> &'static str {
    const KEY_BYTES: usize = 20;
    large_value((threshold + 1).min(MAX_OPERATION_BYTES - KEY_BYTES))
}

/// Returns a value of this size, up to one byte more than the last threshold.
fn large_value(bytes: usize) -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| "abcdefghijklmnopqrstuvw".repeat(50_000));
    &TEXT[..bytes]
}

impl Row {
    /// Whether the key is missing when the call is repeated.
    pub(crate) fn ends_empty(self) -> bool {
        self.4.is_empty()
    }

    fn call(self, key: &str) -> (KvCall, KvOutcome) {
        let key = key.to_owned();
        match self.2 {
            Call::Get => (KvCall::Get { key }, value(self.3)),
            Call::Put(value) => (KvCall::Put { key, value: value.to_owned() }, KvOutcome::Done {}),
            Call::Append(value) => {
                (KvCall::Append { key, value: value.to_owned() }, KvOutcome::Done {})
            }
            Call::Delete => (KvCall::Delete { key }, KvOutcome::Done {}),
            Call::Cas(from, to, swapped) => (
                KvCall::Cas { key, from: from.to_owned(), to: to.to_owned() },
                KvOutcome::Swapped { swapped },
            ),
        }
    }
}

/// Returns the calls that leave their key empty, each with the value that it should find.
pub(crate) fn emptying_calls(key: &str) -> impl Iterator<Item = (&'static str, KvCall)> {
    ROWS.iter().filter(|row| row.3.is_empty()).map(|row| (row.1, row.call(key).0))
}

fn value(value: &str) -> KvOutcome {
    KvOutcome::Value { value: value.to_owned() }
}

/// What a client has done since the request that is repeated.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// Nothing: it behaves as if the response had been lost.
    Waiting,
    HasRead,
    HasWritten,
}

const PROGRESS: [Progress; 3] = [Progress::Waiting, Progress::HasRead, Progress::HasWritten];

/// A request that has been executed once.
struct Case {
    row: Row,
    progress: Progress,
    client: RawClient,
    request: Request,
    outcome: KvOutcome,
    first_response: Vec<Witness>,
    /// A copy of the request for each server, still in the network.
    delayed: BTreeMap<Server, Stamp>,
}

/// The requests that have been executed on a store.
pub(crate) struct Repeats<'a, S> {
    store: &'a S,
    /// Reads and overwrites the keys of the other clients.
    other: RawClient,
    cases: Vec<Case>,
}

/// The number of attempts per request, and the timeout of each in virtual milliseconds.
const ATTEMPTS: usize = 6;
const ATTEMPT_MS: u64 = 4_000;
/// A server need not respond to a request whose client has moved on.
const LATE_DUPLICATE_MS: u64 = 200;

impl<'a, S: Store> Repeats<'a, S> {
    pub(crate) fn new(store: &'a S) -> Self {
        Repeats { store, other: store.new_raw_client(), cases: Vec::new() }
    }

    /// Executes the selected rows, each once for every kind of progress.
    pub(crate) async fn execute(&mut self, is_selected: fn(Row) -> bool) -> ScenarioResult {
        for row in ROWS.iter().copied().filter(|row| is_selected(*row)) {
            for progress in PROGRESS {
                // The last digit selects the shard. Shard 9 ends up with sessions, but no keys.
                let shard = if row.ends_empty() { 9 } else { self.cases.len() % 9 };
                let key = format!("{}-{}{shard}", row.0, progress as u8);
                self.execute_case(self.store.new_raw_client(), row, progress, &key).await?;
            }
        }
        if is_selected(ROWS[0]) {
            for (progress, key) in PROGRESS.into_iter().zip(ODD_KEYS) {
                self.execute_case(self.store.new_raw_client(), ROWS[0], progress, key).await?;
            }
        }
        Ok(())
    }

    /// Executes an append for every kind of progress.
    pub(crate) async fn execute_appends(&mut self) -> ScenarioResult {
        for progress in PROGRESS {
            let key = format!("append-{}", self.cases.len());
            self.execute_case(self.store.new_raw_client(), APPEND, progress, &key).await?;
        }
        Ok(())
    }

    /// Executes writes that make a request, a value and a response just exceed `bytes`.
    pub(crate) async fn execute_large(&mut self, bytes: usize) -> ScenarioResult {
        let (request, large) = (largest_request(bytes), large_value(bytes + 1));
        let (start, end) = large.split_at(request.len() - 1);
        let rows = [
            Row("large-put", "a", Call::Put(request), request, "x"),
            Row("large-append", start, Call::Append(end), large, start),
        ];
        for row in rows {
            // Both keys are in shard 5.
            let key = format!("{}-5", row.0);
            self.execute_case(self.store.new_raw_client(), row, Progress::Waiting, &key).await?;
        }
        Ok(())
    }

    /// Executes writes whose IDs are next to `boundary`, or would equal earlier ones if they
    /// wrapped around there.
    pub(crate) async fn execute_around(&mut self, boundary: u64) -> ScenarioResult {
        // The request follows a put, so its ID is the second one after `last_op_id`.
        for last_op_id in boundary - 3..boundary {
            for progress in PROGRESS {
                let client = self.store.new_raw_client();
                client.continue_after(last_op_id);
                let key = format!("op-{}-{}", last_op_id + 2, progress as u8);
                self.execute_case(client, APPEND, progress, &key).await?;
            }
        }

        let client = self.store.new_raw_client();
        let key = "wrapped-op-0".to_owned();
        self.run(&client, KvCall::Put { key: key.clone(), value: "0".to_owned() }).await?;
        client.continue_after(boundary);
        self.execute_case(client, APPEND, Progress::Waiting, &key).await?;

        // Client IDs have 32 bits, so the second boundary is the sign bit.
        let sim = self.store.sim();
        for id in [1_000, 1_000 + boundary.min(1 << 31) as u32] {
            let client = RawClient::start(sim, sim.start(Node::Client(id)));
            self.execute_case(client, APPEND, Progress::Waiting, &format!("client-{id}-0")).await?;
        }
        Ok(())
    }

    async fn execute_case(
        &mut self,
        client: RawClient,
        row: Row,
        progress: Progress,
        key: &str,
    ) -> ScenarioResult {
        let Row(_, before, _, after, later) = row;
        let put = |value: &str| KvCall::Put { key: key.to_owned(), value: value.to_owned() };
        if !before.is_empty() {
            self.run(&client, put(before)).await?;
        }
        let (call, outcome) = row.call(key);
        let request = client.invoke(call);
        let servers = self.store.all_servers().into_iter();
        let delayed = servers.map(|to| (to, client.send_delayed(&request, to))).collect();
        let actual = self.send(&client, &request).await?;
        let first_response = client.witness("the first response");
        let case = Case { row, progress, client, request, outcome, first_response, delayed };
        case.check_outcome(&actual, "The request")?;
        if progress != Progress::Waiting {
            case.client.complete(&case.request, &Some(Response::Done(actual)));
        }
        self.check_value(&case, after, "After the request").await?;

        let writer = if progress == Progress::HasWritten { &case.client } else { &self.other };
        self.run(writer, put(later)).await?;
        if progress == Progress::HasRead {
            self.run(&case.client, KvCall::Get { key: key.to_owned() }).await?;
        }
        self.cases.push(case);
        Ok(())
    }

    /// Reads every key, without writing anything. `when` continues with the request: "After a
    /// restart that followed".
    pub(crate) async fn check_values(&self, when: &str) -> ScenarioResult {
        for case in &self.cases {
            self.check_value(case, case.row.4, when).await?;
        }
        Ok(())
    }

    /// Sends every request again, and checks that it has no effect. `when` starts a sentence:
    /// "After a restart".
    pub(crate) async fn repeat(&self, when: &str) -> ScenarioResult {
        for case in &self.cases {
            let Case { row, client, request, .. } = case;
            if case.progress == Progress::Waiting {
                let outcome = self.send(client, request).await?;
                // A repeated get may read the key again.
                if !(request.call.is_get() && outcome == value(row.4)) {
                    case.check_outcome(&outcome, &format!("{when}, a retry of"))?;
                }
            } else {
                let server = self.server(request, 0);
                client.deliver(request, server, case.delayed[&server], LATE_DUPLICATE_MS).await;
            }
            self.check_value(case, row.4, &format!("{when} and a duplicate of")).await?;
        }
        Ok(())
    }

    /// Checks that each client's next write is not taken for a repetition, and stops the clients.
    pub(crate) async fn finish(self) -> ScenarioResult {
        for case in &self.cases {
            let Case { client, request, .. } = case;
            if case.progress == Progress::Waiting {
                client.complete(request, &Some(Response::Done(case.outcome.clone())));
            }
            let key = request.call.key().to_owned();
            self.run(client, KvCall::Append { key, value: "!".to_owned() }).await?;
            let expected = format!("{}!", case.row.4);
            self.check_value(case, &expected, "After the append that followed").await?;
        }
        for case in self.cases {
            case.client.stop();
        }
        self.other.stop();
        Ok(())
    }

    async fn check_value(&self, case: &Case, expected: &str, context: &str) -> ScenarioResult {
        let Request { op, call } = &case.request;
        let actual = self.run(&self.other, KvCall::Get { key: call.key().to_owned() }).await?;
        if actual == value(expected) {
            return Ok(());
        }
        let failure = unmet(
            "§8",
            format!("{context} {op} (`{call}`), a get of its key returned {actual}."),
            format!(
                "It should have returned {}: each write takes effect exactly once.",
                Quoted(expected)
            ),
            [case.first_response.clone(), self.other.witness("the result of the get")].concat(),
        );
        Err(failure.losing_data())
    }

    async fn run(&self, client: &RawClient, call: KvCall) -> Result<KvOutcome, Expectation> {
        let request = client.invoke(call);
        let outcome = self.send(client, &request).await?;
        client.complete(&request, &Some(Response::Done(outcome.clone())));
        Ok(outcome)
    }

    /// Spreads the clients over the servers, so that some requests are forwarded.
    fn server(&self, request: &Request, attempt: usize) -> Server {
        let servers = self.store.servers_for(request.call.key());
        servers[(request.op.client_id as usize / 2 + attempt) % servers.len()]
    }

    /// Sends a request until a server has executed it.
    async fn send(&self, client: &RawClient, request: &Request) -> Result<KvOutcome, Expectation> {
        let mut response = None;
        for attempt in 0..ATTEMPTS {
            response = client.send(request, self.server(request, attempt), ATTEMPT_MS).await;
            match response {
                Some(Response::Done(outcome)) if outcome != (KvOutcome::Failed {}) => {
                    return Ok(outcome);
                }
                _ => client.sleep_ms(500).await,
            }
        }
        let Request { op, call } = request;
        Err(unmet(
            "§8",
            format!(
                "{op} (`{call}`) was sent {ATTEMPTS} times, and the last attempt was {}.",
                describe(response.as_ref())
            ),
            "It should have had a result: a quorum is running, and no message is lost.",
            client.witness("the last attempt"),
        ))
    }
}

impl Case {
    fn check_outcome(&self, actual: &KvOutcome, context: &str) -> ScenarioResult {
        let Request { op, call } = &self.request;
        if *actual == self.outcome {
            return Ok(());
        }
        let mut witnesses = [self.first_response.clone(), self.client.witness("wrong")].concat();
        witnesses.dedup_by_key(|witness| witness.at);
        Err(unmet(
            "§8",
            format!("{context} {op} (`{call}`) returned {actual}."),
            format!(
                "It should have returned {}, because the key held {} when the request first \
                 arrived.",
                self.outcome,
                Quoted(self.row.1)
            ),
            witnesses,
        ))
    }
}
