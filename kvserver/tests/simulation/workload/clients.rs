//! The clients that write and read keys, and those that test permissions.

use super::api::Api;
use super::cluster::{Cluster, GUEST, failure, violated};
use super::{leases, locks, spawn_client, watches};
use crate::world::Machine;
use kv_cluster::auth::AuthRequest;
use kv_cluster::protocol::{ClientIdLease, Consistency};
use kv_store::Keys;
use kv_store::auth::{Access, AuthChange, Permission, ROOT};
use kv_workload::{Client, Environment, History};
use kvclient::Patience;
use kvclient::protocol::KvCall;
use labrpc::context;
use labrpc::schema::{Node, Stamp};
use scenario::ScenarioResult;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const PREFIX: &str = "key/";

/// Starts the clients that this seed has chosen.
pub(super) fn start(cluster: &Rc<Cluster>) {
    let dice = &cluster.world.dice;
    for number in 1..=2 {
        spawn_client(cluster, number, use_keys(cluster.clone(), number));
    }
    if dice.percent(50) {
        spawn_client(cluster, 1, write_pairs(cluster.clone(), 3));
    }
    if dice.percent(50) {
        spawn_client(cluster, 2, list_keys(cluster.clone()));
    }
    if dice.percent(60) {
        spawn_client(cluster, 3, watches::watch(cluster.clone()));
    }
    if dice.percent(40) {
        let host = cluster.world.sim.start(Node::Client(4));
        spawn_client(cluster, 4, use_sessions(cluster.clone(), host));
    }
    if cluster.setup.has_users {
        spawn_client(cluster, 5, lose_permissions(cluster.clone()));
    }
    for holder in 0..dice.pick(&[0, 0, 1, 6]) {
        spawn_client(cluster, 6, leases::hold_leases(cluster.clone(), holder));
    }
    if dice.percent(30) {
        spawn_client(cluster, 6, leases::attach_keys(cluster.clone()));
    }
    if dice.percent(40) {
        for number in 7..=9 {
            spawn_client(cluster, number, locks::compete_for_lock(cluster.clone(), number));
        }
    }
}

/// Lets the clients finish.
pub(super) async fn stop(cluster: &Cluster) -> ScenarioResult {
    cluster.is_stopping.set(true);
    // Shrinking can keep a client from running at all.
    cluster.adversary.wait_ms(1_000).await;
    for number in 1..=9 {
        cluster.world.sim.halt(Node::Client(number));
    }
    Ok(())
}

impl Environment for Cluster {
    type Client = Api;

    async fn connect(&self) -> Api {
        Api::connect(self, ROOT).await
    }

    async fn pause_randomly(&self, max_ms: u64) -> bool {
        sleep(Duration::from_millis(self.draw(0..=max_ms))).await;
        !self.is_stopping.get()
    }

    fn draw(&self, range: RangeInclusive<u64>) -> u64 {
        self.world.dice.draw(range)
    }

    fn note(&self, line: String) -> Stamp {
        self.world.note(line)
    }

    fn history(&self) -> &History {
        &self.history
    }
}

async fn use_keys(cluster: Rc<Cluster>, client: u32) -> ScenarioResult {
    kv_workload::use_keys(&*cluster, PREFIX, client).await.map_err(violated)
}

async fn write_pairs(cluster: Rc<Cluster>, client: u32) -> ScenarioResult {
    kv_workload::write_pairs(&*cluster, PREFIX, client, 1_000).await.map_err(violated)
}

async fn list_keys(cluster: Rc<Cluster>) -> ScenarioResult {
    kv_workload::list_keys(&*cluster, PREFIX).await.map_err(violated)
}

/// Uses the labs' protocol, whose operations the judge checks.
async fn use_sessions(cluster: Rc<Cluster>, host: Rc<dyn labrpc::Host>) -> ScenarioResult {
    let dice = &cluster.world.dice;
    let to_member = |machine: Rc<Machine>| (machine.settings.borrow().me, machine.address());
    let members: Vec<_> = cluster.member_machines().into_iter().map(to_member).collect();
    let members = dice.sample(&members, 9..=9);
    let members = members.iter().map(|(server, address)| (server, address));
    let lease = ClientIdLease { client_id: 4, last_op: 0 };
    let mut client = cluster.root(&[]).cluster.client_on(host, lease, members, Patience::default());
    for count in 0.. {
        if !cluster.pause_randomly(500).await {
            break;
        }
        let key = "session".to_owned();
        let value = format!("{count},");
        let call = match dice.draw(0..=4) {
            0 => KvCall::Put { key, value },
            1 | 2 => KvCall::Append { key, value },
            _ => KvCall::Get { key },
        };
        let _ = client.operate(call).await;
    }
    Ok(())
}

/// Gives the guest a permission and takes it away again. From then on, her open connection must not
/// get anything done.
async fn lose_permissions(cluster: Rc<Cluster>) -> ScenarioResult {
    let world = &cluster.world;
    for round in 0.. {
        if !cluster.pause_randomly(600).await {
            break;
        }
        // New names each time, because a request whose outcome is unknown may still arrive.
        let user = GUEST.to_owned();
        let role = format!("role{round}");
        let key = format!("private/{round}");
        let admin = cluster.root(&cluster.addresses());
        let keys = Keys::One(key.as_str().into());
        let change = async |change: AuthChange| {
            admin
                .send_once(async |node| {
                    node.auth(context(), AuthRequest::Change(change.clone())).await
                })
                .await
                .is_ok()
        };
        let permission = Permission { access: Access::ReadWrite, keys: keys.clone() };
        if !(change(AuthChange::AddRole { role: role.clone() }).await
            && change(AuthChange::GrantPermission { role: role.clone(), permission }).await
            && change(AuthChange::GrantRole { user: user.clone(), role: role.clone() }).await)
        {
            continue;
        }
        let guest = Api::connect(&cluster, GUEST).await;
        let _ = guest.put(&key, "", 0).await;
        let revocations = [
            AuthChange::RevokeRole { user, role: role.clone() },
            AuthChange::RevokePermission { role: role.clone(), keys },
            AuthChange::DeleteRole { role },
        ];
        if !change(world.dice.pick(&revocations)).await {
            continue;
        }
        let revoked_at = world.note(format!("{GUEST} has lost her permission for {key}"));
        let (verb, is_done) = match world.dice.draw(0..=2) {
            0 => ("wrote", guest.put(&key, "", 0).await.is_ok()),
            1 => ("compared", guest.compare(&key, 0, None).await.is_ok()),
            _ => ("read", guest.get(&key, Consistency::Strong).await.is_ok()),
        };
        if is_done {
            let message = format!("{GUEST} {verb} {key} after she had lost her permission.");
            let at = world.note(message.clone());
            return Err(failure(message, "The request should have been denied.", [revoked_at, at]));
        }
    }
    Ok(())
}
