//! Script methods for logs: writes, messages with entries, commits and snapshots.
//!
//! An entry is written as (index, term, operation). Writes and commits update the server's state.

use super::{Script, s};
use tracecheck::schema::{
    Action, EntryId, Event, Index, Kind, Record, Role, Server, State, Term, Timer,
};

pub(crate) type Entry = (Index, Term, u64);

fn ids(entries: &[Entry]) -> Vec<EntryId> {
    entries.iter().map(|(index, term, operation)| EntryId(*index, *term, *operation)).collect()
}

impl Script {
    /// Records the restored contents of the disk after a start.
    pub(crate) fn restored(
        &mut self,
        number: u8,
        (term, voted_for): (Term, Option<Server>),
        (snap_index, snap_term): (Index, Term),
        entries: &[Entry],
    ) -> &mut Script {
        let entries = ids(entries);
        self.record(number, Event::Restored { term, voted_for, snap_index, snap_term, entries })
    }

    /// A server starts in term `term` with this log on disk.
    pub(crate) fn start_with(&mut self, number: u8, term: Term, entries: &[Entry]) -> &mut Script {
        let (last_index, last_term, _) = entries.last().copied().unwrap_or_default();
        self.term(number, term).log(number, last_index, last_term).start(number);
        self.restored(number, (term, None), (0, 0), entries)
    }

    /// Replaces the log with these entries, starting at the first entry's index.
    pub(crate) fn write(&mut self, number: u8, entries: &[Entry]) -> &mut Script {
        self.write_from(number, entries[0].0, entries)
    }

    /// Replaces the log with these entries, starting at index `from`. If there are none, the log is
    /// truncated there.
    pub(crate) fn write_from(&mut self, number: u8, from: Index, entries: &[Entry]) -> &mut Script {
        if let Some((index, term, _)) = entries.last() {
            self.log(number, *index, *term);
        }
        let State { term, voted_for, .. } = self.state(number);
        self.record(number, Event::LogWrite { term, voted_for, from, entries: ids(entries) })
    }

    /// Writes an entry with this configuration, which takes effect immediately.
    pub(crate) fn configure(
        &mut self,
        number: u8,
        entry: Entry,
        voters: &[u8],
        outgoing: &[u8],
        learners: &[u8],
    ) -> &mut Script {
        let [voters, voters_outgoing, learners] = [voters, outgoing, learners]
            .map(|numbers| numbers.iter().copied().map(Server).collect::<Vec<_>>());
        let (index, entry_term) = (entry.0, entry.1);
        self.record(
            number,
            Event::ConfigEntry {
                index,
                entry_term,
                voters: voters.clone(),
                voters_outgoing: voters_outgoing.clone(),
                learners: learners.clone(),
            },
        );
        self.write(number, &[entry]);
        self.record(number, Event::ConfigChange { voters, voters_outgoing, learners })
    }

    /// Like `replicate`, for a leader's configuration entry, which the follower adopts.
    pub(crate) fn replicate_configuration(
        &mut self,
        leader: u8,
        follower: u8,
        prev: (Index, Term),
        entries: &[Entry],
    ) -> &mut Script {
        let is_change = |record: &&Record| {
            record.server() == Some(s(leader)) && record.event.action() == Action::ConfigChange
        };
        let change = self.records.iter().rfind(is_change).expect("it has one").event.clone();
        let term = self.state(leader).term;
        self.copy(leader, follower, term, prev, entries).record(follower, change);
        self.recv(leader, follower)
    }

    /// Passes the term and the vote to storage.
    pub(crate) fn write_vote(&mut self, number: u8) -> &mut Script {
        self.write_from(number, 0, &[])
    }

    /// A leader's AppendEntries: the event and the Send.
    pub(crate) fn append(
        &mut self,
        from: u8,
        to: u8,
        term: Term,
        prev: (Index, Term),
        entries: &[Entry],
    ) -> &mut Script {
        self.append_record(from, to, term, prev, entries).send(from, Kind::AppendRequest, to, term)
    }

    pub(crate) fn append_record(
        &mut self,
        from: u8,
        to: u8,
        term: Term,
        (prev_index, prev_term): (Index, Term),
        entries: &[Entry],
    ) -> &mut Script {
        let leader_commit = self.state(from).commit_index;
        let entries = ids(entries);
        self.record(
            from,
            Event::AppendEntry { to: s(to), term, prev_index, prev_term, entries, leader_commit },
        )
    }

