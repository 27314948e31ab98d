//! Tests of the exploration itself, with the reference solution.

use crate::kit::Test;
use crate::script::Script;
use crate::script::peer_indexes::find_peer_indexes;
use anyhow::{Context, anyhow, bail, ensure};
use raft_explore::bounds::{Bounds, KEYS, PRESETS};
use raft_explore::script_writer;
use raft_explore::search::{SearchResult, random_history, search};
use scenario::Ending;

pub(crate) const TESTS: &[(&str, Test)] = &[
    ("invalid_bounds_are_rejected", invalid_bounds_are_rejected),
    ("presets_are_valid", presets_are_valid),
    ("an_incomplete_search_does_not_pass", an_incomplete_search_does_not_pass),
    ("a_search_is_deterministic", a_search_is_deterministic),
    ("histories_end_in_the_explored_state", histories_end_in_the_explored_state),
    ("the_reference_passes_all_accepted_bounds", the_reference_passes_all_accepted_bounds),
    ("invalid_scripts_are_rejected", invalid_scripts_are_rejected),
    ("every_line_of_a_script_counts", every_line_of_a_script_counts),
    ("damaged_text_causes_no_panic", damaged_text_causes_no_panic),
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
        ("snapshots disk=0", "requires disk=1"),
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

/// Returns a seeded function that chooses a number below its argument.
fn chooser(seed: u64) -> impl FnMut(usize) -> usize {
    let mut state = seed;
    move |count| {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize % count
    }
}

/// Returns a preset in the safe mode, with some of its bounds set to small or extreme values.
fn random_bounds(choose: &mut impl FnMut(usize) -> usize) -> String {
    let (preset, ..) = PRESETS[choose(PRESETS.len())];
    let mut text = preset.to_owned();
    for (key, _, maximum, _) in KEYS {
        if choose(2) == 0 {
            let value = [0, 1, 2, maximum - 1, maximum, maximum][choose(6)].min(maximum);
            let changed = format!("{text} {key}={value}");
            if Bounds::parse(&changed).is_ok() {
                text = changed;
            }
        }
    }
    format!("{text} mode=0 depth=0 states=200")
}

/// The search finds no violation, and a long history plays as a script under the judge.
fn the_reference_passes_all_accepted_bounds() -> anyhow::Result<()> {
    // With the last two seeds, a leader refuses a request in a step that also has an effect.
    for seed in (0..100).chain([259, 363]) {
        let mut choose = chooser(seed);
        let text = random_bounds(&mut choose);
        check_bounds(&text, &mut choose).with_context(|| format!("seed {seed}, `{text}`"))?;
    }

    // In the last case, a call times out, is duplicated and is sent again with the same content.
    for (seed, text) in [
        (0, "snapshots servers=4"),
        (0, "snapshots servers=5"),
        (0, "snapshots servers=5 voters=4 changes=1"),
        (10_051, "log timeouts=4 heartbeats=6 failures=6 duplicates=15 proposals=3 link=8"),
    ] {
        check_bounds(&format!("{text} states=2000"), &mut chooser(seed)).context(text)?;
    }
    Ok(())
}

fn check_bounds(text: &str, choose: &mut impl FnMut(usize) -> usize) -> anyhow::Result<()> {
    let bounds = Bounds::parse(text)?;
    if let SearchResult::Counterexample(_, violation) = search(&bounds, false, 0, &mut |_| {}).1 {
        bail!(violation.message);
    }
    let path = random_history(&bounds, 1_000, choose).map_err(|broken| anyhow!(broken.message))?;
    let script = script_writer::checked_script(&bounds, &path)
        .map_err(|_| anyhow!("the core is not deterministic"))?;
    let run = super::play(&script)?;
    ensure!(matches!(run.ending, Ending::Completed), "{:?}\n{script}", run.ending);
    ensure!(run.verdicts.failed().next().is_none(), "a rule is broken\n{script}");
    Ok(())
}

/// A line that cannot take effect or be checked fails with its cause, and does not blame the core.
fn every_line_of_a_script_counts() -> anyhow::Result<()> {
    let restart = "elect s1 with s2\npropose s1 a\nsettle\nsnapshot s1 2 x\ncrash s1\nrestart s1";
    let snapshot = "disk s1 term=1 log=1,1 snapshot=1\ndisk s2 term=1 log=1,1";
    let cases = [
        ("crash s1\nexpect s1 role=leader", "s1 is down"),
        ("crash s2\nexchange s1 s2 until s2 log=1", "s2 is down"),
        ("timeout s1\nexpect s1->s2 granted", "No reply from s1 to s2"),
        ("expect s3 role=leader", "s3 is a scripted server"),
        ("expect s3 commit=1", "s3 is a scripted server"),
        ("restart s3", "s3 is a scripted server"),
        ("timeout s3", "s3 is a scripted server"),
        ("crash s3", "s3 is a scripted server"),
        ("crash s1\nsync s1", "s1 is down"),
        ("crash s1\nsnapshot s1 1 x", "s1 is down"),
        ("crash s1\nask s3->s1 vote term=5", "s1 is down"),
        ("crash s1\nretry s3->s1", "s1 is down"),
        ("ask s3->s3 vote term=5", "s3 is a scripted server"),
        ("expect nothing s3->s1 vote", "s3 is a scripted server"),
        ("restart s1", "s1 is already running"),
        ("expect s1", "no condition"),
        ("exchange s1 s2 until s2", "no condition"),
        ("timeout s1 heartbeat", "Only a leader needs"),
        ("elect s1 with s2\ntimeout s1", "A leader does not need"),
        ("elect s1 with s2\ntimeout s1 transfer", "only during"),
        ("elect s1 with s2\nexpect s2 term=0", "should still be in term 0"),
        ("ask s2->s1 vote term=5", "s2 is a real server"),
        ("timeout s1\nanswer s2->s1 prevote granted", "s2 is a real server"),
        ("elect s1 with s2\nchange s1 voters=s1", "has no `voters` line"),
        ("elect s1 with s2\ntransfer s1 s2", "has no `voters` line"),
        (&format!("{restart}\nexpect s1 snapshot=2"), "Completed"),
        (&format!("{restart}\nexpect s1 commit=2"), "add the line `durable`"),
        (&format!("{snapshot}\nask s3->s1 vote term=2\nexpect s1->s3 refused"), "Completed"),
        (&format!("{snapshot}\nelect s1 with s2\nsettle"), "add the line `durable`"),
        ("elect s1 with s2\ndeliver s1->s2 entries 2", "message 2, but only 1"),
        ("elect s1 with s2\nsettle\ndeliver s1->s2 entries", "No AppendEntries"),
        ("exchange s1 s2 until s2 log=1", "s2 should have one entry"),
        ("invariants\ndisk s3 term=1 log=1\ncommitted 1\nelect s1 with s2", "does not have it"),
        ("invariants\nelect s1 with s2\nexchange s1 s3\nexpect s1 commit=1", "Completed"),
        ("expect s3 last=0", "Completed"),
    ];
    let mut failures = Vec::new();
    for (steps, expected) in cases {
        let run = super::play(&format!("servers s1 s2 s3\nreal s1 s2\nreplicate\n{steps}"))?;
        let ending = format!("{:?}", run.ending);
        if !ending.contains(expected) {
            failures.push(format!("{steps:?}: {ending}"));
        }
    }
    ensure!(failures.is_empty(), failures.join("\n"));
    Ok(())
}

/// Replaces a random part of a valid text with another part of it, and gives it to each parser.
fn damaged_text_causes_no_panic() -> anyhow::Result<()> {
    let texts = [
        include_str!("../scripts/snapshot_chunks.script"),
        include_str!("../scripts/figure8.script"),
        "snapshots servers=5, voters=4 states=1000000000",
        r#"Core { next: {s2: 3}, peers: [(s3, Peer { matched: 4, name: "é\"}" })] }"#,
    ];
    let mut choose = chooser(0);
    for _ in 0..500 {
        let mut text: Vec<char> = texts[choose(texts.len())].chars().collect();
        let part: Vec<char> = text[choose(text.len())..].iter().take(choose(20)).copied().collect();
        let start = choose(text.len());
        text.splice(start..text.len().min(start + choose(20)), part);
        let text = String::from_iter(text);

        find_peer_indexes(&format_args!("{text}"));
        if let Ok(bounds) = Bounds::parse(&text) {
            Script::parse(&bounds.preamble()).context(text.clone())?;
        }
        let Ok(script) = Script::parse(&text) else { continue };
        let mut named = script.steps.iter().flat_map(|line| line.step.servers());
        ensure!(named.all(|server| script.servers.contains(&server)), text);
    }
    Ok(())
}

fn invalid_scripts_are_rejected() -> anyhow::Result<()> {
    let cases = [
        ("", "start with `servers"),
        ("servers s1 s3", "without gaps"),
        ("servers s1 s2\nreal s3", "unknown server s3"),
        ("servers s1 s2\nreal s1\ntimeout s7", "`timeout s7` names an unknown server"),
        ("servers s1 s2\ndeliver s1->s2 vote 0", "line 2: invalid step"),
        ("servers s1 s2\nanswer s1->s2", "line 2: invalid step"),
        ("servers s1 s2\nmax_entries 0", "line 2: invalid step"),
        ("servers s1 s2\nexchange s1 s2 until s7 log=1", "names an unknown server"),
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
