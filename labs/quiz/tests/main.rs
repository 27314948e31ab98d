//! Tests question generation, using synthetic runs and changes.

mod steps;

use labs::files::{self, Files};
use labs::student_files::{self, OWN_CORE, StudentFiles};
use mutator::sources::{GeneratedMutant, Sources};
use mutator::{Kind, Mutant};
use quiz::changed::{changes_up_to, select_changes};
use quiz::fork::{Fork, choices};
use quiz::what_next::{are_distinct, describe_situation};
use std::collections::BTreeSet;
use std::process::Command;
use tracecheck::schema::{Event, Kind as MessageKind, Node, Record, Role, Server, Stamp, State};

fn vote(server: u8, seq: u64, t_ns: u64, term: u64) -> Record {
    let event =
        Event::VoteConfirm { server_id: Server(server), candidate_server_id: Server(3), term };
    let stamp = Stamp { node: Node::Server(Server(server)), inc: 1, seq };
    Record { at: stamp, cause: None, t_ns, event, state: None, clock: None }
}

#[test]
fn runs_diverge_in_a_step_of_one_server() {
    let original = [vote(1, 1, 10, 1), vote(1, 2, 10, 2), vote(2, 1, 20, 3)];
    // The changed server does something else, or nothing further.
    let other = [vote(1, 2, 10, 7), vote(2, 1, 20, 3)];
    let fork = Fork::at(&original, 1, &other).expect("the runs diverge in one step");
    assert_eq!(fork.outcome(&original[1..]), ["votes for s3 t2"]);
    assert_eq!(fork.outcome(&other), ["votes for s3 t7"]);
    let fork = Fork::at(&original, 1, &[vote(2, 1, 20, 3)]).expect("the runs diverge in one step");
    assert_eq!(fork.outcome(&[vote(2, 1, 20, 3)]), [""; 0]);
    let first = Fork::at(&original, 0, &other).expect("the runs diverge in one step");
    assert_eq!(
        [first.end(&original), fork.end(&original)],
        [1, 1],
        "both records belong to the same step"
    );
    // A difference in timing alone does not belong to any step.
    assert_eq!(Fork::at(&original, 2, &[vote(2, 1, 25, 3)]), None);
}

#[test]
fn question_shows_prior_state_and_trigger_event() {
    let in_term = |term, record: Record| {
        let role = Role::Follower;
        let voted_for = None;
        let leader_id = None;
        let state = State {
            term,
            role,
            voted_for,
            leader_id,
            commit_index: 0,
            last_index: 0,
            last_term: 0,
        };
        Record { state: Some(state), ..record }
    };
    let kind = MessageKind::VoteRequest;
    let event = Event::Recv { kind, from: Server(3), term: 2, armed: Vec::new(), says: None };
    let request = in_term(2, Record { event, ..vote(1, 2, 20, 2) });
    let records = [in_term(1, vote(1, 1, 10, 1)), request, in_term(2, vote(1, 3, 20, 2))];
    let fork = Fork::at(&records, 2, &[vote(2, 1, 30, 2)]).expect("the runs diverge in one step");
    let rendered = describe_situation(fork, &records[..2], &records[2..])
        .expect("the step starts with a message");
    assert!(rendered.starts_with("s1 is a follower in term 1 "), "{rendered}");
    assert!(rendered.ends_with("Now: ← s3 VoteRequest t2."), "{rendered}");
    // Proposals and failed calls are not recorded, so nothing would explain why the server acts.
    assert_eq!(describe_situation(fork, &records[..1], &records[2..]), None);
}

#[test]
fn choices_show_only_differences_and_are_distinct() {
    let outcome = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
    let outcomes = [
        outcome(&["joins", "votes"]),
        outcome(&["joins"]),
        outcome(&["joins", "refuses", "a", "b", "c", "d"]),
    ];
    let texts = choices(&outcomes);
    assert_eq!(texts, ["votes", "none of these", "refuses; a; b; c; …"]);
    assert!(are_distinct(&texts));
    assert!(!are_distinct(&["refuses; a; …".to_owned(), "refuses; a; b".to_owned()]));
}

