//! 503 means that a request was not applied, so no request gets it once the server has executed it.

use crate::openapi::resolve;
use crate::store::Store;
use kv_cluster::auth::AuthResponse;
use kv_cluster::protocol::NodeRpcResponse;
use kv_http::ServerOptions;
use serde_json::Value;
use std::sync::atomic::{AtomicBool, Ordering};
use tarpc::client::RpcError;

/// Returns the method, the URL and the body of each administrative request that changes something.
fn administrative_requests() -> Vec<(String, String, String)> {
    let api = Store::open().get("/openapi.json").json();
    let mut requests = Vec::new();
    for (path, operations) in api["paths"].as_object().expect("paths") {
        if !path.starts_with("/cluster") && !path.starts_with("/auth") {
            continue;
        }
        for (method, operation) in operations.as_object().expect("operations") {
            let mut url = path.clone();
            for parameter in operation["parameters"].as_array().into_iter().flatten() {
                let parameter = resolve(&api, parameter);
                let placeholder = format!("{{{}}}", parameter["name"].as_str().expect("a name"));
                url = url.replace(&placeholder, parameter["example"].as_str().unwrap_or_default());
            }
            let example = operation["requestBody"]["content"]["application/json"].get("example");
            let body = example.map(Value::to_string).unwrap_or_default();
            requests.push((method.to_uppercase(), url, body));
        }
    }
    requests.retain(|(method, ..)| method != "GET");
    assert!(requests.len() >= 17, "{requests:?}");
    requests
}

fn is_change(response: &NodeRpcResponse) -> bool {
    !matches!(
        response,
        NodeRpcResponse::Status(_) | NodeRpcResponse::Auth(Ok(AuthResponse::Overview(_)))
    )
}

#[test]
fn an_administrative_request_whose_reply_is_lost_has_an_unknown_outcome() {
    let errors: [fn() -> RpcError; 2] = [|| RpcError::Shutdown, || RpcError::DeadlineExceeded];
    for error in errors {
        let lose = move |response| if is_change(&response) { Err(error()) } else { Ok(response) };
        let store = Store::with_faults(ServerOptions::default(), lose);
        for (method, url, body) in administrative_requests() {
            let reply = store.send_form(&method, &url, &body);
            assert_eq!(reply.status, 504, "{method} {url}: {}", reply.body);
        }
    }
}

#[test]
fn a_server_that_stops_after_an_administrative_request_does_not_deny_it() {
    for (method, url, body) in administrative_requests() {
        let has_stopped = AtomicBool::new(false);
        let store = Store::with_faults(ServerOptions::default(), move |response| {
            if has_stopped.fetch_or(is_change(&response), Ordering::Relaxed) {
                return Err(RpcError::Send("the server has stopped".into()));
            }
            Ok(response)
        });
        let reply = store.send_form(&method, &url, &body);
        assert!(matches!(reply.status, 200 | 504), "{method} {url}: {}", reply.body);
    }
}
