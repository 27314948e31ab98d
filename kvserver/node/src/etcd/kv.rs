//! etcd's KV service: reads, writes, transactions and compaction. Each method converts its request
//! to an operation of the store, executes it, and converts the answer back.

use crate::access::session::needs_range_permit;
use crate::etcd::context::ServerContext;
use crate::etcd::convert::{pair_message, parse_delete, parse_put, parse_range, parse_txn};
use crate::etcd::encoded::Output;
use crate::etcd::exchange::{ResponseStream, run_cancellable};
use crate::etcd::messages::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, PutRequest, PutResponse,
    RangeRequest, RequestOp, TxnRequest,
};
use crate::etcd::status::Status;
use kv_cluster::protocol::Consistency;
use kv_store::{Answer, Command, CommandError, Done, Operation, Requirement, Revision};
use std::pin::pin;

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
    /// Runs `work`, unless the caller disconnects first, and sends its answer.
    ///
    /// `is_scan` says whether the answer may have many pairs. A connection may have only a limited
    /// number of such calls in progress, so further ones wait until earlier answers have been sent.
    async fn respond(
        &self,
        is_scan: bool,
        work: impl Future<Output = Result<Answer, Status>> + Unpin,
        responses: &mut impl ResponseStream,
    ) -> Result<(), Status> {
        let _permit =
            if is_scan { self.connection.range_permits.acquire().await.ok() } else { None };
        let answer = run_cancellable(responses, work).await?;
        Output::new(self, responses).send_answer(answer).await
    }

    pub(crate) async fn range(
        &self,
        range: &RangeRequest,
        responses: &mut impl ResponseStream,
    ) -> Result<(), Status> {
        let consistency = if range.serializable { Consistency::Stale } else { Consistency::Strong };
        let is_scan = !range.range_end.is_empty();
        self.respond(is_scan, pin!(self.read_keys(parse_range(range)?, consistency)), responses)
            .await
    }

    pub(crate) async fn put(&self, put: PutRequest) -> Result<PutResponse, Status> {
        let operation = parse_put(&put)?;
        let lease = put.lease;
        // The operation is a copy, and may have to wait.
        drop(put);

        let answer = match self.execute_operation(operation).await {
            // If both the key and the lease are missing, etcd reports the missing key inside a
            // transaction, and the missing lease otherwise.
            Err(error)
                if error == CommandError::NothingToKeep.into()
                    && lease != 0
                    && self.with_store(|store| store.lease_ttl(lease))?.is_none() =>
            {
                return Err(CommandError::NoLease.into());
            }
            answer => answer?,
        };
        let prev_kv = if let Done::Put(old) = answer.done { old.map(pair_message) } else { None };
        Ok(PutResponse { header: self.header(answer.revision), prev_kv })
    }

    pub(crate) async fn delete(
        &self,
        delete: &DeleteRangeRequest,
        responses: &mut impl ResponseStream,
    ) -> Result<(), Status> {
        let operation = parse_delete(delete)?;
        let is_scan = needs_range_permit(&operation);
        self.respond(is_scan, pin!(self.execute_operation(operation)), responses).await
    }

    pub(crate) async fn transact(
        &self,
        txn: TxnRequest,
        responses: &mut impl ResponseStream,
    ) -> Result<(), Status> {
        let operation = Operation::Txn(parse_txn(&txn, self.limits().max_txn_ops)?);
        let is_local = operation.only_reads() && is_serializable(&txn);
        // The operation is a copy, and may have to wait.
        drop(txn);

        let is_scan = needs_range_permit(&operation);
        if is_local {
            return self.respond(is_scan, Box::pin(self.read_locally(operation)), responses).await;
        }
        self.respond(is_scan, pin!(self.execute_operation(operation)), responses).await
    }

    /// Executes a read-only transaction on this server's copy of the store, which may be stale.
    async fn read_locally(&self, operation: Operation) -> Result<Answer, Status> {
        operation.check_within(self.limits().max_txn_ops)?;
        self.authorize(Requirement::Operation(&operation)).await?;
        Ok(self.session.node.router.store()?.scan(operation, None).await??)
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
