//! The servers, clients and controllers of lab 6, as programs.

use super::{
    ClientProgram, OperationResult, Operator, Replicated, ServerSettings, client_id,
    serve_replicated,
};
use kvclient::Patience;
use kvclient::protocol::{KvCall, SERVICE, Server};
use kvclient::shards::protocol::{GROUP_SERVICE, GroupRpcRequest, LAYOUT_SERVICE, variant_name};
use kvclient::shards::{
    Change, ConfigStore, Controller, Directory, GroupId, Groups, Layout, Network, ShardClient,
    ShardConfig, rebalance,
};
use kvserver::handlers;
use kvserver::shards::{ConfigServer, GroupServer};
use labrpc::{LocalBoxFuture, decode};
use scenario::program::{AsyncFunction, Entry, Environment, Function, Start};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt;
use std::rc::Rc;

pub(crate) const ENTRIES: &[&dyn Entry] = &[
    &START_STORE,
    &STORED,
    &STEP_NAME,
    &START_GROUP_SERVER,
    &START_ROUTER,
    &START_ADMINISTRATOR,
    &REBALANCE,
    &CONTROL,
    &OVERWRITE,
    &CLOSE,
    &REPEAT,
];

fn network(node: &Environment, directory: Directory) -> Network {
    Network { host: node.host.clone(), directory: Rc::new(directory), dial: node.dial.clone() }
}

// ---- Servers ------------------------------------------------------------------------------------

pub(crate) const START_STORE: Start<ConfigServer, Server> = Start {
    name: "start the configuration server",
    run: |node, me| {
        let store = ConfigServer::start(node.host.clone(), me);
        (node.serve)(SERVICE, handlers::config(&node.host, store.clone()));
        (node.serve)(LAYOUT_SERVICE, handlers::layout(&node.host, store.clone()));
        store
    },
};

pub(crate) const STORED: Function<ConfigServer, (), Option<Layout>> =
    Function { name: "stored layout", run: |store, ()| store.stored() };

/// Returns the name of the step in an encoded command. Any program could; this one always runs.
pub(crate) const STEP_NAME: Function<ConfigServer, Vec<u8>, Option<String>> = Function {
    name: "step name",
    run: |_, bytes| {
        decode(&bytes).ok().map(|GroupRpcRequest::Command { command }| variant_name(&command.step))
    },
};

#[derive(Serialize, Deserialize)]
pub(crate) struct GroupSettings {
    pub(crate) directory: Directory,
    pub(crate) group: GroupId,
    pub(crate) initial_config: ShardConfig,
    pub(crate) server: ServerSettings,
}

pub(crate) const START_GROUP_SERVER: Start<Replicated, GroupSettings> = Start {
    name: "start a group's server",
    run: |node, GroupSettings { directory, group, initial_config, server }| {
        let network = network(&node, directory);
        let peers = server.peers(&node);
        let ServerSettings { me, config, limits } = server;
        let server =
            GroupServer::start(&network, (group, me), initial_config, peers, config, limits)
                .expect("the configuration and the disk are valid");
        serve_replicated(&node, me, server.kv());
        (node.serve)(GROUP_SERVICE, handlers::group(&node.host, server.clone()));
        Replicated {
            server: server.kv().clone(),
            snapshot_bytes: Box::new(move || server.snapshot_bytes()),
        }
    },
};

// ---- Clients ------------------------------------------------------------------------------------

impl Operator for ShardClient {
    fn operate(&mut self, call: KvCall) -> LocalBoxFuture<'_, OperationResult> {
        Box::pin(ShardClient::operate(self, call))
    }

    fn stop(self: Box<Self>) {
        ShardClient::stop(*self);
    }
}

pub(crate) const START_ROUTER: Start<ClientProgram, (Directory, Layout, Patience)> = Start {
    name: "start a router",
    run: |node, (directory, layout, patience)| {
        let id = client_id(&*node.host);
        let client = ShardClient::start(&network(&node, directory), id, layout, patience);
        RefCell::new(Some(Box::new(client)))
    },
};

/// A node that changes the layout: as a controller, or directly.
pub(crate) struct Administrator {
    network: Network,
    groups: Groups,
    store: RefCell<Option<ConfigStore>>,
}

pub(crate) const START_ADMINISTRATOR: Start<Administrator, Directory> = Start {
    name: "start an administrator",
    run: |node, directory| {
        let network = network(&node, directory);
        Administrator { groups: Groups::new(&network), network, store: RefCell::default() }
    },
};

pub(crate) const REBALANCE: Function<Administrator, (ShardConfig, BTreeSet<GroupId>), ShardConfig> =
    Function { name: "rebalance", run: |_, (old, groups)| rebalance(&old, &groups) };

/// What a controller is asked to do.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Task {
    /// Lab 6B: carry out a change as the only controller.
    Alone(Change),
    Reconfigure(Change),
    TakeOver,
}

impl Task {
    pub(crate) fn change(&self) -> Option<&Change> {
        match self {
            Task::Alone(change) | Task::Reconfigure(change) => Some(change),
            Task::TakeOver => None,
        }
    }
}

impl fmt::Display for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.change().map_or("take over".to_owned(), Change::to_string).fmt(f)
    }
}

/// Runs a controller. Only one that takes over returns a configuration.
pub(crate) const CONTROL: AsyncFunction<Administrator, Task, Option<ShardConfig>> = AsyncFunction {
    name: "control",
    run: |administrator, task| {
        Box::pin(async move {
            let mut controller = Controller::start(&administrator.network, task.change());
            let mut returned_config = None;
            match &task {
                Task::Alone(change) => controller.reconfigure_alone(change).await,
                Task::Reconfigure(change) => controller.reconfigure(change).await,
                Task::TakeOver => returned_config = Some(controller.take_over().await),
            }
            controller.stop();
            returned_config
        })
    },
};

/// Stores these layouts, one after the other.
pub(crate) const OVERWRITE: AsyncFunction<Administrator, Vec<Layout>, ()> = AsyncFunction {
    name: "overwrite the layout",
    run: |administrator, layouts| {
        Box::pin(async move {
            let Administrator { network, store, .. } = &*administrator;
            let mut open_store = store.take().unwrap_or_else(|| ConfigStore::new(network));
            for layout in &layouts {
                open_store.overwrite(layout).await;
            }
            store.replace(Some(open_store));
        })
    },
};

/// Stops the client that has overwritten the layout.
pub(crate) const CLOSE: Function<Administrator, (), ()> = Function {
    name: "close the store",
    run: |administrator, ()| administrator.store.take().into_iter().for_each(ConfigStore::close),
};

/// Sends an encoded command to a group.
pub(crate) const REPEAT: AsyncFunction<Administrator, (GroupId, Vec<u8>), ()> = AsyncFunction {
    name: "repeat a command",
    run: |administrator, (group, bytes)| {
        Box::pin(async move {
            if let Ok(GroupRpcRequest::Command { command }) = decode(&bytes) {
                administrator.groups.send(group, &command).await;
            }
        })
    },
};
