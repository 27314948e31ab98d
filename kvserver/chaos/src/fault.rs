//! Faults and when they happen: a schedule that is determined by the seed.
//!
//! Invariant: the same seed, duration, number of servers and fault kinds give the same schedule.
//! The only thing that varies between runs is which server is the leader at a given moment.

use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use std::time::Duration;

pub use raftlab_options::chaos::Kind;

/// Picks a duration in milliseconds for this kind of fault, given the number of servers.
fn random_duration_ms(kind: Kind, servers: u8, random: &mut Pcg64Mcg) -> u64 {
    match kind {
        Kind::Kill | Kind::Clock => random.random_range(100..2_500),
        Kind::Pause => random.random_range(200..3_000),
        Kind::Rolling => u64::from(servers) * ROLLING_STEP_MS,
        Kind::LostDisk | Kind::CopiedFolder | Kind::DamagedSnapshot => {
            random.random_range(2_000..4_000)
        }
        Kind::OutdatedCopy => random.random_range(3_000..6_000),
        Kind::LostMajority => random.random_range(4_000..7_000),
        _ => random.random_range(800..4_000),
    }
}

/// Time allotted to each server in a rolling restart.
pub(crate) const ROLLING_STEP_MS: u64 = 1_500;
/// Quiet period before the first fault, during which the servers elect their first leader.
const WARM_UP_MS: u64 = 1_000;
/// Quiet period before the majority loses its disks, during which every server can recover.
const RECOVERY_MS: u64 = 3_000;

/// The target of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The leader at the start of the fault.
    Leader,
    /// The server with this index.
    Server(u8),
}

/// A fault in the schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedFault {
    /// The kind of fault.
    pub kind: Kind,
    /// The server that the fault targets.
    pub target: Target,
    /// When it starts, in milliseconds since the clients started.
    pub at_ms: u64,
    /// Its duration in milliseconds.
    pub duration_ms: u64,
    /// A random number that determines further details, such as the percentage of lost packets.
    pub draw: u64,
}

impl PlannedFault {
    /// Returns when it ends, in milliseconds since the clients started.
    pub fn ends_ms(&self) -> u64 {
        self.at_ms + self.duration_ms
    }
}

/// Returns the length of the fault-free period at the end of a run of this duration.
pub(crate) fn cool_down(time: Duration) -> Duration {
    (time / 6).clamp(Duration::from_secs(1), Duration::from_secs(10))
}

/// Returns the faults of a run. All kinds are equally frequent, and half of the faults affect the
/// leader. [`Kind::LostMajority`] happens once, at the end.
pub fn schedule(seed: u64, time: Duration, servers: u8, kinds: &[Kind]) -> Vec<PlannedFault> {
    let mut random = Pcg64Mcg::seed_from_u64(seed);
    let mut end_ms = time.saturating_sub(cool_down(time)).as_millis() as u64;
    let last_fault = kinds.contains(&Kind::LostMajority).then(|| {
        let duration_ms = random_duration_ms(Kind::LostMajority, servers, &mut random);
        let at_ms = end_ms.saturating_sub(duration_ms).max(WARM_UP_MS);
        end_ms = at_ms.saturating_sub(RECOVERY_MS);
        let target = Target::Server(random.random_range(0..servers));
        PlannedFault { kind: Kind::LostMajority, target, at_ms, duration_ms, draw: random.random() }
    });
    let kinds: Vec<Kind> =
        kinds.iter().copied().filter(|kind| *kind != Kind::LostMajority).collect();
    let mut faults = Vec::new();
    let mut remaining_kinds = Vec::new();
    let mut at_ms = WARM_UP_MS;
    // Towards the end, kinds that would take too long are skipped, because a shorter one may fit.
    let mut skipped_kinds = 0;
    while !kinds.is_empty() && at_ms < end_ms && skipped_kinds < kinds.len() {
        if remaining_kinds.is_empty() {
            remaining_kinds.clone_from(&kinds);
        }
        let kind = remaining_kinds.swap_remove(random.random_range(0..remaining_kinds.len()));
        let duration_ms = random_duration_ms(kind, servers, &mut random);
        let hits_leader = random.random_range(0..2) == 0;
        let target = if hits_leader {
            Target::Leader
        } else {
            Target::Server(random.random_range(0..servers))
        };
        let draw = random.random();
        if at_ms + duration_ms > end_ms {
            skipped_kinds += 1;
            continue;
        }
        skipped_kinds = 0;
        faults.push(PlannedFault { kind, target, at_ms, duration_ms, draw });
        // One fault in four overlaps the next.
        let overlaps = random.random_range(0..4) == 0;
        at_ms +=
            if overlaps { duration_ms / 2 } else { duration_ms + random.random_range(300..2_000) };
    }
    faults.extend(last_fault);
    faults
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::ValueEnum;

    #[test]
    fn each_kind_parses_from_its_printed_name() {
        for &kind in Kind::value_variants() {
            assert_eq!(Kind::from_str(&kind.to_string(), false), Ok(kind));
        }
    }

    #[test]
    fn the_seed_determines_the_schedule_and_the_end_has_no_faults() {
        let time = Duration::from_secs(90);
        let faults = schedule(7, time, 3, Kind::value_variants());
        assert_eq!(faults, schedule(7, time, 3, Kind::value_variants()));
        assert_ne!(faults, schedule(8, time, 3, Kind::value_variants()));
        assert!(faults.len() >= Kind::value_variants().len(), "{} faults", faults.len());
        assert!(faults.iter().all(|fault| fault.ends_ms() <= 80_000));
    }

    #[test]
    fn a_short_run_has_each_of_three_kinds() {
        let kinds = [Kind::Kill, Kind::Cut, Kind::Pause];
        for seed in 0..50 {
            let planned = schedule(seed, Duration::from_secs(15), 3, &kinds);
            for kind in kinds {
                assert!(
                    planned.iter().any(|fault| fault.kind == kind),
                    "seed {seed} has no {kind}"
                );
            }
        }
    }
}
