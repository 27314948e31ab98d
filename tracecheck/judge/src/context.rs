//! The state of the run up to the current record, shared by all rules.
//!
//! The judge adds each record to the context before any rule sees it. The context itself performs
//! no checks.
//!
//! Terms that the rules share:
//! - An *incarnation* is a node's life from one start to the next crash.
//! - A *step* is a server's reaction to one input, such as a message or a timeout.
//! - A *scripted* server is played by the test. It may record little, and is not *judged*.
//! - A *gap* is a record that is missing from the trace. A lost *tail* is the end of an
//!   incarnation's records, which its process had not written when it was killed.

mod clients;
mod clusters;
mod commits;
mod disk;
mod links;
mod log;
mod members;
mod quorums;
mod replica;
mod requests;
mod server;
pub mod shards;
mod vocabulary;

pub(crate) use crate::per_server::PerServer;
pub use clients::op_of;
pub(crate) use clients::{
    Clients, ExecutedEntry, LastOperation, RecordedResponse, is_client, restores_older_log,
};
pub(crate) use commits::Commit;
pub(crate) use disk::{Image, OldDisk, TermAndVote, Write, WriteOrder, splits};
pub(crate) use links::{Request, RequestLookup};
pub(crate) use log::NO_OP;
pub use log::{EntryLookup, Log, Slot};
pub(crate) use members::{Members, Period};
pub(crate) use replica::{ReplacedEntries, Replica};
pub(crate) use server::{DiskState, RecordedState, ServerView, Step, Trigger};

use crate::coverage::Coverage;
use crate::order::{Admission, Order, StampError};
use crate::pairing::{Answer, Pairing};
use crate::properties::Properties;
use crate::quorum::ServerSet;
use crate::wording::pluralize;
use clusters::InactiveCluster;
use commits::Commits;
use disk::Summary;
use links::Links;
use raftlab_types::sorted::SortedMap;
use replica::{LeaderUpdates, Moment};
use shards::Shards;
use tracecheck_schema::{
    Action, Durability, Event, GroupId, Header, Index, Kind, KitEvent, Node, Record, Role, Server,
    Stamp, State, Term,
};

/// A VoteRequest record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VoteRequest {
    pub(crate) at: Stamp,
    pub(crate) state: Option<State>,
    /// Whether a later input of its step has ended the candidacy, and may have changed the log.
    pub(crate) is_overtaken: bool,
    /// Whether the only voter has won in the same step, and may have appended an entry since.
    pub(crate) has_won: bool,
}

/// A voter's first VoteConfirm for a candidate and term.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Vote {
    pub(crate) voter: Server,
    pub(crate) at: Stamp,
    /// The first Send of a reply with this vote.
    pub(crate) sent: Option<Stamp>,
}

/// The RunEnd record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunEnd {
    pub(crate) at: Stamp,
    /// The record count that it reports.
    pub(crate) records: u64,
    pub(crate) completed: bool,
}

/// The run up to the current record.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    pub(crate) order: Order,
    /// The current record's position in the causal order.
    pub(crate) now: Admission,
    pub(crate) members: Members,
    pub(crate) coverage: Coverage,
    /// Whether a write counts only once it is on disk.
    pub(crate) real_disks: bool,
    /// Whether a cause can appear after its effect, as it can in a file. If so, missing causes are
    /// only detected at the end of the run.
    pub(crate) causes_may_follow: bool,
    /// Whether processes may have been killed before they wrote their last records.
    pub(crate) lost_tails: bool,
    /// Whether any record so far is [from a real cluster](is_from_real_cluster).
    pub(crate) is_real: bool,
    /// The number of records so far, excluding RunEnd.
    pub(crate) records: u64,
    pub(crate) run_end: Option<RunEnd>,
    pub(crate) commits: Commits,
    pub(crate) clients: Clients,
    pub(crate) shards: Shards,
    /// The group that the current record is about. Members, commits, logs and votes are those of
    /// this group.
    pub(crate) group: Option<GroupId>,
    inactive_clusters: SortedMap<GroupId, InactiveCluster>,
    /// All servers in the run, including those that start later.
    pub(crate) all_servers: Vec<Server>,
    /// The servers simulated by the test.
    scripted: ServerSet,
    /// The servers of a project, whose own code starts Raft some time after the server has started.
    /// They count as scripted while Raft is not running.
    embedded: ServerSet,
    servers: PerServer<ServerView>,
    replicas: PerServer<Replica>,
    links: Links,
    pairing: Pairing,
    /// The request that the current record answers.
    pub(crate) answer: Option<Answer>,
    /// The first [`Context::log_mismatch`] at the end of a step.
    pub(crate) first_log_mismatch: Option<(RecordedState, (Index, Term))>,
    /// The crash count of each server. Crashes are recorded by the network, so they are not ordered
    /// relative to the server's own records, but the n-th crash always ends the n-th incarnation.
    crashes: PerServer<u32>,
    vote_requests: SortedMap<(Term, Server), Vec<VoteRequest>>,
    /// Votes, keyed by term and candidate.
    votes: SortedMap<(Term, Server), Vec<Vote>>,
    /// A description of the missing records, for each node with gaps.
    gaps: SortedMap<Node, String>,
    /// Like `gaps`, for trailing records that a killed process may not have written.
    tails: SortedMap<Node, String>,
}

