//! Presents the store's history as etcd stores it: as a snapshot, or as a hash.
//!
//! The store keeps the versions of each key together, whereas etcd sorts all changes by revision.
//! So the versions are first collected in a [`History`], in steps on the server's thread, and then
//! sorted and encoded on another thread.

use super::bolt::{Bucket, Writer};
use super::users;
use crate::access::audit::Attempt;
use crate::etcd::MAX_SCANS;
use crate::etcd::context::ServerContext;
use crate::etcd::convert::pair_message;
use crate::etcd::encoded::off_thread;
use crate::etcd::exchange::{ResponseStream, unless_stalled};
use crate::etcd::messages::{KeyValue, Lease, SnapshotResponse};
use crate::etcd::status::{Code, Status};
use bytes::Bytes;
use kv_store::auth::Auth;
use kv_store::{Head, KeyHistory, LeaseId, Next, Requirement, Revision, Snapshot, Version};
use prost::Message;
use std::pin::pin;
use std::rc::Rc;
use tokio::sync::SemaphorePermit;

/// The size of the parts in which the history is read and sent.
const PART_BYTES: usize = 1 << 18;

/// A version of a key.
struct Change {
    key: kv_store::Bytes,
    version: Version,
}

/// The memory for each version in a [`History`] that is being hashed: the change itself, and its
/// index in two lists. Another 50% covers the allocator's rounding, a snapshot's layout and
/// the threads that encode it.
const VERSION_BYTES: u64 = (size_of::<Change>() + 2 * size_of::<usize>()) as u64 * 3 / 2;
const CHUNK_LEN: usize = 4_096;

/// A list in chunks. One allocation of its whole size can fail even if that much memory is free.
#[derive(Default)]
struct Changes(Vec<Vec<Change>>);

impl Changes {
    fn len(&self) -> usize {
        self.0.last().map_or(0, |last| (self.0.len() - 1) * CHUNK_LEN + last.len())
    }

    fn get(&self, index: usize) -> &Change {
        &self.0[index / CHUNK_LEN][index % CHUNK_LEN]
    }

    fn add(&mut self, key: &kv_store::Bytes, versions: Vec<Version>) {
        for version in versions {
            if self.len().is_multiple_of(CHUNK_LEN) {
                self.0.push(Vec::with_capacity(CHUNK_LEN));
            }
            self.0.last_mut().expect("there is a chunk").push(Change { key: key.clone(), version });
        }
    }

    /// Returns the indexes of the changes up to a revision.
    fn indexes_up_to(&self, revision: Revision) -> Vec<usize> {
        let mut indexes = Vec::from_iter(0..self.len());
        indexes.retain(|index| self.get(*index).version.modified <= revision);
        indexes
    }

    fn sort_by_position(&self, indexes: &mut [usize]) {
        indexes.sort_unstable_by_key(|index| position(self.get(*index)));
    }
}

/// Every version that has not been compacted. Keys and values are shared with the store.
pub(crate) struct History {
    pub(crate) head: Head,
    /// By key, and then oldest first.
    changes: Changes,
    auth: Option<Auth>,
}

/// etcd stores the deletion of a key as a tombstone, which it marks with a suffix.
enum ChangeKind {
    Put,
    Tombstone,
}

/// Returns the key under which etcd stores a change: the revision, `_`, and the change's position
/// within the revision.
fn revision_key(revision: Revision, order: u32, kind: ChangeKind) -> Vec<u8> {
    let suffix: &[u8] = match kind {
        ChangeKind::Put => b"",
        ChangeKind::Tombstone => b"t",
    };
    [&revision.to_be_bytes()[..], b"_", &u64::from(order).to_be_bytes(), suffix].concat()
}

/// Returns the position of a change in the history.
fn position(Change { version, .. }: &Change) -> (Revision, u32) {
    (version.modified, version.order)
}

/// Returns the key and the value with which etcd stores a change.
fn encode_change(Change { key, version }: &Change) -> (Vec<u8>, Vec<u8>) {
    let message = match version.pair(key) {
        Some(current) => pair_message(current),
        // A tombstone has only the key.
        None => KeyValue { key: Bytes::from_owner(key.clone()), ..KeyValue::default() },
    };
    let value = message.encode_to_vec();
    let kind = if version.value.is_some() { ChangeKind::Put } else { ChangeKind::Tombstone };
    (revision_key(version.modified, version.order, kind), value)
}

