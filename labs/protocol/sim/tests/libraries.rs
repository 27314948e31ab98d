//! What a node's code can expect of tarpc, `tracing`, clocks and the disk.

use crate::{Case, ms};
use labrpc::schema::{Event, LEVEL_FIELD, format_fields};
use protocol::{Node, NodeId, Server, context, publish};
use protocol_sim::{Cluster, Rule, Test, Trace, Violation};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::{Instant, SystemTime, UNIX_EPOCH};
use tarpc::client::RpcError;
use tokio::time::sleep;
use tracing::field::Empty;
use tracing::{Instrument, Level, Span, debug, info, info_span, instrument, trace_span, warn};

const S1: NodeId = NodeId::Server(Server(1));

pub(crate) fn cases() -> Vec<Case> {
    let checked = |test, start, check: fn(&Trace<'_>)| {
        let rule = Rule::named("records", "The records are as expected.").check(move |trace| {
            check(trace);
            Ok::<_, Violation>(1)
        });
        Case { start, rules: vec![rule], ..Case::new(test) }
    };
    let fields = Test::new("tracing_01_fields", "Events have fields.", |cluster| async move {
        cluster.client(async |node| {
            let server = GuardedClient::from(node.connect(Server(1)));
            fields(async || server.handle(context()).await.expect("s1 replies")).await;
        });
    });
    let names = Test::new("tracing_02_names", "Names do not collide.", names);
    let crashes = Test::new("tracing_03_crashes", "A crashed node is silent.", crashes);
    vec![
        checked(fields, serve, agrees_with_tracing_subscriber),
        checked(names, |_| {}, names_are_kept_apart),
        checked(crashes, start_doomed, only_live_nodes_record),
        Case::new(Test::new("clock_01_offsets", "Each node has a wall clock.", clocks)),
    ]
}

#[tarpc::service]
trait Guarded {
    async fn handle();
}

#[derive(Clone)]
struct Handler {
    _guard: Rc<Guard>,
}

impl Guarded for Handler {
    async fn handle(self, _: tarpc::context::Context) {
        handle();
    }
}

fn serve(node: Node) {
    node.serve(Handler { _guard: Rc::new(Guard) }.serve());
}

#[instrument(fields(shadowed = "server"))]
fn handle() {
    info!("Handled");
}

#[instrument(level = "debug", fields(twice = r#type * 2, later), ret, err)]
fn instrumented(r#type: u8) -> Result<u8, std::fmt::Error> {
    Span::current().record("later", true);
    if r#type == 0 { Err(std::fmt::Error) } else { Ok(r#type) }
}

