//! Writes the grades of a class as a terminal table, as JSON, and as pages. `spreadsheet` writes
//! them as CSV.

use crate::grades::gradebook::{Gradebook, Member, Row};
use crate::grades::late_days::LateDays;
use crate::grades::ledger::Ledger;
use crate::grades::record::{
    FORMAT_VERSION, PartResult, Points, Student, TestResult, format_points, lab, labs,
};
use crate::grades::store::Store;
use crate::page;
use crate::people::{ADJUSTMENTS, Adjustment};
use crate::report::spreadsheet;
use crate::report::visible::{for_students, without_hidden};
use labs::error::CliError;
use raftlab_table::{LEFT, RIGHT};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The contents of `grades.json`: everything except the failure reports, which are in the students'
/// own files.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Grades {
    /// The version of the format.
    pub format: u32,
    /// Why the grades are incomplete or stale.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub caveats: Vec<String>,
    /// All students.
    pub students: Vec<StudentGrades>,
}

/// A student's grades.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StudentGrades {
    /// The student.
    #[serde(flatten)]
    pub member: Member,
    /// The points for each lab, each part and the `total`, including adjustments and penalties.
    pub points: BTreeMap<String, Points>,
    /// Manual adjustments, already included in the points.
    pub adjustments: Vec<Adjustment>,
    /// The student's late days, if the course has a late-day budget.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub late_days: Option<LateDays>,
    /// Why the grades are incomplete or stale.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub caveats: Vec<String>,
    /// The results of each part, without reports.
    pub parts: BTreeMap<String, PartResult>,
}

/// The file that holds all students' grades.
const GRADES_FILE: &str = "grades.json";
/// The same file as it was before a run, until that run has reported what it changed.
const BASELINE_FILE: &str = "grades-before-run.json";
const STAFF_PAGE: &str = "staff.html";
/// The folder with the students' pages.
pub(crate) const PAGES_DIR: &str = "reports";

/// Returns the file name of each row's page. Two IDs may differ only in characters that are not
/// allowed in file names.
pub(crate) fn page_names(rows: &[Row]) -> Vec<String> {
    let mut taken = BTreeSet::new();
    let mut names = Vec::new();
    for row in rows {
        let mut name = file_name(&row.member.id);
        while taken.contains(&name.to_lowercase()) {
            name.push('_');
        }
        taken.insert(name.to_lowercase());
        names.push(format!("{name}.html"));
    }
    names
}

/// Writes the ledger, `grades.json`, `grades.csv` and the pages. Returns the grades.
///
/// # Errors
/// Returns an error if a file cannot be read or written.
pub fn write(store: &Store) -> Result<Gradebook, CliError> {
    let gradebook = Gradebook::load(store)?;
    Ledger::record(store, &gradebook.rows)?;

    let grades = Grades {
        format: FORMAT_VERSION,
        caveats: gradebook.caveats.clone(),
        students: gradebook.rows.iter().map(student_grades).collect(),
    };
    store.write_json(&store.path.join(GRADES_FILE), &grades)?;
    store.write(&store.path.join("grades.csv"), &spreadsheet::csv(&gradebook)?)?;
    write_pages(store, &gradebook)?;
    Ok(gradebook)
}

/// Writes the pages for the class, the staff and each student.
fn write_pages(store: &Store, gradebook: &Gradebook) -> Result<(), CliError> {
    let visible = without_hidden(gradebook);
    store.write(&store.path.join("class.html"), page::class(&visible).as_bytes())?;

    let names = page_names(&visible.rows);
    let links: Vec<String> = names.iter().map(|name| format!("{PAGES_DIR}/{name}")).collect();
    store.write(&store.path.join(STAFF_PAGE), page::staff(gradebook, &links).as_bytes())?;

    for (row, name) in for_students(store, gradebook)?.iter().zip(names) {
        let path = store.path.join(PAGES_DIR).join(name);
        store.write(&path, page::student(row, !row.rubric.hidden.is_empty()).as_bytes())?;
    }
    Ok(())
}

/// Converts an ID to a file name. A class list may contain any text as an ID.
pub fn file_name(id: &str) -> String {
    let name = id.replace(|ch: char| !ch.is_alphanumeric() && !"-_.@+".contains(ch), "_");
    if name.starts_with('.') { format!("_{name}") } else { name }
}

fn student_grades(row: &Row) -> StudentGrades {
    let parts = row.student.parts.keys().flat_map(|part| [part.as_str(), lab(part)]);
    let names: BTreeSet<&str> = parts.collect();
    let mut points: BTreeMap<String, Points> =
        names.into_iter().map(|name| (name.to_owned(), row.points(name))).collect();
    points.insert("total".to_owned(), row.total());

    let mut parts = row.student.parts.clone();
    for result in parts.values_mut().flat_map(|part| &mut part.results) {
        result.report = None;
    }

    StudentGrades {
        member: row.member.clone(),
        points,
        adjustments: row.adjustments.clone(),
        late_days: row.late_days.clone(),
        caveats: row.caveats.clone(),
        parts,
    }
}

/// Returns the grades as last written, or an empty list if there are none. Later manual edits to
/// other files are not reflected.
///
/// # Errors
/// Returns an error if they cannot be read.
pub fn load_previous(store: &Store) -> Result<Vec<Row>, CliError> {
    load_rows(store, GRADES_FILE)
}

