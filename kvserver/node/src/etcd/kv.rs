//! Reads, writes and transactions.

use crate::etcd::context::ServerContext;
use crate::etcd::convert::{ToOperation, read, response};
use crate::etcd::encoded::EncodedRange;
use crate::etcd::messages::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, RequestOp, ResponseOp, TxnRequest, TxnResponse,
};
use crate::etcd::status::Status;
use kv_store::{Answer, Command, CommandError, Done, Read, ReadResult, Requirement, Revision};

/// The number of pairs read at a time.
const READ_BATCH: u64 = 5_000;

/// Whether a transaction asks for stale data: it has operations, and all of them are serializable
/// ranges.
fn is_serializable(txn: &TxnRequest) -> bool {
    let accepts_stale = |operation: &RequestOp| {
        operation.request_range.as_ref().is_some_and(|range| range.serializable)
    };
    let mut operations = txn.success.iter().chain(&txn.failure).peekable();
    operations.peek().is_some() && operations.all(accepts_stale)
}

impl ServerContext {
    /// Converts a store response and adds a header with its revision.
    fn response(&self, Answer { revision, done }: Answer) -> ResponseOp {
        response(done, self.header(revision).unwrap_or_default())
    }

    /// Reads pairs. Large results are read in batches, so that the server can handle other requests
    /// in between.
    pub(crate) async fn range(&self, range: &RangeRequest) -> Result<EncodedRange, Status> {
        let read_all = read(range)?;
        let bounds = [read_all.modified, read_all.created];
        let is_batched =
            read_all.order.is_none() && bounds == [(None, None); 2] && !read_all.only_count;
        let max_pairs = read_all.limit.unwrap_or(u64::MAX);
        let limit = if is_batched { Some(max_pairs.min(READ_BATCH)) } else { read_all.limit };

        let answer = self.find(Read { limit, ..read_all.clone() }, range.serializable).await?;
        let revision = read_all.revision.unwrap_or(answer.revision);
        let header = self.header(answer.revision);
        let Done::Read(ReadResult { mut pairs, mut more, count }) = answer.done else {
            return Ok(EncodedRange::default());
        };

        let total = max_pairs.min(count) as usize;
        while is_batched && pairs.len() < total {
            tokio::task::yield_now().await;
            let Some(last) = pairs.last() else { break };
            let keys = read_all.keys.after(&last.key);
            let remaining = total - pairs.len();
            let mut batch = self.with_store(|store| {
                store.page(&keys, revision, remaining.min(READ_BATCH as usize))
            })??;
            if read_all.without_values {
                for pair in &mut batch {
                    pair.value = Default::default();
                }
            }
            pairs.append(&mut batch);
        }

        if is_batched {
            more = pairs.len() < count as usize;
        }
        Ok(EncodedRange {
            head: RangeResponse { header, kvs: Vec::new(), more, count: count as i64 },
            pairs,
        })
    }

    pub(crate) async fn put(&self, put: &PutRequest) -> Result<PutResponse, Status> {
        let answer = match self.perform(put.operation()?).await {
            // If both the key and the lease are missing, etcd reports the missing key inside a
            // transaction, and the missing lease otherwise.
            Err(error)
                if error == CommandError::NothingToKeep.into()
                    && put.lease != 0
                    && self.with_store(|store| store.lease_ttl(put.lease))?.is_none() =>
            {
                return Err(CommandError::NoLease.into());
            }
            answer => answer?,
        };
        Ok(self.response(answer).response_put.unwrap_or_default())
    }

    pub(crate) async fn delete(
        &self,
        delete: &DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Status> {
        let answer = self.perform(delete.operation()?).await?;
        Ok(self.response(answer).response_delete_range.unwrap_or_default())
    }

    pub(crate) async fn transact(&self, txn: &TxnRequest) -> Result<TxnResponse, Status> {
        let operation = txn.operation()?;
        let answer = if operation.only_reads() && is_serializable(txn) {
            operation.check()?;
            self.authorize(Requirement::Operation(&operation)).await?;
            self.with_store(|store| store.execute_read_only(&operation))??
        } else {
            self.perform(operation).await?
        };
        Ok(self.response(answer).response_txn.unwrap_or_default())
    }

    /// Compacts old revisions. `physical` asks the server to wait for completion, which it always
    /// does here.
    pub(crate) async fn compact(
        &self,
        compaction: &CompactionRequest,
    ) -> Result<CompactionResponse, Status> {
        if compaction.revision <= 0 {
            // The response does not contain the revision, so any value will do.
            return Err(CommandError::Compacted(Revision::default()).into());
        }
        let answer = self.execute(Command::Compact(compaction.revision)).await?;
        Ok(CompactionResponse { header: self.header(answer.revision) })
    }
}
