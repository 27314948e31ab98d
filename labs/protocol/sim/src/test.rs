//! Runs tests in the labs' harness.

use crate::cluster::{Additions, Cluster, Layout};
use crate::table::{self, Row, Story};
use crate::verdicts::{self, LINEARIZABILITY};
use labrpc::LocalBoxFuture;
use labrpc::schema::RunId;
use labrpc_sim::{Link, Options, Sim};
use protocol::{Node, Rule, Server};
use scenario::{Run, Scenario, ScenarioResult, Setting};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::process::ExitCode;
use std::rc::Rc;
use std::sync::OnceLock;
use std::time::Duration;
use tracecheck_rules::recorded::{rules_event, settled_event};

/// A scenario: a story that runs with many seeds. When it ends, so do all faults.
pub struct Test {
    name: &'static str,
    description: &'static str,
    layout: Layout,
    points: u32,
    /// The rules that may have nothing to check.
    optional_rules: &'static [&'static str],
    own_rules: Option<Vec<Rule>>,
    body: Body,
}

enum Body {
    Seeded(Box<dyn Fn(Cluster) -> LocalBoxFuture<'static, ()> + Send + Sync>),
    Table(fn() -> Vec<Row>),
}

impl Test {
    /// Creates a test with three servers. Its name is the part, a number and a topic, such as
    /// `broadcast_01_faults`.
    pub fn new<F>(name: &'static str, description: &'static str, body: fn(Cluster) -> F) -> Test
    where
        F: Future<Output = ()> + 'static,
    {
        let story = Box::new(move |cluster| Box::pin(body(cluster)) as _);
        Test::with_body(name, description, Body::Seeded(story))
    }

    /// Creates a test without seeds, which plays each row once. It stops at the first row that
    /// fails, and its report and its trace show that row alone.
    pub fn table(name: &'static str, description: &'static str, rows: fn() -> Vec<Row>) -> Test {
        Test::with_body(name, description, Body::Table(rows))
    }

    fn with_body(name: &'static str, description: &'static str, body: Body) -> Test {
        let layout = Layout::default();
        Test { name, description, layout, points: 0, optional_rules: &[], own_rules: None, body }
    }

    /// Returns its name.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Sets the number of servers.
    #[must_use]
    pub fn servers(mut self, servers: u8) -> Test {
        self.layout.servers = servers;
        self
    }

    /// Makes every crash final, and lets the adversary crash at most `max_crashed` servers. By
    /// default, all servers come back.
    #[must_use]
    pub fn crash_stop(mut self, max_crashed: usize) -> Test {
        self.layout.model.max_crashed = Some(max_crashed);
        self
    }

    /// Limits the adversary to `max_faulty` servers at a time that are down, paused, slow or cut off.
    /// Single messages can still be lost, late or repeated anywhere.
    #[must_use]
    pub fn max_faulty(mut self, max_faulty: usize) -> Test {
        self.layout.model.max_faulty = Some(max_faulty);
        self
    }

    /// Keeps the adversary from crashing, pausing or isolating these servers, such as a view server.
    #[must_use]
    pub fn sparing(mut self, servers: &[Server]) -> Test {
        self.layout.model.spared = servers.to_vec();
        self
    }

    /// Makes every link deliver its messages in order and at most once. It can still lose them.
    #[must_use]
    pub fn fifo(mut self) -> Test {
        self.layout.is_fifo = true;
        self
    }

    /// Sets the points that the grader awards if all seeds pass.
    #[must_use]
    pub fn points(self, points: u32) -> Test {
        Test { points, ..self }
    }

    /// Names the rules that may have nothing to check in this test. Any other rule that checks
    /// nothing fails it.
    #[must_use]
    pub fn not_exercising(self, optional: &'static [&'static str]) -> Test {
        Test { optional_rules: optional, ..self }
    }

    /// Judges this test by these rules, in place of the suite's.
    #[must_use]
    pub fn rules(self, rules: Vec<Rule>) -> Test {
        Test { own_rules: Some(rules), ..self }
    }

    /// Runs the test's own code on the servers, in place of the suite's.
    #[must_use]
    pub fn starting(mut self, start: fn(Node)) -> Test {
        self.layout.own_start = Some(start);
        self
    }

    fn rules_in<'a>(&'a self, suite: &'a Suite) -> &'a [Rule] {
        self.own_rules.as_ref().unwrap_or(&suite.rules)
    }

