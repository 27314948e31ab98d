//! Tests how links affect messages.

use super::{call, run, s, start_echo_cluster};
use labrpc::schema::{Event, Node};
use labrpc_sim::{Handling, Latch, Link, Options, Plan};
use std::time::Duration;

fn collect_events<F, T>(seed: u64, main: F) -> Vec<Event>
where
    F: FnOnce(labrpc_sim::Sim) -> T + 'static,
    T: Future<Output = ()>,
{
    run(seed, Options::default(), main).into_iter().map(|record| record.event).collect()
}

#[test]
fn delay_applies_in_both_directions() {
    collect_events(1, async |sim| {
        start_echo_cluster(&sim);
        sim.links(&Link::reliable().with_fixed_delay(7));
        assert_eq!(call(&sim, "hello", 5).await.as_deref(), Some("hello"));
        assert_eq!(sim.now(), Duration::from_millis(7 + 5 + 7));
    });
}

/// A message arrives only after all earlier messages and its own bytes have been transmitted.
#[test]
fn a_slow_link_queues_messages() {
    collect_events(1, async |sim| {
        start_echo_cluster(&sim);
        // 1,000 bytes per millisecond.
        sim.links(&Link::reliable().with_fixed_delay(2).megabits(8));
        let text = "x".repeat(10_000);
        let (first, second) = futures::join!(call(&sim, &text, 0), call(&sim, &text, 0));
        assert!(first.is_some() && second.is_some());
        let elapsed = sim.now().as_millis();
        // 10 ms for each request, 10 ms for the second reply, whose link is free by then, and 4 ms
        // of delay.
        assert_eq!(elapsed, 34);
    });
}

#[test]
fn reliable_links_take_one_to_two_milliseconds() {
    for seed in 0..200 {
        collect_events(seed, async |sim| {
            start_echo_cluster(&sim);
            call(&sim, "x", 0).await;
            let elapsed = sim.now();
            assert!(
                elapsed >= Duration::from_millis(2) && elapsed <= Duration::from_millis(4),
                "{elapsed:?}"
            );
        });
    }
}

#[test]
fn requests_and_replies_are_lost_separately() {
    let mut lost_requests = 0;
    let mut lost_replies = 0;
    for seed in 0..300 {
        let outcome = std::rc::Rc::new(std::cell::Cell::new((0, false)));
        let observed = outcome.clone();
        collect_events(seed, async move |sim| {
            let count = start_echo_cluster(&sim);
            sim.links(&Link { lose_requests: 300, lose_replies: 300, ..Link::reliable() });
            let answered = call(&sim, "x", 0).await.is_some();
            observed.set((count.get(), answered));
        });
        match outcome.get() {
            (0, false) => lost_requests += 1,
            (1, false) => lost_replies += 1,
            (1, true) => {}
            other => panic!("{other:?}"),
        }
    }
    // 30% of requests are lost, and 30% of the replies to the 70% that arrive. The tolerance is
    // four standard deviations.
    assert!((58..=122).contains(&lost_requests), "{lost_requests}");
    assert!((35..=92).contains(&lost_replies), "{lost_replies}");
}

#[test]
fn a_duplicate_is_handled_twice_and_answered_once() {
    collect_events(1, async |sim| {
        let handled_count = start_echo_cluster(&sim);
        sim.links(&Link::reliable().duplicating(1000));
        assert_eq!(call(&sim, "x", 0).await.as_deref(), Some("x"));
        sim.sleep(Duration::from_millis(10)).await;
        assert_eq!(handled_count.get(), 2);
        assert_eq!(sim.counters().rpcs, 1, "the network creates duplicates, not the sender");
    });
}

#[test]
fn late_replies_overtake_each_other() {
    let reordered = (0..50)
        .filter(|seed| {
            let order = std::rc::Rc::new(std::cell::RefCell::new(Vec::new()));
            let observed = order.clone();
            collect_events(*seed, async move |sim| {
                start_echo_cluster(&sim);
                sim.links(&Link::reordering());
                let host = sim.start(Node::Client(1));
                for n in 0..10 {
                    let sim = sim.clone();
                    let observed = observed.clone();
                    host.spawn(Box::pin(async move {
                        call(&sim, &n.to_string(), 0).await;
                        observed.borrow_mut().push(n);
                    }));
                }
                sim.sleep(Duration::from_secs(3)).await;
            });
            let order = order.take();
            assert_eq!(order.len(), 10, "replies are late, not lost");
            !order.is_sorted()
        })
        .count();
    assert!(reordered > 45, "{reordered} of 50");
}

#[test]
fn one_direction_can_be_cut() {
    let events = collect_events(3, async |sim| {
        let handled_count = start_echo_cluster(&sim);
        sim.cut(s(2), s(1));
        let before = sim.now();
        assert_eq!(call(&sim, "x", 0).await, None, "the reply cannot pass");
        assert!(
            sim.now() - before <= Duration::from_millis(104),
            "a call into a cut link fails within 100 ms"
        );
        assert_eq!(handled_count.get(), 1, "the request passed");
        sim.heal(s(2), s(1));
        sim.cut(s(1), s(2));
        assert_eq!(call(&sim, "x", 0).await, None);
        assert_eq!(handled_count.get(), 1, "the request cannot pass");
        sim.heal(s(1), s(2));
        assert!(call(&sim, "x", 0).await.is_some());
    });
    assert!(events.contains(&Event::Cut { from: s(2), to: s(1) }));
    assert!(events.contains(&Event::Heal { from: s(2), to: s(1) }));
    let was_lost = |from, to| {
        events.iter().any(
            |event| matches!(event, Event::Lost { from: f, to: t, .. } if (*f, *t) == (from, to)),
        )
    };
    assert!(was_lost(s(2), s(1)) && was_lost(s(1), s(2)));
}

