//! The main function of the server thread, from opening the data directory to shutdown.

use crate::access::logins::Logins;
use crate::error::{StartError, failed_to};
use crate::lifecycle::background::{LocalRequest, serve_local_requests, start_tasks};
use crate::lifecycle::handover;
use crate::lifecycle::migration::{has_migrated, record_migration};
use crate::lifecycle::permits::Permits;
use crate::lifecycle::restore;
use crate::lifecycle::service_choice::Service;
use crate::lifecycle::shutdown;
use crate::lifecycle::trace::open_trace;
use crate::membership::address_book::{AddressBook, InitialCluster, NextStart, Stage};
use crate::membership::admission::Admission;
use crate::membership::changes::Changes;
use crate::membership::control::ControlRpc;
use crate::membership::control_service::ApplicantService;
use crate::membership::disk_history::DiskHistory;
use crate::membership::disks::Disks;
use crate::membership::join;
use crate::membership::roster::Roster;
use crate::network::acceptor::{Acceptor, Services, handler};
use crate::network::clients::Clients;
use crate::network::listeners::{AddedSockets, Listeners};
use crate::network::peer_rpc::{PeerRpc, PeerService};
use crate::network::peers::{Caller, Refusals};
use crate::replication::{ReplicaRpc, StoreMachine, StoreRpc};
use crate::requests::engine::{Backend, Engine};
use crate::requests::meter::{Meter, NextSnapshot, NodeHooks};
use crate::requests::node_machine::{Epoch, NodeMachine};
use crate::requests::node_service::{Components, NodeService};
use crate::requests::operations::ClientIds;
use crate::requests::store_server::StoreServer;
use crate::settings::Settings;
use crate::storage::backups::Backups;
use crate::storage::cluster_files::{read_cluster, require_snapshot};
use crate::storage::disk_copy::DiskCopy;
use crate::storage::disk_machine::DiskMachine;
use crate::storage::files::warn_if_shared;
use crate::storage::origin;
use crate::storage::replay::{NodeStore, replay_committed};
use crate::storage::snapshots::{RaftInterceptor, Snapshotter, has_no_file};
use crate::storage::stored_backup::{remove_backup, stored_backup};
use kv_cluster::Tls;
use kv_cluster::handshake::{Purpose, ServerIdentity};
use kv_cluster::protocol::NodeRpc;
use kv_http::metrics::Metrics;
use kvclient::protocol::KvRpc;
use kvclient::remote::KvService;
use kvserver::KvServer;
use labrpc::Host;
use labrpc::real::{self, HostOptions, RealHost};
use labrpc::tcp::Listener;
use raft::RaftRpc;
use raft::core::{Index, Saved, Server, Snap};
use raft::storage::Store;
use raft_wal::Wal;
use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::sync::{Mutex, mpsc, oneshot, watch};

/// The state read from the data directory.
struct DiskState {
    wal: Wal,
    book: AddressBook,
    store: NodeStore,
    /// The snapshot from which Raft starts, and its machine; `None` if there is no snapshot yet.
    snapshot: Option<(Snap, DiskMachine)>,
    service: Service,
    /// The index of the last log entry.
    last_index: Index,
}

/// The channels from other threads to a server's thread.
pub(crate) struct Channels {
    pub(crate) questions: Rc<Mutex<mpsc::UnboundedReceiver<LocalRequest>>>,
    /// Additional sockets for servers and clients.
    pub(crate) sockets: AddedSockets,
    /// Sockets for etcd clients.
    pub(crate) etcd: AddedSockets,
    pub(crate) stopped: oneshot::Receiver<()>,
}

type StartupSender = Sender<Result<SocketAddr, StartError>>;

/// Runs a server until it fails or is stopped. `started` receives the listen address, or the startup error.
pub(crate) fn run(
    mut settings: Settings,
    metrics: Arc<Metrics>,
    mut channels: Channels,
    started: &StartupSender,
) -> Result<(), String> {
    let mut follows = None;
    let mut run = || {
        restore::complete(&settings)?;
        let has_backup = || stored_backup(&settings.data).map_err(failed_to("read the data directory"));
        if has_backup()?.is_some() {
            // The data was restored from a backup after the server had been configured to join another cluster.
            settings.join.clear();
        }
        loop {
            match run_once(&settings, metrics.clone(), &mut channels, started, follows) {
                Ok(AfterShutdown::Restart(Some(NextStart::Service(service)))) => follows = Some(service),
                Ok(AfterShutdown::Restart(Some(NextStart::Restore))) => restore::create_cluster(&settings)?,
                Ok(AfterShutdown::Restart(Some(NextStart::Join(addresses)))) => settings.join = addresses,
                Ok(AfterShutdown::Restart(None)) => {}
                Ok(AfterShutdown::End) => return Ok(()),
                // The server that created a cluster from the same backup is no longer available.
                Err(StartError::Join(why))
                    if stored_backup(&settings.data).is_ok_and(|kept| kept.is_some()) =>
                {
                    tracing::warn!("{why}");
                    settings.join.clear();
                }
                Err(why) => return Err(why),
            }
        }
    };
    let result: Result<(), StartError> = run();
    result.map_err(|why| {
        let sentence = why.to_string();
        // If the server had already started, the receiver no longer exists.
        let _ = started.send(Err(why));
        sentence
    })
}