#[test]
fn two_choices_never_describe_the_same_actions() {
    for (left, right, expected) in [
        ("a; b", "b; a", false),
        // Both are true if the server does all five.
        ("a; b; c; d; …", "a; b; c; e; …", false),
        ("a; b", "a; b; c", true),
        ("a; b", "a; b; c; d; …", true),
    ] {
        assert_eq!(are_distinct(&[left, right].map(str::to_owned)), expected, "{left} / {right}");
    }
}

#[test]
fn similar_questions_about_other_servers_are_detected() {
    let normalize =
        |choices: [&'static str; 2]| quiz::what_next::normalize_choices(choices.into_iter());
    assert_eq!(
        normalize(["commits 2 (t1)", "sends 2 to s1 t1"]),
        normalize(["sends 3 to s5 t4", "commits 13 (t4)"])
    );
    assert_ne!(
        normalize(["commits 2 (t1)", "sends 2 to s1 t1"]),
        normalize(["commits 2 (t1)", "votes for s1 t1"])
    );
}

#[test]
fn a_change_is_shown_as_a_diff() {
    let text = "fn f() {\n    a();\n    b();\n    c();\n}\n";
    let offset = text.find("b();").expect("the text contains it");
    let mutant = Mutant {
        kind: Kind::Removed,
        body: 0,
        line: 3,
        at: offset..offset + 4,
        new: "d();".to_owned(),
    };
    let rendered = quiz::question::diff_with_context(text, &mutant);
    assert_eq!(
        rendered,
        "    fn f() {\n        a();\n  -     b();\n  +     d();\n        c();\n    }\n"
    );
    let change = generated_mutant("raft/src/core/election.rs", "lab2a", mutant);
    assert_eq!(quiz::question::change_location(&change), "election.rs:3");
}

fn generated_mutant(path: &str, lab: &str, mutant: Mutant) -> GeneratedMutant {
    let package = if lab < "lab3" { "raft" } else { "kvserver" };
    GeneratedMutant {
        path: path.to_owned(),
        function: "f".to_owned(),
        lab: lab.to_owned(),
        is_student_code: true,
        package: package.to_owned(),
        block: String::new(),
        mutant,
    }
}

#[test]
fn a_small_part_includes_changes_of_earlier_parts() {
    // Creates this many functions with ten changes each.
    let make_changes = |lab: &str, count: usize| {
        let make_mutant = |number: usize| Mutant {
            kind: Kind::Removed,
            body: number / 10,
            line: number,
            at: number..number,
            new: String::new(),
        };
        (0..count * 10)
            .map(|number| generated_mutant(&format!("{lab}.rs"), lab, make_mutant(number)))
            .collect::<Vec<_>>()
    };
    let changes =
        [make_changes("lab2b", 30), make_changes("lab2c", 4), make_changes("lab3a", 9)].concat();
    let count_in = |changes: &[GeneratedMutant], lab: &str| {
        changes.iter().filter(|change| change.lab == lab).count()
    };
    let small_selection = select_changes(changes.clone(), "lab2c", usize::MAX);
    let expected = (40, 110, 0);
    assert_eq!(
        (
            count_in(&small_selection, "lab2c"),
            count_in(&small_selection, "lab2b"),
            count_in(&small_selection, "lab3a")
        ),
        expected
    );
    // A large part has enough changes of its own. A short quiz needs only some of its functions,
    // each with all of its changes.
    assert_eq!(select_changes(changes.clone(), "lab2b", usize::MAX).len(), 300);
    let limited_selection = select_changes(changes, "lab2b", 45);
    assert_eq!(limited_selection.len(), 50);
    assert!(
        limited_selection.chunks(10).all(|changes| changes
            .iter()
            .all(|change| change.mutant.body == changes[0].mutant.body))
    );
}

/// Returns the functions that students are asked about in a part, if labs 2A to 2C share one file.
fn functions_in_part(path: &str, text: &str, part: &str) -> BTreeSet<String> {
    let list = ["lab2a", "lab2b", "lab2c"]
        .map(|lab| format!("[[part]]\nlab = {lab:?}\nfiles = [{path:?}]\n"))
        .concat();
    let files =
        Files::from([(student_files::PATH.into(), list.into()), (path.into(), text.into())]);
    let dir = tempfile::tempdir().expect("a temporary directory can be created");
    files::write(&files, dir.path()).expect("the files can be written");

    let student_files = StudentFiles::load(dir.path()).expect("the list is valid");
    let sources = Sources::read(dir.path(), &files).expect("the text is valid Rust");
    let mut changes = changes_up_to(&sources, &student_files, part).expect("the part exists");
    changes.retain(|change| change.is_student_code && change.lab == part);
    changes.into_iter().map(|change| change.function).collect()
}

const MARKED_CORE: &str = "// region lab2a: step\nfn step() { a(); }\nfn helper() { b(); }\n";

#[test]
fn an_open_style_core_belongs_to_every_part() {
    for part in ["lab2a", "lab2c"] {
        let functions = functions_in_part(OWN_CORE, MARKED_CORE, part);
        assert_eq!(Vec::from_iter(functions), ["helper", "step"], "{part}");
    }
}

#[test]
fn the_code_that_paper_mode_provides_is_never_changed() {
    const PATH: &str = "raft/src/core/election.rs";
    // Take the provided line and functions from the passages that put them into a starter.
    let root = testkit::workspace_root();
    let passages = std::fs::read_to_string(root.join("labs/paper/solution.toml"));
    let passages = passages.expect("the kit has the passages");
    let (_, block) = passages.split_once("\n/// Provided").expect("they have provided functions");
    let (block, _) = block.split_once("\n}").expect("the block ends");
    let (call, _) = passages.split_once("// provided").expect("they have a provided line");
    let (_, call) = call.rsplit_once('"').expect("it starts its passage");
    let text = format!(
        "impl Core {{\n// region lab2a: lead\nfn lead(&mut self) {{\n{call}// provided\na();\n}}\n}}\n\
         /// Provided{block}\n}}\nfn helper() {{\nb();\n}}\n"
    );

    let sources = Sources::read(root, &Files::from([(PATH.into(), text.clone().into())]));
    let sources = sources.expect("the text is valid Rust");
    let student_files = StudentFiles::load(root).expect("the list is valid");
    let changes = changes_up_to(&sources, &student_files, "lab2a").expect("the part exists");
    let lines = changes.iter().filter_map(|change| text.lines().nth(change.mutant.line - 1));
    assert_eq!(BTreeSet::from_iter(lines), ["a();", "b();"].into());
}

#[test]
fn comments_that_are_not_valid_markers_are_ignored() {
    for comment in ["// region: helpers\n", "// region lab2a: a deleted function\nstruct S;\n"] {
        let text = format!("{comment}{MARKED_CORE}");
        let functions = functions_in_part("raft/src/core/election.rs", &text, "lab2a");
        assert_eq!(Vec::from_iter(functions), ["step"], "{comment}");
    }
}

#[test]
fn a_bug_is_never_planted_in_an_existing_directory() {
    let dir = tempfile::tempdir().expect("a temporary directory can be created");
    let file = dir.path().join("core.rs");
    std::fs::write(&file, "correct").expect("the file can be written");
    let copy = Files::from([("core.rs".into(), "wrong".into())]);
    for folder in ["missing/..", "."] {
        assert!(quiz::hunt::write_copy(&copy, &dir.path().join(folder)).is_err(), "{folder}");
        assert_eq!(std::fs::read(&file).expect("the file exists"), b"correct");
    }
    quiz::hunt::write_copy(&copy, &dir.path().join("new/copy")).expect("the directory is new");
}

#[test]
fn unsupported_parts_are_refused_before_anything_is_built() {
    let hunt = &testkit::built_program("hunt");
    let quiz = &testkit::built_program("quiz");
    for (program, arguments, expected) in [
        (hunt, "lab2b --reveal", "this needs Rust source"),
        (hunt, "lab9 --reveal", "available parts"),
        (quiz, "lab2b --script", "this needs Rust source"),
        (quiz, "lab1 --script", "does not support scripts"),
        (quiz, "lab1 --page", "--page is not available"),
    ] {
        let mut command = Command::new(program);
        command.args(arguments.split(' ')).current_dir(testkit::workspace_root());
        command.env(scenario::external::COMMAND_VAR, "python3 core.py");
        let output = command.output().expect("the program starts");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains(expected), "{arguments}: {stderr}");
    }
}
