//! Sends real requests over a real socket to a single in-memory state machine.

mod connections;
mod lost_replies;
mod metrics;
mod openapi;
mod reference;
mod revisions;
mod store;
mod transactions;

use kv_http::{HttpServer, ListenAddress, ServerOptions};
use serde_json::{Value, json};
use std::io::ErrorKind;
use std::net::{TcpListener, TcpStream};
use store::Store;
use testkit::http::Response;

#[test]
fn values_are_written_read_and_deleted() {
    let store = Store::open();
    // Equivalent to `curl -X PUT -d '{"value":"hello"}'`.
    let put = store.send_form("PUT", "/kv/greeting", r#"{"value":"hello"}"#);
    assert_eq!((put.status, put.json()), (200, json!({"success": true, "index": 1})));
    let response = store.get("/kv/greeting");
    assert_eq!(response.status, 200);
    assert_eq!(
        response.json(),
        json!({"value": "hello", "index": 1, "consistency": "strong", "max_age_ms": 0})
    );
    assert_eq!(response.header("x-kv-index"), Some("1"));
    assert_eq!(response.header("x-kv-consistency"), Some("strong"));
    assert_eq!(store.get("/kv/greeting?raw").body, "hello");
    let deleted = store.send("DELETE", "/kv/greeting", &[], "");
    assert_eq!(deleted.json(), json!({"success": true, "index": 2}));
    let missing = store.get("/kv/greeting?consistency=stale");
    assert_eq!(missing.status, 404);
    assert_eq!(missing.json()["error"], "key not found: \"greeting\"");
    assert_eq!(missing.json()["consistency"], "stale");
}

#[test]
fn a_body_is_json_or_a_raw_value() {
    let store = Store::open();
    let round_trip = |body: &str, content_type: &str| {
        let put = store.send("POST", "/kv/k", &[("content-type", content_type)], body);
        assert_eq!(put.status, 200, "{}", put.body);
        store.get("/kv/k").json()["value"].as_str().expect("a value").to_owned()
    };
    assert_eq!(
        round_trip("hello = world\n", "application/x-www-form-urlencoded"),
        "hello = world\n"
    );
    assert_eq!(round_trip(r#"{"a":1}"#, "text/plain"), r#"{"a":1}"#);
    assert_eq!(round_trip("\u{feff}{\"value\":\"é\"}", "application/json"), "é");
    assert_eq!(round_trip(r#"{"append":"!"}"#, "application/json; charset=utf-8"), "é!");
    assert_eq!(round_trip(r#"{"value":"new","if":"é!"}"#, ""), "new");
    assert_eq!(round_trip("<script>", "text/html"), "<script>");
    assert_eq!(store.get("/kv/k?raw").header("content-type"), Some("text/plain; charset=utf-8"));
}

#[test]
fn conditional_writes_compare_the_current_value() {
    let store = Store::open();
    assert_eq!(store.send_form("PUT", "/kv/lock", r#"{"value":"me","if":null}"#).status, 200);
    let conflict = store.send_form("PUT", "/kv/lock", r#"{"value":"you","if":null}"#);
    assert_eq!(conflict.status, 409);
    assert_eq!(
        conflict.json()["error"],
        "the key's current value does not match `if`; nothing was changed"
    );
    assert_eq!(store.get("/kv/lock").json()["value"], "me");
}

#[test]
fn a_condition_is_never_ignored() {
    let store = Store::open();
    let read_value = || store.get("/kv/lock?raw").body;
    assert_eq!(store.send("PUT", "/kv/lock", &[("if-none-match", "*")], "worker-7").status, 200);
    assert_eq!(store.send("PUT", "/kv/lock", &[("if-none-match", "*")], "worker-8").status, 409);
    for (method, path, header, body, status) in [
        ("DELETE", "/kv/lock", "x: y", r#"{"if":"worker-1"}"#, 409),
        ("DELETE", "/kv/lock", "x: y", r#"{"if":null}"#, 409),
        ("DELETE", "/kv/lock", "x: y", r#"{"fi":"worker-1"}"#, 400),
        ("DELETE", "/kv/lock", "x: y", "{}", 400),
        ("DELETE", "/kv/lock", "x: y", "worker-1", 400),
        ("DELETE", "/kv/lock?cas=3", "x: y", "", 400),
        ("DELETE", "/kv/lock", "if-match: \"3\"", "", 400),
        ("DELETE", "/kv/lock", "if-none-match: *", "", 400),
        ("DELETE", "/cluster/leave/s2", "x: y", r#"{"if":"follower"}"#, 400),
        ("PUT", "/kv/lock?cas=0", "x: y", "me", 400),
        ("PUT", "/kv/lock", "if-match: *", "me", 400),
        ("PUT", "/kv/lock", "if-unmodified-since: Sat, 31 Jan 2026 00:00:00 GMT", "me", 400),
        ("PUT", "/kv/lock", "if-none-match: *", r#"{"append":"x"}"#, 400),
        ("POST", "/import", "if-none-match: *", r#"{"keys":{"lock":"me"}}"#, 400),
        ("POST", "/cluster/snapshot", "x: y", r#"{"after":100}"#, 400),
        ("GET", "/kv/lock", "x: y", r#"{"consistency":"stale"}"#, 400),
    ] {
        let header = header.split_once(": ").expect("the header has a name and a value");
        let reply = store.send(method, path, &[header], body);
        assert_eq!(reply.status, status, "{method} {path} {header:?} {body}: {}", reply.body);
        assert_eq!(read_value(), "worker-7", "{method} {path} {header:?} {body}");
    }
    assert_eq!(store.send_form("DELETE", "/kv/lock", r#"{"if":"worker-7"}"#).status, 200);
    assert_eq!(store.get("/kv/lock").status, 404);
    assert_eq!(store.send_form("DELETE", "/kv/lock", r#"{"if":null}"#).status, 200);
}

#[test]
fn administration_never_reports_success_for_what_it_ignores() {
    let store = Store::open();
    let mut wrong = Vec::new();
    for (method, path, body, status) in [
        ("POST", "/cluster/token", r#"{"seconds":60}"#, 400),
        ("POST", "/cluster/token?seconds=60", "", 400),
        ("POST", "/cluster/token", "{}", 200),
        ("PUT", "/auth/roles/web", r#"{"access":"read","prefix":"web/"}"#, 400),
        ("PUT", "/auth/roles/web", "{ }\n", 200),
        ("DELETE", "/auth/roles/web", r#"{"access":"read","prefix":"web/"}"#, 400),
        ("DELETE", "/auth/users/ann?role=web", "", 400),
        ("POST", "/auth/users/robot", r#"{"password":"a"}"#, 400),
        ("POST", "/auth/users/ann", r#"{"password":"a"}"#, 200),
        ("PUT", "/auth/roles/%FF", "", 400),
        ("DELETE", "/cluster/leave/%FF", "", 400),
    ] {
        let reply = store.send_form(method, path, body);
        if (reply.status, reply.header("content-type")) != (status, Some("application/json")) {
            wrong.push(format!("{method} {path} {body}: {}", reply.body));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn keys_can_be_arbitrary_text() {
    let store = Store::open();
    for (path, key) in [
        ("a/b//c", "a/b//c"),
        ("a%2Fb%20c", "a/b c"),
        ("%C3%BC", "ü"),
        ("/x", "/x"),
        ("a+b", "a+b"),
    ] {
        assert_eq!(store.send_form("PUT", &format!("/kv/{path}"), key).status, 200, "{path}");
    }
    let page = store.get("/kv?prefix=a&limit=2").json();
    assert_eq!(page["keys"], json!({"a+b": "a+b", "a/b c": "a/b c"}));
    assert_eq!(page["more"], true);
    assert_eq!(
        store.get("/kv/?prefix=a&after=a/b%20c").json()["keys"],
        json!({"a/b//c": "a/b//c"})
    );
}

#[test]
fn keys_and_values_can_be_arbitrary_bytes() {
    let store = Store::open();
    let values = [&b"\xff\xfeABtext"[..], b"", b"\0"];
    for (key, value) in ["b%FF", "b/empty", "%00"].into_iter().zip(values) {
        assert_eq!(store.send_bytes("PUT", &format!("/kv/{key}"), &[], value).status, 200, "{key}");
        let response = store.get(&format!("/kv/{key}?raw"));
        assert_eq!((response.status, &*response.bytes), (200, value), "{key}");
    }
    assert_eq!(store.get("/kv/b%FF?raw").header("content-type"), Some("application/octet-stream"));
    assert_eq!(store.get("/kv/b%FF").json()["valueBase64"], "//5BQnRleHQ=");
    let page = store.get("/kv?prefix=b&limit=1").json();
    assert_eq!((&page["keys"], &page["more"]), (&json!({"b/empty": ""}), &json!(true)));
    let next = store.get(page["next"].as_str().expect("there is another page")).json();
    assert_eq!(
        (&next["keys"], &next["more"], &next["next"]),
        (&json!({}), &json!(false), &Value::Null)
    );
    assert_eq!(next["others"][0]["keyBase64"], "Yv8=");

    let other = Store::open();
    assert_eq!(
        other.send_form("POST", "/import", &store.get("/export").body).json()["imported"],
        3
    );
    for key in ["b%FF", "b/empty", "%00"].map(|key| format!("/kv/{key}?raw")) {
        assert_eq!(
            (other.get(&key).status, other.get(&key).bytes),
            (200, store.get(&key).bytes),
            "{key}"
        );
    }

    // Binary values can also be compared and appended, and an empty value differs from a missing
    // key.
    let write = |key: &str, body: &str| store.send_form("PUT", key, body).status;
    assert_eq!(write("/kv/b%FF", r#"{"valueBase64":"/w==","if":"AB"}"#), 409);
    assert_eq!(write("/kv/b%FF", r#"{"valueBase64":"/w==","ifBase64":"//5BQnRleHQ="}"#), 200);
    assert_eq!(write("/kv/b%FF", r#"{"appendBase64":"/g=="}"#), 200);
    assert_eq!(store.get("/kv/b%FF?raw").bytes, b"\xff\xfe");
    assert_eq!(write("/kv/b/empty", r#"{"value":"mine","if":null}"#), 409);
    assert_eq!(write("/kv/b/empty", r#"{"value":"mine","if":""}"#), 200);
    assert_eq!(store.send("DELETE", "/kv/b%FF", &[], "").status, 200);
    assert_eq!(store.get("/kv/b%FF").status, 404);
}

#[test]
fn the_next_page_can_be_read_whatever_the_keys() {
    // A character, how often it starts each key, and how much of that is the prefix of the list.
    for (character, length, prefix_length) in
        [("-", 30_000, 0), ("\"", 30_000, 0), ("-", 40_000, 40_000), ("é", 100_000, 10)]
    {
        let store = Store::open();
        let keys = ["", "1", "2", "3"].map(|end| character.repeat(length) + end);
        let execute = |operation: Value| {
            let body = json!({"then": [operation]}).to_string();
            assert_eq!(store.send_form("POST", "/txn", &body).status, 200);
        };
        for key in &keys {
            execute(json!({"put": {"key": key, "value": "v"}}));
        }

        let prefix = character.repeat(prefix_length).replace('é', "%C3%A9");
        for deletes in [false, true] {
            let mut next = json!(format!("/kv?limit=1&prefix={prefix}"));
            for key in &keys {
                let response = store.get(next.as_str().expect("there is another page"));
                assert_eq!(response.status, 200, "{length} times {character}");
                assert!(response.json()["keys"][key] == "v", "{length} times {character}");
                next = response.json()["next"].clone();
                if deletes {
                    execute(json!({"delete": {"key": key}}));
                }
            }
            assert!(next.is_null(), "{length} times {character}");
        }
    }
}

#[test]
fn values_above_one_megabyte_are_supported() {
    let store = Store::open();
    let large_value = "x".repeat(1_400_000);
    assert_eq!(store.send_form("PUT", "/kv/k", &large_value).status, 200);
    assert_eq!(store.send_form("PUT", "/kv/k", r#"{"append":"y"}"#).status, 200);
    assert_eq!(store.get("/kv/k?raw").body, large_value.clone() + "y");
    let export = store.get("/export").body;
    let other = Store::open();
    assert_eq!(other.send_form("POST", "/import", &export).json()["imported"], 1);
    assert_eq!(other.get("/kv/k?raw").body, large_value + "y");
}

#[test]
fn errors_are_json_with_a_message() {
    let store = Store::open();
    let error_of = |reply: Response, status: u16| {
        assert_eq!(reply.status, status, "{}", reply.body);
        assert_eq!(reply.json()["success"], false);
        reply.json()["error"].as_str().expect("a sentence").to_owned()
    };
    assert_eq!(
        error_of(store.send_form("PUT", "/kv/k", r#"{"valeu":"x"}"#), 400),
        "expected {\"value\":\"new\"}, with \"if\":\"old\" to compare first, or \
         {\"append\":\"more\"}: unknown field `valeu`, expected one of `value`, `valueBase64`, \
         `append`, `appendBase64`, `if`, `ifBase64` at line 1 column 8; to store this text as the \
         value, send it with Content-Type: text/plain"
    );
    assert_eq!(
        error_of(store.send_form("PUT", "/kv/", ""), 405),
        "/kv/ does not support PUT. GET / lists the supported methods"
    );
    assert_eq!(
        error_of(store.get("/kv/k?consistancy=stale"), 400),
        "unknown parameter `consistancy`; expected one of: consistency, raw"
    );
    assert_eq!(
        error_of(store.get("/kv/k?consistency=weak"), 400),
        "unknown consistency level `weak`; expected strong, leader or stale"
    );
    assert_eq!(error_of(store.get("/vk"), 404), "/vk does not exist. GET / lists all paths");
    assert_eq!(
        error_of(store.send("PATCH", "/kv/k", &[], ""), 405),
        "/kv/k does not support PATCH. GET / lists the supported methods"
    );
    let large_value = "x".repeat(kv_cluster::protocol::MAX_REQUEST_BYTES);
    assert!(
        error_of(store.send_form("PUT", "/kv/k", &large_value), 413).ends_with("Split the value")
    );
}

#[test]
fn requests_from_other_websites_are_rejected() {
    let store = Store::open();
    let status_with_header =
        |name: &str, value: &str| store.send("PUT", "/kv/k", &[(name, value)], "x").status;
    assert_eq!(status_with_header("host", "localhost:8080"), 200);
    assert_eq!(status_with_header("host", "[::1]:8080"), 200);
    assert_eq!(status_with_header("host", "s1.server.raftlab:8080"), 200);
    let rebinding_response = store.send("PUT", "/kv/k", &[("host", "rebound.example:8080")], "x");
    assert!(
        rebinding_response.status == 421 && rebinding_response.body.contains("api.hosts"),
        "{}",
        rebinding_response.body
    );
    let status_with_origin = |origin: &str| {
        store.send("PUT", "/kv/k", &[("host", "localhost:8080"), ("origin", origin)], "x").status
    };
    assert_eq!(status_with_origin("http://localhost:8080"), 200);
    assert_eq!(status_with_origin("http://other.example"), 403);
    assert_eq!(status_with_origin("null"), 403);
}

#[test]
fn configured_host_names_are_accepted() {
    let hosts = ["kv.example", "Keys.Example:8443"].map(str::to_owned).to_vec();
    let store = Store::with(ServerOptions { hosts, ..ServerOptions::default() });
    let status_with = |host: &str, origin: &str| {
        store.send("PUT", "/kv/k", &[("host", host), ("origin", origin)], "x").status
    };
    assert_eq!(status_with("kv.example", "https://kv.example"), 200);
    // The proxy uses a different name than the browser, or omits the port.
    assert_eq!(status_with("127.0.0.1:8080", "https://kv.example"), 200);
    assert_eq!(status_with("keys.example", "https://keys.example:8443"), 200);
    assert_eq!(status_with("localhost:8080", "http://localhost:8080"), 200);
    assert_eq!(status_with("kv.example", "https://other.example"), 403);
    assert_eq!(status_with("rebound.example", "https://rebound.example"), 421);
    assert_eq!(status_with("sub.kv.example", "https://kv.example"), 421);
}

/// On Linux, every address in 127.0.0.0/8 is local, so this name can resolve to an address other
/// than the socket's.
#[cfg(target_os = "linux")]
#[test]
fn server_listens_on_new_addresses_of_its_name() {
    let socket = TcpListener::bind("127.0.0.2:0").expect("a free port");
    let port = socket.local_addr().expect("the socket is bound").port();
    let listen_address =
        ListenAddress { address: format!("localhost:{port}"), loopback_only: true };
    let server = HttpServer::open_early(
        socket,
        ServerOptions { listen_address: Some(listen_address), ..ServerOptions::default() },
    )
    .expect("a thread");
    testkit::wait_until("the server listens there", || {
        TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    assert!(
        TcpStream::connect(("127.0.0.2", port)).is_ok(),
        "the first address is no longer served"
    );
    server.stop();
    let external_address =
        ListenAddress { address: "192.0.2.1:80".to_owned(), loopback_only: true };
    assert_eq!(
        external_address.resolve().map_err(|error| error.kind()),
        Err(ErrorKind::PermissionDenied)
    );
}

#[test]
fn exports_can_be_imported_unchanged() {
    let store = Store::open();
    // More than one page, with every key appearing twice. The second value wins.
    let line = |n: usize, value: &str| json!({"key": format!("k{n}"), "value": value}).to_string();
    let lines =
        (0..25_000).map(|n| line(n, "old")).chain((0..25_000).map(|n| line(n, "\u{1}new\"")));
    let response = store.send_form("POST", "/import", &lines.collect::<Vec<_>>().join("\n"));
    assert_eq!((response.status, &response.json()["imported"]), (200, &json!(50_000)));
    let export = store.get("/export").body;
    let other = Store::open();
    for _ in 0..2 {
        assert_eq!(other.send_form("POST", "/import", &export).json()["imported"], 25_000);
    }
    let keys_of =
        |export: &str| serde_json::from_str::<Value>(export).expect("JSON")["keys"].clone();
    assert_eq!(keys_of(&other.get("/export").body), keys_of(&export));
    assert_eq!(keys_of(&export)["k24999"], "\u{1}new\"");
    assert_eq!(store.get("/export?prefix=k123").body.lines().count(), 1 + 111 + 1);
}

#[test]
fn a_failed_import_counts_the_keys_of_its_last_batch() {
    let store = Store::open();
    for value in ["1", ""] {
        let body = format!("key,value\na,{value}\nb,{value}\nforbidden,{value}\nz,1\n");
        let response = store.send("POST", "/import", &[("content-type", "text/csv")], &body);
        let expected = if value.is_empty() { 2 } else { 3 };
        assert_eq!((response.status, &response.json()["imported"]), (403, &json!(expected)));
    }
}

#[test]
fn failed_imports_report_position_and_progress() {
    let store = Store::open();
    let response = store.send_form("POST", "/import", "{\"keys\":{\"a\":\"1\",\n\"b\":2}}");
    assert_eq!(
        (response.status, response.json()),
        (
            400,
            json!({
                "success": false,
                "imported": 1,
                "error": "cannot import the data: invalid type: integer `2`, expected a value as a quoted string at line 2 column 6",
            })
        )
    );
}

#[test]
fn a_server_without_a_leader_is_alive_but_not_ready() {
    let store = Store::open();
    assert_eq!((store.get("/livez").status, store.get("/readyz").status), (200, 200));
    assert_eq!(store.get("/cluster/leader").json()["http"], "127.0.0.1:8081");
    let metrics = store.get("/metrics").body;
    assert!(metrics.contains("\nraft_is_leader 0\n") && !metrics.contains("# EOF"), "{metrics}");
    let open_metrics =
        store.send("GET", "/metrics", &[("accept", "application/openmetrics-text")], "");
    assert!(
        open_metrics
            .header("content-type")
            .is_some_and(|kind| kind.starts_with("application/openmetrics-text"))
    );
    assert!(open_metrics.body.ends_with("# EOF\n"), "{}", open_metrics.body);
    store.lose_leader();
    assert_eq!((store.get("/livez").status, store.get("/health").status), (200, 200));
    let ready = store.get("/readyz?verbose");
    assert_eq!(ready.status, 503);
    assert!(ready.body.starts_with("[-] leader: there is no leader"), "{}", ready.body);
    // A warning does not make the server unavailable.
    assert!(
        ready.body.contains("[+] certificate: the certificate ends in 3 days"),
        "{}",
        ready.body
    );
    let put = store.send_form("PUT", "/kv/k", "x");
    assert_eq!((put.status, put.header("retry-after")), (503, Some("1")));
    assert_eq!(store.get("/cluster/leader").status, 503);
}

#[test]
fn a_connection_serves_many_requests() {
    let store = Store::open();
    assert_eq!(store.send_on_one_connection(100), 100);
    store.stop();
}

#[test]
fn servers_join_leave_and_transfer_leadership() {
    let store = Store::open();
    let join_body = r#"{"node_id":"node4","address":"10.0.1.11:7000"}"#;
    assert_eq!(store.send_form("POST", "/cluster/join", join_body).json()["done"], true);
    let pending = store.send_form(
        "POST",
        "/admin/nodes",
        r#"{"id":"5","address":"10.0.1.12:7000","instead_of":"s3"}"#,
    );
    assert_eq!((pending.status, pending.json()["done"].as_bool()), (202, Some(false)));
    assert_eq!(store.send_form("DELETE", "/cluster/leave/s4", "").status, 200);
    assert_eq!(store.send_form("DELETE", "/cluster/leave/node-4", "").status, 200);
    let invalid_name = store.send_form("DELETE", "/cluster/leave/kv-0", "");
    assert!(
        invalid_name.status == 400 && invalid_name.body.contains("/cluster/peers"),
        "{}",
        invalid_name.body
    );
    let unknown = store.send_form("DELETE", "/cluster/leave/s9", "");
    assert_eq!((unknown.status, &unknown.json()["success"]), (400, &false.into()));
    assert_eq!(
        store.send_form("POST", "/cluster/transfer", r#"{"to":"s3"}"#).json()["leader"],
        "s3"
    );
    assert_eq!(store.send_form("POST", "/cluster/transfer", "").json()["leader"], "s2");
    for body in [
        "",
        r#"{"address":"10.0.1.11:7000"}"#,
        r#"{"node_id":"four"}"#,
        r#"{"node_id":"s4","port":1}"#,
    ] {
        assert_eq!(store.send_form("POST", "/cluster/join", body).status, 400, "{body}");
    }
}