/// What to do after the server has shut down cleanly.
enum AfterShutdown {
    End,
    /// Restart from disk, possibly in a different mode.
    Restart(Option<NextStart>),
}

fn run_once(
    settings: &Settings,
    metrics: Arc<Metrics>,
    channels: &mut Channels,
    started: &StartupSender,
    follows: Option<Service>,
) -> Result<AfterShutdown, StartError> {
    let disk = open(settings, metrics, follows)?;
    let trace_file = open_trace(settings, &disk.book, disk.wal.incarnation())?;
    let serve = serve(settings.clone(), disk, channels, started);
    let Some(trace_file) = trace_file else {
        return real::run(serve).map_err(failed_to("start the server's thread"))?;
    };
    let served = trace_file.listen(|| real::run(serve)).map_err(failed_to("start the server's thread"))?;
    trace_file.finish().map_err(failed_to("write the trace"))?;
    served
}

fn open(
    settings: &Settings,
    metrics: Arc<Metrics>,
    follows: Option<Service>,
) -> Result<DiskState, StartError> {
    origin::check(settings)?;
    let mut wal = Wal::open(&settings.data, &settings.identity()?, settings.wal_options())?;
    warn_if_shared(&settings.data);
    let saved = wal.load();
    let is_unused = saved == Saved::default();
    // A stored term alone does not determine the service.
    let last = saved.log.last_index();
    let has_entries = saved.snap.is_some() || last > 0;
    if has_entries {
        // A server that has cluster data no longer needs the backup.
        remove_backup(&settings.data).map_err(failed_to("delete the restored backup"))?;
    }
    if has_entries && saved.snap.is_none() {
        require_snapshot(&settings.data, settings.me).map_err(failed_to("start"))?;
    }
    let remembered = read_cluster(&settings.data)
        .map_err(failed_to("read the cluster information in the data directory"))?;
    // The server may have been started with the full member list before the cluster added it. In that case its data
    // directory is still empty.
    let begins = |(initial_members, _): &(Vec<Server>, Service)| {
        is_unused
            && !settings.join.is_empty()
            && initial_members.len() > 1
            && initial_members.contains(&settings.me)
    };
    let initial = if remembered.as_ref().is_some_and(|initial_members| !begins(initial_members)) {
        None
    } else if !settings.join.is_empty() {
        let disk = wal.snapshots().disk();
        Some(
            real::run(join::fetch_cluster_info(settings, disk))
                .map_err(failed_to("start the server's thread"))??,
        )
    } else if settings.members.len() == 1 {
        // There are no other servers that could have data.
        let (places, cluster) = (settings.members.clone(), settings.cluster.clone());
        // Earlier versions did not store the initial members.
        let service = if has_entries { Service::Lab } else { settings.service.unwrap_or_default() };
        Some(InitialCluster { initial_members: vec![settings.me], addresses: places, cluster, service })
    } else {
        None
    };
    let known = initial.as_ref().map(|initial| initial.service);
    let known = known.or(remembered.as_ref().map(|(_, service)| *service));
    let mut service =
        Service::choose(settings.service, known.or(has_entries.then_some(Service::Lab)), follows);
    if service == Service::Lab
        && (follows == Some(Service::Store) || has_migrated(&saved.log, wal.committed_at_open()))
    {
        service = Service::Store;
        let remembered = remembered.filter(|_| initial.is_none());
        record_migration(settings, remembered).map_err(failed_to("record the migration to the store"))?;
    }
    service.check(settings.service)?;
    let book = AddressBook::open(settings, wal.incarnation(), initial, is_unused, service);
    let book = book.map_err(failed_to("store the servers' addresses"))?;
    // To check a trace, the judge needs a file for every snapshot.
    let trailing = if settings.trace.is_some() { u64::MAX } else { settings.trailing_entries };
    let (store, first) = replay_committed(wal.clone(), saved, trailing, Meter::new(metrics))
        .map_err(failed_to("read the snapshot"))?;
    Ok(DiskState { wal, book, store, snapshot: first, service, last_index: last })
}

