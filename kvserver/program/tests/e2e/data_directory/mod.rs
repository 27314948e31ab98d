//! Treats the data directory as operators do. Each row of the table creates a cluster, stops one
//! server, damages one of its files or directories, and starts it again.
//!
//! `RAFTLAB_ROWS=TEXT` selects the rows whose names contain this text.

mod files;
mod machines;
mod remnants;

use files::{Content, Files};
use kv_fixture::wait_for;
use machines::{Machines, Setup};
use std::collections::BTreeSet;
use std::panic::catch_unwind;
use std::path::Path;
use std::sync::Mutex;
use std::{env, fmt, fs, thread};

/// Rows mostly wait for timers.
const CONCURRENT_ROWS: usize = 6;
/// A segment with no more content than this is a spare one.
const SEGMENT_HEADER_BYTES: usize = 4096;

#[derive(Clone, Copy, Debug)]
enum Damage {
    Removed,
    Emptied,
    Zeroed,
    Halved,
    /// What remains may look like another name or ID.
    CutInFirstLine,
    /// What remains may look like a complete file.
    CutAfterFirstLine,
    Older,
    Foreign,
}

impl Damage {
    /// The kinds that leave a file in place, but with less content.
    const PARTIAL: [Damage; 5] = [
        Damage::Emptied,
        Damage::Zeroed,
        Damage::Halved,
        Damage::CutInFirstLine,
        Damage::CutAfterFirstLine,
    ];

    /// Returns what remains of a file. Cuts by lines apply only to formats of our own.
    fn apply(self, path: &Path, content: &Content) -> Content {
        let has_lines = path.extension().is_none_or(|extension| extension == "yaml");
        let first_line = content.start.split_inclusive(|byte| *byte == b'\n').next();
        match self {
            Damage::Emptied => Content::default(),
            Damage::Zeroed => content.zeroed(),
            Damage::Halved => content.truncated(content.start.len() / 2),
            Damage::CutInFirstLine if has_lines => content.truncated(2),
            Damage::CutAfterFirstLine if has_lines => {
                content.truncated(first_line.unwrap_or_default().len())
            }
            _ => content.clone(),
        }
    }
}

struct Row {
    setup: Setup,
    server: usize,
    /// See [`files::pattern`].
    pattern: String,
    damage: Damage,
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} s{} {} {:?}", self.setup, self.server, self.pattern, self.damage)
    }
}

#[derive(Debug)]
enum Outcome {
    Rejoined,
    Refused(String),
}

/// A running cluster with one stopped server.
struct Stopped {
    machines: Machines,
    current: Files,
    /// From before a restart, a snapshot, some writes and, if servers join, the third member.
    older: Files,
    /// The files of s3.
    foreign: Files,
}

impl Stopped {
    fn new(setup: Setup, server: usize) -> Stopped {
        let mut machines = Machines::new(setup);
        let older = write_and_stop(&mut machines, server);
        machines.run(server);
        machines.run(3);
        let foreign = write_and_stop(&mut machines, 3);
        machines.run(3);
        let current = write_and_stop(&mut machines, server);
        machines.write(3);
        Stopped { machines, current, older, foreign }
    }

    /// Returns the files that the damage leaves in `target`.
    fn damaged(&self, target: &Path, damage: Damage) -> Files {
        match damage {
            Damage::Emptied if self.current.contains_key(target) => {
                [(target.to_owned(), Content::default())].into()
            }
            Damage::Emptied | Damage::Removed => Files::new(),
            Damage::Older => files::counterpart(&self.older, target),
            Damage::Foreign => files::counterpart(&self.foreign, target),
            Damage::Zeroed
            | Damage::Halved
            | Damage::CutInFirstLine
            | Damage::CutAfterFirstLine => {
                let mut files = files::counterpart(&self.current, target);
                for (path, content) in &mut files {
                    *content = damage.apply(path, content);
                }
                files
            }
        }
    }
}

/// Leaves one write in a snapshot, and one only in the log.
fn write_and_stop(machines: &mut Machines, server: usize) -> Files {
    machines.write(server);
    machines.kv(server, "snapshot");
    machines.write(server);
    machines.stop(server);
    files::read(&machines.home(server))
}

/// Returns a row for each damage that changes a file. A real server provides the list of files, so
/// a new kind of file cannot be forgotten.
fn rows(setup: Setup, server: usize) -> Vec<Row> {
    let stopped = Stopped::new(setup, server);
    let paths = stopped.current.keys().flat_map(|path| path.ancestors());
    let patterns: BTreeSet<_> = paths.map(files::pattern).filter(|name| !name.is_empty()).collect();

    let mut rows = Vec::new();
    for pattern in patterns {
        let target = files::find(&stopped.current, &pattern).expect("the file was listed");
        for damage in
            [Damage::Removed, Damage::Older, Damage::Foreign].into_iter().chain(Damage::PARTIAL)
        {
            if stopped.damaged(target, damage) != files::counterpart(&stopped.current, target) {
                rows.push(Row { setup, server, pattern: pattern.clone(), damage });
            }
        }
    }
    rows
}

