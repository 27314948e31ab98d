//! Executes one operation and records it in a trace file, which `tracecheck` judges together with
//! the traces of the servers.
//!
//! The client asks for a [`Reservation`] as for a [single write](Cluster::write_once), and appends
//! [`REQUEST`] to its hello. The server then reserves an ID that no other client has had, and
//! appends the header of its cluster's traces. Earlier versions ignore both additions.

use crate::cluster::Cluster;
use crate::refusal::AttemptError;
use crate::single_write::Reservation;
use crate::store_client::Failure;
use kvclient::{KvError, Patience};
use labrpc::real::RealHost;
use labrpc::schema::{Durability, Header, Node, Record, RunId, SCHEMA};
use labrpc::{JsonLines, Sink, decode, encode, private, system};
use portable_tokio::time::Instant;
use raftlab_types::{KvCall, KvOutcome, Server};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

/// The bytes that a client appends to its handshake message to say that it writes a trace.
pub const REQUEST: &[u8] = b"\xfftraced";

/// The cluster's part of a trace header, as a server sends it. The order of the fields must not
/// change.
#[derive(Serialize, Deserialize)]
struct ClusterDescription {
    name: String,
    id: u64,
    /// The initial members.
    voters: Vec<Server>,
    /// All known servers.
    servers: Vec<Server>,
}

/// Returns the header of a cluster's traces. `id` is 0 if the cluster's ID is not known.
pub fn header(cluster: &str, id: u64, voters: Vec<Server>, servers: Vec<Server>) -> Header {
    Header {
        schema: SCHEMA,
        run: RunId { name: cluster.to_owned(), seed: id },
        kit: env!("CARGO_PKG_VERSION").to_owned(),
        voters,
        servers,
        scripted: Vec::new(),
        durability: Durability::Real,
    }
}

/// Encodes the response to [`REQUEST`], which follows the reservation.
pub fn encode_header(header: Header) -> Vec<u8> {
    let Header { run, voters, servers, .. } = header;
    encode(&ClusterDescription { name: run.name, id: run.seed, voters, servers })
}

/// Returns the time since 1970 for a trace. `tracecheck` recognizes a real run by times after 2001,
/// so a clock that has not been set counts from 2002.
pub fn epoch() -> Duration {
    const YEAR_2002: Duration = Duration::from_secs(1_009_843_200);

    system::unix_time().max(YEAR_2002)
}

struct TraceFile {
    lines: JsonLines<File>,
    epoch: Duration,
    opened_at: Instant,
}

impl Sink for TraceFile {
    fn now_ns(&self) -> u64 {
        u64::try_from((self.epoch + self.opened_at.elapsed()).as_nanos()).unwrap_or(u64::MAX)
    }

    fn take(&self, record: Record) {
        self.lines.write(&record);
    }

    fn keeps(&self) -> bool {
        true
    }
}

impl Cluster {
    /// Executes an operation at most once, as a new client that writes its trace to a new file in
    /// `folder`.
    ///
    /// # Errors
    /// Returns the outer error if no server accepts the client, or the trace cannot be written.
    pub async fn operate_traced(
        &self,
        call: KvCall,
        timeouts: Patience,
        folder: &Path,
    ) -> Result<Result<KvOutcome, KvError>, Failure> {
        let start = Instant::now();
        let deadline = self.deadline_after(timeouts.operation);
        let reserve = async |index| self.reserve_traced(index).await;
        let (Reservation { lease, status }, header) =
            self.retry(deadline, reserve, |_| false).await?;
        let members = self.locate(&status, start.elapsed(), deadline).await;
        // Try the server that made the reservation first.
        let mut members: Vec<_> = members.iter().collect();
        members.sort_by_key(|(server, _)| **server != status.server);

        // Create the trace file before anything is sent.
        let node = Node::Client(lease.client_id);
        let path = folder.join(format!("{node}-trace.jsonl"));
        let trace_error = |error: io::Error, consequence: &str| {
            let path = path.display();
            Failure::Usage(format!("cannot write the trace {path}: {error}. {consequence}"))
        };
        let open = || {
            private::create_dir_all(folder)?;
            let file = private::options().write(true).create_new(true).open(&path)?;
            let lines = JsonLines::new(file, &header)?;
            let trace = Rc::new(TraceFile { lines, epoch: epoch(), opened_at: Instant::now() });
            Ok((RealHost::recording_to(trace.clone(), node, 1)?, trace))
        };
        let (host, trace) = open().map_err(|error| trace_error(error, "Nothing was sent"))?;

        // The ID is not given back, because a client number may start only once in a trace.
        let operation = deadline.saturating_duration_since(Instant::now());
        let remaining = Patience { operation, ..timeouts };
        let mut client = self.client_with_host(host, &status, lease, members, remaining);
        client.assume_ready();
        let result = client.operate(call).await.map_err(|error| match error {
            KvError::NoQuorum { .. } => KvError::NoQuorum { within: timeouts.operation },
            KvError::Unknown { .. } => KvError::Unknown { within: timeouts.operation },
            error => error,
        });
        client.stop();

        let consequence = "The operation was sent; read the key before you retry";
        trace.lines.finish().map_err(|error| trace_error(error, consequence))?;
        Ok(result)
    }

    /// Obtains a client ID and the trace header from one server. Only a handshake is needed for
    /// that.
    async fn reserve_traced(&self, index: usize) -> Result<(Reservation, Header), AttemptError> {
        let error = |reason: &str| AttemptError::Other(reason.to_owned());
        let (_, reserved) = self.request_reservation(index, REQUEST).await?;
        let reserved = reserved.ok_or_else(|| error("the server is not ready"))?;
        let Ok((reservation, ClusterDescription { name, id, voters, servers })) = decode(&reserved)
        else {
            return Err(error("the server runs an earlier version; upgrade it, or omit --trace"));
        };
        Ok((reservation, header(&name, id, voters, servers)))
    }
}
