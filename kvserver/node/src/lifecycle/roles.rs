//! Follows Raft's state to log leader changes and count elections. It also tells the meter whether
//! this server leads or knows a leader, and the address book whether it has been removed.

use crate::peers::address_book::AddressBook;
use crate::requests::engine::Engine;
use crate::storage::meter::Meter;
use raft::core::Role;
use std::rc::Rc;

/// Runs until the server stops.
pub(crate) async fn log_roles(engine: Engine, meter: Rc<Meter>, address_book: Rc<AddressBook>) {
    let mut last_logged = None;
    let mut last_leader = None;
    let mut candidate_term = 0;

    loop {
        // Subscribe before reading the state, so that no change is missed.
        let state_changed = engine.raft().moved();
        let state = engine.raft().state();
        let is_leader = state.role == Role::Leader;
        let leadership = (state.term, is_leader, state.leader_id);

        meter.is_leader.set(is_leader);
        meter.set_has_leader(state.leader_id.is_some());
        address_book.update_removed(engine.raft());

        // Count each election of this server, and each new leader, once.
        if state.role == Role::Candidate && candidate_term < state.term {
            candidate_term = state.term;
            meter.metrics.elections.inc();
        }
        if state.leader_id.is_some() && state.leader_id != last_leader {
            last_leader = state.leader_id;
            meter.metrics.leader_changes.inc();
        }

        if last_logged != Some(leadership) {
            match state.leader_id {
                _ if is_leader => tracing::info!(term = state.term, "leads"),
                Some(leader) => tracing::info!(term = state.term, "following {leader}"),
                None => tracing::info!(term = state.term, "no leader"),
            }
            last_logged = Some(leadership);
        }

        state_changed.await;
    }
}
