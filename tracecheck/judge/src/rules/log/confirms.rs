//! A follower acknowledges only entries that it has (L2).

use crate::context::{Context, EntryLookup, MAX_SENT_PER_LINK, RequestLookup};
use crate::needs::Need::If;
use crate::needs::{LOGS, Occasion, REQUESTS, STATES, SYNCS};
use crate::rule::{Failure, Rule, RuleInfo, Tally, Wants};
use tracecheck_schema::{Action, Event, Record, Server, Stamp};

pub(crate) const L2: RuleInfo = RuleInfo {
    id: "L2",
    lab: "2B",
    sentence: "A follower acknowledges entries only up to the last one that the request covers, \
               and only if its log matches the leader's up to that index.",
    source: "Raft Figure 2, AppendEntries RPC, Receiver implementation 2 to 4; Figure 3 (Log \
             Matching)",
    explanation: "\
A leader commits by counting acknowledgements of the form \"my log matches yours up to m\". This must hold for the
request being answered. Entries that the follower has beyond that request may come from another leader.
If two logs match at m, they match up to m: this is the Log Matching Property (L5), which the check of
prevLogTerm preserves. Outside the labs, a follower may also answer with an index that it knows to be committed.
Common bugs: replying with the follower's last index instead of prevLogIndex + the number of entries; skipping
the prevLogTerm check for heartbeats; acknowledging entries that were not appended.",
    example: include_str!("../examples/L2.jsonl"),
    wants: Wants::Only(&[Action::AppendConfirm]),
    needs: &[REQUESTS, STATES, LOGS, If(Occasion::RealDisks, &[SYNCS])],
    make: || Box::new(ValidConfirms),
};

struct ValidConfirms;

/// Explains why the judge no longer has the request that a follower acknowledges at `at`.
fn describe_storm(leader: Server, follower: Server, at: Stamp) -> String {
    format!(
        "{leader} sent at least {MAX_SENT_PER_LINK} more AppendEntries to {follower} while the one \
         that {at} answers was in flight, too many for the judge to keep. Usually, this means that \
         the leader answers every reply with another AppendEntries, even if it has nothing new to \
         send"
    )
}

impl Rule for ValidConfirms {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let Some(server) = cx.judged(record) else { return };
        let Event::AppendConfirm { to, match_index: matched, .. } = record.event else { return };
        if matched == 0 {
            return;
        }

        // Find the request that the follower is answering.
        let request = match cx.current_request(server) {
            Some((from, RequestLookup::Request(request))) if from == to => request,
            // A scripted server might not record what it sends.
            _ if !cx.is_judged(to) => return,
            Some((leader, RequestLookup::Forgotten)) => {
                return tally.unknown(|| describe_storm(leader, server, record.at));
            }
            _ => {
                return tally
                    .unknown(|| format!("the request that {} answers is missing", record.at));
            }
        };

        let last = request.last();
        if matched > last && cx.may_confirm_committed(record, matched) {
            return tally.met();
        }
        let leader_term = request.term_at(matched);
        let own_entry = cx.log(server).map_or(EntryLookup::PastEnd, |log| log.at(matched));
        let end = cx.log(server).map_or(0, |log| log.last());

        // Leave the record to D1 if the server has the entries in memory, but its writes do not
        // show them yet.
        if cx.real_disks
            && matched <= last
            && let Some(state) = record.state
            && state.last_index >= matched
            && state.last_index != end
        {
            return;
        }

        // If the log in memory ends with the right entry, only the order of the write is wrong.
        let is_late_write = cx.real_disks
            && matched <= last
            && record.state.is_some_and(|state| {
                state.last_index == matched && Some(state.last_term) == leader_term
            });

        // Compare the acknowledged index with the request, and then with the follower's log.
        let problem = match (leader_term, own_entry) {
            _ if matched > last => {
                format!("but the request that it answered ended at entry {last}")
            }
            (_, EntryLookup::PastEnd) => format!("but its own log ended at entry {end}"),
            (Some(leader_term), EntryLookup::Entry(slot))
                if slot.term != leader_term && is_late_write =>
            {
                format!(
                    "but had not yet requested the write that replaces its entry of term {}",
                    slot.term
                )
            }
            (Some(leader_term), EntryLookup::Entry(slot)) if slot.term != leader_term => {
                format!(
                    "but its entry {matched} has term {}, while {to}'s has term {leader_term}",
                    slot.term
                )
            }
            (_, EntryLookup::Unknown) => {
                return tally.unknown(|| {
                    format!("the trace does not show what {server} has at index {matched}")
                });
            }
            _ => return tally.met(),
        };

        if matched > last
            && let Some(reason) = cx.describe_unpaired_request(server)
        {
            return tally.unknown(|| reason);
        }

        let expected = if matched > last {
            format!("{server} should have acknowledged entries only up to {last}.")
        } else if is_late_write {
            format!(
                "{server} should have put the write before the reply, because a reply waits only \
                 for earlier writes."
            )
        } else {
            format!("{server} should have acknowledged only entries that match {to}'s log.")
        };

        let failure = Failure::new(
            format!("{server} acknowledged entries up to {matched}, {problem}."),
            expected,
        )
        .shown_by(request.at, format!("the request, with entries up to {last}"))
        .shown_by(record.at, format!("acknowledges entries up to {matched}"));
        tally.fail_unless_missing(
            cx.describe_missing_from(server),
            format_args!("a write by {server}"),
            failure,
        );
    }
}
