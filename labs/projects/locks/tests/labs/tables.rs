//! The tests without seeds. Each row puts one fault at one point of the same story.

use crate::faults::{Fault, LONG, Lab};
use crate::stories::{QUICK, S2, S3, S4};
use crate::world::{BRIEF, Level, SECOND, Step};
use protocol_sim::{Handling, Latch, Link, Message, Row};
use std::cell::RefCell;
use std::fmt;
use std::time::Duration;
use tokio::time::sleep;

/// Outlasts any lease that is not renewed.
const TURN: Duration = Duration::from_secs(6);

/// A point in s2's job.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Moment {
    /// The lock is free.
    Asks,
    Waits,
    /// s3's write has ended, and s2 is the only waiter that has been there for long.
    IsNext,
    Holds,
    HasWritten,
}

const MOMENTS: [Moment; 5] =
    [Moment::Asks, Moment::Waits, Moment::IsNext, Moment::Holds, Moment::HasWritten];

impl fmt::Display for Moment {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Moment::Asks => "s2 gets a job for a free lock",
            Moment::Waits => "s2 gets a job for a held lock",
            Moment::IsNext => "s3 ends the write that s2 waits for",
            Moment::Holds => "s2 reads the counter",
            Moment::HasWritten => "s2 ends its write",
        })
    }
}

/// Plays the story up to a moment.
async fn reach(lab: &Lab, moment: Moment) {
    if let Moment::Waits | Moment::IsNext = moment {
        lab.hold(S3, "a", SECOND).await;
    }
    lab.give(S2, "a", if moment == Moment::HasWritten { QUICK } else { TURN });
    match moment {
        Moment::Asks | Moment::Waits => lab.reach(S2, Step::TookJob).await,
        Moment::IsNext => lab.reach(S3, Step::Wrote).await,
        Moment::Holds => lab.reach(S2, Step::Read).await,
        Moment::HasWritten => lab.reach(S2, Step::Wrote).await,
    }
}

/// Adds the rest of the story: s4 takes a long turn, and then s3 and s2 a short one.
fn add_rivals(lab: &Lab) {
    let lab = lab.clone();
    tokio::spawn(async move {
        sleep(QUICK).await;
        lab.hold(S4, "a", TURN).await;
        lab.give(S3, "a", QUICK);
        lab.give(S2, "a", QUICK);
    });
}

/// Waits for the story's end. Then it stops all servers, because they might keep calling.
async fn finish(lab: &Lab) {
    sleep(SECOND).await;
    lab.finish().await;
    for server in lab.cluster.servers() {
        lab.cluster.kill(server);
    }
}

/// Creates a row in which `fault` begins at a moment.
fn row(description: String, moment: Moment, fault: impl AsyncFnOnce(&Lab) + 'static) -> Row {
    Row::new(description, move |cluster| async move {
        let lab = Lab::start(&cluster, Level::Fencing).await;
        reach(&lab, moment).await;
        add_rivals(&lab);
        fault(&lab).await;
        finish(&lab).await;
    })
}

pub(crate) fn single_messages() -> Vec<Row> {
    let mut rows = Vec::new();
    for moment in MOMENTS {
        for number in 1..=4 {
            let start = format!("After {moment}, message {number} from or to s2 is");
            rows.push(row(format!("{start} lost."), moment, async move |lab| {
                if lab.catch(S2, number, Some(Handling::Lose)).await {
                    lab.disturb(async {}).await;
                }
            }));
            rows.push(row(format!("{start} 7 s late."), moment, async move |lab| {
                lab.delay_one(S2, number, moment == Moment::Holds).await;
            }));
        }
    }
    rows
}

pub(crate) fn outages_at_each_step() -> Vec<Row> {
    let outages = [
        Fault::ServerDown.lasting(Duration::ZERO, S2),
        Fault::WorkerDown.lasting(Duration::ZERO, S2),
        Fault::WorkerDown.lasting(2 * LONG, S2),
        Fault::WorkerPaused.lasting(LONG, S2),
    ];
    let mut rows = Vec::new();
    for moment in [Moment::Asks, Moment::IsNext, Moment::HasWritten] {
        for number in 1..=3 {
            for outage in outages {
                let description = format!("At s2's message {number} after {moment}, {outage}.");
                rows.push(row(description, moment, async move |lab| {
                    lab.catch(S2, number, None).await;
                    lab.inject(outage).await;
                }));
            }
        }
    }

    // The handler of a copy must not reply while the first one is still storing the grant.
    let restart = outages[0];
    let description = format!("Every request arrives twice. At the first reply to s2, {restart}.");
    rows.push(row(description, Moment::Asks, async move |lab| {
        lab.cluster.sim.links(&Link::reliable().with_fixed_delay(1).duplicating(1_000));
        lab.catch(S2, 2, None).await;
        lab.inject(restart).await;
    }));
    rows
}

