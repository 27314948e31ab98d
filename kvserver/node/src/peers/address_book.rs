//! The addresses of the cluster's servers, its initial members, and how far this server has got in
//! becoming a member (its [`Stage`]).
//!
//! A server is identified by its ID. When it moves, it announces its new address, and the other
//! servers spread that by gossip. New servers become known in the same way. Membership is separate:
//! it is stored in Raft's log.
//!
//! The file `members` contains the IDs of the initial members; it exists as soon as the cluster has
//! been created. The file `places` has a line for each server: its ID, its address, its start count
//! when it moved to that address, and its HTTP address if it has one. The file `recovered` exists
//! if the cluster was created from a single server's data directory, and contains the cluster's new
//! name.
//!
//! Decision: the address of a server that has never moved comes from each server's own settings.
//! Rejected: having every server announce its address at every start, because with NAT, different
//! peers reach a server at different addresses.

use crate::lineage::Lineage;
use crate::peers::disk_history::{PeerRefusal, RefusalAction};
use crate::settings::{Service, Settings};
use crate::storage::background_file::BackgroundFile;
use crate::storage::cluster_files::{
    FIRST_DISK_FILE, JOINING_FILE, NAME_FILE, OUTDATED_FILE, read_cluster, write_cluster,
};
use crate::storage::directory::DataDir;
use crate::storage::member_file::MemberFile;
use crate::storage::stored_backup::stored_backup;
use futures::future::join_all;
use labrpc::system;
use raft::Raft;
use raft::core::{Index, Role, Server};
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

pub(crate) const ADDRESSES_FILE: &str = "places";

/// The addresses of a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServerAddresses {
    /// The address for servers and clients.
    pub(crate) address: String,
    /// The HTTP address.
    pub(crate) http: Option<String>,
    /// The server's start count when it moved to this address; 0 if it has never moved.
    pub(crate) start: u32,
}

impl ServerAddresses {
    /// Returns the entry of a server that has never moved.
    fn new(address: String) -> ServerAddresses {
        ServerAddresses { address, http: None, start: 0 }
    }

    /// Updates this server's own entry from its settings. A changed entry gets the number of this
    /// start, so that it replaces the one that the others have.
    fn update_own(&mut self, settings: &Settings, start: u32, stage: Stage) {
        let address = settings.members.get(&settings.me).cloned().unwrap_or_default();
        let has_moved =
            self.address != address || (self.http.is_some() && self.http != settings.http);
        // While a server is joining, others may have stored a wrong address for it.
        if has_moved || stage == Stage::Joining {
            self.start = start;
        }
        self.address = address;
        self.http = settings.http.clone();
    }
}

/// The information that servers exchange about the cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Gossip {
    pub(crate) addresses: BTreeMap<Server, ServerAddresses>,
    /// The members, according to the sender.
    pub(crate) members: BTreeSet<Server>,
    /// The sender's commit index.
    pub(crate) index: Index,
}

/// A server's membership state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Its data directory is empty, and the cluster has not been created yet.
    New,
    /// It is asking a running cluster to add it.
    Joining,
    /// It has restarted with its data, and is asking the other servers whether that data is up to
    /// date.
    Checking,
    /// No server has objected. Before it votes, it asks the others to record this restart.
    Returning,
    /// It has been a member of a cluster, and may still be one.
    Member,
    /// Its data is outdated, or another server is running with the same data. It neither votes nor
    /// follows a leader.
    Excluded,
}

/// The cluster information that a server needs when it first starts.
pub(crate) struct InitialCluster {
    /// The initial members of the cluster.
    pub(crate) initial_members: Vec<Server>,
    /// The addresses of servers.
    pub(crate) addresses: BTreeMap<Server, String>,
    /// The cluster name that the servers use internally.
    pub(crate) cluster: String,
    /// The service that the cluster runs.
    pub(crate) service: Service,
    /// The disk ID of the first initial member, if another server has reported it.
    pub(crate) first_disk: Option<u64>,
}

