//! Records the successful answers to reads and membership changes.
//!
//! Decision: the cause of an answer is the server's last record before the request arrived, so the
//! judge can tell which evidence is newer than the request. Rejected: a record for each arrival,
//! which would add one to every read.

use super::Step;
use super::entries::MemberLists;
use crate::core::{Effect, Input, Membership};
use labrpc::Recorder;
use labrpc::schema::{Event, Stamp};
use std::collections::VecDeque;

/// The requests that a core has not answered yet, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct OpenRequests {
    reads: VecDeque<Request>,
    /// Membership changes and leadership transfers, which are answered with the same effect.
    changes: VecDeque<Request>,
}

#[derive(Clone, Debug)]
struct Request {
    id: u64,
    /// The server's last record before the request arrived.
    cause: Option<Stamp>,
    /// The configuration to record if the request succeeds. `None` for a read or a transfer, and
    /// for a membership change whose ID is ambiguous.
    members: Option<Membership>,
}

/// Removes the oldest request with this ID.
fn take(requests: &mut VecDeque<Request>, id: u64) -> Option<Request> {
    requests.remove(requests.iter().position(|request| request.id == id)?)
}

impl OpenRequests {
    /// Records the answers in a step, after its writes and commits. `cause` is the last record
    /// before the step.
    pub(super) fn observe(&mut self, step: &Step<'_>, cause: Option<Stamp>, recorder: &Recorder) {
        match *step.input {
            Input::Read { id } => self.reads.push_back(Request { id, cause, members: None }),
            Input::Change { id, ref members } => self.add_change(id, cause, Some(members.clone())),
            Input::Transfer { id, .. } => self.add_change(id, cause, None),
            _ => {}
        }

        for effect in step.effects {
            match *effect {
                Effect::ReadAt { id, result } => {
                    let request = take(&mut self.reads, id);
                    if let Ok(index) = result {
                        let cause = request.and_then(|request| request.cause);
                        let event = Event::ReadPoint { id, index };
                        recorder.record(event, Some(step.after.into()), cause);
                    }
                }
                Effect::Settled { id, result } => {
                    let request = take(&mut self.changes, id);
                    if result.is_ok()
                        && let Some(Request { cause, members: Some(members), .. }) = request
                    {
                        let MemberLists { voters, learners, .. } = MemberLists::from(&members);
                        let event = Event::change_done(&voters, &learners);
                        recorder.record(event, Some(step.after.into()), cause);
                    }
                }
                _ => {}
            }
        }
    }

    fn add_change(&mut self, id: u64, cause: Option<Stamp>, mut members: Option<Membership>) {
        // Record no answer for open requests that share an ID, because it could belong to any of
        // them. A script uses one ID for all requests.
        for other in self.changes.iter_mut().filter(|other| other.id == id) {
            other.members = None;
            members = None;
        }
        self.changes.push_back(Request { id, cause, members });
    }
}
