//! Tests without seeds.

use crate::{Case, ms};
use protocol_sim::{Cluster, Row, Rule, Test, Violation};
use std::time::Instant;
use tokio::time::sleep;

/// Returns rows with one to four servers.
fn rows<F: Future<Output = ()> + 'static>(story: fn(Cluster) -> F) -> Vec<Row> {
    (1..=4).map(|count| Row::new(format!("Row {count}."), story).servers(count)).collect()
}

async fn read_clock(_: Cluster) {
    let start = Instant::now();
    sleep(ms(100)).await;
    // Only there does `Instant` follow the virtual time.
    if cfg!(all(target_os = "linux", target_env = "gnu")) {
        assert_eq!(start.elapsed(), ms(100));
    }
}

async fn fail_from_second_row(cluster: Cluster) {
    if cluster.servers().len() > 1 {
        cluster.fail("alone", "There is one server.", Violation::new("It has company."));
    }
}

/// Returns a rule that has nothing to check in the first row.
fn peers() -> Rule {
    Rule::named("peers", "There are peers.").check(|trace| Ok(trace.servers.len() - 1))
}

pub(crate) fn cases() -> Vec<Case> {
    vec![
        Case::new(Test::table("tables_01_each_row_has_a_new_clock", "", || rows(read_clock))),
        Case {
            report: &["Row 2. It has company."],
            ..Case::new(Test::table("tables_02_first_failure", "", || rows(fail_from_second_row)))
        },
        Case {
            rules: vec![peers()],
            report: &["missed"],
            ..Case::new(Test::table("tables_03_row_misses_a_rule", "", || rows(|_| async {})))
        },
        Case::new(
            Test::new("tables_04_own_rules_share_a_name", "", |_| async {})
                .rules(vec![peers(), peers()]),
        ),
        Case {
            report: &["missed"],
            ..Case::new(
                Test::table("tables_05_row_misses_a_rule_of_the_same_name", "", || {
                    rows(|_| async {})
                })
                .rules(vec![Rule::named("peers", "").check(|_| Ok(1)), peers()]),
            )
        },
    ]
}
