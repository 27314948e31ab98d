//! The events that follow from a single effect or sync, regardless of the server's history.

use super::Step;
use super::entries::ids;
use crate::core::{AppendArgs, Change, Durable, Effect, Input, Server, State, Write, reserved};
use labrpc::schema::{Event, KitEvent};
use xxhash_rust::xxh3::xxh3_64;

/// Returns the event for a completed sync.
pub fn synced(durable: &Durable) -> Event {
    let (last_index, last_term) = durable.last;
    Event::Durable {
        term: durable.hard.term,
        voted_for: durable.hard.vote,
        last_index,
        last_term,
        snap_index: durable.snap,
    }
}

/// Returns the event for a snapshot that the service provided, if the core accepted it.
pub(super) fn snapshot_taken(step: &Step<'_>) -> Option<Event> {
    let Input::Snapshot { index, data } = step.input else { return None };
    if !step.effects.iter().any(|effect| matches!(effect, Effect::Write(Write::Snapshot(_)))) {
        return None;
    }
    let term = step.log.term_at(*index).unwrap_or(0);
    Some(Event::SnapshotTaken { index: *index, term, digest: xxh3_64(data) })
}

/// Returns the event for a request that the step has not answered.
pub(super) fn unanswered(step: &Step<'_>) -> Option<Event> {
    let Input::Request { from, call, req } = step.input else { return None };
    let is_answer =
        |effect: &Effect| matches!(effect, Effect::Reply { call: to, .. } if to == call);
    if step.effects.iter().any(is_answer) {
        return None;
    }
    Some(KitEvent::Unanswered { kind: req.kind(), from: *from }.encode())
}

/// Returns the event for a delivery to the service.
pub(super) fn delivery_event(effect: &Effect) -> Option<Event> {
    match effect {
        Effect::Apply { index, command, .. } => {
            Some(Event::Apply { index: *index, operation: xxh3_64(command) })
        }
        Effect::Restore(snap) => Some(Event::SnapshotInstalled {
            index: snap.index,
            term: snap.term,
            digest: xxh3_64(&snap.data),
        }),
        _ => None,
    }
}

pub(super) fn write_event(after: &State, write: &Write) -> Event {
    match write {
        // In the trace format, `from: 0` means that the write leaves the log unchanged.
        Write::Hard(hard) => {
            Event::LogWrite { term: hard.term, voted_for: hard.vote, from: 0, entries: vec![] }
        }
        Write::Log(change) => change_event(after, change),
        Write::Snapshot(snap) => {
            let (_, state) = reserved::split_snapshot(&snap.data);
            Event::SnapshotWrite { index: snap.index, term: snap.term, digest: xxh3_64(state) }
        }
        Write::Compact { upto } => Event::LogCompact { upto: *upto },
    }
}

pub(super) fn change_event(after: &State, change: &Change) -> Event {
    let entries = ids(&change.entries, change.from).collect();
    Event::LogWrite { term: after.term, voted_for: after.voted_for, from: change.from, entries }
}

pub(super) fn append_entry(to: Server, args: &AppendArgs) -> Event {
    Event::AppendEntry {
        to,
        term: args.term,
        prev_index: args.prev_index,
        prev_term: args.prev_term,
        entries: ids(&args.entries, args.prev_index.saturating_add(1)).collect(),
        leader_commit: args.commit,
    }
}
