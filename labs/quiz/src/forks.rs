//! Replays a run with each change that can affect it. All questions are based on these replays.

use crate::changed::{ChangeId, UNCHANGED};
use crate::fork::Fork;
use crate::maker::QuestionGenerator;
use crate::played::{
    ChangeEffect, Failures, ForkOutcomes, Outcomes, ReplayedRun, Run, consequence,
};
use crate::run::Trace;
use labs::error::CliError;
use std::collections::BTreeMap;
use tracecheck::schema::Record;

impl QuestionGenerator {
    /// Replays the run with each change that can affect it.
    pub(crate) fn replay_with_changes(&mut self, run: Run) -> Result<ReplayedRun, CliError> {
        let run = if self.with_scripts { self.as_script(&run)? } else { run };
        let records = run.trace.records();
        let changes = self.reachable_changes(&run)?;
        let effects = self.measure_effects(&run, &records, &changes)?;

        // Group the changes by their fork, and then by their outcome there. Forks at one position
        // can be in different steps: one change extends a step, and another alters the next.
        let mut groups: BTreeMap<Fork, Outcomes> = BTreeMap::new();
        for (change, effect) in &effects {
            let Some((fork, outcome)) = &effect.fork else { continue };
            groups.entry(*fork).or_default().entry(outcome.clone()).or_default().push(*change);
        }

        // Drop the outcomes that read the same as that of the unchanged code.
        let mut forks = Vec::new();
        for (fork, mut outcomes) in groups {
            outcomes.remove(&fork.outcome(&records[fork.position..]));
            forks.push(ForkOutcomes { fork, outcomes });
        }
        Ok(ReplayedRun { run, records, forks, effects })
    }

    /// Returns this run's forks that no question has used yet. Forks in functions that have not
    /// been asked about come first.
    pub(crate) fn unused_forks<'a>(&mut self, replayed: &'a ReplayedRun) -> Vec<&'a ForkOutcomes> {
        let mut forks: Vec<_> = replayed.forks.iter().collect();
        forks.retain(|ForkOutcomes { fork, .. }| {
            !self.used_forks.contains(&replayed.fork_id(*fork))
        });
        self.rng.shuffle(&mut forks);
        forks.sort_by_key(|ForkOutcomes { outcomes, .. }| {
            self.used_functions.contains(&self.function_name(outcomes))
        });
        forks
    }

    /// Replays the run with each of these changes, and compares it with the original `records`.
    fn measure_effects(
        &self,
        run: &Run,
        records: &[Record],
        changes: &[ChangeId],
    ) -> Result<BTreeMap<ChangeId, ChangeEffect>, CliError> {
        self.replay_each(run, changes, |replay: Trace| {
            let mut effect = ChangeEffect {
                fork: None,
                rule_consequence: consequence(&replay.line, Failures::RulesOnly),
                consequence: consequence(&replay.line, Failures::All),
            };
            if let Some((index, changed_records)) = run.trace.diverges_from(&replay)
                && let Some(fork) = Fork::at(records, index, &changed_records)
            {
                effect.fork = Some((fork, fork.outcome(&changed_records)));
            }
            Some(effect)
        })
    }

    /// Whether the original code and these changes behave the same when rerun. If a program depends
    /// on the clock or on hash map order, questions about it have no single correct answer.
    pub(crate) fn is_repeatable(
        &self,
        replayed: &ReplayedRun,
        changes: &[ChangeId],
    ) -> Result<bool, CliError> {
        // Rerun the original code. A replay that gives no result counts as different.
        let mut replays = self.replay_each(&replayed.run, &[UNCHANGED], Some)?;
        let Some(replay) = replays.remove(&UNCHANGED) else { return Ok(false) };
        if !replay.is_same_as(&replayed.run.trace) {
            return Ok(false);
        }

        // Rerun the changes.
        let effects = self.measure_effects(&replayed.run, &replayed.records, changes)?;
        Ok(changes.iter().all(|change| effects.get(change) == replayed.effects.get(change)))
    }

    /// Records what a question was about, so that it is not asked again.
    pub(crate) fn mark_used(&mut self, replayed: &ReplayedRun, fork: Fork, outcomes: &Outcomes) {
        self.used_functions.push(self.function_name(outcomes));
        self.used_forks.insert(replayed.fork_id(fork));
    }

    /// Returns the function that contains the first change that leads to one of these outcomes.
    fn function_name(&self, outcomes: &Outcomes) -> String {
        let Some(change) = outcomes.values().flatten().next() else { return String::new() };
        self.change(*change).function.clone()
    }
}
