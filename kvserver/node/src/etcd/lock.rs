//! Locks and elections. Both use keys of the form `NAME/LEASE`: the oldest key under a name
//! identifies the holder.
//!
//! The keys under a name form a queue, ordered by the revision at which they were created. An
//! election is a lock whose key also has a value; its "leader" is the holder, not Raft's leader.
//!
//! Invariant: a client is told that it holds the lock only if its key was the oldest at a revision
//! confirmed by a majority. A key is deleted along with its lease, so a holder that disappears
//! loses the lock.

use crate::etcd::context::ServerContext;
use crate::etcd::convert::pair_message;
use crate::etcd::exchange::{RequestStream, ResponseStream};
use crate::etcd::lease::NO_LEASE;
use crate::etcd::messages::{
    CampaignRequest, CampaignResponse, KeyValue, LeaderKey, LeaderRequest, LeaderResponse,
    LockRequest, LockResponse, ProclaimRequest, ProclaimResponse, ResignRequest, ResignResponse,
    UnlockRequest, UnlockResponse,
};
use crate::etcd::status::{Code, Status};
use crate::replication::Watcher;
use bytes::Bytes;
use kv_cluster::protocol::{Consistency, NodeError};
use kv_store::{
    Answer, Compare, Delete, Done, Field, Keys, LeaseId, Operand, Operation, Pair, Put, Read,
    Relation, Requirement, Revision, Txn,
};

/// The TTL of the lease that the server grants when the caller does not supply one.
const LEASE_SECONDS: i64 = 60;

fn expired_error() -> Status {
    Status::new(Code::Unknown, "mutex: session is expired")
}

fn no_leader_error() -> Status {
    Status::new(Code::Unknown, "election: no leader")
}

fn not_leader_error() -> Status {
    Status::new(Code::Unknown, "election: not leader")
}

fn missing_leader_key_error() -> Status {
    Status::invalid("\"leader\" field must be provided")
}

/// Returns the key range under a name.
fn queue_keys(name: &[u8]) -> Keys {
    Keys::with_prefix(&[name, b"/"].concat())
}

/// Returns the first pair in the answer to a read.
fn first_pair(answer: Answer) -> Option<Pair> {
    match answer.done {
        Done::Read(result) => result.pairs.into_iter().next(),
        _ => None,
    }
}

/// Returns a condition that holds if the key was created at this revision.
fn compare_create_revision(key: &Bytes, created: Revision) -> Compare {
    Compare { keys: Keys::One(key.into()), is: Relation::Equal, to: Operand::Created(created) }
}

fn delete(key: &Bytes) -> Operation {
    Operation::Delete(Delete { keys: Keys::One(key.into()), previous: false })
}

/// A position in the queue for a lock. Dropping it while waiting deletes the key.
struct QueuePosition {
    ctx: ServerContext,
    key: Bytes,
    created: Revision,
    lease: LeaseId,
    /// Whether this call created the key and has not yet acquired the lock.
    delete_on_drop: bool,
}

impl QueuePosition {
    /// Returns the operation that gives up this position.
    fn delete_operation(&self) -> Operation {
        let compare = vec![compare_create_revision(&self.key, self.created)];
        Operation::Txn(Txn { compare, success: vec![delete(&self.key)], failure: vec![] })
    }
}

impl Drop for QueuePosition {
    fn drop(&mut self) {
        if self.delete_on_drop {
            let ctx = self.ctx.clone();
            let removal = self.delete_operation();
            tokio::task::spawn_local(async move {
                // If there is no leader, the key will be deleted when the lease expires.
                let _ = ctx.execute_operation(removal).await;
            });
        }
    }
}

impl ServerContext {
    /// Reads the oldest key under a name, which is the holder's. Also returns the read's revision.
    async fn read_holder(&self, name: &[u8]) -> Result<(Revision, Option<Pair>), Status> {
        let is_descending = false;
        let order = Some((Field::Created, is_descending));
        let read = Read { order, limit: Some(1), ..Read::of(queue_keys(name)) };
        let answer = self.read_keys(read, Consistency::Strong).await?;
        Ok((answer.revision, first_pair(answer)))
    }

    /// Adds this lease to the queue under a name, or returns its existing position.
    async fn enqueue(
        &self,
        name: &[u8],
        mut lease: LeaseId,
        value: &Bytes,
    ) -> Result<QueuePosition, Status> {
        if lease == NO_LEASE {
            (lease, _) = self.create_lease(NO_LEASE, LEASE_SECONDS).await?;
        }
        let suffix = format!("/{}", kv_cluster::json::format_lease_id(lease));
        let key = Bytes::from([name, suffix.as_bytes()].concat());

        // Create the key, or read it if it exists. A missing key has the create revision 0.
        let put = Put {
            key: (&key).into(),
            value: Some(value.into()),
            lease: Some(lease),
            previous: false,
        };
        let txn = Txn {
            compare: vec![compare_create_revision(&key, 0)],
            success: vec![Operation::Put(put)],
            failure: vec![Operation::Read(Read::of(Keys::One((&key).into())))],
        };

        let answer = self.execute_operation(Operation::Txn(txn)).await?;
        let revision = answer.revision;
        let Done::Txn(is_new, answers) = answer.done else { return Err(expired_error()) };
        let existing = answers.into_iter().next().and_then(first_pair);
        let created = if is_new { revision } else { existing.ok_or_else(expired_error)?.created };
        Ok(QueuePosition { ctx: self.clone(), key, created, lease, delete_on_drop: is_new })
    }

