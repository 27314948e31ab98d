//! The configuration server: a lab 1 server that stores the layout under one key.
//!
//! Decision: the kit keeps a copy of the last layout that the lab 1 server accepted, and serves
//! reads from it. Rejected: reading with a get, because a client reads the layout in the middle of
//! an operation, and may have only one in progress.

use crate::alone::LoneServer;
use kvclient::protocol::{KvCall, KvOutcome, Op, Request, Response, Server, Status};
use kvclient::remote::Handlers;
use kvclient::shards::Layout;
use kvclient::shards::protocol::{LAYOUT_KEY, LayoutRpc};
use labrpc::Host;
use labrpc::schema::{Event, Node};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use tarpc::context::Context;

/// The configuration server. Clones are handles to the same server.
#[derive(Clone)]
pub struct ConfigServer {
    host: Rc<dyn Host>,
    server: LoneServer,
    layout: Rc<RefCell<Option<Layout>>>,
    /// The writes that have succeeded. Their retries succeed too, but change nothing.
    completed_writes: Rc<RefCell<BTreeSet<Op>>>,
}

impl ConfigServer {
    /// Starts server `me` on `host`, without a layout.
    pub fn start(host: Rc<dyn Host>, me: Server) -> ConfigServer {
        let server = LoneServer::start(host.clone(), me);
        ConfigServer { host, server, layout: Rc::default(), completed_writes: Rc::default() }
    }

    /// Returns the stored layout.
    pub fn stored(&self) -> Option<Layout> {
        self.layout.borrow().clone()
    }

    /// Keeps a copy of a layout that has been written, and records it, unless this is a retry.
    fn record_write(&self, op: Op, json: &str) {
        let is_first_attempt = self.completed_writes.borrow_mut().insert(op);
        if is_first_attempt && let Ok(layout) = serde_json::from_str::<Layout>(json) {
            self.layout.replace(Some(layout.clone()));
            let client = Node::Client(op.client_id);
            let event = Event::LayoutStored { by: client, layout: Box::new(layout) };
            self.host.recorder().record(event, None, None);
        }
    }
}

impl Handlers for ConfigServer {
    async fn request(&self, request: Request) -> Response {
        let response = Handlers::request(&self.server, request.clone()).await;
        let has_written = matches!(
            response,
            Response::Done(KvOutcome::Done {} | KvOutcome::Swapped { swapped: true })
        );
        if has_written
            && let KvCall::Put { key, value } | KvCall::Cas { key, to: value, .. } = &request.call
            && key == LAYOUT_KEY
        {
            self.record_write(request.op, value);
        }
        response
    }

    async fn forward(&self, from: Server, request: Request) -> Response {
        Handlers::forward(&self.server, from, request).await
    }

    fn server_join(&self, _: Server) {}

    fn status(&self) -> Status {
        Handlers::status(&self.server)
    }
}

impl LayoutRpc for ConfigServer {
    async fn layout(self, _: Context) -> Option<Layout> {
        self.stored()
    }
}
