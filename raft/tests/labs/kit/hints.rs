//! Tests of the kit: a report on slow backtracking blames the right server.

use anyhow::{Context, ensure};
use labrpc::schema::{Event, Index, Says, Term};
use monitors::raft::Tally;

/// Returns what a follower replies in place of the correct hint.
type Reply = fn(Term, Index) -> Says;

/// Replaces the hints in the trace of a correct run.
pub(super) fn wrong_hints_are_the_followers_fault() -> anyhow::Result<()> {
    let cases: [(&str, Reply, bool); 5] = [
        ("correct", |term, from| Says::Differ { term, from }, false),
        ("only an index", |_, from| Says::Differ { term: 0, from }, false),
        ("wrong term", |term, from| Says::Differ { term: term + 1, from }, true),
        ("late index", |term, from| Says::Differ { term, from: from + 20 }, true),
        ("missing", |_, _| Says::Refused, true),
    ];
    let scenario = crate::scenarios().into_iter().find(|test| test.name == "lab2b_19_unknown_term");
    let scenario = scenario.context("the scenario is missing")?;

    for seed in 0..3 {
        let run = (scenario.run)(seed);
        for (name, reply, is_useless) in cases {
            let tally = Tally::default();
            for mut record in run.records.iter().cloned() {
                if let Event::Send { says: Some(says), .. } = &mut record.event
                    && let Says::Differ { term, from } = *says
                {
                    *says = reply(term, from);
                }
                tally.observe(&record);
            }
            let rejections = tally.rejections.borrow();
            let (follower, _) = rejections.worst_follower().context("nothing was rejected")?;
            ensure!(rejections.gives_useless_hints(follower) == is_useless, "seed {seed}: {name}");
        }
    }
    Ok(())
}
