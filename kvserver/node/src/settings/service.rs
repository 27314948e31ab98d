//! Selects which service a cluster runs.

use crate::error::StartError;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The remedy for a server that runs a different service.
pub(crate) const DIFFERENT_SERVICE_HINT: &str = "start it with the same version as the other \
    servers. If it already runs that version, start it with an empty data directory and with \
    `--cluster-join` instead of `--service`";

/// The service that a cluster runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Service {
    /// The store with revisions, transactions, leases and watches. The only student code it uses is
    /// Raft.
    #[default]
    Store,
    /// The service that students write in labs 1 and 3. Clusters created by earlier versions also
    /// run it.
    Lab,
}

impl Service {
    /// Selects the service that a server runs. An existing cluster keeps its service. A new cluster
    /// uses the one in the settings, or the one that the other servers run.
    pub(crate) fn choose(
        configured: Option<Service>,
        known: Option<Service>,
        peer_service: Option<Service>,
    ) -> Service {
        known.or(configured).or(peer_service).unwrap_or_default()
    }

    /// Returns an error if the settings ask for a different service.
    pub(crate) fn check(self, configured: Option<Service>) -> Result<(), StartError> {
        match configured.filter(|configured| *configured != self) {
            None => Ok(()),
            Some(configured) => Err(StartError::Other(format!(
                "the cluster runs the `{self}` service, but the settings select `{configured}`; \
                 remove `--service`"
            ))),
        }
    }
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Service::Store => "store",
            Service::Lab => "lab",
        })
    }
}

/// The error for a name that is neither `store` nor `lab`.
#[derive(Debug, thiserror::Error)]
#[error("unknown service `{0}`; expected store or lab")]
pub struct UnknownService(String);

impl FromStr for Service {
    type Err = UnknownService;

    fn from_str(text: &str) -> Result<Service, UnknownService> {
        match text.trim().to_ascii_lowercase().as_str() {
            "store" => Ok(Service::Store),
            "lab" => Ok(Service::Lab),
            other => Err(UnknownService(other.to_owned())),
        }
    }
}
