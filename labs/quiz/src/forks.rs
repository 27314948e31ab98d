//! Replays a run with each change that can affect it. All questions are based on these replays.

use crate::fork::Fork;
use crate::maker::QuestionGenerator;
use crate::played::{ChangeEffect, Outcomes, ReplayedRun, Run, consequence};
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
        let mut forks: BTreeMap<usize, (Fork, Outcomes)> = BTreeMap::new();
        let with_fork =
            |(number, effects): (&usize, &ChangeEffect)| Some((*number, effects.fork.clone()?));
        for (number, (fork, outcome)) in effects.iter().filter_map(with_fork) {
            let (_, outcomes) =
                forks.entry(fork.position).or_insert_with(|| (fork, Outcomes::new()));
            outcomes.entry(outcome).or_default().push(number);
        }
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
        forks.retain(|(fork, _)| !self.used_moments.contains(&replayed.moment(*fork)));
        self.rng.shuffle(&mut forks);
        forks.sort_by_key(|(_, outcomes)| {
            self.used_functions.contains(&self.function_name(outcomes))
        });
        forks
    }

    fn measure_effects(
        &self,
        run: &Run,
        records: &[Record],
        numbers: &[usize],
    ) -> Result<BTreeMap<usize, ChangeEffect>, CliError> {
        self.replay_each(run, numbers, |other: Trace| {
            let [rule, consequence] = [true, false].map(|rules| consequence(&other.line, rules));
            let fork = run.trace.diverges_from(&other).and_then(|(index, other)| {
                Fork::at(records, index, &other).map(|fork| (fork, fork.outcome(&other)))
            });
            Some(ChangeEffect { fork, rule, consequence })
        })
    }

    /// Whether the original code and these changes behave the same when rerun. If a program depends
    /// on the clock or on hash map order, questions about it have no single correct answer.
    pub(crate) fn is_repeatable(
        &self,
        replayed: &ReplayedRun,
        changes: &[usize],
    ) -> Result<bool, CliError> {
        let baseline = self.replay_each(&replayed.run, &[0], |replay| {
            replay.is_same_as(&replayed.run.trace).then_some(())
        })?;
        if baseline.is_empty() {
            return Ok(false);
        }
        let replay = self.measure_effects(&replayed.run, &replayed.records, changes)?;
        Ok(changes.iter().all(|change| replay.get(change) == replayed.effects.get(change)))
    }

    /// Records what a question was about, so that it is not asked again.
    pub(crate) fn mark_used(&mut self, replayed: &ReplayedRun, fork: Fork, outcomes: &Outcomes) {
        self.used_functions.push(self.function_name(outcomes));
        self.used_moments.insert(replayed.moment(fork));
    }

    /// Returns the function that contains these changes.
    fn function_name(&self, outcomes: &Outcomes) -> String {
        let first = outcomes.values().flatten().next();
        first.map_or_else(String::new, |first| self.change(*first).function.clone())
    }
}
