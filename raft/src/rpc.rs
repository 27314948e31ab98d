//! The RPC interface between servers, as a tarpc service, and conversions to and from the core's
//! messages.

use crate::core::{
    AppendArgs, AppendReply, InstallArgs, InstallReply, Rep, Req, TimeoutArgs, TimeoutReply,
    VoteArgs, VoteReply,
};
use labrpc::schema::Kind;
use labrpc::{End, decode};

/// The RPCs between Raft servers (Figure 2).
#[tarpc::service]
pub trait RaftRpc {
    /// Invoked by servers that are about to start an election, to find out whether they could win
    /// it (thesis §9.6).
    async fn pre_vote(args: VoteArgs) -> VoteReply;
    /// Invoked by candidates to gather votes (§5.2).
    async fn request_vote(args: VoteArgs) -> VoteReply;
    /// Invoked by leaders to replicate entries (§5.3); also the heartbeat (§5.2).
    async fn append_entries(args: AppendArgs) -> AppendReply;
    /// Invoked by leaders to send chunks of a snapshot to a follower that is too far behind (§7).
    async fn install_snapshot(args: InstallArgs) -> InstallReply;
    /// Invoked by a leader to transfer its leadership (thesis §3.10).
    async fn timeout_now(args: TimeoutArgs) -> TimeoutReply;
    /// Invoked by the target of a leadership transfer: a RequestVote that voters handle even if the
    /// leader is alive.
    async fn request_vote_now(args: VoteArgs) -> VoteReply;
}

/// The client end of a connection to a Raft server, simulated or over TCP.
pub type RaftEnd = End<RaftRpcRequest, RaftRpcResponse>;

impl Req {
    pub(crate) fn into_rpc(self) -> RaftRpcRequest {
        match self {
            Req::PreVote(args) => RaftRpcRequest::PreVote { args },
            Req::Vote(args) => RaftRpcRequest::RequestVote { args },
            Req::Append(args) => RaftRpcRequest::AppendEntries { args },
            Req::Install(args) => RaftRpcRequest::InstallSnapshot { args },
            Req::TimeoutNow(args) => RaftRpcRequest::TimeoutNow { args },
            Req::VoteNow(args) => RaftRpcRequest::RequestVoteNow { args },
        }
    }

    /// Returns a copy of a request in the core's representation.
    pub(crate) fn copy_request(request: &RaftRpcRequest) -> Req {
        match request {
            RaftRpcRequest::PreVote { args } => Req::PreVote(*args),
            RaftRpcRequest::RequestVote { args } => Req::Vote(*args),
            RaftRpcRequest::AppendEntries { args } => Req::Append(args.clone()),
            RaftRpcRequest::InstallSnapshot { args } => Req::Install(args.clone()),
            RaftRpcRequest::TimeoutNow { args } => Req::TimeoutNow(*args),
            RaftRpcRequest::RequestVoteNow { args } => Req::VoteNow(*args),
        }
    }

    pub(crate) fn from_rpc(request: RaftRpcRequest) -> Req {
        match request {
            RaftRpcRequest::PreVote { args } => Req::PreVote(args),
            RaftRpcRequest::RequestVote { args } => Req::Vote(args),
            RaftRpcRequest::AppendEntries { args } => Req::Append(args),
            RaftRpcRequest::InstallSnapshot { args } => Req::Install(args),
            RaftRpcRequest::TimeoutNow { args } => Req::TimeoutNow(args),
            RaftRpcRequest::RequestVoteNow { args } => Req::VoteNow(args),
        }
    }
}

impl Rep {
    pub(crate) fn from_rpc(response: RaftRpcResponse) -> Rep {
        match response {
            RaftRpcResponse::PreVote(rep) => Rep::PreVote(rep),
            RaftRpcResponse::RequestVote(rep) => Rep::Vote(rep),
            RaftRpcResponse::AppendEntries(rep) => Rep::Append(rep),
            RaftRpcResponse::InstallSnapshot(rep) => Rep::Install(rep),
            RaftRpcResponse::TimeoutNow(rep) => Rep::TimeoutNow(rep),
            RaftRpcResponse::RequestVoteNow(rep) => Rep::Vote(rep),
        }
    }
}

/// Returns the kind of an encoded message. The simulation uses it to record lost messages.
pub fn describe(bytes: &[u8], reply: bool) -> Option<Kind> {
    if reply {
        decode::<RaftRpcResponse>(bytes).ok().map(|response| Rep::from_rpc(response).kind())
    } else {
        decode::<RaftRpcRequest>(bytes).ok().map(|request| Req::from_rpc(request).kind())
    }
}
