//! Adapts the README and the book to a course: its name, parts, points and deadlines.
//!
//! A page keeps the text between `<!-- with NAME -->` and `<!-- end -->` only if the starter has
//! what is named: a part, the `store`, the `python` style, `prebuilt` programs, a `course` file, or
//! the Raft of the `thesis` or of the `paper`.
//! `<!-- without NAME -->` is the opposite, so no starter has a passage `<!-- without starter -->`.
//! Passages can be nested.
//!
//! In the repository, a page shows all of its passages. So the kit's own pages have none that
//! exclude each other, which `grading/tests/book/markers.rs` checks.

use crate::Handout;
use crate::course::{Course, LateRule, Rubric};
use anyhow::{Context, bail};
use jiff::fmt::friendly::{Designator, Spacing, SpanPrinter};
use labs::files::Files;
use labs::points::{Scoring, count_points, describe_default, format_points};
use labs::student_files::{Part, StudentFiles};
use labs::syllabus::{self, Syllabus};
use raftlab_cargo::Layout;

const README: &str = "README.md";
const DEFAULT_HAND_IN: &str = "Your instructor says where to hand in.";
const BOOK_DIR: &str = "labs/book/src/";
/// The chapter of the final project, and the part that it follows.
const PROJECT_CHAPTER: &str = "transactions.md";
const PART_BEFORE_PROJECT: &str = "lab6a";
/// The chapters that are of no use without Rust.
const RUST_CHAPTERS: [&str; 5] = ["async", "design", "protocol", "quiz", "tarpc"];

/// Adapts the pages. `list` has all parts of the kit, and `withheld` those that the starter lacks.
pub(crate) fn adapt(
    files: &mut Files,
    list: &StudentFiles,
    withheld: &[Part],
    handout: &Handout<'_>,
) -> anyhow::Result<()> {
    let Handout { course, layout, .. } = *handout;

    // Remove the chapters and hints of the parts that the course omits, or whose project is gone.
    let is_omitted = |part: &&Part| match course {
        Some(course) => !course.parts.contains(&part.lab),
        None => part.project().is_some() && withheld.contains(part),
    };
    let mut omitted: Vec<&str> =
        list.all().filter(is_omitted).map(|part| part.lab.as_str()).collect();
    if !list.all().any(Part::is_python) {
        omitted.push("python");
    }
    omitted.push(if handout.mode().requires_extensions() { "paper" } else { "thesis" });
    match layout {
        Layout::Source => omitted.push("prebuilt"),
        Layout::Prebuilt => omitted.extend(RUST_CHAPTERS),
    }
    for part in &omitted {
        files.remove(&format!("{BOOK_DIR}{part}.md"));
        files.remove(&format!("labs/hints/{part}.toml"));
    }
    if omitted.contains(&PART_BEFORE_PROJECT) {
        files.remove(&format!("{BOOK_DIR}{PROJECT_CHAPTER}"));
    }

    // Adapt the remaining pages.
    let syllabus = course
        .map_or_else(|| Syllabus { raft: handout.mode(), ..Syllabus::default() }, Course::syllabus);
    let hand_in = course.and_then(|course| course.hand_in.as_deref()).unwrap_or(DEFAULT_HAND_IN);
    for (path, bytes) in files.iter_mut() {
        if !path.ends_with(".md") {
            continue;
        }
        let text = String::from_utf8_lossy(bytes);
        let mut text =
            select_passages(&text, course, list, &omitted).with_context(|| path.clone())?;
        if path == README || path.starts_with(BOOK_DIR) {
            text = without_rows_about(&omitted, &text);
            if let Some(course) = course {
                text = adapt_page(path, &text, course, &syllabus);
            }
        }
        if path == README {
            text = text.replace("@HAND_IN@", hand_in);
        }
        *bytes = text.into_bytes();
    }
    remove_unused_figures(files);

    // Even without a course, the starter's commands must know its Raft.
    if course.is_some() || syllabus != Syllabus::default() {
        files.insert(syllabus::PATH.to_owned(), syllabus.to_text().into_bytes());
    }
    Ok(())
}

/// Removes the figures that no page shows, and their runs.
fn remove_unused_figures(files: &mut Files) {
    let pages =
        files.iter().filter(|(path, _)| path.starts_with(BOOK_DIR) && path.ends_with(".md"));
    let pages: String = pages.map(|(_, bytes)| String::from_utf8_lossy(bytes)).collect();
    files.retain(|path, _| match path.strip_prefix(BOOK_DIR) {
        Some(name) if name.starts_with("figures/") || name.starts_with("runs/") => {
            pages.contains(name)
        }
        _ => true,
    });
}

