//! Measures the speed of the judge: `cargo run --release -p tracecheck --example speed [RECORDS
//! [FILE]]`.
//!
//! Generates a five-server run with real disks and the given number of records (one million by
//! default), in which leaders are elected repeatedly and commit one command per round. Judges the
//! run in memory, writes it to a file, and parses and judges that file as `tracecheck check` does.
//! The file is temporary unless FILE is given.

#[allow(dead_code, unused_imports, reason = "the rest is used only by the tests")]
#[path = "../tests/script/mod.rs"]
mod script;

use script::{Entry, Script};
use std::fs::File;
use std::io::{BufReader, BufWriter, Write};
use std::time::{Duration, Instant};
use tracecheck::read::Reader;
use tracecheck::schema::{Event, Header, Node, Record, Role, write_header, write_record};
use tracecheck::{End, Judge, Offline, Verdicts};

const SERVERS: u8 = 5;
/// The number of commands between elections.
const COMMANDS_PER_TERM: u64 = 50;
/// The number of measurements. Only the best is reported.
const TRIES: u32 = 3;

fn judge(header: &Header, records: &[Record]) -> Verdicts {
    let mut judge = Judge::new(header);
    for record in records {
        if let Some(violation) = judge.observe(record) {
            println!("{violation}");
        }
    }
    judge.finish(End::Complete)
}

/// Returns the best of several timings.
fn best_time(mut run: impl FnMut() -> Verdicts) -> Duration {
    let time = || {
        let start = Instant::now();
        let verdicts = run();
        assert_eq!(
            verdicts.overall(),
            tracecheck::Overall::Pass,
            "the run should have no violations: {verdicts:?}"
        );
        start.elapsed()
    };
    std::iter::repeat_with(time).take(TRIES as usize).min().unwrap_or_default()
}

fn report(name: &str, records: usize, elapsed: Duration) {
    let per_record = elapsed.as_nanos() / records as u128;
    println!(
        "{name:<22} {:>8.2} M records/s, {per_record:>5} ns per record",
        records as f64 / elapsed.as_secs_f64() / 1e6
    );
}

fn parse(path: &std::path::Path, mut on_event: impl FnMut(u64, Record)) {
    let file =
        BufReader::with_capacity(1 << 16, File::open(path).expect("the file was just written"));
    let (_, mut reader) = Reader::open(file).expect("the file starts with a header");
    while let Some(next) = reader.next_record() {
        let (line, record) = next.expect("the file is a valid trace");
        on_event(line, record);
    }
}

fn generate_run(count: usize) -> Script {
    let mut script = Script::started(SERVERS).with_real_disks();
    let mut entries: Vec<Entry> = Vec::new();
    while script.records.len() < count {
        let last = entries.last().map_or((0, 0), |(index, term, _)| (*index, *term));
        let term = last.0 / COMMANDS_PER_TERM + 1;
        let leader =
            u8::try_from(term % u64::from(SERVERS)).expect("there are fewer than 256 servers") + 1;
        let others = (1..=SERVERS).filter(|other| *other != leader);
        if last.0.is_multiple_of(COMMANDS_PER_TERM) {
            script.campaign(leader, term);
            for voter in others.clone() {
                script.set(voter, |state| (state.role, state.leader_id) = (Role::Follower, None));
                script.grant(leader, voter, term).recv(leader, voter);
            }
            script.wins(leader, term);
        }
        let entry = (last.0 + 1, term, last.0 + 1_000);
        entries.push(entry);
        script.write(leader, &[entry]).sync(leader);
        let committed = script.state(leader).commit_index as usize;
        for follower in others {
            script.replicate(leader, follower, term, last, &[entry]);
            let commit_index = script.state(follower).commit_index as usize;
            let new = &entries[commit_index.min(committed)..committed];
            script.learn_commit(follower, term, new);
            script.each(new, |script, (index, _, operation)| {
                script.apply(follower, *index, *operation)
            });
        }
        let new = &entries[committed..];
        script.commit(leader, term, new);
        script.each(new, |script, (index, _, operation)| script.apply(leader, *index, *operation));
    }
    let records = script.records.len() as u64;
    script.emit(Node::Run, Event::RunEnd { records, completed: true });
    script
}

fn main() {
    let count = std::env::args().nth(1).and_then(|text| text.parse().ok()).unwrap_or(1_000_000);
    let Script { header, records, .. } = generate_run(count);
    report("judging in memory", records.len(), best_time(|| judge(&header, &records)));
    let output_path = std::env::args().nth(2).map(std::path::PathBuf::from);
    let temporary =
        || std::env::temp_dir().join(format!("raftlab-speed-{}.jsonl", std::process::id()));
    let path = output_path.clone().unwrap_or_else(temporary);
    let mut file = BufWriter::new(File::create(&path).expect("the file should be writable"));
    let mut lines = Vec::new();
    write_header(&header, &mut lines);
    for record in &records {
        write_record(record, &mut lines);
        if lines.len() > 1 << 16 {
            file.write_all(&lines).expect("the file should be writable");
            lines.clear();
        }
    }
    file.write_all(&lines).and_then(|()| file.flush()).expect("the file should be writable");
    let count = records.len();
    drop(records);
    let start = Instant::now();
    parse(&path, |_, _| {});
    report("parsing the file", count, start.elapsed());
    let total = best_time(|| {
        let mut offline = Offline::new(&header);
        parse(&path, |line, record| offline.push(line, record));
        offline.finish(false).0
    });
    report("parsing and judging", count, total);
    let bytes = std::fs::metadata(&path).map_or(0, |metadata| metadata.len());
    println!("the file has {} records and {:.1} MB", count, bytes as f64 / 1e6);
    if output_path.is_none() {
        let _ = std::fs::remove_file(&path);
    }
}
