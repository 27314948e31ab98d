//! Tests the generator against in-memory stores: its counts, latencies and histories.

use kv_load::{
    Client, Http, KeyDistribution, Kind, Length, LoadError, Mix, OperationError, Plan, Report,
    Store, Workload, run,
};
use raftlab_types::{KvCall, KvOutcome};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tracecheck::linear::{self, Verdict};

const MS: Duration = Duration::from_millis(1);

/// An in-memory store that can misbehave.
#[derive(Clone, Default)]
struct FakeStore {
    keys: Arc<Mutex<BTreeMap<String, String>>>,
    operations: Arc<AtomicU64>,
    /// The duration of an operation.
    latency: Duration,
    /// Puts whose number is a multiple of this are acknowledged but not stored.
    lose_every: Option<u64>,
    /// The range of operation numbers that fail.
    failing_operations: Range<u64>,
    /// The number of an operation that takes 300 ms.
    slow_operation: Option<u64>,
    /// The response to every operation.
    fixed_outcome: Option<KvOutcome>,
}

impl Store for FakeStore {
    type Client = FakeStore;

    async fn connect(&self, clients: Range<usize>) -> anyhow::Result<Vec<FakeStore>> {
        Ok(clients.map(|_| self.clone()).collect())
    }
}

impl Client for FakeStore {
    async fn operate(&mut self, call: KvCall) -> Result<KvOutcome, OperationError> {
        let number = self.operations.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(if self.slow_operation == Some(number) {
            300 * MS
        } else {
            self.latency
        })
        .await;
        if let Some(outcome) = &self.fixed_outcome {
            return Ok(outcome.clone());
        }
        if self.failing_operations.contains(&number) {
            return Err(OperationError::refused("not now"));
        }
        if matches!(call, KvCall::Put { .. })
            && self.lose_every.is_some_and(|interval| number.is_multiple_of(interval))
        {
            return Ok(KvOutcome::Done {});
        }
        let mut keys = self.keys.lock().expect("no thread has panicked");
        let current = keys.entry(call.key().to_owned()).or_default();
        Ok(match call {
            KvCall::Get { .. } => KvOutcome::Value { value: current.clone() },
            KvCall::Cas { from, to, .. } => {
                let swapped = *current == from;
                if swapped {
                    *current = to;
                }
                KvOutcome::Swapped { swapped }
            }
            KvCall::Put { value, .. } => {
                *current = value;
                KvOutcome::Done {}
            }
            KvCall::Append { value, .. } => {
                current.push_str(&value);
                KvOutcome::Done {}
            }
            KvCall::Delete { .. } => {
                current.clear();
                KvOutcome::Done {}
            }
        })
    }
}

fn plan(clients: usize, length: Length) -> Plan {
    Plan { clients, warm_up: Duration::ZERO, length, ..Plan::default() }
}

fn run_plan(store: &FakeStore, plan: &Plan) -> Report {
    run(store, plan, |_| {}).expect("the in-memory store is always available")
}

#[test]
fn operations_are_counted_once_over_all_threads() {
    let store = FakeStore { failing_operations: 10..15, ..FakeStore::default() };
    let mix = "get=3,put=2,append=1,cas=2,delete=1".parse().expect("a mix");
    let plan = Plan {
        threads: 3,
        work: Workload { mix, ..Workload::default() },
        ..plan(20, Length::Operations(2_000))
    };
    let mut total = 0;
    let report = run(&store, &plan, |slice| total += slice.operations + slice.failed)
        .expect("the run succeeds");
    assert_eq!((report.operations, report.failed), (1_995, 5));
    assert_eq!(report.errors, BTreeMap::from([("not now".to_owned(), 5)]));
    assert_eq!(total, 2_000, "the progress and the report disagree");
    assert_eq!(report.kinds.len(), 5);
    assert_eq!(report.kinds.values().map(|kind| kind.operations).sum::<u64>(), 1_995);
    let cas = report.kinds[&Kind::Cas].operations;
    assert!(
        report.not_swapped < cas,
        "too many cas operations failed: {} of {cas}",
        report.not_swapped
    );
}