pub(crate) fn outage_lengths() -> Vec<Row> {
    let mut rows = Vec::new();
    for fault in Fault::ALL {
        for (moment, length) in [
            (Moment::Holds, BRIEF),
            (Moment::IsNext, BRIEF),
            (Moment::Holds, LONG),
            (Moment::Waits, 120 * SECOND),
        ] {
            let outage = fault.lasting(length, S2);
            rows.push(row(format!("When {moment}, {outage}."), moment, async move |lab| {
                lab.inject(outage).await;
            }));
        }
    }

    for fault in [Fault::WorkerPaused, Fault::WorkerDown, Fault::ServerDown] {
        let outage = fault.lasting(LONG, S2);
        let description = format!("Ten times, when s2 reads the counter, {outage}.");
        rows.push(Row::new(description, move |cluster| async move {
            let lab = Lab::start(&cluster, Level::Fencing).await;
            for _ in 0..10 {
                lab.hold(S2, "a", SECOND).await;
                lab.give(S3, "a", QUICK);
                lab.inject(outage).await;
                lab.finish().await;
                sleep(LONG).await;
            }
            finish(&lab).await;
        }));
    }
    rows
}

/// The state of the lock when late copies arrive.
#[derive(Clone, Copy)]
enum Arrival {
    Free,
    HeldBy(protocol::Server),
}

pub(crate) fn late_copies() -> Vec<Row> {
    let mut rows = Vec::new();
    for fault in [None, Some(Fault::WorkerDown), Some(Fault::ServerDown)] {
        for arrival in [Arrival::Free, Arrival::HeldBy(S2), Arrival::HeldBy(S3)] {
            for method in 1..=4 {
                let outage = fault.map(|fault| fault.lasting(Duration::ZERO, S2));
                let between = outage.map(|outage| format!("{outage}, and ")).unwrap_or_default();
                let when = match arrival {
                    Arrival::Free => "the lock is free".to_owned(),
                    Arrival::HeldBy(holder) => format!("{holder} holds the lock"),
                };
                let description = format!(
                    "After s2's job, {between}copies of the calls of its method {method} arrive while {when}."
                );
                rows.push(Row::new(description, move |cluster| async move {
                    let lab = Lab::start(&cluster, Level::Fencing).await;
                    let copies = copy_calls_of_job(&lab, method).await;
                    if let Some(outage) = outage {
                        lab.inject(outage).await;
                        lab.allow_recovery(2);
                    }
                    deliver(&lab, copies, arrival).await;
                }));
            }
        }
    }
    rows
}

/// Runs a job on s2, and copies the calls of the `number`th method that it uses, counted from 1.
async fn copy_calls_of_job(lab: &Lab, number: usize) -> Latch {
    let latch = Latch::default();
    let copies = latch.clone();
    let methods = RefCell::new(Vec::new());
    let _filter = lab.filter(move |worker, &Message { kind, .. }| {
        if worker != S2 || kind.is_reply {
            return None;
        }
        let mut methods = methods.borrow_mut();
        if !methods.contains(&kind) {
            methods.push(kind);
        }
        (methods.get(number - 1) == Some(&kind)).then(|| Handling::Repeat(copies.clone()))
    });
    lab.give(S2, "a", 3 * SECOND);
    lab.finish().await;
    sleep(SECOND).await;
    latch
}

async fn deliver(lab: &Lab, copies: Latch, arrival: Arrival) {
    if let Arrival::HeldBy(holder) = arrival {
        lab.hold(holder, "a", 3 * SECOND).await;
    }
    copies.release();
    sleep(QUICK).await;
    lab.give(S4, "a", QUICK);
    lab.finish().await;
    lab.give(S2, "a", QUICK);
    lab.give(S3, "a", QUICK);
    finish(lab).await;
}