async fn serve(
    settings: Settings,
    disk: DiskState,
    channels: &mut Channels,
    started: &StartupSender,
) -> Result<AfterShutdown, StartError> {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let options = HostOptions { elapsed, seed: None };
    let (me, incarnation) = (settings.me.into(), disk.wal.incarnation());
    let host = RealHost::without_disk(me, incarnation, options, settings.trace.is_some());
    let host = host.map_err(failed_to("generate a random number"))?;
    let listener = Listener::bind(settings.listen.as_str()).await;
    let listener = listener.map_err(failed_to(format!("listen on {}", settings.listen)))?;
    let address = listener.local_addr();
    let (node, acceptor) = build(Rc::new(settings), disk, host.clone())?;
    let mut listeners = Listeners::open(listener, acceptor);
    channels.sockets.received.iter().for_each(|socket| listeners.serve_at(socket));
    channels.etcd.received.iter().for_each(|socket| listeners.serve_etcd_at(socket, &node));
    host.spawn(Box::pin(node.clone().gossip()));
    host.spawn(Box::pin(serve_local_requests(node.clone(), channels.questions.clone())));
    // Sending fails if the caller is no longer waiting.
    let _ = started.send(Ok(address));

    let mut next = AfterShutdown::End;
    let failed = tokio::select! {
        message = host.ended() => Some(message.unwrap_or_default()),
        // An error means that the handle was dropped, which also stops the server.
        _ = &mut channels.stopped => {
            // Otherwise new connections would wait in the sockets' queues until the process exits.
            channels.etcd.received.clear();
            shutdown::finish_requests(&listeners, &node.0.server).await;
            handover::hand_over_before_stop(&node.0.server).await;
            node.send_final_report().await;
            None
        }
        () = node.0.book.restart.notified() => {
            next = AfterShutdown::Restart(node.0.book.next_start.take());
            None
        }
        never = listeners.serve_added(&mut channels.sockets, &mut channels.etcd, &node) => match never {},
    };
    // Persist the commit index for the next start, when no other server may be available.
    node.0.wal.committed(node.0.server.raft().state().commit_index);
    host.end();
    listeners.stop().await;
    if let Some(why) = failed {
        return Err(StartError::Other(why));
    }
    let noted = node.0.disks.save().and_then(|()| origin::record_clean_shutdown(&node.0.settings.data));
    if let Err(why) = noted {
        tracing::warn!("cannot record the clean shutdown: {why}");
    }
    Ok(next)
}

