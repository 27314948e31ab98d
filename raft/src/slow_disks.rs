//! Keeps a cluster working when a sync takes longer than an election timeout.
//!
//! This applies only if the server's store reports its
//! [`sync_time`](crate::storage::Store::sync_time), so the labs' runs are not affected.
//!
//! Decision: heartbeats do not wait for the log, and only the timers that wait for syncs grow with
//! them. A failed leader is then noticed as quickly as on fast disks. Rejected: a longer election
//! timeout, which would slow down every failover, and still be too short for some disks.

use crate::core::{Rep, Req, Role, State, Timer};
use std::cell::Cell;
use std::time::Duration;

/// The configured timeouts are long enough for syncs that take less than this.
const MIN_SLOW_SYNC: Duration = Duration::from_millis(50);
/// Timers stop growing at this sync time, so that they also fire if a disk hangs.
const MAX_SLOW_SYNC: Duration = Duration::from_secs(2);
/// The candidate's sync, the voter's, and one that was already in progress.
const SYNCS_PER_ELECTION: u32 = 3;
/// How long a slow vote is taken as a measure of the other servers' disks.
const VOTE_TIME_TTL: Duration = Duration::from_secs(15);

/// Returns whether a request may be sent while entries are not durable. The term and the vote must
/// be. TimeoutNow lets a leader hand over even if its disk hangs.
pub(crate) fn request_skips_log(req: &Req) -> bool {
    matches!(req, Req::PreVote(_) | Req::TimeoutNow(_))
}

/// Like [`request_skips_log`], for the reply to this request.
pub(crate) fn reply_skips_log(req: &Req) -> bool {
    match req {
        Req::Append(args) => args.is_bare(),
        other => matches!(other, Req::PreVote(_)),
    }
}

/// Returns whether a timer limits something that needs syncs.
pub(crate) fn waits_for_syncs(timer: Timer, state: &State) -> bool {
    match timer {
        Timer::Election => {
            let has_voted = state.voted_for.is_some() && state.role != Role::PreCandidate;
            has_voted && state.leader_id.is_none()
        }
        Timer::CatchUp | Timer::Transfer => true,
        Timer::Heartbeat | Timer::Quorum => false,
    }
}

/// Returns how much later such a timer fires.
pub(crate) fn timer_extension(sync_time: Duration) -> Duration {
    if sync_time < MIN_SLOW_SYNC {
        return Duration::ZERO;
    }
    SYNCS_PER_ELECTION * sync_time.min(MAX_SLOW_SYNC)
}

/// The longest time that a vote has recently taken. A candidate with a fast disk would otherwise
/// give up every election before the voters with slow disks have replied.
#[derive(Default)]
pub(crate) struct VoteTime {
    round_trip: Cell<Duration>,
    expires_at: Cell<Duration>,
}

impl VoteTime {
    /// Records a reply if it is a vote that the cluster still needs.
    pub(crate) fn record(&self, rep: &Rep, state: &State, round_trip: Duration, now: Duration) {
        let is_needed = matches!(rep, Rep::Vote(vote) if vote.granted) && state.leader_id.is_none();
        if is_needed && round_trip >= self.get(now) {
            self.round_trip.set(round_trip);
            self.expires_at.set(now + VOTE_TIME_TTL);
        }
    }

    pub(crate) fn get(&self, now: Duration) -> Duration {
        if now < self.expires_at.get() { self.round_trip.get() } else { Duration::ZERO }
    }
}
