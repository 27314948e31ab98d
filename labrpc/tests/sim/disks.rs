//! Tests which records disks keep and lose.

use super::{run, s};
use labrpc_sim::{Options, Sim};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

fn read_records(sim: &Sim) -> Vec<Vec<u8>> {
    let host = sim.start(s(1).into());
    host.disk().read().unwrap().into_iter().map(|(_, record)| record).collect()
}

#[test]
fn synced_records_and_a_prefix_of_the_rest_survive() {
    let surviving_counts: Rc<RefCell<BTreeSet<usize>>> = Rc::default();
    for seed in 0..100 {
        let surviving_counts = surviving_counts.clone();
        run(seed, Options::default(), async move |sim| {
            let disk = sim.start(s(1).into()).disk();
            disk.write(b"1");
            disk.write(b"2");
            disk.sync().await.unwrap();
            disk.write(b"3");
            disk.write(b"4");
            disk.write(b"5");
            sim.crash(s(1).into());
            let content = read_records(&sim);
            assert!(
                [&b"1"[..], b"2", b"3", b"4", b"5"]
                    .starts_with(&content.iter().map(|record| &record[..]).collect::<Vec<_>>())
            );
            assert!(content.len() >= 2);
            surviving_counts.borrow_mut().insert(content.len());
        });
    }
    assert_eq!(surviving_counts.take(), BTreeSet::from([2, 3, 4, 5]), "every prefix occurs");
}

#[test]
fn a_sync_covers_earlier_writes() {
    for seed in 0..50 {
        run(seed, Options::default(), async move |sim| {
            let disk = sim.start(s(1).into()).disk();
            disk.write(b"before");
            let sync = disk.sync();
            disk.write(b"after");
            sync.await.unwrap();
            assert!(
                sim.now() >= Duration::from_micros(500) && sim.now() <= Duration::from_millis(2)
            );
            sim.crash(s(1).into());
            assert_eq!(read_records(&sim)[0], b"before");
        });
    }
}

#[test]
fn an_interrupted_sync_guarantees_nothing() {
    let lost = (0..50)
        .filter(|seed| {
            let lost = Rc::new(std::cell::Cell::new(false));
            let observed = lost.clone();
            run(*seed, Options::default(), async move |sim| {
                let host = sim.start(s(1).into());
                let disk = host.disk();
                disk.write(b"1");
                host.spawn(Box::pin(async move { disk.sync().await.unwrap() }));
                sim.sleep(Duration::from_micros(400)).await;
                sim.crash(s(1).into());
                observed.set(read_records(&sim).is_empty());
            });
            lost.get()
        })
        .count();
    assert!((10..=40).contains(&lost), "{lost} of 50");
}

#[test]
fn old_records_are_dropped_once_later_ones_are_durable() {
    run(1, Options::default(), async |sim| {
        let disk = sim.start(s(1).into()).disk();
        disk.write(b"old");
        disk.sync().await.unwrap();
        let number = disk.write(b"new");
        disk.forget_before(number);
        assert_eq!(disk.size(), 6, "nothing is dropped before its successor is durable");
        disk.sync().await.unwrap();
        assert_eq!(disk.read().unwrap(), [(2, b"new".to_vec())]);
        assert_eq!(disk.size(), 3);
    });
}

#[test]
fn every_crash_point_can_be_hit() {
    // Two writes and two syncs give four crash points. After each one, only certain records can
    // exist.
    for point in 1..=4 {
        run(7, Options::default(), async move |sim| {
            let host = sim.start(s(1).into());
            sim.crash_at_point(s(1).into(), point);
            let disk = host.disk();
            let sync_count = Rc::new(std::cell::Cell::new(0));
            let progress = sync_count.clone();
            host.spawn(Box::pin(async move {
                for record in [b"1", b"2"] {
                    disk.write(record);
                    disk.sync().await.unwrap();
                    progress.set(progress.get() + 1);
                }
                std::future::pending::<()>().await;
            }));
            sim.sleep(Duration::from_millis(20)).await;
            assert!(!sim.is_up(s(1).into()), "crash point {point} was not hit");
            assert_eq!(sim.crash_points(s(1).into()), point);
            let count = read_records(&sim).len() as u64;
            assert!(
                count >= point / 2 && count <= point.div_ceil(2),
                "after point {point}, {count} records exist"
            );
        });
    }
}

/// The real disk does the same.
#[test]
fn forgetting_everything_spares_the_records_of_later_syncs() {
    for first_kept in [3, u64::MAX] {
        run(1, Options::default(), async move |sim| {
            let disk = sim.start(s(1).into()).disk();
            disk.write(b"old");
            disk.forget_before(first_kept);
            disk.sync().await.unwrap();
            disk.write(b"new");
            disk.sync().await.unwrap();
            sim.crash(s(1).into());
            assert_eq!(read_records(&sim), [b"new"]);
        });
    }
}

#[test]
fn no_sync_completes_after_a_crash() {
    for is_restarted in [false, true] {
        run(1, Options::default(), async move |sim| {
            let disk = sim.start(s(1).into()).disk();
            disk.write(b"lost");
            let sync = disk.sync();
            sim.crash_keeping(s(1).into(), 0);
            if is_restarted {
                sim.start(s(1).into());
            }
            assert!(tokio::time::timeout(Duration::from_secs(1), sync).await.is_err());
        });
    }
}

#[test]
fn crashing_a_node_that_is_down_does_not_affect_its_next_crash() {
    for records in [0, u64::MAX] {
        run(1, Options::default(), async move |sim| {
            sim.start(s(1).into());
            sim.crash(s(1).into());
            sim.crash_keeping(s(1).into(), records);
            let disk = sim.start(s(1).into()).disk();
            for _ in 0..1000 {
                disk.write(b"unsynced");
            }
            sim.crash(s(1).into());
            assert!((1..1000).contains(&read_records(&sim).len()));
        });
    }
}
