//! What a scripted leader does after a rejection.
//!
//! A follower may reject a message that the reference solution accepts, as long as its reply lets
//! the leader make progress. The leader knows only the entries and chunks that the script has made
//! it send, and gives up if a reply asks for anything else.

use super::scripted_server::ScriptedServer;
use super::step::Selector;
use super::words::entry;
use super::world::World;
use raft::core::{AppendArgs, Index, Rep, Req, Term};

/// Enough to send every snapshot in a script several times.
const MAX_RETRIES: usize = 20;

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
                self.chunk_at(args.term, args.last_index, rep.received)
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
        let chunks = self.chunks.iter().filter(|chunk| chunk.term == rejected.term);
        if let Some(snapshot_index) = chunks.map(|chunk| chunk.last_index).max()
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

    /// Returns the last chunk of a snapshot that starts at or before `offset`.
    fn chunk_at(&self, term: Term, last_index: Index, offset: u64) -> Option<Req> {
        let chunks = self.chunks.iter().filter(|chunk| {
            chunk.term == term && chunk.last_index == last_index && chunk.offset <= offset
        });
        chunks.max_by_key(|chunk| chunk.offset).cloned().map(Req::Install)
    }
}
