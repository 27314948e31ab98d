//! Tests the real host: its clock, its tasks, and where its records go.

use futures::FutureExt;
use labrpc::real::{FileDisk, HostOptions, RealHost, run};
use labrpc::schema::{Event, Header, Line, Node, RunId, SCHEMA, Server, Stamp, read_line};
use labrpc::{Host, JsonLines};
use std::cell::Cell;
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;
use tempfile::TempDir;

const ME: Server = Server(3);

fn host(dir: &TempDir, options: HostOptions) -> Rc<RealHost> {
    let disk = FileDisk::open(dir.path()).expect("the directory is not in use");
    RealHost::new(ME.into(), disk, options).expect("the system has randomness")
}

fn temp_dir() -> TempDir {
    tempfile::tempdir().expect("a temporary directory can be created")
}

#[test]
fn the_clock_starts_at_the_elapsed_time() {
    let folder = temp_dir();
    let elapsed = Duration::from_secs(1000);
    let slept = run(async {
        let host = host(&folder, HostOptions { elapsed, seed: None });
        let start = host.now();
        host.sleep_until(Duration::ZERO).await;
        host.sleep_until(start + Duration::from_millis(20)).await;
        assert!(start >= elapsed);
        host.now() - start
    });
    assert!(slept.expect("the runtime starts") >= Duration::from_millis(20));
}

#[test]
fn random_numbers_depend_on_the_seed() {
    let folder = temp_dir();
    let draw = |seed| {
        let host = host(&folder, HostOptions { seed, ..HostOptions::default() });
        assert_eq!(host.draw(7..=7), 7);
        assert!((0..1000).all(|_| (3..=5).contains(&host.draw(3..=5))));
        host.draw(0..=u64::MAX)
    };
    assert_eq!(draw(Some(1)), draw(Some(1)));
    assert_ne!(draw(Some(1)), draw(Some(2)));
    assert_ne!(draw(None), draw(None));
}

/// Sets a flag when it is dropped.
struct DropFlag(Rc<Cell<bool>>);

impl Drop for DropFlag {
    fn drop(&mut self) {
        self.0.set(true);
    }
}

/// Starts a task that waits forever. Returns a flag that is set when the task is dropped.
fn spawn_pending_task(host: &RealHost) -> Rc<Cell<bool>> {
    let dropped: Rc<Cell<bool>> = Rc::default();
    let guard = DropFlag(dropped.clone());
    host.spawn(Box::pin(async move {
        let _guard = guard;
        pending().await
    }));
    dropped
}

async fn wait_until_set(dropped: &Cell<bool>) {
    while !dropped.get() {
        real_tokio::task::yield_now().await;
    }
}

#[test]
fn a_task_that_panics_ends_the_incarnation() {
    let folder = temp_dir();
    let result = run(async {
        let host = host(&folder, HostOptions::default());
        let other = spawn_pending_task(&host);
        host.spawn(Box::pin(async { panic!("the disk failed") }));
        assert_eq!(host.ended().await.as_deref(), Some("the disk failed"));
        wait_until_set(&other).await;
        let last = host.recorder().last();
        host.recorder().record(Event::ServerStart { server_id: ME }, None, None);
        assert_eq!(host.recorder().last(), last, "nothing is recorded any more");
        let late_task = spawn_pending_task(&host);
        wait_until_set(&late_task).await;
    });
    result.expect("the runtime starts");
}

#[test]
fn ending_an_incarnation_drops_its_tasks() {
    let folder = temp_dir();
    let result = run(async {
        let host = host(&folder, HostOptions::default());
        let task = spawn_pending_task(&host);
        real_tokio::task::yield_now().await;
        assert!(!task.get());
        host.end();
        assert_eq!(host.ended().await, None);
        wait_until_set(&task).await;
    });
    result.expect("the runtime starts");
}

#[test]
fn records_are_written_immediately() {
    let folder = temp_dir();
    let path = folder.path().join("trace.jsonl");
    drop(host(&folder, HostOptions::default()));
    let header = Header {
        schema: SCHEMA,
        run: RunId { name: "a run".to_owned(), seed: 1 },
        kit: "0.1.0".to_owned(),
        servers: vec![ME],
        voters: vec![ME],
        scripted: Vec::new(),
        durability: labrpc::schema::Durability::Real,
    };
    let file = std::fs::File::create(&path).expect("the file can be written");
    let lines = JsonLines::new(file, &header).expect("the file can be written");
    lines.listen(|| {
        let host = host(&folder, HostOptions::default());
        for seq in 1..=100 {
            host.recorder().record(Event::ServerStart { server_id: ME }, None, None);
            let text = std::fs::read_to_string(&path).expect("the file exists");
            let last = text.lines().last().map(|line| read_line(line, false));
            let Some(Ok(Line::Record(record))) = last else { panic!("{last:?}") };
            assert_eq!(record.at, Stamp { node: Node::Server(ME), inc: 2, seq });
        }
    });
    lines.finish().expect("all records were written");
}

#[test]
fn a_sleep_beyond_the_range_of_the_clock_never_ends() {
    let folder = temp_dir();
    let result = run(async {
        let host = host(&folder, HostOptions::default());
        for at in [Duration::MAX, Duration::MAX / 2] {
            assert!(host.sleep_until(at).now_or_never().is_none());
        }
    });
    result.expect("the runtime starts");
}

#[test]
fn a_stub_that_ends_the_incarnation_is_named() {
    let folder = temp_dir();
    let message = run(async {
        let host = host(&folder, HostOptions::default());
        host.spawn(Box::pin(async { labrpc::not_implemented!("lab2a: Vote.") }));
        host.ended().await
    });
    assert_eq!(message.expect("the runtime starts").as_deref(), Some("lab2a: Vote."));
}
