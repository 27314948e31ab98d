//! Reports show what the nodes have recorded.

use crate::{Case, ms};
use protocol::Node;
use protocol_sim::{Cluster, Rule, Test, Trace, Violation};
use tokio::time::sleep;
use tracing::{debug, error, info, info_span, warn};

/// Has some trouble, which many other events follow.
fn retry(_: Node) {
    tokio::spawn(async {
        info!("Opened");
        for attempt in 1..=20 {
            sleep(ms(10)).await;
            info_span!("load", attempt).in_scope(|| warn!("cannot read part-{attempt}"));
        }
        let long = "x".repeat(500);
        info_span!("save", data = long).in_scope(|| error!(error = "the disk is full"));
        for _ in 0..20 {
            sleep(ms(10)).await;
            debug!("Idle");
        }
    });
}

/// Hides one warning among thousands of different ones.
fn flood(_: Node) {
    for (index, letter) in ('一'..).take(2_000).enumerate() {
        warn!("skipping {}", format!("{letter}\n").repeat(10));
        if index == 1_000 {
            warn!("lost \x1b[2J{} the lease", " -".repeat(500));
        }
    }
}

async fn wait(_: Cluster) {
    sleep(ms(500)).await;
}

async fn panic_later(cluster: Cluster) {
    sleep(ms(500)).await;
    cluster.client(async |_| panic!("red\x1b[31m\rtext"));
}

/// Fails with a witness that precedes all warnings.
async fn fail_later(cluster: Cluster) {
    info!("Waiting");
    let start = cluster.sim.current_recorder().position();
    sleep(ms(500)).await;
    cluster.fail("progress", "", Violation::new("Nothing happened.").shown_at(start, "since"));
}

async fn stop(cluster: Cluster) {
    cluster.sim.watch(|_| true);
    sleep(ms(500)).await;
}

fn never_closed(trace: &Trace<'_>) -> Result<usize, Violation> {
    match trace.named("Opened").next() {
        Some(event) if trace.is_complete => Err(Violation::new("It is open.").shown_by(event, "")),
        _ => Ok(1),
    }
}

const WARNINGS: &[&str] = &[
    "warning s1 at 0.200 s: cannot read part-20 attempt=20 (and 19 like it since 0.010 s)",
    "error s1 at 0.200 s: error=the disk is full",
];

#[rustfmt::skip]
pub(crate) fn cases() -> Vec<Case> {
    let rule = Rule::named("closing", "");
    let case = |test: Test, rules, report| {
        Case { start: retry, rules, report, ..Case::new(test.servers(1)) }
    };
    let judged = |name, rule, report| case(Test::new(name, "", wait), vec![rule], report);
    let unfinished = || rule.check(|_| Err(Violation::new("No node has finished.")));
    vec![
        judged("reports_01_violated", rule.leads_to("Opened", "Closed"), WARNINGS),
        judged("reports_02_missed", rule.at_most_once("Closed"), WARNINGS),
        judged("reports_03_undecided", rule.per(&["file"]).at_most_once("Opened"), WARNINGS),
        case(Test::new("reports_04_requirement", "", fail_later), vec![], WARNINGS),
        case(Test::new("reports_05_interrupted", "", fail_later), vec![unfinished()],
            &["happened Nothing happened."]),
        case(Test::new("reports_06_panic", "", panic_later), vec![unfinished()],
            &[r"red\u{1b}[31m\rtext", "before the panic. seconds", "(and 19 like it"]),
        judged("reports_07_witness_without_note", rule.check(never_closed), &["0.0000 Opened"]),
        Case {
            start: flood,
            ..judged("reports_08_flood", rule.at_most_once("Closed"),
                &[r"s: lost \u{1b}[2J", "the lease", "has 1997 more warnings", "…\", \"skipping"])
        },
        case(Test::new("reports_09_stopped", "", stop), vec![], &["watcher stopped the run"]),
    ]
}
