//! Names the kind of an etcd call for the [metrics](kv_http::metrics::Requests).

use crate::etcd::messages::TxnRequest;
use kv_http::metrics::RequestKind;

/// Returns `None` for health checks, and for services that do not exist.
pub(super) fn request_kind(full_name: &str) -> Option<RequestKind> {
    Some(match full_name.split_once('/')? {
        ("etcdserverpb.KV", "Range") | ("v3electionpb.Election", "Leader") => RequestKind::Get,
        ("etcdserverpb.KV", "Put") | ("v3electionpb.Election", "Proclaim") => RequestKind::Put,
        ("etcdserverpb.KV", "Txn") => RequestKind::Txn,
        ("etcdserverpb.KV", "DeleteRange")
        | ("v3lockpb.Lock", "Unlock")
        | ("v3electionpb.Election", "Resign") => RequestKind::Delete,
        ("etcdserverpb.Lease", "LeaseTimeToLive" | "LeaseLeases") => RequestKind::LeaseRead,
        ("etcdserverpb.Lease", _) => RequestKind::Lease,
        ("etcdserverpb.Watch", _) | ("v3electionpb.Election", "Observe") => RequestKind::Watch,
        ("v3lockpb.Lock" | "v3electionpb.Election", _) => RequestKind::Lock,
        ("etcdserverpb.Auth", _) => RequestKind::Auth,
        ("etcdserverpb.KV" | "etcdserverpb.Cluster" | "etcdserverpb.Maintenance", _) => {
            RequestKind::Admin
        }
        _ => return None,
    })
}

/// Whether a method is a stream of requests, which its handler counts one by one.
pub(super) fn carries_many_requests(full_name: &str) -> bool {
    matches!(full_name, "etcdserverpb.Watch/Watch" | "etcdserverpb.Lease/LeaseKeepAlive")
}

pub(super) fn only_reads(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).all(|operation| {
        operation.request_range.is_some() || operation.request_txn.as_ref().is_some_and(only_reads)
    })
}
