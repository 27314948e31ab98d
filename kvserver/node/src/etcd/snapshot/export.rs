//! Presents the store's history as etcd stores it: as a snapshot, or as a hash.

use super::bolt::{Bucket, Value, Writer};
use super::users;
use crate::etcd::context::ServerContext;
use crate::etcd::convert::pair;
use crate::etcd::exchange::ResponseStream;
use crate::etcd::messages::{KeyValue, Lease, SnapshotResponse};
use crate::etcd::status::{Code, Status};
use bytes::Bytes;
use kv_store::auth::Auth;
use kv_store::{Head, KeyHistory, Next, Requirement, Revision, Version};
use labrpc::system::run_blocking;
use prost::Message;
use std::io;
use tokio::sync::SemaphorePermit;

/// The size of the parts in which the history is read and sent.
const PART_BYTES: usize = 1 << 18;

/// Every version that has not been compacted. Keys and values are shared with the store.
pub(crate) struct History {
    pub(crate) head: Head,
    keys: Vec<KeyHistory>,
    auth: Option<Auth>,
}

/// Returns the key under which etcd stores a change.
fn revision_key(revision: Revision, order: u32, is_deletion: bool) -> Vec<u8> {
    let suffix: &[u8] = if is_deletion { b"t" } else { b"" };
    [&revision.to_be_bytes()[..], b"_", &u64::from(order).to_be_bytes(), suffix].concat()
}

impl History {
    /// Returns the changes in the order in which they were made. `select` receives the versions of
    /// each key.
    fn changes(&self, select: impl Fn(&[Version]) -> Vec<&Version>) -> Bucket {
        let mut changes = Bucket::new();
        for KeyHistory { key, versions } in &self.keys {
            changes.extend(select(versions).into_iter().map(|version| {
                let make_tombstone =
                    || KeyValue { key: Bytes::from_owner(key.clone()), ..KeyValue::default() };
                let key_value = version.pair(key).map_or_else(make_tombstone, pair);
                (
                    revision_key(version.modified, version.order, version.value.is_none()),
                    Value::Pair(key_value),
                )
            }));
        }
        changes.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        changes
    }

    /// Returns etcd's hash of the changes up to a revision. Of those up to the last compaction, it
    /// covers only the ones that are still current at that revision, unless no key exists then.
    pub(crate) fn hash(&self, revision: Revision) -> u32 {
        let count_visible =
            |versions: &[Version]| versions.partition_point(|version| version.modified <= revision);
        // etcd overlooks a key that this very revision has deleted and put again.
        let exists = |key: &KeyHistory| {
            let versions = &key.versions[..count_visible(&key.versions)];
            versions.last().is_some_and(|last| last.value.is_some())
                && !versions
                    .iter()
                    .any(|version| version.modified == revision && version.value.is_none())
        };

        let compacted = self.head.compacted;
        let is_empty = !self.keys.iter().any(exists);
        let changes = self.changes(|versions| {
            let versions = &versions[..count_visible(versions)];
            let (old, new) = versions
                .split_at(versions.partition_point(|version| version.modified <= compacted));
            let current =
                old.last().filter(|last| last.value.is_some() && (new.is_empty() || is_empty));
            current.into_iter().chain(new).collect()
        });

        changes.into_iter().fold(crc32c::crc32c(b"key"), |hash, (mut bytes, value)| {
            value.append_to(&mut bytes);
            crc32c::crc32c_append(hash, &bytes)
        })
    }

    fn into_database(self) -> Writer {
        let Head { revision, compacted, gaps, leases } = &self.head;
        let mut changes = self.changes(|versions| versions.iter().collect());
        // After a restore, the current revision has no change. `etcdutl` marks such a revision in
        // the same way.
        let marker = revision_key(*revision, 0, false);
        if *revision > (*compacted).max(1) && changes.last().is_none_or(|(last, _)| *last < marker)
        {
            changes.push((marker, Value::Raw(Vec::new())));
        }

        let encode_lease = |(id, ttl): &(i64, i64)| {
            (id.to_be_bytes().to_vec(), Value::Raw(Lease { ID: *id, TTL: *ttl }.encode_to_vec()))
        };
        let mut leases: Bucket = leases.iter().map(encode_lease).collect();
        leases.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));

        // etcd has no gaps in its history, so it must compact everything up to the last one when it
        // starts.
        let gap_ends =
            gaps.iter().filter(|(last, first)| last + 1 < *first).map(|(_, first)| *first);
        let meta = [
            ("finishedCompactRev", *compacted),
            ("scheduledCompactRev", gap_ends.fold(*compacted, Revision::max)),
        ]
        .into_iter()
        .filter(|(_, revision)| *revision > 0)
        .map(|(name, revision)| (name.into(), Value::Raw(revision_key(revision, 0, false))));

        let mut buckets = self.auth.as_ref().map(users::buckets).unwrap_or_default();
        buckets.extend([("key", changes), ("lease", leases), ("meta", meta.collect())]);
        Writer::new(buckets)
    }
}

impl ServerContext {
    /// Collects the history in parts, so that other requests are handled in between. Keep the
    /// permit while using it.
    pub(crate) async fn history(&self) -> Result<(SemaphorePermit<'_>, History), Status> {
        let permit = self.scans.acquire().await.expect("the semaphore is never closed");
        self.authorize(Requirement::Root).await?;

        let mut snapshot = self.replica()?.with_log(|log| log.machine.as_mut().store.snapshot());
        let mut keys = Vec::new();
        loop {
            match self.with_store(|store| snapshot.next(store, PART_BYTES))? {
                Next::Part(part) => keys.extend(part),
                Next::Pending => {}
                Next::End => {
                    return Ok((
                        permit,
                        History { head: snapshot.head, keys, auth: snapshot.auth },
                    ));
                }
                Next::Replaced => {
                    return Err(Status::new(
                        Code::Unavailable,
                        "this server is catching up; try again",
                    ));
                }
            }
            tokio::task::yield_now().await;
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
