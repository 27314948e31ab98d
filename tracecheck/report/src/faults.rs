//! Describes the faults that may explain a failure in a project's run.
//!
//! Choice: sentences. Rejected: rows among the events, because one partition would fill the table.

use crate::Witness;
use crate::columns::format_seconds;
use crate::order::Order;
use tracecheck_judge::wording::{join_and, pluralize};
use tracecheck_schema::{Event, KitEvent, Node, Record, Server};

/// The number of faults that a report describes, in addition to servers that are gone.
const MAX_FAULTS: usize = 5;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A crash after which the server never returns.
    Gone,
    Crash,
    /// A real process cannot record its crash.
    Restart,
    Pause,
    Partition,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Link {
    from: Server,
    to: Server,
}

struct Fault {
    kind: Kind,
    /// The server that had the fault; for a partition, the sender on its first link.
    server: Server,
    /// The links that a partition cut. Empty for other faults.
    links: Vec<Link>,
    start_ns: u64,
    end_ns: Option<u64>,
}

/// Describes the faults that are closest in time to the witnesses, or to the end if there are none.
/// Servers that the witnesses had heard from come first. Returns `None` if there were no faults, or
/// the run is not a project's.
pub fn describe_faults(records: &[Record], witnesses: &[Witness]) -> Option<String> {
    if !records.iter().any(|record| matches!(record.event, Event::NodeStart {})) {
        return None;
    }
    let scene = Scene::new(records, witnesses)?;

    // Ignore the faults after the last witness. They could only explain a missing event, and only
    // a complete run proves one.
    let mut faults = collect(records);
    if !records.iter().any(|record| KitEvent::decode(&record.event) == Some(KitEvent::Settled)) {
        faults.retain(|fault| fault.start_ns <= scene.last_ns);
    }
    let total = faults.len();
    if total == 0 {
        return None;
    }

    // Choose the most relevant faults. Take one of each kind per server, so that repetitions do
    // not crowd out the others.
    faults.sort_by_cached_key(|fault| scene.rank(fault));
    let mut faults = first_of_each_kind_and_server(faults);
    let gone_count = faults.partition_point(|fault| fault.kind == Kind::Gone);
    faults.truncate(gone_count + MAX_FAULTS);
    faults.sort_by_key(|fault| fault.start_ns);

    let mut sentences: Vec<String> = faults.iter().map(Fault::describe).collect();
    if total > faults.len() {
        let others = pluralize((total - faults.len()) as u64, "more fault");
        sentences.push(format!("The trace has {others}."));
    }
    Some(sentences.join(" "))
}

fn first_of_each_kind_and_server(faults: Vec<Fault>) -> Vec<Fault> {
    let mut distinct: Vec<Fault> = Vec::new();
    for fault in faults {
        // The parts of a partition that heals in stages have the same start.
        let is_repeated = |other: &Fault| {
            other.kind == fault.kind
                && other.server == fault.server
                && other.start_ns != fault.start_ns
        };
        if !distinct.iter().any(is_repeated) {
            distinct.push(fault);
        }
    }
    distinct
}

/// When a failure happened, and which servers were involved.
struct Scene<'a> {
    witnesses: &'a [Witness],
    order: Order,
    /// The times of the first and the last witness; the end of the run if there are none.
    first_ns: u64,
    last_ns: u64,
    end_ns: u64,
}

/// How relevant a fault is to a failure. The most relevant one sorts first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// False only for a server that is gone for good.
    is_temporary: bool,
    /// Whether no witness had heard from any of the fault's servers.
    is_unrelated: bool,
    /// The time between the fault and the witnesses; 0 if they overlap.
    distance_ns: u64,
    /// The time between the fault's start and the last witness.
    start_distance_ns: u64,
}

