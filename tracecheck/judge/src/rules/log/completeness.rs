//! Leader Completeness: a leader has all committed entries (L6).
//!
//! A trace can show the commit and the election in either order. At an election, the rule compares
//! the winner's log with the commits so far. At a commit, it checks the servers that have already
//! won a later term, as far as their logs are unchanged since then.

use crate::context::{Commit, Context, EntryLookup, PerServer};
use crate::needs::LOGS;
use crate::needs::Need::Events;
use crate::rule::{Failure, Rule, RuleInfo, Tally, Wants};
use raftlab_types::sorted::SortedMap;
use tracecheck_schema::{Action, EntryId, Event, Index, Record, Server, Stamp, Term};

pub(crate) const L6: RuleInfo = RuleInfo {
    id: "L6",
    lab: "2B",
    sentence: "Leader Completeness: a new leader has every entry committed by a leader of an \
               earlier term, even if that commit is recorded later.",
    source: "Raft Figure 3 (Leader Completeness), §5.4.3",
    explanation: "\
A new leader makes all logs match its own. If it does not have a committed entry, that entry is lost, even though a
client was told that it succeeded.
Raft prevents this: the entry is on a majority, and the winner has votes from a majority. At least one server is
in both, and it refuses to vote for a candidate whose log is less up to date (E7). This also covers an entry
that an old leader commits after the election, because the replicas existed before the votes.
If this rule is violated, first look for a violation of E7, L3, D1 or L9 in the same run.",
    example: include_str!("../examples/L6.jsonl"),
    wants: Wants::Only(&[
        Action::ServerStart,
        Action::Restored,
        Action::LogWrite,
        Action::CoordElected,
        Action::CoordCommit,
    ]),
    needs: &[Events(&[Action::CoordElected, Action::CoordCommit]), LOGS],
    make: || Box::new(LeaderCompleteness::default()),
};

#[derive(Default)]
struct LeaderCompleteness {
    servers: PerServer<CheckedPrefix>,
    elected: SortedMap<Term, Vec<ElectedLeader>>,
}

/// The part of a server's log that need not be compared again.
#[derive(Default)]
struct CheckedPrefix {
    /// Up to this index, the log has everything that has been committed so far.
    checked: Index,
    /// The highest `unchanged_upto` among the elections that the server won.
    unchanged_upto: Index,
}

/// A server that won an election.
struct ElectedLeader {
    server: Server,
    term: Term,
    at: Stamp,
    /// Its last log index at the time of the election.
    last: Index,
    /// Its log has not changed up to this index since the election.
    unchanged_upto: Index,
}

impl LeaderCompleteness {
    /// Records that the log changed from this index onwards.
    fn note_log_change(&mut self, server: Server, from: Index) {
        let prev_index = from.saturating_sub(1);
        let CheckedPrefix { checked, unchanged_upto } = self.servers.get_mut(server);
        *checked = prev_index.min(*checked);

        if *unchanged_upto > prev_index {
            *unchanged_upto = prev_index;
            for (_, leaders) in self.elected.iter_mut() {
                for leader in leaders.iter_mut().filter(|leader| leader.server == server) {
                    leader.unchanged_upto = leader.unchanged_upto.min(prev_index);
                }
            }
        }
    }

    /// Checks that a new leader has every entry that was committed in an earlier term.
    fn judge_election(
        &mut self,
        cx: &Context,
        server: Server,
        term: Term,
        at: Stamp,
        tally: &mut Tally,
    ) {
        let Some(log) = cx.log(server) else { return };
        let last = log.last();
        let leader = ElectedLeader { server, term, at, last, unchanged_upto: last };
        let prefix = self.servers.get_mut(server);

        // Compare the commits after the snapshot that no earlier election has checked.
        let start = prefix.checked.max(log.snapshot_index()).saturating_add(1);
        let mut has_checked_all = true;
        for commit in cx.commits.starting_at(start) {
            if commit.term >= term {
                // This leader need not have the entry, but a later one does, so it must not be
                // marked as checked.
                has_checked_all = false;
                continue;
            }
            match log.at(commit.index).holds(commit.entry_term, commit.operation) {
                Some(true) => {}
                Some(false) => {
                    return report_missing_entry(cx, &leader, commit, Order::CommitFirst, tally);
                }
                None => return report_unknown_entry(server, commit.index, tally),
            }
        }

        // Remember the election, because an earlier leader may yet commit more.
        if has_checked_all {
            prefix.checked = cx.commits.last();
        }
        prefix.unchanged_upto = last;
        self.elected.get_or_default(term).push(leader);

        // Before the first commit there is nothing to compare.
        if cx.commits.last() > 0 {
            tally.met();
        }
    }

