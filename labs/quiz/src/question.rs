//! A question and its choices.

use labs::step::Script;
use mutator::sources::{GeneratedMutant, Sources};
use mutator::{Kind, Mutant};
use serde::Serialize;
use serde_json::json;

/// The number of context lines before and after a change.
const CONTEXT_LINES: usize = 3;

/// A question about one point in a run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Question {
    /// The test that the run belongs to. Empty for a question about a single step.
    pub test: String,
    /// The seed of the run.
    pub seed: u64,
    /// What is shown before the question: a table of events, a state, or a piece of code.
    pub before: String,
    /// The question itself.
    pub text: String,
    /// The possible answers.
    pub choices: Vec<Choice>,
    /// The index of the correct answer.
    pub right: usize,
    /// What is shown after the answer: what the server did.
    pub after: String,
    /// Whether the answer differs between correct programs, and therefore depends on this code
    /// rather than on Raft alone.
    pub is_about_own_code: bool,
    /// The lines of code that determine the answer.
    pub lines: Vec<String>,
    /// The section of the paper or the thesis to read, if there is one.
    pub source: String,
    /// The same point in the debugger.
    #[serde(skip)]
    pub moment: Option<Moment>,
}

/// A point in a script.
#[derive(Clone, Debug)]
pub struct Moment {
    /// The script, at least up to the step that answers the question.
    pub script: Script,
    /// The time of that step, in virtual nanoseconds.
    pub t_ns: u64,
}

impl Moment {
    /// Returns the point in a script at this time.
    pub fn at(script: &Script, t_ns: u64) -> Moment {
        // Each step takes at least one millisecond.
        let steps = script.steps.iter().take((t_ns / 1_000_000) as usize).cloned().collect();
        Moment { script: Script { head: script.head.clone(), steps }, t_ns }
    }
}

impl Question {
    /// Returns the data that the debugger page needs to ask the question.
    pub fn to_page_json(&self) -> Option<serde_json::Value> {
        let Moment { script, t_ns } = self.moment.as_ref()?;
        let choices: Vec<_> = self
            .choices
            .iter()
            .map(|choice| json!({ "text": choice.text, "why": choice.why }))
            .collect();
        Some(json!({
            "head": script.head, "steps": script.steps, "t_ns": t_ns, "text": self.text, "choices": choices,
            "right": self.right, "lines": self.lines, "source": self.source,
        }))
    }
}

/// A possible answer.
#[derive(Clone, Debug, Serialize)]
pub struct Choice {
    /// The text of the answer.
    pub text: String,
    /// Why the answer is wrong, as the rest of a sentence that starts with "Choice N". Empty for
    /// the correct answer.
    pub why: String,
}

/// Returns the file name and line of a change.
pub fn change_location(change: &GeneratedMutant) -> String {
    format!("{}:{}", change.path.rsplit('/').next().unwrap_or_default(), change.mutant.line)
}

/// Returns the positions of the changes that delete a statement which its line alone identifies: it
/// is the first thing on that line, and no other statement starts there.
pub fn deletions(changes: &[GeneratedMutant], sources: &Sources) -> Vec<usize> {
    (0..changes.len()).filter(|index| is_identifiable_deletion(&changes[*index], sources)).collect()
}

fn is_identifiable_deletion(change: &GeneratedMutant, sources: &Sources) -> bool {
    let (before, after) = sources.text(&change.path).split_at(change.mutant.at.start);
    let indent = before.rsplit('\n').next().unwrap_or_default();
    let first_line = after.lines().next().unwrap_or_default().trim();
    let is_alone = !first_line.trim_end_matches(';').contains(';');
    change.mutant.kind == Kind::Removed
        && indent.trim().is_empty()
        && is_alone
        && !first_line.starts_with("else")
}

