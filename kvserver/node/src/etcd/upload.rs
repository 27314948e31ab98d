//! Limits the memory of large requests that have not arrived in full, across all connections.
//! They share it with the writes that wait in the queue, which they join next.
//!
//! Decision: a request that does not fit is read and refused. Rejected: making it wait, because
//! its data would fill the HTTP/2 window that the admitted requests on its connection need.

use crate::etcd::context::ServerContext;
use crate::etcd::exchange::unless_stalled;
use crate::etcd::status::Status;
use crate::requests::capacity::Capacity;
use crate::requests::store_server::RequestSlot;
use kv_cluster::protocol::NodeError;

/// Requests up to this size are always admitted.
pub(super) const SMALL_REQUEST_BYTES: usize = 64 << 10;

/// The memory that is reserved for one large request. Dropping it frees the reservation.
pub(super) struct Upload<'a> {
    capacity: &'a Capacity,
    _slot: RequestSlot,
}

impl ServerContext {
    /// Reserves memory for a request of `length` bytes. Returns `None` if other requests have used
    /// it up.
    pub(super) fn admit_upload(&self, length: usize) -> Option<Upload<'_>> {
        let capacity = &self.session.node.router.engine.capacity;
        let slot =
            RequestSlot::reserve(&capacity.waiting_bytes, length, capacity.max_waiting_bytes())?;
        Some(Upload { capacity, _slot: slot })
    }
}

/// Waits for `data`, the next piece of a request. A large request, which has an `upload`, fails if
/// its caller stalls while the memory for uploads is used up.
pub(super) async fn receive<T>(
    upload: Option<&Upload<'_>>,
    data: impl Future<Output = T>,
) -> Result<T, Status> {
    let data = std::pin::pin!(data);
    let Some(Upload { capacity, .. }) = upload else { return Ok(data.await) };
    let is_full = || capacity.waiting_bytes.get() >= capacity.max_waiting_bytes();
    Ok(unless_stalled(data, is_full).await.ok_or(NodeError::Busy)?)
}
