//! The adversary: finds mistakes that no scenario was written for.
//!
//! A scenario alternates between attacks and calm periods. Each attack uses a few kinds of faults,
//! chosen by the seed, so that one kind does not hide the effects of another ("Swarm Testing",
//! Groce et al., 2012). Faults begin and end at events, because bugs live in the moments between
//! two steps of a protocol, which random times rarely hit.
//!
//! `events` waits for events. `faults` acts on servers and links, and `messages` on single
//! messages. `attack` combines them, within the limits of a `model`. `checks` has the expectations
//! that hold for every protocol, and `dice` the random choices.
//!
//! Invariants: every choice follows from the seed and the run so far, so a failure replays. Every
//! fault goes through the simulation's plan, so a failure shrinks. After an attack, no fault and no
//! held message is left.
//!
//! This crate contains nothing specific to Raft or the key/value service.

mod attack;
mod checks;
mod dice;
mod events;
mod faults;
mod messages;
mod model;

pub use attack::MAX_LATE_MS;
pub use checks::Task;
pub use dice::Dice;
pub use model::FaultModel;

use checks::Checks;
use events::Events;
use faults::Faults;
use labrpc::schema::{Action, Server};
use labrpc_sim::Sim;
use messages::Messages;
use std::cell::{Cell, RefCell};
use std::ops::Deref;
use std::rc::Rc;
use std::time::Duration;

/// The interval at which [`Adversary::wait_until`] checks its condition.
const POLL_INTERVAL_MS: u64 = 5;

/// What the adversary may do to a system.
pub struct Target {
    /// The servers, in the groups that replicate with each other.
    pub groups: Vec<Vec<Server>>,
    /// The events that mark progress in the protocol. Faults follow these more often than other
    /// events. Without any, all events count alike, and an attack must not begin before the first.
    pub milestones: Vec<Action>,
    /// The event with which a server takes the lead, if there is one. Many messages are held until
    /// then.
    pub election: Option<Action>,
    /// Starts a server that has crashed; `None` if servers must not crash.
    pub restart: Option<Box<dyn Fn(Server)>>,
    /// Whether the adversary may duplicate requests, so that they arrive twice.
    pub repeats: bool,
}

/// The adversary of one run. Clones refer to the same adversary.
#[derive(Clone)]
pub struct Adversary(Rc<State>);

/// The state that an adversary's tasks share.
pub struct State {
    sim: Sim,
    target: Target,
    dice: Dice,
    events: Events,
    faults: Faults,
    messages: Messages,
    checks: Checks,
    model: RefCell<FaultModel>,
    /// The number of attacks that have ended. A task of an attack does nothing once this has
    /// changed.
    ended_attacks: Cell<u32>,
}

impl Deref for Adversary {
    type Target = State;

    fn deref(&self) -> &State {
        &self.0
    }
}

impl Adversary {
    /// Creates an adversary, which does nothing until it is told to attack.
    pub fn new(sim: &Sim, target: Target) -> Adversary {
        let adversary = Adversary(Rc::new(State {
            sim: sim.clone(),
            target,
            dice: Dice::new(sim.seed(), "adversary"),
            events: Events::default(),
            faults: Faults::default(),
            messages: Messages::default(),
            checks: Checks::default(),
            model: RefCell::default(),
            ended_attacks: Cell::new(0),
        }));

        // Follow every record, without ever stopping the run, and decide the fate of every message.
        let watcher = adversary.clone();
        sim.watch(move |record| {
            watcher.events.observe(record);
            false
        });
        let interceptor = adversary.clone();
        sim.intercept(move |message| interceptor.intercept(message));
        adversary
    }

    /// Waits until a condition holds, for at most `ms` virtual milliseconds. Returns whether it
    /// does.
    pub async fn wait_until(&self, ms: u64, condition: &dyn Fn() -> bool) -> bool {
        let end = self.sim.now() + Duration::from_millis(ms);
        while !condition() && self.sim.now() < end {
            self.sleep_ms(POLL_INTERVAL_MS).await;
        }
        condition()
    }

    /// Lets exactly this much virtual time pass.
    pub async fn wait_ms(&self, ms: u64) {
        let end = self.sim.now() + Duration::from_millis(ms);
        while self.sim.now() < end {
            self.sim.sleep(end - self.sim.now()).await;
        }
    }

    /// Waits in virtual time. Shrinking can shorten this wait, so no expectation may depend on its
    /// length.
    pub async fn sleep_ms(&self, ms: u64) {
        self.sim.sleep(Duration::from_millis(ms)).await;
    }
}
