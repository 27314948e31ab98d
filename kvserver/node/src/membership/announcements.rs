//! Membership changes that were announced through etcd's API or by a join token, but have not
//! happened yet.
//!
//! In etcd, a member is added or given a new address first, and started afterwards. Here, a server
//! asks to join and reports its own address. An announcement bridges the time in between. It is
//! replicated as metadata of the store.
//!
//! Decision: an announced server is not in Raft's configuration until it runs. Rejected: adding it
//! at once, as etcd does, because a typo in its address would then cost a small cluster its quorum.

use crate::requests::metadata::Metadata;
use raft::core::Server;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Announcements {
    /// The servers that were added and are not voters yet.
    pub(crate) added: BTreeMap<Server, AddedMember>,
    /// The members that were given new URLs.
    pub(crate) moved: BTreeMap<Server, MovedMember>,
    /// The join tokens, by their hash.
    #[serde(default)]
    pub(crate) invitations: BTreeMap<String, Invitation>,
}

/// A join token, with which one new machine can obtain a server ID, and the certificate and private
/// key of the cluster's CA.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Invitation {
    /// In seconds since the Unix epoch.
    pub(crate) expiry: u64,
    /// `None` until the token is used. Then the assigned ID, and a hash that identifies the
    /// attempt, so that the same machine can retry after a lost response.
    pub(crate) used: Option<(Server, String)>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct AddedMember {
    pub(crate) urls: Vec<String>,
    /// Whether the server remains a learner until it is promoted.
    pub(crate) is_learner: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct MovedMember {
    /// The announcement holds while the server still has this address.
    pub(crate) from: String,
    pub(crate) urls: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
#[error("all 255 member IDs have been used; create a new cluster and restore a snapshot there")]
pub(crate) struct IdsExhausted;

/// Returns the `host:port` of a peer URL, if it is valid.
pub(crate) fn address_of(url: &str) -> Option<&str> {
    let address = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"))?;
    let (host, port) = address.rsplit_once(':')?;
    let is_host_char =
        |character: char| character.is_ascii_alphanumeric() || "-._:[]".contains(character);
    let is_valid =
        !host.is_empty() && host.chars().all(is_host_char) && port.parse::<u16>().is_ok();
    if is_valid { Some(address) } else { None }
}

impl Metadata for Announcements {
    const NAME: &str = "members";
}

impl Announcements {
    /// Returns the ID for a new server. `known` are the current and former members.
    pub(crate) fn next_id(&self, known: Vec<Server>) -> Result<Server, IdsExhausted> {
        let used_invitations =
            self.invitations.values().filter_map(|invitation| invitation.used.as_ref());
        let invited = used_invitations.map(|(server, _)| *server);
        let servers = known.into_iter().chain(self.added.keys().copied()).chain(invited);
        let Server(highest) = servers.max().ok_or(IdsExhausted)?;
        highest.checked_add(1).map(Server).ok_or(IdsExhausted)
    }

    /// Whether a server must not become a voter until it is promoted.
    pub(crate) fn is_learner(&self, server: Server) -> bool {
        self.added.get(&server).is_some_and(|added| added.is_learner)
    }

    /// Returns the server that was added with this address.
    pub(crate) fn added_at(&self, address: &str) -> Option<Server> {
        let has_address =
            |added: &AddedMember| added.urls.iter().any(|url| address_of(url) == Some(address));
        self.added.iter().find(|(_, added)| has_address(added)).map(|(server, _)| *server)
    }
}
