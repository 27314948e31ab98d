//! Checks that every metric used by the dashboard and the alerts exists.

use kv_cluster::Expiry;
use kv_cluster::protocol::{Disk, Member, NodeStatus};
use kv_http::metrics::{Format, Kind, Metrics};
use raftlab_types::KvCall;
use raftlab_types::{Role, Server};
use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

pub(crate) fn status() -> NodeStatus {
    let member = |number, matched| Member {
        server: Server(number),
        address: String::new(),
        http: None,
        votes: true,
        heard_ms: Some(0),
        matched: Some(matched),
        refused: None,
    };
    NodeStatus {
        cluster: "test".to_owned(),
        server: Server(1),
        version: String::new(),
        incarnation: 1,
        up_ms: 5_000,
        role: Role::Leader,
        term: 3,
        leader: Some(Server(1)),
        ready: true,
        last_index: 10,
        commit_index: 9,
        applied_index: 9,
        snapshot_index: 4,
        log_bytes: 100,
        keys: 2,
        disk: Disk { free_bytes: 1_000, nearly_full: false },
        members: vec![member(1, 10), member(2, 7)],
        changing: false,
        removed: false,
        founders: Vec::new(),
    }
}

/// Returns metrics in which everything has been recorded once.
pub(crate) fn sample_metrics() -> Metrics {
    let metrics = Metrics::default();
    let get = KvCall::Get { key: "a".to_owned() };
    let second = Duration::from_secs(1);
    metrics.record_apply(Kind::from_call(&get), second);
    metrics.record_commit(second);
    metrics.record_fsync(second);
    metrics.record_snapshot(second);
    metrics.record_round_trip(Server(2), second);
    metrics.set_certificate_expiry(&Expiry {
        certificate: UNIX_EPOCH + second,
        authority: UNIX_EPOCH + 2 * second,
    });
    metrics
}

fn render_sample() -> String {
    sample_metrics().render(&status())
}

#[test]
fn accept_header_selects_the_format() {
    for (accept, format) in [
        ("", Format::Text),
        ("*/*", Format::Text),
        ("text/plain", Format::Text),
        ("text/html, application/xhtml+xml, */*;q=0.8", Format::Text),
        ("application/openmetrics-text", Format::OpenMetrics),
        (
            "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.3,*/*;q=0.2",
            Format::OpenMetrics,
        ),
        ("application/openmetrics-text;q=0.1, text/plain", Format::Text),
        ("application/openmetrics-text;q=0", Format::Text),
    ] {
        assert_eq!(Format::from_accept_header(accept), format, "{accept}");
    }
}

#[test]
fn dashboard_and_alerts_use_existing_metrics() {
    let text = render_sample();
    let existing: BTreeSet<&str> =
        text.lines().filter_map(|line| line.split(['{', ' ']).next()).collect();
    for file in [
        include_str!("../../../metrics/grafana/dashboard.json"),
        include_str!("../../../metrics/grafana/alerts.yaml"),
    ] {
        let words =
            file.split(|character: char| !character.is_ascii_alphanumeric() && character != '_');
        let referenced = words.filter(|word| {
            ["raft_", "kv_", "process_"].iter().any(|prefix| word.starts_with(prefix))
        });
        let missing: BTreeSet<&str> = referenced.filter(|name| !existing.contains(name)).collect();
        assert!(missing.is_empty(), "these metrics do not exist: {missing:?}");
    }
    serde_json::from_str::<serde_json::Value>(include_str!(
        "../../../metrics/grafana/dashboard.json"
    ))
    .expect("the dashboard is valid JSON");
}

/// Each port is served by another thread.
#[test]
fn concurrent_scrapes_do_not_affect_each_other() {
    let metrics = &Metrics::default();
    std::thread::scope(|scope| {
        for lag in 0..4 {
            scope.spawn(move || {
                let status = NodeStatus { last_index: 7 + lag, ..status() };
                let line = format!("raft_replication_lag{{peer=\"s2\"}} {lag}");
                assert!((0..200).all(|_| metrics.render(&status).contains(&line)));
            });
        }
    });
}

#[test]
fn leader_reports_the_lag_of_followers() {
    let text = render_sample();
    for line in
        ["raft_replication_lag{peer=\"s2\"} 3", "raft_state 2", "raft_log_entries_total 6", "# EOF"]
    {
        assert!(text.contains(line), "missing {line} in:\n{text}");
    }
}
