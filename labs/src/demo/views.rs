//! The state of every server, reconstructed from trace records.

use std::collections::BTreeMap;
use tracecheck::schema::{
    Durability, EntryId, Event, Header, Index, Record, Role, Server, State, Term,
};

/// The state of one server, in memory and on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ServerView {
    up: bool,
    state: Option<State>,
    /// The last index covered by its snapshot; 0 without a snapshot.
    snapshot_index: Index,
    /// The terms of the entries after the snapshot.
    log: Vec<Term>,
    disk: DurableVote,
}

/// The term and vote on a server's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct DurableVote {
    term: Term,
    vote: Option<Server>,
}

impl ServerView {
    fn has_log(&self) -> bool {
        self.snapshot_index > 0 || !self.log.is_empty()
    }
}

/// The state of all servers.
#[derive(Clone, Debug)]
pub struct ClusterView {
    servers: BTreeMap<Server, ServerView>,
    scripted: Vec<Server>,
    is_durable: bool,
}

impl ClusterView {
    /// Returns the initial state.
    pub fn new(header: &Header) -> ClusterView {
        ClusterView {
            servers: header.servers.iter().map(|server| (*server, ServerView::default())).collect(),
            scripted: header.scripted.clone(),
            is_durable: header.durability == Durability::Real,
        }
    }

    /// Applies the next record.
    pub fn update(&mut self, record: &Record) {
        // The simulator records a crash, not the server.
        if let Event::Crash { server_id } = record.event
            && let Some(view) = self.servers.get_mut(&server_id)
        {
            view.up = false;
        }

        let Some(view) = record.server().and_then(|server| self.servers.get_mut(&server)) else {
            return;
        };
        view.state = record.state.or(view.state);
        match &record.event {
            Event::ServerStart { .. } => {
                *view = ServerView {
                    up: true,
                    state: record.state,
                    disk: view.disk,
                    ..ServerView::default()
                };
            }
            Event::Restored { term, voted_for, snap_index, entries, .. } => {
                view.disk = DurableVote { term: *term, vote: *voted_for };
                view.snapshot_index = *snap_index;
                view.log = terms_of(entries);
            }
            Event::LogWrite { from, entries, .. } if *from > view.snapshot_index => {
                let kept_count =
                    usize::try_from(from - view.snapshot_index - 1).unwrap_or(usize::MAX);
                view.log.truncate(kept_count);
                view.log.extend(terms_of(entries));
            }
            Event::LogCompact { upto } if *upto > view.snapshot_index => {
                let compacted_count = usize::try_from(upto - view.snapshot_index)
                    .unwrap_or(usize::MAX)
                    .min(view.log.len());
                view.log.drain(..compacted_count);
                view.snapshot_index = *upto;
            }
            Event::Durable { term, voted_for, .. } => {
                view.disk = DurableVote { term: *term, vote: *voted_for }
            }
            _ => {}
        }
    }

    /// Returns one line for each server. Logs and disks are omitted if no server has any.
    pub fn lines(&self) -> Vec<String> {
        let show_logs = self.servers.values().any(ServerView::has_log);
        let mut lines = Vec::new();
        for (&server, view) in &self.servers {
            let mut line =
                format!("{:<4}{}", server.to_string(), self.describe(server, view, show_logs));
            if self.has_disk(server) {
                let DurableVote { term, vote } = view.disk;
                line = format!("{line:<58}  disk t{term} vote {}", name(vote));
            }
            lines.push(line.trim_end().to_owned());
        }
        lines
    }

    /// Describes the state of a server in one line.
    pub fn describe_server(&self, server: Server) -> String {
        let Some(view) = self.servers.get(&server) else { return String::new() };
        let description = self.describe(server, view, view.has_log());
        let description = description.split_whitespace().collect::<Vec<_>>().join(" ");
        if !self.has_disk(server) {
            return description;
        }
        let DurableVote { term, vote } = view.disk;
        format!("{description}, and its disk holds t{term} vote {}", name(vote))
    }

    fn has_disk(&self, server: Server) -> bool {
        self.is_durable && !self.scripted.contains(&server)
    }

    fn describe(&self, server: Server, view: &ServerView, show_logs: bool) -> String {
        let state = match view.state {
            Some(state) if view.up => state,
            _ => return "down".to_owned(),
        };
        let leader = state.leader_id.filter(|leader| *leader != server);
        let role = match (state.role, leader) {
            (Role::Leader, _) => "leader".to_owned(),
            (Role::Candidate, _) => "candidate".to_owned(),
            (Role::PreCandidate, _) => "pre-candidate".to_owned(),
            (Role::Follower, None) => "follower".to_owned(),
            (Role::Follower, Some(leader)) => format!("follower of {leader}"),
        };

        let mut line = format!("{role:<16}t{:<3}", state.term);
        if self.scripted.contains(&server) {
            return format!("{line}controlled by the script");
        }
        line.push_str(&format!("vote {:<4}", name(state.voted_for)));
        if show_logs {
            let snapshot = if view.snapshot_index > 0 {
                format!(" [{}]", view.snapshot_index)
            } else {
                String::new()
            };
            let terms: String = view.log.iter().map(|term| format!(" {term}")).collect();
            let log = format!("{snapshot}{terms}");
            let log = if log.is_empty() { " -" } else { &log };
            line.push_str(&format!("log{log:<11} commit {}", state.commit_index));
        }
        line
    }
}

fn terms_of(entries: &[EntryId]) -> Vec<Term> {
    entries.iter().map(|EntryId(_, term, _)| *term).collect()
}

fn name(server: Option<Server>) -> String {
    server.map_or("-".to_owned(), |server| server.to_string())
}