/// At a fixed rate, every operation that was due while the store was blocked counts as delayed. At
/// an unlimited rate, only one does.
#[test]
fn latency_includes_waiting_at_a_fixed_rate() {
    let hanging_store = || FakeStore { slow_operation: Some(100), ..FakeStore::default() };
    let paced_plan = Plan { rate: Some(1_000.0), ..plan(1, Length::Operations(400)) };
    let report = run_plan(&hanging_store(), &paced_plan);
    assert!(report.latency.p50_ms > 20.0 && report.latency.max_ms >= 300.0, "{:?}", report.latency);
    assert!(report.longest_silence_ms >= 299.0 && report.longest_silence_ms < 3_000.0, "{report}");
    let report = run_plan(&hanging_store(), &plan(1, Length::Operations(400)));
    assert!(report.latency.p50_ms < 20.0 && report.latency.max_ms >= 300.0, "{:?}", report.latency);
}

#[test]
fn a_run_lasts_for_its_duration_at_a_low_rate() {
    for (rate, length) in [(0.1, Length::Time(300 * MS)), (3.0, Length::Operations(1))] {
        let plan = Plan { rate: Some(rate), ..plan(1, length) };
        let report = run_plan(&FakeStore::default(), &plan);
        assert!(report.seconds >= 0.3 && report.operations + report.failed == 1, "{report}");
    }
}

#[test]
fn a_run_ends_on_time_and_reports_its_backlog() {
    for warm_up in [Duration::ZERO, 125 * MS] {
        let store = FakeStore { latency: 50 * MS, ..FakeStore::default() };
        let plan = Plan { rate: Some(400.0), warm_up, ..plan(1, Length::Time(125 * MS)) };
        let report = run_plan(&store, &plan);
        assert!(store.operations.load(Ordering::Relaxed) < 20, "{report}");
        assert!(report.operations + report.failed >= 50, "{report}");
    }
}

#[test]
fn refusals_count_as_failures() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let path = folder.path().join("history.jsonl");
    for (kind, outcome) in [
        (Kind::Get, KvOutcome::Failed {}),
        (Kind::Put, KvOutcome::Unknown {}),
        (Kind::Append, KvOutcome::Swapped { swapped: false }),
    ] {
        let store = FakeStore { fixed_outcome: Some(outcome), ..FakeStore::default() };
        let work = Workload { mix: Mix::only(kind), ..Workload::default() };
        let plan = Plan { work, history: Some(path.clone()), ..plan(1, Length::Operations(2)) };
        let report = run_plan(&store, &plan);
        assert_eq!((report.operations, report.failed, report.not_swapped), (0, 2, 0), "{kind:?}");
        let history = std::fs::read(&path).expect("the file was written");
        linear::formats::load(&history[..], None).expect("the history is valid");
    }
}

#[test]
fn an_earlier_history_stays_if_the_run_cannot_start() {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, "earlier").expect("the file is written");
    let plan = Plan { history: Some(file.path().to_owned()), ..Plan::default() };
    run(&Http { servers: Vec::new(), timeout: MS }, &plan, |_| {}).expect_err("no servers");
    assert_eq!(std::fs::read_to_string(&file).expect("the file exists"), "earlier");
}

#[tokio::test]
async fn a_connection_that_was_closed_while_idle_is_replaced() -> anyhow::Result<()> {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let http = Http { servers: vec![listener.local_addr()?.to_string()], timeout: 60_000 * MS };
    let mut client = http.connect(0..1).await?.remove(0);
    drop(listener.accept().await?);
    tokio::spawn(async move {
        let mut stream = BufReader::new(listener.accept().await?.0);
        stream.fill_buf().await?;
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await
    });

    // The runtime polls its sockets while it waits.
    tokio::time::sleep(50 * MS).await;
    let result = client.operate(KvCall::Delete { key: "k".to_owned() }).await;
    assert_eq!(result, Ok(KvOutcome::Done {}));
    Ok(())
}

