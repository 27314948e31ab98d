//! What a scripted leader does after a rejection.
//!
//! A follower may reject a message that the reference solution accepts, as long as its reply lets
//! the leader make progress. The leader knows only the entries and chunks that the script has made
//! it send, and gives up if a reply asks for anything else.

use super::scripted_server::ScriptedServer;
use super::step::Selector;
use super::words::entry;
use super::world::World;
use raft::core::{AppendArgs, Index, Rep, Req, Server, Term};
use scenario::Expectation;

/// Enough to send every snapshot in a script several times.
const MAX_RETRIES: usize = 20;

/// A snapshot that a scripted leader has sent again without success.
pub(super) struct StalledTransfer {
    pub(super) follower: Server,
    /// The number of steps that the follower had taken when the leader gave up.
    step_count: usize,
    description: String,
}

impl World {
    /// Continues until the follower has accepted what the leader last sent. All replies stay in
    /// flight, so that the script can check the last one.
    pub(super) async fn retry(&mut self, link: &Selector) {
        let back = Selector { from: link.to, to: link.from, ..*link };
        let Some(goal) = self.last_reply(&back).map(|(req, _)| req.clone()) else { return };
        for _ in 0..MAX_RETRIES {
            let Some(leader) = self.scripted.get(&link.from) else { return };
            let Some((req, rep)) = self.last_reply(&back) else { return };
            let Some(next) = leader.next_request(&goal, req, rep) else { return };
            self.send_scripted_request(link, next);
            if let Some(follower) = self.real.get_mut(&link.to) {
                follower.sync(None, &mut self.packets).await;
            }
        }
        self.stalled_transfer = self.find_stalled_transfer(&back);
    }

    /// Describes the transfer if the last reply on this link still asks for more of a snapshot,
    /// although the leader has its last chunk.
    fn find_stalled_transfer(&self, back: &Selector) -> Option<StalledTransfer> {
        let Selector { from: follower, to: leader, .. } = *back;
        let (Req::Install(args), Rep::Install(rep)) = self.last_reply(back)? else { return None };
        let is_complete = self.scripted.get(&leader)?.chunks.iter().any(|chunk| {
            chunk.done && (chunk.term, chunk.last_index) == (args.term, args.last_index)
        });
        if rep.installed || !is_complete {
            return None;
        }
        let description = format!(
            "The transfer of {leader}'s snapshot up to {} to {follower} did not finish, although \
             {leader} continued {MAX_RETRIES} times from where {follower} asked. The last chunk had \
             {} bytes at offset {}, and {follower} replied that it has {} bytes.",
            args.last_index,
            args.data.len(),
            args.offset,
            rep.received
        );
        let step_count = self.real.get(&follower)?.step_count;
        Some(StalledTransfer { follower, step_count, description })
    }

    /// Returns the failure to report if this server lacks a snapshot because its transfer has just
    /// stalled. Its commit index and its log are then only symptoms.
    pub(super) fn explain_stalled_transfer(&self, server: Server) -> Option<Expectation> {
        let transfer = self.stalled_transfer.as_ref()?;
        if transfer.follower != server || self.real.get(&server)?.step_count != transfer.step_count
        {
            return None;
        }
        let expected = format!(
            "{server} should store each chunk that continues this snapshot, reply with the number \
             of bytes that it has of it, and install it after the last chunk (Figure 13)."
        );
        Some(self.unmet(transfer.description.clone(), &expected, server, "its last reply"))
    }
}

impl ScriptedServer {
    /// Returns what to send after this reply. `goal` is the request that was rejected first.
    fn next_request(&self, goal: &Req, req: &Req, rep: &Rep) -> Option<Req> {
        if rep.term() != req.term() {
            return None;
        }
        match (goal, req, rep) {
            (_, Req::Append(args), Rep::Append(rep)) if !rep.success => {
                self.request_from(rep.conflict.map_or(args.prev_index, |hint| hint.index), args)
            }
            (_, Req::Install(args), Rep::Install(rep)) if !rep.installed => {
                // A leader never goes back to a snapshot that it has replaced.
                let newest = self.newest_snapshot(args.term)?;
                let offset = if newest == args.last_index { rep.received } else { 0 };
                self.chunk_at(args.term, newest, offset)
            }
            (Req::Append(goal), Req::Install(args), _) => {
                self.request_from(args.last_index + 1, goal)
            }
            _ => None,
        }
    }

    /// Returns a message like `rejected` with the entries from index `next` on, or the first chunk
    /// of a snapshot that has replaced them.
    fn request_from(&self, next: Index, rejected: &AppendArgs) -> Option<Req> {
        if let Some(snapshot_index) = self.newest_snapshot(rejected.term)
            && next <= snapshot_index
        {
            return self.chunk_at(rejected.term, snapshot_index, 0);
        }

        let terms = self.log.announced_terms();
        let prev_index = next.checked_sub(1)?;
        let prev_term = *terms.get(&prev_index)?;
        let entries = (next..).map_while(|index| Some(entry(*terms.get(&index)?, index))).collect();
        Some(Req::Append(AppendArgs { prev_index, prev_term, entries, ..*rejected }))
    }

    /// Returns the last index of the newest snapshot that this server has sent in a term.
    fn newest_snapshot(&self, term: Term) -> Option<Index> {
        self.chunks.iter().filter(|chunk| chunk.term == term).map(|chunk| chunk.last_index).max()
    }

    /// Returns the last chunk of a snapshot that starts at or before `offset`.
    fn chunk_at(&self, term: Term, last_index: Index, offset: u64) -> Option<Req> {
        let chunks = self.chunks.iter().filter(|chunk| {
            chunk.term == term && chunk.last_index == last_index && chunk.offset <= offset
        });
        chunks.max_by_key(|chunk| chunk.offset).cloned().map(Req::Install)
    }
}
