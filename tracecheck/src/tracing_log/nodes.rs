//! Decides which node each tracer is, and resolves the IDs by which events name nodes.

use super::entry::Entry;
use super::tags::{REQUESTS, design_action};
use std::collections::{BTreeMap, BTreeSet};
use tracecheck_schema::{Action, Node, Server, Trace};

/// What a tracer's events say about it.
#[derive(Default)]
struct Tracer {
    /// The `ServerId` of its first ServerStart.
    start_id: Option<String>,
    /// The `ServerId`s of the events that a server records about itself.
    server_ids: BTreeSet<String>,
    has_server_events: bool,
    has_started: bool,
    /// Whether it records events of elections or of the log.
    runs_raft: bool,
    client_id: Option<String>,
    has_system_ready: bool,
}

impl Tracer {
    fn observe(&mut self, entry: &Entry) {
        if self.client_id.is_none() && ["KvslibStart", "Put", "Get"].contains(&&*entry.tag) {
            self.client_id = entry.text("ClientId");
        }
        let Some(action) = design_action(&entry.tag) else { return };
        if action == Action::ServerStart && self.start_id.is_none() {
            self.start_id = entry.text("ServerId");
        }
        let is_about_itself = matches!(action.trace(), Trace::Strace | Trace::Etrace);
        if is_about_itself && let Some(id) = entry.text("ServerId") {
            self.server_ids.insert(id);
        }
        self.has_server_events |=
            is_about_itself || action.trace() == Trace::Ltrace || REQUESTS.contains(&action);
        self.has_started |= action == Action::ServerStart;
        self.runs_raft |=
            action == Action::CoordFail || matches!(action.trace(), Trace::Etrace | Trace::Ltrace);
        self.has_system_ready |= action == Action::SystemReady;
    }

    /// Returns the tracer's ID if it is a server.
    fn server_id(&self, name: &str) -> Option<String> {
        if let Some(id) = &self.start_id {
            return Some(id.clone());
        }
        // A tracer that speaks for several servers is their observer, and not one of them.
        let is_observer = self.server_ids.len() > 1;
        if !is_observer && let Some(id) = self.server_ids.first() {
            return Some(id.clone());
        }

        // A server that never states its ID goes by its tracer's name.
        let is_server = (self.has_server_events && !is_observer)
            || name.to_ascii_lowercase().starts_with("server");
        if is_server { Some(name.to_owned()) } else { None }
    }
}

/// The nodes of a log.
pub(crate) struct Nodes {
    pub(super) by_tracer: BTreeMap<String, Node>,
    /// The servers by their `ServerId`.
    servers: BTreeMap<String, Server>,
    /// The clients by their `ClientId`.
    clients: BTreeMap<String, u32>,
}

impl Nodes {
    /// Tracers with the same `ServerId` are one server. Any tracer that is neither a server nor the
    /// run's controller becomes a client, to which the fewest rules apply.
    pub(crate) fn new(entries: &[Entry]) -> Result<Nodes, &'static str> {
        let mut tracers: BTreeMap<&str, Tracer> = BTreeMap::new();
        for entry in entries {
            tracers.entry(&entry.moment.tracer).or_default().observe(entry);
        }

        // Every server counts as a voter. So if servers record their start, a name or a received
        // request is not enough to make a tracer one.
        let has_starts = tracers.values().any(|tracer| tracer.has_started);
        let server_id = |name: &str, tracer: &Tracer| {
            let is_bystander = has_starts && !tracer.has_started && !tracer.runs_raft;
            if is_bystander { None } else { tracer.server_id(name) }
        };

        // Number the servers.
        let ids: BTreeSet<String> =
            tracers.iter().filter_map(|(name, tracer)| server_id(name, tracer)).collect();
        let mut servers = BTreeMap::new();
        for (id, number) in assign_numbers(ids.iter().map(String::as_str), u8::MAX.into()) {
            let number = u8::try_from(number).map_err(|_| "the log has more than 255 servers")?;
            servers.insert(id.to_owned(), Server(number));
        }

        // Assign the tracers of the servers and of the run's controller.
        let mut by_tracer = BTreeMap::new();
        let mut others = Vec::new();
        for (&name, tracer) in &tracers {
            if let Some(id) = server_id(name, tracer) {
                by_tracer.insert(name.to_owned(), Node::Server(servers[&id]));
            } else if tracer.has_system_ready && tracer.client_id.is_none() {
                by_tracer.insert(name.to_owned(), Node::Run);
            } else {
                others.push(name);
            }
        }

        // Number the other tracers as clients.
        let mut clients = BTreeMap::new();
        for (name, number) in assign_numbers(others.into_iter(), u32::MAX) {
            by_tracer.insert(name.to_owned(), Node::Client(number));
            if let Some(id) = &tracers[name].client_id {
                clients.insert(id.clone(), number);
            }
        }
        Ok(Nodes { by_tracer, servers, clients })
    }

    /// Returns the node that recorded an entry of the log.
    pub(crate) fn of(&self, entry: &Entry) -> Node {
        self.by_tracer[&entry.moment.tracer]
    }

    pub(super) fn all_servers(&self) -> Vec<Server> {
        self.servers.values().copied().collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Returns the server with this `ServerId` or tracer identity.
    pub(super) fn server(&self, id: &str) -> Option<Server> {
        self.servers.get(id).copied().or_else(|| self.by_tracer.get(id)?.server())
    }

    /// Returns the client with this `ClientId` or tracer identity.
    pub(super) fn client(&self, id: &str) -> Option<u32> {
        match (self.clients.get(id), self.by_tracer.get(id)) {
            (Some(number), _) | (_, Some(Node::Client(number))) => Some(*number),
            _ => None,
        }
    }
}

/// Gives each name the number that it ends with, if that is free and between 1 and `max`, and
/// otherwise the lowest free number.
fn assign_numbers<'a>(names: impl Iterator<Item = &'a str>, max: u32) -> Vec<(&'a str, u32)> {
    let mut taken = BTreeSet::new();
    let mut numbered = Vec::new();
    let mut others = Vec::new();
    for name in names {
        let digits = name.rsplit(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
        match digits.parse() {
            Ok(number) if (1..=max).contains(&number) && !taken.contains(&number) => {
                taken.insert(number);
                numbered.push((name, number));
            }
            _ => others.push(name),
        }
    }

    let free_numbers = (1..).filter(|number| !taken.contains(number));
    numbered.extend(others.into_iter().zip(free_numbers));
    numbered
}
