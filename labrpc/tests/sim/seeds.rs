//! A run depends on the seed, and on nothing else.

use super::{call, run, s, start_echo_cluster};
use labrpc::Host;
use labrpc::schema::Event;
use labrpc_sim::{Link, Options, Stream};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

/// Returns a short, busy run as text: what happened, and when.
fn transcript(seed: u64) -> String {
    let transcript: Rc<RefCell<String>> = Rc::default();
    let shared_transcript = transcript.clone();
    let records = run(seed, Options::default(), async move |sim| {
        start_echo_cluster(&sim);
        sim.links(
            &Link { late_replies: Link::reordering().late_replies, ..Link::unreliable() }
                .duplicating(200),
        );
        for n in 0..20u64 {
            let reply = call(&sim, &n.to_string(), n).await;
            let line = format!("{n} {reply:?} at {:?}\n", sim.now());
            shared_transcript.borrow_mut().push_str(&line);
        }
    });
    format!("{}{records:?}", transcript.take())
}

#[test]
fn the_same_seed_gives_the_same_run_on_any_thread() {
    for seed in 0..20 {
        let local = transcript(seed);
        let on_other_thread = std::thread::spawn(move || transcript(seed)).join().unwrap();
        assert_eq!(local, on_other_thread, "seed {seed}");
        assert_ne!(local, transcript(seed + 1000), "seeds {seed} and {}", seed + 1000);
    }
}

#[test]
fn streams_are_independent_and_stable() {
    let draw = |label| {
        let mut stream = Stream::new(7, label);
        [(); 4].map(|()| stream.draw(0..=999))
    };
    assert_eq!(draw("a"), draw("a"));
    assert_ne!(draw("a"), draw("b"));
    // Recorded seeds must reproduce the same run in every version of the kit. If this fails,
    // mention it in the release notes.
    assert_eq!(draw("golden"), GOLDEN);
}

const GOLDEN: [u64; 4] = [217, 144, 579, 912];

#[test]
fn first_random_numbers_can_be_equal_on_all_nodes() {
    let options = Options { equal_draws: 2, ..Options::default() };
    run(1, options, async |sim| {
        let hosts: Vec<Rc<dyn Host>> = (1..=3).map(|n| sim.start(s(n).into())).collect();
        let draw_all = || hosts.iter().map(|host| host.draw(0..=u64::MAX)).collect::<Vec<_>>();
        for _ in 0..2 {
            let equal_draws = draw_all();
            assert!(equal_draws.iter().all(|draw| *draw == equal_draws[0]));
        }
        let distinct_draws = draw_all();
        assert!(distinct_draws[0] != distinct_draws[1] && distinct_draws[1] != distinct_draws[2]);
    });
}

#[test]
fn a_restarted_node_has_new_random_numbers() {
    run(1, Options::default(), async |sim| {
        let first = sim.start(s(1).into()).draw(0..=u64::MAX);
        sim.crash(s(1).into());
        let second = sim.start(s(1).into()).draw(0..=u64::MAX);
        assert_ne!(first, second);
    });
}

#[test]
fn simultaneous_events_keep_their_order() {
    run(1, Options::default(), async |sim| {
        let order: Rc<RefCell<Vec<u8>>> = Rc::default();
        let host = sim.start(s(1).into());
        for n in 0..10 {
            let order = order.clone();
            let sleeper = host.clone();
            host.spawn(Box::pin(async move {
                sleeper.sleep_until(Duration::from_millis(5)).await;
                order.borrow_mut().push(n);
            }));
        }
        sim.sleep(Duration::from_millis(6)).await;
        assert_eq!(order.take(), (0..10).collect::<Vec<u8>>());
    });
}

#[test]
fn vector_clocks_are_optional() {
    let options = Options { clocks: true, ..Options::default() };
    let records = run(1, options, async |sim| {
        let first = sim.start(s(1).into()).recorder().clone();
        let second = sim.start(s(2).into()).recorder().clone();
        let sent = first.record(Event::ServerStart { server_id: s(1) }, None, None);
        second.record(Event::ServerStart { server_id: s(2) }, None, None);
        second.record(Event::ServerJoining { server_id: s(2) }, None, Some(sent));
    });
    let clock = records[2].clock.clone().unwrap();
    assert_eq!(clock, [(s(1).into(), 1), (s(2).into(), 2)]);
}
