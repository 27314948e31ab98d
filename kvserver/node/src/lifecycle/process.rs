//! A server's process: opens the data directory, runs the server, and starts it again when the
//! server asks for that.
//!
//! ```text
//! loop { Process::open ─▶ Process::start ─▶ RunningServer::wait_for_exit or drain ─▶ Process::stop }
//! ```
//!
//! The caller drops all tasks between two rounds. Nothing here knows whether the machine is real or
//! simulated.

use crate::access::session::Sessions;
use crate::error::{StartError, failed_to};
use crate::lifecycle::assemble::assemble;
use crate::lifecycle::open::{OpenedState, open};
use crate::lifecycle::{restore, shutdown};
use crate::network::listeners::Listeners;
use crate::peers::address_book::NextStart;
use crate::peers::connections::Peers;
use crate::settings::{Service, Settings};
use crate::storage::directory::DataDir;
use crate::storage::origin;
use crate::storage::stored_backup::stored_backup;
use kv_http::metrics::Metrics;
use labrpc::Recorder;
use labrpc::real::{HostOptions, RealHost};
use labrpc::system::unix_time;
use labrpc::tcp::Listener;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

/// What a server's process keeps when the server restarts within it.
pub struct Process {
    settings: Settings,
    metrics: Arc<Metrics>,
    /// Whether `open` has been called before.
    has_opened: bool,
    /// What the server has asked its next start to do differently.
    next_start: Option<NextStart>,
    /// The service that the other servers run.
    peer_service: Option<Service>,
}

/// A server that is listening.
pub struct RunningServer {
    pub(crate) host: Rc<RealHost>,
    pub(crate) sessions: Sessions,
    pub(crate) address: SocketAddr,
    peers: Rc<Peers>,
    listeners: Listeners,
}

/// Why a server stops running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Exit {
    /// It was asked to.
    Stopped,
    /// It wants to start again from its disk.
    Restart,
    /// One of its tasks has failed with this message.
    Failed(String),
}

impl Process {
    /// Creates the process of the server with these settings.
    pub fn new(settings: Settings, metrics: Arc<Metrics>) -> Process {
        Process { settings, metrics, has_opened: false, next_start: None, peer_service: None }
    }

    /// Reads the data directory. A new server that is to join a cluster also asks that cluster.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be used, or the cluster cannot be joined.
    pub async fn open(&mut self, dir: &DataDir) -> Result<OpenedState, StartError> {
        let has_backup = || stored_backup(dir).map(|digest| digest.is_some());

        // On the first start, complete any restore from a backup.
        if !self.has_opened {
            self.has_opened = true;
            restore::complete(dir, &self.settings).await?;
            if has_backup().map_err(failed_to("read the data directory"))? {
                // The data was restored from a backup after the server had been configured to join
                // another cluster.
                self.settings.join.clear();
            }
        }

        // On a restart, do what the server has asked for.
        match self.next_start.take() {
            Some(NextStart::Service(service)) => self.peer_service = Some(service),
            Some(NextStart::Restore) => restore::create_cluster(dir, &self.settings).await?,
            Some(NextStart::Join(addresses)) => self.settings.join = addresses,
            None => {}
        }

        loop {
            match open(&self.settings, dir, self.metrics.clone(), self.peer_service).await {
                // This server was to join the cluster that another one created from the same
                // backup, but that has failed. Open the directory again without joining.
                Err(StartError::Join(error)) if has_backup().unwrap_or(false) => {
                    tracing::warn!("{error}");
                    self.settings.join.clear();
                }
                opened => return opened,
            }
        }
    }

    /// Starts the server. Its events go to `recorder`, if there is one.
    ///
    /// # Errors
    /// Returns an error if it cannot listen, or a file cannot be used.
    pub async fn start(
        &self,
        opened: OpenedState,
        recorder: Option<Recorder>,
    ) -> Result<RunningServer, StartError> {
        let settings = &self.settings;
        let options = HostOptions { elapsed: unix_time(), seed: None };
        let host = match recorder {
            Some(recorder) => RealHost::with_recorder(recorder, options),
            None => {
                RealHost::without_disk(settings.me.into(), opened.wal.incarnation(), options, false)
            }
        };
        let host = host.map_err(failed_to("generate a random number"))?;

        let listener = Listener::at(&settings.listen)
            .await
            .map_err(failed_to(format!("listen on {}", settings.listen)))?;
        let (acceptor, peers) = assemble(Rc::new(settings.clone()), opened, host.clone())?;

        let sessions = acceptor.services.clients.sessions.clone();
        let address = listener.local_addr();
        let mut running =
            RunningServer { host, sessions, address, peers, listeners: Listeners::new(acceptor) };
        running.listen(listener);
        Ok(running)
    }

    /// Ends the server's tasks and closes its sockets. Returns whether it should start again.
    ///
    /// # Errors
    /// Returns the reason if the server has failed.
    pub async fn stop(&mut self, server: RunningServer, exit: Exit) -> Result<bool, StartError> {
        let engine = &server.sessions.node.router.engine;
        let admission = &server.peers.admission;

        // Persist the commit index for the next start, when no other server may be available.
        engine.wal.committed(engine.raft().state().commit_index);
        server.host.end();
        server.listeners.stop().await;

        if let Exit::Failed(message) = exit {
            return Err(StartError::Other(message));
        }

        let dir = &admission.address_book.dir;
        admission.disks.save();
        let written = admission.files().into_iter().try_for_each(|file| file.write_now());
        let recorded = written.and_then(|()| origin::record_clean_shutdown(dir));
        if let Err(error) = recorded {
            tracing::warn!("cannot record the clean shutdown: {error}");
        }

        self.next_start = admission.address_book.next_start.take();
        Ok(exit == Exit::Restart)
    }
}

impl RunningServer {
    /// Accepts servers and clients at one more address.
    pub fn listen(&mut self, listener: Listener) {
        self.listeners.serve(listener);
    }

    /// Accepts etcd clients at an address.
    pub fn listen_for_etcd(&mut self, listener: Listener) {
        self.listeners.serve_etcd(listener);
    }

    /// Completes when the server has failed or wants to restart. Cancel-safe.
    pub async fn wait_for_exit(&self) -> Exit {
        tokio::select! {
            message = self.host.ended() => Exit::Failed(message.unwrap_or_default()),
            () = self.peers.admission.address_book.restart.notified() => Exit::Restart,
        }
    }

    /// Prepares a planned stop: answers the running requests, and lets another server lead.
    pub async fn drain(&self) -> Exit {
        let node = &self.sessions.node;
        shutdown::finish_requests(&self.listeners, &node.router.engine).await;
        node.members.hand_over_before_stop().await;
        if node.settings.fsync {
            self.peers.send_final_report(&node.router.engine.wal).await;
        }
        Exit::Stopped
    }
}
