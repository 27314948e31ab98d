//! Creates a server's components from the bottom up, and starts their background tasks.
//!
//! Each component uses only those created before it: `Admission` (which servers may connect),
//! `Engine` (Raft, its log and the service), `Peers` (connections to other servers), `Router`
//! (client requests), the administrative components, and finally the `Acceptor` for incoming
//! connections.

use crate::access::session::Sessions;
use crate::api::control_service::ApplicantService;
use crate::api::health::Health;
use crate::api::node_service::{Components, NodeService};
use crate::certificates::issuer::Issuer;
use crate::certificates::rotation::Rotation;
use crate::error::{StartError, failed_to};
use crate::lifecycle::open::OpenedState;
use crate::lifecycle::roles::log_roles;
use crate::membership::bootstrap::Bootstrap;
use crate::membership::join::join;
use crate::membership::members::Members;
use crate::membership::migration::Migration;
use crate::network::acceptor::{Acceptor, Services};
use crate::network::clients::{Clients, handler};
use crate::peers::address_book::{ADDRESSES_FILE, AddressBook, Stage};
use crate::peers::admission::Admission;
use crate::peers::connections::{Dialer, Peers, Refusals};
use crate::peers::control::ControlRpc;
use crate::peers::disk_history::DiskHistory;
use crate::peers::disks::Disks;
use crate::peers::peer_rpc::{PeerRpc, PeerService};
use crate::peers::profiles::{Profile, Profiles};
use crate::peers::roster::Roster;
use crate::replication::{Entry, ReplicaRpc, StoreMachine, StoreRpc};
use crate::requests::capacity::Capacity;
use crate::requests::engine::{Backend, Engine};
use crate::requests::lab_hooks::NodeHooks;
use crate::requests::metadata::Metadata;
use crate::requests::node_machine::{Epoch, NodeMachine};
use crate::requests::router::Router;
use crate::requests::snapshots::{RaftInterceptor, Snapshotter};
use crate::requests::store_server::StoreServer;
use crate::settings::{Service, Settings};
use crate::storage::disk_machine::{LoadedSnapshot, NextSnapshot, has_no_file};
use crate::storage::origin::{self, Start};
use crate::storage::replay::RaftStorage;
use kv_cluster::Tls;
use kv_cluster::handshake::{Purpose, ServerIdentity};
use kv_cluster::protocol::NodeRpc;
use kvclient::protocol::KvRpc;
use kvclient::remote::KvService;
use kvserver::KvServer;
use labrpc::Host;
use raft::RaftRpc;
use raft::core::Index;
use raft_wal::Wal;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// Starts a server. Returns what handles its connections, and its view of the other servers.
pub(super) fn assemble(
    settings: Rc<Settings>,
    opened: OpenedState,
    host: Rc<dyn Host>,
) -> Result<(Acceptor, Rc<Peers>), StartError> {
    let OpenedState { wal, address_book, storage, snapshot, last_index, is_created_alone } = opened;
    let admission = open_admission(&settings, address_book, &wal, last_index, &*host)?;
    if is_created_alone {
        admission.create_cluster_id().map_err(failed_to("store the cluster's ID"))?;
    }
    let meter = storage.meter.clone();
    let migration_index = storage.migration_index.clone();
    let rotation_index = storage.tail().and_then(Option::<Rotation>::last_change);

    // Start Raft and the service on top of it.
    let dialer = Dialer {
        settings: &settings,
        recorder: host.recorder(),
        admission: &admission,
        refusals: &Refusals::default(),
        metrics: meter.metrics.clone(),
    };

    // If the log was replayed at startup, Raft starts from a snapshot that has no file yet.
    let fileless_snapshot = match &snapshot {
        Some(LoadedSnapshot { snap, .. }) if has_no_file(&snap.data) => Some(snap.clone()),
        _ => None,
    };
    let next_snapshot = NextSnapshot::new(wal.snapshots(), snapshot);
    let capacity = Rc::new(Capacity::new(&settings, wal.clone(), meter.metrics.clone()));
    let backend = start_backend(&dialer, host.clone(), storage, next_snapshot.clone(), &capacity)?;
    let engine = Engine { backend, meter, wal, capacity };

    // A server that knows no other would neither reach nor accept the members in its log.
    let has_peers = engine.raft().members().all().iter().any(|member| *member != settings.me);
    if has_peers && admission.address_book.servers() == [settings.me] {
        return Err(StartError::Other(format!(
            "the other members' addresses are missing from {}. Copy that file from one of them, or \
             list them in `cluster.nodes`",
            settings.data.join(ADDRESSES_FILE).display()
        )));
    }

    // Let Raft check its own invariants, unless the judge will check a trace, or a lesson breaks
    // them on purpose.
    if settings.trace.is_none() && settings.raft_config([]).unsafe_mode.is_none() {
        engine.raft().check_invariants();
    }
    // Cannot fail: nothing else sets it.
    let _ = admission.raft.set(engine.raft().clone());

    // Create the components that use the service.
    let peers = Rc::new(dialer.peers(engine.raft().clone()));
    let router = Rc::new(Router::new(host.clone(), engine.clone(), peers.clone()));
    let members = Rc::new(Members::new(settings.clone(), router.clone(), peers.clone()));
    let migration = Rc::new(Migration {
        settings: settings.clone(),
        peers: peers.clone(),
        index: migration_index,
    });
    let issuer = Rc::new(Issuer {
        settings: settings.clone(),
        router: router.clone(),
        peers: peers.clone(),
        rotation_index,
    });
    let health = Rc::new(Health {
        router: router.clone(),
        peers: peers.clone(),
        members: members.clone(),
        issuer: issuer.clone(),
        started_at: Instant::now(),
    });

    let weak_health = Rc::downgrade(&health);
    members.set_own_health(move || {
        weak_health.upgrade().map(|health| (health.status(), health.checks()))
    });

    let snapshot_requested = watch::Sender::new(false);
    let snapshotter = Snapshotter {
        host: host.clone(),
        engine: engine.clone(),
        settings: settings.clone(),
        requested: snapshot_requested.clone(),
        address_book: admission.address_book.clone(),
        fileless_snapshot,
    };
    host.spawn(Box::pin(snapshotter.run()));

    let node = NodeService(Rc::new(Components {
        settings,
        admission,
        router,
        members,
        migration,
        issuer,
        health,
        snapshot_requested,
    }));

    start_tasks(&*host, &node, &peers);
    let interceptor = RaftInterceptor::new(engine, host.clone(), peers.clone(), next_snapshot);
    Ok((build_acceptor(host, node, interceptor), peers))
}

