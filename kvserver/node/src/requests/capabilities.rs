//! Determines which commands all members of the cluster can decode.
//!
//! Each version can decode a certain number of command *kinds*, and new versions only add kinds. A
//! server reports its number in its *profile*, which is part of its handshake.
//!
//! Invariant: a command introduced in this version is appended to the log only when no member runs
//! an earlier version, which would halt on that entry.

use crate::replication::Entry;
use crate::requests::router::Router;
use crate::storage::cluster_files::format_servers;
use futures::future::join_all;
use kv_cluster::protocol::{MAX_REQUEST_BYTES, NodeError};
use kv_store::{Command, MAX_OPERATIONS, Operation};
use postcard::experimental::serialized_size;
use raft::core::Server;

impl Router {
    /// Returns how many kinds all members must know before a command is accepted. One that only a
    /// raised limit allows needs the version that introduced such limits.
    pub(super) fn required_kinds(&self, command: &Command) -> u32 {
        let limits = self.engine.capacity.request_limits;
        let has_more_operations = limits.max_txn_ops > MAX_OPERATIONS
            && command.operation().is_some_and(Operation::is_large);
        let has_more_bytes = limits.max_bytes > MAX_REQUEST_BYTES
            && serialized_size(command).is_ok_and(|bytes| bytes >= MAX_REQUEST_BYTES);
        if has_more_operations || has_more_bytes {
            Entry::KINDS_WITH_LIMITS
        } else {
            command.needs()
        }
    }

    /// Fails if any member might not know this many kinds of commands. A member that is down counts
    /// with the version that it last ran.
    pub(super) async fn check_supported(&self, kinds: u32) -> Result<(), NodeError> {
        // Nothing needs checking if the store's contents prove that all members know this kind.
        if kinds <= self.store()?.with_store(kv_store::Store::proven_kinds) {
            return Ok(());
        }

        // Refresh the profiles of the doubtful members. The status is not needed, but asking for it
        // opens a connection if there is none, and the handshake carries the profile.
        let unconfirmed = self.members_not_supporting(kinds);
        join_all(unconfirmed.into_iter().map(|member| self.peers.status(member))).await;

        let unconfirmed = self.members_not_supporting(kinds);
        if unconfirmed.is_empty() {
            return Ok(());
        }
        Err(NodeError::Invalid(format!(
            "this request requires all servers to run this version. Start or upgrade the servers \
             that are unresponsive or running an earlier version ({}), then retry",
            format_servers(&unconfirmed)
        )))
    }

    /// Returns the members that are not known to decode this many kinds of commands.
    fn members_not_supporting(&self, kinds: u32) -> Vec<Server> {
        let profiles = &self.peers.admission.profiles;
        let mut members = Vec::from_iter(self.engine.raft().members().all());
        members.retain(|member| {
            profiles.get(*member).is_none_or(|profile| profile.command_kinds < kinds)
        });
        members
    }
}
