//! What the tests of the server and its clients share.
//!
//! Real clusters are for what the simulation cannot see: sockets, TLS, signals, command lines and
//! third-party clients. They are slow, so related checks share one [`Cluster`], and wait for
//! conditions instead of sleeping.

mod cluster;
pub mod etcd;
mod program;

pub use cluster::Cluster;
pub use program::Program;
pub use testkit::{TIMEOUT, wait_until};

/// Like [`wait_until`], but waits until `check` returns a value.
#[track_caller]
pub fn wait_for<T>(description: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let mut value = None;
    wait_until(description, || {
        value = check();
        value.is_some()
    });
    value.expect("the wait has ended")
}

/// Runs a future that communicates with real servers.
///
/// # Panics
/// Panics after [`TIMEOUT`].
#[track_caller]
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let future = async { tokio::time::timeout(TIMEOUT, future).await };
    labrpc::real::run(future).expect("the runtime starts").expect("the test timed out")
}
