//! Runs tests in the labs' harness, and adds the rules' verdicts to each run.

use crate::cluster::{Cluster, Histories, current_recorder};
use crate::rule::Rule;
use crate::trace::{Trace, Violation};
use labrpc::LocalBoxFuture;
use labrpc::schema::RunId;
use labrpc_sim::{Link, Options, Sim};
use protocol::Node;
use scenario::{Ending, Run, Scenario, Setting};
use std::cell::RefCell;
use std::process::ExitCode;
use std::rc::Rc;
use std::sync::OnceLock;
use tracecheck::{RuleInfo, Verdict};

static LINEARIZABILITY: RuleInfo = RuleInfo::custom(
    "linearizability",
    "Every operation appears to take effect at one instant between its call and its return.",
    "",
);

/// A scenario: a story that runs with many seeds. When it ends, so do all faults.
pub struct Test {
    name: &'static str,
    description: &'static str,
    servers: u8,
    points: u32,
    optional: &'static [&'static str],
    story: Box<dyn Fn(Cluster) -> LocalBoxFuture<'static, ()> + Send + Sync>,
}

impl Test {
    /// Creates a test with three servers. Its name is the part, a number and a topic, such as
    /// `broadcast_01_faults`.
    pub fn new<F>(name: &'static str, description: &'static str, body: fn(Cluster) -> F) -> Test
    where
        F: Future<Output = ()> + 'static,
    {
        let body = Box::new(move |cluster| Box::pin(body(cluster)) as _);
        Test { name, description, servers: 3, points: 0, optional: &[], story: body }
    }

    /// Sets the number of servers.
    #[must_use]
    pub fn servers(self, servers: u8) -> Test {
        Test { servers, ..self }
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
        Test { optional, ..self }
    }

    fn scenario(&self, rules: &[Rule]) -> Scenario {
        let is_number = |index: &usize| {
            self.name[index + 1..].starts_with(|character: char| character.is_ascii_digit())
        };
        let end = self.name.match_indices('_').map(|(index, _)| index).find(is_number);
        let required =
            rules.iter().map(|rule| rule.info.id).filter(|id| !self.optional.contains(id));
        Scenario {
            name: self.name,
            part: &self.name[..end.unwrap_or(self.name.len())],
            sentence: self.description,
            source: "tests/labs",
            points: self.points,
            rules: required.collect::<Vec<_>>().leak(),
            seeded: true,
            run,
        }
    }
}

struct Suite {
    start: fn(Node),
    rules: Vec<Rule>,
    tests: Vec<Test>,
}

static SUITE: OnceLock<Suite> = OnceLock::new();

/// The `main` of a test target with `harness = false`. `start` starts a server, at first and after
/// each crash.
pub fn main(start: fn(Node), rules: Vec<Rule>, tests: Vec<Test>) -> ExitCode {
    let mut names: Vec<&str> =
        tracecheck::rules().iter().chain([&LINEARIZABILITY]).map(|rule| rule.id).collect();
    for name in rules.iter().map(|rule| rule.info.id).chain(tests.iter().map(|test| test.name)) {
        if names.contains(&name) {
            eprintln!(
                "error: the name `{name}` is already in use. Give each rule and each test a name \
                 of its own"
            );
            return ExitCode::from(2);
        }
        names.push(name);
    }
    protocol::install_subscriber();
    let suite = SUITE.get_or_init(|| Suite { start, rules, tests });
    let scenarios: Vec<_> = suite.tests.iter().map(|test| test.scenario(&suite.rules)).collect();
    scenario::main(&scenarios, Vec::new())
}

fn run(seed: u64) -> Run {
    let suite = SUITE.get().expect("`main` has set the suite");
    let test = suite.tests.iter().find(|test| Some(test.name) == scenario::running());
    let test = test.expect("the harness runs one of the suite's tests");
    let header = protocol::header(RunId { name: test.name.to_owned(), seed }, test.servers);
    let histories = Histories::default();
    let world = Rc::new(RefCell::new(None::<Sim>));
    let shared_histories = histories.clone();
    let shared_world = world.clone();
    let body = async move |sim: Sim| {
        shared_world.replace(Some(sim.clone()));
        let cluster = Cluster::start(sim, test.servers, suite.start, shared_histories);
        (test.story)(cluster.clone()).await;
        cluster.settle().await
    };
    let setting =
        Setting { header, link: Link::reliable(), options: Options::default(), without: &[] };
    let recorder = move || world.borrow().as_ref().map(current_recorder);
    let mut run = protocol::record_with(recorder, || scenario::judged(setting, |_| {}, body));
    // The only expectation is that clients return, and by then the servers have had their time.
    let is_complete = matches!(run.ending, Ending::Completed | Ending::Expectation(_));
    let trace = Trace::new(&run.records, &run.header.servers, is_complete);
    let mut results: Vec<_> =
        suite.rules.iter().map(|rule| (&rule.info, rule.judge(&trace))).collect();
    results.extend(histories.borrow().iter().map(|judge| {
        let no_result_error =
            || Violation::undecided("no operation in the history returned a result.".to_owned());
        (
            &LINEARIZABILITY,
            judge().and_then(|count| if count > 0 { Ok(count) } else { Err(no_result_error()) }),
        )
    }));
    for (rule, result) in results {
        let verdict = verdict(&run, rule, result);
        run.verdicts.push(rule, verdict);
    }
    stop_at_first_violation(&mut run);
    run
}

fn verdict(run: &Run, rule: &'static RuleInfo, result: Result<usize, Violation>) -> Verdict {
    match result {
        Ok(0) => Verdict::Vacuous,
        Ok(count) => Verdict::Pass(count as u64),
        Err(Violation { message, is_undecided: true, .. }) => {
            Verdict::Unknown(tracecheck::escape_control(&message))
        }
        Err(Violation { message, mut witnesses, .. }) => {
            witnesses.sort_by_cached_key(|witness| {
                run.records.iter().position(|record| record.at == witness.at)
            });
            for witness in &mut witnesses {
                witness.note = tracecheck::escape_control(&witness.note);
            }
            let sentence = tracecheck::escape_control(&message);
            Verdict::Fail(tracecheck::Violation {
                rule,
                sentence,
                witnesses,
                expected: None,
                loses_data: false,
            })
        }
    }
}

/// What follows a violation is often only its consequence, including a timeout or a panic.
fn stop_at_first_violation(run: &mut Run) {
    // A violation that only the complete run shows, such as a missing event, needs all records.
    let end = |violation: &tracecheck::Violation| {
        let last = violation
            .witnesses
            .last()
            .and_then(|last| run.records.iter().position(|record| record.at == last.at));
        let rule = SUITE
            .get()
            .and_then(|suite| suite.rules.iter().find(|rule| rule.info == *violation.rule));
        let is_shown = |last: &usize| {
            let trace = Trace::new(&run.records[..=*last], &run.header.servers, false);
            rule.is_none_or(|rule| rule.judge(&trace).is_err())
        };
        last.filter(is_shown).map_or(run.records.len(), |last| last + 1)
    };
    let first = run
        .verdicts
        .failed()
        .map(|violation| (end(violation), violation))
        .min_by_key(|(end, _)| *end);
    let Some((end, violation)) = first else { return };
    run.ending = Ending::Violation(violation.clone());
    run.records.truncate(end);
    run.virtual_ns = run.records.last().map_or(0, |record| record.t_ns);
}