impl Context {
    pub(crate) fn new(header: &Header) -> Context {
        Context {
            order: Order::new(),
            now: Admission { position: 0, opens: false, oddity: None, missing: None },
            members: Members::new(&header.voters),
            coverage: Coverage::kit(),
            real_disks: header.durability == Durability::Real,
            causes_may_follow: false,
            lost_tails: false,
            is_real: false,
            records: 0,
            run_end: None,
            commits: Commits::default(),
            clients: Clients::default(),
            shards: Shards::default(),
            group: None,
            inactive_clusters: SortedMap::default(),
            all_servers: header.servers.clone(),
            scripted: ServerSet::from_slice(&header.scripted),
            embedded: ServerSet::default(),
            servers: PerServer::default(),
            replicas: PerServer::default(),
            links: Links::default(),
            pairing: Pairing::new(Properties::KIT.answers_in_order),
            answer: None,
            first_log_mismatch: None,
            crashes: PerServer::default(),
            vote_requests: SortedMap::default(),
            votes: SortedMap::default(),
            gaps: SortedMap::default(),
            tails: SortedMap::default(),
        }
    }

    /// Replaces the kit's coverage. Must precede the first record.
    pub(crate) fn set_coverage(&mut self, coverage: Coverage) {
        let Properties { marks_steps, answers_in_order, .. } = coverage.properties;
        self.pairing =
            if marks_steps { Pairing::of_steps() } else { Pairing::new(answers_in_order) };
        self.coverage = coverage;
    }

    #[inline]
    pub(crate) fn properties(&self) -> &Properties {
        &self.coverage.properties
    }

    /// Adds the next record. Returns `false` if its stamp is a duplicate or out of order, in which
    /// case only T1 judges it.
    pub(crate) fn observe(&mut self, record: &Record) -> bool {
        self.is_real |= is_from_real_cluster(record);
        self.now = self.order.admit(record.at, record.cause);
        if self.now.missing.is_some() && self.is_from_untraced_client(record) {
            self.now.missing = None;
        }
        match record.event {
            Event::RunEnd { records, completed } => {
                self.run_end = Some(RunEnd { at: record.at, records, completed });
            }
            _ => self.records += 1,
        }

        if self.stamp_error().is_some() || self.now.missing.is_some() {
            self.note_missing_records(record.at);
        }
        if self.stamp_error() == Some(StampError::Repeated) {
            return false;
        }

        self.clients.observe(record, self.is_real);
        self.shards.observe(record);
        if let Event::GroupFormed { group, servers } = &record.event {
            self.inactive_clusters.get_or_insert_with(*group, || InactiveCluster::new(servers));
            // A scripted server that forms a group belongs to a project: see `embedded`.
            if let Some(server) = record.server()
                && !self.is_judged(server)
            {
                self.embedded.insert(server);
            }
        }
        self.select(self.shards.group_of(record));

        if let Some(server) = record.server() {
            if self.embedded.contains(server) {
                self.observe_embedded(server, record);
            }
            if !self.properties().has_contiguous_log {
                self.compare_log_after_step(server, record);
            }
            self.pair(server, record);
            let begins_step = self.update_server(server, record);
            self.update_replica(server, record, begins_step);
        } else if let Event::Crash { server_id } = record.event {
            *self.crashes.get_mut(server_id) += 1;
        }
        true
    }

