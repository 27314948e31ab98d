//! The state of each server at the time of the failure, one line per server.
//!
//! Later records are ignored. Servers simulated by the test are listed without a state.

use crate::judge::Focus;
use crate::scenario::Run;
use tracecheck_schema::{Event, Record, Role, Server, State, format_fields};

const MAX_PUBLISHED_CHARS: usize = 200;

/// Returns one line per server, or per group in a sharded run. Returns no lines if no server
/// recorded a state.
pub(crate) fn lines(run: &Run, focus: &Focus) -> Vec<String> {
    let records = &run.records[..records_until_failure(run, focus)];
    let groups = tracecheck::story::group_states(records);
    if !groups.is_empty() {
        return groups.into_iter().map(|(group, state)| format!("{group}  {state}")).collect();
    }
    if run.records.iter().any(|record| matches!(record.event, Event::Published { .. })) {
        // Such a run ends where its violation is certain, which for a missing event is long after
        // the witness.
        let format_line =
            |server: &Server| Some(format!("{server}  {}", last_published(&run.records, *server)?));
        return run.header.servers.iter().filter_map(format_line).collect();
    }
    let (scripted, real): (Vec<Server>, Vec<Server>) =
        run.header.servers.iter().partition(|server| run.header.scripted.contains(server));
    let states: Vec<(Server, Option<State>)> = real
        .into_iter()
        .filter_map(|server| Some((server, last_state(records, server)?)))
        .collect();
    if states.is_empty() {
        return Vec::new();
    }
    let show_logs = states.iter().any(|(_, state)| state.is_some_and(|state| state.last_index > 0));
    let mut lines: Vec<String> =
        states.into_iter().map(|(server, state)| format_state(server, state, show_logs)).collect();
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

/// Returns the last recorded state of a server, `Some(None)` if the server is down, or `None` if it
/// never recorded a state.
fn last_state(records: &[Record], server: Server) -> Option<Option<State>> {
    records.iter().rev().find_map(|record| match record.event {
        Event::Crash { server_id } if server_id == server => Some(None),
        _ if record.server() == Some(server) => record.state.map(Some),
        _ => None,
    })
}

/// Returns what a server has published since it last started.
fn last_published(records: &[Record], server: Server) -> Option<String> {
    records.iter().rev().find_map(|record| match &record.event {
        Event::Crash { server_id } if *server_id == server => Some(Some("down".to_owned())),
        _ if record.server() != Some(server) => None,
        Event::NodeStart {} => Some(None),
        Event::Published { fields } => {
            let text = tracecheck::escape_control(&format_fields(fields));
            Some(Some(text.chars().take(MAX_PUBLISHED_CHARS).collect()))
        }
        _ => None,
    })?
}

fn format_state(server: Server, state: Option<State>, show_logs: bool) -> String {
    let server = server.to_string();
    let Some(state) = state else { return format!("{server:<3} down") };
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
