//! Tests the reservation of ports.

use labrpc::process::free_addresses;
use std::thread;

#[test]
fn concurrent_calls_get_separate_ranges() {
    let reserve = || (0..50).map(|_| free_addresses(20).expect("ports")).collect::<Vec<_>>();
    let reserved = thread::scope(|scope| {
        let threads = [scope.spawn(reserve), scope.spawn(reserve), scope.spawn(reserve)];
        threads.map(|thread| thread.join().expect("no panic")).concat()
    });
    let mut ranges: Vec<_> =
        reserved.iter().map(|free| (free[0].port(), free[19].port())).collect();
    ranges.sort_unstable();
    assert!(ranges.iter().all(|(first, last)| first < last), "{ranges:?}");
    assert!(ranges.windows(2).all(|pair| pair[0].1 < pair[1].0), "{ranges:?}");
}