    /// Waits until this position reaches the front of the queue.
    async fn wait_for_front(
        &self,
        name: &[u8],
        position: &mut QueuePosition,
    ) -> Result<(), Status> {
        loop {
            let (revision, holder) = self.read_holder(name).await?;
            // A newer key can be at the front only if this position's key has been deleted.
            let holder = match holder {
                Some(holder) if holder.created <= position.created => holder,
                _ => return Err(expired_error()),
            };
            if *holder.key == *position.key {
                let is_same_position = holder.created == position.created;
                return if is_same_position { Ok(()) } else { Err(expired_error()) };
            }

            // Wait until the holder's key changes.
            let caller = self.authorize(Requirement::Login).await?;
            let mut watcher = Watcher::new(Keys::One(holder.key), revision + 1).for_caller(caller);
            let replica = self.replica()?;
            tokio::select! {
                // The result does not matter, because the next read shows the current holder.
                _ = watcher.events(replica) => {}
                () = self.wait_for_shutdown() => {
                    // Leave the queue now, and not in the background: the key must be gone before
                    // the client joins the queue again through another server.
                    if position.delete_on_drop {
                        position.delete_on_drop = false;
                        self.execute_operation(position.delete_operation()).await?;
                    }
                    return Err(NodeError::Stopping.into());
                }
            }
        }
    }

    pub(crate) async fn lock(&self, lock: &LockRequest) -> Result<LockResponse, Status> {
        let mut position = self.enqueue(&lock.name, lock.lease, &Bytes::new()).await?;
        self.wait_for_front(&lock.name, &mut position).await?;
        position.delete_on_drop = false;
        Ok(LockResponse { header: self.current_header(), key: position.key.clone() })
    }

    pub(crate) async fn unlock(&self, request: &UnlockRequest) -> Result<UnlockResponse, Status> {
        let answer = self.execute_operation(delete(&request.key)).await?;
        Ok(UnlockResponse { header: self.header(answer.revision) })
    }

    /// Joins an election with a value, and waits until the caller is its leader.
    pub(crate) async fn campaign(
        &self,
        campaign: &CampaignRequest,
    ) -> Result<CampaignResponse, Status> {
        let CampaignRequest { name, lease, value } = campaign.clone();
        let mut position = self.enqueue(&name, lease, &value).await?;
        let leader = LeaderKey {
            name,
            key: position.key.clone(),
            rev: position.created,
            lease: position.lease,
        };

        // `enqueue` stores the value only in a key that it creates, so update an existing one.
        let is_new_key = position.delete_on_drop;
        if !is_new_key {
            self.update_candidate(&leader, &value).await?;
        }

        self.wait_for_front(&leader.name, &mut position).await?;
        position.delete_on_drop = false;
        Ok(CampaignResponse { header: self.current_header(), leader: Some(leader) })
    }

    /// Updates the value of a candidate's key. Returns the revision.
    async fn update_candidate(
        &self,
        leader: &LeaderKey,
        value: &Bytes,
    ) -> Result<Revision, Status> {
        let key = (&leader.key).into();
        let put =
            Put { key, value: Some(value.into()), lease: Some(leader.lease), previous: false };
        let compare = vec![compare_create_revision(&leader.key, leader.rev)];
        let txn = Txn { compare, success: vec![Operation::Put(put)], failure: vec![] };
        let answer = self.execute_operation(Operation::Txn(txn)).await?;
        if matches!(answer.done, Done::Txn(true, _)) {
            Ok(answer.revision)
        } else {
            Err(not_leader_error())
        }
    }

    /// Lets the leader of an election change its value.
    pub(crate) async fn proclaim(
        &self,
        request: &ProclaimRequest,
    ) -> Result<ProclaimResponse, Status> {
        let leader = request.leader.as_ref().ok_or_else(missing_leader_key_error)?;
        Ok(ProclaimResponse {
            header: self.header(self.update_candidate(leader, &request.value).await?),
        })
    }

    /// Gives up the leadership of an election, unless it has already been lost.
    pub(crate) async fn resign(&self, request: &ResignRequest) -> Result<ResignResponse, Status> {
        let leader = request.leader.as_ref().ok_or_else(missing_leader_key_error)?;
        let compare = vec![compare_create_revision(&leader.key, leader.rev)];
        let txn = Txn { compare, success: vec![delete(&leader.key)], failure: vec![] };
        let answer = self.execute_operation(Operation::Txn(txn)).await?;
        Ok(ResignResponse { header: self.header(answer.revision) })
    }

    pub(crate) async fn leader(&self, election: &LeaderRequest) -> Result<LeaderResponse, Status> {
        let (revision, leader) = self.read_holder(&election.name).await?;
        let kv = leader.map(pair_message).ok_or_else(no_leader_error)?;
        Ok(LeaderResponse { header: self.header(revision), kv: Some(kv) })
    }

    /// Streams the current leader's pair, followed by every change.
    pub(crate) async fn observe(
        &self,
        mut requests: impl RequestStream,
        responses: &mut impl ResponseStream,
    ) -> Result<(), Status> {
        let LeaderRequest { name } = requests.single_message().await?;
        let mut last_sent: Option<KeyValue> = None;
        loop {
            let (revision, leader) = self.read_holder(&name).await?;
            let leader = leader.map(pair_message);
            if leader.is_some() && leader != last_sent {
                responses
                    .send(LeaderResponse { header: self.header(revision), kv: leader.clone() })
                    .await?;
                last_sent = leader;
            }

            let caller = self.authorize(Requirement::Login).await?;
            let mut watcher = Watcher::new(queue_keys(&name), revision + 1).for_caller(caller);
            let replica = self.replica()?;
            tokio::select! {
                // The result does not matter, because the next read shows the current leader.
                _ = watcher.events(replica) => {}
                () = responses.disconnected() => return Ok(()),
            }
        }
    }
}
