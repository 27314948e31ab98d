//! One server of a group: it applies the log, and answers clients while it leads.

use crate::messages::{Request, Response, SessionId};
use crate::{StateMachine, start_raft};
use labrpc::schema::Stamp;
use labrpc::{decode, encode};
use protocol::{Node, Server};
use raft::core::{Index, Role, Term};
use raft::{Delivery, Raft};
use serde::{Deserialize, Serialize};
use std::any::type_name;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use tarpc::ServerError;
use tarpc::context::Context;
use tarpc::server::Serve;
use tokio::sync::Notify;

/// The first byte of every [`LogEntry`]. It keeps a command from looking like one of Raft's own
/// entries.
const COMMAND_TAG: u8 = 0;

/// A server's copy of the state machine. It keeps running if this handle is dropped.
pub struct Replica<M: StateMachine> {
    shared: Rc<Shared<M>>,
}

struct Shared<M: StateMachine> {
    /// Empty while Raft starts, which is when it delivers the stored snapshot.
    raft: OnceCell<Raft>,
    state: RefCell<State<M>>,
    /// The index of the last entry in the latest snapshot; initially 0.
    snapshot_index: Cell<Index>,
    /// Wakes the waiting requests after each delivery.
    applied: Notify,
}

/// What a replica proposes to Raft, and therefore stores on disk. `R` is a [`Request`], or a
/// reference to one.
#[derive(Serialize, Deserialize)]
struct LogEntry<R> {
    /// Always [`COMMAND_TAG`].
    tag: u8,
    request: R,
    /// The event that caused the proposal. It lets the viewer follow a client into `apply`.
    cause: Option<Stamp>,
}

/// What has become of a request on this server.
enum Status<'a, Output> {
    /// It has yet to be applied.
    Pending,
    Applied(&'a Output),
    /// Its client has stopped waiting, so it is no longer executed and its result is not stored.
    Abandoned,
}

/// The content of a snapshot.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
struct State<M: StateMachine> {
    machine: M,
    sessions: BTreeMap<SessionId, Session<M::Output>>,
}

/// The results that a client may still ask for.
#[derive(Serialize, Deserialize)]
struct Session<Output> {
    /// The client no longer waits for any request with a lower number.
    oldest_pending: u64,
    /// The results of the applied requests from `oldest_pending` on, by request number.
    outputs: BTreeMap<u64, Output>,
}

impl<M: StateMachine> State<M> {
    /// Executes a request, unless it has been executed or its client has stopped waiting.
    fn apply(&mut self, request: &Request<M::Command>) {
        let new_session = Session { oldest_pending: 0, outputs: BTreeMap::new() };
        let session = self.sessions.entry(request.session).or_insert(new_session);

        // Discard the results that the client no longer waits for.
        session.oldest_pending = session.oldest_pending.max(request.oldest_pending);
        session.outputs = session.outputs.split_off(&session.oldest_pending);

        if request.number >= session.oldest_pending
            && !session.outputs.contains_key(&request.number)
        {
            session.outputs.insert(request.number, self.machine.apply(&request.command));
        }
    }

    fn status(&self, request: &Request<M::Command>) -> Status<'_, M::Output> {
        let Some(session) = self.sessions.get(&request.session) else { return Status::Pending };
        if request.number < session.oldest_pending {
            return Status::Abandoned;
        }
        match session.outputs.get(&request.number) {
            Some(output) => Status::Applied(output),
            None => Status::Pending,
        }
    }
}

impl<M: StateMachine> Shared<M> {
    fn deliver(&self, delivery: Delivery) {
        let mut state = self.state.borrow_mut();
        match delivery {
            Delivery::Snapshot(snapshot) => {
                *state = decode(&snapshot.data).unwrap_or_else(Self::fail);
                self.snapshot_index.set(snapshot.index);
            }
            Delivery::Command { index, command, .. } => {
                let LogEntry { request, cause, .. } = decode(&command).unwrap_or_else(Self::fail);
                match cause {
                    Some(cause) => labrpc::with_cause_sync(cause, || state.apply(&request)),
                    None => state.apply(&request),
                }

                let is_snapshot_due =
                    index.saturating_sub(self.snapshot_index.get()) >= M::SNAPSHOT_INTERVAL;
                if is_snapshot_due && let Some(raft) = self.raft.get() {
                    raft.snapshot(index, encode(&*state));
                    self.snapshot_index.set(index);
                }
            }
        }
        self.applied.notify_waiters();
    }

