//! Plants a violation in a passing run to prove that the judge would catch it. Every full run ends
//! with this check.
//!
//! In a copy of the run, a second server becomes the leader ("coordinator" in traces) of the same
//! term. The judge reads the copy like any other run, and must report a violation of Election
//! Safety (E6).

use crate::line::PlantedLine;
use crate::reporting::judge;
use crate::reporting::report::{self, FailedRun};
use crate::running::run;
use crate::scenario::{Ending, Run, Scenario};
use anyhow::{Context, bail};
use tracecheck_schema::{Event, Record, Role, Server, Stamp, State, Term};

/// The rule that the planted violation breaks.
const RULE: &str = "E6";

/// The seed of the copied run.
const SEED: u64 = 0;

/// A run that has been changed to violate [`RULE`].
struct Planted<'a> {
    scenario: &'a Scenario,
    run: Run,
    /// What was changed.
    description: String,
}

struct Election {
    /// The position of its `CoordElected` record.
    index: usize,
    leader: Server,
    term: Term,
}

/// Plants a violation in the run of the first scenario that passes and contains an election.
pub(crate) fn plant_and_judge(scenarios: &[Scenario]) -> anyhow::Result<PlantedLine> {
    let planted = scenarios.iter().find_map(plant);
    let Planted { scenario, run, description } = planted.with_context(|| {
        format!(
            "no scenario passes with seed {SEED} and elects a leader, so there is no run in which \
             to plant a violation"
        )
    })?;

    // Judge the changed records from scratch.
    let run = Run::from_records(run.header, run.records, Ending::Completed);
    let prefix = format!("a second leader was planted in {}, but the judge", scenario.name);
    match &run.ending {
        Ending::Violation(violation) if violation.rule.id == RULE => {}
        Ending::Violation(violation) => {
            bail!("{prefix} reported {}, not {RULE}", violation.rule.id)
        }
        _ => bail!("{prefix} did not report a violation of {RULE}"),
    }

    let failure =
        judge::failure(scenario, &run).context("the run passed despite the planted violation")?;
    let failed =
        FailedRun { scenario, seed: SEED, run: &run, difference: None, command: None, trace: None };
    let report = report::render(&failed, &failure);
    Ok(PlantedLine {
        scenario: scenario.name.to_owned(),
        seed: SEED,
        rule: RULE.to_owned(),
        planted: description,
        report,
    })
}

/// Runs a scenario, and makes a second server the coordinator right after the first is elected.
/// Returns `None` if the run fails, elects nobody, or has no second voter.
fn plant(scenario: &Scenario) -> Option<Planted<'_>> {
    let mut run = run::run(scenario, SEED).ok()?;
    if judge::failure(scenario, &run).is_some() {
        return None;
    }
    let Election { index, leader, term } = first_election(&run.records)?;
    let before = &run.records[..=index];
    let rival = choose_rival(before, &run.header.voters, leader, term)?;

    let record = second_election(before, rival, run.records[index].t_ns, term)?;
    let stamp = record.at;
    run.records.insert(index + 1, record);
    renumber(&mut run.records, index + 1, stamp);
    let description = format!(
        "{rival} was also made coordinator of term {term}, right after {leader} was elected"
    );
    Some(Planted { scenario, run, description })
}

fn first_election(records: &[Record]) -> Option<Election> {
    records.iter().enumerate().find_map(|(index, record)| match record.event {
        Event::CoordElected { server_id, term } => {
            Some(Election { index, leader: server_id, term })
        }
        _ => None,
    })
}

/// Chooses another voter that has started. One that is already in this term is more plausible.
fn choose_rival(
    before: &[Record],
    voters: &[Server],
    leader: Server,
    term: Term,
) -> Option<Server> {
    let others = voters.iter().copied().filter(|server| *server != leader);
    let last_records = others.filter_map(|server| last_record_of(before, server));
    last_records.max_by_key(|last| last.state.is_some_and(|state| state.term == term))?.server()
}

fn last_record_of(records: &[Record], server: Server) -> Option<&Record> {
    records.iter().rev().find(|record| record.server() == Some(server))
}

/// Forges the record in which `server` is elected in `term`, to follow the records in `before`.
fn second_election(before: &[Record], server: Server, t_ns: u64, term: Term) -> Option<Record> {
    let last = last_record_of(before, server)?;
    let server_records = before.iter().rev().filter(|record| record.server() == Some(server));
    let state = server_records.filter_map(|record| record.state).next()?;
    Some(Record {
        at: Stamp { seq: last.at.seq + 1, ..last.at },
        t_ns,
        event: Event::CoordElected { server_id: server, term },
        state: Some(State { term, role: Role::Leader, leader_id: Some(server), ..state }),
        cause: None,
        clock: None,
    })
}

/// Increments the sequence numbers of the node's later records, and all references to them.
fn renumber(records: &mut [Record], planted_index: usize, stamp: Stamp) {
    let shift = |at: &mut Stamp| {
        if at.node == stamp.node && at.inc == stamp.inc && at.seq >= stamp.seq {
            at.seq += 1;
        }
    };
    for (index, record) in records.iter_mut().enumerate() {
        if index > planted_index {
            shift(&mut record.at);
        }
        if let Some(cause) = &mut record.cause {
            shift(cause);
        }
        // Vector clocks count records, so they would be wrong now. They are optional.
        record.clock = None;
        if let Event::RunEnd { records, .. } = &mut record.event {
            *records += 1;
        }
    }
}
