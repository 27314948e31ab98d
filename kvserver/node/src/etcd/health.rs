//! etcd's health checks: `/health`, `/livez`, `/readyz` and gRPC's health service.

use crate::etcd::context::ServerContext;
use crate::etcd::exchange::ResponseStream;
use crate::etcd::messages::{HealthCheckRequest, HealthCheckResponse};
use crate::etcd::status::{Code, Status};
use http::StatusCode;
use serde_json::json;

const SERVING: HealthCheckResponse = HealthCheckResponse { status: 1 };
const NOT_SERVING: HealthCheckResponse = HealthCheckResponse { status: 2 };

#[derive(Clone, Copy)]
enum Check {
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
}

impl Check {
    /// Returns the name of the check in paths, queries and responses.
    fn name(self) -> &'static str {
        match self {
            Check::DataCorruption => "data_corruption",
            Check::SerializableRead => "serializable_read",
            Check::LinearizableRead => "linearizable_read",
            Check::NonLearner => "non_learner",
        }
    }
}

const LIVENESS_CHECKS: &[Check] = &[Check::SerializableRead];
const READINESS_CHECKS: &[Check] =
    &[Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner];

/// Returns the values of a query parameter.
fn query_values<'a>(query: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    let pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.filter(move |(key, _)| *key == name).map(|(_, value)| value)
}

/// Returns the checks that a path selects, or `None` if it is not a path of health checks.
fn select_checks(path: &str, query: &str) -> Option<Vec<Check>> {
    // The path is `/ENDPOINT` or `/ENDPOINT/CHECK`. Skip its leading slash.
    let mut segments = path.get(1..)?.splitn(2, '/');
    let mut checks = match segments.next()? {
        "livez" => LIVENESS_CHECKS.to_vec(),
        "readyz" => READINESS_CHECKS.to_vec(),
        _ => return None,
    };

    if let Some(name) = segments.next() {
        let check = checks.into_iter().find(|check| check.name() == name)?;
        return Some(vec![check]);
    }
    for excluded in query_values(query, "exclude") {
        checks.retain(|check| check.name() != excluded);
    }
    Some(checks)
}

impl ServerContext {
    /// Like `/livez`, this needs no leader, because probes use it to decide on restarts.
    pub(crate) fn serving_status(
        &self,
        request: &HealthCheckRequest,
    ) -> Result<HealthCheckResponse, Status> {
        if !request.service.is_empty() {
            return Err(Status::new(Code::NotFound, "unknown service"));
        }
        Ok(if self.replica().is_ok() { SERVING } else { NOT_SERVING })
    }

    /// Sends the serving status, and then each change.
    pub(crate) async fn watch_serving_status(
        &self,
        request: &HealthCheckRequest,
        responses: &mut impl ResponseStream,
    ) -> Result<(), Status> {
        let mut removed = self.session.node.admission.address_book.removed.subscribe();
        loop {
            let was_removed = *removed.borrow();
            responses.send(self.serving_status(request)?).await?;
            tokio::select! {
                _ = removed.wait_for(|is_removed| *is_removed != was_removed) => {}
                () = responses.disconnected() => return Ok(()),
            }
        }
    }

    fn has_leader(&self) -> bool {
        self.replica().is_ok_and(|replica| replica.raft().state().leader_id.is_some())
    }

    fn is_voter(&self) -> bool {
        self.replica().is_ok_and(|replica| replica.raft().members().is_voter(self.me))
    }

    /// Returns etcd's words for a missing leader, unless the cause is this server's disk.
    fn leaderless_reason(&self, etcd_text: &str) -> String {
        let stall = self.session.node.router.engine.meter.syncs.problem();
        stall.unwrap_or_else(|| etcd_text.to_owned())
    }

    /// Returns why this voter cannot count toward a majority. A read does not show that, because it
    /// needs no disk. Learners have a check of their own.
    fn disabling_problem(&self) -> Option<String> {
        if !self.is_voter() {
            return None;
        }
        let checks = self.session.node.health.checks();
        checks.iter().find_map(|check| check.disabling_problem()).map(str::to_owned)
    }

    /// Reports as JSON whether the cluster is accepting requests. With `serializable=true`, reports
    /// whether this server can serve reads from its local data; `exclude=NOSPACE` ignores that
    /// alarm.
    pub(crate) async fn health(&self, query: &str) -> (StatusCode, String) {
        let has_parameter = |name, value| query_values(query, name).any(|actual| actual == value);
        let problem = if !has_parameter("exclude", "NOSPACE")
            && !self.session.full_servers().await.is_empty()
        {
            Some("ALARM NOSPACE".to_owned())
        } else if has_parameter("serializable", "true") {
            self.run_check(Check::SerializableRead).await
        } else if self.replica().is_ok() && !self.has_leader() {
            Some(self.leaderless_reason("RAFT NO LEADER"))
        } else {
            self.run_check(Check::LinearizableRead).await
        };

        let is_healthy = problem.is_none();
        let status = if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        let body = json!({"health": is_healthy.to_string(), "reason": problem.unwrap_or_default()});
        (status, body.to_string())
    }

    /// Runs the checks of `/livez` or `/readyz`, or the one that a longer path names. Returns
    /// `None` for other paths.
    pub(crate) async fn run_probe(&self, path: &str, query: &str) -> Option<(StatusCode, String)> {
        let mut lines = String::new();
        let mut has_failed = false;
        for check in select_checks(path, query)? {
            let name = check.name();
            match self.run_check(check).await {
                None => lines += &format!("[+]{name} ok\n"),
                Some(error) => {
                    lines += &format!("[-]{name} failed: {error}\n");
                    has_failed = true;
                }
            }
        }

        if has_failed {
            return Some((StatusCode::SERVICE_UNAVAILABLE, lines + "\n"));
        }
        let is_verbose = query_values(query, "verbose").next().is_some();
        let body = if is_verbose { lines + "ok\n" } else { "ok\n".to_owned() };
        Some((StatusCode::OK, body))
    }

    /// Runs one check. Returns why it has failed, if it has.
    async fn run_check(&self, check: Check) -> Option<String> {
        match check {
            Check::SerializableRead => self.replica().err().map(|status| status.text.into_owned()),
            // A health check must respond promptly instead of waiting to confirm that there is no
            // leader.
            Check::LinearizableRead if self.replica().is_ok() && !self.has_leader() => {
                Some(self.leaderless_reason("etcdserver: no leader"))
            }
            Check::LinearizableRead => match self.catch_up().await {
                Ok(()) => self.disabling_problem(),
                Err(status) => Some(status.text.into_owned()),
            },
            Check::NonLearner if self.is_voter() => None,
            Check::NonLearner => Some("not supported for learner".to_owned()),
            // A server that finds corrupted data stops, so one that responds has found none.
            Check::DataCorruption => None,
        }
    }
}
