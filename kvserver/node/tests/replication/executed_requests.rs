//! Tests for the tracking of executed requests.

use kv_node::replication::{ExecutedRequests, RequestId};

#[test]
fn a_request_is_executed_once_and_then_forgotten() {
    let mut executed = ExecutedRequests::default();
    let mut is_new = |start, number, answered_below| {
        executed.record_if_new(&RequestId { server: 1, start, number, answered_below })
    };
    assert!(is_new(1, 1, 1) && is_new(1, 3, 1), "requests may arrive in any order");
    assert!(!is_new(1, 3, 1) && is_new(1, 2, 1), "each request is executed only once");
    assert!(is_new(1, 5, 4) && !is_new(1, 3, 1), "answered requests are not executed again");
    assert!(is_new(2, 1, 1), "a new run of a server starts again at 1");
    assert!(!is_new(1, 6, 4), "requests of an earlier run are refused");
    assert_eq!(executed.len(), 1, "only requests in progress need memory");
}
