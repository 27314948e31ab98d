//! The tests with seeds. A story hands out jobs and injects faults, and `judge` checks the rest.

use crate::faults::{Fault, LONG, Lab};
use crate::world::{BRIEF, Level, SECOND, Step, World};
use locks::LOCK_SERVER;
use protocol::Server;
use protocol_sim::{Cluster, Handling, Latch};
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::time::sleep;

pub(crate) const S2: Server = Server(2);
pub(crate) const S3: Server = Server(3);
pub(crate) const S4: Server = Server(4);
/// The shortest write.
pub(crate) const QUICK: Duration = Duration::from_millis(200);

impl World {
    fn draw_ms(&self, range: RangeInclusive<u64>) -> Duration {
        Duration::from_millis(self.cluster.random(range))
    }

    fn pick<T: Copy>(&self, items: &[T]) -> T {
        items[self.cluster.random(0..=items.len() as u64 - 1) as usize]
    }

    /// Gives every worker this many jobs for `a`, whose writes take this many milliseconds.
    fn give_all(&self, count: usize, write_ms: RangeInclusive<u64>) {
        for worker in self.workers() {
            for _ in 0..count {
                self.give(worker, "a", self.draw_ms(write_ms.clone()));
            }
        }
    }

    /// Lets s2 begin a write of this length, and s3 and s4 wait for it.
    async fn hold_with_waiters(&self, write_time: Duration) {
        self.hold(S2, "a", write_time).await;
        self.give(S3, "a", self.draw_ms(200..=2_000));
        self.give(S4, "a", self.draw_ms(200..=2_000));
    }
}

pub(crate) async fn one_worker(cluster: Cluster) {
    let lab = Lab::start(&cluster, Level::Locks).await;
    lab.give_all(5, 200..=900);
    lab.finish().await;
}

pub(crate) async fn contention(cluster: Cluster) {
    let lab = Lab::start(&cluster, Level::Locks).await;
    for _ in 0..4 {
        lab.give_all(2, 200..=900);
        lab.finish().await;
        sleep(lab.draw_ms(0..=4_000)).await;
    }
}

pub(crate) async fn two_counters(cluster: Cluster) {
    let lab = Lab::start(&cluster, Level::Locks).await;
    lab.hold(S2, "a", 2 * SECOND).await;
    lab.give(S3, "a", QUICK);
    lab.give(S4, "b", QUICK);
    lab.finish().await;
    for worker in lab.workers() {
        for _ in 0..8 {
            lab.give(worker, lab.pick(&["a", "b"]), lab.draw_ms(200..=900));
        }
    }
    lab.finish().await;
}

pub(crate) async fn lost_messages(cluster: Cluster) {
    let lab = Lab::start(&cluster, Level::Locks).await;
    for fault in [Fault::LostRequests, Fault::LostReplies, Fault::DelayedMessages] {
        for (worker, step) in [(S2, Step::TookJob), (S2, Step::Wrote), (S3, Step::Wrote)] {
            // The fault hits s2 when it asks, when it releases, or when its turn has come.
            if worker == S3 {
                lab.hold(S3, "a", SECOND).await;
            }
            lab.give(S2, "a", QUICK);
            lab.reach(worker, step).await;
            lab.give(S4, "a", QUICK);
            lab.inject(fault.lasting(lab.draw_ms(300..=1_000), S2)).await;
            lab.finish().await;
            sleep(3 * SECOND).await;
        }
    }
}

pub(crate) async fn late_copies(cluster: Cluster) {
    let lab = Lab::start(&cluster, Level::Locks).await;
    let dice = lab.clone();
    let _filter = lab.filter(move |_, message| {
        if message.kind.is_reply || dice.pick(&[true, false]) {
            return None;
        }
        let latch = Latch::default();
        let delay = dice.draw_ms(0..=dice.pick(&[3, 600, 4_000]));
        let held = latch.clone();
        let release = async move {
            sleep(delay).await;
            held.release();
        };
        dice.cluster.sim.spawn(protocol::NodeId::Run, Box::pin(release));
        Some(Handling::Repeat(latch))
    });
    for _ in 0..4 {
        lab.give_all(2, 200..=900);
        lab.finish().await;
        sleep(lab.draw_ms(0..=3_000)).await;
    }
}

