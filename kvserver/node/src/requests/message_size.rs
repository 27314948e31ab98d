//! The size limit for messages in the protocol of servers and `kv`.

use bytesize::ByteSize;
use kv_cluster::protocol::{MAX_REQUEST_BYTES, NodeError};
use kv_store::Answer;
use postcard::experimental::serialized_size;
use serde::Serialize;

/// The maximum size of a message on the port for servers and `kv`. It has room for the largest
/// command and a batch of others.
pub(crate) const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// Whether the current request's protocol has that limit. HTTP and etcd's API have none, and do not
/// arrive through labrpc.
fn is_limited() -> bool {
    labrpc::incoming().is_some()
}

/// Whether this many pairs could be more than the client's protocol can carry, given the server's
/// limit for a request.
pub(super) fn may_exceed_message(pairs: u64, max_request_bytes: usize) -> bool {
    pairs > (MAX_MESSAGE_BYTES / max_request_bytes.max(MAX_REQUEST_BYTES)) as u64 && is_limited()
}

/// Whether the client's protocol can carry this response.
pub(super) fn fits_in_message(response: &impl Serialize) -> bool {
    !is_limited() || serialized_size(response).is_ok_and(|bytes| bytes <= MAX_MESSAGE_BYTES)
}

/// Refuses an answer that the client's protocol cannot carry.
pub(super) fn check_message_size(answer: &Answer) -> Result<(), NodeError> {
    if fits_in_message(answer) {
        return Ok(());
    }
    Err(NodeError::Invalid(format!(
        "the response exceeds the limit of {}, so the request was not applied. Ask for fewer keys at \
         a time",
        ByteSize(MAX_MESSAGE_BYTES as u64).display().iec()
    )))
}
