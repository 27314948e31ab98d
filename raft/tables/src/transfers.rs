//! Tests the transfer of a snapshot over a slow link, and while the leader replaces it with one of
//! another size. Each combination of sizes and faults is one test case (*row*).
//!
//! s1 leads s2, and both start from a snapshot. s3 needs it: in lab 2D because it has an older one,
//! and in lab 4A because it is a new server.

use crate::cluster::{Cluster, Packet, Past};
use crate::delays::Delay;
use crate::service::{Service, command};
use crate::set::{Members, S1, S2, S3, Set};
use crate::slow_link::{MAX_CATCH_UP_MS, SLOW_MS, VERY_SLOW_MS};
use crate::{Part, Row};
use raft::core::{Config, Hard, Index, Log, Ms, Rep, Req, Role, Saved, Server, Snap, Timer};
use raft::stepping::Message;
use scenario::{ScenarioResult, unmet};

const ALL: Set = Set::first(3);
const PAIR: Set = Set::first(2);
/// Short chunks let a small snapshot show all cases.
const CHUNK_BYTES: usize = 100;
/// The number of commands between two snapshots. A core may ignore a snapshot that covers fewer.
const COMMANDS: u32 = 20;
/// The index of the first snapshot, unless a row has large numbers.
const FIRST_INDEX: Index = 30;

/// What follows the new snapshot. [`Resize::to_row`] has a sentence for each.
#[derive(Clone, Copy)]
enum Sequel {
    ReplyArrives,
    ReplyLost,
    SlowLink,
    NewLeader,
}

#[derive(Clone, Copy)]
struct Resize {
    old_bytes: usize,
    /// How much of the old snapshot s3 has when it is replaced.
    received: usize,
    new_bytes: usize,
    sequel: Sequel,
}

pub(crate) fn slow_rows(part: Part) -> Vec<Row> {
    let [slow, slower] = SLOW_MS;
    let mut rows = Vec::new();
    for (ms, bytes, index) in [
        (slow, 1_200, FIRST_INDEX),
        (slower, 1_150, FIRST_INDEX),
        (VERY_SLOW_MS, 550, FIRST_INDEX),
        (slow, 1_150, (1 << 32) + FIRST_INDEX),
    ] {
        let description = format!(
            "s1 sends s3 a snapshot of {bytes} bytes, up to index {index}. Every reply to a chunk \
             or to entries takes {ms} ms."
        );
        let play = move |cluster: &mut Cluster| transfer_slowly(cluster, ms);
        rows.push(Row { description, play: Box::new(play), ..setting(part, index, bytes) });
    }
    rows
}

fn transfer_slowly(cluster: &mut Cluster, ms: Ms) -> ScenarioResult {
    cluster.world.slow_link.delay = Delay::Data(ms);
    begin(cluster)?;
    finish(cluster, S1)
}

pub(crate) fn resized_rows(part: Part) -> Vec<Row> {
    // A smaller snapshot ends before, at or after the offset that the transfer has reached.
    let mut sizes = Vec::new();
    for new_bytes in [0, 30, 200] {
        for received in [400, 100, 200, 500] {
            sizes.push((500, received, new_bytes));
        }
    }
    sizes.extend([(500, 200, 1_200), (500, 500, 1_200), (30, 30, 500), (0, 0, 500)]);

    let mut rows = Vec::new();
    for (old_bytes, received, new_bytes) in sizes {
        for sequel in [Sequel::ReplyArrives, Sequel::ReplyLost, Sequel::SlowLink, Sequel::NewLeader]
        {
            rows.push(Resize { old_bytes, received, new_bytes, sequel }.to_row(part));
        }
    }
    rows
}

impl Resize {
    fn to_row(self, part: Part) -> Row {
        let Resize { old_bytes, received, new_bytes, sequel } = self;
        let sequel = match sequel {
            Sequel::ReplyArrives => "the reply of s3 arrives",
            Sequel::ReplyLost => "the reply of s3 is lost",
            Sequel::SlowLink => "every reply of s3 to a chunk or to entries is late",
            Sequel::NewLeader => "s2 is elected",
        };
        Row {
            description: format!(
                "s3 has received {received} bytes of a {old_bytes}-byte snapshot when s1 and s2 \
                 take one of {new_bytes} bytes. Then {sequel}."
            ),
            play: Box::new(move |cluster| self.play(cluster)),
            ..setting(part, FIRST_INDEX, old_bytes)
        }
    }