/// Starts Raft, the service and their supporting components.
fn build(
    settings: Rc<Settings>,
    DiskState { wal, book, store, snapshot: first, service, last_index: last }: DiskState,
    host: Rc<dyn Host>,
) -> Result<(NodeService, Rc<Acceptor>), StartError> {
    let identity = ServerIdentity {
        disk: wal.snapshots().disk(),
        start: wal.incarnation(),
        drawn: host.draw(0..=u64::MAX),
        members: book.initial_members.clone(),
    };
    let start = (identity.start, identity.drawn);
    let starts = origin::record_start(&settings.data, start, wal.first_segment());
    let past = DiskHistory {
        takes_part: false,
        starts: starts.map_err(failed_to("record the server's start"))?,
        last,
    };
    let disks = Disks::open(&settings.data, identity, past);
    let disks = Rc::new(disks.map_err(|why| StartError::Other(why.to_string()))?);
    let (book, refusals) = (Rc::new(book), Refusals::default());
    let tls = settings.tls.clone().map(Tls::open).transpose()?;
    let me = settings.me;
    let roster = Roster::open(&settings.data).map_err(failed_to("read the data directory"))?;
    if tls.is_some() && book.stage() == Stage::Checking && !book.newly_listed.is_empty() {
        // This is how an operator introduces the current members to a server that knows none of them.
        roster.report(last, book.newly_listed.clone());
    }
    let admission = Admission::new(disks.clone(), book.clone(), tls.clone(), roster);
    let caller = Caller {
        settings: &settings,
        recorder: host.recorder(),
        admission: &admission,
        refusals: &refusals,
        metrics: store.meter.metrics.clone(),
    };
    let bare = first.as_ref().map(|(snap, _)| snap).filter(|snap| has_no_file(&snap.data)).cloned();
    let ready: NextSnapshot = Rc::new(RefCell::new(first));
    let (meter, mark) = (store.meter.clone(), store.migration_index.clone());
    let backend = start_backend(&caller, service, host.clone(), store, ready.clone(), &wal)?;
    let server = Engine { backend, meter: meter.clone(), wal: wal.clone() };
    // Cannot fail: nothing else sets it.
    let _ = admission.raft.set(server.raft().clone());
    let peers = Rc::new(caller.peers());
    let wanted = watch::Sender::new(false);

    let recorder = host.recorder().clone();
    let last: Rc<dyn Fn() -> _> = Rc::new(move || if recorder.is_enabled() { recorder.last() } else { None });
    let raft = RaftInterceptor::new(server.clone(), host.clone(), peers.clone(), wal.clone(), ready);
    let node = NodeService(Rc::new(Components {
        settings: settings.clone(),
        host: host.clone(),
        server: server.clone(),
        service,
        migration_index: mark,
        peers,
        refusals,
        tls: tls.clone(),
        book: book.clone(),
        changes: Changes::default(),
        disks: disks.clone(),
        admission: admission.clone(),
        permits: Permits::default(),
        disk_copy: DiskCopy::default(),
        backups: Backups::default(),
        wal: wal.clone(),
        client_ids: ClientIds::new(me, &*host),
        logins: Logins::default(),
        known_commands: RefCell::default(),
        etcd_addresses: RefCell::default(),
        confirmed_term: Cell::new(0),
        wanted: wanted.clone(),
        started: host.now(),
    }));
    let peer_service = PeerService {
        snapshots: wal.snapshots(),
        snapshot_requested: wanted.clone(),
        admission: admission.clone(),
        raft: server.raft().clone(),
    };
    let watched = server.clone();
    let store = match &server.backend {
        Backend::Store(store) => Some(store),
        Backend::Lab(_) => None,
    };
    let acceptor = Rc::new(Acceptor {
        metrics: meter.metrics.clone(),
        on_disconnect: Box::new(move |server| watched.raft().lost(server)),
        cluster: settings.cluster.clone(),
        me,
        book: book.clone(),
        disks: disks.clone(),
        admission: admission.clone(),
        tls: tls.clone(),
        refused: RefCell::default(),
        is_stopping: false.into(),
        raft: if service == Service::Store { Purpose::StoreRaft } else { Purpose::Raft },
        services: Services {
            raft: handler(me, &last, raft.serve()),
            kv: handler(me, &last, KvService::new(host.clone(), server.clone()).serve()),
            node: handler(me, &last, NodeRpc::serve(node.clone())),
            clients: Box::new(Clients { node: node.clone(), last: last.clone() }),
            peer: handler(me, &last, peer_service.serve()),
            control: handler(me, &last, ControlRpc::serve(node.clone())),
            applicant: handler(me, &last, ApplicantService(node.clone())),
            replica: store.map(|store| handler(me, &last, ReplicaRpc::serve(store.replica.clone()))),
            store: store.map(|store| handler(me, &last, StoreRpc::serve(store.leases.clone()))),
        },
    });
    let snapshotter = Snapshotter {
        host: host.clone(),
        server,
        wal,
        settings,
        requested: wanted,
        meter,
        book,
        fileless_snapshot: bare,
    };
    host.spawn(Box::pin(snapshotter.run()));
    start_tasks(&node);
    Ok((node, acceptor))
}

/// Starts Raft with this cluster's service.
fn start_backend(
    caller: &Caller<'_>,
    service: Service,
    host: Rc<dyn Host>,
    store: NodeStore,
    ready: NextSnapshot,
    wal: &Wal,
) -> Result<Backend, StartError> {
    let settings = caller.settings;
    let (me, config) =
        (settings.me, settings.raft_config(caller.admission.book.initial_members.iter().copied()));
    let (meter, store) = (store.meter.clone(), Box::new(store));
    Ok(match service {
        Service::Lab => {
            let (ends, limits) = (caller.ends(), settings.limits());
            let hooks = Box::new(NodeHooks { meter, ready });
            Backend::Lab(KvServer::start_from(host, me, ends, config, limits, store, hooks)?)
        }
        Service::Store => {
            let recorder = host.recorder().clone();
            let machine =
                NodeMachine { store: StoreMachine::default(), epoch: Epoch::New, meter, ready, recorder };
            let ends = caller.store_ends();
            Backend::Store(StoreServer::start(host, me, ends, config, store, machine, wal.clone())?)
        }
    })
}
