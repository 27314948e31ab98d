//! Tests for lab 4B: check the script error messages, and that only scripts that violate safety
//! pass.

use super::super::lab4b::play;
use super::Test;
use anyhow::{bail, ensure};
use raft::attacks;
use raft::core::UnsafeMode::{self, EarlyVote, NoJoint, NoNoopBarrier};
use scenario::Ending;

pub(super) const TESTS: &[(&str, Test)] = &[
    ("a_new_server_can_participate_in_an_attack", a_new_server_can_participate_in_an_attack),
    ("a_script_breaks_only_its_own_mode", a_script_breaks_only_its_own_mode),
    ("a_harmless_script_does_not_pass", a_harmless_script_does_not_pass),
    ("an_invalid_script_is_explained", an_invalid_script_is_explained),
];

/// Returns the rule that a script violated, or the message that the student sees.
fn outcome(mode: UnsafeMode, text: &str) -> anyhow::Result<&'static str> {
    match play("kit_attack", mode, text).ending {
        Ending::Wanted(broken) => Ok(broken.rule.id),
        Ending::Expectation(unmet) => {
            bail!("{} {} {}", unmet.sentence, unmet.expected, unmet.line.unwrap_or_default())
        }
        other => bail!("{other:?}"),
    }
}

fn a_script_breaks_only_its_own_mode() -> anyhow::Result<()> {
    let scripts = [
        (NoJoint, attacks::no_joint()),
        (NoNoopBarrier, attacks::no_noop_barrier()),
        (EarlyVote, attacks::early_vote()),
    ];
    for (script_mode, script) in scripts {
        for mode in UnsafeMode::ALL {
            let result = outcome(mode, &script);
            ensure!(
                matches!(result, Ok("L6")) == (mode == script_mode),
                "the script for {script_mode} in {mode}: {result:?}"
            );
        }
    }
    Ok(())
}

/// The first leader's change reaches only the new server. Either of the two can then become leader
/// with the other's vote.
fn a_new_server_can_participate_in_an_attack() -> anyhow::Result<()> {
    for last in ["elect s1 with s5 s6 s7", "elect s7 with s1 s5 s6"] {
        let script = format!(
            "elect s1 with s2 s3 s4\nchange s1 voters=s1,s2,s3,s4,s5,s6,s7\nsettle s1 s7\nexpect \
             s7 log=1,1\n\
             elect s2 with s3 s4 s5\nchange s2 voters=s2,s3,s4,s5,s6\nsettle s2 s3 s4\n{last}"
        );
        let result = outcome(NoNoopBarrier, &script);
        ensure!(matches!(result, Ok("L6")), "{last}: {result:?}");
    }
    Ok(())
}

fn a_harmless_script_does_not_pass() -> anyhow::Result<()> {
    // All servers have crashed, but no committed entry is lost.
    let all_down = "elect s1 with s2 s3\nsettle\nchange s1 voters=s1\ncrash s1\ncrash s2\ncrash \
                    s3\ncrash s4\ncrash s5";
    // The lines with the quotation marks do not count towards the limit.
    let longest = format!("\n{}    ", "    settle\n".repeat(100));
    for text in ["", "# nothing", "elect s1 with s2 s3\nsettle", all_down, &longest] {
        let result = outcome(NoJoint, text);
        let is_explained = result.as_ref().is_err_and(|error| {
            error
                .to_string()
                .contains("without violating a safety property. It should end with a leader")
        });
        ensure!(is_explained, "{text:?}: {result:?}");
    }
    Ok(())
}

fn an_invalid_script_is_explained() -> anyhow::Result<()> {
    let long_script = "settle\n".repeat(101);
    let long_line = format!("propose s1 {}", "x".repeat(10_000));
    for (mode, text, expected_message) in [
        (
            NoJoint,
            "\n    settle\n    elect s1 s2 s3\n",
            "line 2: invalid step: elect s1 s2 s3; write it like `elect s1 with s2 s3`",
        ),
        (
            NoJoint,
            "ask s4->s1 vote term=5",
            "line 1 starts with `ask`; the known steps are elect, settle",
        ),
        (NoJoint, "settle\ndisk s1 term=5 log=1", "line 2 starts with `disk`"),
        (NoJoint, "elect s1 with s6", "line 1: `elect s1 with s6` names an unknown server"),
        (NoJoint, &long_script, "it has 101 lines"),
        (NoJoint, &long_line, "10011 bytes; the maximum is 100 lines and 10000 bytes"),
        (
            NoJoint,
            "elect s1 with s2",
            "s1 was not elected: these votes are not a quorum of the voters in its log (s1, s2, \
             s3, s4 and s5)",
        ),
        (
            NoJoint,
            "elect s1 with s2 s3\nsettle s1 s2 s3\nelect s4 with s5 s3",
            "s4 was not elected: the log of s3 is more up to date",
        ),
        (
            NoJoint,
            "crash s1\nelect s1 with s2 s3",
            "s1 is down. Add `restart s1` before this line. line 2: elect s1 with s2 s3",
        ),
        (NoJoint, "change s1 voters=s1", "s1 refused: this server is not the leader"),
        (
            NoNoopBarrier,
            "elect s1 with s2 s3 s4\nchange s1 voters=s1",
            "This change adds and removes a total of 5 servers.",
        ),
        (NoJoint, "elect s1 with s2 s3\nexpect s1 commit=1", "line 2: expect s1 commit=1"),
    ] {
        let result = outcome(mode, text);
        ensure!(
            result.as_ref().is_err_and(|error| error.to_string().contains(expected_message)),
            "{expected_message}: {result:?}"
        );
    }
    Ok(())
}