    /// Whether the current record is the first of its node's incarnation.
    #[inline]
    pub(crate) fn begins_incarnation(&self) -> bool {
        self.now.opens
    }

    /// Returns how the current record's stamp is out of sequence, if it is.
    #[inline]
    pub(crate) fn stamp_error(&self) -> Option<StampError> {
        self.now.oddity
    }

    /// Tracks whether a project's server runs Raft. For Raft's rules, its incarnation begins not
    /// with its first record, but when it starts Raft. Until then, it counts as scripted.
    fn observe_embedded(&mut self, server: Server, record: &Record) {
        if self.begins_incarnation() {
            self.now.opens = false;
            self.scripted.insert(server);
        }
        if matches!(record.event, Event::ServerStart { .. }) && !self.is_judged(server) {
            self.scripted.remove(server);
            self.now.opens = true;
        }
    }

    /// Notes the records that the current record shows to be missing: its cause, or earlier records
    /// of its node.
    fn note_missing_records(&mut self, at: Stamp) {
        // A killed process can lose only its last records. That may explain a missing cause or
        // incarnation, which then counts as a lost tail, but never a gap in the middle.
        let stamp_error = self.stamp_error();
        let tails_or_gaps = if self.lost_tails { &mut self.tails } else { &mut self.gaps };
        if let Some(cause) = self.now.missing {
            tails_or_gaps.get_or_insert_with(cause.node, || format!("{cause}, the cause of {at}"));
        }

        match stamp_error {
            Some(StampError::MissingIncarnation { .. }) => {
                tails_or_gaps.get_or_insert_with(at.node, || {
                    format!("one or more incarnations of {} before {at}", at.node)
                });
            }
            Some(StampError::Gap { after }) => {
                let records = pluralize(at.seq - after - 1, "record");
                self.gaps.get_or_insert_with(at.node, || {
                    format!("{records} of {} before {at}", at.node)
                });
            }
            Some(StampError::Repeated) | None => {}
        }
    }

    /// Compares a server's state with its log, if this record certainly begins its next step.
    fn compare_log_after_step(&mut self, server: Server, record: &Record) {
        let Some(view) = self.server(server) else { return };
        let begins_step = if self.properties().marks_steps {
            view.t_ns != record.t_ns
        } else {
            // Another recorder may handle several messages before it writes.
            matches!(record.event, Event::Recv { .. }) && view.last_write > view.last_recv
        };
        if begins_step && self.first_log_mismatch.is_none() && self.is_judged(server) {
            self.first_log_mismatch = self.log_mismatch(server);
        }
    }

    /// Returns a server's last state, and the last entry of its writes, if their logs differ, or
    /// if that entry is below the commit index.
    pub(crate) fn log_mismatch(&self, server: Server) -> Option<(RecordedState, (Index, Term))> {
        let last = self.server(server)?.state?;
        let State { commit_index, last_index, last_term, .. } = last.state;
        let commits_too_much = self.properties().marks_steps && commit_index > last_index;
        let end = self.differing_log_end(server, &last.state);
        Some((last, end.or(commits_too_much.then_some((last_index, last_term)))?))
    }

    /// Returns the index and term with which a server's writes end, if this state contradicts them.
    pub(crate) fn differing_log_end(&self, server: Server, state: &State) -> Option<(Index, Term)> {
        let log = self.log(server).filter(|_| self.coverage.shows_logs())?;
        let (index, term) = (log.last(), log.term_at(log.last())?);
        if index > 0 && index <= log.unknown_upto() {
            return None;
        }

        // A server with a real disk may put off a write, and a new leader appends in the same step.
        let may_be_ahead =
            self.real_disks || (state.role == Role::Leader && !self.properties().marks_steps);
        let difference = (state.last_term, state.last_index).cmp(&(term, index));
        let agrees = difference.is_eq() || (difference.is_gt() && may_be_ahead);
        (!agrees).then_some((index, term))
    }