    /// Finds servers that were elected in a later term without the entry that has just been
    /// committed.
    fn judge_late_commit(&self, cx: &Context, commit: &Commit, tally: &mut Tally) {
        for (_, leaders) in self.elected.range(commit.term.saturating_add(1)..) {
            for leader in leaders {
                // Skip a leader whose entry has changed since the election: its current log does
                // not show what it was elected with.
                let had_index = commit.index <= leader.last;
                let has_changed = had_index && commit.index > leader.unchanged_upto;
                if has_changed || !cx.is_judged(leader.server) {
                    continue;
                }

                // Neither does the log of a server whose Restored record is yet to come.
                let last_record = cx.order.last(leader.server.into());
                if had_index && last_record.is_some_and(|at| at.seq == 1) {
                    continue;
                }

                let Some(log) = cx.log(leader.server) else { continue };
                match log.at(commit.index).holds(commit.entry_term, commit.operation) {
                    Some(true) if had_index => tally.met(),
                    Some(_) => {
                        return report_missing_entry(
                            cx,
                            leader,
                            commit,
                            Order::ElectionFirst,
                            tally,
                        );
                    }
                    None => report_unknown_entry(leader.server, commit.index, tally),
                }
            }
        }
    }
}

/// The order in which a commit and an election were recorded.
enum Order {
    CommitFirst,
    ElectionFirst,
}

fn report_unknown_entry(server: Server, index: Index, tally: &mut Tally) {
    tally.unknown(|| format!("the trace does not show what {server} had at index {index}"));
}

/// Reports a server that was elected without a committed entry.
fn report_missing_entry(
    cx: &Context,
    leader: &ElectedLeader,
    commit: &Commit,
    order: Order,
    tally: &mut Tally,
) {
    let ElectedLeader { server, term, .. } = *leader;
    let Commit { index, entry_term, .. } = *commit;

    let actual = match cx.log(server).map_or(EntryLookup::PastEnd, |log| log.at(index)) {
        EntryLookup::Entry(slot) if slot.term != entry_term => {
            format!("its entry {index} has term {}", slot.term)
        }
        EntryLookup::PastEnd => format!("its log has no entry {index}"),
        EntryLookup::Entry(slot) if slot.operation != commit.operation => {
            "it has a different operation there".to_owned()
        }
        // The server has obtained the entry since its election.
        _ => format!("its log had no entry {index} at that time"),
    };

    let failure = Failure::new(
        format!(
            "{server} was elected leader of term {term} without entry {index} of term \
             {entry_term}, which {} committed in term {}: {actual}.",
            commit.server, commit.term
        ),
        format!(
            "Servers that have entry {index} should have refused to vote for {server}. If too few \
             servers had it, {} should not have committed it.",
            commit.server
        ),
    );

    let commits = format!("commits entry {index} of term {entry_term}");
    let elected = "elected without it";
    let failure = match order {
        Order::CommitFirst => failure.shown_by(commit.at, commits).shown_by(leader.at, elected),
        Order::ElectionFirst => failure.shown_by(leader.at, elected).shown_by(commit.at, commits),
    };
    tally.fail_unless_missing(
        cx.describe_missing_from(server),
        format_args!("a write by {server}"),
        failure,
    );
}

impl Rule for LeaderCompleteness {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let Some(server) = record.server() else { return };

        match &record.event {
            // The log is compared again after a restart. L9 judges whether it was restored
            // correctly.
            Event::ServerStart { .. } => self.servers.get_mut(server).checked = 0,
            Event::Restored { entries, snap_index, .. } => {
                let last = entries.last().map_or(*snap_index, |EntryId(index, _, _)| *index);
                self.note_log_change(server, last.saturating_add(1));
            }
            Event::LogWrite { from, .. } if *from > 0 => self.note_log_change(server, *from),
            Event::CoordElected { term, .. } if cx.is_judged(server) => {
                self.judge_election(cx, server, *term, record.at, tally);
            }
            &Event::CoordCommit { term, index, entry_term, operation } => {
                let commit = Commit { at: record.at, server, term, index, entry_term, operation };
                self.judge_late_commit(cx, &commit, tally);
            }
            _ => {}
        }
    }
}
