//! What operators do to a running cluster, including the mistakes that the servers must refuse.

use super::api::Api;
use super::cluster::violated;
use super::cluster::{Cluster, SPARE_MACHINES, failure};
use super::compactions::compact;
use crate::world::{MAX_MACHINES, Machine, Phase};
use kv_cluster::{NodeClient, Options, StoreClient};
use kv_store::Command;
use kv_workload::put;
use labrpc::context;
use labrpc::schema::Server;
use scenario::ScenarioResult;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long the operator lets a new server try to add itself.
const SELF_JOIN_TIMEOUT: Duration = Duration::from_secs(20);

/// Does one task, during an attack and after it.
pub(super) async fn run_task(cluster: &Cluster) -> ScenarioResult {
    let dice = &cluster.world.dice;
    let members = cluster.member_machines();
    cluster.adversary.sleep_ms(dice.draw(0..=2_000)).await;
    let machine = dice.pick(&members);
    match dice.draw(0..=9) {
        0 | 1 if members.len() < 5 && cluster.has_spare() => cluster.add(None).await,
        0..=3 if members.len() > 3 => cluster.remove(&machine).await,
        2 | 3 if cluster.has_spare() => cluster.add(Some(&machine)).await,
        4 | 5 => cluster.restart(&machine).await,
        6 => cluster.back_up().await,
        _ => {
            let client = cluster.root(&[machine.address()]);
            let api = Api::Native(cluster.root(&[machine.address()]));
            // These may fail, but must do no harm.
            let _ = compact(cluster, &api, cluster.history.last()).await;
            let _ = client.ask(async |node| node.snapshot(context()).await).await;
            let _ = client
                .ask(async |node| node.transfer(context(), Some(Server(machine.number))).await)
                .await;
            Ok(())
        }
    }
}

/// Makes a mistake that the servers can only notice while all of them are up.
pub(super) async fn inject_operator_error(cluster: &Cluster) -> ScenarioResult {
    let machine = cluster.world.dice.pick(&cluster.member_machines());
    match cluster.world.dice.draw(0..=19) {
        0 | 1 if cluster.has_spare() => cluster.revert_disk(&machine).await,
        2 if cluster.has_spare() => cluster.reinstall(&machine).await,
        3 => cluster.clone_disk(&machine).await,
        4 => cluster.copy_files(&machine).await,
        _ => Ok(()),
    }
}

impl Cluster {
    fn has_spare(&self) -> bool {
        self.next_machine.get() <= self.setup.size + SPARE_MACHINES
    }

    fn retire(&self, machine: &Machine) {
        self.world.note(format!("the operator switches off {}", machine.node()));
        self.members.borrow_mut().remove(&machine.number);
        self.world.remove(machine.number);
    }

    /// Sets up a machine that will join, at its own address or at that of `old_machine`.
    fn install(&self, old_machine: Option<&Machine>) -> Rc<Machine> {
        let number = self.next_machine.replace(self.next_machine.get() + 1);
        let mut settings = self.settings(number, self.setup.size);
        settings.join = self.addresses();
        if let Some(old_machine) = old_machine {
            settings.listen = old_machine.address();
            settings.members.insert(settings.me, old_machine.address());
        }
        self.world.add(number, settings)
    }

    /// Adds a server, which replaces `old` if there is one.
    async fn add(&self, old: Option<&Machine>) -> ScenarioResult {
        old.inspect(|old| self.retire(old));
        let machine = self.install(old.filter(|_| self.world.dice.percent(50)));
        self.join(&machine, old).await
    }

    async fn join(&self, machine: &Rc<Machine>, old: Option<&Machine>) -> ScenarioResult {
        let old = old.map(|old| Server(old.number));
        machine.settings.borrow_mut().replaces = old;
        machine.start();
        let supervise = async {
            if self.world.dice.percent(50) {
                machine.fail_at_write(self.world.dice.draw(1..=100));
                sleep(Duration::from_millis(500)).await;
                // Long enough for the leader to give up on it.
                self.adversary.sleep_ms(if machine.is_up() { 0 } else { 6_000 }).await;
            }
            self.members.borrow_mut().insert(machine.number);
        };
        futures::future::join(supervise, self.wait_until_added(machine, old)).await.1
    }

