//! The staff's page: what needs a decision, what the runs have noted, and every student's points,
//! team and extensions.

use super::{caveats, page_with_script};
use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::late_days;
use crate::grades::maxima::Maxima;
use crate::grades::questions::{Answer, Question};
use crate::grades::record::{Points, format_points, lab};
use crate::grades::run_notes::RunNotes;
use crate::grades::term::Term;
use crate::html::Html;
use crate::people::format_time;
use crate::say::{FULL_LIST, MAX_NAMES};
use std::collections::{BTreeMap, BTreeSet};

/// A column between the students' names and the notes.
struct Column {
    title: String,
    /// The maximum points, if the column has points.
    max: Option<f64>,
    class: &'static str,
    /// One cell per student.
    cells: Vec<String>,
}

impl Column {
    fn new(
        title: &str,
        class: &'static str,
        rows: &[Row],
        cell: impl Fn(&Row) -> String,
    ) -> Column {
        Column { title: title.to_owned(), max: None, class, cells: rows.iter().map(cell).collect() }
    }

    /// Returns the column for a part or a lab. An empty name stands for the total.
    fn points(name: &str, rows: &[Row], maxima: &Maxima) -> Column {
        let title = if name.is_empty() { "total" } else { name };
        let column = Column::new(title, "number", rows, |row| {
            let points = row.points(name);
            if maxima.is_excused(row, name) {
                "excused".to_owned()
            } else if row.is_doubtful_zero(name) {
                "?".to_owned()
            } else if points == Points::default() {
                String::new()
            } else {
                points.format_short()
            }
        });
        Column {
            max: rows.iter().map(|row| maxima.points(row, name).max).reduce(f64::max),
            ..column
        }
    }

    fn heading(&self) -> Html {
        let max = self.max.map(|max| html!(" <small>of {}</small>", format_points(max)));
        let max = max.unwrap_or_default();
        html!("<th class=\"{}\"><button>{}{}</button></th>", self.class, &self.title, max)
    }

    /// Returns a student's cell. It repeats the title, which a narrow window shows in each cell.
    fn cell(&self, index: usize) -> Html {
        let text = &self.cells[index];
        html!("<td class=\"{}\" data-title=\"{}\">{}</td>", self.class, &self.title, text)
    }
}

/// Returns the page. `links` has the address of each row's report.
pub fn staff(
    gradebook: &Gradebook,
    links: &[String],
    runs: &[RunNotes],
    equal_parts: &[String],
    term: Option<&Term>,
) -> String {
    let rows = &gradebook.rows;
    let maxima = gradebook.maxima();
    let columns = columns(gradebook, &maxima);

    let mut undecided = Vec::new();
    let mut lines = Html::default();
    for (index, row) in rows.iter().enumerate() {
        let mut notes = Html::default();
        let questions = gradebook.questions(row, term);
        if !questions.is_empty() {
            undecided.push(html!(
                "<h3 id=\"decision-{}\"><a href=\"{}\">{}</a></h3>\n{}",
                index,
                &links[index],
                row.member.display_name(),
                questions.iter().map(question).collect::<Html>()
            ));
            notes = html!("<a href=\"#decision-{}\">Needs a decision</a>", index);
        }
        notes += notes_cell(row, gradebook, &maxima);

        let member = &row.member;
        lines += html!(
            "<tr><td><a href=\"{}\">{}</a> <span class=\"soft\">{}</span></td>{}<td>{}</td></tr>\n",
            &links[index],
            member.name_or_id(),
            if member.name_or_id() == member.id { "" } else { &member.id },
            columns.iter().map(|column| column.cell(index)).collect::<Html>(),
            notes
        );
    }

    let course = gradebook.rubric.name.as_ref();
    let title =
        course.map_or("Grades for staff".to_owned(), |name| format!("{name}: grades for staff"));
    let body = html!(
        "<h1>{}</h1>\n{}<p><b>Decisions needed: {} of {} students.</b></p>\n{}\
         <h2>Notes and points</h2>\n{}{}\
         <p class=\"soft\">Do not share this page. Points include hidden and secret tests, late \
         penalties and adjustments; ? marks ungraded tests. Click a name to read every failure, or \
         a title to sort.</p>\n<table class=\"staff\">\n<thead><tr>\
         <th><button>student</button></th>{}<th><button>notes</button></th></tr>\
         </thead>\n<tbody>\n{}</tbody>\n</table>\n{}",
        &title,
        caveats(&gradebook.caveats),
        undecided.len(),
        rows.len(),
        decisions(undecided, gradebook),
        note_list(&[&class_notes(gradebook)[..], equal_parts].concat()),
        run_notes(runs, rows),
        columns.iter().map(Column::heading).collect::<Html>(),
        lines,
        compilers(rows)
    );
    page_with_script(&title, body, Some(include_str!("sort.js")))
}