/// Records this start, and reads what is known about the other servers.
fn open_admission(
    settings: &Settings,
    address_book: AddressBook,
    wal: &Wal,
    last_index: Index,
    host: &dyn Host,
) -> Result<Rc<Admission>, StartError> {
    let identity = ServerIdentity {
        disk: wal.snapshots().disk(),
        start: wal.incarnation(),
        drawn: host.draw(0..=u64::MAX),
        members: address_book.initial_members.clone(),
    };
    let earlier_starts = origin::record_start(
        &address_book.dir,
        Start { number: identity.start, nonce: identity.drawn },
        wal.first_segment(),
    );
    let history = DiskHistory {
        is_participating: false,
        starts: earlier_starts.map_err(failed_to("record the server's start"))?,
        last_index,
    };

    let disks = Disks::open(&address_book.dir, identity, history)
        .map_err(|error| StartError::Other(error.to_string()))?;

    let tls = settings.tls.clone().map(Tls::open).transpose()?;
    let roster = Roster::open(&address_book.dir).map_err(failed_to("read the data directory"))?;
    if tls.is_some()
        && address_book.stage() == Stage::Checking
        && !address_book.new_servers.is_empty()
    {
        // A restarted server that knows none of the current members would refuse their
        // certificates. An operator introduces them by listing them in its settings.
        roster.record_report(last_index, address_book.new_servers.clone());
    }

    let profile = Profile {
        start: wal.incarnation(),
        memory_quota: settings.memory_quota,
        command_kinds: Entry::KINDS_WITH_LIMITS,
    };
    let profiles = Profiles::open(&address_book.dir, settings, profile)
        .map_err(failed_to("read the data directory"))?;

    Ok(Admission::new(Rc::new(disks), Rc::new(address_book), tls, roster, profiles))
}

/// Starts Raft with this cluster's service.
fn start_backend(
    dialer: &Dialer<'_>,
    host: Rc<dyn Host>,
    storage: RaftStorage,
    next_snapshot: NextSnapshot,
    capacity: &Rc<Capacity>,
) -> Result<Backend, StartError> {
    let settings = dialer.settings;
    let me = settings.me;
    let config =
        settings.raft_config(dialer.admission.address_book.initial_members.iter().copied());
    let meter = storage.meter.clone();
    let storage = Box::new(storage);

    Ok(match dialer.admission.address_book.service {
        Service::Lab => {
            let connections = dialer.lab_connections();
            let limits = settings.limits();
            let hooks = Box::new(NodeHooks { meter, next_snapshot });
            Backend::Lab(KvServer::start_from(
                host,
                me,
                connections,
                config,
                limits,
                storage,
                hooks,
            )?)
        }
        Service::Store => {
            let recorder = host.recorder().clone();
            let machine = NodeMachine {
                inner: StoreMachine::default(),
                epoch: Epoch::New,
                meter,
                next_snapshot,
                recorder,
                max_result_bytes: capacity.max_result_bytes,
                traces_requests: settings.trace.is_some(),
            };

            let connections = dialer.store_connections();
            let store = StoreServer::start(
                host,
                me,
                connections,
                config,
                storage,
                machine,
                capacity.clone(),
            )?;

            if settings.trace.is_some() {
                store.trace_requests();
            }

            // Tell the replica how to recognize a leader of an earlier version, which lacks the
            // newer calls: its handshake, which precedes its messages, has no disk history.
            let disks = dialer.admission.disks.clone();
            store.replica.set_version_check(move |leader| !disks.reports_history(leader));
            Backend::Store(store)
        }
    })
}

