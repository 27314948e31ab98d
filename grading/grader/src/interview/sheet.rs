//! The examiner's interview sheet for one student. Each question comes with a collapsible answer.

use super::{Question, Task};
use crate::grades::gradebook::Row;
use crate::page::{escape_html, page};
use labs::files::Files;
use std::fmt::Write;

/// Additional styles for the sheet.
const STYLE: &str = "<style>
section { break-inside: avoid; margin-top: 22px; }
details { margin-top: 8px; }
pre { white-space: pre-wrap; font-size: 12px; }
.code { break-before: page; }
.room { height: 60px; }
@media print { details > * { display: block; } .screen { display: none; } }
</style>";

/// Escapes text, and formats what is between backticks as code.
fn with_code(text: &str) -> String {
    let format =
        |(number, piece)| if number % 2 == 1 { format!("<code>{piece}</code>") } else { String::from(piece) };
    escape_html(text).split('`').enumerate().map(format).collect()
}

pub(super) struct Sheet<'a> {
    pub(super) row: &'a Row,
    pub(super) part: &'a str,
    pub(super) questions: Result<Vec<Question>, String>,
    pub(super) task: Option<&'a Task>,
    /// Whether the code of this part is the released solution.
    pub(super) uses_released_solution: bool,
    /// The code that the questions can depend on.
    pub(super) code: Files,
}

impl Sheet<'_> {
    pub(super) fn html(&self) -> String {
        let member = &self.row.member;
        let who = if member.name.is_empty() { &member.id } else { &member.name };
        let title = format!("{who}: questions about {}", self.part);
        let mut body = format!(
            "{STYLE}\n<h1>{}</h1>\n<p>Allow five to ten minutes. Show the student the questions and what \
             precedes them, but not the answers. What counts is whether they can explain their code, not \
             whether they guess right, so let them look at it. It is listed at the end.</p>\n",
            escape_html(&title)
        );
        if self.uses_released_solution {
            body.push_str(
                "<p><strong>This part is the released solution.</strong> Tell the student first that you \
                 know this, and that the questions are about that code, which they are expected to \
                 understand.</p>\n",
            );
        }
        match &self.questions {
            Ok(questions) => {
                for (number, question) in (1..).zip(questions) {
                    body.push_str(&self.question(number, question));
                }
            }
            Err(why) => {
                let _ = writeln!(
                    body,
                    "<p>There are no questions: {}. Ask what the student tried, and what the last failing \
                     test reports.</p>",
                    escape_html(why)
                );
            }
        }
        if let Some(Task { task, place, breaks, .. }) = self.task {
            let _ = writeln!(
                body,
                "<section>\n<h2>A change</h2>\n<p>{} Where would you change your code, and what could \
                 break?</p>\n<details><summary>A good \
                 answer</summary>\n<p>{}</p>\n<p>{}</p>\n</details>\n<div \
                 class=\"room\"></div>\n</section>",
                escape_html(task),
                escape_html(place),
                escape_html(breaks)
            );
        }
        let _ = writeln!(
            body,
            "<p>To record the result without changing points, visible only to you and the student, \
             run:</p>\n<pre>cargo grade adjust {} {} +0 --why 'interview: …'</pre>",
            escape_html(&member.id),
            escape_html(self.part)
        );
        body.push_str(&self.listings());
        page(&title, &body)
    }

    /// Returns the code with line numbers, because the student's own copy may have changed since. Only the files that the
    /// questions name are printed on paper.
    fn listings(&self) -> String {
        let Ok(questions) = &self.questions else { return String::new() };
        let choices = questions.iter().flat_map(|one| &one.choices).map(|choice| &choice.text);
        let places = questions.iter().flat_map(|one| &one.lines).chain(choices);
        let names: Vec<&str> = places.filter_map(|place| Some(place.rsplit_once(':')?.0)).collect();
        let mut out = String::new();
        for (path, bytes) in &self.code {
            let class =
                if names.contains(&path.rsplit('/').next().unwrap_or(path)) { "code" } else { "screen" };
            let _ = writeln!(out, "<div class=\"{class}\"><h2>{}</h2>\n<pre>", escape_html(path));
            for (number, line) in (1..).zip(String::from_utf8_lossy(bytes).lines()) {
                let _ = writeln!(out, "{number:4}  {}", escape_html(line));
            }
            out.push_str("</pre></div>\n");
        }
        out
    }

    fn question(&self, number: usize, question: &Question) -> String {
        let Question { test, seed, before, text, choices, right, after, lines, source } = question;
        // Some questions have no diagram.
        let drawn = |text: &str| {
            if text.is_empty() { String::new() } else { format!("<pre>{}</pre>\n", escape_html(text)) }
        };
        let mut out =
            format!("<section>\n<h2>{number}</h2>\n{}<p>{}</p>\n<ol>\n", drawn(before), with_code(text));
        for choice in choices {
            let _ = writeln!(out, "<li>{}</li>", with_code(&choice.text));
        }
        let _ = writeln!(
            out,
            "</ol>\n<details><summary>Answer</summary>\n<p>Choice {} is correct.</p>",
            right + 1
        );
        out += &drawn(after);
        for (place, choice) in (1..).zip(choices).filter(|(place, _)| *place != right + 1) {
            let _ = writeln!(out, "<p>{place} {}</p>", with_code(&choice.why));
        }
        let _ = write!(out, "<p>Relevant lines: {}.", escape_html(&lines.join(", ")));
        if !source.is_empty() {
            let _ = write!(out, " Further reading: {}.", escape_html(source));
        }
        if !test.is_empty() {
            let replay = format!("cargo labs replay {} {seed}", escape_html(test));
            let _ =
                write!(out, " To see the run, use <code>{replay}</code> in a checkout of the submission.");
        }
        out.push_str("</p>\n</details>\n<div class=\"room\"></div>\n</section>\n");
        out
    }
}
