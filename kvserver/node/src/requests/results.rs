//! Bounds the memory for the results of reads and transactions.
//!
//! Invariant: the limit affects only the response. An entry in the log is applied in full, however
//! large its results are, and only the server that was asked builds them.

use crate::replication::pacer::{FIRST_STEP, LARGE_RESULT, STEP};
use crate::requests::message_size::check_message_size;
use crate::requests::result_memory::ResultMemory;
use crate::requests::store_server::{LEADER_TIMEOUT, StoreServer, to_client_error};
use bytesize::ByteSize;
use kv_cluster::protocol::{NodeError, StoreResult};
use kv_store::{Answer, Footprint, Operation, Pair, Revision, Scan, Store};

/// Returns the message for a watch that has reached a revision with too many events.
pub(crate) fn too_many_events(revision: Revision) -> String {
    format!(
        "cannot send the events of revision {revision}: they exceed this server's memory limit for \
         a response. Read the keys again, and watch from revision {}",
        revision + 1
    )
}

impl StoreServer {
    /// Refuses a request whose result would take this much memory.
    pub(crate) fn check_result_size(&self, bytes: usize) -> Result<(), NodeError> {
        let limit = self.replica.pacer.max_result_bytes();
        if bytes <= limit {
            return Ok(());
        }
        Err(NodeError::Invalid(format!(
            "the response would need more than {} of memory, so the request was not applied. Ask \
             for fewer keys at a time, and delete without returning the previous values",
            ByteSize(limit as u64).display().iec()
        )))
    }

    /// Executes a read-only operation at the current revision of this server's store, or of `copy`
    /// if it is given. It works in steps of a limited number of keys, and other tasks run in
    /// between.
    pub(crate) async fn scan(
        &self,
        operation: Operation,
        copy: Option<&Store>,
    ) -> StoreResult<Answer> {
        let mut scan = self.with_store(|store| Scan::new(copy.unwrap_or(store), operation));
        // Both are taken only if needed: the hold after the first step, and the permit to build a
        // large result once there are many pairs.
        let mut hold = None;
        let mut permit = None;
        loop {
            let budget = if hold.is_some() { STEP } else { FIRST_STEP };
            scan.limit_growth(budget, self.replica.pacer.max_result_bytes());
            let step = self.with_store(|store| scan.step(copy.unwrap_or(store), budget));
            self.check_result_size(scan.bytes())?;
            match step {
                Ok(Some(answer)) => return check_message_size(&answer).map(|()| Ok(answer)),
                Err(error) => return Ok(Err(error)),
                Ok(None) => {}
            }

            // Keep the store from freeing the scan's revision, and let other tasks run.
            let take_hold = || self.replica.with_log(|log| log.machine.inner.store.hold());
            let hold = hold.get_or_insert_with(take_hold);
            self.replica
                .pacer
                .next_turn_to_collect(scan.pair_count() >= LARGE_RESULT, &mut permit)
                .await;
            if !self.with_store(|store| store.has_hold(hold)) {
                // The leader's snapshot has replaced the store. Clients retry after this error.
                return Err(NodeError::Busy);
            }
        }
    }

    /// Waits until there is memory for the results of a write. Refuses it if they are too large,
    /// because that is no longer possible once it is in the log.
    pub(super) async fn reserve_results(
        &self,
        operation: &Operation,
    ) -> Result<ResultMemory<'_>, NodeError> {
        self.replica.catch_up(self.host.now() + LEADER_TIMEOUT).await.map_err(to_client_error)?;

        // Measure the results with a read-only version of the operation. If the operation is
        // invalid, the write itself reports that.
        let mut measured_pairs = 0;
        if let Ok(answer) = self.scan(operation.dry_run(), None).await? {
            measured_pairs = answer.pair_bytes() / size_of::<Pair>();
        }

        let pacer = &self.replica.pacer;
        let pairs = self.expected_pairs(operation);
        let bytes = pairs.saturating_mul(size_of::<Pair>());
        let is_large = measured_pairs >= LARGE_RESULT || bytes > pacer.max_result_bytes() / 2;
        if is_large {
            let mut permit = None;
            pacer.next_turn_to_collect(is_large, &mut permit).await;
            return Ok(ResultMemory { _permit: permit, executor: None });
        }

        let permit = self.small_results.pairs.acquire_many(pairs as u32).await.ok();
        pacer.wait_for_room().await;
        let executor = Some(self.small_results.clone().executor(bytes));
        Ok(ResultMemory { _permit: permit, executor })
    }

    /// Returns how many pairs a write should reserve. The requests in progress may add keys to its
    /// ranges, so assume that they resemble it, and that every server has as many as this one.
    fn expected_pairs(&self, operation: &Operation) -> usize {
        let footprint = Footprint::of(operation);
        let request_count = self.pending_count.get() * self.replica.raft().members().all().len();
        let existing = self.with_store(|store| footprint.max_pairs_in(store, LARGE_RESULT));
        existing.saturating_add(request_count.saturating_mul(footprint.growth()))
    }
}
