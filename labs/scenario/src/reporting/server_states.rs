//! The state of each server at the time of the failure, one line per server.
//!
//! Later records are ignored. Servers simulated by the test are listed without a state.

use crate::reporting::judge::Focus;
use crate::scenario::Run;
use tracecheck_schema::{Event, Record, Role, Server, State, format_fields};

const MAX_PUBLISHED_CHARS: usize = 200;

/// Returns one line per server, or per group in a sharded run. Returns no lines if no server
/// recorded a state.
pub(crate) fn lines(run: &Run, focus: &Focus) -> Vec<String> {
    let records = &run.records[..records_until_failure(run, focus)];

    // A sharded run has a line for each group.
    let groups = tracecheck::story::group_states(records);
    if !groups.is_empty() {
        return groups.into_iter().map(|(group, state)| format!("{group}  {state}")).collect();
    }

    // A user's protocol shows what its servers have published. All records count, because such a
    // run ends where its violation is certain, which for a missing event is long after the witness.
    if run.records.iter().any(|record| matches!(record.event, Event::Published { .. })) {
        let mut lines = Vec::new();
        for &server in &run.header.servers {
            if let Some(text) = last_published(&run.records, server) {
                lines.push(format!("{server}  {text}"));
            }
        }
        return lines;
    }

    raft_lines(run, records)
}

/// What is last known about a Raft server.
#[derive(Clone, Copy)]
enum Status {
    Down,
    Up(State),
}

/// Returns a line for each server that has a Raft state at the end of `records`, or is down.
fn raft_lines(run: &Run, records: &[Record]) -> Vec<String> {
    let (scripted, real): (Vec<Server>, Vec<Server>) =
        run.header.servers.iter().partition(|server| run.header.scripted.contains(server));
    let statuses: Vec<(Server, Status)> = real
        .into_iter()
        .filter_map(|server| Some((server, last_status(records, server)?)))
        .collect();
    if statuses.is_empty() {
        return Vec::new();
    }

    let show_logs = statuses
        .iter()
        .any(|(_, status)| matches!(status, Status::Up(state) if state.last_index > 0));
    let mut lines = Vec::new();
    for (server, status) in statuses {
        lines.push(format_status(server, status, show_logs));
    }
    if !scripted.is_empty() {
        let scripted: Vec<String> = scripted.iter().map(Server::to_string).collect();
        lines.push(format!("{} played by the test", scripted.join(", ")));
    }
    lines
}

/// Returns the number of records up to the failure.
fn records_until_failure(run: &Run, focus: &Focus) -> usize {
    let Focus::Witnesses(witnesses) = focus else { return run.records.len() };
    let is_witness = |record: &Record| witnesses.iter().any(|witness| witness.at == record.at);
    run.records.iter().rposition(is_witness).map_or(run.records.len(), |index| index + 1)
}

/// Returns a server's last status, or `None` if it has neither recorded a state nor crashed.
fn last_status(records: &[Record], server: Server) -> Option<Status> {
    records.iter().rev().find_map(|record| match record.event {
        Event::Crash { server_id } if server_id == server => Some(Status::Down),
        _ if record.server() == Some(server) => record.state.map(Status::Up),
        _ => None,
    })
}

/// Returns what a server has published since it last started.
fn last_published(records: &[Record], server: Server) -> Option<String> {
    for record in records.iter().rev() {
        let is_own = record.server() == Some(server);
        match &record.event {
            Event::Crash { server_id } if *server_id == server => return Some("down".to_owned()),
            Event::NodeStart {} if is_own => return None,
            Event::Published { fields } if is_own => {
                let text = tracecheck::escape_control(&format_fields(fields));
                return Some(text.chars().take(MAX_PUBLISHED_CHARS).collect());
            }
            _ => {}
        }
    }
    None
}

fn format_status(server: Server, status: Status, show_logs: bool) -> String {
    let server = server.to_string();
    let Status::Up(state) = status else { return format!("{server:<3} down") };
    let role = match (state.role, state.leader_id) {
        (Role::Leader, _) => "leader".to_owned(),
        (Role::Candidate, _) => "candidate".to_owned(),
        (Role::PreCandidate, _) => "pre-candidate".to_owned(),
        (Role::Follower, None) => "follower".to_owned(),
        (Role::Follower, Some(leader)) => format!("follower of {leader}"),
    };
    let vote = state.voted_for.map_or("-".to_owned(), |candidate| candidate.to_string());
    let mut line = format!("{server:<3} {role:<14} t{:<3} vote {vote:<3}", state.term);
    if show_logs {
        let log = match state.last_index {
            0 => "empty".to_owned(),
            last => format!("to {last} (t{})", state.last_term),
        };
        line.push_str(&format!(" log {log:<12} commit {}", state.commit_index));
    }
    line.trim_end().to_owned()
}
