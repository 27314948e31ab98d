//! A server's *profile* is what the cluster must respect about it even while it is down: its memory
//! quota, and the commands that it can decode. Its address for etcd clients is kept alongside, so
//! that health checks find a dead member, and so is its setting for the size of the history. All of
//! these change only when it restarts.
//!
//! Servers exchange the profiles of all members in their handshakes, so a new member also learns of
//! those that it has never met. They are stored in the file `profiles`.
//!
//! The server that creates a cluster draws its ID for etcd clients, which spreads with the same
//! handshakes. A cluster without one reports a hash of its internal name, as earlier versions do.

use crate::replication::Entry;
use crate::settings::Settings;
use crate::storage::background_file::BackgroundFile;
use crate::storage::directory::DataDir;
use kv_store::Command;
use raft::core::Server;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;

const FILE: &str = "profiles";
/// The number of command kinds that a server can decode if it sends its disk's history, but no
/// profile.
const KINDS_WITH_HISTORY: u32 = 8;
/// The room for etcd addresses in a handshake, which is limited to 4 KiB in all.
const MAX_ADDRESS_BYTES: usize = 1_500;

/// Invariant: the encoding never changes, because handshakes contain it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Profile {
    /// The number of the server's start to which this applies.
    pub(crate) start: u32,
    pub(crate) memory_quota: Option<u64>,
    /// The number of command kinds that the server can decode; see [`Command::KINDS`].
    pub(crate) command_kinds: u32,
}

impl Profile {
    /// Returns the profile of a server whose version sends none.
    pub(crate) fn of_earlier_version(start: u32, reports_history: bool) -> Profile {
        let command_kinds =
            if reports_history { KINDS_WITH_HISTORY } else { Command::KINDS_IN_FIRST_VERSION };
        Profile { start, memory_quota: None, command_kinds }
    }
}

pub(crate) type ProfileTable = BTreeMap<Server, Profile>;

/// Invariant: the encoding never changes, because handshakes contain it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EtcdAddress {
    /// The number of the server's start to which this applies.
    pub(crate) start: u32,
    /// `None` if the server does not serve etcd clients.
    pub(crate) address: Option<String>,
}

pub(crate) type EtcdAddresses = BTreeMap<Server, EtcdAddress>;

/// What a server reports only about itself. Earlier versions report nothing.
///
/// Invariant: the encoding never changes, because handshakes contain it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OwnReport {
    /// The number of the server's start to which this applies.
    start: u32,
    max_history_bytes: u64,
    pub(super) etcd_cluster_id: Option<u64>,
}

/// A server's entry in the file. Earlier versions read only the profile.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Record {
    #[serde(flatten)]
    profile: Profile,
    etcd: Option<EtcdAddress>,
    report: Option<OwnReport>,
}

/// The profiles that this server knows, including its own.
pub(crate) struct Profiles {
    pub(super) file: Rc<BackgroundFile>,
    me: Server,
    known: RefCell<BTreeMap<Server, Record>>,
}

impl Profiles {
    pub(crate) fn open(dir: &DataDir, settings: &Settings, own: Profile) -> io::Result<Profiles> {
        let me = settings.me;
        let mut known: BTreeMap<Server, Record> =
            match dir.read(FILE)?.filter(|text| !text.trim().is_empty()) {
                Some(text) => {
                    serde_json::from_str(&text).map_err(|_| dir.invalid_line_error(FILE, &text))?
                }
                None => BTreeMap::new(),
            };
        let etcd = Some(EtcdAddress { start: own.start, address: settings.etcd.clone() });
        let report = Some(OwnReport {
            start: own.start,
            max_history_bytes: settings.max_history_bytes,
            etcd_cluster_id: known.get(&me).and_then(|record| record.report?.etcd_cluster_id),
        });
        known.insert(me, Record { profile: own, etcd, report });
        Ok(Profiles { file: BackgroundFile::new(dir, FILE), me, known: RefCell::new(known) })
    }

    pub(crate) fn get(&self, server: Server) -> Option<Profile> {
        self.known.borrow().get(&server).map(|record| record.profile)
    }

    /// Whether a server is known to run a version without settable limits and random IDs.
    pub(crate) fn predates_limits(&self, server: Server) -> bool {
        self.get(server).is_some_and(|profile| profile.command_kinds < Entry::KINDS_WITH_LIMITS)
    }

    /// Whether that holds for any server that this one has heard of, even a former member.
    pub(super) fn knows_earlier_version(&self) -> bool {
        let known = self.known.borrow();
        known.values().any(|record| record.profile.command_kinds < Entry::KINDS_WITH_LIMITS)
    }

    /// Returns what a server has reported about itself since its last known start.
    fn report_of(&self, server: Server) -> Option<OwnReport> {
        let known = self.known.borrow();
        let record = known.get(&server)?;
        record.report.filter(|report| report.start == record.profile.start)
    }

