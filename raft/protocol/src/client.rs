//! Sends commands to a group, and retries them until its leader answers.

use crate::StateMachine;
use crate::messages::{Request, Response, SessionId};
use protocol::{Node, Server};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::rc::Rc;
use std::time::Duration;
use tarpc::client::stub::Stub;
use tokio::time::{sleep, timeout};

/// Longer than a leader needs to notice that it is cut off. In case the network is merely slow,
/// each round of timeouts adds this much, up to the limit of a call.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Executes commands on a group. The group remembers every client for good, so keep one and clone
/// it.
pub struct Client<M> {
    state: Rc<State>,
    machine: PhantomData<M>,
}

struct State {
    node: Node,
    group: Vec<Server>,
    session: SessionId,
    /// The position in `group` of the server to try first.
    leader: Cell<usize>,
    next_number: Cell<u64>,
    /// The numbers of the requests that are in progress.
    pending: RefCell<BTreeSet<u64>>,
}

/// Ends a request, even if its future is dropped.
struct Pending<'a> {
    state: &'a State,
    number: u64,
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.state.pending.borrow_mut().remove(&self.number);
    }
}

impl<M> Clone for Client<M> {
    fn clone(&self) -> Self {
        Client { state: self.state.clone(), machine: PhantomData }
    }
}

impl<M: StateMachine> Client<M> {
    /// Creates a client on any node, including a server of this or another group.
    ///
    /// # Panics
    /// Panics if the group is empty.
    #[track_caller]
    pub fn new(node: &Node, group: &[Server]) -> Client<M> {
        assert!(!group.is_empty(), "cannot create a client: the group has no servers");
        let state = State {
            node: node.clone(),
            group: group.to_vec(),
            session: SessionId { node: node.id(), nonce: node.random(0..=u64::MAX) },
            leader: Cell::new(0),
            next_number: Cell::new(0),
            pending: RefCell::default(),
        };
        Client { state: Rc::new(state), machine: PhantomData }
    }

    /// Executes a command exactly once, and returns its result. It waits for as long as the group
    /// has no majority. If the future is dropped, the command takes effect at most once.
    ///
    /// A server panics if the command is too large for a log entry, which holds 12 MiB.
    pub async fn execute(&self, command: M::Command) -> M::Output {
        let State { node, group, session, leader, next_number, pending } = &*self.state;

        // Number the request, so that the group can recognize a retry.
        let number = next_number.get();
        next_number.set(number + 1);
        pending.borrow_mut().insert(number);
        let _pending = Pending { state: &self.state, number };
        let oldest_pending = pending.borrow().first().copied().unwrap_or(number);
        let request = Request { command, session: *session, number, oldest_pending };

        // Start with the last leader. After a failure, follow the hint or try the next server.
        let mut position = leader.get();
        let mut timeouts = 0;
        loop {
            let limit = ATTEMPT_TIMEOUT * (1 + timeouts / group.len() as u32);
            let stub = node.connect::<_, Response<M::Output>>(group[position]);
            let call = stub.call(protocol::context(), request.clone());
            let hint = match timeout(limit, call).await {
                Ok(Ok(Response::Done(output))) => {
                    leader.set(position);
                    return output;
                }
                Ok(Ok(Response::NotLeader { leader })) => leader,
                Ok(Err(_)) => None,
                Err(_) => {
                    timeouts += 1;
                    None
                }
            };
            let hinted_position = group.iter().position(|server| Some(*server) == hint);
            position = hinted_position.unwrap_or((position + 1) % group.len());
            sleep(RETRY_DELAY).await;
        }
    }
}