    fn play(self, cluster: &mut Cluster) -> ScenarioResult {
        begin(cluster)?;
        let is_far_enough = |packet: &Packet| match &packet.message {
            Message::Reply(Req::Install(_), Rep::Install(reply)) => {
                reply.installed || reply.received >= self.received as u64
            }
            _ => false,
        };
        cluster.lead_until(S1, ALL, "send s3 its snapshot", &|cluster| {
            cluster.world.packets.iter().any(is_far_enough)
        })?;

        // In lab 4A, let the leader note how far s3 has come. The new transfer starts behind that.
        cluster.fire(S1, Timer::CatchUp)?;

        // The reply of s3 stays in flight meanwhile.
        cluster.commit(S1, PAIR, COMMANDS)?;
        if self.new_bytes == 0 {
            cluster.propose_empty(S1)?;
            cluster.lead_until(S1, PAIR, "get an empty command delivered", &|cluster| {
                PAIR.iter().all(|server| cluster.answers(server).service == Service::default())
            })?;
        }
        for server in PAIR.iter() {
            cluster.snapshot_bytes(server, self.new_bytes)?;
        }

        match self.sequel {
            Sequel::ReplyArrives => {}
            Sequel::ReplyLost => cluster.lose_all(),
            Sequel::SlowLink => cluster.world.slow_link.delay = Delay::Data(SLOW_MS[0]),
            Sequel::NewLeader => {
                cluster.promote(S2, PAIR, Role::Leader)?;
                return finish(cluster, S2);
            }
        }
        finish(cluster, S1)
    }
}

/// Returns a row without steps, in which s1 and s2 have a snapshot of this index and size.
fn setting(part: Part, index: Index, bytes: usize) -> Row {
    let mut disks = vec![disk(S1, index, bytes), disk(S2, index, bytes)];
    let voters = if part == Part::Membership { PAIR } else { ALL };
    if voters.contains(S3) {
        disks.push(disk(S3, index - Index::from(COMMANDS), 300));
    }
    Row {
        description: String::new(),
        servers: ALL,
        config: Config { max_chunk: CHUNK_BYTES, ..part.config_with_disks(voters) },
        past: Past { disks, last_id: index },
        play: Box::new(|_| Ok(())),
    }
}

fn disk(server: Server, index: Index, bytes: usize) -> Saved {
    let mut service = Service::default();
    if bytes > 0 {
        service.apply(&command(index, 0));
    }
    let snap = Snap { index, term: 1, data: service.snapshot(server, bytes) };
    let log = Log::after((index, 1), Vec::new());
    Saved { hard: Hard { term: 1, vote: None }, snap: Some(snap), log }
}

/// Elects s1, and in lab 4A asks it to add s3.
fn begin(cluster: &mut Cluster) -> ScenarioResult {
    cluster.promote(S1, PAIR, Role::Leader)?;
    cluster.commit(S1, PAIR, 1)?;
    if cluster.config.members {
        cluster.request_change(S1, Members::new(ALL, Set::default()))?;
    }
    Ok(())
}

/// Checks that s3 gets the snapshot and a command after it, and still has both after a restart.
fn finish(cluster: &mut Cluster, leader: Server) -> ScenarioResult {
    let last = cluster.propose(leader)?;
    await_catch_up(cluster, last)?;

    let delay = std::mem::take(&mut cluster.world.slow_link.delay);
    if cluster.config.members {
        cluster.complete_last_change()?;
    }
    // Late replies are still on their way.
    if matches!(delay, Delay::Data(_)) {
        cluster.keep_leader(ALL)?;
    }

    cluster.restart(S3);
    let leader = cluster.await_leader(PAIR)?;
    let last = cluster.propose(leader)?;
    cluster.await_delivery(ALL, last)
}

/// Waits until all servers have delivered a command. If the leader gives up on adding s3 meanwhile,
/// it is asked again.
fn await_catch_up(cluster: &mut Cluster, command: u64) -> ScenarioResult {
    const RETRY_MS: Ms = 500;
    for _ in 0..MAX_CATCH_UP_MS / RETRY_MS {
        if cluster.run_until(RETRY_MS, &|cluster| cluster.lacking(ALL, command).is_empty())? {
            return cluster.check_services(ALL);
        }
        cluster.retry_change()?;
    }
    Err(unmet(
        "Figure 13",
        format!(
            "After {} s, {} had not delivered command {command}, which follows the snapshot.",
            MAX_CATCH_UP_MS / 1_000,
            cluster.lacking(ALL, command)
        ),
        "The transfer should have finished. A late reply counts like any other, a new snapshot \
         starts at offset 0, and an empty one is sent as a single empty chunk.",
        cluster.witnesses(ALL),
    ))
}
