//! The table of `tracecheck check`: the verdict on each rule that had something to check, followed
//! by the rules that had nothing, and those that could not be checked.

use super::output::Output;
use crate::{NotChecked, RuleInfo, Verdict, Verdicts};
use indexmap::IndexMap;
use std::collections::BTreeSet;

/// The minimum width of the column of rule IDs, which fits the kit's longest, such as `E10`.
const MIN_ID_WIDTH: usize = 3;

/// Returns how many rules were checked, in parentheses. Returns nothing if all of them were.
pub(super) fn describe_coverage(verdicts: &Verdicts) -> String {
    let skipped = verdicts.not_checked().len();
    if skipped == 0 {
        return String::new();
    }
    let passed = verdicts.iter().filter(|(_, verdict)| matches!(verdict, Verdict::Pass(_)));
    format!(" ({} rules held, {skipped} not checked)", passed.count())
}

pub(super) fn print(verdicts: &Verdicts, is_project: bool, out: &mut Output) -> anyhow::Result<()> {
    // Decide which rules get a row, and which are only listed by ID.
    let mut rows = Vec::new();
    let warned: Vec<&str> = verdicts.warnings().iter().map(|it| it.violation.rule.id).collect();
    let mut vacuous = Vec::new();
    let mut also_unknown = Vec::new();
    let mut shown_reasons = BTreeSet::new();
    for (info, verdict) in verdicts.iter() {
        match verdict {
            Verdict::Pass(_) | Verdict::Vacuous if warned.contains(&info.id) => {}
            // A project's rule that was never triggered probably names the wrong event.
            _ if is_custom(info, is_project) => rows.push((info, verdict)),
            Verdict::Vacuous => vacuous.push(info.id),
            // Show each reason once. The part after a semicolon only counts the rule's obligations.
            Verdict::Unknown(reason) => {
                let is_new = shown_reasons.insert(reason.split(';').next());
                if is_new {
                    rows.push((info, verdict));
                } else {
                    also_unknown.push(info.id);
                }
            }
            _ => rows.push((info, verdict)),
        }
    }

    let id_width =
        rows.iter().map(|(info, _)| info.id.chars().count()).fold(MIN_ID_WIDTH, usize::max);
    for (info, verdict) in rows {
        print_row(info, verdict, is_custom(info, is_project), id_width, out)?;
    }

    // Omit the lists for a project. Most of the kit's rules say nothing about it, and would bury
    // its own.
    if !is_project {
        for (title, ids) in
            [("warnings", warned), ("also unknown", also_unknown), ("nothing to check", vacuous)]
        {
            if !ids.is_empty() {
                out.line(&format!("  {title}: {}", ids.join(" ")))?;
            }
        }
    }
    print_not_checked("checked only in part", verdicts.partly_checked(), out)?;
    print_not_checked("not checked", verdicts.not_checked(), out)
}

/// Whether a rule is a project's own, and not one of the kit's.
fn is_custom(info: &RuleInfo, is_project: bool) -> bool {
    is_project && crate::rule(info.id).is_none()
}

fn print_row(
    info: &RuleInfo,
    verdict: &Verdict,
    is_custom: bool,
    id_width: usize,
    out: &mut Output,
) -> anyhow::Result<()> {
    let (obligations, text) = match verdict {
        Verdict::Pass(met_count) => (met_count.to_string(), info.sentence),
        Verdict::Vacuous => ("0".to_owned(), info.explanation),
        Verdict::Fail(violation) => ("-".to_owned(), violation.sentence.as_str()),
        Verdict::Unknown(reason) => ("?".to_owned(), reason.as_str()),
    };
    let head = format!("  {:<id_width$} {:<9}{obligations:>8}  ", info.id, verdict.word());

    if let Some((reason, command)) = text.split_once(": cargo ") {
        // A command is not wrapped, so that it can be copied.
        out.paragraph(&head, &format!("{reason}:"))?;
        out.line(&format!("    cargo {command}"))
    } else if is_custom || matches!(verdict, Verdict::Fail(_) | Verdict::Unknown(_)) {
        out.paragraph(&head, text)
    } else {
        let max_width = out.width.saturating_sub(head.chars().count());
        out.line(&format!("{head}{}", shorten(text, max_width)))
    }
}

/// Prints one paragraph for all rules that lack the same events.
fn print_not_checked(
    title: &str,
    not_checked: &[NotChecked],
    out: &mut Output,
) -> anyhow::Result<()> {
    let mut groups: IndexMap<&[&str], Vec<&str>> = IndexMap::new();
    for NotChecked { rule, missing, .. } in not_checked {
        groups.entry(missing).or_default().push(rule.id);
    }

    if !groups.is_empty() {
        out.line(&format!("\n  {title}, because the trace does not record:"))?;
    }
    for (missing, ids) in groups {
        out.paragraph(&format!("    {}: ", ids.join(" ")), &missing.join(", "))?;
    }
    Ok(())
}

/// Truncates `text` to `max_width` characters.
fn shorten(text: &str, max_width: usize) -> String {
    if text.chars().count() <= max_width {
        return text.to_owned();
    }
    let prefix: String = text.chars().take(max_width.saturating_sub(1)).collect();
    format!("{}…", prefix.trim_end())
}
