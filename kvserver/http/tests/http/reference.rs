//! Generates the manual's references for the HTTP API and the metrics, and checks that they are
//! current.

use crate::metrics::{sample_metrics, status};
use crate::openapi::resolve;
use raftlab_types::Server;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const HTTP_PAGE_INTRO: &str = "\
# HTTP API

<!-- Generated from kvserver/http/src/openapi.json: RAFTLAB_UPDATE_GOLDEN=1 cargo test -p kv-http reference -->

The manual has [examples and the meaning of errors](use.md#http-api). `GET /openapi.json` also describes every request and response body.
";

const METRICS_PAGE_INTRO: &str = "\
# Metrics

<!-- Generated from kvserver/http/src/metrics: RAFTLAB_UPDATE_GOLDEN=1 cargo test -p kv-http reference -->

`GET /metrics` serves these metrics to Prometheus. Those whose names start with `etcd_` or `grpc_` are served only on the
[etcd port](etcd.md#monitor-it-as-you-would-etcd). `kvserver/metrics/grafana` has a dashboard and alerts.

## Requests

The server that receives a request counts and times it once, in every protocol. A client's retry is another request, and so is each watch
or renewal on an etcd stream, and each poll of `kv watch`. Health checks, `kv status` and scrapes are not counted.

| label `command` | timed as |
|---|---|
| `get`, `txn_read`, `lease_read` | Reads |
| `put`, `append`, `cas`, `delete`, `txn`, `lease` | Writes |
| `watch`, `lock`, `auth`, `admin` | Other requests |

| label `answer` | meaning |
|---|---|
| `done` | Executed, even if the key or lease was missing, or a condition was false |
| `refused` | Not executed: there was no leader or no space, or the server was busy or stopping |
| `unknown` | The write may have been applied |
| `cancelled` | The client gave up, or its deadline passed |
| `denied`, `invalid` | The client lacked a login or permission, or its request was wrong |

The alert `RequestsFail` treats `refused`, `unknown` and `cancelled` as failures. It ignores `watch`, `lock` and `admin`.

## All metrics

| metric | type | labels | description |
|---|---|---|---|
";

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn describe_operation(api: &Value, operation: &Value) -> String {
    let mut items = String::new();
    for parameter in operation["parameters"].as_array().into_iter().flatten() {
        let parameter = resolve(api, parameter);
        if parameter["in"] == "path" && parameter["description"].is_null() {
            continue;
        }
        let values = parameter["schema"]["enum"].as_array().into_iter().flatten();
        let values: String = values.map(|value| format!(" `{}`", text(value))).collect();
        let name = text(&parameter["name"]);
        let location = text(&parameter["in"]);
        items += format!("- `{name}` ({location}){values} {}", text(&parameter["description"]))
            .trim_end();
        items += "\n";
    }
    let body = &resolve(api, &operation["requestBody"])["content"]["application/json"];
    if let Some(example) = body.get("example") {
        let description = text(&resolve(api, &body["schema"])["description"]);
        items += format!("- Body, for example `{example}`. {description}").trim_end();
        items += "\n";
    }
    let responses = operation["responses"].as_object().into_iter().flatten();
    for (code, response) in responses.filter(|(code, _)| *code != "default") {
        items += &format!("- **{code}** {}\n", text(&resolve(api, response)["description"]));
    }
    format!("{}\n\n{items}", text(&operation["summary"]))
}

#[test]
fn the_http_page_is_current() {
    let api: Value =
        serde_json::from_str(include_str!("../../src/openapi.json")).expect("it is JSON");
    let paths: BTreeMap<_, _> = api["paths"].as_object().expect("there are paths").iter().collect();
    let mut page = HTTP_PAGE_INTRO.to_owned();
    for (path, operations) in paths {
        for method in ["get", "put", "post", "delete"] {
            let Some(operation) = operations.get(method) else { continue };
            page += &format!(
                "\n## `{} {path}`\n\n{}",
                method.to_uppercase(),
                describe_operation(&api, operation)
            );
        }
    }
    // Elsewhere in the manual, a code span that starts with a slash is a file, whose existence is
    // checked.
    let format_span = |(index, text): (usize, &str)| match index % 2 {
        0 => text.to_owned(),
        _ if text.starts_with('/') => format!("<code>{text}</code>"),
        _ => format!("`{text}`"),
    };
    testkit::assert_golden(
        "../manual/http.md",
        &page.split('`').enumerate().map(format_span).collect::<String>(),
    );
}

#[test]
fn the_metrics_page_is_current() {
    let metrics = sample_metrics();
    // A family shows its labels only once it has a member.
    metrics.etcd.method("KV", "Put", "unary");
    metrics.etcd.peer(Server(2));
    metrics.etcd.record_peer_failure(Server(2));
    let etcd_metrics = metrics.render_for_etcd(&status(), &kv_store::Store::default());
    let rows = etcd_metrics.split("# HELP ").skip(1).map(|family| {
        let mut lines = family.lines();
        let (name, help) = lines.next().and_then(|line| line.split_once(' ')).expect("a HELP line");
        let kind = lines.next().and_then(|line| line.rsplit(' ').next()).expect("a TYPE line");
        let labels =
            lines.flat_map(|line| line.split(['{', ',']).filter_map(|pair| pair.split_once('=')));
        let labels: BTreeSet<_> =
            labels.map(|(label, _)| label).filter(|label| *label != "le").collect();
        let labels: Vec<_> = labels.into_iter().map(|label| format!("`{label}`")).collect();
        // Names are composed at run time, so the check that code spans occur in the sources cannot
        // apply.
        format!("| <code>{name}</code> | {kind} | {} | {help} |\n", labels.join(", "))
    });
    let rows: String = rows.collect::<BTreeSet<_>>().into_iter().collect();
    testkit::assert_golden("../manual/metrics.md", &(METRICS_PAGE_INTRO.to_owned() + &rows));
}