impl History {
    /// Returns the hash that etcd computes for the changes up to `revision`, including its quirks.
    ///
    /// All changes after the last compaction are hashed. A key's last put up to the compaction is
    /// hashed only if the key has not changed since, or if no key at all exists at `revision`.
    pub(crate) fn hash(self, revision: Revision) -> u32 {
        let History { head, changes, .. } = self;
        let version = |index: &usize| &changes.get(*index).version;
        let is_put = |index: &usize| version(index).value.is_some();
        let indexes = changes.indexes_up_to(revision);

        // Each item is the list of one key's changes, oldest first.
        let by_key = || indexes.chunk_by(|a, b| changes.get(*a).key == changes.get(*b).key);

        // Find out whether any key exists at the revision. etcd overlooks a key that this very
        // revision has deleted and put again.
        let has_keys = by_key().any(|key_changes| {
            key_changes.last().is_some_and(is_put)
                && key_changes
                    .iter()
                    .all(|index| version(index).modified < revision || is_put(index))
        });

        // Select the changes of each key: all after the compaction, and possibly the last before.
        let mut hashed = Vec::with_capacity(indexes.len());
        for key_changes in by_key() {
            let count =
                key_changes.partition_point(|index| version(index).modified <= head.compacted);
            let (compacted, later) = key_changes.split_at(count);
            if let Some(last) = compacted.last()
                && is_put(last)
                && (later.is_empty() || !has_keys)
            {
                hashed.push(*last);
            }
            hashed.extend(later);
        }
        changes.sort_by_position(&mut hashed);

        // Hash the bucket's name, and then the changes in the order in which they were made.
        let mut hash = crc32c::crc32c(b"key");
        for index in hashed {
            let (key, value) = encode_change(changes.get(index));
            hash = crc32c::crc32c_append(crc32c::crc32c_append(hash, &key), &value);
        }
        hash
    }

    /// Lays out the history as etcd's database.
    fn into_database(self) -> Writer {
        let History { head: Head { revision, compacted, gaps, leases }, changes, auth } = self;
        let mut indexes = changes.indexes_up_to(revision);
        changes.sort_by_position(&mut indexes);

        // etcd takes its current revision from the last change. After a restore, no change has that
        // revision, so append an empty entry as a marker, as `etcdutl` does.
        let has_marker = revision > compacted.max(1)
            && indexes.last().is_none_or(|last| changes.get(*last).version.modified < revision);
        let key_bucket = Bucket {
            len: if has_marker { indexes.len() + 1 } else { indexes.len() },
            entry: Box::new(move |entry_number| match indexes.get(entry_number) {
                Some(index) => encode_change(changes.get(*index)),
                None => (revision_key(revision, 0, ChangeKind::Put), Vec::new()),
            }),
        };

        let mut buckets = auth.as_ref().map(users::buckets).unwrap_or_default();
        buckets.extend([
            ("key", key_bucket),
            ("lease", lease_bucket(&leases)),
            ("meta", meta_bucket(compacted, &gaps)),
        ]);
        Writer::new(buckets)
    }
}

fn lease_bucket(leases: &[(LeaseId, i64)]) -> Bucket {
    let mut entries = Vec::new();
    for &(id, ttl) in leases {
        entries.push((id.to_be_bytes().to_vec(), Lease { ID: id, TTL: ttl }.encode_to_vec()));
    }
    entries.sort_unstable();
    entries.into_iter().collect()
}

/// Returns the bucket that records compactions. `gaps` are the revisions that restores have
/// skipped, each as the last revision before the gap and the first one after it.
fn meta_bucket(compacted: Revision, gaps: &[(Revision, Revision)]) -> Bucket {
    // etcd has no gaps in its history, so it must compact everything up to the last one when it
    // starts.
    let mut scheduled = compacted;
    for &(last, first) in gaps {
        if last + 1 < first {
            scheduled = scheduled.max(first);
        }
    }
    [("finishedCompactRev", compacted), ("scheduledCompactRev", scheduled)]
        .into_iter()
        .filter(|(_, revision)| *revision > 0)
        .map(|(name, revision)| (name.into(), revision_key(revision, 0, ChangeKind::Put)))
        .collect()
}

/// The error if a snapshot from the leader replaces the store while its history is being read.
fn replaced_error() -> Status {
    Status::new(Code::Unavailable, "this server is catching up; try again")
}

