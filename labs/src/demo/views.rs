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
    /// The durable term and vote.
    disk: (Term, Option<Server>),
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
        if let Event::Crash { server_id } = record.event
            && let Some(view) = self.servers.get_mut(&server_id)
        {
            view.up = false;
        }
        let Some(view) = record.server().and_then(|server| self.servers.get_mut(&server)) else {
            return;
        };
        view.state = record.state.or(view.state);
        let terms_of = |entries: &[EntryId]| {
            entries.iter().map(|EntryId(_, term, _)| *term).collect::<Vec<_>>()
        };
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
                view.disk = (*term, *voted_for);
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
            Event::Durable { term, voted_for, .. } => view.disk = (*term, *voted_for),
            _ => {}
        }
    }

    /// Returns one line for each server. Logs and disks are omitted if no server has any.
    pub fn lines(&self) -> Vec<String> {
        let show_logs =
            self.servers.values().any(|view| view.snapshot_index > 0 || !view.log.is_empty());
        let line = |(server, view): (&Server, &ServerView)| {
            let mut line =
                format!("{:<4}{}", server.to_string(), self.describe(*server, view, show_logs));
            if self.is_durable && !self.scripted.contains(server) {
                let (term, vote) = view.disk;
                line = format!("{line:<58}  disk t{term} vote {}", name(vote));
            }
            line.trim_end().to_owned()
        };
        self.servers.iter().map(line).collect()
    }

    /// Describes the state of a server in one line.
    pub fn describe_server(&self, server: Server) -> String {
        self.servers.get(&server).map_or(String::new(), |view| {
            let description =
                self.describe(server, view, view.snapshot_index > 0 || !view.log.is_empty());
            let description = description.split_whitespace().collect::<Vec<_>>().join(" ");
            if self.is_durable && !self.scripted.contains(&server) {
                let (term, vote) = view.disk;
                return format!("{description}, and its disk holds t{term} vote {}", name(vote));
            }
            description
        })
    }

    fn describe(&self, server: Server, view: &ServerView, show_logs: bool) -> String {
        let Some(state) = view.state.filter(|_| view.up) else { return "down".to_owned() };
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
            line.push_str(&format!("log{log:<12}commit {}", state.commit_index));
        }
        line
    }
}

fn name(server: Option<Server>) -> String {
    server.map_or("-".to_owned(), |server| server.to_string())
}
