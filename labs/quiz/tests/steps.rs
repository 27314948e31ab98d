//! Tests questions about single steps, using the output of an invented core with the fields `a` to
//! `d`.

use super::generated_mutant;
use fastrand::Rng;
use labs::error::CliError;
use labs::files::Files;
use mutator::sources::{GeneratedMutant, Sources};
use mutator::{Kind, Mutant};
use quiz::question::Question;
use quiz::steps::table::Table;
use quiz::steps::value::Value;
use quiz::steps::{Origin, StepQuiz, Version, facts};
use std::collections::BTreeSet;

const STEPS: usize = 12;
/// Versions 1 to 23 each delete a statement on the line with that number, and set two fields to
/// zero. Version 24 is the reference solution.
const REFERENCE: usize = 24;
/// The only step in which the reference solution behaves differently.
const UNUSUAL_STEP: usize = 7;

/// Returns the fields after a step.
fn fields(step: usize, version: usize) -> [usize; 4] {
    let mut fields = [1, 2, 3, 4].map(|field| 10 * step + field);
    match version {
        0 => {}
        REFERENCE => fields[2] += 500 * usize::from(step == UNUSUAL_STEP),
        _ => (fields[version % 4], fields[(version + 1) % 4]) = (0, 0),
    }
    fields
}

/// Returns the program's output for these steps. `hidden_state` is added to one field, like state
/// outside the core.
fn table(steps: &[usize], hidden_state: usize) -> Table {
    let mut lines = Vec::new();
    for step in steps {
        lines.push(format!("step\t{step}\ts1\tCore {{ seen: {step} }}\tInput{step}"));
    }
    for version in 0..=REFERENCE {
        let mut ids = Vec::new();
        for step in steps {
            let [a, b, c, d] = fields(*step, version);
            ids.push(format!("{a}-{b}-{c}-{d}"));
            let core = format!("Core {{ a: {a}, b: {b}, c: {c}, d: {} }}", d + hidden_state);
            lines.push(format!("outcome\t{a}-{b}-{c}-{d}\t{core}\t[]"));
        }
        lines.push(format!("version\t{version}\t{}", ids.join(" ")));
    }
    let mut table = Table::default();
    table.read(
        &lines
            .iter()
            .map(|line| format!("the core's own output\nquiz-steps\t{line}\n"))
            .collect::<String>(),
    );
    table
}

fn quiz(seed: u64, hidden_state: usize) -> StepQuiz {
    let make_version = |line: usize| {
        let mutant = Mutant { kind: Kind::Removed, body: 0, line, at: 0..0, new: String::new() };
        let change = GeneratedMutant {
            function: format!("f{}", line % 3),
            ..generated_mutant("core.rs", "lab2b", mutant)
        };
        Version {
            change,
            origin: if line == REFERENCE { Origin::Reference } else { Origin::Deletion },
        }
    };
    let root = testkit::workspace_root();
    let sources = Sources::read(root, &Files::new()).expect("the workspace lists students' files");
    let replay = Box::new(move |_: &[usize], step| Ok::<_, CliError>(table(&[step], hidden_state)));
    let full_table = table(&Vec::from_iter(0..STEPS), 0);
    StepQuiz::new(sources, (1..=REFERENCE).map(make_version).collect(), full_table, replay, seed)
}

fn ask(quiz: &mut StepQuiz, number: usize) -> Question {
    quiz.question(number).expect("the core is deterministic").expect("there are enough steps")
}