/// The initial members of the cluster, and the addresses of all servers.
pub(crate) struct AddressBook {
    pub(crate) dir: DataDir,
    pub(super) file: Rc<BackgroundFile>,
    me: Server,
    /// The files to create when this server first accepts another one.
    pending_member_files: Cell<Vec<MemberFile>>,
    /// The cluster name that the servers use internally. It contains the `lineage`.
    pub(crate) cluster: String,
    pub(crate) lineage: Lineage,
    /// The initial members of the cluster.
    pub(crate) initial_members: Vec<Server>,
    pub(crate) service: Service,
    addresses: RefCell<BTreeMap<Server, ServerAddresses>>,
    /// The configured addresses of the other servers. These are tried as a fallback, because all
    /// servers may have moved at the same time.
    configured_addresses: BTreeMap<Server, String>,
    /// The servers that the settings list for the first time.
    pub(crate) new_servers: BTreeSet<Server>,
    /// Candidate addresses for new servers. An address is adopted once the server responds at it.
    candidates: RefCell<BTreeMap<Server, String>>,
    /// The highest log index at which another server reported that this server is not a member.
    removed_at: Cell<Index>,
    /// The highest log index at which another server reported that it is one.
    listed_at: Cell<Option<Index>>,
    stage: watch::Sender<Stage>,
    /// What a server without a cluster is waiting for.
    pub(crate) wait_reason: RefCell<String>,
    /// The servers that an operator has excluded from the bootstrap.
    pub(crate) excluded_servers: RefCell<BTreeSet<Server>>,
    /// The reason why this server is excluded.
    pub(crate) exclusion_reason: RefCell<String>,
    /// Triggers the next check for whether the cluster has been created.
    pub(crate) recheck: Notify,
    /// How this server should restart.
    pub(crate) next_start: RefCell<Option<NextStart>>,
    /// Restarts this server from its disk, within the process.
    pub(crate) restart: Notify,
    /// Whether another server has contacted this one. Until then, a joining server is refused by
    /// all the others.
    pub(crate) was_contacted: Cell<bool>,
    /// Whether this server has yet to finish joining. That can take several starts.
    pub(crate) is_joining: Cell<bool>,
    /// Whether this server has been removed from the cluster.
    pub(crate) removed: watch::Sender<bool>,
}

/// A change of startup mode that takes effect when the server restarts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NextStart {
    /// Run this service, because the other servers do.
    Service(Service),
    /// Create a cluster from the backup in the data directory.
    Restore,
    /// Join the cluster that another server has created from the backup, at one of these addresses.
    Join(Vec<String>),
}

/// Restricts connections to a new server to an address that has not been verified yet. Dropping the
/// guard lifts the restriction, so a request that fails or is cancelled leaves none behind.
pub(crate) struct AddressRestriction<'a> {
    address_book: &'a AddressBook,
    server: Server,
}

impl AddressRestriction<'_> {
    /// Makes new connections to the server use only this address.
    pub(crate) fn set(&self, address: String) {
        self.address_book.candidates.borrow_mut().insert(self.server, address);
    }
}

impl Drop for AddressRestriction<'_> {
    fn drop(&mut self) {
        self.address_book.candidates.borrow_mut().remove(&self.server);
    }
}

