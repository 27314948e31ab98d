//! Disaster recovery: after a majority of the servers lose their disks, no server may serve
//! requests until an operator recovers the cluster from a surviving server's data.

use crate::finding::{Finding, append_final_reads, check_linearizable};
use crate::missed_writes::missed_writes;
use crate::recording::ClientLog;
use crate::servers::Clock;
use crate::settle::{AppliedState, read};
use crate::testbed::Testbed;
use crate::ticker::{RECOVERY_TIMEOUT, RunError, Ticker};
use anyhow::{Result, anyhow};
use kv_cluster::last_entry::best_survivor;
use kv_cluster::protocol::NodeStatus;
use labrpc::context;
use raftlab_types::{Role, Server as Id};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tracecheck::linear::{Budget, Verdict, check};

/// How long a server from the old cluster tries to rejoin.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(3);
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// What was observed after the disks were lost.
pub(crate) struct Disaster {
    /// When the last of these disks was lost, in nanoseconds since the clients started.
    lost_at_ns: u64,
    recovery: Option<Recovery>,
    /// What new clients observed in the recovered cluster.
    pub(crate) log_after: Option<ClientLog>,
}

/// What was observed during the recovery.
struct Recovery {
    /// The server whose disk was used.
    from: Id,
    /// The state that this server had applied, and the number of unapplied entries in its log.
    survivor_state: (AppliedState, u64),
    /// The output of `kvserver recover`.
    output: String,
    /// A server that came back with its old data, and what it did if it was admitted.
    old_member: (Id, Option<String>),
}

impl Disaster {
    pub(crate) fn new(lost_at_ns: u64) -> Disaster {
        Disaster { lost_at_ns, recovery: None, log_after: None }
    }

    /// Recovers the cluster as described in the operators' manual: starts from the server with the
    /// most up-to-date log, and then lets the others join. Returns the new cluster's name; the
    /// inner error explains why the recovery failed.
    pub(crate) fn recover(
        &mut self,
        testbed: &mut Testbed,
        ticker: &mut Ticker<'_>,
    ) -> Result<Result<String>, RunError> {
        let mut candidates = Vec::new();
        for slot in (0..testbed.servers.len()).filter(|slot| !testbed.servers[*slot].lost_data) {
            let name = testbed.servers[slot].name();
            match read_survivor(testbed, slot, ticker)? {
                Err(error) => {
                    return Ok(Err(error.context(format!("cannot read the state of {name}"))));
                }
                Ok((status, state)) => candidates.push((slot, status, state)),
            }
        }
        let slow_shutdowns = testbed.shut_down_all()?;
        if !slow_shutdowns.is_empty() {
            return Ok(Err(anyhow!(slow_shutdowns.join("; "))));
        }
        let mut ranked_candidates = Vec::new();
        for (slot, status, state) in candidates {
            match testbed.servers[slot].last_entry(&testbed.settings)? {
                Ok(entry) => ranked_candidates.push(((slot, status, state), Some(entry))),
                Err(error) => return Ok(Err(error)),
            }
        }
        let Some((survivor, status, state)) = best_survivor(ranked_candidates) else {
            return Ok(Err(anyhow!("no server has an intact disk")));
        };
        let unapplied_count = status.last_index.saturating_sub(state.0);
        // The trace checker supports only one cluster.
        testbed.settings.traced = false;
        let output = match testbed.servers[survivor].recover(&testbed.settings)? {
            Ok(output) => output,
            Err(error) => return Ok(Err(error)),
        };
        testbed.servers[survivor].start(&testbed.settings, Clock::Normal)?;
        let Some(name) = wait_for_leader(testbed, survivor, ticker)? else {
            return Ok(Err(anyhow!(
                "{} did not become leader within {} s",
                testbed.servers[survivor].name(),
                RECOVERY_TIMEOUT.as_secs()
            )));
        };
        let others: Vec<usize> =
            (0..testbed.servers.len()).filter(|slot| *slot != survivor).collect();
        let old_member = try_rejoin(testbed, others[0], ticker)?;
        testbed.replace(&others, false)?;
        self.recovery = Some(Recovery {
            from: testbed.servers[survivor].id,
            survivor_state: (state, unapplied_count),
            output,
            old_member,
        });
        Ok(Ok(name))
    }

