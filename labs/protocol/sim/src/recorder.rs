//! Decides whose record a `tracing` event becomes.

use labrpc::Recorder;
use labrpc_sim::Sim;

/// Returns the recorder of the node whose code is running, or else the test's.
pub(crate) fn current_recorder(sim: &Sim) -> Recorder {
    sim.current_recorder()
}
