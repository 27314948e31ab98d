//! The lines of JSON that the tests (the *kit*) exchange with a student's Raft core in another
//! language (the *program*). The kit sends a [`Line`], and the program replies with an [`Answer`].
//! `labs/book/src/core-protocol.md` documents each field.
//!
//! These types mirror those in `raft::core`, so that a change to those cannot change a released
//! format.

use base64::prelude::{BASE64_STANDARD, Engine};
use raft::core::{self, Index, Ms, Server, Term};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::borrow::Cow;

pub(crate) const VERSION: u64 = 1;

/// A server's state until it has answered `start`.
pub(crate) const INITIAL_STATE: core::State = core::State {
    term: 0,
    role: core::Role::Follower,
    voted_for: None,
    leader_id: None,
    commit_index: 0,
    last_index: 0,
    last_term: 0,
};

/// A line from the kit, without its `id`.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(crate) enum Line {
    Hello { version: u64 },
    Start { me: u8, config: Config, saved: Saved },
    Request { peer: u8, request: Request },
    Reply { peer: u8, request: Request, reply: Reply, late: bool },
    Failed { peer: u8, request: Request },
    Timer { timer: Timer },
    Propose { command: Bytes },
    Snapshot { index: Index, data: Bytes },
    Written { term: Term, vote: Option<u8>, last_index: Index, last_term: Term },
    Copy { original: u64 },
    Inspect,
    Stop,
    // Only the kit's core in Python gets the following lines.
    Show,
    TraceTypes,
    Lint,
}

/// A line from the program. Unknown fields are refused, or a misspelled one would count as absent.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object")]
pub(crate) struct Answer {
    pub(crate) version: Option<u64>,
    #[serde(default)]
    pub(crate) can_copy: bool,
    /// Whether the program is the kit's `serve.py`.
    #[serde(default)]
    pub(crate) is_python_kit: bool,
    #[serde(default)]
    pub(crate) warnings: Vec<String>,
    #[serde(default, deserialize_with = "null_as_empty")]
    pub(crate) effects: Vec<Effect>,
    pub(crate) state: Option<State>,
    pub(crate) fields: Option<serde_json::Value>,
    pub(crate) printed: Option<String>,
    pub(crate) error: Option<Exception>,
}

#[derive(Clone, Deserialize, Hash)]
#[serde(deny_unknown_fields, expecting = "an object with a message")]
pub(crate) struct Exception {
    pub(crate) message: String,
    pub(crate) location: Option<String>,
    #[serde(default, deserialize_with = "null_as_empty")]
    pub(crate) traceback: Vec<String>,
    #[serde(default)]
    pub(crate) not_implemented: bool,
}

#[derive(Clone, Deserialize, Hash)]
#[serde(deny_unknown_fields, expecting = "an object with the server's state")]
pub(crate) struct State {
    term: Term,
    role: Role,
    vote: Option<u8>,
    leader: Option<u8>,
    commit: Index,
    last_index: Index,
    last_term: Term,
}

#[derive(Clone, Copy, Deserialize, Hash)]
#[serde(rename_all = "snake_case")]
enum Role {
    Follower,
    PreCandidate,
    Candidate,
    Leader,
}

#[derive(Clone, Copy, Serialize, Deserialize, Hash)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Timer {
    Election,
    Heartbeat,
    Quorum,
}

#[derive(Clone, Deserialize, Hash)]
#[serde(tag = "type", rename_all = "snake_case", deny_unknown_fields)]
#[serde(expecting = "an effect, which is an object with a `type`")]
pub(crate) enum Effect {
    Send {
        to: u8,
        request: Request,
        #[serde(default)]
        now: bool,
    },
    Reply {
        reply: Reply,
    },
    SetTimer {
        timer: Timer,
        min_ms: Ms,
        max_ms: Ms,
    },
    StopTimer {
        timer: Timer,
    },
    Accept {
        index: Index,
        term: Term,
    },
    Refuse {
        leader: Option<u8>,
    },
    Apply {
        index: Index,
        term: Term,
        #[serde(deserialize_with = "null_as_empty")]
        command: Bytes,
    },
    Restore {
        snapshot: Snapshot,
    },
    WriteTerm {
        term: Term,
        vote: Option<u8>,
    },
    WriteLog {
        first_index: Index,
        #[serde(deserialize_with = "null_as_empty")]
        entries: Vec<Entry>,
    },
    WriteSnapshot {
        snapshot: Snapshot,
    },
    Compact {
        upto: Index,
    },
}

