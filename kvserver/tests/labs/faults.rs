//! Random faults, determined by the seed and injected while clients are running.

use crate::cluster::Cluster;
use labrpc::schema::Node;
use labrpc_sim::Stream;
use raft::core::Server;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The servers are divided into two groups that cannot reach each other.
    Partition,
    /// A server's outgoing or incoming messages are lost.
    OneWay,
    /// Two groups cannot reach each other, but one server can reach both.
    Bridge,
    /// Up to half of the servers crash and restart shortly afterwards.
    Crash,
    /// The coordinator is paused.
    Pause,
    /// All links to and from one server become slow.
    Slow,
}

/// All kinds of faults.
pub(crate) const ALL: &[Fault] =
    &[Fault::Partition, Fault::OneWay, Fault::Bridge, Fault::Crash, Fault::Pause, Fault::Slow];

impl Cluster {
    /// Injects faults one after another, each for 300 to 1,300 virtual ms, and finally heals them
    /// all, even after zero rounds. Healing also ends the losses of the setup's links.
    pub(crate) async fn inject_faults(&self, faults: &[Fault], rounds: u32) {
        let mut rng = self.sim.stream("faults");
        for _ in 0..rounds {
            let fault = faults[rng.draw(0..=faults.len() as u64 - 1) as usize];
            self.inject(fault, &mut rng);
            self.sleep_ms(rng.draw(300..=1_300)).await;
            if rng.chance(500) {
                // In half of the rounds the faults are healed here. In the rest, the next fault is
                // added on top of them.
                self.heal_all();
                self.sleep_ms(rng.draw(0..=300)).await;
            }
        }
        self.heal_all();
    }

    fn inject(&self, fault: Fault, rng: &mut Stream) {
        let mut servers = self.all();
        rng.shuffle(&mut servers);
        let half = servers.len() / 2;
        match fault {
            Fault::Partition => {
                let (left, right) = servers.split_at(rng.draw(1..=half as u64) as usize);
                self.sim.partition(&servers, &[left, right]);
            }
            Fault::OneWay => {
                let blocks_incoming = rng.chance(500);
                for other in &servers[1..] {
                    let (from, to) =
                        if blocks_incoming { (*other, servers[0]) } else { (servers[0], *other) };
                    self.sim.cut(from, to);
                }
            }
            Fault::Bridge => {
                let (left, right) = servers[1..].split_at(half);
                let left: Vec<Server> = [&servers[..1], left].concat();
                let right: Vec<Server> = [&servers[..1], right].concat();
                self.sim.partition(&servers, &[&left, &right]);
            }
            Fault::Crash => {
                for server in &servers[..rng.draw(1..=half as u64) as usize] {
                    if self.sim.is_up((*server).into()) {
                        self.crash(*server);
                        self.start_server_later(*server, rng.draw(50..=700));
                    }
                }
            }
            Fault::Pause => {
                if let Some(coordinator) = self.coordinator_among(&servers) {
                    self.sim.pause(coordinator);
                }
            }
            Fault::Slow => {
                for other in &servers[1..] {
                    for (from, to) in [(servers[0], *other), (*other, servers[0])] {
                        let ms = 1_000_000;
                        self.sim.link(Node::Server(from), Node::Server(to), |link| {
                            link.delay_ns = 20 * ms..=150 * ms;
                        });
                    }
                }
            }
        }
    }

    fn start_server_later(&self, server: Server, ms: u64) {
        let cluster = self.clone();
        // The task runs on another node, because it would otherwise stop with the crashed server.
        self.helper_host().spawn(Box::pin(async move {
            cluster.sleep_ms(ms).await;
            if !cluster.sim.is_up(server.into()) {
                cluster.start_server(server);
            }
        }));
    }
}