    /// Updates votes, timeouts and messages from a record. Returns whether the record begins a
    /// step.
    fn update_server(&mut self, server: Server, record: &Record) -> bool {
        let begins_incarnation = self.begins_incarnation();
        let view = self.servers.get_mut(server);
        if begins_incarnation {
            *view = ServerView::default();
        }
        let begins_step = view.observe(record, &self.coverage.properties);

        match record.event {
            Event::VoteRequest { term, .. } => {
                let has_ended = |state: State| state.term != term || state.role == Role::Follower;
                let has_won = self.coverage.properties.marks_steps
                    && record.state.is_some_and(|state| state.role == Role::Leader);
                let is_overtaken =
                    view.step.has_several_inputs && record.state.is_some_and(has_ended);
                let request =
                    VoteRequest { at: record.at, state: record.state, is_overtaken, has_won };
                self.vote_requests.get_or_default((term, server)).push(request);
            }
            Event::VoteConfirm { candidate_server_id, term, .. } => {
                let votes = self.votes.get_or_default((term, candidate_server_id));
                if votes.iter().all(|vote| vote.voter != server) {
                    votes.push(Vote { voter: server, at: record.at, sent: None });
                }
            }
            // Another recorder need not repeat in the message whether it grants the vote.
            Event::Send { kind: Kind::VoteReply, term, to, votes_for, .. }
                if votes_for.is_some() || !self.properties().derives_events =>
            {
                let candidate = votes_for.unwrap_or(to);
                if let Some(votes) = self.votes.get_mut(&(term, candidate))
                    && let Some(vote) = votes.iter_mut().find(|vote| vote.voter == server)
                {
                    vote.sent.get_or_insert(record.at);
                }
            }
            _ => {}
        }

        begins_step
    }

    /// Updates logs, disks, commits and in-flight AppendEntries from a record.
    fn update_replica(&mut self, server: Server, record: &Record, begins_step: bool) {
        let position = self.now.position;
        let begins_incarnation = self.begins_incarnation();
        self.members.observe(&record.event);

        let replica = self.replicas.get_mut(server);
        if begins_step || begins_incarnation {
            replica.begin_step();
            self.members.begin_step(server, position);
        }
        if begins_incarnation {
            let state = match record.event {
                Event::ServerStart { .. } => record.state,
                _ => None,
            };
            let is_first = self.order.incarnations(record.at.node) == 1;
            replica.begin_incarnation(self.real_disks, state, record.at, is_first);
            // A leader may rely on what a follower confirmed before its restart, as etcd's does.
            if self.coverage.properties.follows_handouts {
                replica.leader_updates = LeaderUpdates::default();
            }
            // A first disk is empty, unless a state or a Restored says otherwise.
            if is_first && state.is_none() && !self.coverage.properties.records_everything {
                replica.restore(Image::default(), Moment { at: record.at, position });
            }
        }

        self.apply_log_event(server, record);
        if self.properties().applies_changes {
            return self.update_applied_configuration(server, record);
        }

        // Update the server's configuration if its log may have changed. A server uses the latest
        // configuration in its log, committed or not.
        let is_write = matches!(
            record.event,
            Event::Restored { .. }
                | Event::LogWrite { .. }
                | Event::SnapshotWrite { .. }
                | Event::LogCompact { .. }
        );
        if is_write || begins_incarnation {
            let log = &self.replicas.get_mut(server).written.log;
            self.members.update_from_log(server, log, position);
        }
    }

    /// Notes a restart whose commit index no recorded step explains, but a lost one would.
    fn note_lost_step(&mut self, record: &Record) {
        let Some(KitEvent::RestartedAhead { index }) = KitEvent::decode(&record.event) else {
            return;
        };
        let at = record.at;
        if !self.commits.predates_trace(index)
            && !self.commits.committed_before(index, at, &self.order)
        {
            self.tails.get_or_insert_with(at.node, || {
                format!(
                    "{} restarts at {at} with entry {index} as committed, but none of its steps had \
                     learned that. Its last step before the restart may be missing",
                    at.node
                )
            });
        }
    }