#[derive(Clone, Serialize, Deserialize, Hash)]
#[serde(tag = "type", rename_all = "snake_case", deny_unknown_fields)]
#[serde(expecting = "a request, which is an object with a `type`")]
pub(crate) enum Request {
    PreVote(VoteArgs),
    Vote(VoteArgs),
    Append {
        term: Term,
        leader: u8,
        prev_index: Index,
        prev_term: Term,
        #[serde(deserialize_with = "null_as_empty")]
        entries: Vec<Entry>,
        commit: Index,
    },
    Install {
        term: Term,
        leader: u8,
        last_index: Index,
        last_term: Term,
        offset: u64,
        #[serde(deserialize_with = "null_as_empty")]
        data: Bytes,
        done: bool,
    },
}

#[derive(Clone, Serialize, Deserialize, Hash)]
#[serde(deny_unknown_fields)]
pub(crate) struct VoteArgs {
    term: Term,
    candidate: u8,
    last_index: Index,
    last_term: Term,
}

#[derive(Clone, Serialize, Deserialize, Hash)]
#[serde(tag = "type", rename_all = "snake_case", deny_unknown_fields)]
#[serde(expecting = "a reply, which is an object with a `type`")]
pub(crate) enum Reply {
    /// Also the reply to a pre-vote.
    Vote {
        term: Term,
        granted: bool,
    },
    Append {
        term: Term,
        success: bool,
        conflict: Option<Conflict>,
    },
    Install {
        term: Term,
        received: u64,
        installed: bool,
    },
}

#[derive(Clone, Serialize, Deserialize, Hash)]
#[serde(deny_unknown_fields, expecting = "an object with a term and an index")]
pub(crate) struct Conflict {
    term: Option<Term>,
    index: Index,
}

#[derive(Clone, Serialize, Deserialize, Hash)]
#[serde(deny_unknown_fields, expecting = "an entry, which is an object with a term and a command")]
pub(crate) struct Entry {
    term: Term,
    command: Option<Bytes>,
}

#[derive(Clone, Serialize, Deserialize, Hash)]
#[serde(deny_unknown_fields, expecting = "an object with an index, a term and data")]
pub(crate) struct Snapshot {
    index: Index,
    term: Term,
    #[serde(deserialize_with = "null_as_empty")]
    data: Bytes,
}

#[derive(Serialize)]
pub(crate) struct Config {
    voters: Vec<u8>,
    election_timeout_min: Ms,
    election_timeout_max: Ms,
    heartbeat: Ms,
    quorum_check: Ms,
    replicate: bool,
    has_disk: bool,
    max_entries: usize,
    max_chunk: usize,
}

#[derive(Serialize)]
pub(crate) struct Saved {
    term: Term,
    vote: Option<u8>,
    snapshot: Option<Snapshot>,
    base_index: Index,
    base_term: Term,
    entries: Vec<Entry>,
}

/// Bytes, in base64.
#[derive(Clone, Default, Hash)]
pub(crate) struct Bytes(pub(crate) Vec<u8>);

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        let text = Cow::<str>::deserialize(deserializer)?;
        let bytes = BASE64_STANDARD.decode(text.as_bytes());
        bytes.map(Bytes).map_err(|error| Error::custom(format!("invalid base64: {error}")))
    }
}

/// Go writes `null` for an empty slice.
fn null_as_empty<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// Returns the `type` of one of the kit's lines.
pub(crate) fn line_type(line: &str) -> &str {
    // Only the ID can precede it, so it is the string after the first one that reads `type`.
    line.split('"').skip_while(|text| *text != "type").nth(2).unwrap_or_default()
}