impl AddressBook {
    /// Reads the cluster information from the data directory, and stores this server's current
    /// address. `initial` is what the server learned from the others when it first started. If
    /// neither is present, the cluster has not been created yet. `is_unused` is true if the
    /// server's log has always been empty.
    pub(crate) fn open(
        settings: &Settings,
        dir: &DataDir,
        start: u32,
        initial: Option<InitialCluster>,
        is_unused: bool,
        service: Service,
    ) -> io::Result<AddressBook> {
        let me = settings.me;
        let known_members = match &initial {
            Some(initial) => Some(initial.initial_members.clone()),
            None => read_cluster(dir)?.map(|cluster| cluster.initial_members),
        };
        let new_name = initial
            .as_ref()
            .map(|initial| &initial.cluster)
            .filter(|name| **name != settings.cluster);

        // Determine the stage in which this server starts.
        let outdated_reason = dir.read(OUTDATED_FILE)?;
        if outdated_reason.as_ref().is_some_and(|reason| reason.trim().is_empty()) {
            return Err(dir.invalid_line_error(OUTDATED_FILE, ""));
        }
        let (initial_members, stage) = match known_members {
            Some(members) if is_unused && !members.contains(&me) => (members, Stage::Joining),
            Some(members) if outdated_reason.is_some() => (members, Stage::Excluded),
            Some(members) if is_unused => (members, Stage::Member),
            Some(members) => (members, Stage::Checking),
            None => (settings.members.keys().copied().collect(), Stage::New),
        };
        if stage == Stage::Joining {
            dir.write(JOINING_FILE, "\n")?;
        }

        // Determine the internal name, if the cluster was restored or recovered.
        let cluster = match (new_name.cloned().or(dir.read_lines(NAME_FILE)?), stored_backup(dir)?)
        {
            (Some(name), _) => name.trim_end().to_owned(),
            (None, Some(digest)) => Lineage::Backup { digest }.new_name(settings),
            (None, None) => Lineage::Original.new_name(settings),
        };
        let lineage = Lineage::parse(&cluster, &settings.cluster)
            .ok_or_else(|| dir.invalid_line_error(NAME_FILE, &cluster))?;

        // Stored addresses take precedence over those from `initial` and the settings. Until the
        // server has a cluster, they only repeat earlier settings, which may have been wrong.
        let mut addresses = read_addresses(dir)?;
        if stage == Stage::New || initial.is_some() {
            addresses.retain(|server, _| *server == me);
        }
        let newly_listed = settings
            .members
            .keys()
            .copied()
            .filter(|server| !addresses.contains_key(server))
            .collect();
        let reported = initial.iter().flat_map(|initial| &initial.addresses);
        for (server, address) in reported.chain(&settings.members) {
            addresses.entry(*server).or_insert_with(|| ServerAddresses::new(address.clone()));
        }

        // For this server's own entry, the settings take precedence.
        let own_entry = addresses.entry(me).or_insert_with(|| ServerAddresses::new(String::new()));
        own_entry.update_own(settings, start, stage);

        let address_book = AddressBook {
            dir: dir.clone(),
            file: BackgroundFile::new(dir, ADDRESSES_FILE),
            me,
            pending_member_files: Cell::new(MemberFile::all(settings)),
            cluster,
            lineage,
            initial_members,
            service,
            addresses: addresses.into(),
            configured_addresses: settings.members.clone(),
            new_servers: newly_listed,
            candidates: RefCell::default(),
            removed_at: Cell::new(0),
            listed_at: Cell::new(None),
            stage: watch::Sender::new(stage),
            wait_reason: RefCell::new("the other servers have not responded yet".to_owned()),
            excluded_servers: RefCell::default(),
            exclusion_reason: RefCell::new(
                outdated_reason.unwrap_or_default().trim_end().to_owned(),
            ),
            recheck: Notify::new(),
            next_start: RefCell::default(),
            restart: Notify::new(),
            was_contacted: Cell::new(false),
            is_joining: Cell::new(dir.exists(JOINING_FILE)),
            removed: watch::Sender::new(false),
        };

        address_book.save();
        address_book.file.write_now()?;
        if let Some(disk) = initial.as_ref().and_then(|initial| initial.first_disk)
            && settings.trace.is_some()
        {
            dir.write(FIRST_DISK_FILE, &format!("{disk:016x}\n"))?;
        }
        // Store the cluster last: a server that finds it does not ask for the addresses again.
        if initial.is_some() {
            write_cluster(dir, &address_book.initial_members, service, new_name)?;
        }
        Ok(address_book)
    }

    /// Returns this server's ID.
    pub(crate) fn me(&self) -> Server {
        self.me
    }

    pub(crate) fn stage(&self) -> Stage {
        *self.stage.borrow()
    }

    /// Returns a receiver for stage changes.
    pub(crate) fn watch(&self) -> watch::Receiver<Stage> {
        self.stage.subscribe()
    }

    /// Records that the cluster has been created with this server as a member.
    pub(crate) fn record_creation(&self) -> io::Result<()> {
        write_cluster(&self.dir, &self.initial_members, self.service, None)?;
        self.become_member();
        Ok(())
    }

