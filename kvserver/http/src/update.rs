//! Writes a single key: arbitrary bytes if the cluster runs the store, otherwise only text.

use crate::App;
use crate::answer::ApiError;
use crate::body::too_large_error;
use crate::store::{execute, find};
use crate::write::Write;
use kv_cluster::protocol::{
    Consistency, MAX_REQUEST_BYTES, NodeError, OperationResult, TEXT_ONLY_MESSAGE,
};
use kv_store::{
    Bytes, Command, Compare, Delete, Done, Keys, Operand, Operation, Put, Read, ReadResult,
    Relation, Txn,
};
use labrpc::context;
use raftlab_types::{KvCall, KvOutcome};

/// Executes a write. Returns whether the condition was met, and the applied index.
pub(crate) async fn update(app: &App, key: Bytes, write: Write) -> Result<(bool, u64), ApiError> {
    if key.is_empty() {
        return Err(ApiError::bad_request("the key must not be empty"));
    }
    if key.len() + write.len() > MAX_REQUEST_BYTES {
        return Err(too_large_error());
    }
    // Only the store distinguishes an empty value from a missing key.
    let call = write.to_legacy_call(&key).filter(|_| !matches!(write, Write::Swap(None, _)));
    if let Some(call) = call {
        match operate(app, call).await? {
            // The value would exceed one megabyte.
            Err(NodeError::TooLarge(_)) if matches!(write, Write::Append(_)) => {}
            result => return Ok(result?),
        }
    }
    if let Some(result) = update_store(app, &key, &write).await? {
        return Ok((result, app.await_response(app.node.status(context())).await?.applied_index));
    }
    let call =
        write.to_legacy_call(&key).ok_or_else(|| ApiError::bad_request(TEXT_ONLY_MESSAGE))?;
    Ok(operate(app, call).await??)
}

async fn operate(app: &App, call: KvCall) -> Result<Result<(bool, u64), NodeError>, ApiError> {
    let result = app.await_response(app.node.operate(context(), call)).await?;
    Ok(result.map(|OperationResult { outcome, index }| {
        (outcome != KvOutcome::Swapped { swapped: false }, index)
    }))
}

/// Executes a write on the store. Returns `None` if the cluster does not run the store.
async fn update_store(app: &App, key: &Bytes, write: &Write) -> Result<Option<bool>, ApiError> {
    let single_key = || Keys::One(key.clone());
    if !runs_store(app).await? {
        return Ok(None);
    }
    loop {
        // Permission to write is enough unless the write depends on the current value.
        let read_result = match write {
            Write::Put(_) | Write::Delete => ReadResult::default(),
            Write::Append(_) | Write::Swap(..) => {
                match find(app, Read::of(single_key()), Consistency::Strong).await?.done {
                    Done::Read(read_result) => read_result,
                    _ => return Err(ApiError::bad_request("unexpected response from the store")),
                }
            }
        };
        let current = read_result.pairs.first();
        let Some(value) = write.new_value(current.map(|pair| &pair.value)) else {
            return Ok(Some(false));
        };
        if key.len() + value.as_ref().map_or(0, |value| value.len()) > MAX_REQUEST_BYTES {
            return Err(too_large_error());
        }
        let change = match value {
            Some(value) => put(key.clone(), value),
            None => Operation::Delete(Delete { keys: single_key(), previous: false }),
        };
        let change = match write {
            Write::Put(_) | Write::Delete => change,
            Write::Append(_) | Write::Swap(..) => {
                // A missing key has revision 0.
                let to = Operand::Modified(current.map_or(0, |pair| pair.modified));
                let compare = vec![Compare { keys: single_key(), is: Relation::Equal, to }];
                Operation::Txn(Txn { compare, success: vec![change], failure: Vec::new() })
            }
        };
        // If the comparison fails, another client has changed the key in the meantime, so retry.
        if !matches!(execute(app, Command::Do(change)).await?.done, Done::Txn(false, _)) {
            return Ok(Some(true));
        }
    }
}

/// Returns an operation that sets a key without a lease.
pub(crate) fn put(key: Bytes, value: Bytes) -> Operation {
    Operation::Put(Put { key, value: Some(value), lease: Some(0), previous: false })
}

/// Whether the cluster runs the store.
pub(crate) async fn runs_store(app: &App) -> Result<bool, ApiError> {
    match app
        .await_response(app.node.execute(context(), Command::Do(Operation::Txn(Txn::default()))))
        .await?
    {
        Err(NodeError::Invalid(_)) => Ok(false),
        answer => Ok(answer.map(|_| true)?),
    }
}
