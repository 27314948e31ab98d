//! Replays a run with each change that can affect it. All questions are based on these replays.

use crate::changed::UNCHANGED;
use crate::fork::Fork;
use crate::maker::QuestionGenerator;
use crate::played::{ChangeEffect, Failures, Outcomes, ReplayedRun, Run, consequence};
use crate::run::Trace;
use labs::error::CliError;
use std::collections::BTreeMap;
use tracecheck::schema::Record;

impl QuestionGenerator {
    /// Replays the run with each change that can affect it.
    pub(crate) fn replay_with_changes(&mut self, run: Run) -> Result<ReplayedRun, CliError> {
        let run = if self.with_scripts { self.as_script(&run)? } else { run };
        let records = run.trace.records();
        let numbers = self.reachable_changes(&run)?;
        let effects = self.measure_effects(&run, &records, &numbers)?;

        // Group the changes by where they first make a difference, and then by its outcome.
        let mut forks: BTreeMap<usize, (Fork, Outcomes)> = BTreeMap::new();
        for (number, effect) in &effects {
            let Some((fork, outcome)) = &effect.fork else { continue };
            let (_, outcomes) = forks.entry(fork.position).or_insert((*fork, Outcomes::new()));
            outcomes.entry(outcome.clone()).or_default().push(*number);
        }

        // Drop the outcomes that read the same as that of the unchanged code.
        let mut forks: Vec<(Fork, Outcomes)> = forks.into_values().collect();
        for (fork, outcomes) in &mut forks {
            outcomes.remove(&fork.outcome(&records[fork.position..]));
        }
        Ok(ReplayedRun { run, records, forks, effects })
    }

    /// Returns this run's forks that no question has used yet. Forks in functions that have not
    /// been asked about come first.
    pub(crate) fn unused_forks<'a>(
        &mut self,
        replayed: &'a ReplayedRun,
    ) -> Vec<&'a (Fork, Outcomes)> {
        let mut forks: Vec<_> = replayed.forks.iter().collect();
        forks.retain(|(fork, _)| !self.used_forks.contains(&replayed.fork_id(*fork)));
        self.rng.shuffle(&mut forks);
        forks.sort_by_key(|(_, outcomes)| {
            self.used_functions.contains(&self.function_name(outcomes))
        });
        forks
    }

    /// Replays the run with each of these changes, and compares it with the original `records`.
    fn measure_effects(
        &self,
        run: &Run,
        records: &[Record],
        numbers: &[usize],
    ) -> Result<BTreeMap<usize, ChangeEffect>, CliError> {
        self.replay_each(run, numbers, |changed: Trace| {
            let mut effect = ChangeEffect {
                fork: None,
                rule_consequence: consequence(&changed.line, Failures::RulesOnly),
                consequence: consequence(&changed.line, Failures::All),
            };
            if let Some((index, changed_records)) = run.trace.diverges_from(&changed)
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
        changes: &[usize],
    ) -> Result<bool, CliError> {
        let original = &replayed.run.trace;
        let is_same = self
            .replay_each(&replayed.run, &[UNCHANGED], |replay| Some(replay.is_same_as(original)))?;
        if is_same.get(&UNCHANGED) != Some(&true) {
            return Ok(false);
        }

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
        let Some(number) = outcomes.values().flatten().next() else { return String::new() };
        self.change(*number).function.clone()
    }
}
