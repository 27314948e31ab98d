//! Locks and elections. Both use keys of the form `NAME/LEASE`: the oldest key under a name
//! identifies the holder.
//!
//! The keys under a name form a queue, ordered by the revision at which they were created. An
//! election is a lock whose key also has a value; its "leader" is the holder, not Raft's leader.
//!
//! Invariant: a client is told that it holds the lock only if its key was the oldest at a revision
//! confirmed by a majority. A key is deleted along with its lease, so a holder that disappears
//! loses the lock.
//!
//! Each waiter watches only the key just before its own, so a handover wakes one of them.

use crate::access::audit;
use crate::etcd::context::ServerContext;
use crate::etcd::convert::pair_message;
use crate::etcd::exchange::ResponseStream;
use crate::etcd::lease::NO_LEASE;
use crate::etcd::messages::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, LockRequest,
    LockResponse, ProclaimRequest, ProclaimResponse, ResignRequest, ResignResponse, UnlockRequest,
    UnlockResponse,
};
use crate::etcd::status::{Code, Status};
use crate::replication::Watcher;
use bytes::Bytes;
use kv_cluster::protocol::{Consistency, NodeError};
use kv_store::auth::{Access, Caller};
use kv_store::{
    Answer, Command, Compare, Delete, Done, Event, Field, Keys, LeaseId, Operand, Operation, Pair,
    Put, Read, Relation, Requirement, Revision, Txn,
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
    as_service_error(Status::invalid("\"leader\" field must be provided"))
}

/// etcd's services for locks and elections report an invalid request without its usual code.
fn as_service_error(mut error: Status) -> Status {
    if let Code::InvalidArgument | Code::NotFound = error.code {
        error.code = Code::Unknown;
    }
    error
}