    /// Records outside the data directory that the cluster has other servers.
    pub(crate) fn create_member_files(&self) {
        for file in self.pending_member_files.take() {
            file.create();
        }
    }

    /// Restarts this server in the given mode.
    pub(crate) fn restart_as(&self, next_start: NextStart) {
        self.next_start.replace(Some(next_start));
        self.restart.notify_one();
    }

    /// Handles a refusal from another server.
    pub(crate) fn handle_refusal(&self, refusal: &PeerRefusal) {
        match refusal.consequence {
            RefusalAction::None | RefusalAction::AskAgain => {}
            RefusalAction::Duplicate | RefusalAction::Outdated => self.exclude(refusal),
        }
    }

    /// Excludes this server from the cluster, for a reason that another server has reported. If its
    /// data is outdated, that fact is persisted across restarts.
    fn exclude(&self, PeerRefusal { reason, consequence }: &PeerRefusal) {
        if !matches!(self.stage(), Stage::Checking | Stage::Returning | Stage::Member) {
            return;
        }

        tracing::error!("excluded from the cluster: {reason}");
        if *consequence == RefusalAction::Outdated
            && let Err(error) = self.dir.write(OUTDATED_FILE, &format!("{reason}\n"))
        {
            tracing::error!("cannot record that the data is outdated: {error}");
        }

        if self.stage() == Stage::Member {
            // Raft already has connections, so restart. The other servers will then report the
            // reason again.
            return self.restart.notify_one();
        }

        self.exclusion_reason.replace(reason.clone());
        self.stage.send_replace(Stage::Excluded);
    }

    /// Proceeds with rejoining the cluster, because no other server has objected.
    pub(crate) fn start_returning(&self) {
        self.stage.send_replace(Stage::Returning);
    }

    /// Marks this server as a member.
    pub(crate) fn become_member(&self) {
        self.stage.send_replace(Stage::Member);
    }

    /// Records that the cluster has added this server.
    pub(crate) fn finish_joining(&self) -> io::Result<()> {
        self.is_joining.set(false);
        self.become_member();
        self.dir.remove(JOINING_FILE)
    }

    /// Whether a server is, was or is about to be a member of this cluster.
    pub(crate) fn is_known(&self, server: Server) -> bool {
        self.addresses.borrow().contains_key(&server)
    }

    /// Returns every known server.
    pub(crate) fn servers(&self) -> Vec<Server> {
        self.addresses.borrow().keys().copied().collect()
    }

    pub(crate) fn entry(&self, server: Server) -> Option<ServerAddresses> {
        self.addresses.borrow().get(&server).cloned()
    }

    /// Returns the possible addresses of a server, the most likely one first.
    pub(crate) fn addresses_of(&self, server: Server) -> Vec<String> {
        if let Some(address) = self.candidates.borrow().get(&server) {
            return vec![address.clone()];
        }
        let mut addresses = Vec::from_iter(self.entry(server).map(|entry| entry.address));
        if let Some(configured) = self.configured_addresses.get(&server)
            && !addresses.contains(configured)
        {
            addresses.push(configured.clone());
        }
        addresses
    }

    /// Returns the first of `servers` whose address leads to the same socket as `address`.
    pub(crate) async fn server_at(
        &self,
        address: &str,
        servers: impl Iterator<Item = Server>,
    ) -> Option<Server> {
        let matches = servers.map(async |server| {
            let entry = self.entry(server)?;
            if is_same_address(address, &entry.address).await { Some(server) } else { None }
        });
        join_all(matches).await.into_iter().flatten().next()
    }

