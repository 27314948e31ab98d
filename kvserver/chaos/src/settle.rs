//! After the clients have finished: reads every key, and compares the servers' data.

use crate::finding::Finding;
use anyhow::{Result, anyhow, ensure};
use kv_cluster::protocol::Consistency;
use kv_cluster::{Cluster, NodeClient, describe_rpc_error};
use kvclient::KvClient;
use labrpc::context;
use raftlab_types::Server;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long to wait for the servers to converge. This is real time, but a timeout only makes the
/// check inconclusive.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// The final checks made after the clients have finished.
#[derive(Debug)]
pub(crate) struct FinalReads {
    /// The result of checking the store's workload.
    pub(crate) store: Option<Finding>,
    /// Why a key could not be read.
    pub(crate) read_error: Option<String>,
    /// The data that every server holds and its applied index, or how the servers differ.
    pub(crate) state: Result<(u64, BTreeMap<String, String>), Mismatch>,
}

/// The servers do not hold the same data.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Mismatch {
    /// The servers have different values at the same index.
    State(String),
    /// The servers did not reach the same index in time.
    Lagging(String),
}

/// A server's data, and the index up to which it has applied the log.
pub(crate) type AppliedState = (u64, BTreeMap<String, String>);

pub(crate) async fn settle(mut client: KvClient, cluster: &Cluster, keys: &[String]) -> FinalReads {
    let mut read_error = None;
    for key in keys {
        if let Err(error) = client.get(key).await {
            read_error = Some(error.to_string());
            // The other reads would take just as long.
            break;
        }
    }
    client.stop();
    let deadline = Instant::now() + CONVERGENCE_TIMEOUT;
    let state = loop {
        let result = compare(cluster).await;
        if !matches!(result, Err(Mismatch::Lagging(_))) || Instant::now() > deadline {
            break result;
        }
        sleep(Duration::from_millis(50)).await;
    };
    FinalReads { store: None, read_error, state }
}

async fn compare(cluster: &Cluster) -> Result<AppliedState, Mismatch> {
    let mut first: Option<(Server, AppliedState)> = None;
    for (address, node) in cluster.nodes() {
        // Ask for the ID, because the server at this address may be a replacement.
        let status = node.status(context()).await;
        let status = status.map_err(|error| {
            Mismatch::Lagging(format!("{address}: {}", describe_rpc_error(&error)))
        })?;
        let server = status.server;
        let state = read(node).await.map_err(|error| {
            Mismatch::Lagging(format!("cannot read data from {server}: {error}"))
        })?;
        let Some((other, first_state)) = &first else {
            first = Some((server, state));
            continue;
        };
        if state.0 != first_state.0 {
            let first_index = first_state.0;
            let index = state.0;
            let reason = format!(
                "{other} has applied the log up to index {first_index}, but {server} has applied \
                 it up to index {index}"
            );
            return Err(Mismatch::Lagging(reason));
        }
        if let Some(reason) = difference((*other, &first_state.1), (server, &state.1)) {
            return Err(Mismatch::State(format!("after entry {} {reason}", state.0)));
        }
    }
    first
        .map(|(_, state)| state)
        .ok_or_else(|| Mismatch::Lagging("there are no servers".to_owned()))
}

/// Describes the first key on which two servers differ.
fn difference(
    (server, data): (Server, &BTreeMap<String, String>),
    (other, other_data): (Server, &BTreeMap<String, String>),
) -> Option<String> {
    let key =
        data.keys().chain(other_data.keys()).find(|key| data.get(*key) != other_data.get(*key))?;
    let value = |data: &BTreeMap<String, String>| {
        data.get(key).map_or("nothing".to_owned(), |value| format!("{value:?}"))
    };
    Some(format!("{key} holds {} on {server}, but {} on {other}", value(data), value(other_data)))
}

/// Reads all of a server's data as of a single index.
pub(crate) async fn read(node: &NodeClient) -> Result<AppliedState> {
    let mut data = BTreeMap::new();
    let mut after = None;
    let mut index = None;
    loop {
        let page =
            node.list(context(), String::new(), after.take(), u32::MAX, Consistency::Stale).await;
        let page = page.map_err(|error| anyhow!(describe_rpc_error(&error)))?;
        let page = page.map_err(|error| anyhow!("{error}"))?;
        ensure!(
            *index.get_or_insert(page.how.index) == page.how.index,
            "its state is still changing"
        );
        data.extend(page.keys);
        if !page.more {
            return Ok((page.how.index, data));
        }
        after = data.last_key_value().map(|(key, _)| key.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_names_key_values_and_servers() {
        let state = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
        };
        let full_state = state(&[("a", "1"), ("b", "2")]);
        let partial_state = state(&[("a", "1")]);
        assert_eq!(difference((Server(1), &full_state), (Server(2), &full_state)), None);
        let description = difference((Server(1), &full_state), (Server(3), &partial_state));
        assert_eq!(description.as_deref(), Some("b holds \"2\" on s1, but nothing on s3"));
    }
}
