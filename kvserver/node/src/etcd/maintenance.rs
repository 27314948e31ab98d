//! etcd's Maintenance service, apart from snapshots.

use crate::access::audit::Attempt;
use crate::etcd::context::ServerContext;
use crate::etcd::encoded::off_thread;
use crate::etcd::members::member_id;
use crate::etcd::messages::{
    AlarmMember, AlarmRequest, AlarmResponse, DefragmentRequest, DefragmentResponse, HashKVRequest,
    HashKVResponse, HashRequest, HashResponse, MoveLeaderRequest, MoveLeaderResponse,
    StatusRequest, StatusResponse,
};
use crate::etcd::status::{Code, Status};
use kv_cluster::protocol::NodeRpc;
use kv_store::{CommandError, Requirement, Store};
use labrpc::context;
use raftlab_types::Server;

/// The etcd version whose behaviour is implemented. Kubernetes and `kubeadm` decide by it which
/// features to use.
pub(crate) const VERSION: &str = "3.5.30";
/// The version of the cluster, which has no patch level.
pub(crate) const CLUSTER_VERSION: &str = "3.5.0";
/// The alarm for a full disk or a reached memory quota.
const NO_SPACE: i32 = 1;
/// The alarm type in a request for all alarms.
const ANY_ALARM: i32 = 0;
// The actions of an alarm request.
const GET: i32 = 0;
const ACTIVATE: i32 = 1;

impl ServerContext {
    pub(crate) async fn status(&self, _: &StatusRequest) -> Result<StatusResponse, Status> {
        let status = self.node_status().await;
        let is_learner =
            status.members.iter().any(|member| member.server == self.me && !member.votes);
        let mut errors = Vec::new();
        if status.leader.is_none() {
            errors.push("etcdserver: no leader".to_owned());
        }
        for Server(id) in self.session.full_servers().await {
            errors.push(format!("memberID:{id} alarm:NOSPACE "));
        }
        let bytes = self.with_store(Store::bytes)? as i64;

        Ok(StatusResponse {
            header: self.current_header(),
            version: VERSION.to_owned(),
            dbSize: bytes,
            leader: status.leader.map_or(0, |leader| leader.0.into()),
            raftIndex: status.commit_index,
            raftTerm: status.term,
            raftAppliedIndex: status.applied_index,
            errors,
            dbSizeInUse: bytes,
            isLearner: is_learner,
        })
    }

    /// NOSPACE is the only alarm. It clears automatically when space is available again.
    pub(crate) async fn alarm(&self, request: &AlarmRequest) -> Result<AlarmResponse, Status> {
        let is_get = request.action == GET;
        let requirement = if is_get { Requirement::Login } else { Requirement::Root };
        self.authorize(Attempt::new("call Alarm", requirement)).await?;
        if request.action == ACTIVATE {
            return Err(Status::unsupported(
                "alarms cannot be changed by clients: the server raises NOSPACE while its disk is \
                 nearly full or its data has reached the memory quota",
            ));
        }

        let wants_alarms = is_get && matches!(request.alarm, ANY_ALARM | NO_SPACE);
        let full_servers =
            if wants_alarms { self.session.full_servers().await } else { Vec::new() };
        let alarm_for = |server: Server| AlarmMember { memberID: server.0.into(), alarm: NO_SPACE };
        Ok(AlarmResponse {
            header: self.current_header(),
            alarms: full_servers.into_iter().map(alarm_for).collect(),
        })
    }

    /// Truncates the log. There is no database file to defragment.
    pub(crate) async fn defragment(
        &self,
        _: &DefragmentRequest,
    ) -> Result<DefragmentResponse, Status> {
        self.session.clone().snapshot(context()).await?;
        Ok(DefragmentResponse { header: None })
    }

    pub(crate) async fn hash(&self, _: &HashRequest) -> Result<HashResponse, Status> {
        let HashKVResponse { header, hash, .. } = self.hash_kv(&HashKVRequest::default()).await?;
        Ok(HashResponse { header, hash })
    }

    /// Returns the hash that etcd computes for the same history, so that it can verify a migration.
    pub(crate) async fn hash_kv(&self, request: &HashKVRequest) -> Result<HashKVResponse, Status> {
        let (_permit, history) = self.collect_history().await?;
        let last_revision = history.head.revision;
        let compacted = history.head.compacted;
        let revision = if request.revision > 0 { request.revision } else { last_revision };

        // Check the revision on the other thread too, because even dropping the history takes too
        // long for the server's thread.
        let work = move || {
            if revision < compacted {
                Err(CommandError::Compacted(compacted))
            } else if revision > last_revision {
                Err(CommandError::Future(last_revision))
            } else {
                Ok(history.hash(revision))
            }
        };
        let hash = off_thread(work).await??;
        // etcd reports -1 if nothing has been compacted.
        let compact_revision = if compacted > 0 { compacted } else { -1 };
        Ok(HashKVResponse { header: self.header(last_revision), hash, compact_revision })
    }

    pub(crate) async fn move_leader(
        &self,
        request: &MoveLeaderRequest,
    ) -> Result<MoveLeaderResponse, Status> {
        let bad_transferee_error =
            || Status::new(Code::FailedPrecondition, "etcdserver: bad leader transferee");
        let server = member_id(request.targetID).map_err(|_| bad_transferee_error())?;
        let members = self.node_status().await.members;
        if !members.iter().any(|member| member.server == server && member.votes) {
            return Err(bad_transferee_error());
        }

        // Any server forwards the request to the leader. etcd's tools send it to the leader anyway.
        self.session.clone().transfer(context(), Some(server)).await?;
        Ok(MoveLeaderResponse { header: self.current_header() })
    }
}
