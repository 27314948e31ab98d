//! Reads and writes the layout on the configuration server.

use super::protocol::{LAYOUT_KEY, LAYOUT_SERVICE, LayoutRpcRequest, LayoutRpcResponse};
use super::{Change, Controller, Layout, Network};
use crate::protocol::SERVICE;
use crate::remote::until;
use crate::{KvClient, Patience};
use labrpc::LocalBoxFuture;
use labrpc::schema::{Event, Node};
use std::time::Duration;

/// The configuration server never crashes, so calls are retried for longer than any run lasts.
const TIMEOUTS: Patience = Patience {
    attempt: Duration::from_millis(200),
    operation: Duration::from_secs(86_400),
    pause: Duration::from_millis(20),
};

/// A node's connection to the configuration server. Every call waits until the server has
/// responded.
pub struct ConfigStore {
    network: Network,
    /// The lab 1 client, which only writers need, so it is started on demand.
    client: Option<KvClient>,
}

impl ConfigStore {
    /// Creates the connection.
    pub fn new(network: &Network) -> ConfigStore {
        ConfigStore { network: network.clone(), client: None }
    }

    /// Returns the stored layout. It may have changed again by the time the caller sees it.
    pub async fn load(&self) -> Layout {
        self.load_boxed().await
    }

    /// Boxes the future, so that it is compiled into this crate, which is optimised, and not into
    /// the tests that await the controller.
    fn load_boxed(&self) -> LocalBoxFuture<'_, Layout> {
        Box::pin(self.load_with_retries())
    }

    async fn load_with_retries(&self) -> Layout {
        let host = &self.network.host;
        let end = self.network.connect(self.network.directory.store, LAYOUT_SERVICE);
        loop {
            let call = end.call_stamped(host.recorder().last(), LayoutRpcRequest::Layout {});
            let response = until(&**host, host.now() + TIMEOUTS.attempt, call).await;
            if let Some(Ok((cause, LayoutRpcResponse::Layout(Some(layout))))) = response {
                let current = layout.current.number;
                let next = layout.next.as_ref().map(|next| next.number);
                host.recorder().record(Event::LayoutRead { current, next }, None, cause);
                return layout;
            }
            host.sleep_until(host.now() + TIMEOUTS.pause).await;
        }
    }

    /// Stores a layout, whatever was stored before.
    pub async fn overwrite(&mut self, layout: &Layout) {
        let written = self.get_or_start_client().put(LAYOUT_KEY, &to_json(layout)).await;
        written.expect("the lab 1 clerk retries until the server responds");
    }

    /// Stores `to` if the stored layout is `from`. Returns whether it did.
    pub async fn swap(&mut self, from: &Layout, to: &Layout) -> bool {
        let swapped =
            self.get_or_start_client().cas(LAYOUT_KEY, &to_json(from), &to_json(to)).await;
        swapped.expect("the lab 1 clerk retries until the server responds")
    }

    /// Stops the lab 1 client.
    pub fn close(self) {
        if let Some(client) = self.client {
            client.stop();
        }
    }

    fn get_or_start_client(&mut self) -> &mut KvClient {
        let network = &self.network;
        self.client.get_or_insert_with(|| {
            let Node::Client(id) = network.host.recorder().node() else {
                panic!("only clients write the layout")
            };
            let store = network.directory.store;
            KvClient::start(
                network.host.clone(),
                id,
                [(store, network.connect(store, SERVICE))],
                TIMEOUTS,
            )
        })
    }
}

fn to_json(layout: &Layout) -> String {
    serde_json::to_string(layout).expect("a layout consists of numbers")
}

impl Controller {
    /// Starts a controller on a client's node, to carry out this change or, with `None`, to take
    /// over.
    pub fn start(network: &Network, change: Option<&Change>) -> Controller {
        let mut controller = Controller::new(network);
        // Start the client now, because KvslibStart must be the node's first event (rule K1).
        controller.store.get_or_start_client();
        let task = change.map_or_else(|| "take over".to_owned(), Change::to_string);
        network.host.recorder().record(Event::ControllerStart { task }, None, None);
        controller
    }

    /// Stops the controller.
    pub fn stop(self) {
        self.store.close();
    }
}
