//! The adversary's scenario for labs 2 and 4A: attacks alternate with calm periods, in which everything must work again.

mod administrators;

use crate::cluster::Cluster;
use crate::harness::simulate;
use crate::log::AGREE_TIMEOUT_MS;
use crate::setup::Setup;
use administrators::Administrators;
use adversary::{Adversary, Dice, Target};
use labrpc::schema::{Action, Node};
use monitors::raft::{Conduct, show};
use raft::core::{Durability, NotLeader, Role, Server, Term};
use raft::{ProposeError, Raft};
use scenario::{Expectation, Run, Scenario, ScenarioResult, list, unmet};
use std::cell::Cell;
use std::rc::Rc;

/// The parts, each of which adds to what the adversary may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Elections,
    Replication,
    Persistence,
    Snapshots,
    Membership,
}

/// Returns one scenario for each part.
#[rustfmt::skip]
pub(crate) fn scenarios() -> Vec<Scenario> {
    let sentence = "An adversary injects faults right after events, and holds messages back. Whenever it stops, the cluster \
        recovers, answers every request, and does no unnecessary work.";
    let scenario = |name: &'static str, points, source, rules, run| {
        Scenario { name, part: &name[..5], sentence, source, points, rules, seeded: true, run }
    };
    vec![
        scenario("lab2a_29_adversary", 0, "§5.2", &["E3", "E4", "E6"],
            |seed| run(seed, "lab2a_29_adversary", Part::Elections)),
        scenario("lab2b_24_adversary", 0, "§5.3", &["L2", "L3", "L5"],
            |seed| run(seed, "lab2b_24_adversary", Part::Replication)),
        scenario("lab2c_14_adversary", 0, "§5.6", &["D1", "L9"],
            |seed| run(seed, "lab2c_14_adversary", Part::Persistence)),
        scenario("lab2d_16_adversary", 0, "§7", &["L10", "L12"],
            |seed| run(seed, "lab2d_16_adversary", Part::Snapshots)),
        scenario("lab4a_30_adversary", 0, "§6", &["M1", "M2", "M3"],
            |seed| run(seed, "lab4a_30_adversary", Part::Membership)),
    ]
}

/// The size of the cluster for each seed. Small ones are quicker, and most bugs need only three servers.
const SIZES: [u8; 10] = [3, 5, 3, 4, 3, 5, 3, 2, 3, 4];
const MAX_ELECTION_MS: u64 = 5_000;
/// A heartbeat to each server every 50 ms makes 20.
const MAX_IDLE_REQUESTS_PER_S: u64 = 60;
const MAX_COMMAND_MS: u64 = 40;
/// The reference needs two requests per command and follower.
const MAX_REQUESTS_PER_COMMAND: u64 = 10;

#[derive(Clone)]
struct Game {
    cluster: Cluster,
    adversary: Adversary,
    dice: Rc<Dice>,
    part: Part,
    /// The number of commands so far.
    commands: Rc<Cell<u32>>,
    administrators: Option<Administrators>,
}

fn run(seed: u64, name: &'static str, part: Part) -> Run {
    let dice = Dice::new(seed, name);
    let voters = SIZES[(seed.wrapping_add(part as u64) % 10) as usize];
    let has_members = part == Part::Membership;
    let setup = Setup {
        voters,
        membership_can_change: has_members,
        replicate: part >= Part::Replication,
        durability: if part >= Part::Persistence { Durability::Real } else { Durability::Assumed },
        max_entries: dice.pick(&[1, 3, 256]),
        max_chunk: dice.pick(&[100, 512]),
        snapshot_every: match part {
            Part::Snapshots => dice.pick(&[3, 7, 20]),
            Part::Membership => dice.pick(&[0, 0, 7, 20]),
            _ => 0,
        },
        ..Setup::new(name, if has_members { 5 } else { voters })
    };
    let first = setup.config().voters.into_iter().collect();
    simulate(seed, setup, async move |cluster| {
        let adversary = Adversary::new(&cluster.sim, target(&cluster, part));
        let mut conduct = Conduct::new((!has_members).then_some(usize::from(voters)));
        adversary.monitor(Box::new(move |record| conduct.observe(record)));
        let dice = Rc::new(dice);
        let administrators = has_members.then(|| Administrators::new(&cluster, &adversary, &dice, first));
        let game = Game {
            cluster,
            adversary: adversary.clone(),
            dice,
            part,
            commands: Rc::default(),
            administrators,
        };
        adversary.supervise(Box::pin(game.play())).await
    })
}

