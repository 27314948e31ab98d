//! Why did a server's election timer not fire?

use super::answer::Line;
use super::inquiry::Inquiry;
use tracecheck_judge::wording::pluralize;
use tracecheck_schema::{Event, Kind, Role, Server, Term, Timer};

/// A message that restarted a server's election timer.
struct Restart {
    position: usize,
    kind: Kind,
    sender: Server,
    term: Term,
    /// Whether it asked for a vote or a pre-vote, which the server refused.
    is_refused: bool,
}

impl Inquiry<'_> {
    /// Says what a server's election timer did from position `since` on.
    pub(super) fn describe_timer(&self, server: Server, since: usize) -> String {
        let period = match since {
            0 => format!("in this {}", self.extent()),
            _ => format!("after {}", self.time(since)),
        };
        let own = self.records[since..].iter().filter(|record| record.server() == Some(server));
        let timeouts = own.filter(|record| matches!(record.event, Event::CoordFail { .. })).count();
        if timeouts > 0 {
            let times = pluralize(timeouts as u64, "time");
            return format!("{server}'s election timer fired {times} {period}.");
        }

        let no_timeout = format!("{server} recorded no election timeout {period}");
        let restarts = self.timer_restarts(server, since);
        match restarts.first() {
            None => format!("{no_timeout}."),
            Some(latest) if self.is_from_leader(latest) => {
                let time = self.time(latest.position);
                format!("{no_timeout}. At {time}, it {}.", describe_following(latest))
            }
            Some(_) => format!("{no_timeout}: {}.", self.describe_restarts(&restarts)),
        }
    }

    /// Returns the line that explains why a server has stopped asking for votes.
    pub(super) fn timer_line(&self, server: Server) -> Option<Line> {
        let restarts = self.timer_restarts(server, 0);
        let latest = restarts.first()?;
        let text = if self.is_from_leader(latest) {
            format!("{server} {}", describe_following(latest))
        } else {
            self.describe_restarts(&restarts)
        };
        Some(self.line(latest.position, text))
    }

    /// Returns the messages that have restarted a server's election timer since it last fired,
    /// latest first. The list ends with the latest message from a leader, if there is one.
    fn timer_restarts(&self, server: Server, since: usize) -> Vec<Restart> {
        let mut restarts = Vec::new();
        // Going backwards, a refusal comes before its request.
        let mut refused_candidate = None;
        for (position, record) in self.records.iter().enumerate().skip(since).rev() {
            if record.server() != Some(server) {
                continue;
            }
            match &record.event {
                Event::CoordFail { .. } | Event::Proposal { .. } | Event::CoordElected { .. } => {
                    break;
                }
                Event::VoteReject { candidate_server_id, .. }
                | Event::PreVoteReject { candidate_server_id, .. } => {
                    refused_candidate = Some(*candidate_server_id);
                }
                Event::Recv { kind, from, term, armed, .. } => {
                    let is_refused = refused_candidate == Some(*from);
                    refused_candidate = None;
                    if !armed.contains(&Timer::Election) {
                        continue;
                    }

                    let restart =
                        Restart { position, kind: *kind, sender: *from, term: *term, is_refused };
                    let is_from_leader = self.is_from_leader(&restart);
                    restarts.push(restart);
                    if is_from_leader {
                        break;
                    }
                }
                _ => {}
            }
        }
        restarts
    }

    /// Whether the message came from the leader of the receiver's term, and so should restart the
    /// timer (§5.2).
    fn is_from_leader(&self, restart: &Restart) -> bool {
        let state = self.records[restart.position].state;
        matches!(restart.kind, Kind::AppendRequest | Kind::InstallRequest)
            && state.is_none_or(|state| state.term == restart.term && state.role == Role::Follower)
    }

    /// Describes the restarts that no leader caused. The first in the list must be one of them.
    fn describe_restarts(&self, restarts: &[Restart]) -> String {
        let count = restarts.iter().filter(|restart| !self.is_from_leader(restart)).count();
        let message = format!("{} from {}", restarts[0].kind.phrase(), restarts[0].sender);
        let text = match count {
            1 => format!("{message} restarted its election timer"),
            _ => format!(
                "{count} messages in a row restarted its election timer, most recently {message}"
            ),
        };

        match restarts.iter().filter(|restart| restart.is_refused).count() {
            0 => text,
            1 if count == 1 => format!("{text}; it refused that request"),
            refused if refused == count => format!("{text}; it refused all of them"),
            refused => format!("{text}; it refused {refused} of them"),
        }
    }
}

fn describe_following(restart: &Restart) -> String {
    format!("was following {}, the leader of term {}", restart.sender, restart.term)
}
