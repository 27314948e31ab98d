//! Plays one term, and compares `grades.json` with the model after every run.

use super::machines::Machines;
use super::model::{Ambiguity, Expected, Model};
use super::term::{Action, Term, local};
use super::{generator, schedule, staff};
use crate::support::write_file;
use anyhow::{Context, ensure};
use serde_json::Value;
use std::collections::BTreeSet;

/// Plays a term in the current directory, and returns its ambiguities.
pub(super) fn play(seed: u64) -> anyhow::Result<BTreeSet<Ambiguity>> {
    let rng = &mut fastrand::Rng::with_seed(seed);
    let term = generator::invent(rng);
    let steps = schedule::invent(rng, &term);
    write_file("term.txt", format!("{term:#?}\n{steps:#?}\n"));

    let mut machines = Machines::of_term(seed);
    let mut model = Model::new(&term);
    for step in &steps {
        let context = || format!("{:?}, {:?} at {}", term.platform, step.action, local(step.time));
        println!("# {}", context());
        model.apply(step);
        staff::perform(&term, step, machines.as_mut()).with_context(context)?;
        if let Action::Run(_) = step.action {
            compare(&term, &model).with_context(context)?;
        }
    }
    decide(&term, &model).with_context(|| format!("{:?}, after the decisions", term.platform))?;
    if let Some(machines) = &mut machines
        && std::fs::exists("machines")?
    {
        machines.merge("grades").context("a merge after the decisions")?;
    }
    Ok(model.students.into_iter().flat_map(|student| student.ambiguities).collect())
}

/// Returns each student's row. Fails if there is any other.
fn rows(term: &Term, model: &Model<'_>) -> anyhow::Result<Vec<Value>> {
    let mut grades: Value = serde_json::from_slice(&std::fs::read("grades/grades.json")?)?;
    let rows = grades["students"].as_array_mut().context("the grades have no students")?;
    let mut ordered = Vec::new();
    for student in &term.students {
        let position = rows.iter().position(|row| row["id"] == student.id);
        ordered.push(rows.remove(position.with_context(|| format!("{} has no row", student.id))?));
    }
    // Without `import`, an upload that is credited to nobody is graded under its own name.
    if model.has(Ambiguity::Namesake) {
        let first_name = term.students[0].name.split(' ').next().unwrap_or_default().to_lowercase();
        rows.retain(|row| !row["id"].as_str().is_some_and(|id| id.starts_with(&first_name)));
    }
    ensure!(rows.is_empty(), "{} has a row, but is not a student", rows[0]["id"]);
    Ok(ordered)
}

/// Returns the flags and the tests that are not graded.
fn questions(row: &Value) -> Vec<String> {
    let by_part = |field: &str| row[field].as_object().into_iter().flat_map(|parts| parts.values());
    let flags = by_part("flags").filter_map(Value::as_array).flatten();
    let results = by_part("parts").filter_map(|part| part["results"].as_array()).flatten();
    let ungraded = results.filter(|result| result["status"] == "not-graded");
    flags.chain(ungraded).map(Value::to_string).collect()
}

fn compare(term: &Term, model: &Model<'_>) -> anyhow::Result<()> {
    for (row, expected) in rows(term, model)?.iter().zip(&model.students) {
        match questions(row).first() {
            Some(question) => ensure!(
                !expected.ambiguities.is_empty(),
                "nothing about {} is ambiguous, but staff are asked: {question}",
                row["id"]
            ),
            None => compare_total(row, expected, expected.best[0].total())?,
        }
    }
    Ok(())
}

/// Requires a total from `lowest` to the model's, in hundredths of a point.
fn compare_total(row: &Value, expected: &Expected, lowest: i64) -> anyhow::Result<()> {
    let total = row["points"]["total"]["points"].as_f64().context("a row has no total")?;
    let Expected { best, candidates, ambiguities, .. } = expected;
    let wanted = best[0].total() as f64 / 100.0;
    ensure!(
        (lowest..=best[0].total()).contains(&((total * 100.0).round() as i64)),
        "{} has {total} points instead of {wanted}; the model has {ambiguities:?}, and {:?} from {candidates:?}",
        row["id"],
        best[0]
    );
    Ok(())
}

/// Answers the questions by the usual rules. The totals must then be the model's, so a question
/// cannot hide a mistake.
fn decide(term: &Term, model: &Model<'_>) -> anyhow::Result<()> {
    for (student, expected) in model.students.iter().enumerate() {
        // These need other input, not a decision.
        let wrong_input = [Ambiguity::Namesake, Ambiguity::StaleTimes, Ambiguity::TwoLists].into();
        if expected.ambiguities.is_empty() || !expected.ambiguities.is_disjoint(&wrong_input) {
            continue;
        }
        let mut answers = BTreeSet::new();
        while let Some(command) = next_answer(&rows(term, model)?[student]) {
            ensure!(answers.insert(command.clone()), "`{command}` did not settle its question");
            staff::grade(&command)?;
        }
        // `lower` gives up the superseded versions that staff were asked about.
        compare_total(&rows(term, model)?[student], expected, expected.current_total)?;
    }
    Ok(())
}

fn next_answer(row: &Value) -> Option<String> {
    let id = row["id"].as_str()?;
    let (part, flags) = row["flags"].as_object()?.iter().next()?;
    Some(match flags[0]["concern"].as_str() {
        Some("lower") => format!("settle {id} lower --part {part}"),
        Some("match") => format!("settle {id} zero --part {part}"),
        _ => format!("choose {id} {part}"),
    })
}