// ---- From the kit -------------------------------------------------------------------------------

impl Line {
    pub(crate) fn start(me: Server, config: &core::Config, saved: &core::Saved) -> Line {
        let config = Config {
            voters: config.voters.iter().map(|voter| voter.0).collect(),
            election_timeout_min: *config.election_timeout.start(),
            election_timeout_max: *config.election_timeout.end(),
            heartbeat: config.heartbeat,
            quorum_check: config.quorum_check,
            replicate: config.replicate,
            has_disk: config.durability == core::Durability::Real,
            max_entries: config.max_entries,
            max_chunk: config.max_chunk,
        };
        let (base_index, base_term) = saved.log.base();
        let saved = Saved {
            term: saved.hard.term,
            vote: saved.hard.vote.map(|server| server.0),
            snapshot: saved.snap.as_ref().map(Snapshot::from),
            base_index,
            base_term,
            entries: saved.log.entries().iter().map(Entry::from).collect(),
        };
        Line::Start { me: me.0, config, saved }
    }

    /// Returns `None` for the inputs of later labs.
    pub(crate) fn input(input: &core::Input) -> Option<Line> {
        Some(match input {
            core::Input::Request { from, req, .. } => {
                Line::Request { peer: from.0, request: Request::new(req)? }
            }
            core::Input::Reply { from, req, rep: None, .. } => {
                Line::Failed { peer: from.0, request: Request::new(req)? }
            }
            core::Input::Reply { from, req, rep: Some(rep), late } => Line::Reply {
                peer: from.0,
                request: Request::new(req)?,
                reply: Reply::new(rep)?,
                late: *late,
            },
            core::Input::Timer(timer) => Line::Timer { timer: Timer::new(*timer)? },
            core::Input::Propose { command, .. } => {
                Line::Propose { command: Bytes(command.clone()) }
            }
            core::Input::Snapshot { index, data } => {
                Line::Snapshot { index: *index, data: Bytes(data.clone()) }
            }
            &core::Input::Written(core::Durable {
                hard, last: (last_index, last_term), ..
            }) => {
                let vote = hard.vote.map(|server| server.0);
                Line::Written { term: hard.term, vote, last_index, last_term }
            }
            core::Input::Read { .. }
            | core::Input::Joined { .. }
            | core::Input::Change { .. }
            | core::Input::Transfer { .. } => return None,
        })
    }

    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a line has only numbers, strings and lists")
    }
}

impl Timer {
    fn new(timer: core::Timer) -> Option<Timer> {
        match timer {
            core::Timer::Election => Some(Timer::Election),
            core::Timer::Heartbeat => Some(Timer::Heartbeat),
            core::Timer::Quorum => Some(Timer::Quorum),
            core::Timer::CatchUp | core::Timer::Transfer => None,
        }
    }
}

impl Request {
    fn new(req: &core::Req) -> Option<Request> {
        Some(match req {
            core::Req::PreVote(args) => Request::PreVote(args.into()),
            core::Req::Vote(args) => Request::Vote(args.into()),
            core::Req::Append(args) => Request::Append {
                term: args.term,
                leader: args.leader.0,
                prev_index: args.prev_index,
                prev_term: args.prev_term,
                entries: args.entries.iter().map(Entry::from).collect(),
                commit: args.commit,
            },
            core::Req::Install(args) => Request::Install {
                term: args.term,
                leader: args.leader.0,
                last_index: args.last_index,
                last_term: args.last_term,
                offset: args.offset,
                data: Bytes(args.data.clone()),
                done: args.done,
            },
            core::Req::TimeoutNow(_) | core::Req::VoteNow(_) => return None,
        })
    }
}

impl Reply {
    fn new(rep: &core::Rep) -> Option<Reply> {
        Some(match *rep {
            core::Rep::PreVote(rep) | core::Rep::Vote(rep) => {
                Reply::Vote { term: rep.term, granted: rep.granted }
            }
            core::Rep::Append(core::AppendReply { term, success, conflict }) => {
                let conflict = conflict.map(|hint| Conflict { term: hint.term, index: hint.index });
                Reply::Append { term, success, conflict }
            }
            core::Rep::Install(core::InstallReply { term, received, installed }) => {
                Reply::Install { term, received, installed }
            }
            core::Rep::TimeoutNow(_) => return None,
        })
    }
}

