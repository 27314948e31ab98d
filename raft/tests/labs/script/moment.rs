//! The state of a script's servers and messages at a point in time, for `cargo labs step`.
//!
//! This module does not judge the run.

use super::message::{Message, message_name};
use super::peer_indexes::{PeerIndexes, find_peer_indexes};
use super::real::RealServer;
use super::words::{role_word, timer_word};
use super::world::{Packet, World};
use labrpc::schema::Stamp;
use raft::core::reserved::members_in;
use raft::core::{Conflict, Durability, Entry, Membership, Rep, Req, Role, Saved, Server};
use serde::Serialize;

/// A moment in a run.
#[derive(Serialize)]
pub(super) struct Moment {
    /// The virtual time, as in the trace.
    t_ns: u64,
    servers: Vec<ServerMoment>,
    messages: Vec<MessageMoment>,
    /// Calls that can no longer receive a reply, even though their senders are still waiting for
    /// one.
    unanswered: Vec<CallMoment>,
    /// The disconnected links, in script notation.
    cuts: Vec<String>,
}

#[derive(Serialize)]
struct ServerMoment {
    name: String,
    /// `None` if the server is down or scripted.
    state: Option<ServerState>,
    /// What the server's code printed during the last step.
    printed: Vec<String>,
}

#[derive(Serialize)]
struct CallMoment {
    from: String,
    to: String,
    /// The link, in script notation.
    link: String,
    title: &'static str,
}

#[derive(Serialize)]
struct ServerState {
    role: &'static str,
    term: u64,
    vote: Option<String>,
    leader: Option<String>,
    commit: u64,
    /// The last index that the snapshot covers.
    snapshot: u64,
    /// The term and content of each entry after the snapshot.
    log: Vec<(u64, String)>,
    /// The state that is guaranteed to survive a crash; `None` if durability is assumed.
    disk: Option<DiskMoment>,
    /// The number of writes that are not durable yet.
    unsynced: usize,
    /// The timers that are running.
    timers: Vec<&'static str>,
    /// The voters and learners, if the membership can change.
    members: Option<String>,
    /// A leader's nextIndex and matchIndex for the other servers.
    known: PeerIndexes,
}

#[derive(Serialize)]
struct DiskMoment {
    term: u64,
    vote: Option<String>,
    snapshot: u64,
    last: u64,
}

