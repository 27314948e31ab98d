//! Lab 4B's clusters and scripts: the cluster used for each unsafe mode, and the students' scripts.
//! `cargo labs step` can open both.

use crate::explore;
use crate::harness::simulate_without_servers;
use crate::setup::Setup;
use anyhow::anyhow;
use raft::core::UnsafeMode;
use scenario::{Abort, Ending, Run, describe_abort};
use std::cell::RefCell;
use std::rc::Rc;

/// Returns the script lines that define the cluster for a mode: its servers and its initial voters.
pub(crate) fn cluster(mode: UnsafeMode) -> String {
    let (servers, voters) = match mode {
        UnsafeMode::NoJoint => (5, 5),
        UnsafeMode::NoNoopBarrier => (7, 6),
        UnsafeMode::EarlyVote => (7, 5),
    };
    let server_names = |count| (1..=count).map(|number| format!(" s{number}")).collect::<String>();
    let servers = server_names(servers);
    format!(
        "servers{servers}\nreal{servers}\nvoters{}\nreplicate\nmode {mode}\n",
        server_names(voters)
    )
}

/// Returns the script from the student's function, or the failed run if the function aborted it.
pub(crate) fn students_script(name: &'static str, mode: UnsafeMode) -> Result<String, Box<Run>> {
    let text = Rc::<RefCell<Option<String>>>::default();
    let text_slot = text.clone();
    let run = simulate_without_servers(0, Setup::new(name, 1), async move |_, _| {
        *text_slot.borrow_mut() = Some(explore::students_script(mode));
        Ok(())
    });
    text.take().ok_or_else(|| Box::new(run))
}

/// Returns the student's script for a scenario, including its servers and mode, or `None` for
/// scenarios outside lab 4B.
pub(crate) fn scenario_script(scenario: &str) -> Option<anyhow::Result<String>> {
    // The scenario has the same name as its mode.
    let attacked_mode = scenario.strip_prefix("lab4b_")?.split_once('_')?.1.replace('_', "-");
    let mode: UnsafeMode = format!("unsafe-{attacked_mode}").parse().ok()?;
    let missing_script_error = |run: Box<Run>| match run.ending {
        Ending::Aborted(abort) if !matches!(abort, Abort::NotImplemented(_)) => {
            anyhow!("cannot get the script for {scenario}: {}", describe_abort(abort))
        }
        _ => anyhow!(
            "there is no script for {scenario} yet; write its function in raft/src/attacks.rs"
        ),
    };
    Some(
        students_script("lab4b", mode)
            .map_err(missing_script_error)
            .map(|text| cluster(mode) + &text),
    )
}
