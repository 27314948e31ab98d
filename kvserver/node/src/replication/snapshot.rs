//! Snapshots of the whole store as a stream of parts, written while commands continue to execute.
//!
//! The server thread only collects references to keys and values, and another thread encodes and
//! writes them. A snapshot therefore needs memory for only a few parts, regardless of the store's
//! size.
//!
//! The stream starts with `MAGIC`. Each `Content` follows as its length (8 bytes, little-endian)
//! and its postcard encoding: first the head, then the history's limit, metadata and users if
//! there are any, then the keys.
//!
//! All versions of a key are in one `Content`. A key with too many versions to collect at once has
//! a *long history*: its `Content` is produced as several [`Part`]s, which are written back to
//! back.

use crate::replication::store_machine::{Entry, EntryResult, Sessions};
use crate::replication::{
    ExecutedRequests, Log, LogEntry, Machine, NO_RESULTS, StoreMachine, lab_request,
};
use kv_store::auth::{Auth, Secret};
use kv_store::{
    Bytes, DEFAULT_HISTORY_BYTES, Head, KeyHistory, Next, Snapshot, Store, StoreBuilder, Version,
};
use labrpc::encode;
use postcard::experimental::serialized_size;
use raft::core::Snap;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, BufWriter, Read, Write};

/// The approximate size of the keys and values in one part.
const PART_BYTES: usize = 1 << 18;

/// The magic bytes that start a snapshot. Snapshots of the earlier service start with a
/// postcard-encoded number, which can never be these bytes.
const MAGIC: &[u8; 16] = b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xffstore\n";

/// Whether a snapshot with these first bytes contains a store.
pub fn is_store_snapshot(first_bytes: &[u8]) -> bool {
    first_bytes.starts_with(MAGIC)
}

/// A part of a snapshot. It may be empty.
pub struct Part(Unencoded);

enum Unencoded {
    /// No output. The call that returned it only made progress in the store.
    Nothing,
    Content(Box<Content>),
    /// The start of a [`Content::Keys`] with a single key, whose versions follow in other parts.
    LongHistory(LongHistory),
    /// The next versions of that key.
    Versions(Vec<Version>),
}

impl From<Content> for Part {
    fn from(content: Content) -> Part {
        Part(Unencoded::Content(Box::new(content)))
    }
}

/// A key with too many versions to collect at once. The format needs their size first, so they are
/// read twice.
#[derive(Clone)]
struct LongHistory {
    key: Bytes,
    /// The number of versions measured so far, and their encoded size.
    count: usize,
    bytes: usize,
    /// The number of versions written so far; `None` while they are being measured.
    written: Option<usize>,
}

/// Invariant: the encoding never changes, because it is persisted in files. New variants are added
/// at the end.
#[derive(Serialize, Deserialize)]
enum Content {
    /// The metadata; the first part.
    Head(ExecutedRequests, Sessions, Head),
    /// A batch of keys.
    Keys(Vec<KeyHistory>),
    /// Omitted if empty, so that earlier versions can read the snapshot.
    Metadata(BTreeMap<String, Bytes>),
    /// Users and roles, and the sessions of each user. Omitted if there have never been any.
    Auth(Auth, BTreeMap<String, Sessions>),
    /// Omitted if it is the default. Earlier versions must not read a snapshot with another limit,
    /// because they would compact different revisions.
    HistoryLimit(u64),
}

/// The encoded variant [`Content::Keys`]. All versions of a key are in one part, which can be as
/// large as the history, so these parts are encoded and decoded one version at a time.
const KEYS_TAG: u8 = 1;

/// A snapshot that is being written. While it exists, the store retains the versions that it needs.
pub struct SnapshotParts {
    first_part: Option<Part>,
    history_limit: Option<u64>,
    user_sessions: BTreeMap<String, Sessions>,
    snapshot: Snapshot,
    long_history: Option<LongHistory>,
}

impl SnapshotParts {
    /// Starts a snapshot of the machine's current state.
    pub fn begin<M: AsMut<StoreMachine>>(log: &mut Log<M>) -> SnapshotParts {
        let StoreMachine { store, sessions, user_sessions, .. } = log.machine.as_mut();
        let snapshot = store.snapshot().omit_long_histories();
        let head = Content::Head(log.executed.clone(), sessions.clone(), snapshot.head.clone());
        SnapshotParts {
            first_part: Some(head.into()),
            history_limit: Some(store.history_limit())
                .filter(|bytes| *bytes != DEFAULT_HISTORY_BYTES),
            user_sessions: user_sessions.clone(),
            snapshot,
            long_history: None,
        }
    }

