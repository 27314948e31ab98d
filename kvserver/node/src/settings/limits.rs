//! The limits for a request, which each server applies to the requests that it accepts.

use kv_cluster::protocol::MAX_REQUEST_BYTES;
use kv_store::MAX_OPERATIONS;

/// etcd's `--max-request-bytes` and `--max-txn-ops`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestLimits {
    /// The maximum size of a write, as encoded in the log.
    pub max_bytes: usize,
    /// The maximum number of conditions in a transaction, and of operations in each branch.
    pub max_txn_ops: usize,
}

impl Default for RequestLimits {
    fn default() -> RequestLimits {
        RequestLimits { max_bytes: MAX_REQUEST_BYTES, max_txn_ops: MAX_OPERATIONS }
    }
}

impl RequestLimits {
    /// Returns the maximum size of a gRPC message, before and after decompression, as in etcd.
    pub(crate) fn max_message_bytes(self) -> usize {
        self.max_bytes + (512 << 10)
    }
}
