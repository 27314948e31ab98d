//! The number that distinguishes a cluster's traces from those of others with the same name.
//!
//! Decision: it is derived from the random disk ID of the first initial member, which the servers
//! already exchange. Rejected: a number in the log, which clusters of earlier versions do not have.

use crate::peers::address_book::Stage;
use crate::peers::admission::Admission;
use crate::storage::cluster_files::FIRST_DISK_FILE;
use labrpc::schema::Header;
use xxhash_rust::xxh3::xxh3_64_with_seed;

impl Admission {
    /// Returns the cluster's ID, unless this server does not know it yet. It is never 0, and is
    /// small enough for programs that read JSON numbers as floating point.
    pub(crate) fn cluster_id(&self) -> Option<u64> {
        let book = &self.address_book;
        if book.stage() == Stage::New {
            return None;
        }

        // Find the disk ID of the first member. A server that has never met it may have stored it.
        let first_member = book.initial_members.iter().min()?;
        let disk = match self.disks.all(book.me()).get(first_member) {
            Some(identity) => identity.disk,
            None => {
                let Ok(Some(text)) = book.dir.read_lines(FIRST_DISK_FILE) else { return None };
                u64::from_str_radix(text.trim_end(), 16).ok()?
            }
        };

        // Hash it with the internal name, because a restored or recovered cluster may have the same
        // disk. Keep 48 bits, and add 1 because a trace has 0 for an unknown ID.
        let hash = xxh3_64_with_seed(book.cluster.as_bytes(), disk);
        Some((hash >> 16) + 1)
    }

    /// Returns the header of the traces of this cluster, which is configured with this name.
    pub(crate) fn trace_header(&self, cluster: &str) -> Header {
        let book = &self.address_book;
        let id = self.cluster_id().unwrap_or(0);
        kv_cluster::trace::header(cluster, id, book.initial_members.clone(), book.servers())
    }
}
