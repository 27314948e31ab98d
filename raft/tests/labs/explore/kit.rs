//! Tests of the exploration itself, with the reference solution.

use crate::kit::Test;
use crate::script::Script;
use anyhow::{Context, anyhow, bail, ensure};
use raft_explore::bounds::{Bounds, PRESETS};
use raft_explore::script_writer;
use raft_explore::search::{SearchResult, search};
use scenario::Ending;

pub(crate) const TESTS: &[(&str, Test)] = &[
    ("invalid_bounds_are_rejected", invalid_bounds_are_rejected),
    ("presets_are_valid", presets_are_valid),
    ("an_incomplete_search_does_not_pass", an_incomplete_search_does_not_pass),
    ("a_search_is_deterministic", a_search_is_deterministic),
    ("histories_end_in_the_explored_state", histories_end_in_the_explored_state),
    ("invalid_scripts_are_rejected", invalid_scripts_are_rejected),
    ("unsafe_modes_are_detected", unsafe_modes_are_detected),
];

fn invalid_bounds_are_rejected() -> anyhow::Result<()> {
    let cases = [
        ("figure9", "unknown preset `figure9`"),
        ("log foo", "invalid bound `foo`"),
        ("servers=1", "servers must be at least 2"),
        ("servers=9", "from 0 to 5"),
        ("timeouts=16", "from 0 to 15"),
        ("link=0", "from 1 to 8"),
        ("speed=1", "unknown bound `speed`"),
        ("elections crashes=1", "crashes require disk=1"),
    ];
    for (text, expected_message) in cases {
        match Bounds::parse(text) {
            Ok(bounds) => bail!("`{text}` was parsed as {bounds}"),
            Err(error) => {
                ensure!(error.to_string().contains(expected_message), "`{text}`: {error}")
            }
        }
    }
    let custom_bounds = Bounds::parse("servers=2 timeouts=3")?;
    ensure!(custom_bounds.to_string() == "servers=2 timeouts=3", custom_bounds.to_string());
    Ok(())
}

fn presets_are_valid() -> anyhow::Result<()> {
    for (name, ..) in PRESETS {
        let bounds = Bounds::parse(name)?;
        Script::parse(&bounds.preamble()).context(name)?;
    }
    Ok(())
}

fn an_incomplete_search_does_not_pass() -> anyhow::Result<()> {
    for (limits, expected) in
        [("log states=500", "stopped at 50"), ("log depth=4", "up to 4 actions")]
    {
        match search(&Bounds::parse(limits)?, false, 0, &mut |_| {}).1 {
            SearchResult::Unfinished(reason) => ensure!(reason.contains(expected), reason),
            SearchResult::NoViolation(_) => bail!("`{limits}` was reported as covered"),
            SearchResult::Counterexample(_, broken) => bail!(broken.message),
        }
    }
    Ok(())
}

fn a_search_is_deterministic() -> anyhow::Result<()> {
    let bounds = Bounds::parse("log link=1")?;
    let (first, _) = search(&bounds, true, 0, &mut |_| {});
    let (second, _) = search(&bounds, true, 0, &mut |_| {});
    ensure!(first == second, "{first:?} and {second:?}");
    ensure!(first.states > 1_000, "the search visited too few states: {first:?}");
    ensure!(
        first.observed.as_ref().is_some_and(|(observations, _)| *observations > 100),
        "nothing was observable: {first:?}"
    );
    // Without duplicates there are fewer observable states, so the digest differs.
    let (reduced_result, _) =
        search(&Bounds::parse("log link=1 duplicates=0")?, true, 0, &mut |_| {});
    ensure!(reduced_result.observed != second.observed, "different bounds have the same digest");
    Ok(())
}

/// The last history of an exploration, played as a script, ends in the explored state. The labs'
/// scenarios check that for the presets; this test covers other bounds.
fn histories_end_in_the_explored_state() -> anyhow::Result<()> {
    for text in [
        "snapshots crashes=1 timeouts=1",
        "disks crashes=2 servers=2 failures=1",
        "members timeouts=1",
        // A request times out, and then arrives twice.
        "servers=2 timeouts=1 failures=1 duplicates=1 log=1 link=2",
        "transfers timeouts=1 proposals=1",
    ] {
        let bounds = Bounds::parse(text)?;
        let SearchResult::NoViolation(paths) = search(&bounds, false, 30, &mut |_| {}).1 else {
            bail!("{text}: the reference solution fails");
        };
        for path in &paths {
            let script = script_writer::checked_script(&bounds, path)
                .map_err(|_| anyhow!("{text}: the core is not deterministic"))?;
            let run = super::play(&script)?;
            ensure!(matches!(run.ending, Ending::Completed), "{text}: {:?}\n{script}", run.ending);
        }
    }
    Ok(())
}

fn invalid_scripts_are_rejected() -> anyhow::Result<()> {
    let cases = [
        ("", "start with `servers"),
        ("servers s1 s3", "without gaps"),
        ("servers s1 s2\nreal s3", "unknown server s3"),
        ("servers s1 s2\nreal s1\ntimeout s7", "`timeout s7` names an unknown server"),
        ("servers s1 s2\ndeliver s1->s2 vote 0", "line 2 cannot be read"),
        ("servers s1 s2\nanswer s1->s2", "line 2 cannot be read"),
        ("servers s1 s2\nmax_entries 0", "line 2 cannot be read"),
    ];
    for (text, expected_message) in cases {
        match super::play(text) {
            Ok(_) => bail!("{text:?} was accepted"),
            Err(error) => {
                ensure!(error.to_string().contains(expected_message), "{text:?}: {error}")
            }
        }
    }
    Ok(())
}

/// Exploration finds a violation in every unsafe mode, and none in the safe mode.
fn unsafe_modes_are_detected() -> anyhow::Result<()> {
    let explore = |text: &str| anyhow::Ok(search(&Bounds::parse(text)?, false, 0, &mut |_| {}).1);
    for name in ["unsafe-no-joint", "unsafe-no-noop-barrier", "unsafe-early-vote"] {
        let SearchResult::Counterexample(path, violation) = explore(name)? else {
            bail!("{name}: no violation was found");
        };
        ensure!(violation.property == "Leader Completeness", "{name}: {}", violation.message);
        let script = script_writer::script(&Bounds::parse(name)?, &path)
            .map_err(|_| anyhow!("{name}: the core is not deterministic"))?;
        let ending = format!("{:?}", super::play(&script)?.ending);
        ensure!(ending.contains("up to date enough to win"), "{name}: {ending}\n{script}");
    }
    for text in ["unsafe-no-joint mode=0", "unsafe-early-vote mode=0"] {
        ensure!(
            matches!(explore(text)?, SearchResult::NoViolation(_)),
            "{text}: a violation was found"
        );
    }
    Ok(())
}
