//! The cluster and its members.
//!
//! A server's number is its member ID: s3 has ID 3.

use crate::etcd::messages::{
    AlarmMember, AlarmRequest, AlarmResponse, DefragmentRequest, DefragmentResponse, HashKVRequest,
    HashKVResponse, HashRequest, HashResponse, Member, MemberIdRequest, MembersResponse, MoveLeaderRequest,
    MoveLeaderResponse, StatusResponse,
};
use crate::etcd::node::{Node, ServerContext};
use crate::etcd::status::{Code, Status};
use kv_cluster::protocol::NodeStatus;
use kv_store::{Keys, Revision, Store};
use labrpc::context;
use raftlab_types::Server;
use xxhash_rust::xxh3::Xxh3;

/// The etcd version whose behaviour is implemented. Kubernetes relies on progress notifications starting with 3.4.31.
pub(crate) const VERSION: &str = "3.4.34";
/// The alarm for a full disk.
const NO_SPACE: i32 = 1;
/// The number of pairs to hash before yielding to other tasks.
const HASH_BATCH: usize = 1_000;

fn member_id(id: u64) -> Result<Server, Status> {
    let server = u8::try_from(id).ok().filter(|id| *id > 0).map(Server);
    server.ok_or_else(|| Status::new(Code::NotFound, "etcdserver: member not found"))
}

impl<N: Node> ServerContext<N> {
    async fn node_status(&self) -> NodeStatus {
        self.node.clone().status(context()).await
    }

    pub(crate) async fn members(&self) -> Result<MembersResponse, Status> {
        let (known, clients) = (self.node_status().await, self.node.addresses().await);
        let members = known.members.into_iter().map(|member| Member {
            ID: member.server.0.into(),
            name: member.server.to_string(),
            peerURLs: vec![format!("http://{}", member.address)],
            clientURLs: clients.get(&member.server).cloned().into_iter().collect(),
            isLearner: !member.votes,
        });
        Ok(MembersResponse { header: self.current_header(), members: members.collect() })
    }

    async fn find_member(&self, server: Server) -> Result<kv_cluster::protocol::Member, Status> {
        let mut members = self.node_status().await.members.into_iter();
        let found = members.find(|member| member.server == server);
        found.ok_or_else(|| Status::new(Code::NotFound, "etcdserver: member not found"))
    }

    pub(crate) async fn remove(&self, member: &MemberIdRequest) -> Result<MembersResponse, Status> {
        let server = self.find_member(member_id(member.ID)?).await?.server;
        self.node.clone().leave(context(), server).await?;
        self.members().await
    }

    /// Learners are promoted automatically as soon as they have caught up, so this call always fails.
    pub(crate) async fn promote(&self, member: &MemberIdRequest) -> Result<MembersResponse, Status> {
        let text = if self.find_member(member_id(member.ID)?).await?.votes {
            "etcdserver: can only promote a learner member"
        } else {
            "etcdserver: can only promote a learner member which is in sync with leader"
        };
        Err(Status::new(Code::FailedPrecondition, text))
    }

    pub(crate) async fn status(&self) -> Result<StatusResponse, Status> {
        let known = self.node_status().await;
        let learns = known.members.iter().any(|member| member.server == self.me && !member.votes);
        let no_leader = known.leader.is_none().then(|| "etcdserver: no leader".to_owned());
        let full = self.node.full_disks().await.into_iter();
        let alarms = full.map(|server| format!("memberID:{} alarm:NOSPACE ", server.0));
        let bytes = self.with_store(Store::bytes)? as i64;
        Ok(StatusResponse {
            header: self.current_header(),
            version: VERSION.to_owned(),
            dbSize: bytes,
            leader: known.leader.map_or(0, |leader| leader.0.into()),
            raftIndex: known.commit_index,
            raftTerm: known.term,
            raftAppliedIndex: known.applied_index,
            errors: no_leader.into_iter().chain(alarms).collect(),
            dbSizeInUse: bytes,
            isLearner: learns,
        })
    }

    /// A full disk is the only alarm. It clears automatically when space is available again.
    pub(crate) async fn alarm(&self, request: &AlarmRequest) -> Result<AlarmResponse, Status> {
        if request.action == 1 {
            return Err(Status::unsupported(
                "alarms cannot be changed by clients: the server raises NOSPACE while its disk is nearly \
                 full",
            ));
        }
        let asks_for_it = request.action == 0 && [0, NO_SPACE].contains(&request.alarm);
        let full = if asks_for_it { self.node.full_disks().await } else { Vec::new() };
        let alarm = |server: Server| AlarmMember { memberID: server.0.into(), alarm: NO_SPACE };
        Ok(AlarmResponse { header: self.current_header(), alarms: full.into_iter().map(alarm).collect() })
    }

    /// Truncates the log. There is no database file to defragment.
    pub(crate) async fn defragment(&self, _: &DefragmentRequest) -> Result<DefragmentResponse, Status> {
        self.node.clone().snapshot(context()).await?;
        Ok(DefragmentResponse { header: None })
    }

    pub(crate) async fn hash(&self, _: &HashRequest) -> Result<HashResponse, Status> {
        let revision = self.with_store(Store::revision)?;
        Ok(HashResponse { header: self.header(revision), hash: self.hash_at(revision).await? })
    }

    /// Returns a hash that is identical on all servers that have applied the same entries.
    pub(crate) async fn hash_pairs(&self, upto: &HashKVRequest) -> Result<HashKVResponse, Status> {
        let (last, compacted) = self.with_store(|store| (store.revision(), store.compacted()))?;
        let hash = self.hash_at(if upto.revision > 0 { upto.revision } else { last }).await?;
        let compact_revision = if compacted > 0 { compacted } else { -1 };
        Ok(HashKVResponse { header: self.header(last), hash, compact_revision })
    }

    async fn hash_at(&self, revision: Revision) -> Result<u32, Status> {
        let (mut hash, mut keys) = (Xxh3::new(), Keys::all());
        loop {
            let pairs = self.with_store(|store| store.page(&keys, revision, HASH_BATCH))??;
            let Some(last) = pairs.last() else { return Ok(hash.digest() as u32) };
            keys = keys.after(&last.key);
            for pair in &pairs {
                for text in [&pair.key, &pair.value] {
                    hash.update(&(text.len() as u64).to_le_bytes());
                    hash.update(text);
                }
                for number in [pair.created, pair.modified, pair.version, pair.lease] {
                    hash.update(&number.to_le_bytes());
                }
            }
            tokio::task::yield_now().await;
        }
    }

    pub(crate) async fn move_leader(&self, to: &MoveLeaderRequest) -> Result<MoveLeaderResponse, Status> {
        let bad = || Status::new(Code::FailedPrecondition, "etcdserver: bad leader transferee");
        let server = member_id(to.targetID).map_err(|_| bad())?;
        if !self.find_member(server).await.map_err(|_| bad())?.votes {
            return Err(bad());
        }
        // Any server forwards the request to the leader. etcd's tools send it to the leader anyway.
        self.node.clone().transfer(context(), Some(server)).await?;
        Ok(MoveLeaderResponse { header: self.current_header() })
    }
}
