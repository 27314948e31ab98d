//! A test suite whose servers are whole programs. Each scenario is named after what they do after
//! a while; `works` only uses every part of its host.

use labrpc::schema::{Event, Op, Server};
use labrpc::{Handler, LocalBoxFuture, Packet, println};
use labrpc_sim::{Link, Sim};
use scenario::program::{AsyncFunction, Environment, Program, Programs, Start};
use scenario::{Run, Scenario, judged};
use std::future::poll_fn;
use std::hint::black_box;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;
use tarpc::ServerError;
use tokio::time::{sleep, timeout};

const MIB: usize = 1 << 20;
const SERVICE: &str = "log";
const SERVERS: [Server; 2] = [Server(1), Server(2)];

pub(crate) static PROGRAMS: Programs = Programs {
    services: &[SERVICE],
    entries: &[&[&START, &PERFORM]],
    fallback: super::suite::TOOLS.answer,
};

pub(crate) fn scenarios() -> Vec<Scenario> {
    let names = [
        "works",
        "gives_up",
        "spins",
        "blocks",
        "fakes_crash",
        "fakes_operation",
        "writes",
        "moves_sleeps",
        "moves_calls",
        "fills_disk",
        "floods_disk",
    ];
    let scenario = |name| Scenario {
        name,
        part: "programs",
        sentence: "Two servers call each other, and are paused and crashed",
        source: "the handout",
        points: 0,
        rules: &[],
        seeded: true,
        run,
    };
    names.map(scenario).into()
}

fn run(seed: u64) -> Run {
    let name = scenario::running().expect("this is a scenario");
    let setting = scenario_fixtures::troubled::setting(name, seed, &SERVERS);
    let main = async move |sim: Sim| {
        sim.links(&Link::unreliable());
        let start = |me: Server| {
            let world = sim.clone();
            let dial = move |to: Server, name| world.wire(me.into(), to.into(), name, |_, _| None);
            Program::start(&sim, sim.start(me.into()), Rc::new(dial), &START, Server(3 - me.0))
        };
        let [first, _second] = SERVERS.map(start);
        let mut random = sim.stream("faults");
        for _ in 0..5 {
            sim.pause(SERVERS[1]);
            // The function never returns in time, so it is cancelled.
            let call = first.call_async(&PERFORM, "waits".to_owned());
            assert!(timeout(Duration::from_millis(random.draw(1..=90)), call).await.is_err());
            sim.resume(SERVERS[1]);
            sim.crash_at_point(SERVERS[1].into(), sim.crash_points(SERVERS[1].into()) + 5);
            sim.sleep(Duration::from_millis(200)).await;
            sim.crash(SERVERS[1].into());
            start(SERVERS[1]);
        }
        let count_tasks = || sim.tasks().get(&SERVERS[0].into()).map_or(0, |count| *count);
        let before = count_tasks();
        if name == "fills_disk" {
            // Its calls would make the first server discard old records.
            sim.crash(SERVERS[1].into());
            sim.sleep(Duration::from_secs(5)).await;
        }
        first.call_async(&PERFORM, name.to_owned()).await;
        assert!(count_tasks() <= before + 10, "{before} tasks have become {}", count_tasks());
        if name == "fills_disk" {
            sim.crash(SERVERS[0].into());
            start(SERVERS[0]);
        }
        Ok(())
    };
    judged(setting, |_| {}, main)
}

struct Log(Environment);

impl Handler for Log {
    fn handle(
        &self,
        request: Packet<Vec<u8>>,
    ) -> LocalBoxFuture<'static, Result<Packet<Vec<u8>>, ServerError>> {
        let disk = self.0.host.disk();
        let from = self.0.host.recorder().node();
        Box::pin(async move {
            let number = disk.write(&request.body);
            disk.forget_before(number.saturating_sub(3));
            disk.sync().await.expect("a simulated disk does not fail");
            Ok(Packet { from, stamp: None, body: vec![number as u8, disk.size() as u8] })
        })
    }
}

const START: Start<Environment, Server> = Start {
    name: "start",
    run: |node, peer| {
        if node.host.disk().size() > MIB as u64 {
            return node;
        }
        println!("found {:?}", node.host.disk().read());
        (node.serve)(SERVICE, Rc::new(Log(node.clone())));
        for _ in 0..3 {
            tokio::spawn(keep_calling(node.clone(), peer));
        }
        node
    },
};

async fn keep_calling(node: Environment, peer: Server) {
    let from = node.host.recorder().node();
    loop {
        let body = vec![node.host.draw(0..=255) as u8];
        let mut call = (node.dial)(peer, SERVICE).call(Packet { from, stamp: None, body });
        tokio::select! {
            response = &mut call => println!("got {:?}", response.map(|packet| packet.body).ok()),
            () = sleep(Duration::from_millis(20)) => {
                // The call moves to another task.
                tokio::spawn(async { println!("got {} late", call.await.is_ok()) });
            }
        }
        let pause = tokio::spawn(sleep(Duration::from_millis(node.host.draw(0..=30))));
        assert!(pause.await.is_ok());
    }
}

/// Starts many futures, each in a task that ends before the future is dropped.
async fn start_and_move<F: Future + 'static>(new_future: impl Fn() -> F) {
    for _ in 0..30 {
        let mut future = Box::pin(new_future());
        let task = tokio::spawn(async move {
            poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx).is_pending())).await.then_some(future)
        });
        assert!(task.await.is_ok_and(|future| future.is_some()));
    }
}

struct PrintsWhenDropped;

impl Drop for PrintsWhenDropped {
    fn drop(&mut self) {
        println!("dropped");
    }
}

const PERFORM: AsyncFunction<Environment, String, ()> = AsyncFunction {
    name: "perform",
    run: |node, action| {
        Box::pin(async move {
            let record = |event| node.host.recorder().record(event, None, None);
            println!("{action}");
            match &*action {
                "waits" => {
                    let _guard = PrintsWhenDropped;
                    sleep(Duration::from_secs(1)).await;
                }
                "gives_up" => panic!("there is no entry 7"),
                "spins" => while black_box(true) {},
                "blocks" => drop(tokio::task::spawn_blocking(|| ())),
                "fakes_crash" => drop(record(Event::Crash { server_id: SERVERS[1] })),
                "fakes_operation" => {
                    let outcome = labrpc::schema::KvOutcome::Done {};
                    record(Event::Return { op: Op { client_id: 1, op_id: 1 }, outcome });
                }
                "writes" => std::fs::write("/dev/null", "state").expect("it cannot write"),
                "fills_disk" => {
                    for _ in 0..65 {
                        node.host.disk().write(&vec![0; MIB]);
                        node.host.disk().sync().await.expect("a simulated disk does not fail");
                    }
                }
                "floods_disk" => drop(node.host.disk().write(&vec![0; 65 * MIB])),
                "moves_sleeps" => start_and_move(|| sleep(Duration::from_secs(1))).await,
                "moves_calls" => {
                    let request = Packet { from: SERVERS[0].into(), stamp: None, body: vec![0] };
                    start_and_move(|| (node.dial)(SERVERS[1], SERVICE).call(request.clone())).await;
                }
                _ => {}
            }
        })
    },
};
