//! The server's background tasks: creating, joining or rejoining its cluster, and maintenance.

use crate::access::session::Session;
use crate::lifecycle::bootstrap::Bootstrap;
use crate::lifecycle::roles::log_roles;
use crate::lifecycle::service_choice::Service;
use crate::membership::address_book::Stage;
use crate::membership::join;
use crate::requests::engine::Backend;
use crate::requests::node_service::{Components, NodeService};
use crate::storage::stored_backup::remove_backup;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kv_cluster::auth::Client;
use kv_cluster::protocol::{NodeRpc, NodeRpcRequest, NodeRpcResponse};
use labrpc::context;
use std::rc::Rc;
use tarpc::server::Serve;
use tokio::sync::{Mutex, mpsc, oneshot};

/// A request from another thread, with its client and the channel for its response.
pub(crate) type LocalRequest = (Client, NodeRpcRequest, oneshot::Sender<NodeRpcResponse>);

/// Starts the background tasks.
pub(crate) fn start_tasks(node: &NodeService) {
    let Components { settings, host, server, service, tls, book, disks, peers, .. } = &*node.0;
    if let Backend::Store(store) = &server.backend {
        // A leader's handshake precedes its messages. The disk history in it is as new as the calls.
        let disks = disks.clone();
        store.replica.set_version_check(move |leader| !disks.reports_history(leader));
    }
    match book.stage() {
        Stage::New => {
            let (host, book, peers) = (host.clone(), book.clone(), peers.clone());
            let (disks, service, is_wanted) = (disks.clone(), *service, settings.service.is_some());
            let (host, cluster) = (host.clone(), settings.cluster.clone());
            let bootstrap = Bootstrap {
                host: host.clone(),
                book,
                disks,
                peers,
                cluster,
                service,
                is_explicit: is_wanted,
            };
            host.spawn(Box::pin(bootstrap.run()));
        }
        Stage::Joining => {
            let (settings, server) = (settings.clone(), server.clone());
            let (tls, book) = (tls.clone(), book.clone());
            host.spawn(Box::pin(async move {
                join::join(&settings, &tls, &server, &book).await;
                if let Err(why) = remove_backup(&settings.data) {
                    tracing::warn!("cannot delete the restored backup: {why}");
                }
                book.become_member();
            }));
        }
        Stage::Checking => host.spawn(Box::pin(node.clone().rejoin())),
        Stage::Returning | Stage::Member | Stage::Excluded => {}
    }
    if let Some(size) = settings.size {
        host.spawn(Box::pin(node.clone().replace_absent_members(size)));
    }
    if settings.max_history_age.is_some() || settings.max_history_revisions.is_some() {
        host.spawn(Box::pin(node.clone().enforce_retention()));
    }
    host.spawn(Box::pin(log_roles(server.clone(), server.meter.clone(), book.clone())));
    if *service == Service::Lab {
        host.spawn(Box::pin(node.clone().watch_for_migration()));
    }
    if tls.is_some() && *service == Service::Store {
        host.spawn(Box::pin(node.clone().follow_rotations()));
    }
    host.spawn(Box::pin(node.clone().watch_space()));
    host.spawn(Box::pin(node.clone().watch_tolerance()));
    host.spawn(Box::pin(node.clone().report_progress()));
    host.spawn(Box::pin(node.clone().log_problems()));
}

/// Handles requests from other threads.
pub(crate) async fn serve_local_requests(
    node: NodeService,
    questions: Rc<Mutex<mpsc::UnboundedReceiver<LocalRequest>>>,
) {
    let mut questions = questions.lock().await;
    let mut answering = FuturesUnordered::new();
    loop {
        tokio::select! {
            question = questions.recv() => {
                let Some((client, request, asker)) = question else { return };
                let serving = NodeRpc::serve(Session::new(node.clone(), client, false)).serve(context(), request);
                answering.push(async move {
                    if let Ok(answer) = serving.await {
                        // Sending fails if the caller has given up.
                        let _ = asker.send(answer);
                    }
                });
            }
            Some(()) = answering.next() => {}
        }
    }
}
