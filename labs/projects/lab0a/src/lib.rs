//! Lab 0A: a failure detector. Each server finds out which of its peers are alive.

pub mod detector;
pub mod ordering;

use detector::{Detector, Monitor};
use protocol::Node;

/// Starts a server, at first and after each crash.
pub fn start(node: Node) {
    let monitor = Monitor::new(node.clone());
    node.serve(monitor.clone().serve());
    tokio::spawn(monitor.watch());
}