/// Removes the markers, and the passages between them that do not apply. `omitted` names the parts
/// that students will never get, and `python` unless the starter has that style.
fn select_passages(
    text: &str,
    course: Option<&Course>,
    list: &StudentFiles,
    omitted: &[&str],
) -> anyhow::Result<String> {
    let is_part = |name: &str| is_part_name(name) || list.all().any(|part| part.lab == name);
    let is_present = |name: &str| match name {
        "course" => Ok(course.is_some()),
        "starter" => Ok(true),
        "store" => Ok(course.is_none_or(|course| course.has_store)),
        "python" | "prebuilt" | "paper" | "thesis" => Ok(!omitted.contains(&name)),
        name if is_part(name) || RUST_CHAPTERS.contains(&name) => Ok(!omitted.contains(&name)),
        // Guessing could reveal a passage such as `<!-- with staff -->`.
        _ => bail!(
            "unknown name `{name}` in a passage's marker; expected a part, course, paper, prebuilt, \
             python, store or thesis. To hide the passage from students, write \
             `<!-- without starter -->`"
        ),
    };

    let mut out = String::new();
    let mut open: Vec<Passage> = Vec::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("<!--")
        && let Some((comment, after)) = after.split_once("-->")
    {
        out += before;
        rest = after;
        let has_own_lines = match Vec::from_iter(comment.split_whitespace())[..] {
            [keyword @ ("with" | "without"), name] => {
                let has_own_lines = out.ends_with('\n') && after.starts_with('\n');
                let applies = is_present(name)? == (keyword == "with");
                open.push(Passage { start: out.len(), applies, has_own_lines });
                has_own_lines
            }
            ["end"] => {
                let passage = open.pop().context(
                    "`<!-- end -->` has no `<!-- with NAME -->` or `<!-- without NAME -->`",
                )?;
                if !passage.applies {
                    out.truncate(passage.start);
                }
                passage.has_own_lines
            }
            _ => {
                out += &format!("<!--{comment}-->");
                false
            }
        };
        if has_own_lines {
            rest = rest.strip_prefix('\n').unwrap_or(rest);
        }
    }

    if !open.is_empty() {
        bail!("a passage has no `<!-- end -->`");
    }
    Ok(out + rest)
}

/// A passage whose end has not been reached.
struct Passage {
    /// Its offset in the new text.
    start: usize,
    applies: bool,
    /// Whether its markers are on their own lines, which are removed with them.
    has_own_lines: bool,
}

/// Removes the table rows and the entries of the summary that name only omitted parts.
fn without_rows_about(omitted: &[&str], text: &str) -> String {
    text.split_inclusive('\n').filter(|line| !is_row_about(omitted, line)).collect()
}

/// Whether a line is a table row or an entry of the summary, and names only these parts.
fn is_row_about(omitted: &[&str], line: &str) -> bool {
    // The commands in the first chapter's table are only examples, so they stay.
    let is_summary_entry = line.starts_with("- [");
    let is_row = line.starts_with("| ") && !line.starts_with("| `cargo");
    if !is_row && !is_summary_entry {
        return false;
    }

    // A rule's row belongs to the part in its second cell, such as `3A`.
    let cell = line.split('|').nth(2).unwrap_or_default().trim();
    let rule_part = format!("lab{}", cell.to_lowercase());
    if line.starts_with("| `") && cell.ends_with(char::is_uppercase) && is_part_name(&rule_part) {
        return omitted.contains(&rule_part.as_str());
    }

    // Any other line belongs to the parts that it names, or whose chapters it links to.
    let words = line.split(|ch: char| !ch.is_ascii_alphanumeric());
    let mut parts: Vec<&str> = words.filter(|word| is_part_name(word)).collect();
    // A row is about a chapter only if it begins with the link.
    let subject = if is_summary_entry { line } else { line.split('|').nth(1).unwrap_or_default() };
    parts.extend(omitted.iter().filter(|name| subject.contains(&format!("({name}.md)"))));
    if line.contains(PROJECT_CHAPTER) {
        parts.push(PART_BEFORE_PROJECT);
    }
    !parts.is_empty() && parts.iter().all(|part| omitted.contains(part))
}

fn is_part_name(word: &str) -> bool {
    word.strip_prefix("lab").is_some_and(|rest| rest.starts_with(|ch: char| ch.is_ascii_digit()))
}

fn adapt_page(path: &str, text: &str, course: &Course, syllabus: &Syllabus) -> String {
    let (title, body) = text.split_once('\n').unwrap_or((text, ""));
    if path == README {
        let name = course.rubric.name.as_deref().unwrap_or(title.trim_start_matches("# "));
        let body = body.replace("@RULES@", &rules(course, syllabus));
        return format!("# {name}\n{body}");
    }
    match course.parts.iter().find(|part| path == format!("{BOOK_DIR}{part}.md")) {
        Some(part) => chapter(title, body, part, course, syllabus),
        None => text.to_owned(),
    }
}

