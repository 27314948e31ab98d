//! The tags of the design, and which of them the rules take as evidence for others.

use tracecheck_schema::Action::{self, *};
use tracecheck_schema::Trace;

/// The events that the rules take as evidence for others.
const ELECTIONS: &[Action] =
    &[CoordFail, Proposal, VoteRequest, VoteConfirm, ProposalAccepted, CoordElected];
const REPLICATION: &[Action] = &[AppendEntry, AppendConfirm, CoordCommit];
pub(super) const REQUESTS: &[Action] = &[PutRecvd, PutFwdRecvd, GetRecvd, GetFwdRecvd];

/// The rest of the design's events.
const OTHERS: &[Action] = &[
    ServerStart,
    ServerJoining,
    ServerJoined,
    ServerFail,
    SystemReady,
    VoteReject,
    ProposalRejected,
    AppendReject,
    ServerCommit,
    KvslibStart,
    KvslibStop,
    PutFwd,
    PutResult,
    GetFwd,
    GetResult,
];

/// Returns the action for a tag, if it is one of the design's.
pub(super) fn design_action(tag: &str) -> Option<Action> {
    let groups = [ELECTIONS, REPLICATION, REQUESTS, OTHERS];
    Action::from_name(tag).filter(|action| groups.iter().any(|group| group.contains(action)))
}

/// Returns the events that the rules may expect before or after this one.
pub(super) fn evidence_for(action: Action) -> &'static [&'static [Action]] {
    match (action, action.trace()) {
        (CoordFail, _) | (_, Trace::Etrace | Trace::Ctrace) => &[ELECTIONS],
        (_, Trace::Ltrace) => &[ELECTIONS, REPLICATION],
        (PutResult | GetResult, _) => &[ELECTIONS, REPLICATION, REQUESTS],
        (KvslibStart | KvslibStop, _) | (_, Trace::Strace) => &[],
        _ => &[REQUESTS],
    }
}