#[test]
fn a_cut_loses_messages_in_transit() {
    collect_events(1, async |sim| {
        let handled_count = start_echo_cluster(&sim);
        sim.links(&Link::reliable().with_fixed_delay(50));
        let host = sim.start(Node::Client(1));
        let caller = sim.clone();
        host.spawn(Box::pin(async move {
            assert_eq!(call(&caller, "x", 0).await, None);
        }));
        sim.sleep(Duration::from_millis(20)).await;
        sim.cut(s(1), s(2));
        sim.sleep(Duration::from_millis(500)).await;
        assert_eq!(handled_count.get(), 0);
    });
}

#[test]
fn failures_can_be_reported_after_seven_seconds() {
    let slow = (0..50)
        .filter(|seed| {
            let slow = std::rc::Rc::new(std::cell::Cell::new(false));
            let observed = slow.clone();
            collect_events(*seed, async move |sim| {
                start_echo_cluster(&sim);
                sim.links(&Link::reliable().long_delays());
                sim.cut(s(1), s(2));
                assert_eq!(call(&sim, "x", 0).await, None);
                assert!(sim.now() <= Duration::from_secs(7));
                observed.set(sim.now() > Duration::from_secs(1));
            });
            slow.get()
        })
        .count();
    assert!(slow > 35, "{slow} of 50");
}

#[test]
fn partitions_separate_groups_and_heal() {
    collect_events(1, async |sim| {
        start_echo_cluster(&sim);
        let servers = [s(1), s(2)];
        sim.partition(&servers, &[&[s(1)], &[s(2)]]);
        assert_eq!(call(&sim, "x", 0).await, None);
        sim.heal_all(&servers);
        assert!(call(&sim, "x", 0).await.is_some());
        sim.isolate(s(2), &servers);
        assert_eq!(call(&sim, "x", 0).await, None);
    });
}

#[test]
fn rpcs_and_bytes_are_counted_without_stamps() {
    collect_events(1, async |sim| {
        start_echo_cluster(&sim);
        call(&sim, &"a".repeat(100), 0).await;
        let counters = sim.counters();
        assert_eq!(counters.rpcs, 1);
        // 100 bytes of text in both directions, plus a length, a variant and a number.
        assert_eq!(counters.bytes, 103 + 102);
        assert_eq!(sim.sent_by(s(1).into(), "echo").rpcs, 1);
        assert_eq!(sim.sent_by(s(2).into(), "echo").rpcs, 0);
    });
}

#[test]
fn released_message_arrives_despite_cut_link() {
    for is_reply in [false, true] {
        collect_events(1, async move |sim| {
            let handled_count = start_echo_cluster(&sim);
            let latch = Latch::default();
            let shared_latch = latch.clone();
            sim.intercept(move |message| {
                (message.kind.is_reply == is_reply).then(|| Handling::Hold(shared_latch.clone()))
            });
            let release = async {
                sim.sleep(Duration::from_secs(5)).await;
                assert_eq!(handled_count.get(), u64::from(is_reply));
                if is_reply {
                    sim.cut(s(2), s(1))
                } else {
                    sim.cut(s(1), s(2))
                }
                latch.release();
            };
            let (reply, ()) = futures::join!(call(&sim, "late", 0), release);
            assert_eq!((reply.as_deref(), sim.now().as_secs()), (Some("late"), 5));
        });
    }
}

#[test]
fn plan_can_skip_duplicate_request() {
    for (losses, expected) in [(None, 2), (Some([].into()), 1)] {
        let options = Options { plan: Plan { losses, ..Plan::default() }, ..Options::default() };
        run(1, options, async move |sim| {
            let handled_count = start_echo_cluster(&sim);
            let latch = Latch::default();
            let shared_latch = latch.clone();
            sim.intercept(move |_| Some(Handling::Repeat(shared_latch.clone())));
            assert!(call(&sim, "twice", 0).await.is_some());
            latch.release();
            sim.sleep(Duration::from_millis(10)).await;
            assert_eq!(handled_count.get(), expected);
        });
    }
}

#[test]
fn a_latch_releases_every_message_that_it_holds() {
    for is_fifo in [false, true] {
        run(1, Options::default(), async move |sim| {
            let handled_count = start_echo_cluster(&sim);
            if is_fifo {
                sim.keep_order();
            }
            let latch = Latch::default();
            let shared_latch = latch.clone();
            sim.intercept(move |message| {
                (!message.kind.is_reply).then(|| Handling::Hold(shared_latch.clone()))
            });
            futures::join!(call(&sim, "a", 0), call(&sim, "b", 0), async { latch.release() });
            assert_eq!(handled_count.get(), 2);
        });
    }
}

/// Linux resets a connection that is closed with unread data.
#[test]
fn a_blocked_writer_learns_that_the_reader_has_closed_its_socket() {
    use real_tokio::io::AsyncWriteExt;

    for reader_ms in [0, 1000] {
        run(1, Options::default(), async move |sim| {
            sim.enable_sockets();
            let listener = labrpc::tcp::Listener::at("host1:1").await.unwrap();
            let _server = labrpc::tcp::serve_streams(listener, move |socket, _| {
                Box::pin(async move {
                    tokio::time::sleep(Duration::from_millis(reader_ms)).await;
                    drop(socket);
                    Ok(())
                })
            });
            let (mut socket, _) = labrpc::system::connect("host1:1").await.unwrap();
            assert!(socket.write_all(&vec![0; 1 << 20]).await.is_err());
        });
    }
}