#[derive(Serialize)]
struct MessageMoment {
    /// The trace record of the message, which identifies it.
    id: Option<String>,
    from: String,
    to: String,
    /// The link, in script notation.
    link: String,
    title: &'static str,
    /// The message's fields, as names and values.
    says: Vec<(&'static str, String)>,
    answers: bool,
    /// Whether the call has timed out.
    late: bool,
    /// Whether this is a reply to a server that has since crashed.
    orphan: bool,
}

impl Moment {
    /// Captures the current state. `printed` contains the servers' output since the previous
    /// moment.
    pub(super) fn capture(world: &World, printed: &[(Server, String)]) -> Moment {
        let server = |server: &Server| ServerMoment {
            name: server.to_string(),
            state: world.real.get(server).map(|real| state(world, real)),
            printed: printed
                .iter()
                .filter(|(source, _)| source == server)
                .map(|(_, line)| line.clone())
                .collect(),
        };
        let capture_message = |packet: &Packet| {
            let (title, fields) = describe_message(&packet.message);
            MessageMoment {
                id: packet.tag.stamp.map(|stamp| stamp.to_string()),
                from: packet.from.to_string(),
                to: packet.to.to_string(),
                link: message_name(&world.packets, packet),
                title,
                says: fields,
                answers: packet.message.is_reply(),
                late: packet.tag.late,
                orphan: is_orphan(world, packet),
            }
        };
        Moment {
            t_ns: world.sim.now().as_nanos() as u64,
            servers: world.servers.iter().map(server).collect(),
            messages: world.packets.iter().map(capture_message).collect(),
            unanswered: world
                .real
                .iter()
                .flat_map(|(from, real)| unanswered_calls(world, *from, real))
                .collect(),
            cuts: world.cuts.iter().map(|(from, to)| format!("{from}->{to}")).collect(),
        }
    }
}

fn is_orphan(world: &World, packet: &Packet) -> bool {
    let Message::Reply(..) = packet.message else { return false };
    // A scripted server has no incarnations.
    let is_known = |call: Stamp| match world.real.get(&packet.to) {
        Some(real) => real.host.recorder().last().is_some_and(|last| last.inc == call.inc),
        None => world.scripted.contains_key(&packet.to),
    };
    !packet.tag.call.is_none_or(is_known)
}

fn unanswered_calls(world: &World, from: Server, real: &RealServer) -> Vec<CallMoment> {
    let lost_calls = real.awaited_calls.iter().filter(|call| !world.can_be_answered(call));
    let capture_call = |call: &Packet| CallMoment {
        from: from.to_string(),
        to: call.to.to_string(),
        link: message_name(&real.awaited_calls, call),
        title: describe_request(call.message.request()).0,
    };
    lost_calls.map(capture_call).collect()
}

fn state(world: &World, real: &RealServer) -> ServerState {
    let state = real.core.state();
    let log = real.core.log();
    let name_of = |server: Option<Server>| server.map(|server| server.to_string());
    let capture_disk = |saved: &Saved| DiskMoment {
        term: saved.hard.term,
        vote: name_of(saved.hard.vote),
        snapshot: saved.log.base().0,
        last: saved.log.last_index(),
    };
    ServerState {
        role: role_word(state.role),
        term: state.term,
        vote: name_of(state.voted_for),
        leader: name_of(state.leader_id),
        commit: state.commit_index,
        snapshot: log.base().0,
        log: log.entries().iter().map(|entry| (entry.term, describe_entry(entry))).collect(),
        disk: (world.config.durability == Durability::Real).then(|| capture_disk(&real.io.disk)),
        unsynced: real.unsynced(),
        timers: real.timers.iter().copied().map(timer_word).collect(),
        members: world.config.members.then(|| describe_members(real.core.membership())),
        known: match real.core.fields() {
            Some(fields) if state.role == Role::Leader => find_peer_indexes(fields),
            _ => PeerIndexes::default(),
        },
    }
}

/// Describes the content of an entry.
fn describe_entry(entry: &Entry) -> String {
    match &entry.command {
        None => "new leader's no-op".to_owned(),
        Some(bytes) => match members_in(bytes) {
            Some(members) => describe_members(&members),
            None => String::from_utf8_lossy(bytes).into_owned(),
        },
    }
}

fn describe_members(members: &Membership) -> String {
    let format_names = |servers: &std::collections::BTreeSet<Server>| {
        servers.iter().map(Server::to_string).collect::<Vec<_>>().join(" ")
    };
    let mut text = format!("voters {}", format_names(members.voters()));
    if members.is_joint() {
        text.push_str(&format!(", old voters {}", format_names(members.outgoing())));
    }
    if !members.learners().is_empty() {
        text.push_str(&format!(", learners {}", format_names(members.learners())));
    }
    text
}

type MessageFields = Vec<(&'static str, String)>;

/// Returns a message's title and fields.
fn describe_message(message: &Message) -> (&'static str, MessageFields) {
    match message {
        Message::Request(req) => describe_request(req),
        Message::Reply(req, rep) => describe_reply(req, rep),
    }
}

fn describe_request(req: &Req) -> (&'static str, MessageFields) {
    let describe_position = |index: u64, term: u64| {
        if index == 0 { "none".to_owned() } else { format!("{index} of term {term}") }
    };
    match req {
        Req::PreVote(args) | Req::Vote(args) | Req::VoteNow(args) => {
            let title = match req {
                Req::PreVote(_) => "PreVote",
                Req::VoteNow(_) => "RequestVote after TimeoutNow",
                _ => "RequestVote",
            };
            let fields = vec![
                ("term", args.term.to_string()),
                ("candidate", args.candidate.to_string()),
                ("last entry", describe_position(args.last_index, args.last_term)),
            ];
            (title, fields)
        }
        Req::Append(args) => {
            let entries: Vec<String> = args
                .entries
                .iter()
                .map(|entry| format!("{} (term {})", describe_entry(entry), entry.term))
                .collect();
            let fields = vec![
                ("term", args.term.to_string()),
                ("leader", args.leader.to_string()),
                ("previous entry", describe_position(args.prev_index, args.prev_term)),
                (
                    "entries",
                    if entries.is_empty() { "none".to_owned() } else { entries.join(", ") },
                ),
                ("commit index", args.commit.to_string()),
            ];
            (if args.entries.is_empty() { "Heartbeat" } else { "AppendEntries" }, fields)
        }
        Req::Install(args) => {
            let fields = vec![
                ("term", args.term.to_string()),
                ("leader", args.leader.to_string()),
                ("last entry covered", describe_position(args.last_index, args.last_term)),
                ("bytes", format!("{} at offset {}", args.data.len(), args.offset)),
                ("last chunk", yes_or_no(args.done)),
            ];
            ("InstallSnapshot", fields)
        }
        Req::TimeoutNow(args) => (
            "TimeoutNow",
            vec![("term", args.term.to_string()), ("leader", args.leader.to_string())],
        ),
    }
}

fn describe_reply(req: &Req, rep: &Rep) -> (&'static str, MessageFields) {
    let mut fields = vec![("term", rep.term().to_string())];
    let title = match rep {
        Rep::PreVote(reply) | Rep::Vote(reply) => {
            fields.push(("granted", yes_or_no(reply.granted)));
            if matches!(rep, Rep::PreVote(_)) { "Reply to PreVote" } else { "Reply to RequestVote" }
        }
        Rep::Append(reply) => {
            fields.push(("accepted", yes_or_no(reply.success)));
            match (&reply.conflict, req) {
                (Some(Conflict { term, index }), _) => {
                    let term = term
                        .map_or(String::new(), |term| format!(", its first entry of term {term}"));
                    fields.push(("continue at", format!("{index}{term}")));
                }
                (None, Req::Append(args)) if reply.success => {
                    fields.push((
                        "matches up to",
                        (args.prev_index + args.entries.len() as u64).to_string(),
                    ));
                }
                _ => {}
            }
            match req {
                Req::Append(args) if args.entries.is_empty() => "Reply to Heartbeat",
                _ => "Reply to AppendEntries",
            }
        }
        Rep::Install(reply) => {
            fields.push(("received", format!("{} bytes", reply.received)));
            fields.push(("installed", yes_or_no(reply.installed)));
            "Reply to InstallSnapshot"
        }
        Rep::TimeoutNow(_) => "Reply to TimeoutNow",
    };
    (title, fields)
}

fn yes_or_no(value: bool) -> String {
    if value { "yes" } else { "no" }.to_owned()
}
