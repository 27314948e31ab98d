//! The address of a `kv service run`, which other instances may take over and hand back.
//!
//! Invariant: an instance does not restore an address whose last deletion was announced, or left
//! its lease alive. It may be paused between any two requests, so each write has a condition.

use crate::Failure;
use crate::requester::Requester;
use kv_cluster::protocol::Events;
use kv_store::{
    Bytes, Command, Compare, Delete, Event, Keys, LeaseId, Operand, Operation, Put, Relation,
    Revision, Txn,
};
use labrpc::context;
use std::time::Duration;
use tokio::time::sleep;

/// How long a server may hold the request that watches the address.
const MAX_WATCH_TIME: Duration = Duration::from_secs(4);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// What the events so far say about the address.
#[derive(Clone, Copy, PartialEq)]
enum State {
    Registered,
    /// A deregistration has been [announced](kv_cluster::services::announce_deregistration).
    Leaving,
    /// It was deleted with another instance's lease.
    Expired,
    Deregistered,
}

pub(crate) struct Registration<'a> {
    pub(crate) requester: &'a Requester,
    pub(crate) key: Bytes,
    pub(crate) address: &'a str,
    /// This instance's lease.
    pub(crate) lease: LeaseId,
}

impl Registration<'_> {
    /// Registers the address again whenever another instance has taken it over, and has then ended.
    /// No failure ends the command: only the loss of its own lease does.
    pub(crate) async fn keep(&self, registered_at: Revision) -> ! {
        let mut state = State::Registered;
        let mut from = Some(registered_at + 1);
        loop {
            match self.follow(state, from).await {
                Ok((new_state, next)) => {
                    state = new_state;
                    from = Some(next);
                }
                Err(Failure::Cluster(_)) => sleep(RETRY_DELAY).await,
                Err(_) => {
                    // The revision may have been compacted, so continue with the current one.
                    state = State::Registered;
                    from = None;
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Acts on the next events. Returns the state after them, and the revision to continue at.
    async fn follow(
        &self,
        mut state: State,
        from: Option<Revision>,
    ) -> Result<(State, Revision), Failure> {
        let wait = match state {
            State::Expired => Duration::ZERO,
            _ => MAX_WATCH_TIME.min(self.requester.timeout / 2),
        };
        let keys = Keys::One(self.key.clone());
        let Events { events, next } =
            self.requester.events(&keys, from, wait.as_millis() as u64).await?;

        // The news of the expiry may have been old, so act only if nothing has followed it.
        if state == State::Expired && events.is_empty() {
            self.write_if(Operand::Version(0), self.put(self.lease)).await?;
            return Ok((State::Registered, next));
        }

        for event in &events {
            state = self.state_after(state, event).await?;
        }
        if state == State::Deregistered && !events.is_empty() {
            // This instance may have restored the address before it saw these events.
            let delete = Operation::Delete(Delete { keys, previous: false });
            self.write_if(Operand::Lease(self.lease), delete).await?;
        }
        Ok((state, next))
    }

    async fn state_after(&self, state: State, event: &Event) -> Result<State, Failure> {
        Ok(match event {
            Event::Put(pair, Some(previous))
                if pair.lease == previous.lease && pair.value == previous.value =>
            {
                State::Leaving
            }
            // This instance's own late write does not cancel a deregistration.
            Event::Put(pair, _) if state == State::Deregistered && pair.lease == self.lease => {
                state
            }
            Event::Put(..) => State::Registered,
            Event::Delete(_, _, Some(deleted)) if state != State::Leaving && deleted.lease != 0 => {
                // Earlier versions and plain deletes announce nothing, but they leave the lease.
                let ttl =
                    self.requester.ask(async |node| node.remaining(context(), deleted.lease).await);
                if ttl.await?.is_some() { State::Deregistered } else { State::Expired }
            }
            Event::Delete(..) => State::Deregistered,
        })
    }

    /// Hands the address to an earlier instance, if this one still has it.
    pub(crate) async fn hand_back(&self, earlier_lease: LeaseId) {
        // This fails if the earlier instance has ended.
        let _ = self.write_if(Operand::Lease(self.lease), self.put(earlier_lease)).await;
    }

    fn put(&self, lease: LeaseId) -> Operation {
        Operation::Put(Put { lease: Some(lease), ..Put::new(&self.key[..], self.address) })
    }

    async fn write_if(&self, expected: Operand, write: Operation) -> Result<(), Failure> {
        let keys = Keys::One(self.key.clone());
        let compare = vec![Compare { keys, is: Relation::Equal, to: expected }];
        let txn = Txn { compare, success: vec![write], failure: Vec::new() };
        self.requester.execute(&Command::Do(Operation::Txn(txn))).await.map(drop)
    }
}
