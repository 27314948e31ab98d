//! What must be true in every run.

use crate::{Amounts, INITIAL_BALANCE};
use protocol::{Model, Rule, Trace, Violation, event, linearizable};
use std::collections::BTreeSet;

/// Returns the rules.
pub fn rules() -> Vec<Rule> {
    let decided = |commit| event("Decided").with("commit", commit);
    vec![
        Rule::named("unanimity", "A transaction commits only if all its shards have prepared it.")
            .per(&["txn"])
            .check(check_unanimity),
        Rule::named("atomicity", "No transaction is decided both ways.")
            .per(&["txn"])
            .never_both(decided(true), decided(false)),
        Rule::named("durable-decision", "A shard acts only on a decision that is replicated.")
            .per(&["txn", "commit"])
            .only_after("Finished", "Decided"),
        Rule::named("termination", "A shard that prepares a transaction releases its locks again.")
            .per(&["txn", "shard"])
            .eventually("Prepared", "Finished"),
        Rule::named("strict-serializability", "Each transaction takes effect at one instant.")
            .check(linearizable(Accounts::default())),
    ]
}

/// Checks that all shards of a committed transaction prepared it before the decision.
fn check_unanimity(trace: &Trace<'_>) -> Result<usize, Violation> {
    let mut checked = BTreeSet::new();
    for decision in trace.named("Decided") {
        let txn: u64 = decision.get("txn")?;
        // Every replica records the decision, so check only the first record.
        if !decision.get::<bool>("commit")? || checked.contains(&txn) {
            continue;
        }
        checked.insert(txn);

        let mut voters = BTreeSet::new();
        for vote in trace.named("Prepared").filter(|vote| trace.happened_before(vote, decision)) {
            if vote.get::<u64>("txn")? == txn {
                voters.insert(vote.get::<u8>("shard")?);
            }
        }
        let votes = voters.len();
        let shards: usize = decision.get("shards")?;
        if votes < shards {
            let node = decision.node;
            let message = format!("{node} committed txn={txn} with {votes} of {shards} yes votes.");
            return Err(Violation::new(message).shown_by(decision, "a vote is missing"));
        }
    }
    Ok(checked.len())
}

/// All accounts on one machine. Transactions are strictly serializable if they are linearizable as
/// its operations.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Accounts(Amounts);

impl Model for Accounts {
    type Call = Amounts;
    type Output = Amounts;

    fn apply(&mut self, changes: &Amounts) -> Amounts {
        let mut old_balances = Amounts::new();
        for (account, amount) in changes {
            let balance = self.0.entry(*account).or_insert(INITIAL_BALANCE);
            old_balances.insert(*account, *balance);
            *balance += amount;
        }
        old_balances
    }
}