/// Selects the wrong choices for a question about lines, so that the `correct` change is choice
/// `position` in source order. Otherwise it would too often be the last one. Earlier `candidates`
/// are preferred. Returns `None` if too few of them are before or after the correct line.
pub fn lines_around<'a>(
    correct: usize,
    position: usize,
    choice_count: usize,
    candidates: &[usize],
    change_of: impl Fn(&usize) -> &'a GeneratedMutant,
) -> Option<Vec<usize>> {
    let location_of = |number: &usize| (&change_of(number).path, change_of(number).mutant.line);
    let (before, after): (Vec<usize>, Vec<usize>) =
        candidates.iter().partition(|candidate| location_of(candidate) < location_of(&correct));
    let needed_after = choice_count - 1 - position;
    if before.len() < position || after.len() < needed_after {
        return None;
    }
    Some([&before[..position], &after[..needed_after]].concat())
}

/// Returns choices that name the lines of these deletions, and the index of the correct one.
/// `distractor_effect` says what the wrong deletions do.
///
/// Decision: the choices do not show the code. Otherwise readers could pick the right one from its
/// wording.
pub fn line_choices<'a>(
    correct: &'a GeneratedMutant,
    distractors: impl Iterator<Item = &'a GeneratedMutant>,
    distractor_effect: &str,
) -> (Vec<Choice>, usize) {
    let explanation = format!("is wrong: deleting that statement {distractor_effect}.");
    let mut deletions: Vec<&GeneratedMutant> = distractors.chain([correct]).collect();
    // Sort the choices by line, so that their order does not reveal the correct one.
    deletions.sort_by_key(|change| (&change.path, change.mutant.line));

    let mut choices = Vec::new();
    let mut correct_index = 0;
    for (index, change) in deletions.into_iter().enumerate() {
        let text = change_location(change);
        if std::ptr::eq(change, correct) {
            correct_index = index;
            choices.push(Choice { text, why: String::new() });
        } else {
            choices.push(Choice { text, why: explanation.clone() });
        }
    }
    (choices, correct_index)
}

/// Describes a change to the code, as a phrase that can follow a colon.
pub fn describe_change(change: &GeneratedMutant, sources: &Sources) -> String {
    let description = change.mutant.describe(sources.text(&change.path));
    format!("{description}, in {} ({})", change_location(change), change.function)
}

/// Returns the diff of a change, with its location as the heading.
pub fn format_diff(change: &GeneratedMutant, sources: &Sources) -> String {
    let diff = diff_with_context(sources.text(&change.path), &change.mutant);
    format!("  {}\n\n{diff}", change_location(change))
}

/// Returns the diff of a change with a few lines of context. Removed lines start with `-`, and
/// added lines with `+`.
pub fn diff_with_context(text: &str, change: &Mutant) -> String {
    let changed_text = change.apply(text);
    let old: Vec<&str> = text.lines().collect();
    let new: Vec<&str> = changed_text.lines().collect();

    // The changed lines are those between the common prefix and the common suffix.
    let prefix_len = old.iter().zip(&new).take_while(|(left, right)| left == right).count();
    let from_end = old[prefix_len..].iter().rev().zip(new[prefix_len..].iter().rev());
    let suffix_len = from_end.take_while(|(left, right)| left == right).count();
    let old_end = old.len() - suffix_len;
    let new_end = new.len() - suffix_len;

    let mut out = String::new();
    push_lines(&mut out, ' ', &old[prefix_len.saturating_sub(CONTEXT_LINES)..prefix_len]);
    push_lines(&mut out, '-', &old[prefix_len..old_end]);
    push_lines(&mut out, '+', &new[prefix_len..new_end]);
    push_lines(&mut out, ' ', &old[old_end..(old_end + CONTEXT_LINES).min(old.len())]);
    out
}

fn push_lines(out: &mut String, marker: char, lines: &[&str]) {
    for line in lines {
        out.push_str(format!("  {marker} {line}").trim_end());
        out.push('\n');
    }
}