    /// Applies a write, a sync, a commit, or an AppendEntries or its acknowledgement.
    fn apply_log_event(&mut self, server: Server, record: &Record) {
        let at = record.at;
        let now = Moment { at, position: self.now.position };

        match record.event {
            Event::AppendConfirm { term, match_index, .. } => {
                return self.note_confirmation(server, term, match_index, now);
            }
            Event::Logged { .. } if self.properties().marks_steps => {
                return self.note_lost_step(record);
            }
            // A scripted server may not record its writes, so its acknowledgement counts as one.
            Event::Send { kind: Kind::AppendReply, term, match_index: Some(index), .. }
                if !self.is_judged(server) =>
            {
                let entry_term = match self.current_request(server) {
                    Some((_, RequestLookup::Request(request))) => request.term_at(index),
                    _ => None,
                };
                let replica = self.replicas.get_mut(server);
                return replica.note_entry(entry_term.unwrap_or(term), index, now);
            }
            _ => {}
        }

        let properties = &self.coverage.properties;
        let write_order = self.write_order();
        let replica = self.replicas.get_mut(server);
        match record.event {
            Event::ServerStart { .. } if self.order.is_first_incarnation(at) => {
                self.commits.add_initial(record.state.map_or(0, |state| state.commit_index));
            }
            Event::Restored { term, voted_for, snap_index, snap_term, ref entries } => {
                let vote = TermAndVote { term, voted_for };
                replica.restore(Image::restored(vote, (snap_index, snap_term), entries), now);
                if self.order.is_first_incarnation(at) {
                    self.commits.add_initial(snap_index);
                    // Without a commit index, any entry of a bootstrapped log may be committed.
                    if self.servers.get_mut(server).state.is_none() {
                        self.commits.add_initial(replica.written.log.last());
                    }
                }
            }
            // A write at index 0 stores only the term and the vote.
            Event::LogWrite { term, voted_for, from: 0, .. } => {
                replica.write(Write::Vote(TermAndVote { term, voted_for }), now);
            }
            Event::LogWrite { term, voted_for, from, ref entries }
                if !properties.writes_in_order =>
            {
                replica.write_with_vote(TermAndVote { term, voted_for }, from, entries, now);
            }
            Event::LogWrite { from, ref entries, .. } => {
                let slots = entries.iter().map(Slot::from).collect();
                replica.write(Write::Entries { from, slots }, now);
            }
            Event::SnapshotWrite { index, term, .. } => {
                replica.write(Write::Snapshot { index, term }, now);
                // Only the state shows that another Raft has also discarded a matching log.
                if !properties.derives_events
                    && self.servers.get_mut(server).step.handles(Kind::InstallRequest)
                    && record.state.is_some_and(|state| state.last_index == index)
                    && replica.written.log.snapshot_index() == index
                    && replica.written.log.last() > index
                {
                    replica.write(Write::Entries { from: index + 1, slots: Vec::new() }, now);
                }
            }
            Event::LogCompact { upto } => replica.write(Write::Compact { upto }, now),
            Event::Durable { term, voted_for, last_index, last_term, snap_index } => {
                let vote = TermAndVote { term, voted_for };
                let summary = Summary {
                    vote,
                    last_index,
                    last_term: Some(last_term),
                    snapshot_index: snap_index,
                };
                replica.note_sync(summary, write_order, now);
            }
            Event::AppendEntry { to, term, prev_index, prev_term, ref entries, leader_commit } => {
                let request = Request::new(at, term, leader_commit, prev_index, prev_term, entries);
                self.links.note_created(server, to, request);
            }
            Event::Send { kind: Kind::AppendRequest, to, term, .. } => {
                self.links.note_sent(server, to, term, at)
            }
            Event::CoordCommit { term, index, entry_term, operation } => {
                let commit = Commit { at, server, term, index, entry_term, operation };
                self.commits.add(commit, &self.order);
                for replica in self.replicas.iter_mut() {
                    replica.forget_copies(term, index);
                }
            }
            _ => {}
        }
    }

    /// Whether the node is a client that writes no trace, which a real cluster allows.
    pub(crate) fn is_untraced_client(&self, node: Node) -> bool {
        self.is_real && matches!(node, Node::Client(_)) && self.order.last(node).is_none()
    }

    /// Whether the record is the arrival of a request whose cause cannot be in the trace.
    pub(crate) fn is_from_untraced_client(&self, record: &Record) -> bool {
        matches!(record.event, Event::KvRecv { from, .. } if self.is_untraced_client(from))
    }

    /// Whether the rules apply to this server. They do not apply to servers simulated by the test.
    pub(crate) fn is_judged(&self, server: Server) -> bool {
        !self.scripted.contains(server)
    }

