//! Limits the memory of large requests that have not arrived in full, across all connections.
//! They share it with the writes that wait in the queue, which they join next.
//!
//! Decision: a request that does not fit is read and refused. Rejected: making it wait, because
//! its data would fill the HTTP/2 window that the admitted requests on its connection need.

use crate::etcd::context::ServerContext;
use crate::etcd::encoded::STALL_TIMEOUT;
use crate::etcd::status::Status;
use crate::requests::capacity::Capacity;
use crate::requests::store_server::RequestSlot;
use kv_cluster::protocol::NodeError;
use tokio::time::timeout;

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
/// its caller sends nothing for [`STALL_TIMEOUT`] while the memory for uploads is used up.
pub(super) async fn receive<T>(
    upload: Option<&Upload<'_>>,
    data: impl Future<Output = T>,
) -> Result<T, Status> {
    let mut data = std::pin::pin!(data);
    let Some(Upload { capacity, .. }) = upload else { return Ok(data.await) };
    loop {
        if let Ok(data) = Box::pin(timeout(STALL_TIMEOUT, &mut data)).await {
            return Ok(data);
        }
        if capacity.waiting_bytes.get() >= capacity.max_waiting_bytes() {
            return Err(NodeError::Busy.into());
        }
    }
}
