//! The servers' handlers for a simulated network.
//!
//! Generic and async code is compiled into the crate that uses it. These functions are not generic,
//! so the servers' code is optimised with this crate, although the tests that call them are not.

use crate::shards::{ConfigServer, GroupServer};
use crate::{KvServer, LoneServer};
use kvclient::protocol::KvRpc;
use kvclient::remote::KvService;
use kvclient::shards::protocol::{GroupRpc, LayoutRpc};
use labrpc::{Handler, Host, ServiceHandler};
use std::rc::Rc;

fn handler<S>(host: &Rc<dyn Host>, service: S) -> Rc<dyn Handler>
where
    S: tarpc::server::Serve + Clone,
    ServiceHandler<S>: Handler + 'static,
{
    let recorder = host.recorder().clone();
    Rc::new(ServiceHandler::new(recorder.node(), Rc::new(move || recorder.last()), service))
}

/// Serves the key/value service of lab 1.
pub fn lone(host: &Rc<dyn Host>, server: LoneServer) -> Rc<dyn Handler> {
    handler(host, KvService::new(host.clone(), server).serve())
}

/// Serves the replicated key/value service.
pub fn replicated(host: &Rc<dyn Host>, server: KvServer) -> Rc<dyn Handler> {
    handler(host, KvService::new(host.clone(), server).serve())
}

/// Serves the key/value service through which controllers write the layout.
pub fn config(host: &Rc<dyn Host>, server: ConfigServer) -> Rc<dyn Handler> {
    handler(host, KvService::new(host.clone(), server).serve())
}

/// Serves reads of the layout.
pub fn layout(host: &Rc<dyn Host>, server: ConfigServer) -> Rc<dyn Handler> {
    handler(host, LayoutRpc::serve(server))
}

/// Serves the commands that move shards.
pub fn group(host: &Rc<dyn Host>, server: GroupServer) -> Rc<dyn Handler> {
    handler(host, GroupRpc::serve(server))
}