    /// The leader's last message arrives, and the follower adopts its term. The log does not
    /// change.
    pub(crate) fn appended(&mut self, leader: u8, follower: u8, term: Term) -> &mut Script {
        self.follows(follower, leader, term).recv_resetting_timers(
            follower,
            leader,
            &[Timer::Election],
        )
    }

    /// The server follows this leader.
    pub(crate) fn follows(&mut self, follower: u8, leader: u8, term: Term) -> &mut Script {
        self.set(follower, |state| {
            if state.term < term {
                (state.term, state.voted_for) = (term, None);
            }
            (state.role, state.leader_id) = (Role::Follower, Some(s(leader)));
        })
    }

    pub(crate) fn agree(
        &mut self,
        follower: u8,
        leader: u8,
        term: Term,
        match_index: Index,
    ) -> &mut Script {
        self.record(follower, Event::AppendConfirm { to: s(leader), term, match_index })
    }

    /// Sends the reply to an accepted AppendEntries.
    pub(crate) fn reply(
        &mut self,
        follower: u8,
        leader: u8,
        term: Term,
        match_index: Index,
    ) -> &mut Script {
        self.send_with(follower, Kind::AppendReply, leader, term, None, Some(match_index))
    }

    /// A leader sends entries to a follower, which writes and acknowledges them. The reply has not
    /// arrived yet.
    pub(crate) fn copy(
        &mut self,
        leader: u8,
        follower: u8,
        term: Term,
        prev: (Index, Term),
        entries: &[Entry],
    ) -> &mut Script {
        self.append(leader, follower, term, prev, entries);
        if let Some((index, entry_term, _)) = entries.last() {
            self.log(follower, *index, *entry_term);
        }
        self.appended(leader, follower, term);
        if !entries.is_empty() {
            self.write(follower, entries);
        }
        let last = entries.last().map_or(prev.0, |(index, _, _)| *index);
        self.agree(follower, leader, term, last)
            .sync_if_real(follower)
            .reply(follower, leader, term, last)
    }

    /// Like `copy`, but the reply arrives.
    pub(crate) fn replicate(
        &mut self,
        leader: u8,
        follower: u8,
        term: Term,
        prev: (Index, Term),
        entries: &[Entry],
    ) -> &mut Script {
        self.copy(leader, follower, term, prev, entries).recv(leader, follower)
    }

    /// A leader of this term commits these entries.
    pub(crate) fn commit(&mut self, number: u8, term: Term, entries: &[Entry]) -> &mut Script {
        self.each(entries, |script, &(index, entry_term, operation)| {
            script.set(number, |state| state.commit_index = index);
            script.record(number, Event::CoordCommit { term, index, entry_term, operation })
        })
    }

    /// A follower learns that these entries are committed.
    pub(crate) fn learn_commit(
        &mut self,
        number: u8,
        term: Term,
        entries: &[Entry],
    ) -> &mut Script {
        self.each(entries, |script, &(index, entry_term, operation)| {
            script.set(number, |state| state.commit_index = index);
            script.record(number, Event::ServerCommit { term, index, entry_term, operation })
        })
    }

    pub(crate) fn apply(&mut self, number: u8, index: Index, operation: u64) -> &mut Script {
        self.record(number, Event::Apply { index, operation })
    }

    /// The service creates a snapshot.
    pub(crate) fn take_snapshot(
        &mut self,
        number: u8,
        index: Index,
        term: Term,
        digest: u64,
    ) -> &mut Script {
        self.record(number, Event::SnapshotTaken { index, term, digest })
    }

    pub(crate) fn snapshot(
        &mut self,
        number: u8,
        index: Index,
        term: Term,
        digest: u64,
    ) -> &mut Script {
        self.record(number, Event::SnapshotWrite { index, term, digest })
    }

    pub(crate) fn installed(
        &mut self,
        number: u8,
        index: Index,
        term: Term,
        digest: u64,
    ) -> &mut Script {
        self.record(number, Event::SnapshotInstalled { index, term, digest })
    }

    pub(crate) fn compact(&mut self, number: u8, upto: Index) -> &mut Script {
        self.record(number, Event::LogCompact { upto })
    }

    /// Returns a script with three servers and empty logs, in which s1 has won term 1 with s2's
    /// vote.
    pub(crate) fn with_leader() -> Script {
        Script::started(3).election(1, 2, 1).clone()
    }

    /// Returns a script in which s1, the leader of term 1, has replicated these entries to s2 and
    /// committed them. s2 does not yet know that they are committed.
    pub(crate) fn committed(entries: &[Entry]) -> Script {
        Script::with_leader()
            .write(1, entries)
            .replicate(1, 2, 1, (0, 0), entries)
            .commit(1, 1, entries)
            .clone()
    }
}