    /// Returns the server that wrote this record, if the rules apply to it.
    pub(crate) fn judged(&self, record: &Record) -> Option<Server> {
        record.server().filter(|server| self.is_judged(*server))
    }

    /// Whether the test simulates any server. Such a server's actions may go unrecorded, unlike
    /// those of a project's server that has not started Raft.
    pub(crate) fn has_scripted_server(&self) -> bool {
        self.scripted != ServerSet::default() && self.embedded == ServerSet::default()
    }

    pub(crate) fn server(&self, server: Server) -> Option<&ServerView> {
        self.servers.get(server)
    }

    /// Returns the server's current step.
    pub(crate) fn step(&self, server: Server) -> Step {
        self.servers.get(server).map(|view| view.step).unwrap_or_default()
    }

    /// Returns the state that a server last recorded in its current incarnation.
    pub(crate) fn state(&self, server: Server) -> Option<&State> {
        Some(&self.server(server)?.state.as_ref()?.state)
    }

    /// Returns a server's state before its current step, if the trace shows it.
    pub(crate) fn state_before_step(&self, server: Server) -> Option<&State> {
        Some(&self.server(server)?.step.before.as_ref()?.state)
    }

    /// Whether a server was the leader of this term when its current step began.
    pub(crate) fn led_before_step(&self, server: Server, term: Term) -> bool {
        let before = self.state_before_step(server);
        before.is_some_and(|state| state.role == Role::Leader && state.term == term)
    }

    /// Whether a later input of a server's current step may have ended this term after the event.
    pub(crate) fn has_left_term(&self, server: Server, term: Term) -> bool {
        self.step(server).has_several_inputs
            && self.state_before_step(server).is_some_and(|before| before.term <= term)
            && self.state(server).is_some_and(|after| term < after.term)
    }

    /// Whether a message may have arrived at a server after this record of it.
    pub(crate) fn has_arrival_since(&self, at: Stamp) -> bool {
        let view = at.node.server().and_then(|server| self.servers.get(server));
        view.and_then(|view| view.last_arrival).is_some_and(|arrival| arrival > at)
    }

    pub(crate) fn replica(&self, server: Server) -> Option<&Replica> {
        self.replicas.get(server)
    }

    /// Returns a server's log as written, whether or not it is on disk.
    pub(crate) fn log(&self, server: Server) -> Option<&Log> {
        self.replicas.get(server).map(|replica| &replica.written.log)
    }

    /// Iterates over the servers that have recorded anything.
    pub(crate) fn servers_seen(&self) -> impl Iterator<Item = Server> {
        self.replicas.servers()
    }

    /// Returns the servers that had stored an entry of this term, at this index or a later one,
    /// before the record `at`.
    pub(crate) fn holders(&self, term: Term, index: Index, at: Stamp) -> ServerSet {
        let has_copy = |server: &Server| {
            let copy = self.replica(*server).and_then(|replica| replica.first_copy(term, index));
            copy.is_some_and(|copy| copy.since.position <= self.order.seen(at, (*server).into()))
        };
        self.servers_seen().filter(has_copy).collect()
    }

    /// Whether a follower may confirm this index whatever the request covers, because it is
    /// committed, and every leader has the committed entries. The labs do not allow this.
    pub(crate) fn may_confirm_committed(&self, record: &Record, index: Index) -> bool {
        if self.properties().follows_handouts {
            return false;
        }
        let Some(state) = record.state else {
            return !self.coverage.has(Action::CoordCommit)
                || self.commits.predates_trace(index)
                || self.commits.committed_before(index, record.at, &self.order);
        };
        // After a restart, the commit index may be behind the snapshot.
        let log = record.server().and_then(|server| self.log(server));
        index <= state.commit_index.max(log.map_or(0, Log::snapshot_index))
    }

    /// Whether the record makes a server the leader without an election: it is a CoordElected
    /// directly after the server's first start. The labs do not allow this.
    pub(crate) fn bootstraps_leader(&self, record: &Record) -> bool {
        let view = record.server().and_then(|server| self.server(server));
        !self.properties().follows_handouts
            && matches!(record.event, Event::CoordElected { .. })
            && self.order.is_first_incarnation(record.at)
            && view.is_some_and(|view| view.follows_start(record.at))
    }

