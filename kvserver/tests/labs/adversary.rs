//! The adversary's scenarios for labs 1, 3 and 6: attacks alternate with calm periods, in which everything must work again.

mod clients;
mod replicated;

pub(crate) use clients::Operations;

use crate::harness::simulate_lone;
use crate::lab6;
use crate::lone::{LoneWorld, SERVER};
use crate::setup::Setup;
use adversary::{Adversary, Dice, Target};
use clients::Clients;
use labrpc::schema::Action;
use monitors::kv::{Conduct, Limits};
use scenario::{Run, Scenario, ScenarioResult};
use std::rc::Rc;
use std::time::Duration;

/// Returns one scenario for each part.
#[rustfmt::skip]
pub(crate) fn scenarios() -> Vec<Scenario> {
    let sentence = "An adversary injects faults right after events, and holds messages back. Every result is true, every call \
        returns when the faults end, and no work keeps growing.";
    let scenario = |name: &'static str, points, rules, run| {
        let part = name.split('_').next().unwrap_or_default();
        Scenario { name, part, sentence, source: "the course's design", points, rules, seeded: true, run }
    };
    vec![
        scenario("lab1_11_adversary", 10, &["K1", "K2", "K3", "K5", "K6", "K7"], single_server),
        scenario("lab3a_34_adversary", 4, &["K2", "K3", "K4", "K5", "K6"],
            |seed| replicated::run(seed, "lab3a_34_adversary", false)),
        scenario("lab3b_11_adversary", 4, &["K5", "K6", "L10"],
            |seed| replicated::run(seed, "lab3b_11_adversary", true)),
        scenario("lab6a_11_adversary", 2, &["G1", "K6"],
            |seed| lab6::adversary::run(seed, "lab6a_11_adversary", lab6::adversary::Controllers::None)),
        scenario("lab6b_16_adversary", 4, &["G1", "G2", "G3", "G4", "K6"],
            |seed| lab6::adversary::run(seed, "lab6b_16_adversary", lab6::adversary::Controllers::One)),
        scenario("lab6c_11_adversary", 4, &["G1", "G2", "G3", "G4", "K6"],
            |seed| lab6::adversary::run(seed, "lab6c_11_adversary", lab6::adversary::Controllers::Many)),
    ]
}

fn single_server(seed: u64) -> Run {
    const NAME: &str = "lab1_11_adversary";
    simulate_lone(seed, Setup::new(NAME, 1), async move |lone| {
        let milestones = vec![Action::Invoke, Action::Return, Action::Executed, Action::PutRecvd];
        let repeats = seed.is_multiple_of(2);
        let adversary = Adversary::new(
            &lone.sim,
            Target { groups: vec![vec![SERVER]], milestones, election: None, restart: None, repeats },
        );
        let mut conduct = Conduct::new(Limits { waiting: usize::MAX, no_quorum: Duration::from_secs(600) });
        adversary.monitor(Box::new(move |record| conduct.observe(record)));
        let clients = Clients::new(
            &lone.sim,
            &adversary,
            Dice::new(seed, NAME),
            &lone.unanswered,
            repeats,
            &Rc::default(),
        );
        adversary.supervise(Box::pin(attack_single_server(lone, adversary.clone(), clients))).await
    })
}

async fn attack_single_server(lone: LoneWorld, adversary: Adversary, clients: Clients) -> ScenarioResult {
    for _ in 0..16 {
        let work = clients.start(&[SERVER], true);
        adversary.attack();
        for _ in 0..4 {
            adversary.after(SERVER.into(), Action::Executed, clients.dice.draw(1..=20), 1_000).await;
            // An overloaded server refuses requests.
            lone.refuse_all();
            adversary.sleep_ms(clients.dice.pick(&[0, 0, 100, 1_100])).await;
            lone.serve();
        }
        adversary.heal();
        work.finish(clients::SETTLE_MS).await?;
    }
    Ok(())
}
