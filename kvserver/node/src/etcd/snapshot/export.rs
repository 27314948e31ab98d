//! Presents the store's history as etcd stores it: as a snapshot, or as a hash.

use super::bolt::{Bucket, Writer};
use super::users;
use crate::etcd::MAX_SCANS;
use crate::etcd::context::ServerContext;
use crate::etcd::convert::pair;
use crate::etcd::exchange::ResponseStream;
use crate::etcd::messages::{KeyValue, Lease, SnapshotResponse};
use crate::etcd::status::{Code, Status};
use bytes::Bytes;
use kv_store::auth::Auth;
use kv_store::{Head, KeyHistory, Next, Requirement, Revision, Snapshot, Store, Version};
use labrpc::system::run_blocking;
use prost::Message;
use std::io;
use tokio::sync::SemaphorePermit;

/// The size of the parts in which the history is read and sent.
const PART_BYTES: usize = 1 << 18;

/// A version of a key.
type Change = (kv_store::Bytes, Version);

/// The memory for each version in a [`History`] that is being hashed.
const VERSION_BYTES: u64 = (size_of::<Change>() + size_of::<&Change>()) as u64;

/// Every version that has not been compacted. Keys and values are shared with the store.
pub(crate) struct History {
    pub(crate) head: Head,
    /// By key, and then oldest first.
    changes: Vec<Change>,
    auth: Option<Auth>,
}

/// Returns the key under which etcd stores a change.
fn revision_key(revision: Revision, order: u32, is_deletion: bool) -> Vec<u8> {
    let suffix: &[u8] = if is_deletion { b"t" } else { b"" };
    [&revision.to_be_bytes()[..], b"_", &u64::from(order).to_be_bytes(), suffix].concat()
}

/// Returns the position of a change in the history.
fn position((_, version): &Change) -> (Revision, u32) {
    (version.modified, version.order)
}

/// Returns the key and the value with which etcd stores a change.
fn encode_change((key, version): &Change) -> (Vec<u8>, Vec<u8>) {
    let make_tombstone = || KeyValue { key: Bytes::from_owner(key.clone()), ..KeyValue::default() };
    let value = version.pair(key).map_or_else(make_tombstone, pair).encode_to_vec();
    (revision_key(version.modified, version.order, version.value.is_none()), value)
}

impl History {
    /// Returns etcd's hash of the changes up to a revision. Of those up to the last compaction, it
    /// covers only the ones that are still current at that revision, unless no key exists then.
    pub(crate) fn hash(mut self, revision: Revision) -> u32 {
        self.changes.retain(|(_, version)| version.modified <= revision);
        let keys = || self.changes.chunk_by(|(a, _), (b, _)| a == b);
        let is_put = |(_, version): &Change| version.value.is_some();
        // etcd overlooks a key that this very revision has deleted and put again.
        let exists = |changes: &[Change]| {
            changes.last().is_some_and(is_put)
                && changes.iter().all(|change| change.1.modified < revision || is_put(change))
        };

        let is_empty = !keys().any(exists);
        let mut hashed = Vec::with_capacity(self.changes.len());
        for changes in keys() {
            let is_old = |(_, version): &Change| version.modified <= self.head.compacted;
            let (old, new) = changes.split_at(changes.partition_point(is_old));
            hashed.extend(old.last().filter(|last| is_put(last) && (new.is_empty() || is_empty)));
            hashed.extend(new);
        }
        hashed.sort_unstable_by_key(|change| position(change));

        hashed.into_iter().map(encode_change).fold(crc32c::crc32c(b"key"), |hash, (key, value)| {
            crc32c::crc32c_append(crc32c::crc32c_append(hash, &key), &value)
        })
    }

    fn into_database(self) -> Writer {
        let History { head: Head { revision, compacted, gaps, leases }, mut changes, auth } = self;
        changes.sort_unstable_by_key(position);
        // After a restore, the current revision has no change. `etcdutl` marks such a revision in
        // the same way.
        let has_marker = revision > compacted.max(1)
            && changes.last().is_none_or(|(_, last)| last.modified < revision);
        let marker = move || (revision_key(revision, 0, false), Vec::new());
        let changes = Bucket {
            len: changes.len() + usize::from(has_marker),
            entry: Box::new(move |index| changes.get(index).map_or_else(marker, encode_change)),
        };

        let encode_lease = |(id, ttl): &(i64, i64)| {
            (id.to_be_bytes().to_vec(), Lease { ID: *id, TTL: *ttl }.encode_to_vec())
        };
        let mut leases: Vec<_> = leases.iter().map(encode_lease).collect();
        leases.sort_unstable();
        let leases = leases.into_iter().collect();

        // etcd has no gaps in its history, so it must compact everything up to the last one when it
        // starts.
        let gap_ends =
            gaps.iter().filter(|(last, first)| last + 1 < *first).map(|(_, first)| *first);
        let meta = [
            ("finishedCompactRev", compacted),
            ("scheduledCompactRev", gap_ends.fold(compacted, Revision::max)),
        ]
        .into_iter()
        .filter(|(_, revision)| *revision > 0)
        .map(|(name, revision)| (name.into(), revision_key(revision, 0, false)));

        let mut buckets = auth.as_ref().map(users::buckets).unwrap_or_default();
        buckets.extend([("key", changes), ("lease", leases), ("meta", meta.collect())]);
        Writer::new(buckets)
    }
}

