//! A test suite whose servers can run in separate processes. Each scenario is named after what the
//! servers' code does.

use scenario::{RequestHandler, Run, Scenario, Tools, judged};
use std::hint::black_box;
use std::sync::atomic::{AtomicU64, Ordering};
use tracecheck_schema::Server;

/// The suite's tools. `answer` is the code that can run in a separate process.
pub(crate) const TOOLS: Tools = Tools { answer, ..crate::tools::FAKE_TOOLS };

macro_rules! scenarios_named {
    ($($name:literal)*) => {
        vec![$(Scenario {
            name: $name,
            part: "processes",
            sentence: "Two servers receive three requests each",
            source: "the handout",
            points: 0,
            rules: &[],
            seeded: true,
            run: |seed| run($name, seed),
        }),*]
    };
}

pub(crate) fn scenarios() -> Vec<Scenario> {
    scenarios_named!("echoes" "prints" "panics" "overflows" "stub" "sleeps" "loops" "recurses" "hoards" "exits" "aborts" "counts" "draws" "searches" "reads_clock")
}

fn run(name: &'static str, seed: u64) -> Run {
    let servers = vec![Server(1), Server(2)];
    let setting = scenario_fixtures::troubled::setting(name, seed, &servers);
    let main = async move |sim: labrpc_sim::Sim| {
        if name == "searches" {
            scenario::connect(seed).unwrap_or_else(answer)(b"searches 1");
            return Ok(());
        }
        for server in servers {
            drop(sim.start(server.into()));
            if name == "reads_clock" && server == Server(1) {
                sim.set_clock(server.into(), -90);
            }
            let mut handler =
                sim.on_sync(server.into(), || scenario::connect(seed).unwrap_or_else(answer));
            for round in 0..3 {
                sim.sleep(std::time::Duration::from_millis(7)).await;
                let answer =
                    sim.on_sync(server.into(), || handler(format!("{name} {round}").as_bytes()));
                // Printed text may differ between runs, but event times must not.
                let bytes =
                    answer.iter().zip(1..).map(|(byte, position)| u64::from(*byte) * position);
                sim.sleep(std::time::Duration::from_micros(bytes.sum())).await;
                labrpc::println!("{server} answered {}", String::from_utf8_lossy(&answer));
            }
        }
        Ok(())
    };
    judged(setting, |_| {}, main)
}

fn answer() -> RequestHandler {
    Box::new(|request| {
        let request = String::from_utf8_lossy(request).into_owned();
        if request.ends_with('1') { perform(&request).into_bytes() } else { request.into_bytes() }
    })
}

fn perform(request: &str) -> String {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    match request.split(' ').next().unwrap_or_default() {
        "prints" => {
            labrpc::println!("a line\nand another");
            labrpc::print!("without an end");
            labrpc::eprintln!(" and in a hurry");
        }
        "panics" => panic!("there is no entry 7"),
        "overflows" => _ = black_box(std::time::Duration::MAX) * 2,
        "stub" => labrpc::not_implemented!("Count the votes."),
        "sleeps" => std::thread::sleep(std::time::Duration::from_secs(3)),
        "loops" => while black_box(true) {},
        "searches" => {
            for _ in 0..100_000 {
                scenario::report_progress();
                black_box(vec![1_u8; 100_000]);
            }
        }
        "recurses" => return recurse(black_box(1)).to_string(),
        "hoards" => {
            let mut buffers = Vec::new();
            while black_box(true) {
                buffers.push(black_box(vec![0_u8; 16 << 20]));
            }
        }
        "exits" => std::process::exit(0),
        "aborts" => std::process::abort(),
        "counts" => return COUNT.fetch_add(1, Ordering::Relaxed).to_string(),
        "reads_clock" => return format!("{:?}", std::time::SystemTime::now()),
        "draws" => {
            return format!("{:?}", std::collections::HashSet::from([1, 2, 3, 4, 5, 6, 7, 8]));
        }
        _ => {}
    }
    request.to_owned()
}

#[allow(unconditional_recursion, reason = "tests infinite recursion")]
fn recurse(depth: u64) -> u64 {
    black_box(recurse(black_box(depth + 1)) + 1)
}