fn class_notes(gradebook: &Gradebook) -> Vec<String> {
    let mut notes = gradebook.result_notes();
    notes.extend(gradebook.adjustment_notes());
    notes
}

/// Returns the notes of the last run, and of earlier ones on which a grade is still based.
fn run_notes(runs: &[RunNotes], rows: &[Row]) -> Html {
    let mut html = Html::default();
    let mut shown = BTreeSet::new();
    for (age, run) in runs.iter().enumerate() {
        let students = Vec::from_iter(rows.iter().filter(|row| run.applies_to(row)));
        let title = match students[..] {
            _ if age == 0 => "the last run".to_owned(),
            [] => continue,
            [row] => format!("an earlier run that still counts for {}", row.member.display_name()),
            _ => format!("an earlier run that still counts for {} students", students.len()),
        };
        let notes = Vec::from_iter(run.notes.iter().filter(|note| shown.insert(*note)).cloned());
        if !notes.is_empty() {
            html += html!(
                "<details{}><summary>{} from {} ({})</summary>\n{}</details>\n",
                if notes.len() <= MAX_NAMES { " open" } else { "" },
                count_notes(notes.len()),
                title,
                run.parts().join(", "),
                note_list(&notes)
            );
        }
    }
    html
}

fn count_notes(count: usize) -> String {
    if count == 1 { "1 note".to_owned() } else { format!("{count} notes") }
}

fn note_list(notes: &[String]) -> Html {
    if notes.is_empty() {
        return Html::default();
    }
    let items = notes.iter().map(|note| match note.split_once(FULL_LIST) {
        Some((note, names)) => {
            html!("<li>{}<details><summary>Full list</summary>{}</details></li>\n", note, names)
        }
        None => html!("<li>{}</li>\n", note),
    });
    html!("<ul class=\"notes\">\n{}</ul>\n", items.collect::<Html>())
}

/// Returns the columns in which any student has an entry.
fn columns(gradebook: &Gradebook, maxima: &Maxima) -> Vec<Column> {
    let rows = &gradebook.rows;
    let mut columns = vec![
        Column::new("section", "", rows, |row| row.member.section.clone()),
        Column::new("team", "", rows, |row| row.member.group.clone()),
    ];

    // Add a column for each part, and one for the sum of each lab with several parts.
    for parts in Vec::from_iter(maxima.parts()).chunk_by(|left, right| lab(left) == lab(right)) {
        columns.extend(parts.iter().map(|part| Column::points(part, rows, maxima)));
        if parts.len() > 1 {
            let sum = Column::points(lab(parts[0]), rows, maxima);
            columns.push(Column {
                title: gradebook.lab_title(&sum.title),
                class: "number sum",
                ..sum
            });
        }
    }

    columns.extend([
        Column { class: "number sum", ..Column::points("", rows, maxima) },
        Column::new("days late", "number", rows, |row| {
            late_days::total(&row.member, &row.rubric).to_string()
        }),
        Column::new("late days left", "number", rows, |row| {
            row.late_days.as_ref().map_or_else(String::new, |days| days.remaining.to_string())
        }),
        Column::new("extensions", "", rows, extensions),
    ]);
    columns.retain(|column| column.cells.iter().any(|cell| !cell.is_empty()));
    columns
}

