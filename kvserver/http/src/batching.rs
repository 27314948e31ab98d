//! Runs an HTTP thread's calls to the server in a single task.
//!
//! That task is scheduled after all connections that are ready, so their requests reach the
//! server's thread together. The responses wake only this task. Otherwise each request and each
//! response would wake the other thread with a system call.

use futures::StreamExt;
use futures::future::{BoxFuture, poll_fn};
use futures::stream::FuturesUnordered;
use kv_cluster::protocol::NodeRpcResponse;
use std::cell::OnceCell;
use std::task::Poll;
use tarpc::client::RpcError;
use tokio::sync::{mpsc, oneshot};

pub(crate) type CallResult = Result<NodeRpcResponse, RpcError>;

/// A call that has been handed to the task.
struct Call {
    future: BoxFuture<'static, CallResult>,
    caller: oneshot::Sender<CallResult>,
}

thread_local! {
    static CALLS: OnceCell<mpsc::UnboundedSender<Call>> = const { OnceCell::new() };
}

/// Starts the task for this thread. It ends with the thread's runtime.
pub(crate) fn start() {
    let (calls, mut receiver) = mpsc::unbounded_channel::<Call>();
    CALLS.with(|cell| _ = cell.set(calls));
    let mut running = FuturesUnordered::new();
    tokio::spawn(poll_fn(move |cx| {
        // Collect all new calls.
        while let Poll::Ready(Some(Call { future, caller })) = receiver.poll_recv(cx) {
            // Sending fails if the client has disconnected.
            running.push(async move { _ = caller.send(future.await) });
        }

        // Advance the calls until all that remain are waiting for the server.
        while let Poll::Ready(Some(())) = running.poll_next_unpin(cx) {}
        Poll::<()>::Pending
    }));
}

/// Runs a call in this thread's task, or directly if there is none.
pub(crate) async fn run(call: BoxFuture<'static, CallResult>) -> CallResult {
    let Some(calls) = CALLS.with(|calls| calls.get().cloned()) else { return call.await };
    let (caller, result) = oneshot::channel();
    let sent = calls.send(Call { future: call, caller });
    sent.map_err(|_| RpcError::Send("the server is shutting down".into()))?;
    // If the task ends first, the call may have reached the server. Report a timeout, which means
    // that the outcome is unknown.
    result.await.unwrap_or(Err(RpcError::DeadlineExceeded))
}