fn replaced_error() -> Status {
    Status::new(Code::Unavailable, "this server is catching up; try again")
}

impl ServerContext {
    /// Waits until there is memory to list all versions.
    async fn reserve_history(&self) -> Result<SemaphorePermit<'_>, Status> {
        let engine = &self.session.node.router.engine;
        let possible_count = || -> Result<u64, Status> {
            let bytes = self.with_store(Store::version_count)? as u64 * VERSION_BYTES;
            Ok(engine.capacity.spare_bytes(engine.total_bytes()) / bytes.max(1))
        };

        let count = if possible_count()? < MAX_SCANS as u64 { MAX_SCANS as u32 } else { 1 };
        let permit = self.scans.acquire_many(count).await.expect("the semaphore is never closed");
        if possible_count()? == 0 {
            return Err(Status::new(
                Code::ResourceExhausted,
                "cannot list the history: it has too many versions for this server's memory quota. \
                 Compact it first, or use `kv backup`",
            ));
        }
        Ok(permit)
    }

    /// Collects the history in parts, so that other requests are handled in between. Keep the
    /// permit while using it.
    pub(crate) async fn history(&self) -> Result<(SemaphorePermit<'_>, History), Status> {
        let permit = self.reserve_history().await?;
        self.authorize(Requirement::Root).await?;

        let snapshot = self.replica()?.with_log(|log| log.machine.as_mut().store.snapshot());
        let mut snapshot = snapshot.omit_long_histories();
        // Growing would need the memory twice.
        let mut changes = Vec::with_capacity(self.with_store(Store::version_count)?);
        loop {
            let keys = match self.with_store(|store| snapshot.next(store, PART_BYTES))? {
                Next::Part(keys) => keys,
                Next::Pending => Vec::new(),
                Next::End => break,
                Next::Replaced => return Err(replaced_error()),
            };
            for KeyHistory { key, versions } in keys {
                if versions.is_empty() {
                    self.add_long_history(&snapshot, &key, &mut changes).await?;
                }
                changes.extend(versions.into_iter().map(|version| (key.clone(), version)));
            }
            self.replica()?.pacer.turn().await;
        }
        Ok((permit, History { head: snapshot.head, changes, auth: snapshot.auth }))
    }

    async fn add_long_history(
        &self,
        snapshot: &Snapshot,
        key: &kv_store::Bytes,
        changes: &mut Vec<Change>,
    ) -> Result<(), Status> {
        let start = changes.len();
        loop {
            let skip = changes.len() - start;
            let versions = self.with_store(|store| snapshot.versions(store, key, skip))?;
            let versions = versions.ok_or_else(replaced_error)?;
            if versions.is_empty() {
                return Ok(());
            }
            changes.extend(versions.into_iter().map(|version| (key.clone(), version)));
            self.replica()?.pacer.turn().await;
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

        let (_permit, history) = self.history().await?;
        let to_status = |error: io::Error| Status::new(Code::Unknown, error.to_string());
        let database = run_blocking(move || history.into_database()).await.map_err(to_status)?;

        let mut remaining_bytes = database.size();
        let mut chunks = database.into_chunks();
        let mut hash = hmac_sha256::Hash::new();
        while remaining_bytes > 0 {
            let next_part = move || {
                let mut part = Vec::new();
                while part.len() < PART_BYTES
                    && let Some(chunk) = chunks.next()
                {
                    part.extend(chunk);
                }
                hash.update(&part);
                (part, chunks, hash)
            };

            let part;
            (part, chunks, hash) = run_blocking(next_part).await.map_err(to_status)?;
            remaining_bytes -= part.len() as u64;
            responses
                .send(SnapshotResponse { header: None, remaining_bytes, blob: part.into() })
                .await?;
        }

        let blob = hash.finalize().to_vec().into();
        responses.send(SnapshotResponse { header: None, remaining_bytes, blob }).await
    }
}