fn extensions(row: &Row) -> String {
    let mut parts: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for (part, timing) in &row.member.timing {
        if timing.due.duration_since(timing.deadline) > row.rubric.grace {
            parts.entry(timing.due).or_default().push(part);
        }
    }

    let mut clauses = Vec::new();
    for (due, parts) in parts {
        let time = format_time(&row.rubric.time_zone(), due);
        clauses.push(format!("{} until {time}", parts.join(", ")));
    }
    if let Some(days) = row.member.own_late_days {
        clauses.push(format!("{days} late days"));
    }
    clauses.join("; ")
}

/// Returns a paragraph that names the compilers, if they were recorded.
fn compilers(rows: &[Row]) -> Html {
    let parts = rows.iter().flat_map(|row| row.student.parts.values());
    let mut versions: BTreeSet<&str> = parts.map(|part| &*part.conditions.compiler).collect();
    versions.remove("");
    if versions.is_empty() {
        return Html::default();
    }
    html!("<p class=\"soft\">Built with {}.</p>\n", Vec::from_iter(versions).join(", "))
}

/// Returns the section with these students' questions, if there are any.
fn decisions(students: Vec<Html>, gradebook: &Gradebook) -> Html {
    if students.is_empty() {
        return Html::default();
    }
    html!(
        "<h2>Decisions</h2>\n<p class=\"soft\">Run one option's command in the folder from which \
         you graded, and reload this page. If a part has several questions, make your corrections \
         first: <code>choose</code> can close them all. {}</p>\n{}",
        gradebook.settle_all_note().unwrap_or_default(),
        Html::from_iter(students)
    )
}

fn question(question: &Question) -> Html {
    let mut items = Html::default();
    for Answer { label, command, outcome } in &question.answers {
        let outcome = outcome.as_deref().unwrap_or("the points are known after grading");
        items += html!("<li><b>{}</b> → {}<code>{}</code></li>\n", label, outcome, command);
    }
    html!("<div class=\"question\">{}<ul>\n{}</ul></div>\n", &question.message, items)
}

fn notes_cell(row: &Row, gradebook: &Gradebook, maxima: &Maxima) -> Html {
    let mut cell = Html::default();
    for note in notes(row, gradebook, maxima) {
        cell += html!("<div class=\"soft\">{}</div>", note);
    }

    // Many submissions have harmless notes about their files, so these are collapsed.
    let file_notes = row.student.parts.values().flat_map(|part| part.notes.clone());
    let file_notes = Vec::from_iter(file_notes.collect::<BTreeSet<_>>());
    if !file_notes.is_empty() {
        cell += html!(
            "<details><summary>{} on the submission</summary>{}</details>",
            count_notes(file_notes.len()),
            note_list(&file_notes)
        );
    }
    cell
}

fn notes(row: &Row, gradebook: &Gradebook, maxima: &Maxima) -> Vec<String> {
    let member = &row.member;
    let mut notes = row.compile_errors();
    for (name, part) in &row.student.parts {
        notes.extend(part.scored(name).ceiling_message());
    }
    notes.extend(row.range_warnings(maxima));
    notes.extend(row.caveats.iter().filter(|caveat| !gradebook.caveats.contains(caveat)).cloned());
    for part in row.kept.keys() {
        let submission = member.submission_for(part).map_or("", String::as_str);
        notes.push(format!("{part}: the earlier work in {submission} still counts."));
    }
    for part in &row.after_release {
        notes.push(format!("{part}: first seen after the solution was released."));
    }

    if member.has_nothing() {
        notes.push("Nothing was submitted.".to_owned());
    }
    if member.late.values().any(Option::is_none) {
        notes.push("Late by an unknown time, so nothing is deducted.".to_owned());
    }
    if member.timing.values().any(|timing| timing.submitted.is_none()) {
        notes.push("No submission time is known.".to_owned());
    }
    notes
}
