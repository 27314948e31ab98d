//! Converts an etcd snapshot to a backup of the store.

use super::bolt::{Database, has_magic};
use super::users;
use crate::etcd::messages::{KeyValue, Lease};
use crate::replication::{Entry, Log, StoreMachine, save};
use kv_cluster::protocol::MAX_REQUEST_BYTES;
use kv_store::{Bytes, DEFAULT_HISTORY_BYTES, Head, KeyHistory, Revision, StoreBuilder, Version};
use kv_store::{Command, Operation, Put};
use prost::Message;
use std::collections::BTreeMap;
use std::io;

/// The metadata value that makes a restored cluster continue with the next revision.
pub(crate) const KEEP_REVISION: &str = "keep-revision";

const CHECKSUM_BYTES: usize = 32;
/// Every page size is a multiple of this, so any bytes after the last multiple are the checksum.
const SECTOR_BYTES: usize = 512;
/// No cluster gets near this limit, which leaves room for further revisions.
const MAX_REVISION: Revision = 1 << 62;

/// The content of a snapshot from `etcdctl snapshot save`, or of the file `member/snap/db`.
#[derive(Debug)]
pub struct EtcdSnapshot {
    /// The data, as [`restore`](crate::restore) accepts it.
    pub backup: Vec<u8>,
    /// Whether the file ends with a checksum. If not, it was copied from a data directory.
    pub has_checksum: bool,
    /// The keys whose current values only a request above the default limit can write again.
    pub oversized_keys: Vec<OversizedKey>,
}

/// A key with a large value.
#[derive(Debug)]
pub struct OversizedKey {
    /// The key.
    pub key: Bytes,
    /// The size of a request that puts its value.
    pub request_bytes: usize,
}

/// Whether a file with these first 20 bytes is an etcd snapshot.
pub fn is_etcd_snapshot(first_bytes: &[u8]) -> bool {
    has_magic(first_bytes)
}

impl EtcdSnapshot {
    /// Reads a snapshot. With `bump_revision`, the new cluster skips all revisions that the old one
    /// may have used later.
    ///
    /// # Errors
    /// Returns an error if the file is truncated or corrupted, or is another program's bbolt
    /// database.
    pub fn read(file: &[u8], bump_revision: bool) -> io::Result<EtcdSnapshot> {
        let invalid = |message| io::Error::new(io::ErrorKind::InvalidData, message);
        let corruption_error =
            || invalid("the etcd snapshot is truncated or corrupted. Use another copy");

        let (content, checksum) = file.split_at(file.len() - file.len() % SECTOR_BYTES);
        let has_checksum = !checksum.is_empty();
        if has_checksum
            && (checksum.len() != CHECKSUM_BYTES || hmac_sha256::Hash::hash(content) != checksum)
        {
            return Err(corruption_error());
        }

        let database = Database::open(content).ok_or_else(corruption_error)?;
        if !database.has_bucket("key").ok_or_else(corruption_error)? {
            return Err(invalid(
                "this bbolt database is not from etcd. Create a snapshot with `etcdctl snapshot \
                 save`",
            ));
        }

        let (mut store, oversized_keys) = read_store(&database).ok_or_else(corruption_error)?;
        if !bump_revision {
            store.set_metadata([(KEEP_REVISION.to_owned(), Bytes::default())].into());
        }

        let machine = StoreMachine { store: store.finish(), ..StoreMachine::default() };
        let mut backup = Vec::new();
        // This also drops the versions of a compaction that etcd had not finished.
        save(&mut Log { machine, executed: Default::default(), applied: (0, 0) }, &mut backup)?;
        Ok(EtcdSnapshot { backup, has_checksum, oversized_keys })
    }
}

/// The key under which etcd stores a change.
struct RevisionKey {
    revision: Revision,
    /// The change's position within the revision.
    order: u32,
    is_deletion: bool,
}

