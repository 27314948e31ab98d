//! The server as the holder of the CA's key. It admits new machines (`enrollment`) and replaces the
//! CA (`rotation`).

use crate::peers::connections::Peers;
use crate::requests::router::Router;
use crate::settings::Settings;
use kv_cluster::tls::Authority;
use kv_cluster::tls::rotation::IssuerFiles;
use raft::core::Index;
use std::rc::Rc;

pub(crate) struct Issuer {
    pub(crate) settings: Rc<Settings>,
    pub(crate) router: Rc<Router>,
    pub(crate) peers: Rc<Peers>,
    /// The last log entry about a rotation among those that were not applied at startup.
    pub(crate) rotation_index: Option<Index>,
}

impl Issuer {
    pub(super) fn issuer_files(&self) -> Option<IssuerFiles> {
        Some(IssuerFiles {
            files: self.settings.tls.clone()?,
            authority_key: self.settings.authority_key.clone()?,
        })
    }

    /// Returns the CA whose key this server has.
    pub(crate) fn authority(&self) -> Option<Authority> {
        self.issuer_files()?.authority().ok()
    }
}