    /// Returns a guard that can restrict connections to `server` to one address.
    pub(crate) fn address_restriction(&self, server: Server) -> AddressRestriction<'_> {
        AddressRestriction { address_book: self, server }
    }

    /// Adopts the address at which a new server has responded.
    pub(crate) fn adopt_address(&self, server: Server, address: String) {
        let mut addresses = self.addresses.borrow_mut();
        let entry = addresses.entry(server).or_insert_with(|| ServerAddresses::new(String::new()));
        entry.address = address;
    }

    pub(crate) fn entries(&self) -> BTreeMap<Server, ServerAddresses> {
        self.addresses.borrow().clone()
    }

    /// Merges newer information from another server: addresses, and whether this server is a
    /// member.
    pub(crate) fn merge_gossip(&self, gossip: Gossip) {
        let before = self.entries();
        for (server, entry) in gossip.addresses {
            let mut addresses = self.addresses.borrow_mut();
            match addresses.get_mut(&server) {
                // Ignore what others say about this server, and addresses from earlier starts.
                _ if server == self.me => {}
                Some(known) if known.start > entry.start => {}
                // The server has not moved, but the sender may know its HTTP address.
                Some(known) if known.start == entry.start => {
                    if entry.http.is_some() {
                        known.http = entry.http;
                    }
                }
                _ => {
                    addresses.insert(server, entry);
                }
            }
        }

        if gossip.members.contains(&self.me) {
            self.listed_at.set(self.listed_at.get().max(Some(gossip.index)));
        } else {
            self.removed_at.set(self.removed_at.get().max(gossip.index));
        }

        if *self.addresses.borrow() != before {
            self.save();
        }
    }

    /// Whether the others have listed this server as a member, and no longer do.
    pub(crate) fn is_delisted(&self) -> bool {
        self.listed_at.get().is_some_and(|index| index < self.removed_at.get())
    }

    /// Updates whether this server has been removed, according to its own log and to the gossip of
    /// servers with a longer log.
    pub(crate) fn update_removed(&self, raft: &Raft) {
        let state = raft.state();
        let is_member =
            raft.members().all().contains(&self.me) && self.removed_at.get() <= state.last_index;
        // A leader that is being removed remains the leader until the change is complete.
        let has_joined = self.stage() == Stage::Member && !self.is_joining.get();
        let removed = !is_member && state.role != Role::Leader && has_joined;
        if *self.removed.borrow() == removed {
            return;
        }
        self.removed.send_replace(removed);
        if removed {
            // The member list may not be committed, so the cluster may yet need this server.
            tracing::warn!(
                "removed from the cluster. Keep this server and its data until `kv status` shows \
                 that the others have all keys and accept writes without it"
            );
        }
    }

    fn save(&self) {
        let mut text = String::new();
        for (server, entry) in self.addresses.borrow().iter() {
            let http = entry.http.as_deref().unwrap_or_default();
            text += format!("{server} {} {} {http}", entry.address, entry.start).trim_end();
            text += "\n";
        }
        self.file.set(text);
    }
}

/// Whether two addresses lead to the same socket, however they are spelled. A name that does not
/// resolve in time equals only itself.
async fn is_same_address(first: &str, second: &str) -> bool {
    const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);

    if first.eq_ignore_ascii_case(second) {
        return true;
    }
    let lookup = async |address| match timeout(LOOKUP_TIMEOUT, system::resolve(address)).await {
        Ok(Ok(sockets)) => sockets,
        _ => Vec::new(),
    };
    let (first_sockets, second_sockets) = tokio::join!(lookup(first), lookup(second));
    first_sockets.iter().any(|socket| second_sockets.contains(socket))
}

/// Reads the stored addresses; none if the file does not exist.
fn read_addresses(dir: &DataDir) -> io::Result<BTreeMap<Server, ServerAddresses>> {
    let text = dir.read_lines(ADDRESSES_FILE)?.unwrap_or_default();
    text.lines()
        .filter(|line| !line.trim().is_empty())
        .map(|line| parse_entry(line).ok_or_else(|| dir.invalid_line_error(ADDRESSES_FILE, line)))
        .collect()
}

fn parse_entry(line: &str) -> Option<(Server, ServerAddresses)> {
    let mut fields = line.split_whitespace();
    let server = fields.next()?.parse().ok()?;
    let address = fields.next()?.to_owned();
    let start = fields.next()?.parse().ok()?;
    Some((server, ServerAddresses { address, start, http: fields.next().map(str::to_owned) }))
}