/// Parses `REVISION_ORDER`, with two big-endian numbers. A deletion has the suffix `t`.
fn parse_revision_key(key: &[u8]) -> Option<RevisionKey> {
    let (revision, rest) = key.split_first_chunk()?;
    let (order, suffix) = rest.strip_prefix(b"_")?.split_first_chunk()?;
    let revision = Revision::from_be_bytes(*revision);
    let order = u32::try_from(u64::from_be_bytes(*order)).ok()?;
    if !(0..MAX_REVISION).contains(&revision) || !matches!(suffix, b"" | b"t") {
        return None;
    }
    Some(RevisionKey { revision, order, is_deletion: suffix == b"t" })
}

/// Reads the compacted revision, the leases, the keys and the users. Also lists the oversized keys.
/// Returns `None` if the database is corrupted.
fn read_store(database: &Database<'_>) -> Option<(StoreBuilder, Vec<OversizedKey>)> {
    let mut head = Head { revision: 1, compacted: 0, gaps: Vec::new(), leases: Vec::new() };
    for (name, value) in database.bucket("meta")? {
        if matches!(name, b"finishedCompactRev" | b"scheduledCompactRev") {
            head.compacted = head.compacted.max(parse_revision_key(value)?.revision);
        }
    }

    for (_, value) in database.bucket("lease")? {
        let lease = Lease::decode(value).ok()?;
        head.leases.push((lease.ID, lease.TTL));
    }

    // Group the changes by key. They are sorted by revision, so the last one has the current one.
    let mut keys: BTreeMap<Bytes, Vec<Version>> = BTreeMap::new();
    for (key, value) in database.bucket("key")? {
        let RevisionKey { revision: modified, order, is_deletion } = parse_revision_key(key)?;
        let pair = KeyValue::decode(value).ok()?;
        head.revision = modified;
        // An entry without a key only marks the revision.
        if !pair.key.is_empty() {
            let value = if is_deletion { None } else { Some((&pair.value).into()) };
            let version = Version {
                modified,
                order,
                value,
                created: pair.create_revision,
                version: pair.version,
                lease: pair.lease,
            };
            keys.entry((&pair.key).into()).or_default().push(version);
        }
    }

    let oversized = keys.iter().filter_map(|(key, versions)| to_oversized_key(key, versions));
    let oversized_keys = oversized.collect();

    head.revision = head.revision.max(head.compacted).max(1);
    let mut store = StoreBuilder::new(head, DEFAULT_HISTORY_BYTES);
    store.add(keys.into_iter().map(|(key, versions)| KeyHistory { key, versions }).collect());
    store.set_auth(users::read(database)?);
    if store.is_consistent() { Some((store, oversized_keys)) } else { None }
}

/// Returns the key if a put of its current value would exceed the default limit for a request.
fn to_oversized_key(key: &Bytes, versions: &[Version]) -> Option<OversizedKey> {
    let Version { value, lease, .. } = versions.last()?;
    let value = Some(value.clone()?);
    let put = Put { key: key.clone(), value, lease: Some(*lease), previous: false };
    let request_bytes = labrpc::encode(&Entry::Command(Command::Do(Operation::Put(put)))).len();
    (request_bytes > MAX_REQUEST_BYTES).then(|| OversizedKey { key: key.clone(), request_bytes })
}

#[test]
fn only_current_values_above_the_request_limit_are_oversized() {
    let limit = MAX_REQUEST_BYTES;
    let puts = [("fits", limit - 50), ("large", limit - 6), ("shrunk", limit), ("shrunk", 1)];
    let mut entries = Vec::new();
    for (revision, (key, length)) in (2_i64..).zip(puts) {
        let created = revision.min(4);
        let pair = KeyValue {
            key: key.into(),
            value: vec![0; length].into(),
            create_revision: created,
            mod_revision: revision,
            version: revision - created + 1,
            lease: 0,
        };
        entries.push(([&revision.to_be_bytes()[..], b"_", &[0; 8]].concat(), pair.encode_to_vec()));
    }

    let writer = super::bolt::Writer::new(vec![("key", entries.into_iter().collect())]);
    let file = writer.into_chunks().collect::<Vec<_>>().concat();
    let snapshot = EtcdSnapshot::read(&file, false).expect("the snapshot is valid");
    let keys: Vec<_> = snapshot.oversized_keys.into_iter().map(|it| it.key).collect();
    assert_eq!(keys, [Bytes::from("large")]);
}