/// Returns the key range under a name.
pub(super) fn queue_keys(name: &[u8]) -> Keys {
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

/// Returns the operation that deletes a key, unless it has been created again since.
fn delete_if_created(key: &Bytes, created: Revision) -> Operation {
    let compare = vec![compare_create_revision(key, created)];
    Operation::Txn(Txn { compare, success: vec![delete(key)], failure: vec![] })
}

/// Returns the read of the oldest key under a name, which is the holder's.
fn oldest_key(name: &[u8]) -> Read {
    let is_descending = false;
    Read {
        order: Some((Field::Created, is_descending)),
        limit: Some(1),
        ..Read::of(queue_keys(name))
    }
}

/// Returns the read of the key just before a position.
fn previous_key(position: &LeaderKey) -> Read {
    let is_descending = true;
    let order = Some((Field::Created, is_descending));
    Read { order, created: (None, Some(position.rev - 1)), ..oldest_key(&position.name) }
}

/// The front of a queue at one revision.
struct Front {
    revision: Revision,
    holder: Option<Pair>,
}

/// Where a call stands in its queue.
enum Standing {
    /// It waits for the holder with this key.
    Behind(kv_store::Bytes),
    Holder,
    /// Its key has been deleted, or is about to be.
    Gone,
}

impl Standing {
    fn of(position: &LeaderKey, holder: Option<Pair>) -> Standing {
        match holder {
            // A newer key can be at the front only if this position's key has been deleted.
            Some(holder) if holder.created > position.rev => Standing::Gone,
            Some(holder) if *holder.key == *position.key => Standing::Holder,
            Some(holder) => Standing::Behind(holder.key),
            None => Standing::Gone,
        }
    }
}

/// A call in a queue. Dropping it while it waits deletes its key, even if an earlier attempt has
/// created that. Otherwise its client would later hold the lock without knowing.
struct Candidate {
    ctx: ServerContext,
    position: LeaderKey,
    /// The value that the key had when the call joined the queue.
    value: kv_store::Bytes,
    standing: Standing,
    /// The revision at which `standing` was determined.
    revision: Revision,
}

impl Candidate {
    /// Waits until the call reaches the front of the queue.
    async fn wait_for_front(&mut self) -> Result<(), Status> {
        loop {
            let holder_key = match &self.standing {
                Standing::Behind(holder_key) => holder_key.clone(),
                Standing::Holder => return Ok(()),
                Standing::Gone => return Err(expired_error()),
            };

            // There is no previous key if it has just been deleted, or if one transaction has
            // created both the holder's and this one. Then the holder's key shows the change.
            let previous = self.ctx.read_keys(previous_key(&self.position), Consistency::Strong);
            let key = first_pair(previous.await?).map_or(holder_key, |previous| previous.key);
            let change = self.ctx.wait_for_change(Keys::One(key), self.revision);
            // A caller that may no longer write its key could not release the lock.
            let own_key = Keys::One((&self.position.key).into());
            let requirement = Requirement::Keys(Access::ReadWrite, &own_key);
            tokio::select! {
                changed = self.ctx.session.while_authorized(requirement, change) => drop(changed?),
                () = self.ctx.wait_for_shutdown() => {
                    // Leave the queue now, and not in the background: the key must be gone before
                    // the client joins the queue again through another server.
                    self.leave().await?;
                    return Err(NodeError::Stopping.into());
                }
            }

            // The filter saves sorting the keys behind this one.
            let created = (None, Some(self.position.rev));
            let front = self.ctx.read_front(Read { created, ..oldest_key(&self.position.name) });
            let Front { revision, holder } = front.await?;
            self.standing = Standing::of(&self.position, holder);
            self.revision = revision;
        }
    }

    /// Deletes the key. That uses the server's rights, because the caller may have lost its own.
    fn leave(&mut self) -> impl Future<Output = Result<Answer, Status>> + use<> {
        self.standing = Standing::Gone;
        let session = self.ctx.session.clone();
        let removal = Command::Do(delete_if_created(&self.position.key, self.position.rev));
        async move {
            let result = session.node.router.execute_as(&Caller::Server, removal.clone()).await;
            if session.node.settings.audit {
                audit::record_command(&session.client, &Caller::Server, &removal, &result);
            }
            Ok(result??)
        }
    }
}

impl Drop for Candidate {
    fn drop(&mut self) {
        if let Standing::Behind(_) = self.standing {
            // If there is no leader, the key will be deleted when the lease expires.
            tokio::task::spawn_local(self.leave());
        }
    }
}

impl ServerContext {
    async fn change_queue(&self, operation: Operation) -> Result<Answer, Status> {
        self.execute_operation(operation).await.map_err(as_service_error)
    }

    async fn read_front(&self, read: Read) -> Result<Front, Status> {
        let answer = self.read_keys(read, Consistency::Strong).await?;
        Ok(Front { revision: answer.revision, holder: first_pair(answer) })
    }

    /// Waits until one of these keys may have changed after a revision. Returns the first events,
    /// or none if they are unavailable: then a read shows the current state, or the error.
    async fn wait_for_change(&self, keys: Keys, after: Revision) -> Result<Vec<Event>, Status> {
        let caller = self.authorize(Requirement::Login).await?;
        let mut watcher = Watcher::new(keys, after + 1).for_caller(caller);
        Ok(watcher.events(self.replica()?).await.unwrap_or_default())
    }

    /// Grants a lease if the caller has named none. A key without one would hold the lock forever.
    async fn ensure_lease(&self, mut lease: LeaseId) -> Result<LeaseId, Status> {
        if lease == NO_LEASE {
            (lease, _) = self.create_lease(NO_LEASE, LEASE_SECONDS).await?;
        }
        Ok(lease)
    }

    /// Adds this lease to the queue under a name, or takes over its existing position.
    async fn enqueue(
        &self,
        name: &Bytes,
        lease: LeaseId,
        value: &Bytes,
    ) -> Result<Candidate, Status> {
        let lease = self.ensure_lease(lease).await?;
        let suffix = format!("/{}", kv_cluster::json::format_lease_id(lease));
        let key = Bytes::from([&name[..], suffix.as_bytes()].concat());

        // Create the key if it is missing, which means that its create revision is 0. In any case,
        // read it and the holder's.
        let put = Put {
            key: (&key).into(),
            value: Some(value.into()),
            lease: Some(lease),
            previous: false,
        };
        let reads = [Read::of(Keys::One((&key).into())), oldest_key(name)].map(Operation::Read);
        let txn = Txn {
            compare: vec![compare_create_revision(&key, 0)],
            success: [Operation::Put(put)].into_iter().chain(reads.clone()).collect(),
            failure: reads.into(),
        };

        let Answer { revision, done } = self.change_queue(Operation::Txn(txn)).await?;
        let Done::Txn(_, mut answers) = done else { return Err(expired_error()) };
        let holder = answers.pop().and_then(first_pair);
        let own = answers.pop().and_then(first_pair).ok_or_else(expired_error)?;
        let position = LeaderKey { name: name.clone(), key, rev: own.created, lease };
        let standing = Standing::of(&position, holder);
        Ok(Candidate { ctx: self.clone(), position, value: own.value, standing, revision })
    }

    pub(crate) async fn lock(&self, lock: &LockRequest) -> Result<LockResponse, Status> {
        let mut candidate = self.enqueue(&lock.name, lock.lease, &Bytes::new()).await?;
        candidate.wait_for_front().await?;
        let key = candidate.position.key.clone();
        Ok(LockResponse { header: self.header(candidate.revision), key })
    }

    pub(crate) async fn unlock(&self, request: &UnlockRequest) -> Result<UnlockResponse, Status> {
        let answer = self.change_queue(delete(&request.key)).await?;
        Ok(UnlockResponse { header: self.header(answer.revision) })
    }

    /// Joins an election with a value, and waits until the caller is its leader.
    pub(crate) async fn campaign(
        &self,
        campaign: &CampaignRequest,
    ) -> Result<CampaignResponse, Status> {
        let CampaignRequest { name, lease, value } = campaign;
        let mut candidate = self.enqueue(name, *lease, value).await?;
        // Like etcd, report the revision at which the call has joined the queue.
        let header = self.header(candidate.revision);

        // An earlier attempt may have stored another value.
        if *candidate.value != **value {
            self.update_candidate(&candidate.position, value).await?;
        }

        candidate.wait_for_front().await?;
        Ok(CampaignResponse { header, leader: Some(candidate.position.clone()) })
    }

    /// Updates the value of a candidate's key. Returns the revision.
    async fn update_candidate(
        &self,
        leader: &LeaderKey,
        value: &Bytes,
    ) -> Result<Revision, Status> {
        let key = (&leader.key).into();
        let lease = Some(self.ensure_lease(leader.lease).await?);
        let put = Put { key, value: Some(value.into()), lease, previous: false };
        let compare = vec![compare_create_revision(&leader.key, leader.rev)];
        let txn = Txn { compare, success: vec![Operation::Put(put)], failure: vec![] };
        let answer = self.change_queue(Operation::Txn(txn)).await?;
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
        let answer = self.change_queue(delete_if_created(&leader.key, leader.rev)).await?;
        Ok(ResignResponse { header: self.header(answer.revision) })
    }

    pub(crate) async fn leader(&self, election: &LeaderRequest) -> Result<LeaderResponse, Status> {
        let Front { revision, holder } = self.read_front(oldest_key(&election.name)).await?;
        let kv = holder.map(pair_message).ok_or_else(no_leader_error)?;
        Ok(LeaderResponse { header: self.header(revision), kv: Some(kv) })
    }

    /// Streams the current leader's pair, followed by every change.
    pub(crate) async fn observe(
        &self,
        name: Bytes,
        responses: &mut impl ResponseStream,
    ) -> Result<(), Status> {
        let mut last_sent = None;
        let mut front = self.read_front(oldest_key(&name)).await?;
        loop {
            let Front { revision, holder } = front;
            // While there is a leader, the other candidates do not matter.
            let keys = match &holder {
                Some(holder) => Keys::One(holder.key.clone()),
                None => queue_keys(&name),
            };
            let leader = holder.map(pair_message);
            if leader.is_some() && leader != last_sent {
                responses
                    .send(LeaderResponse { header: self.header(revision), kv: leader.clone() })
                    .await?;
                last_sent = leader;
            }

            let events = tokio::select! {
                events = self.wait_for_change(keys, revision) => events?,
                () = responses.disconnected() => return Ok(()),
            };
            // Take a new value from its event, because a read might already show a later one.
            front = match events.chunk_by(|a, b| a.revision() == b.revision()).next() {
                Some([Event::Put(new, _)]) => {
                    Front { revision: new.modified, holder: Some(new.clone()) }
                }
                _ => self.read_front(oldest_key(&name)).await?,
            };
        }
    }
}
