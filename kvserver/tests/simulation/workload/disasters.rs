//! The end of some runs: most or all machines are lost, and the operator builds a new cluster from
//! what is left. The power can fail at any write on the way.

use super::cluster::violated;
use super::cluster::{Cluster, failure};
use crate::world::Machine;
use kv_cluster::protocol::Consistency;
use kv_node::Settings;
use kv_store::{Done, Keys, Read, Revision};
use scenario::ScenarioResult;
use std::time::Duration;
use tokio::time::sleep;

pub(super) async fn maybe_inject_disaster(cluster: &Cluster) -> ScenarioResult {
    if cluster.world.dice.percent(12) && cluster.backup.borrow().is_none() {
        cluster.back_up().await?;
        cluster.audit().await?;
    }
    match cluster.backup.take() {
        Some((backup, revision)) => cluster.restore(&backup, revision).await,
        None if cluster.world.dice.percent(20) => cluster.recover().await,
        None => Ok(()),
    }
}

impl Cluster {
    fn maybe_cut_power(&self, machine: &Machine) -> bool {
        let should_cut_power = self.world.dice.percent(40);
        if should_cut_power {
            machine.fail_at_write(self.world.dice.draw(1..=130));
        }
        should_cut_power
    }

    async fn lose_all_machines(&self) {
        self.world.note("all machines are lost".to_owned());
        for member in self.members.take() {
            self.world.remove(member);
        }
        sleep(Duration::from_millis(1)).await;
    }

    async fn restore(&self, backup: &[u8], revision: Revision) -> ScenarioResult {
        self.lose_all_machines().await;
        // The backup may be of a full store.
        let settings = |id| Settings { memory_quota: None, ..self.settings(id, 3) };
        let machines = [1, 2, 3].map(|id| self.world.add(id, settings(id)));
        let mut may_lose_power = false;
        for machine in &machines {
            machine.is_judged.set(false);
            may_lose_power |= self.maybe_cut_power(machine);
            let attempt = async || {
                let result = machine
                    .run_offline(async |dir, settings| dir.restore(settings, backup).await)
                    .await;
                // The manual says to start over.
                result
                    .ok_or_else(|| machine.disk.replace(self.world.new_disk()))
                    .map_err(|_| "the power failed".to_owned())?
                    .map_err(|error| error.to_string())
            };
            self.retry(&format!("restore the backup on {}", machine.node()), attempt).await?;
        }
        self.members.replace([1, 2, 3].into());
        for machine in &machines {
            machine.start();
        }
        if may_lose_power && self.setup.has_tls {
            sleep(Duration::from_secs(3)).await;
            for machine in &machines {
                self.assist_join(machine, None).await;
            }
        }
        self.expect_data(revision).await
    }

    /// Makes a cluster of one server, which had received everything.
    async fn recover(&self) -> ScenarioResult {
        let revision = self.history.last();
        self.await_all_members().await?;
        let machine = self.world.dice.pick(&self.member_machines());
        self.lose_all_machines().await;
        let survivor = self.world.add(machine.number, machine.settings.borrow().clone());
        survivor.disk.swap(&machine.disk);
        survivor.is_judged.set(false);
        survivor.kill();
        self.maybe_cut_power(&survivor);
        let attempt = async || {
            let result =
                survivor.run_offline(async |dir, settings| dir.recover(settings).await).await;
            result.ok_or("the power failed".to_owned())?.map_err(|error| error.to_string())
        };
        self.retry(&format!("recover {}", survivor.node()), attempt).await?;
        self.members.replace([survivor.number].into());
        survivor.start();
        self.expect_data(revision).await
    }

    /// Checks that the new cluster has the keys of this revision, and uses none of the old
    /// cluster's revisions again.
    async fn expect_data(&self, revision: Revision) -> ScenarioResult {
        let floor = self.history.floor();
        self.await_all_members().await?;
        for machine in self.member_machines() {
            let read = Read::of(Keys::with_prefix(b"key/"));
            let attempt =
                async || self.root(&[machine.address()]).find(&read, Consistency::Strong).await;
            let answer = self.retry("read the keys", attempt).await?;
            let at =
                self.world.note(format!("{} has revision {}", machine.node(), answer.revision));
            self.history.observe(floor, answer.revision - 1, false, at).map_err(violated)?;
            let Done::Read(actual) = answer.done else { unreachable!("a read returns pairs") };
            let actual = actual.pairs;
            let mut expected = self.history.state("key/", revision);
            // The leases in a backup go on to expire.
            expected.retain(|pair| pair.lease == 0 || actual.contains(pair));
            if actual != expected {
                let message = format!(
                    "In the new cluster, {} has {actual:?} instead of {expected:?}.",
                    machine.node()
                );
                return Err(failure(message, "It should have the keys that were saved.", [at])
                    .losing_data());
            }
        }
        Ok(())
    }
}