/// Returns a part's chapter with its points and its deadline.
fn chapter(title: &str, text: &str, part: &str, course: &Course, syllabus: &Syllabus) -> String {
    let mut body = String::new();
    for line in text.split_inclusive('\n') {
        body += &row_for_course(line, part, course, syllabus).unwrap_or_else(|| line.to_owned());
    }

    let mut facts = format!("**{}**", count_points(total(course, part)));
    if let Some(points) = syllabus.secret_points.get(part) {
        facts += &format!(", including {} for secret tests", format_points(*points));
    }
    if let Some(deadline) = syllabus.deadlines.get(part) {
        facts += &format!(". Due on **{deadline}**");
    }
    format!("{title}\n\n{facts}.\n{body}")
}

/// Returns a row of a chapter's table of tests as the course has it, which may be not at all.
/// Returns `None` for any other line.
fn row_for_course(line: &str, part: &str, course: &Course, syllabus: &Syllabus) -> Option<String> {
    let (name, rest) = line.strip_prefix("| `")?.split_once("` | ")?;
    let (points, sentence) = rest.split_once(" | ")?;
    let default = course.default_tests.iter().find(|test| test.name == name)?;
    if default.part != part || points != describe_default(default.points) {
        return None;
    }
    let Some(test) = course.tests_of(part).find(|test| test.name == name) else {
        return Some(String::new());
    };

    let points = match course.rubric.points_for(test) {
        _ if syllabus.dropped.contains(name) => "not graded".to_owned(),
        0.0 => course.rubric.describe_zero(name, Scoring::CURRENT),
        points => format_points(points),
    };
    let sentence = sentence.replace(&default.sentence, &test.sentence);
    Some(format!("| `{name}` | {points} | {sentence}"))
}

fn total(course: &Course, part: &str) -> f64 {
    course.tests_of(part).map(|test| course.rubric.points_for(test)).sum()
}

/// Returns the README's table of parts, and the rules for grading them.
fn rules(course: &Course, syllabus: &Syllabus) -> String {
    let mut text = "| part | points | due |\n|---|---|---|\n".to_owned();
    for part in &course.parts {
        let mut points = format_points(total(course, part));
        if let Some(secret) = syllabus.secret_points.get(part) {
            points += &format!(", including {} for secret tests", format_points(*secret));
        }
        let due = syllabus.deadlines.get(part).map_or("to be announced", String::as_str);
        text += &format!("| [{part}]({BOOK_DIR}{part}.md) | {points} | {due} |\n");
    }

    let mut sentences = late_rules(&course.rubric);
    if let Some(fraction) = syllabus.data_loss {
        let percent = format_points(fraction * 100.0);
        sentences
            .push(format!("A part that can lose data earns at most {percent}% of its points."));
    }
    if !syllabus.secret_points.is_empty() {
        sentences.push(
            "Once the secret tests are published, `cargo labs add-tests FILE` adds them, so that \
             you can replay a failure."
                .to_owned(),
        );
    }
    for sentence in sentences {
        text += &format!("\n- {sentence}");
    }
    text.trim_end().to_owned()
}

fn late_rules(rubric: &Rubric) -> Vec<String> {
    let mut sentences = Vec::new();
    if !rubric.grace.is_zero() {
        let printer = SpanPrinter::new()
            .designator(Designator::Verbose)
            .spacing(Spacing::BetweenUnitsAndDesignators);
        let grace = printer.duration_to_string(&rubric.grace);
        sentences.push(format!("Each deadline has a grace period of {grace}."));
    }
    if let Some(days) = rubric.late_days {
        let limit = match rubric.late_days_per_deadline {
            Some(max_days) => format!(", at most {max_days} per deadline"),
            None => String::new(),
        };
        sentences.push(format!("Free late days for the term: {days}{limit}."));
    }

    let work = if rubric.late_days.is_some() { "Beyond those, late work" } else { "Late work" };
    match rubric.late {
        None => {}
        Some(rule) if rule == LateRule::NOT_ACCEPTED => {
            sentences.push(format!("{work} earns no points."));
        }
        Some(LateRule { percent_per_day, min_percent }) => {
            let limit = match min_percent {
                0.0 => String::new(),
                percent => format!(", but not below {percent}% of it"),
            };
            sentences.push(format!(
                "{work} loses {percent_per_day}% of the part's maximum for each day or partial \
                 day{limit}."
            ));
        }
    }
    if let Some(day) = rubric.last_day {
        sentences.push(format!("Late work is accepted until {day}."));
    }
    sentences
}
