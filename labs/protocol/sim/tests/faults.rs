//! Fault models, and the end of all faults.

use crate::{Case, ms};
use protocol_sim::Test;
use tokio::time::sleep;

pub(crate) fn cases() -> Vec<Case> {
    let stuck = Test::new("faults_01_stuck_client", "", |cluster| async move {
        cluster.client(async |_| sleep(ms(100_000)).await);
    });
    vec![Case { report: &["c1"], ..Case::new(stuck) }]
}