    /// Checks the loss and the recovery. `final_data` is the data in the recovered cluster.
    pub(crate) fn judge(
        &self,
        log_before: &ClientLog,
        final_data: Option<&BTreeMap<String, String>>,
    ) -> Vec<Finding> {
        let mut findings = check_linearizable(&log_before.history, None, "");
        findings.push(self.check_unavailable(log_before));
        if let (Some(recovery), Some(final_data)) = (&self.recovery, final_data) {
            findings.extend([
                recovery.check_data_kept(final_data),
                recovery.check_loss_warning(log_before, final_data),
                recovery.check_old_member_rejected(),
            ]);
        }
        findings.extend(self.log_after.iter().flat_map(|log_after| {
            check_linearizable(&log_after.history, final_data, " of the recovered cluster")
        }));
        findings
    }

    /// Checks that no operation succeeded without a majority.
    fn check_unavailable(&self, log_before: &ClientLog) -> Finding {
        let attempts: Vec<_> =
            log_before.timings.iter().filter(|timing| timing.from > self.lost_at_ns).collect();
        match attempts.iter().filter(|timing| timing.succeeded).count() {
            0 if attempts.is_empty() => {
                Finding::inconclusive("no operation was attempted after a majority lost its disks")
            }
            0 => Finding::passed(format!(
                "the cluster stopped serving after a majority lost its disks: none of {} \
                 operations succeeded",
                attempts.len()
            )),
            successes => Finding::failed(
                format!(
                    "the cluster kept serving after a majority lost its disks: {successes} \
                     operations succeeded as if nothing had been lost"
                ),
                "",
            ),
        }
    }
}

impl Recovery {
    /// Checks that everything the server had applied still exists. Each unapplied entry in its log
    /// may have changed one key, or both keys of a transaction.
    fn check_data_kept(&self, final_data: &BTreeMap<String, String>) -> Finding {
        let Recovery { from, survivor_state: ((index, survivor_data), unapplied_count), .. } = self;
        let changed_keys: Vec<&String> = survivor_data
            .keys()
            .filter(|key| final_data.get(*key) != survivor_data.get(*key))
            .collect();
        if min_write_count(&changed_keys) <= *unapplied_count {
            Finding::passed(format!(
                "all of {from}'s data was recovered: {} keys as of entry {index}",
                survivor_data.len()
            ))
        } else {
            let changed_keys: Vec<&str> = changed_keys.into_iter().map(String::as_str).collect();
            Finding::failed(
                format!(
                    "{from} and the recovered cluster have different values for {}",
                    changed_keys.join(", ")
                ),
                "",
            )
        }
    }

    /// Checks that the operator was warned about possible data loss, if there was any.
    fn check_loss_warning(
        &self,
        log_before: &ClientLog,
        final_data: &BTreeMap<String, String>,
    ) -> Finding {
        let mut history = log_before.history.clone();
        append_final_reads(&mut history, final_data);
        let details = match check(&history, Budget::default()) {
            Verdict::Linearizable { .. } => {
                return Finding::passed(
                    "no acknowledged write is missing from the recovered cluster",
                );
            }
            Verdict::Unknown(details) => {
                return Finding::inconclusive(format!(
                    "cannot determine whether data is missing from the recovered cluster: {details}"
                ));
            }
            Verdict::Violation(details) => {
                missed_writes(&history).map_or(details.sentence, |(_, first)| first)
            }
        };
        if self.output.contains("missing") {
            Finding::passed(format!(
                "writes are missing from the recovered cluster, as `kvserver recover` had warned: \
                 {details}"
            ))
        } else {
            let message = format!(
                "writes are missing from the recovered cluster, but `kvserver recover` did not \
                 warn about it: {details}"
            );
            Finding::failed(message, &*self.output)
        }
    }

