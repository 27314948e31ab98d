//! The adversary's scenarios for labs 1 and 3: attacks alternate with calm periods, in which
//! everything must work again.

mod clients;
pub(crate) mod replicated;

pub(crate) use clients::Operations;

use crate::harness::simulate_single_server;
use crate::lone::{SERVER, SingleServerWorld};
use crate::setup::Setup;
use adversary::{Adversary, Dice, Target};
use clients::Clients;
use kvclient::protocol::Refusal;
use labrpc::schema::Action;
use monitors::kv::{Conduct, Limits};
use scenario::{Run, Scenario, ScenarioResult};
use std::rc::Rc;
use std::time::Duration;

pub(crate) const ADVERSARY: Scenario = Scenario {
    name: "lab1_11_adversary",
    part: "lab1",
    points: 10,
    sentence: "An adversary injects faults right after events, and holds messages back. Every \
               result is true, and every call returns.",
    source: "Lab 1",
    rules: &["K1", "K2", "K3", "K5", "K6", "K7"],
    seeded: true,
    run: single_server,
};

fn single_server(seed: u64) -> Run {
    const NAME: &str = ADVERSARY.name;
    simulate_single_server(seed, Setup::new(NAME, 1), async move |world| {
        let milestones = vec![Action::Invoke, Action::Return, Action::Executed, Action::PutRecvd];
        let allows_duplicates = seed.is_multiple_of(2);
        let target = Target {
            groups: vec![vec![SERVER]],
            milestones,
            election: None,
            restart: None,
            repeats: allows_duplicates,
        };
        let adversary = Adversary::new(&world.sim, target);
        let mut conduct =
            Conduct::new(Limits { waiting: usize::MAX, no_quorum: Duration::from_secs(600) });
        adversary.monitor(Box::new(move |record| conduct.observe(record)));
        let dice = Dice::new(seed, NAME);
        let clients = Clients::new(
            &world.sim,
            &adversary,
            dice,
            &world.unanswered,
            allows_duplicates,
            &Rc::default(),
        );
        adversary.supervise(Box::pin(attack_single_server(world, adversary.clone(), clients))).await
    })
}

async fn attack_single_server(
    world: SingleServerWorld,
    adversary: Adversary,
    clients: Clients,
) -> ScenarioResult {
    for _ in 0..16 {
        let workload = clients.start(&[SERVER], true);
        adversary.attack();
        for _ in 0..4 {
            adversary
                .after(SERVER.into(), Action::Executed, clients.dice.draw(1..=20), 1_000)
                .await;
            // An overloaded server refuses requests.
            world.refuse_all(Refusal::Busy);
            adversary.sleep_ms(clients.dice.pick(&[0, 0, 100, 1_100])).await;
            world.serve();
        }
        adversary.heal();
        workload.finish(clients::SETTLE_MS).await?;
    }
    Ok(())
}
