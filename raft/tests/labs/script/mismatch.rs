//! Describes how a server differs from a script's expectation, and what should have happened. Students see this when a
//! script line gives no reason of its own.

use super::real::RealServer;
use super::step::Expected;
use super::words::{role_name, timer_word};
use super::world::World;
use raft::core::{Index, NotLeader, Role, Server, State, Term, Timer};

/// A difference from the expectation.
pub(super) struct Mismatch {
    /// The actual state.
    pub(super) sentence: String,
    /// The expected behaviour, with its source in parentheses.
    pub(super) should: String,
    /// Whether the server claims data that it does not have, and that other servers might rely on.
    pub(super) claims_too_much: bool,
}

fn mismatch(sentence: String, should: String) -> Option<Mismatch> {
    Some(Mismatch { sentence, should, claims_too_much: false })
}

impl World {
    /// Returns the first difference between a server and the expectation.
    pub(super) fn mismatch(&self, server: Server, expected: &Expected) -> Option<Mismatch> {
        let Some(real) = self.real.get(&server) else {
            let log = &self.scripted.get(&server)?.log.entries;
            return log_mismatch(server, None, log, expected);
        };
        let (state, log) = (real.core.state(), real.core.log());
        state_mismatch(server, real.last_leader, &state, expected)
            .or_else(|| timer_mismatch(server, real, &state, expected))
            .or_else(|| log_mismatch(server, Some(&state), log, expected))
            .or_else(|| answer_mismatch(server, real, expected))
    }
}

/// `heard` is the last leader that the server heard from, and that leader's term.
fn state_mismatch(
    server: Server,
    heard: Option<(Server, Term)>,
    state: &State,
    expected: &Expected,
) -> Option<Mismatch> {
    let term = state.term;
    if let Some(role) = expected.role.filter(|role| *role != state.role) {
        let (is, wanted) = (role_name(state.role), role_name(role));
        return mismatch(
            format!("{server} is {is} in term {term}, not {wanted}."),
            format!("{server} should be {wanted} after the messages it received."),
        );
    }
    if let Some(wanted) = expected.term.filter(|wanted| *wanted != term) {
        return mismatch(
            format!("{server} is in term {term}, not in term {wanted}."),
            format!("{server} should adopt the highest term that it has seen, {wanted} (§5.1)."),
        );
    }
    if let Some(wanted) = expected.vote.filter(|vote| *vote != state.voted_for) {
        let sentence = match (state.voted_for, wanted) {
            (None, _) => format!("{server} has recorded no vote in term {term}."),
            (Some(is), None) => format!("{server} has voted for {is} in term {term}."),
            (Some(is), Some(to)) => format!("{server} has voted for {is} in term {term}, not for {to}."),
        };
        let should = match (wanted, state.voted_for) {
            (Some(to), None) => format!(
                "{server} voted for {to} and should remember that vote, because otherwise it could vote a second \
                 time (Figure 2, votedFor)."
            ),
            (Some(to), Some(_)) => {
                format!("{server} should keep its vote for {to} for the whole term (§5.2).")
            }
            (None, _) => format!(
                "{server} has granted no vote in term {term}, so it should have no vote recorded (Figure 2, \
                 votedFor)."
            ),
        };
        return mismatch(sentence, should);
    }
    let wanted = expected.leader.filter(|leader| *leader != state.leader_id)?;
    let should = match wanted {
        Some(leader) if leader == server => format!("{server} is the leader and should record that (§5.2)."),
        Some(leader) if heard != Some((leader, term)) => {
            format!("{leader} should have sent {server} a heartbeat as soon as it was elected (§5.2).")
        }
        Some(leader) => {
            format!("{server} has heard from {leader}, and should follow it as the leader (§5.2).")
        }
        None => {
            format!("{server} is not hearing from a leader, so it should have no leader recorded (§5.2).")
        }
    };
    let sentence = match (state.leader_id, wanted) {
        (None, _) => format!("{server} knows of no leader in term {term}."),
        (Some(is), None) => format!("{server} considers {is} the leader of term {term}."),
        (Some(is), Some(other)) => format!("{server} considers {is} the leader of term {term}, not {other}."),
    };
    mismatch(sentence, should)
}

