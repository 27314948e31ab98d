//! Runs of labs 2 and 4 get the same verdicts when they are written as steps. `cargo kit steps`
//! checks this for mutants and variants.

use crate::files;
use grading::steps::{compare, compare_file, delay_stops};

const SCENARIOS: [&str; 6] = [
    "lab2a_29_adversary",
    "lab2b_32_slow_link",
    "lab2c_11_crash_points",
    "lab2d_06_install_crash",
    // Its servers have snapshots from before the run.
    "lab2d_25_resized_snapshots",
    "lab4a_41_resized_snapshots",
];

#[test]
fn the_reference_passes_without_warnings() {
    let scenarios = raft_labs::scenarios();
    let mut all_steps = String::new();
    for name in SCENARIOS {
        let scenario = scenarios.iter().find(|scenario| scenario.name == name).expect(name);
        let run = (scenario.run)(0);
        let comparison = compare(&run.header, run.records).expect("all servers are real");
        assert!(!comparison.is_unsafe, "{name}");
        assert_eq!(comparison.difference, None, "{name}");
        let (_, verdicts) = tracecheck::judge_text(&comparison.steps).expect("they are readable");
        assert_eq!(verdicts.warnings(), [], "{name}");
        all_steps += &comparison.steps;
    }

    for fact in ["\"incarnation\":2", "\"snapshotIndex\"", "InstallSnapshot", "\"outgoing\":[\""] {
        assert!(all_steps.contains(fact), "no run has {fact}");
    }
}

#[test]
fn the_demos_keep_their_verdicts() -> anyhow::Result<()> {
    let mut unsafe_demos = Vec::new();
    for (path, contents) in files() {
        let Some(name) = path.strip_prefix("labs/demos/").and_then(|it| it.strip_suffix(".jsonl"))
        else {
            continue;
        };
        let Some(comparison) = compare_file(&contents)? else { continue };
        assert_eq!(comparison.difference, None, "{name}");
        if comparison.is_unsafe {
            unsafe_demos.push(name.to_owned());
        }
    }
    let expected = ["early-vote", "figure8", "lost-vote", "no-joint", "no-noop-barrier"];
    assert_eq!(unsafe_demos, expected.map(|name| format!("{name}.wrong")));
    Ok(())
}

#[test]
fn the_edits_to_the_harness_apply() {
    delay_stops(&mut files()).expect("the edited lines exist");
}
