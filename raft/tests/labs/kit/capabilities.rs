//! Tests of the kit: the trial by which a real server detects labs 3A and 4A. `cargo kit variants`
//! also runs it on every variant.

use anyhow::ensure;
use raft::capabilities::{changes_members, confirms_read};
use raft::core::{
    ChangeError, Config, Core, Effect, Input, Log, Membership, Saved, Server, State, Timer,
};
use raft::isolated_core::{AnyCore, StartedCore};

/// How a core differs from the reference.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Quirk {
    /// Handles requests only at its next quorum check.
    WaitsForTimer,
    /// Refuses its first change or transfer.
    StartsBusy,
    /// Cannot run with `Config::members`, like the stubs of lab 4A.
    LacksMembership,
    /// Never answers a read.
    LacksReads,
}

struct QuirkyCore {
    core: Core,
    quirk: Quirk,
    is_dead: bool,
    /// The requests that it has postponed or refused.
    requests: Vec<Input>,
}

fn starter(quirk: Quirk) -> impl Fn(Server, Config) -> StartedCore {
    move |me, config| {
        let is_dead = quirk == Quirk::LacksMembership && config.members;
        let (core, effects) = Core::restore(me, config, Saved::default());
        (Box::new(QuirkyCore { core, quirk, is_dead, requests: Vec::new() }), effects)
    }
}

impl AnyCore for QuirkyCore {
    fn step(&mut self, input: &Input, out: &mut Vec<Effect>) {
        match (self.quirk, input) {
            _ if self.is_dead => {}
            (Quirk::LacksReads, Input::Read { .. }) => {}
            (
                Quirk::WaitsForTimer,
                Input::Read { .. } | Input::Change { .. } | Input::Transfer { .. },
            ) => self.requests.push(input.clone()),
            (Quirk::WaitsForTimer, Input::Timer(Timer::Quorum)) => {
                self.core.step(input.clone(), out);
                for request in self.requests.drain(..) {
                    self.core.step(request, out);
                }
            }
            (Quirk::StartsBusy, Input::Change { id, .. } | Input::Transfer { id, .. })
                if self.requests.is_empty() =>
            {
                self.requests.push(input.clone());
                out.push(Effect::Settled { id: *id, result: Err(ChangeError::Busy) });
            }
            _ => self.core.step(input.clone(), out),
        }
    }

    fn state(&self) -> State {
        self.core.state()
    }

    fn membership(&self) -> &Membership {
        self.core.membership()
    }

    fn log(&self) -> &Log {
        self.core.log()
    }
}

fn ensure_trials(cases: &[(Quirk, bool, bool)]) -> anyhow::Result<()> {
    let run = |&(quirk, ..): &(Quirk, bool, bool)| {
        (quirk, confirms_read(&starter(quirk)), changes_members(&starter(quirk)))
    };
    let found = Vec::from_iter(cases.iter().map(run));
    ensure!(found == cases, "(core, reads, changes members): {found:?}; expected {cases:?}");
    Ok(())
}

pub(super) fn trial_accepts_slow_cores() -> anyhow::Result<()> {
    ensure_trials(&[(Quirk::WaitsForTimer, true, true), (Quirk::StartsBusy, true, true)])
}

pub(super) fn trial_tests_each_part_alone() -> anyhow::Result<()> {
    ensure_trials(&[(Quirk::LacksMembership, true, false), (Quirk::LacksReads, false, true)])
}