impl From<&core::VoteArgs> for VoteArgs {
    fn from(args: &core::VoteArgs) -> VoteArgs {
        let core::VoteArgs { term, candidate, last_index, last_term } = *args;
        VoteArgs { term, candidate: candidate.0, last_index, last_term }
    }
}

impl From<&core::Entry> for Entry {
    fn from(entry: &core::Entry) -> Entry {
        Entry { term: entry.term, command: entry.command.clone().map(Bytes) }
    }
}

impl From<&core::Snap> for Snapshot {
    fn from(snap: &core::Snap) -> Snapshot {
        Snapshot { index: snap.index, term: snap.term, data: Bytes(snap.data.clone()) }
    }
}

// ---- From the program ---------------------------------------------------------------------------

impl From<State> for core::State {
    fn from(state: State) -> core::State {
        let role = match state.role {
            Role::Follower => core::Role::Follower,
            Role::PreCandidate => core::Role::PreCandidate,
            Role::Candidate => core::Role::Candidate,
            Role::Leader => core::Role::Leader,
        };
        core::State {
            term: state.term,
            role,
            voted_for: state.vote.map(Server),
            leader_id: state.leader.map(Server),
            commit_index: state.commit,
            last_index: state.last_index,
            last_term: state.last_term,
        }
    }
}

impl From<Timer> for core::Timer {
    fn from(timer: Timer) -> core::Timer {
        match timer {
            Timer::Election => core::Timer::Election,
            Timer::Heartbeat => core::Timer::Heartbeat,
            Timer::Quorum => core::Timer::Quorum,
        }
    }
}

impl From<Request> for core::Req {
    fn from(request: Request) -> core::Req {
        match request {
            Request::PreVote(args) => core::Req::PreVote(args.into()),
            Request::Vote(args) => core::Req::Vote(args.into()),
            Request::Append { term, leader, prev_index, prev_term, entries, commit } => {
                core::Req::Append(core::AppendArgs {
                    term,
                    leader: Server(leader),
                    prev_index,
                    prev_term,
                    entries: entries.into_iter().map(core::Entry::from).collect(),
                    commit,
                    round: 0,
                })
            }
            Request::Install { term, leader, last_index, last_term, offset, data, done } => {
                core::Req::Install(core::InstallArgs {
                    term,
                    leader: Server(leader),
                    last_index,
                    last_term,
                    offset,
                    data: data.0,
                    done,
                })
            }
        }
    }
}

impl Reply {
    pub(crate) fn into_rep(self, req: &core::Req) -> core::Rep {
        match self {
            Reply::Vote { term, granted } if matches!(req, core::Req::PreVote(_)) => {
                core::Rep::PreVote(core::VoteReply { term, granted })
            }
            Reply::Vote { term, granted } => core::Rep::Vote(core::VoteReply { term, granted }),
            Reply::Append { term, success, conflict } => {
                let conflict =
                    conflict.map(|Conflict { term, index }| core::Conflict { term, index });
                core::Rep::Append(core::AppendReply { term, success, conflict })
            }
            Reply::Install { term, received, installed } => {
                core::Rep::Install(core::InstallReply { term, received, installed })
            }
        }
    }
}

impl From<VoteArgs> for core::VoteArgs {
    fn from(VoteArgs { term, candidate, last_index, last_term }: VoteArgs) -> core::VoteArgs {
        core::VoteArgs { term, candidate: Server(candidate), last_index, last_term }
    }
}

impl From<Entry> for core::Entry {
    fn from(entry: Entry) -> core::Entry {
        core::Entry { term: entry.term, command: entry.command.map(|bytes| bytes.0) }
    }
}

impl From<Snapshot> for core::Snap {
    fn from(snapshot: Snapshot) -> core::Snap {
        core::Snap { index: snapshot.index, term: snapshot.term, data: snapshot.data.0 }
    }
}
