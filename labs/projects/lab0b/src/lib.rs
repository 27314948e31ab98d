//! Lab 0B: MapReduce. s1 is the coordinator, and all other servers are workers.

pub mod job;
pub mod mapreduce;

use job::{Backend, Job, Request};
use protocol::{Node, Server};
use std::rc::Rc;

/// The server that hands out the tasks.
pub const COORDINATOR: Server = Server(1);

/// Starts a simulated server, at first and after each crash. The test provides the job.
pub fn start(node: Node) {
    let caller = node.clone();
    let backend: Backend = Rc::new(move |request| {
        let caller = caller.clone();
        Box::pin(async move { caller.call_device(&request).await })
    });
    start_with(node, backend);
}

/// Starts a server whose job and files are behind `backend`.
pub fn start_with(node: Node, backend: Backend) {
    tokio::spawn(async move {
        let job = Job::open(backend.clone()).await;
        if node.id() == COORDINATOR.into() {
            mapreduce::coordinator(node, job).await;
        } else {
            mapreduce::worker(node, job).await;
        }
        backend(Request::Returned).await;
    });
}
