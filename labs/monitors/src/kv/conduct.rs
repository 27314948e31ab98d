//! Checks, in any run, how a server treats the requests that wait at it, and tracks which servers clients avoid.

use labrpc::schema::{Event, KvKind, KvOutcome, Node, Op, Record, Server, Stamp};
use raftlab_types::sorted::SortedMap;
use scenario::{ScenarioResult, unmet};
use tracecheck_judge::Witness;

const DESIGN: &str = "the course's design";
const SECOND: u64 = 1_000_000_000;
/// A second more than `limits.no_quorum`.
const MAX_WAIT: u64 = 4 * SECOND;

/// A request that a server has not answered yet.
#[derive(Clone, Copy)]
struct Waiting {
    op: Op,
    is_forwarded: bool,
    at: Stamp,
    since_ns: u64,
}

impl Waiting {
    fn witness(&self) -> Witness {
        Witness { at: self.at, note: format!("{} arrives", self.op) }
    }
}

#[derive(Default)]
struct Queue {
    /// Oldest first.
    waiting: Vec<Waiting>,
    /// When the server last knew of a coordinator, and when it last resumed.
    coordinator_ns: Option<u64>,
    resumed_ns: u64,
}

#[derive(Default)]
pub struct Conduct {
    /// `limits.waiting`.
    limit: usize,
    queues: SortedMap<Server, Queue>,
    /// The record in which a running client has marked a server as unavailable.
    pub unavailable: SortedMap<(Node, Server), Stamp>,
}

impl Conduct {
    pub fn new(limit: usize) -> Conduct {
        Conduct { limit, ..Conduct::default() }
    }

    pub fn observe(&mut self, record: &Record) -> ScenarioResult {
        let node = record.at.node;
        match record.event {
            Event::Crash { server_id } => drop(self.queues.remove(&server_id)),
            Event::Resume { server_id } => self.queues.get_or_default(server_id).resumed_ns = record.t_ns,
            Event::Unavailable { server_id } => drop(self.unavailable.insert((node, server_id), record.at)),
            Event::Available { server_id } => drop(self.unavailable.remove(&(node, server_id))),
            Event::KvslibStop { .. } => {
                let own: Vec<_> = self
                    .unavailable
                    .iter()
                    .map(|(key, _)| *key)
                    .filter(|(client, _)| *client == node)
                    .collect();
                for key in own {
                    self.unavailable.remove(&key);
                }
            }
            _ => {}
        }
        record
            .server()
            .map_or(Ok(()), |server| self.queues.get_or_default(server).observe(server, record, self.limit))
    }

    /// Returns the oldest client request that has been waiting at a server since before `ns`.
    pub fn waiting_since(&self, server: Server, ns: u64) -> Option<(Op, Witness)> {
        let oldest = self.queues.get(&server)?.of_clients().find(|waiting| waiting.since_ns < ns)?;
        Some((oldest.op, oldest.witness()))
    }
}

impl Queue {
    fn of_clients(&self) -> impl Iterator<Item = &Waiting> {
        self.waiting.iter().filter(|waiting| !waiting.is_forwarded)
    }

    fn observe(&mut self, server: Server, record: &Record, limit: usize) -> ScenarioResult {
        let now = record.t_ns;
        if record.state.is_some_and(|state| state.leader_id.is_some()) {
            self.coordinator_ns = Some(now);
        }
        let fail = |sentence: String, expected: &str, waiting: &Waiting| {
            Err(unmet(DESIGN, sentence, expected, vec![waiting.witness()]))
        };
        if let Some(oldest) =
            self.of_clients().next().filter(|oldest| now - oldest.since_ns.max(self.resumed_ns) > MAX_WAIT)
        {
            let sentence = format!("{server} has kept {} waiting for more than 4 s.", oldest.op);
            return fail(
                sentence,
                "It should refuse a request when `limits.no_quorum` has passed, which is 3 s.",
                oldest,
            );
        }
        if let Some(extra) = self.of_clients().filter(|waiting| waiting.since_ns < now).nth(limit) {
            let sentence =
                format!("{server} keeps {} waiting, in addition to {limit} earlier requests.", extra.op);
            return fail(
                sentence,
                "It should refuse a request at once if `limits.waiting` others are waiting.",
                extra,
            );
        }
        match &record.event {
            Event::KvRecv { kind: kind @ (KvKind::Request | KvKind::Forward), op, .. } => {
                self.waiting.push(Waiting {
                    op: *op,
                    is_forwarded: *kind == KvKind::Forward,
                    at: record.at,
                    since_ns: now,
                });
            }
            Event::KvSend { kind: kind @ (KvKind::Reply | KvKind::ForwardReply), op, .. } => {
                let is_answered = |waiting: &Waiting| {
                    waiting.op == *op && waiting.is_forwarded == (*kind == KvKind::ForwardReply)
                };
                self.waiting.iter().position(is_answered).map(|position| self.waiting.remove(position));
            }
            Event::KvSend { kind: KvKind::Forward, op, .. }
                if self.of_clients().all(|waiting| waiting.op != *op) =>
            {
                if let Some(forwarded) = self.waiting.iter().find(|waiting| waiting.op == *op) {
                    let sentence =
                        format!("{server} forwarded {op}, which another server had forwarded to it.");
                    return fail(
                        sentence,
                        "It should refuse the request. Otherwise requests can go in circles.",
                        forwarded,
                    );
                }
            }
            Event::PutResult { op, outcome: KvOutcome::Failed {} }
            | Event::GetResult { op, outcome: KvOutcome::Failed {} } => {
                let mut copies = self.waiting.iter().filter(|waiting| waiting.op == *op);
                if let (Some(only), None) = (copies.next(), copies.next())
                    && (only.is_forwarded, only.since_ns) == (false, now)
                    && self.waiting.len() <= limit
                    && self.coordinator_ns.is_some_and(|ns| now - ns < SECOND)
                {
                    let others = self.waiting.len() - 1;
                    let sentence = format!(
                        "{server} refused {op} at once, although only {others} other requests were waiting."
                    );
                    let expected = "A request should wait for a coordinator, unless `limits.waiting` others are waiting.";
                    return fail(sentence, expected, only);
                }
            }
            _ => {}
        }
        Ok(())
    }
}