    /// If the record is a restart that has undone steps which no other server had seen, returns the
    /// last record before them. The reader of steps makes that its cause.
    pub(crate) fn resumes_from(&self, record: &Record) -> Option<Stamp> {
        let is_start = matches!(record.event, Event::ServerStart { .. });
        record.cause.filter(|_| is_start && self.properties().marks_steps)
    }

    /// Whether a server is a quorum by itself, in a configuration of its current step.
    pub(crate) fn is_only_voter(&self, server: Server) -> bool {
        let alone = ServerSet::from_slice(&[server]);
        let mut periods = self.members.used_in_step(server).iter();
        periods.any(|period| period.configuration.shortfall(&alone).is_none())
    }

    /// Returns the order in which the servers' writes reach their disks.
    pub(crate) fn write_order(&self) -> WriteOrder {
        if self.properties().writes_in_order { WriteOrder::Total } else { WriteOrder::PerFile }
    }

    /// Returns the votes that a candidate received in a term.
    pub(crate) fn votes(&self, term: Term, candidate: Server) -> &[Vote] {
        self.votes.get(&(term, candidate)).map_or(&[], Vec::as_slice)
    }

    /// Iterates over the candidates that a server voted for in a term.
    pub(crate) fn voted_for(
        &self,
        term: Term,
        voter: Server,
    ) -> impl Iterator<Item = (Server, Stamp)> {
        let elections = self.votes.range((term, Server(0))..=(term, Server(u8::MAX)));
        elections.filter_map(move |((_, candidate), votes)| {
            let vote = votes.iter().find(|vote| vote.voter == voter)?;
            Some((*candidate, vote.at))
        })
    }

    /// Returns a candidate's first VoteRequest in a term.
    pub(crate) fn first_request(&self, term: Term, candidate: Server) -> Option<VoteRequest> {
        self.vote_requests.get(&(term, candidate))?.first().copied()
    }

    /// Returns the VoteRequest that `voter` is answering: the last one the candidate recorded
    /// before sending the message. A candidate simulated by the test may present different logs to
    /// different servers.
    pub(crate) fn answered_request(
        &self,
        voter: Server,
        term: Term,
        candidate: Server,
    ) -> Option<VoteRequest> {
        let requests = self.vote_requests.get(&(term, candidate))?;
        if let Trigger::Message { kind: Kind::VoteRequest, from, cause: Some(cause), .. } =
            self.step(voter).trigger
            && from == candidate
        {
            return requests.iter().rev().find(|request| request.at <= cause).copied();
        }
        requests.last().copied()
    }

    /// Describes a node's missing records. Returns `None` if none are known to be missing.
    pub(crate) fn describe_missing_from(&self, node: impl Into<Node>) -> Option<&str> {
        let node = node.into();
        self.gaps.get(&node).or_else(|| self.tails.get(&node)).map(String::as_str)
    }

    /// Describes the records missing from any node.
    pub(crate) fn missing(&self) -> Option<&str> {
        self.gap().or_else(|| self.tails.values().next().map(String::as_str))
    }

    /// Describes missing records that cannot be explained by a killed process. If there are any,
    /// nothing in the trace can be trusted.
    pub(crate) fn gap(&self) -> Option<&str> {
        self.gaps.values().next().map(String::as_str)
    }

    /// Whether a missing record could have been lost because its process was killed.
    pub(crate) fn may_be_lost(&self, at: Stamp) -> bool {
        self.was_killed(at)
            || (self.lost_tails && self.order.last(at.node).is_none_or(|last| at > last))
    }

    /// Whether the incarnation that wrote this record was killed.
    pub(crate) fn was_killed(&self, at: Stamp) -> bool {
        let restarted = self.order.last(at.node).is_some_and(|last| last.inc > at.inc);
        let crashes =
            at.node.server().and_then(|server| self.crashes.get(server)).copied().unwrap_or(0);
        restarted || crashes >= at.inc.max(1)
    }
}

/// Whether this record comes from a real cluster. Real clusters measure time from the Unix epoch;
/// all other runs measure it from their own start. In a simulation the kit sets the time, so a
/// student's code cannot fake this.
pub fn is_from_real_cluster(record: &Record) -> bool {
    const YEAR_2001_NS: u64 = 1_000_000_000_000_000_000;

    record.t_ns > YEAR_2001_NS
}
