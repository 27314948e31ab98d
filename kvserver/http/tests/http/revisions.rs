//! Transactions, revisions, watches and leases over HTTP.

use crate::store::{Store, first_lines};
use serde_json::json;
use std::io::{BufRead, Write};
use std::net::TcpStream;
use std::time::Duration;
use testkit::http::Request;

#[test]
fn transactions_are_atomic() {
    let store = Store::open();
    let txn = |body: &str| store.send_form("POST", "/txn", body);
    let first = txn(
        r#"{"if":[{"key":"a","exists":false}],"then":[{"put":{"key":"a","value":"1"}},{"put":{"key":"b","valueBase64":"/w=="}}]}"#,
    );
    assert_eq!(
        (first.status, first.json()["succeeded"].clone()),
        (200, json!(true)),
        "{}",
        first.body
    );
    let second = txn(
        r#"{"if":[{"key":"a","value":"2"}],"then":[{"delete":{"prefix":""}}],"else":[{"get":{"key":"a"}}]}"#,
    );
    let expected = json!([{"key": "a", "value": "1", "revision": 2, "created": 2, "version": 1}]);
    assert_eq!(
        (&second.json()["succeeded"], &second.json()["answers"][0]["pairs"]),
        (&json!(false), &expected)
    );
    assert_eq!(txn(r#"{"then":[{"put":{"key":"a"}}]}"#).status, 400);
    let duplicate = txn(r#"{"then":[{"put":{"key":"a","value":"1"}},{"delete":{"key":"a"}}]}"#);
    assert!(
        duplicate.status == 400 && duplicate.body.contains("changes a key twice"),
        "{}",
        duplicate.body
    );
    for (method, path, body) in [
        ("GET", "/pairs?key=a&prefix=b", ""),
        ("PUT", "/kv/a", r#"{"value":"2","if":null,"ifBase64":"MQ=="}"#),
    ] {
        assert_eq!(store.send_form(method, path, body).status, 400, "{path}");
    }
    let page = store.get("/pairs").json();
    assert_eq!((&page["count"], &page["pairs"][1]["valueBase64"]), (&json!(2), &json!("/w==")));
}

#[test]
fn old_revisions_can_be_read_and_watched() {
    let store = Store::open();
    for value in ["1", "2"] {
        store.send_form(
            "POST",
            "/txn",
            &format!(r#"{{"then":[{{"put":{{"key":"a","value":"{value}"}}}}]}}"#),
        );
    }
    store.send_form("POST", "/txn", r#"{"then":[{"delete":{"key":"a"}}]}"#);
    assert_eq!(store.get("/pairs?key=a&revision=3").json()["pairs"][0]["value"], "2");
    assert_eq!(store.get("/pairs?key=a&revision=9").status, 400);
    assert_eq!(store.get("/pairs?key=a&revison=3").status, 400);
    let events = first_lines(store.address(), "/watch?prefix=a&revision=3", 2);
    assert_eq!(
        (&events[0]["event"], &events[0]["previous"]["value"]),
        (&json!("put"), &json!("1"))
    );
    assert_eq!((&events[1]["event"], &events[1]["revision"]), (&json!("delete"), &json!(4)));
}

/// nginx uses HTTP/1.0, buffers a response unless told otherwise, and closes the connection if a
/// server is silent for a minute.
#[test]
fn a_watch_passes_through_proxies() {
    let store = Store::open();
    let request = Request::new("GET", "/watch?key=a").timeout(Duration::from_secs(30));
    let request = request.headers([("Host", "127.0.0.1:8080"), ("Connection", "close")]);
    let (response, body) = request.open(store.address()).expect("the server responds");
    assert_eq!((response.status, response.header("x-accel-buffering")), (200, Some("no")));
    let mut lines = body.lines().map(|line| line.expect("the stream continues"));
    assert_eq!(lines.next().as_deref(), Some(""), "the server did not send an empty line");
    store.send_form("POST", "/txn", r#"{"then":[{"put":{"key":"a","value":"1"}}]}"#);
    let event = lines.find(|line| !line.is_empty()).expect("the stream continues");
    assert!(event.contains(r#""key":"a""#), "{event}");
}

#[test]
fn a_watch_ends_without_waiting_for_other_requests_when_the_server_stops() {
    let store = Store::open();
    let request = Request::new("GET", "/watch?key=a").timeout(Duration::from_secs(30));
    let (_, events) = request.open(store.address()).expect("the server responds");
    let mut upload = TcpStream::connect(store.address()).expect("the server is listening");
    let head = "PUT /kv/b HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n";
    upload.write_all(head.as_bytes()).expect("the connection is open");
    upload.peek(&mut [0]).expect("the server asks for the body");

    let stopping = std::thread::spawn(|| store.stop());
    events.lines().map_while(Result::ok).for_each(drop);
    upload.write_all(b"x").expect("the connection is still open");
    let response = std::io::read_to_string(upload).expect("the server responds");
    assert!(response.contains("200 OK"), "{response}");
    stopping.join().expect("the server stops");
}

#[test]
fn no_part_of_a_request_is_ignored() {
    let store = Store::open();
    for (method, path, body) in [
        ("GET", "/pairs?key=a&key=b", ""),
        ("GET", "/kv?prefix=a&prefix=b", ""),
        ("GET", "/watch?key=", ""),
        ("DELETE", "/leases/1", r#"{"if":"old"}"#),
        ("DELETE", "/services/web/a", r#"{"if":"old"}"#),
        ("POST", "/leases/1?seconds=60", ""),
        ("DELETE", "/services/web%2Fa/b", ""),
        ("GET", "/services/%FF", ""),
        ("GET", "/leases/%FF", ""),
    ] {
        let response = store.send_form(method, path, body);
        assert_eq!((response.status, &response.json()["success"]), (400, &json!(false)), "{path}");
    }
}

#[test]
fn leases_are_granted_renewed_and_revoked() {
    let store = Store::open();
    let created = store.send_form("POST", "/leases", r#"{"seconds":60}"#);
    assert_eq!((created.status, created.json()["seconds"].clone()), (201, json!(60)));
    let path = format!("/leases/{}", created.json()["lease"].as_str().expect("a name"));
    assert_eq!(store.send("POST", &path, &[], "").status, 200);
    assert_eq!(store.get(&path).json()["left"], 60);
    assert_eq!(store.send("DELETE", &path, &[], "").status, 200);
    assert_eq!(store.send("POST", &path, &[], "").status, 404);
    assert_eq!(store.get("/leases/x").status, 400);
}

#[test]
fn services_are_registered_renewed_and_deregistered() {
    let store = Store::open();
    let path = "/services/web/10.0.0.1:80";
    let created = store.send_form("PUT", path, r#"{"seconds":60}"#);
    let expected = json!({"name": "web", "address": "10.0.0.1:80", "seconds": 60});
    assert_eq!((created.status, created.json()), (200, expected.clone()));
    // An address can also contain a path. This service's name starts with another service's name.
    assert_eq!(store.send("PUT", "/services/webmail/http://b/c", &[], "").json()["seconds"], 30);
    assert_eq!(store.send("POST", path, &[], "").json(), expected);
    assert_eq!(store.get(path).json()["left"], 60);
    let list = |path: &str| store.get(path).json()["services"].clone();
    assert_eq!(list("/services/web"), json!([{"name": "web", "address": "10.0.0.1:80"}]));
    assert_eq!(list("/services")[1]["address"], "http://b/c");
    assert_eq!(store.send("DELETE", path, &[], "").status, 200);
    assert_eq!(list("/services/web"), json!([]));
    for method in ["GET", "POST", "DELETE"] {
        let response = store.send(method, path, &[], "");
        assert!(
            response.status == 404 && response.body.contains("Register it again"),
            "{method}: {}",
            response.body
        );
    }
    assert_eq!(store.send_form("PUT", path, r#"{"ttl":60}"#).status, 400);
}