fn target(cluster: &Cluster, part: Part) -> Target {
    let milestones = [
        (
            Part::Elections,
            &[
                Action::CoordElected,
                Action::CoordElected,
                Action::Proposal,
                Action::VoteConfirm,
                Action::PreVoteRequest,
            ][..],
        ),
        (Part::Replication, &[Action::LogWrite, Action::CoordCommit, Action::CoordElected]),
        (Part::Snapshots, &[Action::SnapshotWrite, Action::SnapshotInstalled, Action::SnapshotTaken]),
        (Part::Membership, &[Action::ConfigChange; 6]),
    ];
    let restarting = cluster.clone();
    Target {
        groups: vec![cluster.all()],
        milestones: milestones
            .iter()
            .filter(|(first, _)| *first <= part)
            .flat_map(|(_, actions)| actions.to_vec())
            .collect(),
        restart: (part >= Part::Persistence)
            .then(|| Box::new(move |server| restarting.start_server(server)) as _),
        repeats: true,
    }
}

impl Game {
    async fn play(self) -> ScenarioResult {
        let mut agreed = self.recover().await?;
        for round in 0..self.rounds() {
            self.adversary.attack();
            self.work(self.dice.draw(3_000..=6_000)).await;
            self.adversary.heal();
            agreed = self.recover().await?;
            if round == 0 {
                self.check_cost(agreed).await?;
            }
        }
        match self.members() {
            members if members.len() < 3 || self.administrators.is_some() => Ok(()),
            members if self.dice.percent(50) => self.lose_minority(&members).await,
            members => self.harass_follower(&members, agreed).await,
        }?;
        if let Some(administrators) = &self.administrators {
            administrators.check_service().await?;
        }
        self.recover().await.map(drop)
    }

    fn rounds(&self) -> u64 {
        std::env::var("ROUNDS").ok().and_then(|rounds| rounds.parse().ok()).unwrap_or(4)
    }

    fn members(&self) -> Vec<Server> {
        self.administrators.as_ref().map_or_else(|| self.cluster.all(), Administrators::members)
    }

    /// Makes requests for a while. Their pace and mix differ each time.
    async fn work(&self, ms: u64) {
        let (dice, mut elapsed) = (&self.dice, 0);
        let (max_pause_ms, max_burst) = dice.pick(&[(100, 1), (300, 1), (300, 4), (1_500, 3)]);
        let administration = dice.pick(&[20, 60]);
        while elapsed < ms {
            // A server that wrongly believes to be the leader gets requests too.
            let leads =
                |server: &Server| self.cluster.state(*server).is_some_and(|state| state.role == Role::Leader);
            let servers: Vec<Server> =
                self.cluster.all().into_iter().filter(|server| leads(server) || dice.percent(5)).collect();
            for server in servers {
                let Some(raft) = self.cluster.raft(server).filter(|_| self.part >= Part::Replication) else {
                    continue;
                };
                match &self.administrators {
                    Some(administrators) if dice.percent(administration) => administrators.ask(server),
                    _ => (0..dice.draw(1..=max_burst)).for_each(|_| self.propose(server, raft.clone())),
                }
            }
            let pause = dice.draw(1..=max_pause_ms).min(ms - elapsed);
            self.adversary.sleep_ms(pause).await;
            elapsed += pause;
        }
    }

    fn next_command(&self) -> Vec<u8> {
        self.commands.set(self.commands.get() + 1);
        format!("c{}", self.commands.get()).into_bytes()
    }

    /// Proposes a command, and checks the answer.
    fn propose(&self, server: Server, raft: Raft) {
        let command = if self.dice.percent(10) {
            self.dice.pick(&[&b""[..], b"again"]).to_vec()
        } else {
            self.next_command()
        };
        let (cluster, request) = (self.cluster.clone(), format!("to append {}", show(&command)));
        cluster.deliveries.borrow_mut().record_proposal(&command);
        let task = async move {
            let (before, began) = (raft.state(), cluster.sim.now());
            let result = raft.propose(command.clone()).await;
            let after = raft.state();
            let is_unchanged = cluster.sim.now() == began
                && (before.term, before.role, before.leader_id) == (after.term, after.role, after.leader_id);
            match result {
                Ok(entry) => cluster.deliveries.borrow_mut().record_entry(server, entry, &command),
                Err(ProposeError::NotLeader(NotLeader { leader }))
                    if is_unchanged && (leader != after.leader_id || after.role == Role::Leader) =>
                {
                    let name = |leader: Option<Server>| {
                        leader.map_or("no leader".to_owned(), |leader| leader.to_string())
                    };
                    return Err(unmet(
                        "§8",
                        format!(
                            "{server} refused a command and named {}, although its leader is {}.",
                            name(leader),
                            name(after.leader_id)
                        ),
                        "A leader should accept every command, and any other server should name the leader that it knows.",
                        cluster.last_records(&[server]),
                    ));
                }
                Err(_) => {}
            }
            cluster.deliveries.borrow().check()
        };
        self.adversary.spawn(Node::Server(server), &request, Box::pin(task));
    }