/// Returns the number that follows this text.
fn number_after(text: &str, prefix: &str) -> Option<usize> {
    text.split_once(prefix)?
        .1
        .split(|character: char| !character.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}

/// Whether every statement about a field in this text is true after the step.
fn is_true(text: &str, step: usize, version: usize) -> bool {
    let mut labeled_fields =
        ["`a`: ", "`b`: ", "`c`: ", "`d`: "].into_iter().zip(fields(step, version));
    labeled_fields.all(|(label, value)| {
        number_after(text, label).is_none_or(|labeled_fields| labeled_fields == value)
    })
}

#[test]
fn exactly_one_choice_is_correct() {
    let mut positions = BTreeSet::new();
    for seed in 0..30 {
        let mut quiz = quiz(seed, 0);
        for number in 1..=5 {
            let question = ask(&mut quiz, number);
            let step = number_after(&question.before, "seen: ").expect("the state is shown");
            let deleted_line = number_after(&question.text, "core.rs:").unwrap_or(0);
            let is_correct = |text: &str| match number_after(text, "core.rs:") {
                Some(deleted) => {
                    is_true(&question.text, step, 0) && !is_true(&question.text, step, deleted)
                }
                None => is_true(text, step, deleted_line),
            };
            let correct_indexes = (0..question.choices.len())
                .filter(|index| is_correct(&question.choices[*index].text));
            assert_eq!(Vec::from_iter(correct_indexes), [question.right], "{question:#?}");
            positions.insert(question.right);
        }
    }
    assert_eq!(positions.len(), 5, "the correct choice can be in any position");
}

#[test]
fn first_question_targets_reference_difference_and_others_vary() {
    for seed in 0..10 {
        let mut quiz = quiz(seed, 0);
        let questions = [1, 2, 3].map(|number| ask(&mut quiz, number));
        let steps = questions.each_ref().map(|question| number_after(&question.before, "seen: "));
        assert_eq!(steps[0], Some(UNUSUAL_STEP));
        assert!(
            questions[0]
                .choices
                .iter()
                .any(|choice| choice.why.contains("the reference solution's version of f0"))
        );
        assert_eq!(BTreeSet::from(steps).len(), 3);
        let lines =
            [&questions[1].lines[0], &questions[2].text].map(|text| number_after(text, "core.rs:"));
        assert_eq!(
            BTreeSet::from(lines.map(|line| line.map(|line| line % 3))),
            [Some(1), Some(2)].into()
        );
    }
}

#[test]
fn no_question_is_asked_if_the_outcome_depends_on_hidden_state() {
    let error = quiz(1, 1).question(1).expect_err("every replay differs").to_string();
    assert!(error.contains("behaves differently when the same step is repeated"), "{error}");
}

#[test]
fn an_outcome_is_split_into_facts() {
    let core = "Core { term: 2, peers: {s2: Peer { next: 4, sent: Some(0) }}, log: Log { base: (1, \
                1), entries: [Entry { term: 2, command: None }], changes: [], members: [] } }";
    let effects = "[SetTimer(Quorum, 1..=2), SetTimer(Election, 1..=2), Write(Hard(Hard \
                   { term: 2, vote: None })), Send { to: s2, req: Vote(VoteArgs { term: 2 }), now: \
                   false }]";
    let facts = facts::from_outcome(&Value::parse(core), &Value::parse(effects));
    for (label, value, depends_on_design) in [
        ("`term`", "2", false),
        ("`peers[s2].sent`", "0", true),
        ("terms of the entries in `log`", "2", false),
        ("requests sent to s3", "none", true),
        ("`term` in the Vote to s2", "2", true),
        ("timers set", "Election, Quorum", true),
        ("order of effects", "Write, Send", true),
    ] {
        assert_eq!(
            (facts[label].value.as_str(), facts[label].depends_on_design),
            (value, depends_on_design)
        );
    }
    let log = Value::parse(core).field("log").map(Value::to_string);
    assert_eq!(log.as_deref(), Some("base (1, 1), then [2: t2 no-op]"));
    assert!(Value::parse("Part { at: (0, 0), data: [] }").is_empty());
    assert!(["Some(0)", "[0]", "{s1: 0}"].iter().all(|text| !Value::parse(text).is_empty()));
}

#[test]
fn the_state_shows_variants_whose_fields_are_empty() {
    let mut table = Table::default();
    table.read(
        "quiz-steps\tstep\t0\ts1\tCore { role: Candidate { votes: {} }, transfer: Transfer { \
         phase: Probe { next: 0 } }, log: Log { base: (0, 0), entries: [] }, reads: Reads { now: \
         [] } }\tTimer(Election)",
    );
    let state = table.steps[0].format();
    for expected in ["Candidate", "Probe", "empty or zero: log, reads\n"] {
        assert!(state.contains(expected), "{state}");
    }
}

#[derive(Debug)]
#[allow(dead_code, reason = "only printed")]
enum Shape {
    Text(String),
    List(Vec<Shape>),
    Named { left: Box<Shape>, right: (i8, Box<Shape>) },
}

fn random_text(rng: &mut Rng) -> String {
    (0..rng.usize(..12))
        .filter_map(|_| rng.choice("a1 é,:\"\\()[]{}".chars().collect::<Vec<_>>()))
        .collect()
}

fn random_shape(rng: &mut Rng, depth: u8) -> Shape {
    let random_child = |rng: &mut Rng| random_shape(rng, depth + 1);
    match if depth > 3 { 0 } else { rng.u8(..3) } {
        0 => Shape::Text(random_text(rng)),
        1 => Shape::List((0..rng.usize(..3)).map(|_| random_child(rng)).collect()),
        _ => Shape::Named {
            left: Box::new(random_child(rng)),
            right: (rng.i8(..), Box::new(random_child(rng))),
        },
    }
}

#[test]
fn debug_output_is_parsed_without_loss_and_other_text_never_panics() {
    let mut rng = Rng::with_seed(1);
    for _ in 0..1_000 {
        let text = format!("{:?}", random_shape(&mut rng, 0));
        let value = Value::parse(&text);
        assert!(matches!(value, Value::Group { .. }), "{text}");
        assert_eq!(value.to_string().replace(' ', ""), text.replace(' ', ""));
        Value::parse(&random_text(&mut rng)).to_string();
    }
    let deeply_nested = "[".repeat(100_000);
    assert_eq!(Value::parse(&deeply_nested), Value::Atom(deeply_nested));
}
