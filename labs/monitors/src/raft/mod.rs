//! Monitors for Raft in labs 2 and 4. [`Tally`] follows the records of a run's trace, and collects
//! what scenarios check and what reports explain. [`Deliveries`] checks the commands that Raft
//! passes to the service.

mod ballots;
mod chunks;
mod conduct;
mod configurations;
mod deliveries;
mod heartbeats;
mod last_calls;
mod rejections;

pub use ballots::Ballots;
pub use conduct::Conduct;
pub use configurations::Configurations;
pub use deliveries::{Deliveries, show};
pub use last_calls::LastCall;

use chunks::Chunks;
use heartbeats::Heartbeats;
use labrpc::schema::{Event, Index, Kind, Node, Record, Server, Term};
use last_calls::LastCalls;
use raftlab_types::sorted::SortedMap;
use rejections::Rejections;
use std::cell::{Cell, RefCell};

/// Statistics that a scenario collects during its run.
#[derive(Default)]
pub struct Tally {
    /// For each server, the number of vote and pre-vote requests in its current attempt, and the
    /// maximum over all attempts.
    pub requests: RefCell<SortedMap<Server, (u64, u64)>>,
    /// The times at which each server's election timer fired, in virtual nanoseconds.
    pub timeouts: RefCell<SortedMap<Server, Vec<u64>>>,
    pub rejections: RefCell<Rejections>,
    pub heartbeats: RefCell<Heartbeats>,
    pub chunks: RefCell<Chunks>,
    pub ballots: RefCell<Ballots>,
    pub last_calls: RefCell<LastCalls>,
    /// The number of AppendEntries messages with entries and the number without. Empty messages
    /// at the start of the log are not counted.
    pub appends: Cell<(u64, u64)>,
    /// The number of InstallSnapshot messages.
    pub installs: Cell<u64>,
    /// The last index of the snapshot from which each server last started.
    pub restored: RefCell<SortedMap<Server, Index>>,
    /// The number of requests to change the membership or to transfer leadership.
    pub admin_requests: Cell<u64>,
    /// The lowest index of an entry that was sent to each server in each term.
    pub first_sent: RefCell<SortedMap<(Server, Term), Index>>,
    /// The lines that servers have printed since the last call to `take_printed`.
    printed_lines: RefCell<Vec<(Server, String)>>,
}

impl Tally {
    /// Returns the lines that servers have printed since the last call.
    pub fn take_printed(&self) -> Vec<(Server, String)> {
        self.printed_lines.take()
    }

    pub fn observe(&self, record: &Record) {
        if let Event::Printed { by: Node::Server(server), line } = &record.event {
            self.printed_lines.borrow_mut().push((*server, line.clone()));
        }
        self.ballots.borrow_mut().observe(record);
        let Some(server) = record.server() else { return };
        self.rejections.borrow_mut().observe(server, record);
        self.heartbeats.borrow_mut().observe(server, record);
        self.chunks.borrow_mut().observe(server, record);
        self.last_calls.borrow_mut().observe(server, record);

        let mut requests = self.requests.borrow_mut();
        match record.event {
            // An attempt starts when the election timer fires.
            Event::CoordFail { .. } => {
                let (count, _) = requests.get_or_default(server);
                *count = 0;
                self.timeouts.borrow_mut().get_or_default(server).push(record.t_ns);
            }
            Event::Send { kind: Kind::PreVoteRequest | Kind::VoteRequest, .. } => {
                let (count, max_count) = requests.get_or_default(server);
                *count += 1;
                *max_count = (*max_count).max(*count);
            }
            Event::Send { kind: Kind::InstallRequest, .. } => {
                self.installs.set(self.installs.get() + 1);
            }
            Event::Restored { snap_index, .. } => {
                self.restored.borrow_mut().insert(server, snap_index);
            }
            Event::AppendEntry { to, term, prev_index, ref entries, .. } => {
                if !entries.is_empty() {
                    let mut sent = self.first_sent.borrow_mut();
                    let first = sent.get_or_insert_with((to, term), || Index::MAX);
                    *first = prev_index.saturating_add(1).min(*first);
                }
                let (with_entries, without_entries) = self.appends.get();
                if !entries.is_empty() {
                    self.appends.set((with_entries + 1, without_entries));
                } else if prev_index > 0 {
                    self.appends.set((with_entries, without_entries + 1));
                }
            }
            _ => {}
        }
    }
}
