//! The points that a student could have earned.
//!
//! A row has no results for a part that the student did not hand in, so its maximum is taken from
//! the rest of the class.

use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::record::Points;
use std::collections::BTreeMap;

/// The maximum points of each part on which the class has been graded.
#[derive(Debug)]
pub struct Maxima(BTreeMap<String, f64>);

impl Gradebook {
    /// Returns the maximum points of the graded parts.
    pub fn maxima(&self) -> Maxima {
        let mut maxima = BTreeMap::new();
        for (name, part) in self.rows.iter().flat_map(|row| &row.student.parts) {
            let max: &mut f64 = maxima.entry(name.clone()).or_default();
            *max = max.max(part.results.iter().map(|result| result.worth).sum());
        }
        Maxima(maxima)
    }
}

impl Maxima {
    /// Returns the graded parts, in course order.
    pub(crate) fn parts(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Like [`Row::points`], but the maximum includes the parts that the student has neither handed
    /// in nor been excused from.
    pub(crate) fn points(&self, row: &Row, lab_or_part: &str) -> Points {
        let mut points = row.points(lab_or_part);
        for (part, max) in self.0.iter().filter(|(part, _)| part.starts_with(lab_or_part)) {
            if !row.student.parts.contains_key(part) && !row.member.standing.is_excused(part) {
                points.max += max;
            }
        }
        points
    }

    /// Returns the [points](Self::points) for all labs.
    pub(crate) fn total(&self, row: &Row) -> Points {
        self.points(row, "")
    }

    /// Returns whether a table shows `excused` for a lab or part. For a lab without points, it is
    /// enough that the student is excused from the parts that have been graded.
    pub(crate) fn is_excused(&self, row: &Row, lab_or_part: &str) -> bool {
        let standing = &row.member.standing;
        let mut parts = self.parts().filter(|part| part.starts_with(lab_or_part));
        standing.is_excused(lab_or_part)
            || (standing.has_lower_maximum(lab_or_part)
                && parts.all(|part| standing.is_excused(part))
                && row.points(lab_or_part).points == 0.0)
    }
}