    /// Leaves out the key that signs tokens, so that whoever has a backup cannot log in to the
    /// running cluster.
    pub fn without_token_key(mut self) -> SnapshotParts {
        if let Some(auth) = &mut self.snapshot.auth {
            auth.token_key = Secret::default();
        }
        self
    }

    /// Returns the next part, or `None` at the end.
    ///
    /// # Errors
    /// Returns an error if the store has been replaced by another server's snapshot, in which case
    /// this snapshot cannot be completed.
    pub fn next(&mut self, machine: &StoreMachine) -> io::Result<Option<Part>> {
        if let Some(first) = self.first_part.take() {
            return Ok(Some(first));
        }
        if let Some(bytes) = self.history_limit.take() {
            return Ok(Some(Content::HistoryLimit(bytes).into()));
        }
        if !self.snapshot.metadata.is_empty() {
            let metadata = std::mem::take(&mut self.snapshot.metadata);
            return Ok(Some(Content::Metadata(metadata).into()));
        }
        if let Some(auth) = self.snapshot.auth.take() {
            let sessions = std::mem::take(&mut self.user_sessions);
            return Ok(Some(Content::Auth(auth, sessions).into()));
        }
        if let Some(history) = self.long_history.take() {
            return self.continue_history(history, &machine.store).map(Some);
        }

        match self.snapshot.next(&machine.store, PART_BYTES) {
            // A key without versions stands for a long history, which the next calls collect.
            Next::Part(keys) if keys[0].versions.is_empty() => {
                let key = keys[0].key.clone();
                self.long_history = Some(LongHistory { key, count: 0, bytes: 0, written: None });
                Ok(Some(Part(Unencoded::Nothing)))
            }
            Next::Part(keys) => Ok(Some(Content::Keys(keys).into())),
            Next::Pending => Ok(Some(Part(Unencoded::Nothing))),
            Next::End => Ok(None),
            Next::Replaced => Err(replaced_error()),
        }
    }

    /// Measures or returns the next versions of a long history.
    fn continue_history(&mut self, mut history: LongHistory, store: &Store) -> io::Result<Part> {
        let skip = history.written.unwrap_or(history.count);
        let versions = self.snapshot.versions(store, &history.key, skip);
        let versions = versions.ok_or_else(replaced_error)?;

        let part = match history.written {
            // All versions have been measured, so the length can be written.
            None if versions.is_empty() => {
                history.written = Some(0);
                Unencoded::LongHistory(history.clone())
            }
            // First pass: measure the versions.
            None => {
                history.count += versions.len();
                history.bytes += versions.iter().map(encoded_size).sum::<usize>();
                Unencoded::Nothing
            }
            // Second pass: write them.
            Some(written) => {
                history.written = Some(written + versions.len());
                Unencoded::Versions(versions)
            }
        };
        if history.written != Some(history.count) {
            self.long_history = Some(history);
        }
        Ok(Part(part))
    }
}

fn replaced_error() -> io::Error {
    io::Error::other("the store was replaced during the snapshot")
}

fn encoded_size(value: &impl Serialize) -> usize {
    serialized_size(value).expect("all parts can be encoded")
}

impl Part {
    /// Writes this part. Parts must be written in order.
    ///
    /// # Errors
    /// Returns an error if writing to `out` fails.
    pub fn write(self, out: &mut (impl Write + ?Sized)) -> io::Result<()> {
        let mut out = BufWriter::with_capacity(PART_BYTES, out);
        self.into_pieces().try_for_each(|piece| out.write_all(&piece))?;
        out.flush()
    }

    /// Encodes this part on demand. No piece has more than one version of a key.
    pub(crate) fn into_pieces(self) -> Box<dyn Iterator<Item = Vec<u8>>> {
        // Each part in the file is its length, followed by an encoded `Content`.
        let content = match self.0 {
            Unencoded::Nothing => return Box::new(std::iter::empty()),
            Unencoded::LongHistory(LongHistory { key, count, bytes, .. }) => {
                let key_count = 1_usize;
                let start = encode(&(KEYS_TAG, key_count, key, count));
                let length = (start.len() + bytes) as u64;
                return Box::new([length.to_le_bytes().to_vec(), start].into_iter());
            }
            Unencoded::Versions(versions) => {
                return Box::new(versions.into_iter().map(|version| encode(&version)));
            }
            Unencoded::Content(content) => *content,
        };

        let magic = if matches!(content, Content::Head(..)) { &MAGIC[..] } else { &[] };
        let length = encoded_size(&content) as u64;
        let header = [magic, &length.to_le_bytes()].concat();
        let Content::Keys(keys) = content else {
            return Box::new([header, encode(&content)].into_iter());
        };

        let start = [header, encode(&(KEYS_TAG, keys.len()))];
        Box::new(start.into_iter().chain(keys.into_iter().flat_map(history_pieces)))
    }
}

