//! What students may see of their grades.

use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::late_days;
use crate::grades::record::{Status, TestResult};
use crate::grades::store::Store;
use crate::runner::{hidden, seeds};
use labs::error::CliError;
use std::collections::BTreeSet;

/// Returns the grades without hidden tests. Files for students contain neither the hidden results
/// nor any numbers from which they could be inferred.
pub(super) fn without_hidden(gradebook: &Gradebook) -> Gradebook {
    let mut visible = gradebook.clone();
    for row in &mut visible.rows {
        remove_hidden(row);
    }
    visible
}

fn remove_hidden(row: &mut Row) {
    for part in row.student.parts.values_mut() {
        part.results.retain(|result| !row.rubric.hidden.contains(&result.test));
    }
    row.student.set_ceilings(row.rubric.data_loss);
}

/// Returns a grade in which the [returned](hidden) secret tests have numbers instead of names, and
/// no reports. Its rubric lists only those hidden tests that the grade still contains.
pub(crate) fn disguise(row: &Row, returned: &BTreeSet<String>) -> Row {
    let mut row = row.clone();
    for (name, part) in &mut row.student.parts {
        let secret = part.results.iter_mut().filter(|result| returned.contains(&result.test));
        for (number, result) in (1..).zip(secret) {
            let test = format!("{name}_secret_test_{number}");
            if let Some(ceiling) = &mut part.ceiling
                && ceiling.test == result.test
            {
                ceiling.test.clone_from(&test);
            }

            // Pages present equal reasons as one problem, so each names its test. The cause stays,
            // because caps depend on it. No page or export of a student shows it.
            let reason = (result.status != Status::Passed)
                .then(|| format!("{test} stays secret, so only its points are shown."));
            *result = TestResult { test, reason, seed: None, report: None, ..result.clone() };
        }
    }
    row.rubric.hidden.retain(|test| row.student.results().any(|result| result.test == *test));
    row
}

/// Returns the grades as shown on the students' own pages: without hidden tests, and without the
/// parts of a final run until it is published.
///
/// # Errors
/// Returns an error if the seeds cannot be read.
pub(crate) fn for_students(store: &Store, gradebook: &Gradebook) -> Result<Vec<Row>, CliError> {
    let published = seeds::published(store)?;
    let returned = hidden::returned(store)?;
    let mut rows: Vec<Row> = gradebook.rows.iter().map(|row| disguise(row, &returned)).collect();
    for row in &mut rows {
        remove_hidden(row);
        let secret_parts: Vec<String> = row
            .student
            .parts
            .iter()
            .filter(|(part, result)| result.conditions.seeds.secret && !published.contains(*part))
            .map(|(part, _)| part.clone())
            .collect();
        row.adjustments.retain(|adjustment| !secret_parts.contains(&adjustment.part));
        row.student.parts.retain(|part, _| !secret_parts.contains(part));
        row.late = late_days::penalties(row);
    }
    Ok(rows)
}
