//! Handles a call from another server, from its arrival to the reply.

use crate::core::{
    AppendArgs, AppendReply, InstallArgs, InstallReply, Rep, Req, Server, TimeoutArgs,
    TimeoutReply, VoteArgs, VoteReply,
};
use crate::rpc::RaftRpc;
use crate::shared::{InboxItem, Shared};
use labrpc::schema::{Node, Stamp};
use labrpc::{
    Handler, Incoming, ServiceHandler, allow_delayed_reply, incoming, refuse, reply_with_stamp,
};
use std::io::ErrorKind;
use std::rc::Rc;
use tarpc::context::Context;
use tokio::sync::oneshot;

/// Serves [`RaftRpc`] by forwarding each call to the core as a request and returning the core's
/// reply.
#[derive(Clone)]
pub struct RaftService {
    pub(crate) shared: Rc<Shared>,
}

impl RaftService {
    /// Returns the handler for a simulated network. `last_stamp` returns the stamp of the server's
    /// last record.
    ///
    /// Generic code is compiled into the crate that instantiates it. Creating the handler here
    /// gets it optimised with this crate, whereas the tests that use it are not optimised.
    pub fn into_handler(
        self,
        me: Server,
        last_stamp: Rc<dyn Fn() -> Option<Stamp>>,
    ) -> Rc<dyn Handler> {
        Rc::new(ServiceHandler::new(me.into(), last_stamp, self.serve()))
    }

    /// Queues the request in the driver's inbox and waits for the reply.
    async fn dispatch(&self, req: Req) -> Rep {
        let Some(Incoming { from: Node::Server(from), stamp: cause }) = incoming() else {
            return refuse(
                ErrorKind::PermissionDenied,
                "permission denied: only servers of this cluster may call this service".to_owned(),
            )
            .await;
        };

        let (caller, answer) = oneshot::channel();
        self.shared.push(InboxItem::Request { from, req, cause, caller });

        match answer.await {
            Ok((rep, stamp)) => {
                reply_with_stamp(stamp);
                rep
            }
            Err(_) => {
                refuse(ErrorKind::ConnectionAborted, "the server has stopped".to_owned()).await
            }
        }
    }
}

impl RaftRpc for RaftService {
    async fn pre_vote(self, _: Context, args: VoteArgs) -> VoteReply {
        match self.dispatch(Req::PreVote(args)).await {
            Rep::PreVote(rep) => rep,
            other => unreachable!("unexpected reply to PreVote: {other:?}"),
        }
    }

    async fn request_vote(self, _: Context, args: VoteArgs) -> VoteReply {
        match self.dispatch(Req::Vote(args)).await {
            Rep::Vote(rep) => rep,
            other => unreachable!("unexpected reply to RequestVote: {other:?}"),
        }
    }

    async fn append_entries(self, _: Context, args: AppendArgs) -> AppendReply {
        // A message without entries may serve only to advance this server's commit index. The
        // leader can send its next entries before that message is acknowledged, so the reply may
        // wait and share a packet with the next one.
        let only_advances_commit = args.entries.is_empty()
            && !args.is_bare()
            && args.commit > self.shared.state.get().commit_index;

        match self.dispatch(Req::Append(args)).await {
            Rep::Append(rep) => {
                if only_advances_commit && rep.success {
                    allow_delayed_reply();
                }
                rep
            }
            other => unreachable!("unexpected reply to AppendEntries: {other:?}"),
        }
    }

    async fn install_snapshot(self, _: Context, args: InstallArgs) -> InstallReply {
        match self.dispatch(Req::Install(args)).await {
            Rep::Install(rep) => rep,
            other => unreachable!("unexpected reply to InstallSnapshot: {other:?}"),
        }
    }

    async fn timeout_now(self, _: Context, args: TimeoutArgs) -> TimeoutReply {
        match self.dispatch(Req::TimeoutNow(args)).await {
            Rep::TimeoutNow(rep) => rep,
            other => unreachable!("unexpected reply to TimeoutNow: {other:?}"),
        }
    }

    async fn request_vote_now(self, _: Context, args: VoteArgs) -> VoteReply {
        match self.dispatch(Req::VoteNow(args)).await {
            Rep::Vote(rep) => rep,
            other => unreachable!("unexpected reply to RequestVote: {other:?}"),
        }
    }
}