#[test]
fn history_reveals_lost_writes() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let check_history = |store: &FakeStore| {
        let path = folder.path().join("history.jsonl");
        let mix = "get=4,put=1,append=1,cas=1,delete=1".parse().expect("a mix");
        let work = Workload { mix, keys: 3, value_bytes: 0, ..Workload::default() };
        let plan = Plan {
            history: Some(path.clone()),
            work,
            threads: 2,
            ..plan(4, Length::Operations(600))
        };
        let report = run_plan(store, &plan);
        assert_eq!(report.operations + report.failed, 600);
        let file =
            std::io::BufReader::new(std::fs::File::open(path).expect("the file was written"));
        let loaded = linear::formats::load(file, None).expect("the history is valid");
        assert_eq!(loaded.history.len(), 600);
        assert_eq!(loaded.cut, None);
        linear::check(&loaded.history, linear::Budget::default())
    };
    let healthy_verdict = check_history(&FakeStore {
        failing_operations: 100..120,
        latency: MS,
        ..FakeStore::default()
    });
    assert!(
        matches!(healthy_verdict, Verdict::Linearizable { operations: 600, keys: 3, .. }),
        "{healthy_verdict:?}"
    );
    let lossy_verdict = check_history(&FakeStore { lose_every: Some(5), ..FakeStore::default() });
    assert!(matches!(lossy_verdict, Verdict::Violation(_)), "{lossy_verdict:?}");
}

#[test]
fn chart_and_text_contain_the_results() {
    let report = run_plan(
        &FakeStore { latency: MS, ..FakeStore::default() },
        &plan(8, Length::Time(1_200 * MS)),
    );
    assert!(report.slices.len() == 1 || report.slices.len() == 2, "{:?}", report.slices);
    assert!(report.per_second > 500.0 && report.seconds >= 1.2, "{report}");
    let text = report.to_string();
    assert!(text.contains("operations in 1.2 s") && text.contains("8 clients"), "{text}");
    let svg = kv_load::draw(&report).expect("the chart can be drawn");
    assert!(svg.starts_with("<svg") && svg.trim_end().ends_with("</svg>"));
    assert!(
        svg.contains("operations per second, 8 clients, get=1,put=1") && svg.contains("median"),
        "{svg}"
    );
}

#[test]
fn invalid_plans_are_rejected() {
    let mut invalid_plans = vec![
        Plan { clients: 0, ..Plan::default() },
        Plan { threads: 0, ..Plan::default() },
        Plan { length: Length::Operations(0), ..Plan::default() },
        Plan { work: Workload { keys: 0, ..Workload::default() }, ..Plan::default() },
    ];
    for rate in [0.0, -1.0, f64::NAN, f64::INFINITY] {
        invalid_plans.push(Plan { rate: Some(rate), ..Plan::default() });
    }
    for plan in invalid_plans {
        let result = run(&FakeStore::default(), &plan, |_| {});
        assert!(matches!(result, Err(LoadError::Plan(_))), "{plan:?}: {result:?}");
    }
    let bad_path_plan = Plan { history: Some("no/such/folder/h.jsonl".into()), ..Plan::default() };
    let error = run(&FakeStore::default(), &bad_path_plan, |_| {})
        .expect_err("the directory does not exist")
        .to_string();
    assert!(error.starts_with("cannot write the history to no/such/folder/h.jsonl: "), "{error}");
}

#[test]
fn operation_mixes_are_parsed() {
    for (text, normalized) in
        [("put", "put=1"), (" PUT = 2 , get=3,", "get=3,put=2"), ("cas=1,delete=0", "cas=1")]
    {
        assert_eq!(text.parse::<Mix>().expect(text).to_string(), normalized);
    }
    for (text, expected_error) in [
        ("", "the mix contains no operation"),
        ("put=0", "the mix contains no operation"),
        ("write=1", "unknown operation `write`"),
        ("put=-1", "invalid weight in `put=-1`"),
        ("put=1,put=2", "duplicate operation `put`"),
    ] {
        let error = text.parse::<Mix>().expect_err(text).to_string();
        assert!(error.starts_with(expected_error), "{error}");
    }
    assert_eq!("Skewed".parse().ok(), Some(KeyDistribution::Skewed));
}