/// Encodes a key with its number of versions, and then each version.
fn history_pieces(KeyHistory { key, versions }: KeyHistory) -> impl Iterator<Item = Vec<u8>> {
    let start = encode(&(key, versions.len()));
    std::iter::once(start).chain(versions.into_iter().map(|version| encode(&version)))
}

/// Decodes one part piece by piece.
struct PartReader<R> {
    reader: io::Take<R>,
    buffer: Vec<u8>,
    position: usize,
}

impl<R: Read> PartReader<R> {
    /// Starts reading the next part; `None` at the end.
    fn open(mut reader: R) -> io::Result<Option<Self>> {
        let mut length = [0; 8];
        // The stream may end only between two parts.
        if reader.read(&mut length[..1])? == 0 {
            return Ok(None);
        }
        reader.read_exact(&mut length[1..])?;
        let reader = reader.take(u64::from_le_bytes(length));
        let mut part = PartReader { reader, buffer: Vec::new(), position: 0 };
        part.read_more()?;
        Ok(Some(part))
    }

    fn read_more(&mut self) -> io::Result<()> {
        // Discard what has been decoded, and read more. The buffer doubles for a large value.
        self.buffer.drain(..self.position);
        self.position = 0;
        let limit = self.buffer.len().max(PART_BYTES) as u64;
        match self.reader.by_ref().take(limit).read_to_end(&mut self.buffer)? {
            0 => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the snapshot is truncated")),
            _ => Ok(()),
        }
    }

    fn decode<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        loop {
            match postcard::take_from_bytes(&self.buffer[self.position..]) {
                Ok((value, rest)) => {
                    self.position = self.buffer.len() - rest.len();
                    return Ok(value);
                }
                Err(postcard::Error::DeserializeUnexpectedEnd) => self.read_more()?,
                Err(error) => return Err(io::Error::other(format!("invalid snapshot: {error}"))),
            }
        }
    }

    /// Decodes a [`Content::Keys`] into `builder`, one version at a time. Fails with `OutOfMemory`
    /// once the store exceeds `max_bytes`.
    fn decode_keys(&mut self, builder: &mut StoreBuilder, max_bytes: u64) -> io::Result<()> {
        let (_tag, key_count): (u8, usize) = self.decode()?;
        for _ in 0..key_count {
            let (key, version_count): (Bytes, usize) = self.decode()?;
            for _ in 0..version_count {
                builder.add_version(&key, self.decode()?);
                if builder.bytes() > max_bytes {
                    return Err(io::ErrorKind::OutOfMemory.into());
                }
            }
        }
        Ok(())
    }
}

impl Log<StoreMachine> {
    /// Whether no command has been executed yet, and nothing has been imported from etcd.
    pub fn is_new(&self) -> bool {
        let StoreMachine { store, sessions, .. } = &self.machine;
        self.executed == ExecutedRequests::default()
            && *sessions == Sessions::default()
            && store.revision() == 1
            && !store.auth().is_used()
            && store.leases().next().is_none()
    }
}

/// Writes a snapshot of a machine.
///
/// # Errors
/// Returns an error if writing to `out` fails.
pub fn save(log: &mut Log<StoreMachine>, out: &mut (impl Write + ?Sized)) -> io::Result<()> {
    let mut parts = SnapshotParts::begin(log);
    while let Some(part) = parts.next(&log.machine)? {
        part.write(out)?;
    }
    Ok(())
}

/// Restores a machine from a snapshot.
///
/// # Errors
/// Returns an error if reading fails or the snapshot is invalid.
pub fn load(reader: impl Read) -> io::Result<Log<StoreMachine>> {
    load_within(reader, u64::MAX)
}