    pub(super) fn own_report(&self) -> Option<OwnReport> {
        self.report_of(self.me)
    }

    /// Returns the size of the history that a server is configured with, in bytes.
    pub(crate) fn history_setting(&self, server: Server) -> Option<u64> {
        self.report_of(server).map(|report| report.max_history_bytes)
    }

    /// Records what a server has reported about itself. Call this after [`merge`](Self::merge).
    pub(super) fn set_report(&self, server: Server, report: Option<OwnReport>) {
        let mut known = self.known.borrow_mut();
        if let Some(record) = known.get_mut(&server)
            && record.report != report
        {
            record.report = report;
            self.save(&known);
        }
    }

    /// Records an ID that was drawn for this cluster. If its creation was repeated, there are two,
    /// and all servers settle on the higher one.
    pub(super) fn adopt_cluster_id(&self, id: u64) {
        let report = self.own_report().map(|report| OwnReport {
            etcd_cluster_id: report.etcd_cluster_id.max(Some(id)),
            ..report
        });
        self.set_report(self.me, report);
    }

    pub(super) fn write_now(&self) -> io::Result<()> {
        self.save(&self.known.borrow());
        self.file.write_now()
    }

    fn save(&self, known: &BTreeMap<Server, Record>) {
        self.file.set(serde_json::to_string(known).expect("the keys of the map are text"));
    }

    /// Returns the last known address of a server for etcd clients.
    pub(crate) fn etcd_address(&self, server: Server) -> Option<EtcdAddress> {
        self.known.borrow().get(&server)?.etcd.clone()
    }

    /// Returns the known profiles of this server and of these members.
    pub(crate) fn of_members(&self, members: &BTreeSet<Server>) -> ProfileTable {
        let servers = members.iter().chain([&self.me]);
        servers.filter_map(|server| Some((*server, self.get(*server)?))).collect()
    }

    /// Returns this server's address for etcd clients, and as many of these members' as fit into a
    /// handshake.
    pub(crate) fn etcd_addresses(&self, members: &BTreeSet<Server>) -> EtcdAddresses {
        let mut addresses = EtcdAddresses::new();
        for server in [&self.me].into_iter().chain(members) {
            let Some(address) = self.etcd_address(*server) else { continue };
            addresses.insert(*server, address);
            if labrpc::encode(&addresses).len() > MAX_ADDRESS_BYTES {
                addresses.remove(server);
            }
        }
        addresses
    }

    /// Records what `sender` has reported about itself and others.
    pub(crate) fn merge(&self, sender: Server, profiles: ProfileTable, addresses: EtcdAddresses) {
        // A server knows best about itself. About others, only a later start counts.
        let is_trusted = |server, start, known_start: Option<u32>| {
            server != self.me && (server == sender || known_start < Some(start))
        };
        let mut known = self.known.borrow_mut();
        let before = known.clone();
        for (server, profile) in profiles {
            let record =
                known.entry(server).or_insert(Record { profile, etcd: None, report: None });
            if is_trusted(server, profile.start, Some(record.profile.start)) {
                record.profile = profile;
            }
        }
        for (server, address) in addresses {
            if let Some(Record { etcd, .. }) = known.get_mut(&server)
                && is_trusted(server, address.start, etcd.as_ref().map(|old| old.start))
            {
                *etcd = Some(address);
            }
        }

        if *known != before {
            self.save(&known);
        }
    }
}

#[test]
fn a_server_knows_best_about_itself_and_later_starts_replace_earlier_ones() {
    let folder = tempfile::tempdir().expect("a directory");
    let profile = |start, quota| Profile { start, memory_quota: Some(quota), command_kinds: 8 };
    let settings = Settings::new("kv", Server(1), BTreeMap::new(), folder.path().into());
    let open = || Profiles::open(&DataDir::real(folder.path()), &settings, profile(1, 10));
    let profiles = open().expect("there is no file");
    let [s1, s2, s3] = [1, 2, 3].map(Server);

    profiles.merge(
        s2,
        [(s1, profile(9, 1)), (s2, profile(5, 20)), (s3, profile(2, 30))].into(),
        [].into(),
    );
    profiles.merge(s3, [(s2, profile(4, 1))].into(), [].into());
    let downgraded = Profile::of_earlier_version(3, false);
    profiles.merge(s3, [(s3, downgraded)].into(), [].into());

    profiles.file.write_now().expect("the disk works");
    for profiles in [profiles, open().expect("the file is valid")] {
        let expected = [(s1, profile(1, 10)), (s2, profile(5, 20)), (s3, downgraded)];
        assert_eq!(profiles.of_members(&[s2, s3].into()), expected.into());
    }
}
