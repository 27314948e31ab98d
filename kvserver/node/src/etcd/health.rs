//! etcd's health checks: `/health`, `/livez` and `/readyz`.

use crate::etcd::context::ServerContext;
use http::StatusCode;
use serde_json::json;

const LIVENESS_CHECKS: &[&str] = &["serializable_read"];
const READINESS_CHECKS: &[&str] =
    &["data_corruption", "serializable_read", "linearizable_read", "non_learner"];

/// Returns the values of a query parameter.
fn query_values<'a>(query: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    let pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.filter(move |(key, _)| *key == name).map(|(_, value)| value)
}

impl ServerContext {
    fn has_leader(&self) -> bool {
        self.replica().is_ok_and(|replica| replica.raft().state().leader_id.is_some())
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
            self.problem("serializable_read").await
        } else if self.replica().is_ok() && !self.has_leader() {
            Some("RAFT NO LEADER".to_owned())
        } else {
            self.problem("linearizable_read").await
        };

        let status =
            if problem.is_none() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        (
            status,
            json!({"health": problem.is_none().to_string(), "reason": problem.unwrap_or_default()})
                .to_string(),
        )
    }

    /// Runs the checks of `/livez` or `/readyz`, or the one that a longer path names. Returns
    /// `None` for other paths.
    pub(crate) async fn probe(&self, path: &str, query: &str) -> Option<(StatusCode, String)> {
        let (kind, name) = path
            .get(1..)?
            .split_once('/')
            .map_or((&path[1..], None), |(kind, name)| (kind, Some(name)));
        let mut checks = match kind {
            "livez" => LIVENESS_CHECKS.to_vec(),
            "readyz" => READINESS_CHECKS.to_vec(),
            _ => return None,
        };
        match name {
            Some(name) => checks = vec![checks.into_iter().find(|check| *check == name)?],
            None => checks
                .retain(|check| query_values(query, "exclude").all(|excluded| excluded != *check)),
        }

        let mut lines = String::new();
        let mut has_failed = false;
        for check in checks {
            let problem = self.problem(check).await;
            has_failed |= problem.is_some();
            lines += &problem.map_or(format!("[+]{check} ok\n"), |error| {
                format!("[-]{check} failed: {error}\n")
            });
        }

        Some(match query_values(query, "verbose").next() {
            _ if has_failed => (StatusCode::SERVICE_UNAVAILABLE, lines + "\n"),
            Some(_) => (StatusCode::OK, lines + "ok\n"),
            None => (StatusCode::OK, "ok\n".to_owned()),
        })
    }

    async fn problem(&self, check: &str) -> Option<String> {
        match check {
            "serializable_read" => self.replica().err().map(|status| status.text.into_owned()),
            // A health check must respond promptly instead of waiting to confirm that there is no
            // leader.
            "linearizable_read" if self.replica().is_ok() && !self.has_leader() => {
                Some("etcdserver: no leader".to_owned())
            }
            "linearizable_read" => {
                self.catch_up().await.err().map(|status| status.text.into_owned())
            }
            "non_learner" => {
                let is_voter =
                    self.replica().is_ok_and(|replica| replica.raft().members().is_voter(self.me));
                (!is_voter).then(|| "not supported for learner".to_owned())
            }
            // A server that finds corrupted data stops, so one that responds has found none.
            _ => None,
        }
    }
}
