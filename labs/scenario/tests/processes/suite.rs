//! A test suite whose servers can run in separate processes. Each scenario is named after what the servers' code does.

use labrpc_sim::{Link, Options};
use scenario::{RequestHandler, Run, Scenario, Setting, Tools, judged};
use std::hint::black_box;
use std::sync::atomic::{AtomicU64, Ordering};
use tracecheck_schema::{Durability, Header, RunId, SCHEMA, Server};

/// The suite's tools. `answer` is the code that can run in a separate process.
pub(crate) const TOOLS: Tools = Tools { answer, ..crate::tools::FAKE_TOOLS };

macro_rules! does {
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
    does!("echoes" "prints" "panics" "stub" "sleeps" "loops" "recurses" "hoards" "exits" "aborts" "counts" "draws")
}

fn run(name: &'static str, seed: u64) -> Run {
    let servers = vec![Server(1), Server(2)];
    let header = Header {
        schema: SCHEMA,
        run: RunId { name: name.to_owned(), seed },
        kit: env!("CARGO_PKG_VERSION").to_owned(),
        servers: servers.clone(),
        voters: servers.clone(),
        scripted: Vec::new(),
        durability: Durability::Assumed,
    };
    let setting = Setting { header, link: Link::reliable(), options: Options::default(), without: &[] };
    judged(
        setting,
        |_| (),
        async move |sim| {
            for server in servers {
                drop(sim.start(server.into()));
                let mut code = sim.on_sync(server.into(), || scenario::connect(seed).unwrap_or_else(answer));
                for round in 0..3 {
                    sim.sleep(std::time::Duration::from_millis(7)).await;
                    let answer = sim.on_sync(server.into(), || code(format!("{name} {round}").as_bytes()));
                    // Printed text may differ between runs, but event times must not.
                    let bytes = answer.iter().zip(1..).map(|(byte, place)| u64::from(*byte) * place);
                    sim.sleep(std::time::Duration::from_micros(bytes.sum())).await;
                    labrpc::println!("{server} answered {}", String::from_utf8_lossy(&answer));
                }
            }
            Ok(())
        },
    )
}

fn answer() -> RequestHandler {
    Box::new(|question| {
        let question = String::from_utf8_lossy(question).into_owned();
        if question.ends_with('1') { act(&question).into_bytes() } else { question.into_bytes() }
    })
}

fn act(question: &str) -> String {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    match question.split(' ').next().unwrap_or_default() {
        "prints" => {
            labrpc::println!("a line\nand another");
            labrpc::print!("without an end");
            labrpc::eprintln!(" and in a hurry");
        }
        "panics" => panic!("there is no entry 7"),
        "stub" => labrpc::not_implemented!("Count the votes."),
        "sleeps" => std::thread::sleep(std::time::Duration::from_secs(3)),
        "loops" => while black_box(true) {},
        "recurses" => return deeper(black_box(1)).to_string(),
        "hoards" => {
            let mut all = Vec::new();
            while black_box(true) {
                all.push(black_box(vec![0_u8; 16 << 20]));
            }
        }
        "exits" => std::process::exit(0),
        "aborts" => std::process::abort(),
        "counts" => return COUNT.fetch_add(1, Ordering::Relaxed).to_string(),
        "draws" => return format!("{:?}", std::collections::HashSet::from([1, 2, 3, 4, 5, 6, 7, 8])),
        _ => {}
    }
    question.to_owned()
}

#[allow(unconditional_recursion, reason = "tests infinite recursion")]
fn deeper(depth: u64) -> u64 {
    black_box(deeper(black_box(depth + 1)) + 1)
}
