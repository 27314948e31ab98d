//! Repeats a run on several machines, and requires that their merge gives the same grades.

use super::kit::TESTS_UNTIL_KILL;
use super::staff::grade;
use anyhow::ensure;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::Ordering;

/// The machines of a term.
pub(super) struct Machines {
    rng: fastrand::Rng,
    count: u32,
    /// Whether their folders last from one run to the next.
    are_reused: bool,
}

impl Machines {
    /// Every tenth term has machines, because they make it several times slower.
    pub(super) fn of_term(seed: u64) -> Option<Machines> {
        let mut rng = fastrand::Rng::with_seed(!seed);
        (seed % 10 == 1).then(|| Machines { count: rng.u32(1..=4), are_reused: rng.bool(), rng })
    }

    /// Brings `grades` to where this command would.
    pub(super) fn run(&mut self, command: &str) -> anyhow::Result<()> {
        let _ = std::fs::remove_dir_all("alone");
        let grades = Path::new("grades");
        if grades.exists() {
            let files = labs::files::read(grades, labs::files::paths_below(grades)?)?;
            labs::files::write(&files, Path::new("alone"))?;
        }
        grade(&format!("{command} --out alone"))?;

        if !self.are_reused {
            let _ = std::fs::remove_dir_all("machines");
            self.count = self.rng.u32(1..=4);
        }
        let mut numbers = Vec::from_iter(1..=self.count);
        self.rng.shuffle(&mut numbers);
        for number in &numbers {
            let command =
                format!("{command} --shard {number}/{} --out machines/{number}", self.count);
            if self.rng.u8(..4) == 0 {
                TESTS_UNTIL_KILL.store(self.rng.i64(0..15), Ordering::Relaxed);
                let _ = std::panic::catch_unwind(|| grade(&command));
                TESTS_UNTIL_KILL.store(-1, Ordering::Relaxed);
            }
            grade(&command)?;
        }

        self.merge("alone")
    }

    /// Merges the last run once or twice, which must give the grades that are now in this folder.
    pub(super) fn merge(&mut self, folder: &str) -> anyhow::Result<()> {
        let expected = outcomes(folder)?;
        let mut numbers = Vec::from_iter(1..=self.count);
        for _ in 0..self.rng.u8(1..=2) {
            self.rng.shuffle(&mut numbers);
            let folders =
                String::from_iter(numbers.iter().map(|number| format!(" machines/{number}")));
            grade(&format!("merge{folders}"))?;
            let merged = outcomes("grades")?;
            for id in expected.keys().chain(merged.keys()) {
                let [merged, expected] = [merged.get(id), expected.get(id)];
                ensure!(merged == expected, "{id} has {merged:?}, but on one machine {expected:?}");
            }
        }
        Ok(())
    }
}

/// Describes each student's points and late days, and whether staff are asked.
fn outcomes(folder: &str) -> anyhow::Result<BTreeMap<String, String>> {
    let grades: Value = serde_json::from_slice(&std::fs::read(format!("{folder}/grades.json"))?)?;
    let mut outcomes = BTreeMap::new();
    for row in grades["students"].as_array().into_iter().flatten() {
        let outcome =
            format!("{} {} asked: {}", row["points"], row["late_days"], row["flags"].is_object());
        outcomes.insert(row["id"].to_string(), outcome.replace('"', ""));
    }
    Ok(outcomes)
}