    fn check_old_member_rejected(&self) -> Finding {
        match &self.old_member {
            (id, None) => {
                Finding::passed(format!("{id} came back with its old disk and was not admitted"))
            }
            (id, Some(behavior)) => {
                Finding::failed(format!("{id} came back with its old disk, and {behavior}"), "")
            }
        }
    }
}

/// Returns how many log entries the clients need at least to change these keys. A transaction
/// writes `store-…/a` and `store-…/b` together.
fn min_write_count(keys: &[&String]) -> u64 {
    let writes = keys.iter().map(|key| match key.rsplit_once('/') {
        Some((pair, "a" | "b")) if key.starts_with("store-") => pair,
        _ => key.as_str(),
    });
    writes.collect::<BTreeSet<_>>().len() as u64
}

/// Waits until the server in this slot is the leader, and returns the name of its cluster.
fn wait_for_leader(
    testbed: &Testbed,
    slot: usize,
    ticker: &mut Ticker<'_>,
) -> Result<Option<String>, RunError> {
    let start = Instant::now();
    while start.elapsed() < RECOVERY_TIMEOUT {
        ticker.next()?;
        match testbed.query(slot, QUERY_TIMEOUT, async |node| node.status(context()).await.ok())? {
            Some(status) if status.role == Role::Leader && status.ready => {
                return Ok(Some(status.cluster));
            }
            _ => {}
        }
    }
    Ok(None)
}

/// Reads a server's status and data. It may just have restarted, and then takes a moment to listen,
/// and a few seconds to answer stale reads without a leader.
fn read_survivor(
    testbed: &Testbed,
    slot: usize,
    ticker: &mut Ticker<'_>,
) -> Result<Result<(NodeStatus, AppliedState)>, RunError> {
    let start = Instant::now();
    loop {
        let response = testbed.query(slot, QUERY_TIMEOUT, async |node| {
            let status = node.status(context()).await.map_err(|error| anyhow!("{error}"))?;
            read(node).await.map(|state| (status, state))
        })?;
        if response.is_ok() || start.elapsed() >= RECOVERY_TIMEOUT {
            return Ok(response);
        }
        ticker.next()?;
    }
}

/// Starts a server with the data that it had before its disk was lost. Returns what it did if it
/// was admitted.
fn try_rejoin(
    testbed: &mut Testbed,
    slot: usize,
    ticker: &mut Ticker<'_>,
) -> Result<(Id, Option<String>), RunError> {
    let server = &mut testbed.servers[slot];
    let id = server.id;
    if server.lost_data {
        server.restore_disk(&testbed.settings)?;
    }
    server.start(&testbed.settings, Clock::Normal)?;
    let start = Instant::now();
    while start.elapsed() < REJOIN_TIMEOUT {
        ticker.next()?;
        let status =
            testbed.query(slot, QUERY_TIMEOUT, async |node| node.status(context()).await.ok())?;
        if let Some(leader) = status.and_then(|status| status.leader) {
            return Ok((id, Some(format!("it follows {leader}"))));
        }
    }
    Ok((id, None))
}

#[cfg(test)]
mod tests {
    use super::min_write_count;

    #[test]
    fn only_the_keys_of_one_transaction_count_as_one_write() {
        let count_writes =
            |keys: [&str; 4]| min_write_count(&Vec::from_iter(&keys.map(str::to_owned)));
        assert_eq!(
            count_writes([
                "store-k/keys/2/a",
                "store-k/keys/2/b",
                "store-k/keys/4/a",
                "store-k/keys/4/b"
            ]),
            2
        );
        assert_eq!(count_writes(["k/a", "k/b", "store-k/keys/2/a", "store-k/keys/4/b"]), 4);
    }
}