impl ServerContext {
    /// Returns how many lists of all versions fit into the spare memory.
    fn history_capacity(&self) -> Result<u64, Status> {
        let engine = &self.session.node.router.engine;
        // The list also has the leases, each of which takes about as much as a version.
        let count = self.with_store(|store| store.version_count() + store.lease_count())?;
        let bytes = count as u64 * VERSION_BYTES;
        Ok(engine.capacity.spare_bytes(engine.total_bytes()) / bytes.max(1))
    }

    /// Waits until there is memory to list all versions.
    async fn reserve_history(&self) -> Result<SemaphorePermit<'_>, Status> {
        // If memory is scarce, take all permits, so that no other scan runs at the same time.
        let count = if self.history_capacity()? < MAX_SCANS as u64 { MAX_SCANS as u32 } else { 1 };
        let _waiter = self.scan_waiters.clone();
        let permit =
            self.scan_permits.acquire_many(count).await.expect("the semaphore is never closed");
        if self.history_capacity()? == 0 {
            return Err(Status::new(
                Code::ResourceExhausted,
                "cannot list the history: it has too many versions and leases for this server's \
                 memory. Compact it, raise the memory limit (and storage.memory-quota, if it is \
                 set), or use `kv backup`",
            ));
        }
        Ok(permit)
    }

    /// Collects the history in parts, so that other requests are handled in between. Keep the
    /// permit while using it.
    pub(crate) async fn collect_history(&self) -> Result<(SemaphorePermit<'_>, History), Status> {
        let permit = self.reserve_history().await?;
        self.authorize(Attempt::new("read the history", Requirement::Root)).await?;

        let snapshot = self.replica()?.with_log(|log| log.machine.as_mut().store.snapshot());
        let mut snapshot = snapshot.omit_long_histories();
        let mut changes = Changes::default();
        loop {
            let keys = match self.with_store(|store| snapshot.next(store, PART_BYTES))? {
                Next::Part(keys) => keys,
                Next::Pending => Vec::new(),
                Next::End => break,
                Next::Replaced => return Err(replaced_error()),
            };
            for KeyHistory { key, versions } in keys {
                // A key without versions stands for one that has too many to be listed at once.
                if versions.is_empty() {
                    self.add_long_history(&snapshot, &key, &mut changes).await?;
                }
                changes.add(&key, versions);
            }
            self.replica()?.pacer.next_turn().await;
        }
        Ok((permit, History { head: snapshot.head, changes, auth: snapshot.auth }))
    }

    /// Adds, in steps, the versions of a key that has too many to be part of the snapshot's scan.
    async fn add_long_history(
        &self,
        snapshot: &Snapshot,
        key: &kv_store::Bytes,
        changes: &mut Changes,
    ) -> Result<(), Status> {
        let start = changes.len();
        loop {
            let skip = changes.len() - start;
            let versions = self.with_store(|store| snapshot.versions(store, key, skip))?;
            let versions = versions.ok_or_else(replaced_error)?;
            if versions.is_empty() {
                return Ok(());
            }
            changes.add(key, versions);
            self.replica()?.pacer.next_turn().await;
        }
    }

    /// Sends a snapshot. Like etcd's, it is also available without a leader, which is when it may
    /// be needed most.
    pub(crate) async fn stream_snapshot(
        &self,
        responses: &mut impl ResponseStream,
    ) -> Result<(), Status> {
        if self.replica()?.raft().state().leader_id.is_some() {
            self.catch_up().await?;
        }

        let (permit, history) = self.collect_history().await?;
        let database = off_thread(move || history.into_database()).await?;

        // Encode and hash each part on another thread. The hash follows the last part.
        let mut remaining_bytes = database.size();
        let mut chunks = database.into_chunks();
        let mut hash = hmac_sha256::Hash::new();
        while remaining_bytes > 0 {
            let next_part = move || {
                let mut part = Vec::with_capacity(PART_BYTES);
                while part.len() < PART_BYTES
                    && let Some(chunk) = chunks.next()
                {
                    part.extend(chunk);
                }
                hash.update(&part);
                (part, chunks, hash)
            };

            let part;
            (part, chunks, hash) = off_thread(next_part).await?;
            remaining_bytes -= part.len() as u64;
            let response = SnapshotResponse { header: None, remaining_bytes, blob: part.into() };
            let has_waiters = || Rc::strong_count(&self.scan_waiters) > 1;
            let sent = unless_stalled(pin!(responses.send(response)), has_waiters).await;
            sent.ok_or_else(Status::unread)??;
        }
        drop((chunks, permit));

        let blob = hash.finalize().to_vec().into();
        responses.send(SnapshotResponse { header: None, remaining_bytes, blob }).await
    }
}