    /// Waits until every request is answered and the members agree, without any new command. Returns the leader.
    async fn recover(&self) -> Result<(Server, Term), Expectation> {
        self.adversary.await_tasks(60_000).await?;
        if let Some(administrators) = &self.administrators {
            administrators.settle().await?;
        }
        let members = self.members();
        loop {
            let agreed = self.cluster.await_leader(&members, MAX_ELECTION_MS).await?;
            self.cluster.await_convergence(&members, AGREE_TIMEOUT_MS).await?;
            // An election that began during the faults may still depose this leader.
            self.adversary.wait_until(if self.commands.get() > 0 { 0 } else { 0 }, &|| false).await;
            if self.cluster.agreed_leader(&members) == Some(agreed) {
                return Ok(agreed);
            }
        }
    }

    /// Checks the time and the requests that a command takes, and that the cluster then comes to rest.
    async fn check_cost(&self, _: (Server, Term)) -> ScenarioResult {
        const COMMANDS: u64 = 10;
        let (cluster, members) = (&self.cluster, self.members());
        let followers = members.len() as u64 - 1;
        // Replies that the network has delayed can still arrive.
        self.adversary.wait_until(2_300, &|| false).await;
        let agreed = self.recover().await?;
        let requests = || self.adversary.requests(&|node| node == Node::Server(agreed.0));
        let before = requests();
        self.adversary.wait_until(500, &|| false).await;
        let idle = 2 * (requests() - before);
        if idle > MAX_IDLE_REQUESTS_PER_S * followers {
            return Err(unmet(
                "§5.2",
                format!(
                    "With nothing to do, {} sends its {followers} followers {idle} requests per second.",
                    agreed.0
                ),
                "It should send each of them a heartbeat every 50 ms, and little else.",
                cluster.last_records(&[agreed.0]),
            ));
        }
        if self.part == Part::Elections {
            return Ok(());
        }
        cluster.agree(&self.next_command(), &members).await?;
        let (began, before) = (cluster.sim.now(), requests());
        for _ in 0..COMMANDS {
            cluster.agree(&self.next_command(), &members).await?;
        }
        let (ms, each) =
            ((cluster.sim.now() - began).as_millis() as u64 / COMMANDS, (requests() - before) / COMMANDS);
        if ms <= MAX_COMMAND_MS && each <= MAX_REQUESTS_PER_COMMAND * followers {
            return Ok(());
        }
        Err(unmet(
            "§5.3",
            format!(
                "Without faults, a command takes {ms} ms and {each} requests to reach {}.",
                list(&members)
            ),
            format!(
                "It should take at most {MAX_COMMAND_MS} ms and {MAX_REQUESTS_PER_COMMAND} requests per follower. Entries and a new \
                 commit index should be sent at once, and only once."
            ),
            cluster.last_records(&[agreed.0]),
        ))
    }

    /// A minority fails, often with the leader. The others must carry on.
    async fn lose_minority(&self, members: &[Server]) -> ScenarioResult {
        let count = (members.len() as u64 - 1) / 2;
        let mut victims = self.dice.sample(members, count..=count);
        if let Some(leader) = self.cluster.leader_among(members).filter(|leader| !victims.contains(leader)) {
            victims[0] = leader;
        }
        self.adversary.disable(&victims);
        let others = self.cluster.others(&victims);
        self.cluster.await_leader(&others, 2 * MAX_ELECTION_MS).await?;
        if self.part > Part::Elections {
            self.cluster.agree(&self.next_command(), &others).await?;
        }
        self.adversary.heal();
        Ok(())
    }

    /// Whatever happens to one follower, the others must keep their leader.
    async fn harass_follower(&self, members: &[Server], _: (Server, Term)) -> ScenarioResult {
        self.adversary.wait_until(2_300, &|| false).await;
        let agreed = self.recover().await?;
        let victim = self.dice.pick(&self.cluster.others(&[agreed.0]));
        let others: Vec<Server> = members.iter().copied().filter(|member| *member != victim).collect();
        self.adversary.attack_only(victim);
        self.cluster.hold_leader(&others, agreed, 3_000).await?;
        self.adversary.heal();
        self.cluster.hold_leader(&others, agreed, 500).await
    }
}
