//! Stores the disk identity and last accepted start of every peer. A restarted peer is compared
//! with this record, to detect a disk that was wiped, rolled back or copied; see `disk_history.rs`.
//!
//! The file `disks` has one line per peer: its ID, its disk ID, how many times it has started from
//! this disk, the random number of the last start, the address at which it was reached (`-` if
//! unknown), and the index up to which its log was committed and durable. Earlier versions read and
//! write only the first four fields.

use crate::peers::disk_history::{
    Conflict, DiskHistory, DiskIdentity, KnownServer, PeerRefusal, RefusalAction,
};
use crate::storage::background_file::BackgroundFile;
use crate::storage::cluster_files::format_servers;
use crate::storage::directory::DataDir;
use kv_cluster::handshake::ServerIdentity;
use raft::core::{Index, Server};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

pub(crate) const FILE: &str = "disks";
/// Stands for an unknown address in the file.
const NO_ADDRESS: &str = "-";
/// The interval at which the file is updated if only log indexes have advanced.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

/// What this server knows about its peers' disks.
pub(crate) struct Disks {
    pub(super) file: Rc<BackgroundFile>,
    /// This server's identity.
    pub(crate) identity: ServerIdentity,
    /// The history of this server's disk, as sent to peers.
    pub(crate) history: DiskHistory,
    known_servers: RefCell<BTreeMap<Server, KnownServer>>,
    /// The servers that run a version that reports disk history.
    history_reporters: RefCell<BTreeSet<Server>>,
    /// The servers that have reported their durable log index since their last start.
    index_reporters: RefCell<BTreeSet<Server>>,
    saved_at: Cell<Instant>,
}

fn parse_line(line: &str) -> Option<(Server, KnownServer)> {
    let mut fields = line.split_whitespace();
    let server = fields.next()?.parse().ok()?;
    let disk = u64::from_str_radix(fields.next()?, 16).ok()?;
    let start = fields.next()?.parse().ok()?;
    let nonce = u64::from_str_radix(fields.next()?, 16).ok()?;
    let identity = DiskIdentity { disk, start, nonce };

    // A line from an earlier version ends here.
    let address = fields.next().filter(|address| *address != NO_ADDRESS).map(str::to_owned);
    let confirmed_index = match fields.next() {
        Some(index) => index.parse().ok()?,
        None => 0,
    };
    Some((server, KnownServer { identity, address, confirmed_index }))
}

fn format_line(server: Server, record: &KnownServer) -> String {
    let DiskIdentity { disk, start, nonce } = record.identity;
    let address = record.address.as_deref().unwrap_or(NO_ADDRESS);
    format!("{server} {disk:016x} {start} {nonce:016x} {address} {}\n", record.confirmed_index)
}

impl Disks {
    /// Reads the file in the data directory, if it exists.
    pub(crate) fn open(
        dir: &DataDir,
        identity: ServerIdentity,
        history: DiskHistory,
    ) -> io::Result<Disks> {
        let text = dir.read_lines(FILE)?.unwrap_or_default();
        let lines = text.lines().filter(|line| !line.trim().is_empty());
        let known = lines
            .map(|line| parse_line(line).ok_or_else(|| dir.invalid_line_error(FILE, line)))
            .collect::<Result<_, _>>()?;

        Ok(Disks {
            file: BackgroundFile::new(dir, FILE),
            identity,
            history,
            known_servers: RefCell::new(known),
            history_reporters: RefCell::default(),
            index_reporters: RefCell::default(),
            saved_at: Cell::new(Instant::now()),
        })
    }

    /// Compares a server against its stored record. Returns that record if the server has
    /// restarted.
    ///
    /// # Errors
    /// Returns an error if the server must not participate in the cluster.
    pub(crate) fn compare(
        &self,
        server: Server,
        identity: &ServerIdentity,
        history: Option<&DiskHistory>,
    ) -> Result<Option<KnownServer>, PeerRefusal> {
        if identity.members != self.identity.members {
            let reason = format!(
                "{server} has a different list of initial members ({}) than this server ({}). Give \
                 all initial members the same list, and start additional servers with \
                 `--cluster-join`",
                format_servers(&identity.members),
                format_servers(&self.identity.members)
            );
            return Err(PeerRefusal::from(reason));
        }

        if history.is_some() {
            self.history_reporters.borrow_mut().insert(server);
        } else {
            self.history_reporters.borrow_mut().remove(&server);
        }

        let Some(record) = self.get(server) else { return Ok(None) };
        match record.compare(identity.into(), history) {
            Ok(()) if record.identity == identity.into() => Ok(None),
            Ok(()) => Ok(Some(record)),
            Err(conflict) => Err(PeerRefusal {
                reason: describe_conflict(server, conflict),
                consequence: RefusalAction::Outdated,
            }),
        }
    }

