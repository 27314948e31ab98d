//! Tests that only the compiler decides whether a part's files compile, with a fake compiler.

use labrpc_sim::Stream;
use labs::files::Files;
use labs::graded::compile::{Build, CompileError};
use labs::graded::search::Search;
use labs::points::{Status, Test, TestResult};
use labs::student_files::StudentFiles;
use scenario::line::{Cause, CauseKind};
use std::cell::RefCell;
use std::collections::BTreeMap;

const PARTS: [&str; 5] = ["lab2a", "lab2b", "lab2c", "lab2d", "lab2e"];

/// A set of files. Bit `n` stands for the file of part `n`, which needs the files up to its own.
type Set = u64;
const ALL: Set = 0b11111;

fn path(part: usize) -> String {
    format!("raft/src/{part}.rs")
}

fn list() -> StudentFiles {
    let table = |(index, part)| format!("[[part]]\nlab = '{part}'\nfiles = ['{}']\n", path(index));
    StudentFiles::parse(&String::from_iter(PARTS.iter().enumerate().map(table)))
        .expect("it is valid")
}

fn files(set: Set) -> Files {
    let parts = (0..PARTS.len()).filter(|part| set & (1 << part) != 0);
    parts.map(|part| (path(part), vec![1 << part])).collect()
}

fn set_of(files: &Files) -> Set {
    files.values().map(|bytes| Set::from(bytes[0])).sum()
}

/// An error in each build that has all files of `with` and none of `without`: a typo, two
/// definitions of one name, or a call of a helper in another file.
#[derive(Debug)]
struct Fault {
    with: Set,
    without: Set,
}

/// Reports the first two errors, in the file `location`. The program is the set of its files.
fn compile(faults: &[Fault], set: Set, location: usize) -> Build<Set> {
    let found = faults.iter().filter(|fault| set & (fault.with | fault.without) == fault.with);
    let texts = found.take(2).map(|fault| format!("{}:1: {fault:?}", path(location)));
    let errors = Vec::from_iter(texts.map(|full| CompileError { summary: full.clone(), full }));
    if errors.is_empty() { Build::Built(set) } else { Build::Rejected(errors) }
}

/// Returns each part's build, and how often the compiler has run.
fn build_parts(
    set: Set,
    held: &BTreeMap<String, String>,
    compiler: impl Fn(Set) -> Build<Set>,
) -> ([Build<Set>; 5], usize) {
    let (list, files) = (list(), files(set));
    let runs = RefCell::new(Vec::new());
    let mut search = Search::new(&list, &files, held, |files| {
        runs.borrow_mut().push(set_of(files));
        Ok(compiler(set_of(files)))
    });
    let builds = PARTS.map(|part| {
        let build = search.build_part(part).expect("the starter compiles");
        if let Build::Built(program) = &build {
            assert_eq!(runs.borrow().last(), Some(program), "the program has been overwritten");
        }
        build
    });
    (builds, runs.take().len())
}

#[test]
fn a_part_is_built_with_the_most_files_that_compile_wherever_errors_are_reported() {
    for seed in 0..1000 {
        let mut random = Stream::new(seed, "faults");
        let submitted = random.draw(0..=ALL) | random.draw(0..=ALL);
        let mut faults = Vec::new();
        for _ in 0..random.draw(0..=5) {
            let [first, second]: [Set; 2] = [(); 2].map(|()| 1 << random.draw(0..=4));
            faults.push(match random.draw(0..=3) {
                0 => Fault { with: first, without: 0 },
                1 => Fault { with: first | second, without: 0 },
                _ => Fault { with: first, without: second & !first },
            });
        }
        // The last location is a file of the kit.
        let location = random.draw(0..=5) as usize;
        let compiler = |set| compile(&faults, set, location);

        let (builds, _) = build_parts(submitted, &BTreeMap::new(), compiler);
        for (part, build) in builds.iter().enumerate() {
            let needed = submitted & ((2 << part) - 1);
            let is_allowed = |set: &Set| set & needed == needed && set & !submitted == 0;
            let accepted =
                (0..=ALL).filter(is_allowed).filter(|set| compiler(*set).errors().is_empty());
            let size = match build {
                Build::Built(set) if is_allowed(set) => Some(set.count_ones()),
                Build::Rejected(errors) if !errors.is_empty() => None,
                _ => panic!("seed {seed}, part {part}: {build:?}"),
            };
            assert_eq!(size, accepted.map(Set::count_ones).max(), "seed {seed}, part {part}");
        }
    }
}

#[test]
fn ordinary_submissions_need_few_builds() {
    for (broken, expected) in [(None, 1), (Some(4), 2), (Some(3), 3), (Some(0), 9)] {
        let faults = Vec::from_iter(broken.map(|part| Fault { with: 1 << part, without: 0 }));
        let (_, runs) = build_parts(ALL, &BTreeMap::new(), |set| compile(&faults, set, 0));
        assert_eq!(runs, expected, "{faults:?}");
    }
}

#[test]
fn faults_of_the_machine_or_the_kit_fail_no_part() {
    let killed = Build::Unknown("killed".to_owned());
    let (builds, runs) = build_parts(ALL, &BTreeMap::new(), |_| killed.clone());
    assert!(runs == 1 && builds.iter().all(|build| *build == killed), "{builds:?}");

    let (list, files, held) = (list(), files(ALL), BTreeMap::new());
    let always = [Fault { with: 0, without: 0 }];
    let mut search = Search::new(&list, &files, &held, |_| Ok(compile(&always, 0, 0)));
    let error = search.build_part("lab2a").expect_err("nothing compiles");
    assert!(error.message.starts_with("the starter does not compile"), "{}", error.message);
}

#[test]
fn code_that_calls_a_held_file_waits_for_its_review() {
    let held = BTreeMap::from([(path(4), "held".to_owned())]);
    let helper = [Fault { with: 0b10, without: 0b10000 }];
    let (builds, _) = build_parts(0b1111, &held, |set| compile(&helper, set, 1));
    assert_eq!(builds[0], Build::Built(0b1101));
    assert!(builds[1..].iter().all(|build| *build == Build::Unknown("held".to_owned())));

    // If the stub has the function too, the test runs until it calls it.
    let test = Test::default();
    let kind = CauseKind::NotImplemented;
    let cause = Cause { kind, rule: None, sentence: String::new(), loses_data: false };
    for (part, expected) in [(4, Status::NotGraded), (3, Status::Failed)] {
        let report = Some(format!("not implemented: send ({}:7)", path(part)));
        let result = TestResult { report, ..TestResult::from_cause(&test, &cause, None) };
        assert_eq!(labs::graded::hold_at_stub(result, &held).status, expected);
    }
}