pub(crate) async fn crashed_holder(cluster: Cluster) {
    let lab = Lab::start(&cluster, Level::Leases).await;
    lab.hold_with_waiters(LONG).await;
    sleep(lab.draw_ms(0..=900)).await;
    lab.kill(S2);
    lab.finish().await;

    // This time, nobody is waiting yet.
    lab.hold(S3, "a", LONG).await;
    lab.kill(S3);
    sleep(lab.draw_ms(0..=8_000)).await;
    lab.give(S4, "a", QUICK);
    lab.finish().await;
}

pub(crate) async fn long_writes(cluster: Cluster) {
    let lab = Lab::start(&cluster, Level::Leases).await;
    lab.hold(S2, "a", lab.draw_ms(65_000..=70_000)).await;
    lab.give(S3, "a", LONG);
    lab.give(S2, "a", LONG);
    lab.reach(S3, Step::Read).await;
    lab.give(S4, "a", LONG);
    lab.give(S3, "a", QUICK);
    lab.finish().await;
}

pub(crate) async fn hiccups(cluster: Cluster) {
    let lab = Lab::start(&cluster, Level::Leases).await;
    lab.hold_with_waiters(60 * SECOND).await;
    for fault in [Fault::LostRequests, Fault::LostReplies, Fault::CutOff, Fault::WorkerPaused] {
        sleep(lab.draw_ms(0..=1_000)).await;
        lab.inject(fault.lasting(BRIEF, S2)).await;
        sleep(5 * SECOND).await;
    }
    for number in [1, 2] {
        lab.delay_one(S2, number, true).await;
        sleep(3 * SECOND).await;
    }
    lab.finish().await;
}

pub(crate) async fn crashed_waiters(cluster: Cluster) {
    let lab = Lab::start(&cluster, Level::Leases).await;
    // A holder and a waiter restart, and must not be mistaken for their former selves.
    for victim in [S2, S3] {
        lab.hold_with_waiters(3 * SECOND).await;
        sleep(lab.draw_ms(500..=2_500)).await;
        lab.inject(Fault::WorkerDown.lasting(lab.draw_ms(0..=500), victim)).await;
        lab.finish().await;
        sleep(LONG).await;
    }

    lab.hold(S2, "a", 4 * SECOND).await;
    lab.give(S3, "a", QUICK);
    sleep(SECOND).await;
    lab.give(S4, "a", QUICK);
    sleep(lab.draw_ms(0..=2_900)).await;
    lab.kill(S3);
    lab.finish().await;
}

pub(crate) async fn fairness(cluster: Cluster) {
    let lab = Lab::start(&cluster, Level::Leases).await;
    lab.give_all(30, 200..=300);
    lab.finish().await;
    // Now the waits are longer than a call's default deadline.
    lab.give_all(5, 2_500..=3_500);
    lab.finish().await;
}

pub(crate) async fn few_calls(cluster: Cluster) {
    let lab = Lab::start(&cluster, Level::Leases).await;
    lab.hold_with_waiters(3 * SECOND).await;
    lab.finish().await;
    for fault in [Fault::LostRequests, Fault::LostReplies] {
        lab.hold(S2, "a", QUICK).await;
        lab.give(S2, "a", QUICK);
        lab.reach(S2, Step::Wrote).await;
        lab.inject(fault.lasting(LONG, S2)).await;
        lab.finish().await;
        lab.give(S3, "a", QUICK);
        lab.inject(fault.lasting(LONG, S3)).await;
        lab.finish().await;
    }
    // Tasks that outlive their job add up.
    for _ in 0..80 {
        lab.give(S2, "a", QUICK);
    }
    lab.finish().await;
}