impl<'a> Scene<'a> {
    /// Returns `None` if there are no records.
    fn new(records: &[Record], witnesses: &'a [Witness]) -> Option<Scene<'a>> {
        let mut order = Order::new();
        let mut times = Vec::new();
        for record in records {
            order.admit(record.at, record.cause);
            if witnesses.iter().any(|witness| witness.at == record.at) {
                times.push(record.t_ns);
            }
        }

        let end_ns = records.last()?.t_ns;
        let first_ns = times.first().copied().unwrap_or(end_ns);
        let last_ns = times.last().copied().unwrap_or(end_ns);
        Some(Scene { witnesses, order, first_ns, last_ns, end_ns })
    }

    /// Whether any record of this server happened before a witness.
    fn involves(&self, server: Server) -> bool {
        self.witnesses.iter().any(|witness| self.order.seen(witness.at, server.into()) > 0)
    }

    fn rank(&self, fault: &Fault) -> Rank {
        let is_related = self.involves(fault.server)
            || fault.links.iter().any(|link| self.involves(link.from) || self.involves(link.to));
        let before = self.first_ns.saturating_sub(fault.end_ns.unwrap_or(self.end_ns));
        let after = fault.start_ns.saturating_sub(self.last_ns);
        Rank {
            is_temporary: fault.kind != Kind::Gone,
            is_unrelated: !is_related,
            distance_ns: before.max(after),
            start_distance_ns: self.last_ns.abs_diff(fault.start_ns),
        }
    }
}

/// Returns all faults of a run, in the order in which they began.
fn collect(records: &[Record]) -> Vec<Fault> {
    let mut faults: Vec<Fault> = Vec::new();
    for &Record { at, t_ns, ref event, .. } in records {
        match (event, at.node) {
            (&Event::Crash { server_id }, _) => {
                faults.push(Fault::new(Kind::Crash, server_id, t_ns))
            }
            (&Event::Pause { server_id }, _) => {
                faults.push(Fault::new(Kind::Pause, server_id, t_ns))
            }
            (&Event::Cut { from, to }, _) => add_cut(&mut faults, Link { from, to }, t_ns),
            (Event::NodeStart {}, Node::Server(server)) if at.inc > 1 => {
                match latest(&mut faults, Kind::Crash, server) {
                    Some(crash) if crash.end_ns.is_none() => crash.end_ns = Some(t_ns),
                    _ => {
                        let restart = Fault::new(Kind::Restart, server, t_ns);
                        faults.push(Fault { end_ns: Some(t_ns), ..restart });
                    }
                }
            }
            (&Event::Resume { server_id }, _) => {
                if let Some(pause) = latest(&mut faults, Kind::Pause, server_id) {
                    pause.end_ns = Some(t_ns);
                }
            }
            (&Event::Heal { from, to }, _) => heal(&mut faults, Link { from, to }, t_ns),
            (Event::Logged { .. }, _) => {
                let Some(KitEvent::Gone { server }) = KitEvent::decode(event) else { continue };
                match latest(&mut faults, Kind::Crash, server) {
                    Some(crash) => crash.kind = Kind::Gone,
                    None => faults.push(Fault::new(Kind::Gone, server, t_ns)),
                }
            }
            _ => {}
        }
    }
    faults
}

/// Adds a cut link. Links that are cut at the same instant form one partition.
fn add_cut(faults: &mut Vec<Fault>, link: Link, t_ns: u64) {
    let kind = Kind::Partition;
    match faults.iter_mut().rfind(|fault| fault.kind == kind && fault.start_ns == t_ns) {
        Some(partition) => partition.links.push(link),
        None => faults.push(Fault { links: vec![link], ..Fault::new(kind, link.from, t_ns) }),
    }
}

/// Ends the cut of a link. Links that heal at different times become separate partitions.
fn heal(faults: &mut Vec<Fault>, link: Link, t_ns: u64) {
    let is_cut = |fault: &Fault| fault.end_ns.is_none() && fault.links.contains(&link);
    while let Some(index) = faults.iter().position(is_cut) {
        let Fault { kind, server, start_ns, .. } = faults[index];
        let end_ns = Some(t_ns);
        faults[index].links.retain(|other| *other != link);
        let is_alike =
            |it: &&mut Fault| (it.kind, it.start_ns, it.end_ns) == (kind, start_ns, end_ns);
        match faults.iter_mut().find(is_alike) {
            Some(healed) => healed.links.push(link),
            None => faults
                .insert(index + 1, Fault { kind, server, links: vec![link], start_ns, end_ns }),
        }
        if faults[index].links.is_empty() {
            faults.remove(index);
        }
    }
}

/// Returns a server's latest fault of this kind.
fn latest(faults: &mut [Fault], kind: Kind, server: Server) -> Option<&mut Fault> {
    faults.iter_mut().rfind(|fault| fault.kind == kind && fault.server == server)
}

impl Fault {
    fn new(kind: Kind, server: Server, start_ns: u64) -> Fault {
        Fault { kind, server, links: Vec::new(), start_ns, end_ns: None }
    }

    fn describe(&self) -> String {
        let server = self.server;
        let start = format_seconds(self.start_ns);
        match self.kind {
            Kind::Gone => format!("{server} crashed at {start} s and is gone for good."),
            Kind::Crash => {
                format!("{server} crashed at {start} s{}.", self.until("and restarted at"))
            }
            Kind::Restart => format!("{server} restarted at {start} s."),
            Kind::Pause => format!("{server} was paused from {start} s{}.", self.until("to")),
            Kind::Partition => {
                let links = join_and(&self.link_names());
                format!("A partition cut {links} from {start} s{}.", self.until("to"))
            }
        }
    }

    /// Returns the time of the end after these words; nothing if the fault never ended.
    fn until(&self, words: &str) -> String {
        match self.end_ns {
            Some(end) => format!(" {words} {} s", format_seconds(end)),
            None => String::new(),
        }
    }

    /// Names the links. One that was cut in both directions appears once.
    fn link_names(&self) -> Vec<String> {
        let mut names = Vec::new();
        for &Link { from, to } in &self.links {
            if !self.links.contains(&Link { from: to, to: from }) {
                names.push(format!("{from}→{to}"));
            } else if from < to {
                names.push(format!("{from}↔{to}"));
            }
        }
        names
    }
}