/// Creates the acceptor, with a handler for each purpose that a connection can have.
fn build_acceptor(host: Rc<dyn Host>, node: NodeService, interceptor: RaftInterceptor) -> Acceptor {
    let engine = &node.router.engine;
    let admission = &node.admission;
    let store = match &engine.backend {
        Backend::Store(store) => Some(store),
        Backend::Lab(_) => None,
    };
    let raft = engine.raft().clone();
    let peer_service = PeerService {
        snapshots: engine.wal.snapshots(),
        snapshot_requested: node.snapshot_requested.clone(),
        admission: admission.clone(),
        raft: raft.clone(),
    };

    Acceptor {
        metrics: engine.meter.metrics.clone(),
        on_disconnect: Box::new(move |server| raft.lost(server)),
        cluster: node.settings.cluster.clone(),
        me: node.settings.me,
        admission: admission.clone(),
        last_refusals: RefCell::default(),
        is_stopping: false.into(),
        raft_purpose: if store.is_some() { Purpose::StoreRaft } else { Purpose::Raft },
        services: Services {
            raft: handler(&*host, interceptor.serve()),
            kv: handler(&*host, KvService::new(host.clone(), engine.clone()).serve()),
            node: handler(&*host, NodeRpc::serve(node.clone())),
            peer: handler(&*host, peer_service.serve()),
            control: handler(&*host, ControlRpc::serve(node.clone())),
            applicant: handler(&*host, ApplicantService(node.clone())),
            replica: store.map(|store| handler(&*host, ReplicaRpc::serve(store.replica.clone()))),
            store: store.map(|store| handler(&*host, StoreRpc::serve(store.leases.clone()))),
            clients: Clients {
                host,
                sessions: Sessions { node: node.clone(), logins: Rc::default() },
            },
        },
    }
}

/// Starts the tasks that create, join or rejoin the cluster, and those that maintain it.
fn start_tasks(host: &dyn Host, node: &Components, peers: &Rc<Peers>) {
    let Components { settings, admission, router, members, migration, issuer, health, .. } = node;
    let engine = &router.engine;
    let address_book = &admission.address_book;

    // Become a member.
    match address_book.stage() {
        Stage::New => host
            .spawn(Box::pin(Bootstrap { settings: settings.clone(), peers: peers.clone() }.run())),
        Stage::Checking => host.spawn(Box::pin(peers.clone().rejoin())),
        Stage::Joining | Stage::Returning | Stage::Member | Stage::Excluded => {}
    }
    if address_book.is_joining.get() {
        host.spawn(Box::pin(join(settings.clone(), peers.clone())));
    }

    if let Some(size) = settings.size {
        host.spawn(Box::pin(members.clone().replace_absent_members(size)));
    }

    // Keep the store's history within its limits.
    host.spawn(Box::pin(router.clone().free_memory()));
    host.spawn(Box::pin(router.clone().compact_deletions()));
    host.spawn(Box::pin(router.clone().follow_history_limit(settings.max_history_bytes)));
    if settings.max_history_age.is_some() || settings.max_history_revisions.is_some() {
        host.spawn(Box::pin(router.clone().enforce_retention(settings.clone())));
    }

    // Follow a migration to the store, or the replacement of the certificate authority.
    if address_book.service == Service::Lab {
        host.spawn(Box::pin(migration.clone().watch()));
    } else if admission.tls.is_some() {
        host.spawn(Box::pin(issuer.clone().follow_rotations()));
    }
    if settings.fsync {
        host.spawn(Box::pin(peers.clone().report_progress(engine.wal.clone())));
        host.spawn(Box::pin(engine.meter.syncs.clone().probe_while_idle(address_book.dir.clone())));
    }
    for file in admission.files() {
        host.spawn(Box::pin(file.clone().write_changes()));
    }

    // Monitor the server, exchange news with the others, and clean up.
    host.spawn(Box::pin(log_roles(engine.clone(), engine.meter.clone(), address_book.clone())));
    host.spawn(Box::pin(members.clone().watch_disk()));
    host.spawn(Box::pin(router.clone().watch_quotas()));
    host.spawn(Box::pin(members.clone().watch_tolerance()));
    host.spawn(Box::pin(health.clone().log_problems()));
    host.spawn(Box::pin(health.clone().log_followers()));
    host.spawn(Box::pin(peers.clone().run_gossip()));
    host.spawn(Box::pin(clean_up_request_state(router.clone(), admission.clone())));
}

/// Frees what was kept for requests that are over.
async fn clean_up_request_state(router: Rc<Router>, admission: Rc<Admission>) {
    loop {
        if router.engine.raft().has_joined() {
            router.disk_copy.clear().await;
        }
        router.backups.remove_abandoned();
        let members = router.engine.raft().members();
        admission.forget_applicants(|server| members.is_voter(server));
        sleep(Duration::from_secs(1)).await;
    }
}
