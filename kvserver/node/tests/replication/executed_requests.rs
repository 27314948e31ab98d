//! Tests for the tracking of executed requests.

use kv_node::replication::{ExecutedRequests, RequestId};

#[test]
fn a_request_is_executed_once_and_then_forgotten() {
    let mut once = ExecutedRequests::default();
    let mut first = |start, number, answered_below| {
        once.record_if_new(&RequestId { server: 1, start, number, answered_below })
    };
    assert!(first(1, 1, 1) && first(1, 3, 1), "requests may arrive in any order");
    assert!(!first(1, 3, 1) && first(1, 2, 1), "each request is executed only once");
    assert!(first(1, 5, 4) && !first(1, 3, 1), "answered requests are not executed again");
    assert!(first(2, 1, 1), "a new run of a server starts again at 1");
    assert!(!first(1, 6, 4), "requests of an earlier run are refused");
    assert_eq!(once.len(), 1, "only requests in progress need memory");
}