/// Keeps the current grades for [`take_baseline`], unless an interrupted run has done so. A run's
/// first step marks grades as pending, which would hide whose points it lowers.
pub(crate) fn keep_baseline(store: &Store) -> Result<(), CliError> {
    let path = store.path.join(BASELINE_FILE);
    if path.exists() {
        return Ok(());
    }
    let students = load_previous(store)?.iter().map(student_grades).collect();
    store.write_json(&path, &Grades { format: FORMAT_VERSION, caveats: Vec::new(), students })
}

/// Returns the grades from before the run that has just finished.
pub(crate) fn take_baseline(store: &Store) -> Result<Vec<Row>, CliError> {
    let rows = load_rows(store, BASELINE_FILE)?;
    // If the file stays, the next run merely lists the same changes again.
    let _ = std::fs::remove_file(store.path.join(BASELINE_FILE));
    Ok(rows)
}

fn load_rows(store: &Store, file: &str) -> Result<Vec<Row>, CliError> {
    // If the file is damaged, the same data can be read from the students' files.
    let Ok(grades) = store.read_json::<Grades>(file) else {
        return Ok(Gradebook::load(store)?.rows);
    };
    Ok(grades.into_iter().flat_map(|grades| grades.students).map(restore_row).collect())
}

/// Converts written grades back to a row.
fn restore_row(graded: StudentGrades) -> Row {
    let StudentGrades { member, points, adjustments, late_days, caveats, parts } = graded;
    let student = Student { id: member.submission.clone().unwrap_or_default(), parts };
    let mut row = Row { member, student, adjustments, late_days, caveats, ..Row::default() };

    // The file does not list the penalties, but its points include them.
    for part in row.member.late.keys() {
        let penalty = match points.get(part) {
            Some(written) => row.points(part).points - written.points,
            None => 0.0,
        };
        row.late.insert(part.clone(), penalty);
    }
    row
}

/// Returns the terminal table: one line per student, with the points for each lab and the first
/// problem.
pub fn table(gradebook: &Gradebook) -> String {
    let labs = labs(gradebook.rows.iter().map(|row| &row.student));
    let mut header = vec!["student".to_owned()];
    header.extend(labs.iter().map(|lab| gradebook.lab_title(lab)));
    header.push("first problem".to_owned());

    let mut rows = vec![header];
    for row in &gradebook.rows {
        let mut cells = vec![one_line(&row.member)];
        for lab in &labs {
            if row.member.standing.is_excused(lab) {
                cells.push("excused".to_owned());
            } else {
                cells.push(row.points(lab).format_short());
            }
        }
        cells.push(match &row.member.submission {
            None => "no submission".to_owned(),
            Some(_) => row.student.first_problem().map(describe_problem).unwrap_or_default(),
        });
        rows.push(cells);
    }

    let columns = [vec![LEFT], vec![RIGHT.at_least(6); labs.len()], vec![LEFT]].concat();
    let mut out = raftlab_table::render(&columns, &rows);
    if gradebook.rows.iter().any(Row::needs_review) {
        out.push_str(
            "\n?  Some tests could not be graded and need your review. Run `cargo grade show \
             STUDENT` to see why, and `cargo grade settle` to decide.\n",
        );
    }
    out
}

/// Describes a test that did not pass, in one line.
fn describe_problem(result: &TestResult) -> String {
    const MAX_REASON_CHARS: usize = 90;
    let reason = result.reason.as_deref().unwrap_or_default();
    let line = reason.lines().next().unwrap_or_default();
    let truncated: String = line.chars().take(MAX_REASON_CHARS).collect();
    let ellipsis = if line.chars().count() > MAX_REASON_CHARS { "…" } else { "" };
    format!("{}: {truncated}{ellipsis}", result.test)
}

/// Returns a student's ID and name on a single line. A line break could be used to forge another
/// student's line.
fn one_line(member: &Member) -> String {
    let label = format!("{}  {}", member.id, member.name);
    label.trim_end().replace(|ch: char| ch.is_control(), "\u{fffd}")
}

/// Warns about grades that may still change, and about adjustments that have no effect or take a
/// grade out of its range.
pub(crate) fn warn(gradebook: &Gradebook) {
    for note in [gradebook.caveat_notes(), gradebook.flag_notes()].concat() {
        note!("{note}");
    }
    for warning in gradebook.rows.iter().flat_map(Row::range_warnings) {
        note!("{warning}");
    }
    for adjustment in &gradebook.unmatched_adjustments {
        note!(
            "{ADJUSTMENTS}: the adjustment of {} points for `{}` in `{}` has no effect: unknown \
             student or part",
            format_points(adjustment.points),
            adjustment.id,
            adjustment.part
        );
    }
}

/// Prints the grades table and the path to the grades file.
pub fn report(store: &Store, gradebook: &Gradebook) {
    say!("{}", table(gradebook).trim_end_matches('\n'));
    for note in gradebook.time_notes().into_iter().chain(gradebook.release_note()) {
        say!("\n{note}");
    }
    warn(gradebook);
    say!(
        "\nGrades written to {}. For an overview, open {}.",
        store.path.join("grades.csv").display(),
        store.path.join(STAFF_PAGE).display()
    );
}
