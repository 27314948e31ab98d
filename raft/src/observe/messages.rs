//! How messages between servers are represented in traces and panic messages.

use crate::core::{Effect, Index, Input, Rep, Req, Server};
use labrpc::schema::{Event, Kind, Says};
use std::fmt;

impl Req {
    /// Returns the message's kind in traces.
    pub fn kind(&self) -> Kind {
        match self {
            Req::PreVote(_) => Kind::PreVoteRequest,
            Req::Vote(_) | Req::VoteNow(_) => Kind::VoteRequest,
            Req::Append(_) => Kind::AppendRequest,
            Req::Install(_) => Kind::InstallRequest,
            Req::TimeoutNow(_) => Kind::TimeoutNowRequest,
        }
    }
}

impl Rep {
    /// Returns the message's kind in traces.
    pub fn kind(&self) -> Kind {
        match self {
            Rep::PreVote(_) => Kind::PreVoteReply,
            Rep::Vote(_) => Kind::VoteReply,
            Rep::Append(_) => Kind::AppendReply,
            Rep::Install(_) => Kind::InstallReply,
            Rep::TimeoutNow(_) => Kind::TimeoutNowReply,
        }
    }
}

/// Describes the input briefly, for example `a RequestVote RPC of term 3 from s2`.
impl fmt::Display for Input {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Input::Request { from, req, .. } => {
                write!(out, "{} of term {} from {from}", req.kind().phrase(), req.term())
            }
            Input::Reply { from, rep: Some(rep), .. } => {
                write!(out, "{} of term {} from {from}", rep.kind().phrase(), rep.term())
            }
            Input::Reply { from, req, rep: None, .. } => {
                write!(out, "the failure of {} to {from}", req.kind().phrase())
            }
            Input::Timer(timer) => write!(out, "the expiry of its {}", timer.phrase()),
            Input::Propose { .. } => out.write_str("a proposal"),
            Input::Read { .. } => out.write_str("a read"),
            Input::Joined { server } => write!(out, "the start of {server}"),
            Input::Snapshot { index, .. } => {
                write!(out, "a snapshot of its service at index {index}")
            }
            Input::Written(_) => out.write_str("the completion of a disk write"),
            Input::Change { .. } => out.write_str("a membership change request"),
            Input::Transfer { .. } => out.write_str("a request to transfer leadership"),
        }
    }
}

/// Returns the event for a message that server `me` sends. For a reply, `answers` is the sender of
/// the request and the request itself.
pub fn sent(me: Server, effect: &Effect, answers: Option<(Server, &Req)>) -> Option<Event> {
    match (effect, answers) {
        (Effect::Send { to, req, .. }, _) => Some(request_sent(me, *to, req)),
        (Effect::Reply { rep, .. }, Some((to, req))) => Some(reply_sent(to, req, rep)),
        _ => None,
    }
}

pub(crate) fn request_sent(me: Server, to: Server, req: &Req) -> Event {
    let votes_for = match req {
        Req::Vote(_) | Req::VoteNow(_) => Some(me),
        _ => None,
    };
    let says = request_details(req);
    Event::Send { kind: req.kind(), to, term: req.term(), votes_for, match_index: None, says }
}

pub(crate) fn reply_sent(to: Server, req: &Req, rep: &Rep) -> Event {
    let votes_for = match (req, rep) {
        (Req::Vote(args) | Req::VoteNow(args), Rep::Vote(rep)) if rep.granted => {
            Some(args.candidate)
        }
        _ => None,
    };
    let says = reply_details(req, rep);
    let match_index = match says {
        Some(Says::Agree(index)) => Some(index),
        _ => None,
    };
    Event::Send { kind: rep.kind(), to, term: rep.term(), votes_for, match_index, says }
}

/// Returns the details that `Send` and `Recv` record about a request if no other event contains
/// them.
pub fn request_details(req: &Req) -> Option<Says> {
    match req {
        Req::Install(args) => {
            Some(Says::Chunk { upto: args.last_index, offset: args.offset, done: args.done })
        }
        Req::VoteNow(_) => Some(Says::Successor),
        Req::PreVote(_) | Req::Vote(_) | Req::Append(_) | Req::TimeoutNow(_) => None,
    }
}

/// Returns the details that `Send` and `Recv` record about the reply to a request.
pub fn reply_details(req: &Req, rep: &Rep) -> Option<Says> {
    Some(match (req, rep) {
        (_, Rep::TimeoutNow(_)) => return None,
        (_, Rep::PreVote(rep) | Rep::Vote(rep)) => Says::Granted(rep.granted),
        (Req::Append(args), Rep::Append(rep)) if rep.success => {
            Says::Agree(args.prev_index.saturating_add(args.entries.len() as Index))
        }
        (_, Rep::Append(rep)) => match rep.conflict {
            Some(hint) => Says::Differ { term: hint.term.unwrap_or(0), from: hint.index },
            None => Says::Refused,
        },
        (_, Rep::Install(rep)) if rep.installed => Says::Installed,
        (_, Rep::Install(rep)) => Says::Received(rep.received),
    })
}
