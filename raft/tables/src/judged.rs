//! Plays rows in a simulated world, where their steps are recorded and judged.

use crate::cluster::{Cluster, position};
use crate::set::Set;
use crate::{Part, Row, has_passed};
use labrpc::Recorder;
use labrpc::schema::{Event, Header, Record, RunId, SCHEMA, Stamp};
use labrpc_sim::{Link, Options, Sim};
use monitors::raft::Ballots;
use raft::core::{Config, Effect, Index, Input, Membership, Ms, Saved, Server};
use raft::isolated_core::{AnyCore, start_in_process, start_isolated};
use raft::observe::{Observer, Step};
use scenario::{Abort, Ending, Expectation, Run, Setting};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use tracecheck_judge::Witness;

/// Plays rows until one fails. Returns the run of that row, or of the last one.
pub(crate) fn play_all(name: &'static str, rows: Vec<Row>) -> Run {
    let mut last = None;
    for row in rows {
        if !has_passed(last.insert(play(name, row))) {
            break;
        }
    }
    last.expect("a table has rows")
}

/// Plays a row. If it fails, the report starts with the row's description.
pub(crate) fn play(name: &'static str, row: Row) -> Run {
    let Row { description, servers, config, play } = row;
    let evidence = Rc::<RefCell<Evidence>>::default();
    let observer = evidence.clone();
    let observe = move |record: &Record| observer.borrow_mut().observe(record);
    let mut run = scenario::judged(setting(name, servers, &config), observe, async move |sim| {
        let trace = Trace { sim, servers: Vec::new(), evidence };
        play(&mut Cluster::start(servers, &config, Some(trace)))
    });
    match &mut run.ending {
        Ending::Violation(failure) => failure.sentence.insert_str(0, &(description + " ")),
        Ending::Expectation(failure) => failure.sentence.insert_str(0, &(description + " ")),
        Ending::Aborted(Abort::Panic { message, .. }) => *message += &format!(". {description}"),
        _ => {}
    }
    run
}

/// Sends a request to a process with the student's code. Returns `None` if that code runs in this
/// process, and the failed run if it ended the other one.
pub(crate) fn ask_other_process(
    name: &'static str,
    request: Vec<u8>,
) -> Option<Result<Vec<u8>, Box<Run>>> {
    let mut transport = scenario::connect(0)?;
    let response = Rc::<RefCell<Option<Vec<u8>>>>::default();
    let slot = response.clone();
    let setting = setting(name, Set::first(1), &Part::Elections.config(Set::first(1)));
    let run = scenario::judged(
        setting,
        |_| {},
        async move |_| {
            slot.replace(Some(transport(&request)));
            Ok(())
        },
    );
    Some(response.take().ok_or_else(|| Box::new(run)))
}

fn setting(name: &str, servers: Set, config: &Config) -> Setting {
    let header = Header {
        schema: SCHEMA,
        run: RunId { name: name.to_owned(), seed: 0 },
        kit: env!("CARGO_PKG_VERSION").to_owned(),
        servers: servers.iter().collect(),
        voters: config.voters.iter().copied().collect(),
        scripted: Vec::new(),
        durability: config.durability,
    };
    Setting { header, link: Link::reliable(), options: Options::default(), without: &[] }
}

/// The records that a report may need.
#[derive(Default)]
struct Evidence {
    ballots: Ballots,
    /// The commits by leaders, with their indexes, and the confirmations of reads.
    decisions: Vec<(Stamp, Option<Index>)>,
}

impl Evidence {
    fn observe(&mut self, record: &Record) {
        self.ballots.observe(record);
        match record.event {
            Event::CoordCommit { index, .. } => self.decisions.push((record.at, Some(index))),
            Event::ReadPoint { .. } => self.decisions.push((record.at, None)),
            _ => {}
        }
    }
}

/// The cores of a row that is recorded. Each one runs in its own process if the grader asks for it.
pub(crate) struct Trace {
    sim: Sim,
    servers: Vec<(Box<dyn AnyCore>, Observer, Recorder)>,
    evidence: Rc<RefCell<Evidence>>,
}

impl Trace {
    /// Starts the next server, and returns its first effects.
    pub(crate) fn start(&mut self, me: Server, config: &Config) -> Vec<Effect> {
        let recorder = self.sim.start(me.into()).recorder().clone();
        let saved = Saved::default();
        let (core, effects) = self.sim.on_sync(me.into(), || match scenario::connect(0) {
            Some(transport) => start_isolated(me, config, &saved, true, transport),
            None => start_in_process(me, config.clone(), saved.clone()),
        });
        let observer =
            Observer::new(me).with_members(&Membership::of(config.voters.iter().copied()));
        observer.started(core.state(), &saved, &effects, &recorder);
        self.servers.push((core, observer, recorder));
        effects
    }

    pub(crate) fn core(&self, server: Server) -> &dyn AnyCore {
        &*self.servers[position(server)].0
    }

    /// Steps a core, and records the step if `check` accepts its effects.
    pub(crate) fn step(
        &mut self,
        me: Server,
        input: &Input,
        cause: Option<Stamp>,
        effects: &mut Vec<Effect>,
        check: &dyn Fn(&[Effect]),
    ) {
        // Steps get different times, so that they can be told apart in the trace.
        self.wait(1);
        let (core, observer, recorder) = &mut self.servers[position(me)];
        let before = core.state();
        self.sim.on_sync(me.into(), || {
            core.step(input, effects);
            check(effects);
        });
        let (after, membership, log) = (core.state(), core.membership(), core.log());
        observer.observe(Step { input, cause, before, effects, after, membership, log }, recorder);
    }

    pub(crate) fn record(&self, server: Server, event: Event) -> Stamp {
        self.servers[position(server)].2.record(event, None, None)
    }

    pub(crate) fn wait(&self, ms: Ms) {
        self.sim.advance(Duration::from_millis(ms));
    }

    pub(crate) fn partition(&self, servers: Set, connected: Set) {
        self.sim.partition(&Vec::from_iter(servers.iter()), &[&Vec::from_iter(connected.iter())]);
    }
}

/// Evidence for reports. Without a trace, there is none.
impl Cluster {
    pub(crate) fn last_record(&self, server: Server) -> Option<Stamp> {
        self.trace.as_ref()?.servers[position(server)].2.last()
    }

    /// Returns the last record of each of these servers.
    pub(crate) fn witnesses(&self, servers: Set) -> Vec<Witness> {
        let stamps = servers.iter().filter_map(|server| self.last_record(server));
        stamps.map(|at| Witness { at, note: "its last event".to_owned() }).collect()
    }

    /// Returns the record of the last commit of `index`, or of the last read if that is `None`.
    pub(crate) fn decision_without_quorum(&self, index: Option<Index>) -> Vec<Witness> {
        let Some(trace) = &self.trace else { return Vec::new() };
        let evidence = trace.evidence.borrow();
        let decision = evidence.decisions.iter().rfind(|(_, decided)| *decided == index);
        Vec::from_iter(decision.map(|(at, _)| Witness { at: *at, note: "no quorum".to_owned() }))
    }

    /// Adds to a failure who refused to vote for these servers, and who believes that it leads.
    pub(crate) fn explain_election(&self, candidates: Set, failure: Expectation) -> Expectation {
        let Some(trace) = &self.trace else { return failure };
        trace.evidence.borrow().ballots.explain(&Vec::from_iter(candidates.iter()), failure)
    }
}
