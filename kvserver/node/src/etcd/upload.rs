//! Limits the memory of large requests that have not arrived in full, across all connections.
//!
//! Decision: a request without space is discarded and refused. Rejected: making it wait, because
//! its data would fill the HTTP/2 window that the admitted requests on its connection need.

use crate::etcd::context::ServerContext;
use crate::etcd::encoded::STALL_TIMEOUT;
use crate::etcd::status::Status;
use crate::requests::store_server::RequestSlot;
use kv_cluster::protocol::NodeError;
use tokio::time::timeout;

/// Requests up to this size are always admitted.
pub(super) const SMALL_REQUEST_BYTES: usize = 64 << 10;

/// The memory for one large request.
pub(super) struct Upload<'a> {
    ctx: &'a ServerContext,
    _slot: RequestSlot,
}

impl ServerContext {
    fn max_upload_bytes(&self) -> usize {
        self.session.node.router.engine.capacity.queue_bytes as usize
    }

    /// Returns `None` if other requests have used up the memory.
    pub(super) fn admit_upload(&self, length: usize) -> Option<Upload<'_>> {
        let slot = RequestSlot::reserve(&self.upload_bytes, length, self.max_upload_bytes())?;
        Some(Upload { ctx: self, _slot: slot })
    }
}

/// Waits for more of a request, unless its caller stalls while others need its memory.
pub(super) async fn receive<T>(
    upload: Option<&Upload<'_>>,
    data: impl Future<Output = T>,
) -> Result<T, Status> {
    let mut data = std::pin::pin!(data);
    let Some(Upload { ctx, .. }) = upload else { return Ok(data.await) };
    loop {
        if let Ok(data) = Box::pin(timeout(STALL_TIMEOUT, &mut data)).await {
            return Ok(data);
        }
        if ctx.upload_bytes.get() >= ctx.max_upload_bytes() {
            return Err(NodeError::Busy.into());
        }
    }
}
