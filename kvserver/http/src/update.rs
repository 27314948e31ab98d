//! Writes a single key: arbitrary bytes if the cluster runs the store, otherwise only text.

use crate::App;
use crate::answer::ApiError;
use crate::body::too_large_error;
use crate::store::{execute, find};
use crate::write::{NewValue, Write};
use kv_cluster::protocol::{Consistency, NodeError, OperationResult, TEXT_ONLY_MESSAGE};
use kv_store::{
    Bytes, Command, Compare, Delete, Done, Keys, Operand, Operation, Pair, Put, Read, Relation, Txn,
};
use labrpc::context;
use raftlab_types::{KvCall, KvOutcome};

/// The result of a write.
pub(crate) struct WriteOutcome {
    /// Whether the write's condition, if any, was met.
    pub(crate) success: bool,
    /// The applied index afterwards.
    pub(crate) index: u64,
}

/// Executes a write.
pub(crate) async fn update(app: &App, key: Bytes, write: Write) -> Result<WriteOutcome, ApiError> {
    if key.is_empty() {
        return Err(ApiError::bad_request("the key must not be empty"));
    }
    if key.len() + write.len() > app.limits.request_bytes {
        return Err(too_large_error(app));
    }

    // Prefer the legacy call, unless the key must not exist: only the store distinguishes an empty
    // value from a missing key.
    let requires_absence = matches!(write, Write::Swap { from: None, .. });
    if !requires_absence && let Some(call) = write.to_legacy_call(&key) {
        match operate(app, call).await? {
            // The value would exceed one megabyte, which only the store supports.
            Err(NodeError::TooLarge(_)) if matches!(write, Write::Append(_)) => {}
            result => return Ok(result?),
        }
    }

    if runs_store(app).await? {
        let success = update_store(app, &key, &write).await?;
        return Ok(WriteOutcome { success, index: app.index_after_change().await? });
    }

    // Without the store, the legacy call is all there is.
    let call =
        write.to_legacy_call(&key).ok_or_else(|| ApiError::bad_request(TEXT_ONLY_MESSAGE))?;
    Ok(operate(app, call).await??)
}

async fn operate(app: &App, call: KvCall) -> Result<Result<WriteOutcome, NodeError>, ApiError> {
    let result = app.await_response(app.node.operate(context(), call)).await?;
    Ok(result.map(|OperationResult { outcome, index }| WriteOutcome {
        success: outcome != KvOutcome::Swapped { swapped: false },
        index,
    }))
}

/// Executes a write on the store. Returns whether its condition was met.
async fn update_store(app: &App, key: &Bytes, write: &Write) -> Result<bool, ApiError> {
    let needs_current = matches!(write, Write::Append(_) | Write::Swap { .. });
    loop {
        // Read the key only if necessary, so that permission to write is enough otherwise.
        let current = if needs_current { read_pair(app, key).await? } else { None };
        let mut change = match write.new_value(current.as_ref().map(|pair| &pair.value)) {
            NewValue::ConditionFailed => return Ok(false),
            NewValue::Set(value) if key.len() + value.len() > app.limits.request_bytes => {
                return Err(too_large_error(app));
            }
            NewValue::Set(value) => put(key.clone(), value),
            NewValue::Delete => {
                Operation::Delete(Delete { keys: Keys::One(key.clone()), previous: false })
            }
        };

        // Make the change only if the key is still as it was read. A missing key has revision 0.
        if needs_current {
            let to = Operand::Modified(current.map_or(0, |pair| pair.modified));
            let compare = vec![Compare { keys: Keys::One(key.clone()), is: Relation::Equal, to }];
            change = Operation::Txn(Txn { compare, success: vec![change], failure: Vec::new() });
        }

        // If the comparison fails, another client has changed the key in the meantime, so retry.
        let answer = execute(app, Command::Do(change)).await?;
        if !matches!(answer.done, Done::Txn(false, _)) {
            return Ok(true);
        }
    }
}

/// Reads a key from the store.
pub(crate) async fn read_pair(app: &App, key: &Bytes) -> Result<Option<Pair>, ApiError> {
    match find(app, Read::of(Keys::One(key.clone())), Consistency::Strong).await?.done {
        Done::Read(result) => Ok(result.pairs.into_iter().next()),
        _ => Err(ApiError::bad_request("unexpected response from the store")),
    }
}

/// Returns an operation that sets a key without a lease.
pub(crate) fn put(key: Bytes, value: Bytes) -> Operation {
    Operation::Put(Put { key, value: Some(value), lease: Some(0), previous: false })
}

/// Whether the cluster runs the store.
pub(crate) async fn runs_store(app: &App) -> Result<bool, ApiError> {
    // Send an empty transaction, which a server without the store refuses as invalid.
    let probe = Command::Do(Operation::Txn(Txn::default()));
    match app.await_response(app.node.execute(context(), probe)).await? {
        Ok(_) => Ok(true),
        Err(NodeError::Invalid(_)) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
