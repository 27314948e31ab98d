//! Transactions, revisions, watches and leases over HTTP.

use crate::store::{Store, first_lines};
use serde_json::json;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

#[test]
fn transactions_are_atomic() {
    let store = Store::open();
    let txn = |body: &str| store.form("POST", "/txn", body);
    let first = txn(
        r#"{"if":[{"key":"a","exists":false}],"then":[{"put":{"key":"a","value":"1"}},{"put":{"key":"b","valueBase64":"/w=="}}]}"#,
    );
    assert_eq!((first.status, first.json()["succeeded"].clone()), (200, json!(true)), "{}", first.body);
    let again = txn(
        r#"{"if":[{"key":"a","value":"2"}],"then":[{"delete":{"prefix":""}}],"else":[{"get":{"key":"a"}}]}"#,
    );
    let found = json!([{"key": "a", "value": "1", "revision": 2, "created": 2, "version": 1}]);
    assert_eq!((&again.json()["succeeded"], &again.json()["answers"][0]["pairs"]), (&json!(false), &found));
    assert_eq!(txn(r#"{"then":[{"put":{"key":"a"}}]}"#).status, 400);
    let twice = txn(r#"{"then":[{"put":{"key":"a","value":"1"}},{"delete":{"key":"a"}}]}"#);
    assert!(twice.status == 400 && twice.body.contains("changes a key twice"), "{}", twice.body);
    let all = store.get("/pairs").json();
    assert_eq!((&all["count"], &all["pairs"][1]["valueBase64"]), (&json!(2), &json!("/w==")));
}

#[test]
fn old_revisions_can_be_read_and_watched() {
    let store = Store::open();
    for value in ["1", "2"] {
        store.form("POST", "/txn", &format!(r#"{{"then":[{{"put":{{"key":"a","value":"{value}"}}}}]}}"#));
    }
    store.form("POST", "/txn", r#"{"then":[{"delete":{"key":"a"}}]}"#);
    assert_eq!(store.get("/pairs?key=a&revision=3").json()["pairs"][0]["value"], "2");
    assert_eq!(store.get("/pairs?key=a&revision=9").status, 400);
    assert_eq!(store.get("/pairs?key=a&revison=3").status, 400);
    let events = first_lines(store.address(), "/watch?prefix=a&revision=3", 2);
    assert_eq!((&events[0]["event"], &events[0]["previous"]["value"]), (&json!("put"), &json!("1")));
    assert_eq!((&events[1]["event"], &events[1]["revision"]), (&json!("delete"), &json!(4)));
}

/// nginx uses HTTP/1.0, buffers a response unless told otherwise, and closes the connection if a server is silent for a
/// minute.
#[test]
fn a_watch_passes_through_proxies() {
    let store = Store::open();
    let mut stream = TcpStream::connect(store.address()).expect("the server is listening");
    stream.set_read_timeout(Some(Duration::from_secs(30))).expect("the socket is valid");
    let request = "GET /watch?key=a HTTP/1.0\r\nHost: 127.0.0.1:8080\r\nConnection: close\r\n\r\n";
    stream.write_all(request.as_bytes()).expect("the connection is open");
    let mut lines = BufReader::new(stream).lines().map(|line| line.expect("the stream continues"));
    let head: Vec<String> = lines.by_ref().take_while(|line| !line.is_empty()).collect();
    assert!(head[0].contains("200"), "{head:?}");
    assert!(head.contains(&"x-accel-buffering: no".to_owned()), "{head:?}");
    assert_eq!(lines.next().as_deref(), Some(""), "the server did not send an empty line");
    store.form("POST", "/txn", r#"{"then":[{"put":{"key":"a","value":"1"}}]}"#);
    let event = lines.find(|line| !line.is_empty()).expect("the stream continues");
    assert!(event.contains(r#""key":"a""#), "{event}");
}

#[test]
fn leases_are_granted_renewed_and_revoked() {
    let store = Store::open();
    let made = store.form("POST", "/leases", r#"{"seconds":60}"#);
    assert_eq!((made.status, made.json()["seconds"].clone()), (201, json!(60)));
    let path = format!("/leases/{}", made.json()["lease"].as_str().expect("a name"));
    assert_eq!(store.send("POST", &path, &[], "").status, 200);
    assert_eq!(store.get(&path).json()["left"], 60);
    assert_eq!(store.send("DELETE", &path, &[], "").status, 200);
    assert_eq!(store.send("POST", &path, &[], "").status, 404);
    assert_eq!(store.get("/leases/x").status, 400);
}

#[test]
fn services_are_registered_renewed_and_deregistered() {
    let store = Store::open();
    let web = "/services/web/10.0.0.1:80";
    let made = store.form("PUT", web, r#"{"seconds":60}"#);
    let shown = json!({"name": "web", "address": "10.0.0.1:80", "seconds": 60});
    assert_eq!((made.status, made.json()), (200, shown.clone()));
    // An address can also contain a path. This service's name starts with another service's name.
    assert_eq!(store.send("PUT", "/services/webmail/http://b/c", &[], "").json()["seconds"], 30);
    assert_eq!(store.send("POST", web, &[], "").json(), shown);
    assert_eq!(store.get(web).json()["left"], 60);
    let listed = |path: &str| store.get(path).json()["services"].clone();
    assert_eq!(listed("/services/web"), json!([{"name": "web", "address": "10.0.0.1:80"}]));
    assert_eq!(listed("/services")[1]["address"], "http://b/c");
    assert_eq!(store.send("DELETE", web, &[], "").status, 200);
    assert_eq!(listed("/services/web"), json!([]));
    for method in ["GET", "POST", "DELETE"] {
        let gone = store.send(method, web, &[], "");
        assert!(gone.status == 404 && gone.body.contains("Register it again"), "{method}: {}", gone.body);
    }
    assert_eq!(store.form("PUT", web, r#"{"ttl":60}"#).status, 400);
}