    async fn wait_until_added(&self, machine: &Machine, old: Option<Server>) -> ScenarioResult {
        let server = Server(machine.number);
        let task =
            old.map_or(format!("add {server}"), |old| format!("replace {old} with {server}"));
        if self.setup.has_users && !self.setup.has_tls {
            // Without a certificate, the server may not add itself.
            return self
                .run_as_root(&task, async |node| {
                    node.join(context(), server, Some(machine.address()), old).await
                })
                .await;
        }
        let start = Instant::now();
        self.retry(&task, async || {
            if start.elapsed() > SELF_JOIN_TIMEOUT {
                self.assist_join(machine, old).await;
            }
            let status =
                self.status(machine).await.filter(|status| status.ready && !status.changing);
            let is_voter = status.is_some_and(|status| {
                status.members.iter().any(|member| member.server == server && member.votes)
            });
            if is_voter { Ok(()) } else { Err("it is not a voter") }
        })
        .await
    }

    /// With TLS, a new server asks for an administrator if all servers that had met it have
    /// restarted since.
    pub(super) async fn assist_join(&self, machine: &Machine, old: Option<Server>) {
        if self.setup.has_tls {
            let join = async |node: &NodeClient| {
                node.join(context(), Server(machine.number), Some(machine.address()), old).await
            };
            let _ = self.root(&self.addresses()).ask(join).await;
        }
    }

    /// Removes a server. Its certificate must then be worthless, also on a connection that is open
    /// already.
    async fn remove(&self, machine: &Machine) -> ScenarioResult {
        let server = Server(machine.number);
        let others: Vec<String> =
            self.addresses().into_iter().filter(|address| *address != machine.address()).collect();
        let stolen_client = self.certificates.as_ref().map(|certificates| {
            let tls = Some(certificates.client(Some(&server.to_string())));
            StoreClient::new(others, Options { tls, ..Options::default() })
        });
        let write = async || match &stolen_client {
            Some(stolen_client) => {
                stolen_client.execute(&Command::Do(put("stolen", "", 0))).await.is_ok()
            }
            None => false,
        };
        write().await;
        self.run_as_root(&format!("remove {server}"), async |node| {
            node.leave(context(), server).await
        })
        .await?;
        let removed_at = self.world.note(format!("{server} has been removed"));
        if write().await {
            let message = format!(
                "A client wrote with the certificate of {server}, after {server} had been removed."
            );
            let at = self.world.note(message.clone());
            return Err(failure(message, "The request should have been denied.", [removed_at, at]));
        }
        // Clients may still find it.
        self.adversary.sleep_ms(self.world.dice.pick(&[0, 0, 2_000])).await;
        self.retire(machine);
        Ok(())
    }

    /// Stops a server once it may, and starts it again, sometimes at another address.
    async fn restart(&self, machine: &Rc<Machine>) -> ScenarioResult {
        let server = Server(machine.number);
        let _ = self
            .root(&self.addresses())
            .ask(async |node| node.may_stop(context(), server).await)
            .await;
        self.world.note(format!("the operator restarts {server}"));
        machine.stop().await;
        if !machine.is_up() && self.world.dice.percent(30) {
            let settings = &mut *machine.settings.borrow_mut();
            settings.listen =
                format!("host{}:{}", machine.number, self.world.dice.draw(8_000..=9_000));
            settings.members.insert(server, settings.listen.clone());
        }
        machine.start();
        Ok(())
    }

    pub(super) async fn back_up(&self) -> ScenarioResult {
        let floor = self.history.floor();
        let attempt = async || {
            let client = self.root(&self.addresses()[..1]);
            let mut bytes = Vec::new();
            let mut revision = 0;
            let mut cursor = None;
            while let Some(part) =
                client.send_once(async |node| node.backup(context(), cursor).await).await?
            {
                cursor = Some((part.number, cursor.map_or(1, |(_, count)| count + 1)));
                bytes.extend(part.bytes);
                revision = part.revision;
            }
            Ok::<_, kv_cluster::Failure>((bytes, revision))
        };
        let (bytes, revision) = self.retry("back up the store", attempt).await?;
        let at = self.world.note(format!("backup: revision {revision}"));
        self.history.observe(floor, revision, false, at).map_err(violated)?;
        self.backup.replace(Some((bytes, revision)));
        Ok(())
    }

