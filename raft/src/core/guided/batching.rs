//! The core's part of group commit: several steps share one AppendEntries message.
//!
//! A follower's *window* limits the replication messages in flight to it. To keep the students'
//! `replicate` from sending, the kit makes the window look full for one step.
//!
//! Decision: students' code sees only what it must handle anyway, a full window and a lost message.
//! `Progress` and `replicate` belong to students, who may rely on what their documentation
//! says. Rejected: a `paused` field, which released solutions would neither declare nor check.

use super::{Core, Effect, Input, Req, Server};

/// A follower's window as it was before it was made to look full.
struct Window {
    server: Server,
    in_flight: u8,
    probing: bool,
}

impl Core {
    /// Like [`step`](Core::step), but leaves replication to the proposal that must follow.
    pub(crate) fn step_before_proposal(&mut self, input: Input, out: &mut Vec<Effect>) {
        let term = self.term;
        if !self.leads(term) {
            return self.step(input, out);
        }
        // Leave the window of a reply's sender alone, because the reply makes room in it anyway.
        let sender = if let Input::Reply { from, .. } = input { Some(from) } else { None };
        let first_effect = out.len();

        // Step with full windows, so that no entries are sent, and then restore the windows.
        let windows = self.fill_windows(sender);
        self.step(input, out);
        for Window { server, in_flight, probing } in windows {
            if let Some(progress) = self.progress.get_mut(&server) {
                // Replace the one pretended message with the real ones.
                progress.in_flight = progress.in_flight.saturating_sub(1) + in_flight;
                progress.probing = probing;
            }
        }

        if let Some(sender) = sender
            && self.leads(term)
        {
            self.drop_commit_message(sender, out, first_effect);
        }
    }

    /// Makes the windows look full, and returns what they were. Each follower is marked as probing
    /// with one message in flight, which fills its window whatever size a student has chosen.
    fn fill_windows(&mut self, except: Option<Server>) -> Vec<Window> {
        let mut windows = Vec::new();
        for (&server, progress) in &mut self.progress {
            if Some(server) != except && progress.in_flight <= 1 {
                let (in_flight, probing) = (progress.in_flight, progress.probing);
                windows.push(Window { server, in_flight, probing });
                progress.in_flight = 1;
                progress.probing = true;
            }
        }
        windows
    }

    /// Reports a message as lost instead of sending it, if it carries only the commit index to a
    /// follower that has every entry.
    fn drop_commit_message(
        &mut self,
        follower: Server,
        out: &mut Vec<Effect>,
        first_effect: usize,
    ) {
        let last = self.log.last_index();
        let Some(progress) = self.progress.get(&follower) else { return };
        // A heartbeat that confirms reads cannot wait.
        if progress.matched != last || progress.in_flight == 0 || !self.reads.is_empty() {
            return;
        }
        let is_commit_message = |effect: &Effect| {
            matches!(effect, Effect::Send { to, req: Req::Append(args), .. }
                if *to == follower && args.prev_index == last)
        };
        let Some(position) = out[first_effect..].iter().position(is_commit_message) else { return };

        // Reporting a loss starts probing. Undo that, because the logs are known to match.
        let probing = progress.probing;
        out.remove(first_effect + position);
        self.on_entries_failed(follower);
        if let Some(progress) = self.progress.get_mut(&follower) {
            progress.probing = probing;
        }
    }
}