/// Like [`load`], but fails with `OutOfMemory` once the store takes more than `max_bytes`.
pub(crate) fn load_within(mut reader: impl Read, max_bytes: u64) -> io::Result<Log<StoreMachine>> {
    let format_error = || io::Error::other("not a store snapshot");
    let mut first_bytes = [0; MAGIC.len()];
    reader.read_exact(&mut first_bytes).map_err(|_| format_error())?;
    if !is_store_snapshot(&first_bytes) {
        return Err(format_error());
    }

    // The first part is the head. All others are added to the store.
    let first_content = PartReader::open(&mut reader)?.ok_or_else(format_error)?.decode()?;
    let Content::Head(executed, sessions, head) = first_content else { return Err(format_error()) };
    let mut builder = StoreBuilder::new(head, DEFAULT_HISTORY_BYTES);
    let mut user_sessions = BTreeMap::new();
    let mut history_limit = DEFAULT_HISTORY_BYTES;
    while let Some(mut part) = PartReader::open(&mut reader)? {
        if part.buffer[0] == KEYS_TAG {
            part.decode_keys(&mut builder, max_bytes)?;
            continue;
        }
        match part.decode()? {
            Content::Keys(keys) => builder.add(keys),
            Content::Metadata(metadata) => builder.set_metadata(metadata),
            Content::Auth(auth, sessions) => {
                builder.set_auth(auth);
                user_sessions = sessions;
            }
            Content::HistoryLimit(bytes) => history_limit = bytes,
            Content::Head(..) => {}
        }
    }
    if !builder.is_consistent() {
        return Err(io::Error::other("invalid snapshot: its revisions are inconsistent"));
    }

    let mut store = builder.finish();
    store.set_history_limit(history_limit);
    let machine = StoreMachine { store, sessions, user_sessions, ..StoreMachine::default() };
    Ok(Log { machine, executed, applied: (0, 0) })
}

impl Machine for StoreMachine {
    type Answer = EntryResult;

    fn execute(&mut self, entry: LogEntry<'_>, command: &[u8]) -> EntryResult {
        self.execute_entry(entry.term, Entry::decode(command))
    }

    fn apply(&mut self, entry: LogEntry<'_>, command: &[u8]) {
        self.execute_within(entry.term, Entry::decode(command), NO_RESULTS);
    }

    fn skip(&mut self, LogEntry { term, bytes, .. }: LogEntry<'_>) {
        if let Some(request) = lab_request(bytes) {
            self.execute_entry(term, request);
        }
    }

    fn restore(log: &mut Log<StoreMachine>, snap: &Snap) {
        *log = load(&snap.data[..]).expect("snapshots from other servers are valid");
    }
}

#[test]
fn a_store_with_only_users_or_roles_is_not_new() {
    use kv_store::auth::AuthChange::{AddRole, AddUser};

    for change in [AddUser { user: "ann".into(), hash: None }, AddRole { role: "web".into() }] {
        let mut log = Log::<StoreMachine>::default();
        assert!(log.is_new());
        log.machine.store.execute(&kv_store::Command::Auth(change)).expect("it is valid");
        assert!(!log.is_new());
    }
}

#[test]
fn a_long_history_is_collected_in_small_parts_and_stored_as_one() {
    for count in [2_000, 4_097, 20_000] {
        let mut log = Log::<StoreMachine>::default();
        let keys = ["a", "z"].into_iter().chain(std::iter::repeat_n("hot", count));
        for key in keys {
            let put = raftlab_types::KvCall::Put { key: key.to_owned(), value: "x".repeat(100) };
            log.machine.execute_entry(1, Entry::Call(put));
        }

        let mut parts = SnapshotParts::begin(&mut log);
        let mut file = Vec::new();
        while let Some(part) = parts.next(&log.machine).expect("the store is the same") {
            let pieces = Vec::from_iter(part.into_pieces());
            assert!(pieces.len() < 5_000 && pieces.iter().all(|piece| piece.len() < 200));
            file.extend(pieces.concat());
        }

        // Earlier versions decode each part as a whole, and expect a key in only one of them.
        let mut counts = Vec::new();
        let mut rest = &file[MAGIC.len()..];
        while let Some(mut part) = PartReader::open(&mut rest).expect("it is complete") {
            if let Content::Keys(keys) = part.decode().expect("it is valid") {
                counts.extend(keys.iter().map(|key| key.versions.len()));
            }
        }
        assert_eq!(counts, [1, count, 1]);
        let store = load(&file[..]).expect("it is valid").machine.store;
        assert_eq!(store.bytes(), log.machine.store.bytes());
        let refused = load_within(&file[..], store.bytes() / 2).map(drop);
        assert_eq!(refused.map_err(|error| error.kind()), Err(io::ErrorKind::OutOfMemory));
    }
}
