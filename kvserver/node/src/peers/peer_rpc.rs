//! Non-Raft requests between servers: snapshot file transfers, and gossip about server addresses.
//!
//! The Raft message only identifies a snapshot. The file is fetched separately, chunk by chunk, so
//! that it does not delay other messages.

use crate::peers::address_book::{AddressBook, Gossip};
use crate::peers::admission::Admission;
use raft::Raft;
use raft_wal::{Descriptor, Snapshots};
use std::rc::Rc;
use tarpc::context::Context;
use tokio::sync::watch;

/// The maximum size of a chunk in bytes.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;

/// The RPCs that servers send to each other outside Raft.
#[tarpc::service]
pub(crate) trait PeerRpc {
    /// Returns a chunk of a snapshot file. The error is a human-readable message.
    async fn piece(of: Descriptor, offset: u64) -> Result<Vec<u8>, String>;
    /// Reports that the caller needs a snapshot for which this server has no file yet.
    async fn make();
    /// Exchanges what the caller and this server know about the cluster.
    async fn gossip(told: Gossip) -> Gossip;
}

/// Implements [`PeerRpc`].
#[derive(Clone)]
pub(crate) struct PeerService {
    pub(crate) snapshots: Snapshots,
    /// Set to request a snapshot immediately.
    pub(crate) snapshot_requested: watch::Sender<bool>,
    pub(crate) admission: Rc<Admission>,
    pub(crate) raft: Raft,
}

impl PeerRpc for PeerService {
    async fn piece(
        self,
        _: Context,
        descriptor: Descriptor,
        offset: u64,
    ) -> Result<Vec<u8>, String> {
        let snapshots = self.snapshots;
        let read =
            labrpc::system::run_blocking(move || snapshots.chunk(&descriptor, offset, CHUNK_BYTES));
        read.await.and_then(|chunk| chunk).map_err(|error| error.to_string())
    }

    async fn make(self, _: Context) {
        self.snapshot_requested.send_replace(true);
    }

    async fn gossip(self, _: Context, peer_gossip: Gossip) -> Gossip {
        let address_book = &self.admission.address_book;
        address_book.was_contacted.set(true);
        merge_gossip(&self.admission, peer_gossip).await;
        address_book.update_removed(&self.raft);
        own_gossip(address_book, &self.raft)
    }
}

/// Returns what this server knows about the cluster.
pub(crate) fn own_gossip(address_book: &AddressBook, raft: &Raft) -> Gossip {
    Gossip {
        addresses: address_book.entries(),
        members: raft.members().all(),
        index: raft.state().commit_index,
    }
}

/// Merges and stores what another server knows.
pub(crate) async fn merge_gossip(admission: &Admission, peer_gossip: Gossip) {
    if admission.tls.is_some() {
        admission.roster.record_report(peer_gossip.index, peer_gossip.members.clone());
    }
    admission.address_book.merge_gossip(peer_gossip);
    admission.wait_for_files().await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::address_book::ServerAddresses;
    use raft::core::{Membership, Server};

    /// The messages as encoded by the build at commit 780dd1a. That format is deployed, so this
    /// constant must never change.
    const RELEASED_ENCODING: &str = "000102030401010206000005 01 0201020101610101680101020203 \
                                     00000107 00010177 01 0201020101610101680101020203";

    #[test]
    fn wire_format_matches_the_released_version() {
        let make_gossip = || {
            let entry =
                ServerAddresses { address: "a".to_owned(), http: Some("h".to_owned()), start: 1 };
            Gossip { addresses: [(Server(1), entry)].into(), members: [Server(2)].into(), index: 3 }
        };
        let members = Some(Box::new(Membership::of([Server(6)])));
        let descriptor = Descriptor { index: 1, term: 2, length: 3, checksum: 4, members };
        let requests = [
            PeerRpcRequest::Piece { of: descriptor, offset: 5 },
            PeerRpcRequest::Make {},
            PeerRpcRequest::Gossip { told: make_gossip() },
        ];
        let responses = [
            PeerRpcResponse::Piece(Ok(vec![7])),
            PeerRpcResponse::Piece(Err("w".to_owned())),
            PeerRpcResponse::Make(()),
            PeerRpcResponse::Gossip(make_gossip()),
        ];
        let bytes = requests.iter().map(labrpc::encode).chain(responses.iter().map(labrpc::encode));
        let to_hex =
            |bytes: Vec<u8>| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let encodings: Vec<String> = bytes.map(to_hex).collect();
        assert_eq!(
            encodings.join(" "),
            RELEASED_ENCODING,
            "servers of two versions would misunderstand each other during an upgrade. Restore the \
             order and the types of fields and calls, and add new ones at the end"
        );
    }
}
