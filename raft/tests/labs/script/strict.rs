//! Rejects script lines that would do nothing or check nothing. Such a line would make a script
//! pass wrongly, or make a later line blame the code under test.

use super::step::{Expected, ScriptedRequest, Step};
use super::world::World;
use raft::core::Server;
use scenario::ScenarioResult;

impl World {
    /// Checks that a step can take effect, or that there is something for it to check.
    pub(super) fn require_effective(&self, step: &Step) -> ScenarioResult {
        match step {
            Step::Ask(ScriptedRequest { link, .. })
            | Step::Answer { link, .. }
            | Step::Retry(link)
                if !self.scripted.contains_key(&link.from) =>
            {
                let message = format!("{} is a real server.", link.from);
                let advice = "Name a server that the `real` line does not list.";
                Err(self.impossible_step(message, advice, link.from))
            }
            Step::Ask(ScriptedRequest { link, .. }) | Step::Retry(link) => {
                self.require_running(link.to)
            }
            Step::ExpectNothing { link, .. } => self.require_real(link.from),
            Step::Crash(server, _)
            | Step::Sync(server, _)
            | Step::Snapshot(server, ..)
            | Step::Joined(server, _) => self.require_running(*server),
            Step::Restart(server) if self.real.contains_key(server) => {
                let message = format!("{server} is already running.");
                let advice = format!("Add `crash {server}` before this line.");
                Err(self.impossible_step(message, &advice, *server))
            }
            Step::ExpectServer { server, expected, .. }
            | Step::Exchange { until: Some((server, expected)), .. } => {
                self.require_observable(*server, expected)
            }
            // Without any message in flight, the step itself fails.
            Step::ExpectAnswer { link, .. }
                if self.last_reply(link).is_none()
                    && self.packets.iter().any(|packet| link.matches(packet)) =>
            {
                let message = format!("No reply from {} to {} is in flight.", link.from, link.to);
                let advice = "Deliver a request first, and `sync` the server if it has a disk.";
                Err(self.impossible_step(message, advice, link.from))
            }
            _ => Ok(()),
        }
    }

    /// A scripted server has only a log, and a server that is down has no state at all.
    fn require_observable(&self, server: Server, expected: &Expected) -> ScenarioResult {
        if *expected == Expected::default() {
            let message = format!("The line has no condition for {server}.");
            return Err(self.impossible_step(message, "Add one, such as `log=1,1`.", server));
        }
        let other_conditions =
            Expected { log: None, last: None, snapshot: None, ..expected.clone() };
        if self.scripted.contains_key(&server) && other_conditions == Expected::default() {
            return Ok(());
        }
        self.require_running(server)
    }
}
