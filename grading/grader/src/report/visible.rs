//! What students may see of their grades.

use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::late_days;
use crate::grades::store::Store;
use crate::runner::seeds;
use labs::error::CliError;

/// Returns the grades without hidden tests. Files for students contain neither the hidden results
/// nor any numbers from which they could be inferred.
pub(super) fn without_hidden(gradebook: &Gradebook) -> Gradebook {
    let mut visible = gradebook.clone();
    for part in visible.rows.iter_mut().flat_map(|row| row.student.parts.values_mut()) {
        part.results.retain(|result| !gradebook.rubric.hidden.contains(&result.test));
    }
    for row in &mut visible.rows {
        row.student.set_ceilings(gradebook.rubric.data_loss);
    }
    visible
}

/// Returns the grades as shown on the students' own pages: without hidden tests, and without the
/// parts of a final run until it is published.
///
/// # Errors
/// Returns an error if the seeds cannot be read.
pub(crate) fn for_students(store: &Store, gradebook: &Gradebook) -> Result<Vec<Row>, CliError> {
    let published = seeds::published(store)?;
    let mut rows = without_hidden(gradebook).rows;
    for row in &mut rows {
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
