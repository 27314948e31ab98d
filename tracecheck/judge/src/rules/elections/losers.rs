//! A candidate gives up when it accepts a leader of its term (E12).

use crate::context::Context;
use crate::needs::STATES;
use crate::rule::{Failure, Rule, RuleInfo, Tally, Wants, stateless};
use tracecheck_schema::{Action, Event, Record, Role};

pub(crate) const E12: RuleInfo = RuleInfo {
    id: "E12",
    lab: "2A",
    sentence: "A candidate that accepts AppendEntries from the leader of its term becomes a \
               follower. The labs' tests do not apply this rule.",
    source: "Raft §5.2; Figure 2, Rules for Servers (Candidates)",
    explanation: "\
AppendEntries of the candidate's own term show that another server has won the election. A server that remains
a candidate may keep requesting votes, or start another election and depose the working leader.
A common bug is to become a follower only if the message has a higher term.",
    example: include_str!("../examples/E12.jsonl"),
    wants: Wants::Only(&[Action::AppendConfirm]),
    needs: &[STATES],
    make: || Box::new(FollowsWinner),
};

struct FollowsWinner;

impl Rule for FollowsWinner {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let Some(server) = cx.judged(record) else { return };
        let Event::AppendConfirm { to: leader, term, .. } = record.event else { return };
        let Some(state) = &record.state else { return tally.unknown(|| stateless(record)) };

        if state.role != Role::Candidate {
            if cx.state_before_step(server).is_some_and(|before| before.role == Role::Candidate) {
                tally.met();
            }
            return;
        }
        // E8 and E9 judge messages of other terms.
        if state.term != term {
            return;
        }

        let failure = Failure::new(
            format!(
                "{server} accepted AppendEntries from {leader}, the leader of term {term}, but \
                 remained a candidate in that term."
            ),
            format!("{server} should have become a follower."),
        );
        tally.fail(failure.shown_by(record.at, "still a candidate"));
    }
}
