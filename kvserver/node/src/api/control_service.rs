//! Answers the questions that servers ask each other about the cluster itself ([`ControlRpc`]): who
//! the members are, whether a restarted server may take part again, and whether an upgrade or a new
//! certificate authority is possible. The trait documents each call.

use crate::api::node_service::NodeService;
use crate::membership::migration::migration_blocker;
use crate::peers::address_book::Stage;
use crate::peers::admission::{Admission, CHECK_TIMEOUT};
use crate::peers::control::{ClusterView, ControlRpc, ControlRpcRequest, ControlRpcResponse};
use crate::peers::disk_history::{DiskHistory, DiskIdentity, PeerRefusal};
use crate::settings::Service;
use kv_cluster::handshake::ServerIdentity;
use kv_store::auth::Secret;
use raft::core::{Index, Server};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::time::Duration;
use tarpc::ServerError;
use tarpc::context::Context;
use tarpc::server::Serve;

impl ControlRpc for NodeService {
    async fn view(self, _: Context) -> ClusterView {
        let Admission { address_book, disks, .. } = &*self.admission;
        let members = self.router.engine.raft().members().all();
        let entries =
            address_book.entries().into_iter().filter(|(server, _)| members.contains(server));
        ClusterView {
            created: !matches!(address_book.stage(), Stage::New | Stage::Joining),
            initial_members: address_book.initial_members.clone(),
            addresses: entries.map(|(server, entry)| (server, entry.address)).collect(),
            disks: disks.all(address_book.me()),
            cluster: address_book.cluster.clone(),
        }
    }

    async fn stops(self, _: Context, server: Server, within_ms: u64) -> BTreeSet<Server> {
        self.members.permits.record(server, Duration::from_millis(within_ms), &self.admission.disks)
    }

    async fn service(self, _: Context) -> Service {
        self.admission.address_book.service
    }

    async fn may_return(
        self,
        _: Context,
        server: Server,
        identity: ServerIdentity,
        history: DiskHistory,
    ) -> Result<(), PeerRefusal> {
        self.admission.check(server, &identity, Some(&history), None, CHECK_TIMEOUT * 3 / 4).await
    }

    async fn confirmed(self, _: Context, server: Server, identity: DiskIdentity, index: Index) {
        self.admission.disks.confirm(server, Some(identity), index);
    }

    async fn cannot_migrate(self, _: Context) -> Option<String> {
        migration_blocker(&self.settings)
    }

    async fn cannot_rotate(self, _: Context) -> Option<String> {
        self.issuer.rotation_blocker()
    }

    async fn authority_key(self, _: Context) -> Option<Secret<String>> {
        self.issuer.authority()?.shareable_key()
    }
}

/// The service for an applicant: a server that asks to join and has not been added yet. It may only
/// ask for the cluster's members and service.
#[derive(Clone)]
pub(crate) struct ApplicantService(pub(crate) NodeService);

impl Serve for ApplicantService {
    type Req = ControlRpcRequest;
    type Resp = ControlRpcResponse;

    async fn serve(self, context: Context, request: Self::Req) -> Result<Self::Resp, ServerError> {
        match request {
            ControlRpcRequest::View {} | ControlRpcRequest::Service {} => {
                ControlRpc::serve(self.0).serve(context, request).await
            }
            _ => Err(ServerError::new(
                ErrorKind::PermissionDenied,
                "only members may make this call".to_owned(),
            )),
        }
    }
}