fn check(row: &Row) -> Outcome {
    let server = row.server;
    let stopped = Stopped::new(row.setup, server);
    let home = stopped.machines.home(server);
    let target = files::find(&stopped.current, &row.pattern).expect("every run has the same files");
    files::replace(&home, target, &stopped.damaged(target, row.damage));
    if matches!(row.damage, Damage::Emptied) && !home.join(target).exists() {
        fs::create_dir(home.join(target)).expect("a directory");
    }
    let before = files::read(&home);

    // With nothing left, only this setting tells the first server that its cluster exists.
    let mut machines = stopped.machines;
    if before.is_empty() && row.setup != Setup::Certificates && server == 1 {
        let join = format!(" --cluster-join={}", machines.address(3));
        machines.options.entry(server).or_default().push_str(&join);
    }

    machines.start(server);
    let outcome = wait_for("the server rejoins or refuses", || observe(&mut machines, server));
    match &outcome {
        Outcome::Rejoined => assert_can_lead(&mut machines, server),
        Outcome::Refused(message) => assert_has_remedy(message),
    }
    machines.write(3);
    machines.assert_complete(&machines.kv(3, "list"));

    machines.programs.clear();
    assert_nothing_is_destroyed(&before, &files::read(&home), &outcome);
    outcome
}

/// Returns the outcome once it is known. Until then, reads may fail, but must not be stale.
fn observe(machines: &mut Machines, server: usize) -> Option<Outcome> {
    let program = machines.programs.get_mut(&server).expect("the server was started");
    let status = program.exit_status();
    let lines = program.output_lines();
    if let Some(status) = status {
        assert!(matches!(status.code(), Some(1 | 2)), "the server ended with {status}");
        return Some(Outcome::Refused(lines.last().cloned().unwrap_or_default()));
    }
    if lines.is_empty() {
        return None;
    }

    if let (Some(0), list, _) = machines.try_kv(server, "list") {
        machines.assert_complete(&list);
    }
    if machines.is_ready(server) {
        return Some(Outcome::Rejoined);
    }
    // A server that its peers reject keeps running, so that `kv status` can show the reason.
    // Without any data, it only warns, because it still waits for a cluster.
    let is_refusal = |line: &String| {
        line.contains(" ERROR ") || (line.contains(" WARN ") && line.contains("has lost its data"))
    };
    lines.into_iter().find(is_refusal).map(Outcome::Refused)
}

/// Makes the cluster depend on the server, and on its copy of the data.
fn assert_can_lead(machines: &mut Machines, server: usize) {
    machines.kv(3, &format!("cluster transfer s{server}"));
    machines.programs.retain(|other, _| [server, 3].contains(other));
    machines.write(server);
    machines.assert_complete(&machines.kv(server, "list"));
}

fn assert_has_remedy(message: &str) {
    let text = message.to_lowercase();
    let remedies =
        ["replace", "restore", "delete", "correct ", "copy th", "copy it", "move ", "run `", "`--"];
    assert!(remedies.iter().any(|remedy| text.contains(remedy)), "no remedy: {message}");
}

/// Keys and certificates always stay. Only a server that has rejoined may discard data.
fn assert_nothing_is_destroyed(before: &Files, after: &Files, outcome: &Outcome) {
    for (path, content) in before {
        let must_stay = match path.extension().and_then(|extension| extension.to_str()) {
            Some("pem") => true,
            Some("segment") if content.start.len() <= SEGMENT_HEADER_BYTES => false,
            Some("segment" | "snapshot") => matches!(outcome, Outcome::Refused(_)),
            _ => false,
        };
        let is_kept = after.values().any(|file| file.start.starts_with(&content.start));
        assert!(is_kept || !must_stay, "{} was destroyed: {outcome:?}", path.display());
    }
}

#[test]
fn a_server_names_the_file_that_it_misses() {
    let pattern = "kv-data/ID/identity".to_owned();
    let outcome = check(&Row { setup: Setup::Tokens, server: 1, pattern, damage: Damage::Removed });
    let Outcome::Refused(message) = outcome else { panic!("the server has rejoined") };
    assert!(message.contains("identity: the file is missing"), "{message}");
}

#[test]
#[ignore = "creates hundreds of clusters; the nightly step `store-files` runs it"]
fn every_damage_to_every_file() {
    let clusters =
        [(Setup::Tokens, 1), (Setup::Tokens, 2), (Setup::Certificates, 1), (Setup::Plain, 1)];
    let filter = env::var("RAFTLAB_ROWS").unwrap_or_default();
    let mut table: Vec<_> =
        clusters.into_iter().flat_map(|(setup, server)| rows(setup, server)).collect();
    table.retain(|row| row.to_string().contains(&filter));
    assert!(!table.is_empty(), "no row matches {filter:?}");

    let queue = Mutex::new(table.iter());
    let next_row = || queue.lock().expect("no thread panics with the lock").next();
    let work = || {
        let mut failed = Vec::new();
        while let Some(row) = next_row() {
            match catch_unwind(|| check(row)) {
                Ok(outcome) => println!("{row}: {outcome:?}"),
                Err(_) => {
                    println!("{row}: FAILED");
                    failed.push(row.to_string());
                }
            }
        }
        failed
    };
    let failed: Vec<_> = thread::scope(|scope| {
        let workers = [(); CONCURRENT_ROWS].map(|()| scope.spawn(work));
        workers.into_iter().flat_map(|worker| worker.join().expect("panics are caught")).collect()
    });
    assert!(failed.is_empty(), "{} of {} rows failed: {failed:#?}", failed.len(), table.len());
}