    fn fail<T>(error: String) -> T {
        let machine = type_name::<M>();
        panic!("cannot restore `{machine}`: {error}. If its types have changed, delete the data")
    }
}

impl<M: StateMachine> Clone for Replica<M> {
    fn clone(&self) -> Self {
        Replica { shared: self.shared.clone() }
    }
}

impl<M: StateMachine> Replica<M> {
    /// Starts this node's replica, from what is on its disk. All servers of a group pass the same
    /// `group`.
    ///
    /// # Panics
    /// Panics in the same cases as [`start_raft`].
    #[track_caller]
    pub fn start(node: &Node, group: &[Server]) -> Replica<M> {
        let shared = Rc::new(Shared {
            raft: OnceCell::new(),
            state: RefCell::new(State { machine: M::default(), sessions: BTreeMap::new() }),
            snapshot_index: Cell::new(0),
            applied: Notify::new(),
        });
        let replica = Replica { shared: shared.clone() };
        let raft = start_raft(node, group, Box::new(move |delivery| shared.deliver(delivery)));
        replica.shared.raft.get_or_init(|| raft);
        node.serve(Service { replica: replica.clone() });
        replica
    }

    /// Whether this server believes that it leads. For a moment, several may.
    pub fn is_leader(&self) -> bool {
        self.raft().state().role == Role::Leader
    }

    /// Reads this server's copy, which may be stale even on the leader.
    pub fn inspect<T>(&self, read: impl FnOnce(&M) -> T) -> T {
        read(&self.shared.state.borrow().machine)
    }

    fn raft(&self) -> &Raft {
        self.shared.raft.get().expect("`start` has set it")
    }

    fn is_pending(&self, request: &Request<M::Command>) -> bool {
        matches!(self.shared.state.borrow().status(request), Status::Pending)
    }

    fn is_leader_in(&self, term: Term) -> bool {
        self.is_leader() && self.raft().state().term == term
    }

    /// Replicates a client's request, and returns the response for the client.
    async fn execute(&self, request: Request<M::Command>) -> Response<M::Output> {
        // A retry may have been applied already.
        if self.is_pending(&request) {
            self.propose_and_wait(&request).await;
        }

        match self.shared.state.borrow().status(&request) {
            Status::Applied(output) => Response::Done(output.clone()),
            // This server is not the leader, or has lost its leadership. The client retries.
            Status::Pending => Response::NotLeader { leader: self.raft().state().leader_id },
            // The call needs a response, but the client no longer reads it.
            Status::Abandoned => Response::NotLeader { leader: None },
        }
    }

    /// Proposes a request. Returns once it is no longer pending, or this server does not lead the
    /// term of the proposal.
    async fn propose_and_wait(&self, request: &Request<M::Command>) {
        let entry = LogEntry { tag: COMMAND_TAG, request, cause: labrpc::current_cause() };
        let Ok((_, term)) = self.raft().propose(encode(&entry)).await else { return };

        // Check again after each delivery, and after each change of the term, role or leader.
        while self.is_pending(request) && self.is_leader_in(term) {
            tokio::select! {
                () = self.shared.applied.notified() => {}
                () = self.raft().moved() => {}
            }
        }
    }
}

/// Answers clients' calls. It is a separate type so that `Serve` is not part of the public API.
struct Service<M: StateMachine> {
    replica: Replica<M>,
}

impl<M: StateMachine> Clone for Service<M> {
    fn clone(&self) -> Self {
        Service { replica: self.replica.clone() }
    }
}

impl<M: StateMachine> Serve for Service<M> {
    type Req = Request<M::Command>;
    type Resp = Response<M::Output>;

    async fn serve(self, _: Context, request: Self::Req) -> Result<Self::Resp, ServerError> {
        Ok(self.replica.execute(request).await)
    }
}