/// Uses every level, and every way to set a field. Only messages start with a capital letter.
async fn fields(call: impl AsyncFn()) {
    let outer = trace_span!("outer", early = 1, late = Empty, never = Empty, shadowed = Empty);
    let inner = info_span!(parent: &outer, "inner", hidden = 1, http.method = "get");
    outer.record("late", 2).record("early", 3).record("shadowed", "client").record("unknown", 4);
    call().instrument(inner.clone()).await;
    outer.record("late", 5);
    call().instrument(Span::none().or_current()).instrument(inner.clone()).await;
    warn!(parent: &inner, hidden = 2, "quoted-name" = ?Some(1), r#in = %"text", "Explicit");

    let entered = inner.enter();
    debug!(parent: None, level = 1, name = 2, span = 3, target = 4, "Root");
    let detached = async { tracing::trace!("Detached") }.in_current_span();
    info_span!("other", a = 1).in_scope(|| inner.in_scope(|| info!("Reentered")));
    assert!(instrumented(0).is_err() && instrumented(4).is_ok());
    drop(entered);
    let follower = info_span!("follower", b = 1).entered();
    follower.follows_from(&outer);
    info!(small = -1_i128, min = i128::MIN, max = u128::MAX, bytes = &[171_u8][..], "Integers");
    info!(nan = f64::NAN, infinite = f32::NEG_INFINITY, half = 0.5, none = None::<u8>, "Floats");
    let error = RpcError::Send(Box::new(io::Error::other("cause")));
    tracing::error!(error = &error as &dyn std::error::Error, "Failed");
    info!(message = "Named", c = 1);
    drop((follower, outer));
    detached.await;
}

/// Splits a line into its level, its message and its fields. The last of a name wins.
fn parse(line: &str) -> BTreeMap<&str, &str> {
    let (level, rest) = line.trim().split_once(' ').expect("a line has a level");
    let words = rest.split([' ', '{', '}']);
    let message = words.clone().find(|word| word.starts_with(char::is_uppercase));
    let fields = words.filter_map(|word| word.split_once('='));
    let fields = fields.map(|(name, value)| (name, value.trim_matches('"')));
    fields.chain([(LEVEL_FIELD, level), ("message", message.unwrap_or_default())]).collect()
}

fn agrees_with_tracing_subscriber(trace: &Trace<'_>) {
    let (reader, writer) = io::pipe().expect("a pipe");
    let format = tracing_subscriber::fmt().without_time().with_max_level(Level::TRACE);
    tracing::subscriber::with_default(format.with_writer(Arc::new(writer)).finish(), || {
        let program = std::pin::pin!(fields(async || handle()));
        assert!(program.poll(&mut Context::from_waker(Waker::noop())).is_ready());
    });
    let expected = io::read_to_string(reader).expect("the lines are text");
    assert_eq!((trace.events.len(), expected.lines().count()), (12, 12));
    for (event, line) in trace.events.iter().zip(expected.lines()) {
        let mut fields = event.fields.clone();
        fields.remove("node");
        let level = fields.remove(LEVEL_FIELD).unwrap_or("INFO".into());
        let level = level.as_str().expect("a level is text");
        let ours = format!("{level} {} {}", event.name, format_fields(&fields));
        assert_eq!(parse(&ours), parse(line));
    }
}

/// Describes the records that users' code causes.
fn lines(trace: &Trace<'_>) -> Vec<String> {
    let lines = trace.records.iter().filter_map(|record| match &record.event {
        Event::Logged { name, .. } if name.starts_with("raftlab::") => None,
        Event::Logged { name, fields, .. } => Some(format!("{name} {}", format_fields(fields))),
        Event::Published { fields } => Some(format!("state {}", format_fields(fields))),
        Event::SpanEnd { name, .. } => Some(format!("ends {name}")),
        Event::Printed { by, line } => Some(format!("{by} prints {line}")),
        _ => None,
    });
    lines.map(|line| line.trim().to_owned()).collect()
}

async fn names(cluster: Cluster) {
    let program = async {
        info!(message = "own", "Delivered");
        warn!(name: "Named", level = 1);
        info!("raftlab::level" = "ERROR", "raftlab::rule");
        publish!(message = 1, level = 2, name = 3);
    };
    // The test's span is entered on another node, and its parent has no other handle.
    let span = info_span!(parent: &info_span!("parent", message = 7), "child");
    cluster.client(async |_| program.instrument(span).await);
}

fn names_are_kept_apart(trace: &Trace<'_>) {
    let expected = [
        "Delivered message=own",
        "Named level=1 message=7 [WARN]",
        "user::raftlab::rule message=7 user::raftlab::level=ERROR",
        "state level=2 message=1 name=3",
        "ends child",
        "ends parent",
    ];
    assert_eq!(lines(trace), expected);
}

/// Leaves every kind of trace when it is dropped.
struct Guard;

impl Drop for Guard {
    fn drop(&mut self) {
        info_span!("drop").in_scope(|| info!("Dropped"));
        publish!(dropped = true);
        labrpc::print!("dropped");
        tokio::spawn(async { info!("Spawned") });
    }
}

/// Gives a handler, a waiting task and a writing task a guard each.
fn start_doomed(node: Node) {
    serve(node.clone());
    let [waiting, writing] = [Guard, Guard];
    tokio::spawn(async move { (std::future::pending::<()>().await, waiting) });
    tokio::spawn(async move {
        sleep(ms(10)).await;
        node.store(&1).await;
        drop(writing);
    });
}

async fn crashes(cluster: Cluster) {
    // By the test, after a write, after a sync, and by the node itself.
    cluster.sim.crash(S1);
    cluster.sim.crash_at_point(Server(2).into(), 1);
    cluster.sim.crash_at_point(Server(3).into(), 2);
    let sim = cluster.sim.clone();
    cluster.client(async move |node| {
        tokio::spawn(async move {
            let _guard = Guard;
            sleep(ms(1)).await;
            labrpc::print!("last words");
            sim.crash(node.id());
            std::future::pending::<()>().await;
        });
    });
    sleep(ms(100)).await;
}

/// Each server drops one guard after its restart. The others last until the run ends.
fn only_live_nodes_record(trace: &Trace<'_>) {
    let mut lines = lines(trace);
    assert_eq!(lines.remove(0), "c1 prints last words");
    assert_eq!(lines.len(), 3 * 5, "{lines:?}");
    assert!(trace.events.iter().all(|event| event.node.server().is_some()));
}

async fn clocks(cluster: Cluster) {
    let seconds = || SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs();
    let (sim, start, instant) = (&cluster.sim, seconds(), Instant::now());
    for (offset, expected) in [(-90, start - 90), (i64::MIN, 0), (i64::MAX, 1 << 62), (0, start)] {
        sim.set_clock(S1, offset);
        sim.crash(S1);
        cluster.restart(Server(1));
        let task = sim.on_sync(S1, || tokio::spawn(async move { (seconds(), Instant::now()) }));
        assert_eq!(task.await.expect("s1 is up"), (expected, instant));
        let readings = [S1, Server(2).into()].map(|node| sim.on_sync(node, seconds));
        assert_eq!((readings, seconds()), ([expected, start], start));
    }
    sim.on_sync(S1, || {
        sim.set_clock(S1, 5);
        assert_eq!(seconds(), start + 5);
    });
}