pub(crate) async fn paused_holder(cluster: Cluster) {
    // Tokens are not checked, so that a run without them goes on until an update is lost.
    let lab = Lab::start(&cluster, Level::Leases).await;
    lab.hold(S2, "a", 3 * SECOND).await;
    lab.give(S3, "a", QUICK);
    sleep(lab.draw_ms(1_500..=2_500)).await;
    lab.inject(Fault::WorkerPaused.lasting(LONG, S2)).await;
    lab.finish().await;
}

pub(crate) async fn former_holder(cluster: Cluster) {
    let lab = Lab::start(&cluster, Level::Fencing).await;
    // s2 comes back while s3 holds the lock, and then its write ends.
    for fault in [Fault::WorkerPaused, Fault::CutOff] {
        lab.hold(S2, "a", lab.draw_ms(7_500..=12_000)).await;
        lab.give(S3, "a", 15 * SECOND);
        lab.inject(fault.lasting(LONG, S2)).await;
        lab.give(S4, "a", QUICK);
        lab.finish().await;
        sleep(LONG).await;
    }

    // s3 crashes, and s2 must not keep its lock alive.
    lab.hold(S2, "a", 20 * SECOND).await;
    lab.give(S3, "a", 15 * SECOND);
    lab.inject(Fault::CutOff.lasting(LONG, S2)).await;
    lab.give(S4, "a", QUICK);
    sleep(2 * SECOND).await;
    lab.kill(S3);
    lab.finish().await;
}

pub(crate) async fn server_restarts(cluster: Cluster) {
    let lab = Lab::start(&cluster, Level::Fencing).await;
    let restart = || lab.inject(Fault::ServerDown.lasting(lab.draw_ms(0..=1_000), S2));
    // The locks are free, and the second restart follows the first without a grant.
    for restarts in [1, 2, 1] {
        lab.give_all(1, 200..=300);
        lab.finish().await;
        for _ in 0..restarts {
            sleep(2 * SECOND).await;
            restart().await;
        }
    }

    // Both locks are held.
    lab.hold(S2, "a", 20 * SECOND).await;
    lab.hold(S3, "b", 20 * SECOND).await;
    lab.give(S4, lab.pick(&["a", "b"]), QUICK);
    for _ in 0..2 {
        sleep(lab.draw_ms(4_000..=7_000)).await;
        restart().await;
    }
    lab.finish().await;

    // The holder does not survive.
    lab.hold_with_waiters(LONG).await;
    lab.kill(S2);
    lab.allow_recovery(2);
    restart().await;
    lab.finish().await;
}

pub(crate) async fn wrong_clocks(cluster: Cluster) {
    let lab = Lab::start(&cluster, Level::Fencing).await;
    lab.set_clock(S2, lab.pick(&[-1, 1]));
    lab.hold_with_waiters(15 * SECOND).await;
    sleep(LONG).await;
    lab.set_clock(LOCK_SERVER, 1);
    lab.finish().await;

    lab.hold_with_waiters(LONG).await;
    lab.kill(S2);
    lab.set_clock(LOCK_SERVER, -1);
    lab.finish().await;

    lab.set_clock(LOCK_SERVER, -2);
    lab.inject(Fault::ServerDown.lasting(BRIEF, S2)).await;
    lab.give(S3, "a", QUICK);
    lab.finish().await;
}

pub(crate) async fn adversary(cluster: Cluster) {
    // A `Lab` would take the messages away from the adversary.
    let world = World::start(&cluster, Level::Fencing).await;
    for worker in world.workers() {
        for _ in 0..100 {
            world.give(worker, world.pick(&["a", "a", "b"]), world.draw_ms(200..=1_200));
        }
    }
    let attacks = async {
        for _ in 0..4 {
            cluster.attack().await;
        }
    };
    world.allow_recovery(6);
    world.disturb(world.endanger(&world.workers(), attacks)).await;
    sleep(LONG).await;
    world.finish_early().await;
}
