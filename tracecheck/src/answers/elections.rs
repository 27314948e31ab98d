//! Why did a server not become the leader?

use super::attempts::{Attempt, Ending, Exchange};
use super::timeline::BarKind;
use super::{Answer, Inquiry, Line};
use indexmap::IndexMap;
use std::collections::BTreeSet;
use tracecheck_judge::wording::{describe_log_end, join_and, pluralize};
use tracecheck_schema::{Event, RejectReason, Server, Term, Timer};

/// A shorter time without a leader is just an election. The labs' longest timeout is 600 ms.
const MIN_STALL_NS: u64 = 1_000_000_000;

/// Attempts with the same outcome, between which no leader was elected.
struct Fold<'a> {
    attempts: Vec<&'a Attempt>,
    outcome: String,
    /// What the voters did in the first attempt.
    responses: Vec<Line>,
}

impl Inquiry<'_> {
    /// Returns the servers that run Raft.
    pub fn raft_servers(&self) -> Vec<Server> {
        let records = self.records.iter().filter(|record| super::timeline::is_raft(record));
        let servers: BTreeSet<Server> = records.filter_map(|record| record.server()).collect();
        servers.into_iter().collect()
    }

    /// Explains each attempt of a server to become the leader.
    pub fn elections(&self, server: Server) -> Answer {
        let folds = self.fold_attempts(server, 0);
        let mut lines = Vec::new();
        let mut won = Vec::new();
        let mut failed = 0;
        for fold in &folds {
            let first = fold.attempts[0];
            match first.ending() {
                Some(Ending::Won) => won.push(first.term),
                _ => failed += fold.attempts.len() as u64,
            }
            let text = format!("{}: {}", self.name_attempts(fold), fold.outcome);
            let is_setback = first.ending() != Some(Ending::Won);
            lines.push(Line { is_setback, ..self.line(first.start, text) });
            lines.extend(fold.responses.iter().cloned());
        }
        lines.extend(self.last_timer_reset(server, 0));

        let failures = pluralize(failed, "attempt");
        let conclusion = match (&won[..], failed) {
            ([], 0) => {
                format!("{server} never asked for votes. {}", self.describe_timer(server, 0))
            }
            ([], _) => format!("{server} never became the leader, in {failures}."),
            (_, 0) => format!("{server} won {}, and lost no attempt.", format_terms(&won)),
            _ => format!("{server} won {}; {failures} did not succeed.", format_terms(&won)),
        };
        Answer { title: format!("Elections of {server}"), conclusion, lines }
    }

    /// If the run ends with a long time without a leader, or never had one, says since when, and
    /// what stood in the way. Ignores a cluster whose servers are all down.
    pub fn missing_leader(&self) -> Option<String> {
        let bars = self.leadership_bars();
        for gap in bars.iter().filter(|bar| bar.kind == BarKind::NoLeader && bar.to.is_none()) {
            let had_leader =
                bars.iter().any(|bar| bar.kind == BarKind::Leader && bar.row == gap.row);
            let mut servers = self.raft_servers();
            servers.retain(|server| {
                self.group((*server).into()) == gap.group
                    && self.is_running_at_end(*server)
                    && !self.is_played_by_test(*server)
            });
            if servers.is_empty() || (had_leader && self.length(gap) < MIN_STALL_NS) {
                continue;
            }

            let scope = gap.group.map_or_else(String::new, |group| format!(" in {group}"));
            let cause = self.describe_obstacle(&servers, gap.from);
            return Some(match had_leader {
                true => format!(
                    "There has been no leader{scope} since {}. {cause}",
                    self.time(gap.from)
                ),
                false => format!("No leader was ever elected{scope}. {cause}"),
            });
        }
        None
    }

    /// Describes the most frequent attempt of these servers from position `since` on. If that
    /// reached no voter while most servers did not even try, describes their timers instead.
    fn describe_obstacle(&self, servers: &[Server], since: usize) -> String {
        let mut folds = Vec::new();
        let mut idle = Vec::new();
        for server in servers.iter().rev() {
            let own = self.fold_attempts(*server, since);
            if own.is_empty() {
                idle.insert(0, *server);
            }
            folds.extend(own);
        }

        let reached_voter = |fold: &Fold<'_>| {
            let mut exchanges = fold.attempts[0].exchanges.iter();
            exchanges.any(|exchange| exchange.received.is_some() || exchange.decision.is_some())
        };
        let fold = folds.iter().max_by_key(|fold| (reached_voter(fold), fold.attempts.len()));
        let Some(fold) = fold.filter(|fold| reached_voter(fold) || idle.len() * 2 <= servers.len())
        else {
            let names: Vec<String> = idle.iter().map(Server::to_string).collect();
            let timer = self.describe_timer(idle[0], since);
            return format!("{} did not ask for votes in that time. {timer}", join_and(&names));
        };

        let candidate = fold.attempts[0].candidate;
        let mut text = format!("{candidate}, {}: {}.", self.name_attempts(fold), fold.outcome);
        for response in &fold.responses {
            text += &format!(" {}.", response.text);
        }
        text
    }

    fn is_running_at_end(&self, server: Server) -> bool {
        let mut faults = self.faults.iter().filter(|period| period.server == server);
        !faults.any(|period| period.to.is_none() && period.fault != super::Fault::Cut)
    }

    /// Folds a server's attempts from position `since` on. A pre-vote that passes is left out,
    /// because its election follows.
    fn fold_attempts(&self, server: Server, since: usize) -> Vec<Fold<'_>> {
        let mut folds: IndexMap<_, Fold<'_>> = IndexMap::new();
        let mut wins = 0;
        for attempt in self.attempts.iter().filter(|attempt| attempt.start >= since) {
            let is_same_group = self.group(attempt.candidate.into()) == self.group(server.into());
            wins += usize::from(is_same_group && attempt.ending() == Some(Ending::Won));
            if attempt.candidate != server || attempt.ending() == Some(Ending::Passed) {
                continue;
            }
            let outcome = self.describe_outcome(attempt);
            let responses = self.describe_responses(attempt);
            let texts: Vec<String> = responses.iter().map(|line| line.text.clone()).collect();
            let key = (wins, attempt.is_pre_vote, outcome.clone(), texts);
            let fold =
                folds.entry(key).or_insert(Fold { attempts: Vec::new(), outcome, responses });
            fold.attempts.push(attempt);
        }
        folds.into_values().collect()
    }

    fn name_attempts(&self, fold: &Fold<'_>) -> String {
        let noun = if fold.attempts[0].is_pre_vote { "pre-vote" } else { "election" };
        let terms: Vec<Term> = fold.attempts.iter().map(|attempt| attempt.term).collect();
        let terms = format_terms(&terms);
        match fold.attempts[..] {
            [_, .., last] => {
                let count = fold.attempts.len();
                format!("{count} {noun}s for {terms}, the last at {}", self.time(last.start))
            }
            _ => format!("{noun} for {terms}"),
        }
    }

    fn describe_outcome(&self, attempt: &Attempt) -> String {
        let ending = match attempt.ending() {
            Some(Ending::Won | Ending::Passed) => return "won".to_owned(),
            Some(Ending::TimedOut) => "timed out".to_owned(),
            Some(Ending::Repeated) => "started over".to_owned(),
            Some(Ending::Followed(Some(leader))) => format!("gave way to the leader {leader}"),
            Some(Ending::Followed(None)) => "became a follower".to_owned(),
            Some(Ending::Stopped) => "went down".to_owned(),
            None => "undecided when the trace ends".to_owned(),
        };

        // Without records of messages, nothing shows which votes the candidate had received.
        let voters = self.voters(attempt.candidate, attempt.start);
        let has_messages = attempt.exchanges.iter().any(|exchange| exchange.sent.is_some());
        if voters.is_empty() || !has_messages || self.is_played_by_test(attempt.candidate) {
            return ending;
        }
        let has_voted = |voter: &&Server| match attempt.best_exchange(**voter) {
            Some(exchange) => attempt.counts(exchange),
            None => **voter == attempt.candidate && attempt.has_own_vote,
        };
        let votes = voters.iter().filter(has_voted).count();
        let quorum = voters.len() / 2 + 1;
        if votes >= quorum {
            format!("{ending}, although it had {votes} of {} votes, a majority", voters.len())
        } else {
            format!("{ending}, with {votes} of the {quorum} votes that it needed")
        }
    }

    /// Such a server does not record what it receives. A project's header also lists its servers as
    /// scripted, but has no voters.
    fn is_played_by_test(&self, server: Server) -> bool {
        self.header.scripted.contains(&server) && !self.header.voters.is_empty()
    }

    /// Returns a line for each set of voters that responded alike.
    fn describe_responses(&self, attempt: &Attempt) -> Vec<Line> {
        let mut voters = BTreeSet::from_iter(self.voters(attempt.candidate, attempt.start));
        voters.extend(attempt.exchanges.iter().map(|exchange| &exchange.voter));
        voters.remove(&attempt.candidate);

        let mut alike: IndexMap<String, (usize, Vec<String>)> = IndexMap::new();
        for voter in voters {
            let (position, text) = match attempt.best_exchange(*voter) {
                Some(exchange) => self.describe_exchange(attempt, exchange),
                None => (attempt.start, "no request or answer is recorded".to_owned()),
            };
            alike.entry(text).or_insert((position, Vec::new())).1.push(voter.to_string());
        }

        let mut lines = Vec::new();
        for (text, (position, names)) in alike {
            let line = self.line(position, format!("{}: {text}", join_and(&names)));
            lines.push(Line { is_detail: true, ..line });
        }
        lines
    }

    /// Says how far a request got, and returns the position of the record that shows it.
    fn describe_exchange(&self, attempt: &Attempt, exchange: &Exchange) -> (usize, String) {
        let Some((decided, is_granted)) = exchange.decision else {
            let sent = exchange.sent.unwrap_or(attempt.start);
            return match (exchange.received, self.describe_loss(sent, exchange.voter.into())) {
                (Some(received), _) => {
                    (received, "received the request, but did not answer".into())
                }
                (None, Some(loss)) => (sent, format!("the request {loss}")),
                (None, None) => (sent, "no answer is recorded".to_owned()),
            };
        };
        let decision =
            if is_granted { "granted".to_owned() } else { self.describe_refusal(attempt, decided) };

        let loss =
            exchange.reply_sent.and_then(|sent| self.describe_loss(sent, attempt.candidate.into()));
        let has_won = attempt.ending() == Some(Ending::Won);
        let delivery = match (exchange.received, exchange.reply_received, loss) {
            (_, _, Some(loss)) => format!("the reply {loss}"),
            (Some(_), _, _) if exchange.reply_sent.is_none() => "no reply was sent".to_owned(),
            (Some(request), _, _) if !has_won && !attempt.is_in_time(request) => {
                "the request arrived after the attempt had ended".to_owned()
            }
            (_, Some(reply), _) if !has_won && !attempt.is_in_time(reply) => {
                return (
                    reply,
                    format!("{decision}; the reply arrived after the attempt had ended"),
                );
            }
            _ => return (decided, decision),
        };
        (decided, format!("{decision}; {delivery}"))
    }

    fn describe_refusal(&self, attempt: &Attempt, position: usize) -> String {
        let record = &self.records[position];
        let (Event::VoteReject { reason, .. } | Event::PreVoteReject { reason, .. }) = record.event
        else {
            return "refused".to_owned();
        };
        let voted_for = record.state.and_then(|state| state.voted_for);
        let leader = record.state.and_then(|state| state.leader_id);
        let reason = match reason {
            None if self.header.is_from_kit() => {
                return "refused without a valid reason".to_owned();
            }
            None => return "refused".to_owned(),
            Some(RejectReason::HigherTerm) if attempt.is_pre_vote => {
                "already in that term or a later one".to_owned()
            }
            Some(RejectReason::HigherTerm) => "already in a later term".to_owned(),
            Some(RejectReason::OtherVote) => match voted_for {
                Some(other) => format!("already voted for {other}"),
                None => "already voted".to_owned(),
            },
            Some(RejectReason::LogBehind) => {
                match (self.records[attempt.start].state, record.state) {
                    (Some(own), Some(other)) => format!(
                        "{}'s log {}, but the voter's {}",
                        attempt.candidate,
                        describe_log_end(&own),
                        describe_log_end(&other)
                    ),
                    _ => format!("{}'s log is behind", attempt.candidate),
                }
            }
            Some(RejectReason::LiveLeader) => match leader {
                Some(leader) => format!("{leader} is still considered the leader"),
                None => "a leader is still considered alive".to_owned(),
            },
            Some(RejectReason::NotVoter) => "not a voter".to_owned(),
        };
        format!("refused ({reason})")
    }

    /// Says what a server's election timer did from position `since` on.
    fn describe_timer(&self, server: Server, since: usize) -> String {
        let own = self.records[since..].iter().filter(|record| record.server() == Some(server));
        let timeouts = own.filter(|record| matches!(record.event, Event::CoordFail { .. })).count();
        if timeouts > 0 {
            return format!(
                "{server}'s election timer fired {}.",
                pluralize(timeouts as u64, "time")
            );
        }
        match self.last_timer_reset(server, since) {
            Some(line) => format!("{server} recorded no election timeout: {}.", line.text),
            None => format!("{server} recorded no election timeout."),
        }
    }

    /// Describes the messages that have restarted a server's election timer since it last fired.
    fn last_timer_reset(&self, server: Server, since: usize) -> Option<Line> {
        let mut last = None;
        let mut count = 0;
        for (position, record) in self.records.iter().enumerate().skip(since).rev() {
            match &record.event {
                _ if record.server() != Some(server) => {}
                Event::CoordFail { .. } | Event::Proposal { .. } | Event::CoordElected { .. } => {
                    break;
                }
                Event::Recv { kind, from, armed, .. } if armed.contains(&Timer::Election) => {
                    last.get_or_insert((position, kind.phrase(), from));
                    count += 1;
                }
                _ => {}
            }
        }
        let (position, message, sender) = last?;
        let text = match count {
            1 => format!("{message} from {sender} restarted its election timer"),
            _ => format!(
                "{count} messages in a row restarted its election timer, most recently {message} from {sender}"
            ),
        };
        Some(self.line(position, text))
    }
}

/// Formats ascending terms: `term 3`, `terms 3 and 5`, `terms 3–9`.
pub(super) fn format_terms(terms: &[Term]) -> String {
    const MAX_RANGES: usize = 6;

    let terms = Vec::from_iter(BTreeSet::from_iter(terms.iter().copied()));
    let mut ranges = Vec::new();
    for range in terms.chunk_by(|term, next| *term + 1 == *next) {
        ranges.push(match range {
            [first, .., last] => format!("{first}–{last}"),
            _ => range[0].to_string(),
        });
    }
    match terms[..] {
        [term] => format!("term {term}"),
        [first, .., last] if ranges.len() > MAX_RANGES => {
            format!("{} terms from {first} to {last}", terms.len())
        }
        _ => format!("terms {}", join_and(&ranges)),
    }
}
