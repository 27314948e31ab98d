//! One server of a group: it applies the log, and answers clients while it leads.

use crate::messages::{Request, Response, SessionId};
use crate::{StateMachine, start_raft};
use labrpc::{decode, encode};
use protocol::{Node, Server};
use raft::core::{Index, Role};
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

/// A server's copy of the state machine. It keeps running if this handle is dropped.
pub struct Replica<M: StateMachine>(Rc<Shared<M>>);

struct Shared<M: StateMachine> {
    /// Empty while Raft starts, which is when it delivers the stored snapshot.
    raft: OnceCell<Raft>,
    state: RefCell<State<M>>,
    snapshot_index: Cell<Index>,
    applied: Notify,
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
    oldest_pending: u64,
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

    /// Returns `None` if the request has yet to be applied.
    fn response(&self, request: &Request<M::Command>) -> Option<Response<M::Output>> {
        let session = self.sessions.get(&request.session)?;
        if request.number < session.oldest_pending {
            // The client has stopped waiting.
            return Some(Response::NotLeader { leader: None });
        }
        session.outputs.get(&request.number).cloned().map(Response::Done)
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
                let (_, request, cause): (u8, _, _) = decode(&command).unwrap_or_else(Self::fail);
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
        Replica(self.0.clone())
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
        let replica = Replica(Rc::new(Shared {
            raft: OnceCell::new(),
            state: RefCell::new(State { machine: M::default(), sessions: BTreeMap::new() }),
            snapshot_index: Cell::new(0),
            applied: Notify::new(),
        }));
        let shared = replica.0.clone();
        let raft = start_raft(node, group, Box::new(move |delivery| shared.deliver(delivery)));
        replica.0.raft.get_or_init(|| raft);
        node.serve(Service(replica.clone()));
        replica
    }

    /// Whether this server believes that it leads. For a moment, several may.
    pub fn is_leader(&self) -> bool {
        self.raft().state().role == Role::Leader
    }

    /// Reads this server's copy, which may be stale even on the leader.
    pub fn inspect<T>(&self, read: impl FnOnce(&M) -> T) -> T {
        read(&self.0.state.borrow().machine)
    }

    fn raft(&self) -> &Raft {
        self.0.raft.get().expect("`start` has set it")
    }

    async fn execute(&self, request: Request<M::Command>) -> Response<M::Output> {
        let raft = self.raft();
        let find_response = || self.0.state.borrow().response(&request);
        // The first byte keeps a command from looking like one of Raft's own entries. The cause lets
        // the viewer follow a client into `apply`.
        let entry = (0_u8, &request, labrpc::current_cause());

        // Propose the request unless it has been applied. Then wait until it is, or until this
        // server no longer leads the term of the entry.
        if find_response().is_none()
            && let Ok((_, term)) = raft.propose(encode(&entry)).await
        {
            while find_response().is_none() && raft.get_state() == (term, true) {
                tokio::select! {
                    () = self.0.applied.notified() => {}
                    () = raft.moved() => {}
                }
            }
        }
        find_response().unwrap_or(Response::NotLeader { leader: raft.state().leader_id })
    }
}

struct Service<M: StateMachine>(Replica<M>);

impl<M: StateMachine> Clone for Service<M> {
    fn clone(&self) -> Self {
        Service(self.0.clone())
    }
}

impl<M: StateMachine> Serve for Service<M> {
    type Req = Request<M::Command>;
    type Resp = Response<M::Output>;

    async fn serve(self, _: Context, request: Self::Req) -> Result<Self::Resp, ServerError> {
        Ok(self.0.execute(request).await)
    }
}
