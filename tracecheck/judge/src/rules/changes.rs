//! When a server may report a membership change as done (M5).
//!
//! The report must match a configuration that the server used after the request arrived, that is
//! still in its log, and that its commit index covers.

use super::members::format_servers;
use crate::context::Context;
use crate::needs::Need::{Events, InPart, Shows};
use crate::needs::{CONFIGURATIONS, Detail, STATES};
use crate::quorum::Configuration;
use crate::rule::{Failure, Rule, RuleInfo, Tally, Wants};
use tracecheck_schema::{Action, Record};

pub(crate) const M5: RuleInfo = RuleInfo {
    id: "M5",
    lab: "4A",
    sentence: "A server reports a membership change as done only when it knows that the requested \
               configuration is committed.",
    source: "Raft §6; thesis §4.1 (a change is complete once its configuration is committed)",
    explanation: "\
An administrator who is told that a change is done may shut down the servers that it removed.
Until the final configuration is committed, a new leader may not have it, and then still needs a
majority of the old voters.
Common bugs: answering when the joint configuration is committed, or when the final one is
appended; reporting success after losing leadership, or after giving up on a new server.",
    example: include_str!("examples/M5.jsonl"),
    wants: Wants::Only(&[Action::Logged]),
    needs: &[
        Events(&[Action::CoordCommit]),
        CONFIGURATIONS,
        STATES,
        InPart(&[Events(&[Action::Logged]), Shows(Detail::ChangeCauses)]),
    ],
    make: || Box::new(CommittedChanges),
};

struct CommittedChanges;

impl Rule for CommittedChanges {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        // The `tracing` events of a student's code have no state.
        let (Some(server), Some(state)) = (cx.judged(record), record.state) else { return };
        let Some((voters, learners)) = record.event.as_change_done() else { return };
        let arrival = if cx.coverage.shows(Detail::ChangeCauses) {
            record.cause.and_then(|cause| cx.order.position(cause))
        } else {
            // The request may have arrived at any time.
            Some(0)
        };
        let (Some(log), Some(arrival)) = (cx.log(server), arrival) else {
            return tally.unknown(|| format!("the request that {} answers is missing", record.at));
        };

        // Look for the requested configuration among all that the server has used since the request
        // arrived, because the next change may already have replaced it.
        let requested = Configuration::from_sets(&voters, &[], &learners);
        let used = cx.members.used_between(server, arrival.saturating_add(1), u64::MAX);
        let matching = used.iter().find(|period| {
            period.configuration == requested && cx.members.is_in_log(period, log, &cx.commits)
        });
        let problem = match matching {
            Some(period) if period.index <= state.commit_index => return tally.met(),
            Some(period) => format!(
                "that configuration is entry {}, and its commit index was {}",
                period.index, state.commit_index
            ),
            None => "that was not the configuration in its log".to_owned(),
        };

        let failure = Failure::new(
            format!(
                "{server} reported the change to the voters {} (learners: {}) as done, but \
                 {problem}.",
                format_servers(&requested.voters),
                format_servers(&requested.learners)
            ),
            format!(
                "{server} should have waited until that configuration was committed, or answered \
                 with an error."
            ),
        );
        let failure = failure.shown_by(record.at, "reports success");
        tally.fail_unless_missing(cx.describe_missing_from(server), "a configuration", failure);
    }
}
