//! The size limit for messages in the protocol of servers and `kv`.

use bytesize::ByteSize;
use kv_cluster::protocol::NodeError;
use kv_store::Answer;
use postcard::experimental::serialized_size;

/// The maximum size of a message on the port for servers and `kv`. Commands and snapshot chunks are
/// far smaller.
pub(crate) const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// Refuses an answer that the client's protocol cannot carry. HTTP and etcd's API have no limit.
pub(super) fn check_message_size(answer: &Answer) -> Result<(), NodeError> {
    // Only requests in the servers' own protocol arrive through labrpc.
    let is_native = labrpc::incoming().is_some();
    if !is_native || serialized_size(answer).is_ok_and(|bytes| bytes <= MAX_MESSAGE_BYTES) {
        return Ok(());
    }
    Err(NodeError::Invalid(format!(
        "the response exceeds the limit of {}, so the request was not applied. Ask for fewer keys at \
         a time",
        ByteSize(MAX_MESSAGE_BYTES as u64).display().iec()
    )))
}