fn timer_mismatch(server: Server, real: &RealServer, state: &State, expected: &Expected) -> Option<Mismatch> {
    if let Some(timer) = expected.timer.filter(|timer| !real.timers.contains(timer)) {
        let should = match timer {
            Timer::Election => {
                "should keep it running, because otherwise no election would ever start (§5.2)"
            }
            Timer::Heartbeat => {
                "should reset it after each heartbeat, because otherwise no further heartbeats would be sent (§5.2)"
            }
            Timer::Quorum => "should regularly check that it receives replies from a quorum (thesis §6.2)",
            Timer::CatchUp => "should regularly check whether new servers are catching up (thesis §4.2.1)",
            Timer::Transfer => "should give its successor one election timeout (thesis §3.10)",
        };
        let (role, term, timer) = (role_name(state.role), state.term, timer_word(timer));
        return mismatch(
            format!("{server} is {role} in term {term}, but its {timer} timer is not running."),
            format!("{server} {should}."),
        );
    }
    let timer = timer_word(expected.armed.filter(|timer| !real.armed.contains(timer))?);
    mismatch(
        format!("{server} did not reset its {timer} timer."),
        format!("{server} should have reset it in its last step."),
    )
}

/// Returns "no entries", "one entry of term 2" or "entries with terms 1, 1, 2".
fn describe_entries(terms: &[Term]) -> String {
    match terms {
        [] => "no entries".to_owned(),
        [one] => format!("one entry of term {one}"),
        all => {
            format!("entries with terms {}", all.iter().map(Term::to_string).collect::<Vec<_>>().join(", "))
        }
    }
}

/// `state` is the state of a server that runs the code under test.
fn log_mismatch(
    server: Server,
    state: Option<&State>,
    log: &raft::core::Log,
    expected: &Expected,
) -> Option<Mismatch> {
    let terms: Vec<Term> = log.entries().iter().map(|entry| entry.term).collect();
    let base = log.base().0;
    if let Some(wanted) = expected.log.as_ref().filter(|wanted| **wanted != terms) {
        // Detects a leader whose log is missing only one entry of its own term.
        let no_op = state.filter(|state| {
            let mut without = wanted.clone();
            let last = wanted.iter().rposition(|term| *term == state.term);
            last.map(|place| without.remove(place)).is_some()
                && state.role == Role::Leader
                && without == terms
        });
        let should = match no_op {
            Some(State { term, .. }) => format!(
                "{server} is the leader of term {term}, and should have started the term with a no-op entry (thesis \
                 §6.4)."
            ),
            None => format!("{server} should have {} by now (§5.3).", describe_entries(wanted)),
        };
        let from = if base == 0 { String::new() } else { format!(", from index {} on,", base + 1) };
        let sentence = format!(
            "{server}'s log{from} contains {}, not {}.",
            describe_entries(&terms),
            describe_entries(wanted)
        );
        return mismatch(sentence, should);
    }
    if let Some((state, wanted)) =
        state.zip(expected.commit).filter(|(state, wanted)| state.commit_index != *wanted)
    {
        let should = match state.role {
            Role::Leader => {
                format!(
                    "{server} should commit exactly the entries that are replicated on a majority, up to {wanted} \
                     (§5.3)."
                )
            }
            _ => format!(
                "{server} should have learned that exactly the entries up to {wanted} are committed (§5.3)."
            ),
        };
        let sentence = format!("{server}'s commit index is {}, not {wanted}.", state.commit_index);
        return Some(Mismatch { sentence, should, claims_too_much: state.commit_index > wanted });
    }
    let wanted = expected.snapshot.filter(|index| *index != base)?;
    Some(Mismatch {
        sentence: format!("{server}'s snapshot covers the entries up to {base}, not up to {wanted}."),
        should: format!("{server} should have the snapshot up to {wanted} by now (§7)."),
        claims_too_much: base > wanted,
    })
}

fn answer_mismatch(server: Server, real: &RealServer, expected: &Expected) -> Option<Mismatch> {
    let wanted = expected.answered.as_ref().filter(|wanted| real.answered.as_ref() != Some(wanted))?;
    let answered = real.answered.as_ref().map_or_else(|| "nothing".to_owned(), describe_answer);
    mismatch(
        format!("{server} answered the last proposal with {answered}, not with {}.", describe_answer(wanted)),
        format!("{server} should answer with {} (§5.3).", describe_answer(wanted)),
    )
}

fn describe_answer(answer: &Result<(Index, Term), NotLeader>) -> String {
    match answer {
        Ok((index, term)) => format!("entry {index} of term {term}"),
        Err(NotLeader { leader: Some(leader) }) => format!("an error that names {leader} as the leader"),
        Err(NotLeader { leader: None }) => "an error that names no leader".to_owned(),
    }
}
