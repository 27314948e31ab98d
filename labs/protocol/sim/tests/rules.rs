//! Rules and their reports.

use crate::{Case, ms};
use protocol::Server;
use protocol_sim::{Cluster, Model, Outcome, Rule, Test, Trace, Violation};
use tokio::time::sleep;
use tracing::info;

/// A lock that is requested twice, but granted only once.
async fn lock(cluster: Cluster) {
    cluster.client(async |_| {
        for name in ["Asked", "Granted", "Asked"] {
            info!(lock = ?"a", "{name}");
        }
    });
    cluster.sim.partition(&cluster.servers(), &[&[Server(1), Server(2)]]);
    cluster.sim.pause(Server(2));
    sleep(ms(100)).await;
    cluster.sim.crash(Server(3).into());
}

fn renew(_: protocol::Node) {
    tokio::spawn(async {
        for round in 1.. {
            info!(round, "Renewing");
            sleep(ms(300)).await;
            info!(round = %round, "Renewed");
        }
    });
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Divider;

impl Model for Divider {
    type Call = u32;
    type Output = u32;

    fn apply(&mut self, divisor: &u32) -> u32 {
        6 / divisor
    }
}

async fn divide<const DIVISOR: u32>(cluster: Cluster) {
    let history = cluster.history(Divider);
    cluster.sim.crash(Server(1).into());
    cluster.client(async move |_| drop(history.record(DIVISOR, async { Outcome::Done(0) }).await));
}

fn none_lost(trace: &Trace<'_>) -> Result<usize, Violation> {
    trace.named("Renewd").next().map_or(Ok(1), |_| Err(Violation::new("A lock was lost.")))
}

#[rustfmt::skip]
pub(crate) fn cases() -> Vec<Case> {
    let rule = Rule::named("lock", "");
    let case = |name, rule, report| {
        Case { start: renew, rules: vec![rule], report, ..Case::new(Test::new(name, "", lock)) }
    };
    vec![
        case("rules_01_earlier", rule.per(&["lock"]).eventually("Asked", "Granted"), &[]),
        case("rules_02_later", rule.per(&["node"]).leads_to("Asked", "Granted"), &[
            "but never recorded \"Granted\" after that", "offline: lock FAIL.",
            "A partition cut s1↔s3 and s2↔s3 from 0.0000 s to 0.1000 s.", "s2 was paused",
            "s3 crashed at 0.1000 s and restarted",
        ]),
        case("rules_03_window", rule.per(&["round"]).leads_to_everywhere("Renewing", "Renewed"), &[]),
        case("rules_04_typo", rule.only_after("Granted", "Askd"),
            &["Did you mean \"Asked\"?", "offline: lock FAIL."]),
        case("rules_05_typo", rule.never_both("Asked", "granted"), &["Did you mean \"Granted\"?"]),
        case("rules_06_typo", rule.at_most_once("Given"), &["known names are \"Asked\", "]),
        case("rules_07_typo", rule.check(none_lost), &["Did you mean \"Renewed\"?"]),
        case("rules_08_typo", rule.per(&["lokc"]).at_most_once("Asked"), &["Did you mean `lock`?"]),
        case("rules_09_typo", rule.per(&["rond"]).check(|_| Ok(1)), &["Did you mean `round`?"]),
        case("rules_10_no_typo", rule.never_both("Granted", "Refused"), &[]),
        case("rules_11_panic", rule.check(|trace| Ok(trace.events[99_999].name.len())),
            &["your rule panicked: index out of bounds", "tests/rules.rs:"]),
        Case {
            report: &["your model panicked: attempt to divide by zero", "tests/rules.rs:"],
            ..Case::new(Test::new("rules_12_panic", "", divide::<0>))
        },
        Case {
            report: &["s1 crashed at", "offline: run FAIL. offline: linearizability unknown."],
            ..Case::new(Test::new("rules_13_model", "", divide::<1>))
        },
    ]
}