    /// Accepts a new start of `server`, which was reached at `address`.
    pub(crate) fn accept(&self, server: Server, identity: DiskIdentity, address: Option<&str>) {
        let previous = self.get(server);
        let confirmed_index = previous.as_ref().map_or(0, |record| record.confirmed_index);
        let known_address = previous.as_ref().and_then(|record| record.address.clone());
        let address = address.map(str::to_owned).or(known_address);
        let record = KnownServer { identity, address, confirmed_index };
        if previous.as_ref() == Some(&record) {
            return;
        }

        if previous.is_none_or(|previous| previous.identity != identity) {
            self.index_reporters.borrow_mut().remove(&server);
        }

        self.known_servers.borrow_mut().insert(server, record);
        self.save();
    }

    /// Refuses servers while their starts cannot be recorded. On a full disk, the file will be
    /// written later, and a refusal would be worse than a forgotten start.
    pub(crate) fn check_saved(&self) -> Result<(), PeerRefusal> {
        let Some(error) = self.file.error() else { return Ok(()) };
        match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Ok(()),
            _ => Err(error.to_string().into()),
        }
    }

    /// Records that a server's log is committed and durable up to `index`. If the server reported
    /// this itself, `identity` is the start that sent the report, and reports from other starts are
    /// ignored. It is `None` if this leader knows the index from the server's acknowledgements.
    pub(crate) fn confirm(&self, server: Server, identity: Option<DiskIdentity>, index: Index) {
        if let Some(record) = self.known_servers.borrow_mut().get_mut(&server)
            && identity.is_none_or(|identity| identity == record.identity)
        {
            record.confirmed_index = record.confirmed_index.max(index);
            if identity.is_some() {
                self.index_reporters.borrow_mut().insert(server);
            }
        }
        if self.saved_at.get().elapsed() > SAVE_INTERVAL {
            self.save();
        }
    }

    /// Whether a server runs a version that reports disk history.
    pub(crate) fn reports_history(&self, server: Server) -> bool {
        self.history_reporters.borrow().contains(&server)
    }

    /// Whether a server has reported its durable log index since its last start.
    pub(crate) fn has_reported_index(&self, server: Server) -> bool {
        self.index_reporters.borrow().contains(&server)
    }

    /// Returns what is known about a server.
    pub(crate) fn get(&self, server: Server) -> Option<KnownServer> {
        self.known_servers.borrow().get(&server).cloned()
    }

    /// Returns the disk identities of all known servers, including this one.
    pub(crate) fn all(&self, me: Server) -> BTreeMap<Server, DiskIdentity> {
        let known = self.known_servers.borrow();
        let others = known.iter().map(|(server, record)| (*server, record.identity));
        others.chain([(me, DiskIdentity::from(&self.identity))]).collect()
    }

    /// Whether this server knows `server` and has recorded this disk ID for it.
    pub(crate) fn knows_disk(&self, server: Server, disk: u64) -> bool {
        self.known_servers.borrow().get(&server).is_some_and(|record| record.identity.disk == disk)
    }

    /// Returns the start number that a server had when it last connected.
    pub(crate) fn incarnation(&self, server: Server) -> Option<u32> {
        self.known_servers.borrow().get(&server).map(|record| record.identity.start)
    }

    /// Adopts the disk identities that peers have recorded for servers this server has not seen.
    pub(crate) fn import_identities(
        &self,
        me: Server,
        disks: impl Iterator<Item = (Server, DiskIdentity)>,
    ) -> io::Result<()> {
        for (server, identity) in disks.filter(|(server, _)| *server != me) {
            let record = KnownServer { identity, address: None, confirmed_index: 0 };
            self.known_servers.borrow_mut().entry(server).or_insert(record);
        }
        self.save();
        self.file.write_now()
    }

    /// Updates the file. Called when another server starts, and before this one stops.
    pub(crate) fn save(&self) {
        self.saved_at.set(Instant::now());
        let known = self.known_servers.borrow();
        self.file.set(known.iter().map(|(server, record)| format_line(*server, record)).collect());
    }
}

fn describe_conflict(server: Server, conflict: Conflict) -> String {
    let cause = match conflict {
        Conflict::OtherDisk => "its disk has been replaced or wiped".to_owned(),
        Conflict::EarlierStart => "its data is older than the data from its last run".to_owned(),
        Conflict::Diverged => {
            "a server has since been started from another copy of its data".to_owned()
        }
        Conflict::LostEntries { last_index, confirmed } => {
            format!("its log ends at entry {last_index}, but it had acknowledged entry {confirmed}")
        }
    };

    format!(
        "{server} may have lost votes and entries that it had acknowledged: {cause}. Start it with \
         the data directory it last used, not with a copy or backup. If that directory is lost, \
         replace {server}: start a server with a new ID, an empty data directory, `--cluster-join` \
         and `--cluster-replace {server}`"
    )
}
