//! Where the servers of a sharded store are, and how a node connects to them.

use super::GroupId;
use crate::protocol::Server;
use labrpc::{End, Host, Wire};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::rc::Rc;
use tarpc::RequestName;

/// The servers of a sharded store. They never change: a group that joins is already listed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Directory {
    /// The configuration server.
    pub store: Server,
    /// The servers of each group.
    pub groups: BTreeMap<GroupId, Vec<Server>>,
}

/// Opens a connection to a service on a server.
pub type Dial = Rc<dyn Fn(Server, &'static str) -> Rc<dyn Wire>>;

/// One node's access to a sharded store.
#[derive(Clone)]
pub struct Network {
    /// The node's host.
    pub host: Rc<dyn Host>,
    /// The servers.
    pub directory: Rc<Directory>,
    /// Connects the node to them.
    pub dial: Dial,
}

impl Network {
    /// Connects to a service on a server.
    pub fn connect<Req, Resp>(&self, to: Server, service: &'static str) -> End<Req, Resp>
    where
        Req: Serialize + RequestName + 'static,
        Resp: DeserializeOwned + 'static,
    {
        let recorder = self.host.recorder().clone();
        End::over_wire(recorder.node(), Rc::new(move || recorder.last()), (self.dial)(to, service))
    }
}