    fn required_rules(&self, suite: &Suite) -> Vec<&'static str> {
        let ids = self.rules_in(suite).iter().map(|rule| rule.info.id);
        ids.filter(|id| !self.optional_rules.contains(id)).collect()
    }

    fn scenario(&self, suite: &Suite) -> Scenario {
        Scenario {
            name: self.name,
            part: part_of(self.name),
            sentence: self.description,
            source: "tests/labs",
            points: self.points,
            rules: self.required_rules(suite).leak(),
            seeded: matches!(self.body, Body::Seeded(_)),
            run,
        }
    }
}

/// Returns the part of a test's name before its number: `broadcast` for `broadcast_01_faults`.
fn part_of(name: &str) -> &str {
    for (index, _) in name.match_indices('_') {
        if name[index + 1..].starts_with(|character: char| character.is_ascii_digit()) {
            return &name[..index];
        }
    }
    name
}

/// All tests of the program, and the rules that judge them by default.
struct Suite {
    rules: Vec<Rule>,
    tests: Vec<Test>,
}

static SUITE: OnceLock<Suite> = OnceLock::new();

/// The `main` of a test target with `harness = false`. `start` starts a server, at first and after
/// each crash.
pub fn main(start: fn(Node), rules: Vec<Rule>, tests: Vec<Test>) -> ExitCode {
    if let Some(name) = repeated_name(&rules, &tests) {
        eprintln!(
            "error: the name `{name}` is already in use. Give each rule and each test a name of \
             its own"
        );
        return ExitCode::from(2);
    }

    protocol::install_subscriber();
    crate::offer(&[]);
    crate::apart::SERVER_CODE.get_or_init(|| start);
    let suite = SUITE.get_or_init(|| Suite { rules, tests });
    let scenarios: Vec<_> = suite.tests.iter().map(|test| test.scenario(suite)).collect();
    scenario::main(&scenarios, Vec::new())
}

/// Returns a name that occurs twice among these rules, the judge's rules and the tests.
fn repeated_name(rules: &[Rule], tests: &[Test]) -> Option<&'static str> {
    let mut seen: BTreeSet<&str> =
        tracecheck::rules().iter().chain([&LINEARIZABILITY]).map(|rule| rule.id).collect();
    let mut names = rules.iter().map(|rule| rule.info.id).chain(tests.iter().map(Test::name));
    names.find(|name| !seen.insert(name))
}

/// Runs the test that the harness has selected, and judges it.
fn run(seed: u64) -> Run {
    let suite = SUITE.get().expect("`main` has set the suite");
    let test = suite.tests.iter().find(|test| Some(test.name) == scenario::running());
    let test = test.expect("the harness runs one of the suite's tests");
    let play = |servers: Option<u8>, story: Story| {
        let servers = servers.unwrap_or(test.layout.servers);
        let layout = Layout { servers, model: test.layout.model.clone(), ..test.layout };
        run_story(RunId { name: test.name.to_owned(), seed }, layout, test.rules_in(suite), story)
    };
    match &test.body {
        Body::Seeded(story) => play(None, Box::new(story)),
        Body::Table(rows) => table::play_all(rows(), &test.required_rules(suite), play),
    }
}

/// Runs a story with a new cluster, and judges it.
fn run_story(id: RunId, layout: Layout, rules: &'static [Rule], story: Story) -> Run {
    let header = protocol::header(id, layout.servers);
    let additions = Rc::new(Additions::default());
    let setting =
        Setting { header, link: Link::reliable(), options: Options::default(), without: &[] };

    // The harness creates the simulation, but `tracing` events must be directed to it beforehand.
    // The body therefore stores it in a slot, where the source of recorders finds it.
    let sim_slot = Rc::new(RefCell::new(None::<Sim>));
    let body = {
        let sim_slot = sim_slot.clone();
        let additions = additions.clone();
        async move |sim: Sim| {
            // `std::time::Instant` would still show the time at which the previous row ended.
            sim.advance(Duration::ZERO);
            sim_slot.replace(Some(sim.clone()));
            sim.controller().record(rules_event(rules), None, None);
            let cluster = Cluster::start(sim, &layout, additions);
            let adversary = cluster.adversary.clone();
            adversary.supervise(Box::pin(play_story(story, cluster))).await
        }
    };
    let recorder = move || sim_slot.borrow().as_ref().map(Sim::current_recorder);
    let mut run = protocol::record_with(recorder, || scenario::judged(setting, |_| {}, body));

    // Drop the device to break a reference cycle: it may hold the cluster that holds it.
    additions.device.take();
    verdicts::add(&mut run, rules, &additions);
    run
}

/// Plays a test's story, ends all faults, and lets the cluster settle.
async fn play_story(story: Story, cluster: Cluster) -> ScenarioResult {
    story(cluster.clone()).await;
    let result = cluster.settle().await;
    cluster.sim.controller().record(settled_event(), None, None);
    result
}
