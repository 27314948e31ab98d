//! Former names of public items, so that code written against an earlier release still compiles.

#![allow(missing_docs, deprecated, reason = "each item names its replacement")]

use crate::core::{Config, Req, Saved, Server, UnsafeMode};
use crate::isolated_core::CoreTransport;
use crate::{Deliver, Raft, RaftEnd, StartError};
use labrpc::Host;
use labrpc::schema::Says;
use std::rc::Rc;

#[deprecated(note = "use `MAX_COMMAND_BYTES`")]
pub const MOST_COMMAND_BYTES: usize = crate::MAX_COMMAND_BYTES;

#[deprecated(note = "use `PeerInfo`")]
pub type Heard = crate::PeerInfo;

#[deprecated(note = "use `request_details`")]
pub fn asks(req: &Req) -> Option<Says> {
    crate::observe::request_details(req)
}

#[doc(hidden)]
impl Raft {
    #[deprecated(note = "use `set_peer`")]
    pub fn meet(&self, server: Server, end: RaftEnd) {
        self.set_peer(server, end)
    }

    #[deprecated(note = "use `start_isolated`")]
    pub fn start_apart(
        host: Rc<dyn Host>,
        me: Server,
        peers: impl IntoIterator<Item = (Server, RaftEnd)>,
        config: Config,
        saved: Option<Saved>,
        deliver: Deliver,
        transport: CoreTransport,
    ) -> Result<Raft, StartError> {
        Self::start_isolated(host, me, peers, config, saved, deliver, transport)
    }
}

#[doc(hidden)]
impl UnsafeMode {
    #[deprecated(note = "use `allow`")]
    pub fn teach() {
        Self::allow()
    }

    #[deprecated(note = "use `is_allowed`")]
    pub fn is_taught() -> bool {
        Self::is_allowed()
    }
}

#[deprecated(note = "use `isolated_core`")]
pub mod apart {
    pub use crate::isolated_core::{
        AnyCore, CoreServer as Answerer, CoreTransport as Ask, StartedCore,
        start_in_process as start_here, start_isolated as start_apart,
    };
}
