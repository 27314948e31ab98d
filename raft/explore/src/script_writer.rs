//! Converts a history of actions to a script, which can be played in the simulated world under the
//! judge.
//!
//! A *row* is a state of the whole cluster, encoded as numbers that `States` can look up.
//!
//! In a script, messages that the exploration considers lost stay in flight and are never
//! delivered. A message is therefore identified by its link, its topic and its position among the
//! matching messages.

use crate::actions::{Action, ServerAction};
use crate::bounds::Bounds;
use crate::language::{Message, given_line, message_name, role_word, timer_word};
use crate::properties::View;
use crate::server::{Caller, Packet, snapshot_data};
use crate::states::States;
use raft::core::{Input, Membership, Server};

/// The error for a core that behaved differently when the same history was replayed, because it
/// stores state outside its fields.
pub struct NotDeterministic;

/// Returns the script for a history. The properties are checked while it plays.
pub fn script(bounds: &Bounds, path: &[Action]) -> Result<String, NotDeterministic> {
    match States::new(bounds) {
        Ok((mut states, mut row)) => replay_history(bounds, &mut states, &mut row, path),
        // A server violated a property at startup, so the preamble is enough to reproduce it.
        Err(_) => Ok(bounds.preamble()),
    }
}

/// Returns the script for a history with no violation. The script ends by checking that every
/// server is in the explored state. If the simulated world ends in a different state, either the
/// exploration or the simulation is wrong.
pub fn checked_script(bounds: &Bounds, path: &[Action]) -> Result<String, NotDeterministic> {
    let (mut states, mut row) = States::new(bounds).map_err(|_| NotDeterministic)?;
    let mut out = replay_history(bounds, &mut states, &mut row, path)?;
    for (index, server) in states.servers.iter().enumerate() {
        let View { state, log, .. } = &states.summary(&row, index).view;
        let role = role_word(state.role);
        let name_of =
            |server: Option<Server>| server.map_or("none".to_owned(), |server| server.to_string());
        let terms: Vec<String> = log.entries.iter().map(|entry| entry.term.to_string()).collect();
        out.push_str(&format!(
            "expect {server} role={role} term={} vote={} leader={} log={} commit={} snapshot={} -- \
             The exploration of the same history ended in this state. A core must always behave \
             the same for the same inputs.\n",
            state.term,
            name_of(state.voted_for),
            name_of(state.leader_id),
            terms.join(","),
            state.commit_index,
            log.base_index
        ));
    }
    Ok(out)
}

/// Replays a history, and returns its script. Advances `row` from the initial to the final state.
fn replay_history(
    bounds: &Bounds,
    states: &mut States,
    row: &mut Vec<u32>,
    path: &[Action],
) -> Result<String, NotDeterministic> {
    let mut script_writer = ScriptWriter { lines: Vec::new(), in_flight: Vec::new() };
    let mut next_row = Vec::new();
    let mut enabled_actions = Vec::new();
    for &action in path {
        states.actions(row, &mut enabled_actions);
        if !enabled_actions.contains(&action) {
            return Err(NotDeterministic);
        }
        script_writer.add(states, row, action);
        script_writer.in_flight.extend(states.sent_packets(row, action));
        // A violated property ends the history.
        if states.next_state(row, action, &mut next_row).is_err() {
            break;
        }
        std::mem::swap(row, &mut next_row);
    }

    let lines = script_writer.lines.join("\n");
    Ok(format!("{}invariants\n\n{lines}\n", bounds.preamble()))
}

struct ScriptWriter {
    lines: Vec<String>,
    /// The messages that will be in flight in the script, in the order in which they were sent.
    in_flight: Vec<Packet>,
}

impl ScriptWriter {
    /// Adds the lines for one action.
    fn add(&mut self, states: &mut States, row: &[u32], action: Action) {
        match action {
            Action::Server(index, action) => self.add_server_action(states, row, index, action),
            Action::Deliver(index) => {
                let position = self.add_message_action("deliver", states, row, index);
                self.in_flight.remove(position);
            }
            Action::Duplicate(index) => {
                // The copy got the reply, so no caller waits for the one that stays in flight.
                let position = self.add_message_action("repeat", states, row, index);
                self.in_flight[position].tag = Caller::Gone;
            }
            Action::Fail(index) => {
                let position = self.add_message_action("fail", states, row, index);
                self.in_flight[position].tag = Caller::TimedOut;
            }
        }
    }

    fn add_server_action(
        &mut self,
        states: &mut States,
        row: &[u32],
        index: u8,
        action: ServerAction,
    ) {
        let server = states.servers[index as usize];

        // A refusal fails a `change` or `transfer` line, but the step may still have an effect.
        let is_refused = states.is_refused(row, Action::Server(index, action));
        let request_line = |line: String, input: Input| {
            if is_refused {
                format!("{} # refused: {line}", given_line(server, &input))
            } else {
                line
            }
        };

        let summary = states.summary(row, index as usize);
        let line = match action {
            ServerAction::Timer(timer) => format!("timeout {server} {}", timer_word(timer)),
            ServerAction::Propose => format!("propose {server} x{}", summary.view.log.last() + 1),
            ServerAction::Snapshot => {
                let upto = summary.delivered_index;
                format!("snapshot {server} {upto} {}", snapshot_data(upto))
            }
            ServerAction::Change(voters) => {
                let voters = states.servers_in_mask(voters);
                let names: Vec<String> = voters.iter().map(Server::to_string).collect();
                let input = Input::Change { id: 0, members: Membership::of(voters) };
                request_line(format!("change {server} voters={}", names.join(",")), input)
            }
            ServerAction::Transfer(to) => {
                let to = states.servers[to as usize];
                request_line(
                    format!("transfer {server} {to}"),
                    Input::Transfer { id: 0, to: Some(to) },
                )
            }
            ServerAction::Sync(writes) if writes as usize == summary.unsynced_count => {
                format!("sync {server}")
            }
            ServerAction::Sync(writes) => format!("sync {server} writes={writes}"),
            ServerAction::Crash(keep) => {
                self.abandon_calls(server);
                format!("crash {server} keep={keep}\nrestart {server}")
            }
        };
        self.lines.push(line);
    }

    /// A crashed server is no longer waiting for replies, even to calls that had timed out.
    fn abandon_calls(&mut self, crashed: Server) {
        for packet in &mut self.in_flight {
            if packet.from == crashed && matches!(packet.message, Message::Request(_)) {
                packet.tag = Caller::Gone;
            }
        }
    }

    /// Adds a line for the message at position `index` in the state. Returns the message's position
    /// among those in flight in the script.
    fn add_message_action(&mut self, verb: &str, states: &States, row: &[u32], index: u8) -> usize {
        let packet = states.packet(states.in_flight(row)[index as usize]);
        // The tags must match too, because the copy of a call that has timed out gets a late reply.
        // If several messages match, the older ones were lost.
        let position = self
            .in_flight
            .iter()
            .rposition(|other| other == packet)
            .expect("every message in flight was sent");

        let name = message_name(&self.in_flight, &self.in_flight[position]);
        self.lines.push(format!("{verb} {name}"));
        position
    }
}