    /// Checks that a server does not take part. `reason` completes the sentence "… although".
    async fn expect_exclusion(&self, machine: &Rc<Machine>, reason: &str) -> ScenarioResult {
        let started_at = self.world.note(format!("{} starts, although {reason}", machine.node()));
        machine.start();
        for _ in 0..8 {
            sleep(Duration::from_millis(300)).await;
            if self.status(machine).await.is_some_and(|status| status.leader.is_some()) {
                let message =
                    format!("{} took part in the cluster, although {reason}.", machine.node());
                return Err(failure(
                    message,
                    "The other servers should have refused it.",
                    [started_at],
                )
                .losing_data());
            }
        }
        Ok(())
    }

    /// Puts an earlier image of its disk into a machine, and then replaces the server.
    async fn revert_disk(&self, machine: &Rc<Machine>) -> ScenarioResult {
        let dice = &self.world.dice;
        let image = if dice.percent(25) {
            self.world.new_disk()
        } else {
            machine.disk.borrow().image(dice.draw(0..=999))
        };
        if dice.percent(50) {
            machine.stop().await;
            machine.start();
        }
        // The others learn how far its log has got, once the connections that the faults have
        // stalled are replaced.
        for _ in 0..6 {
            self.await_all_members().await?;
            sleep(Duration::from_millis(300)).await;
        }
        machine.kill();
        sleep(Duration::from_millis(1)).await;
        machine.disk.replace(image);
        machine.is_judged.set(false);
        self.members.borrow_mut().remove(&machine.number);
        // A new server may not take over a known ID either, but only says so and exits.
        machine.settings.borrow_mut().join.clear();
        if machine.settings.borrow().members.len() > 1 || machine.disk.borrow().state().changes > 0
        {
            self.expect_exclusion(machine, "its disk was reverted").await?;
        }
        self.add(Some(machine)).await
    }

    /// Starts a new server at the address of a member that is gone, at first without saying that it
    /// replaces that one.
    async fn reinstall(&self, old: &Machine) -> ScenarioResult {
        self.retire(old);
        sleep(Duration::from_millis(1)).await;
        let machine = self.install(Some(old));
        let join = async |node: &NodeClient| {
            node.join(context(), Server(machine.number), Some(machine.address()), None).await
        };
        let reason = format!("its address still belongs to {}", old.node());
        let manual_join = async {
            sleep(Duration::from_secs(1)).await;
            self.root(&self.addresses()).ask(join).await
        };
        futures::future::join(self.expect_exclusion(&machine, &reason), manual_join).await.0?;
        machine.stop().await;
        self.join(&machine, Some(old)).await
    }

    /// Starts a second machine from an image of a running server's disk.
    async fn clone_disk(&self, original: &Machine) -> ScenarioResult {
        let mut settings = original.settings.borrow().clone();
        (settings.listen, settings.etcd) = (crate::world::address(MAX_MACHINES), None);
        settings.members.insert(settings.me, settings.listen.clone());
        let machine = self.world.add(MAX_MACHINES, settings);
        machine.disk.replace(original.disk.borrow().image(self.world.dice.draw(0..=999)));
        self.expect_exclusion(
            &machine,
            &format!("it is a clone of {}, which is running", original.node()),
        )
        .await?;
        self.world.remove(MAX_MACHINES);
        Ok(())
    }

    /// Moves a server's files to a new disk. It must not start from them until they are adopted.
    async fn copy_files(&self, machine: &Rc<Machine>) -> ScenarioResult {
        machine.stop().await;
        sleep(Duration::from_millis(1)).await;
        let copy = machine.disk.borrow().copy(self.world.dice.draw(0..=u64::MAX));
        machine.disk.replace(copy);
        let started_at =
            self.world.note(format!("{} starts from a copy of its files", machine.node()));
        machine.start();
        sleep(Duration::from_micros(1)).await;
        let is_refused = matches!(machine.phase.replace(Phase::Stopped), Phase::Failed(error) if error.contains("is a copy"));
        if !is_refused {
            let message = format!("{} started from a copy of its files.", machine.node());
            return Err(failure(message, "It should wait for `kvserver adopt`.", [started_at]));
        }
        if let Some(Err(error)) =
            machine.run_offline(async |dir, settings| dir.adopt(settings)).await
        {
            let message = format!("The copy of a stopped server was not adopted: {error}.");
            return Err(failure(message, "It should be.", [started_at]));
        }
        machine.start();
        self.await_all_members().await
    }
}
