//! Where do two runs differ?

use super::{Answer, Inquiry, Line};
use crate::messages::Heartbeats;
use tracecheck_judge::wording::{escape_control, pluralize};
use tracecheck_schema::{Event, Node, Record};

/// The first place at which two runs differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// The number of records before it, not counting printed lines.
    pub common: usize,
    /// The position of the first different record in each run, or `None` if that run has ended.
    pub positions: [Option<usize>; 2],
}

/// Two runs, compared.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Comparison {
    /// Where they differ and how, with the last events that they have in common.
    pub answer: Answer,
    /// How each run goes on, or `None` if they are the same.
    pub continuations: Option<[Answer; 2]>,
}

/// The number of common events that are shown.
const COMMON_EVENTS: usize = 3;

/// Finds the first records that differ. Printed lines are ignored, because debugging adds them and
/// they can contain addresses.
pub fn first_difference(first: &[Record], second: &[Record]) -> Option<Difference> {
    let mut first_positions = (0..first.len()).filter(|index| !is_printed(&first[*index]));
    let mut second_positions = (0..second.len()).filter(|index| !is_printed(&second[*index]));
    let mut common = 0;
    loop {
        match [first_positions.next(), second_positions.next()] {
            [None, None] => return None,
            [Some(left), Some(right)] if is_same(&first[left], &second[right]) => common += 1,
            positions => return Some(Difference { common, positions }),
        }
    }
}

fn is_printed(record: &Record) -> bool {
    matches!(record.event, Event::Printed { .. })
}

/// Ignores the numbers that count printed lines too: the network's `seq`, and the total at the end.
fn is_same(left: &Record, right: &Record) -> bool {
    let is_same_event = match (&left.event, &right.event) {
        (Event::RunEnd { completed, .. }, Event::RunEnd { completed: other, .. }) => {
            completed == other
        }
        (event, other) => event == other,
    };
    let is_same_stamp = left.at == right.at || [left.at.node, right.at.node] == [Node::Net; 2];
    is_same_event
        && is_same_stamp
        && (left.t_ns, left.state, left.cause) == (right.t_ns, right.state, right.cause)
}

/// Points out the words in which two similar texts differ, in a sentence with a leading space.
fn describe_changed_words(texts: [&str; 2], names: &[String; 2]) -> String {
    let [mut old, mut new] = texts.map(|text| Vec::from_iter(text.split(' ')));
    let is_same_word =
        |(left, right): &(&&str, &&str)| left.trim_end_matches(',') == right.trim_end_matches(',');

    // Remove the common words at the start, and then those at the end.
    let prefix = old.iter().zip(&new).take_while(is_same_word).count();
    old.drain(..prefix);
    new.drain(..prefix);
    let suffix = old.iter().rev().zip(new.iter().rev()).take_while(is_same_word).count();
    let old = old[..old.len() - suffix].join(" ");
    let new = new[..new.len() - suffix].join(" ");

    match (old.trim_end_matches(','), new.trim_end_matches(',')) {
        ("", "") => String::new(),
        (old, "") => format!(" Only {} has “{old}”.", names[0]),
        ("", new) => format!(" Only {} has “{new}”.", names[1]),
        (old, new) => format!(" The difference is “{old}” versus “{new}”."),
    }
}

impl Inquiry<'_> {
    /// Compares an earlier run with this one, and lists up to `length` events of each continuation.
    /// `names` are those of the earlier run and of this one.
    pub fn compare(&self, earlier: &Inquiry<'_>, names: [&str; 2], length: usize) -> Comparison {
        let title = "First difference".to_owned();
        let mut conclusion = String::new();
        if earlier.header.run != self.header.run {
            conclusion += "These runs have different names or seeds. ";
        }
        let Some(Difference { common, positions }) =
            first_difference(earlier.records, self.records)
        else {
            conclusion += "The runs have the same events, apart from any printed lines.";
            let answer = Answer { title, conclusion, lines: Vec::new() };
            return Comparison { answer, continuations: None };
        };

        let names = names.map(escape_control);
        conclusion += &format!("The runs differ after {}", pluralize(common as u64, "event"));
        conclusion += &match positions {
            [Some(left), Some(right)] => self.describe_difference(earlier, left, right, &names),
            [None, _] => format!(": {} ends there.", names[0]),
            [_, None] => format!(": {} ends there.", names[1]),
        };

        let lines = self.events_before(positions[1].unwrap_or(self.records.len()));
        let continuations = [
            earlier.continuation(&names[0], positions[0], length),
            self.continuation(&names[1], positions[1], length),
        ];
        Comparison {
            answer: Answer { title, conclusion, lines },
            continuations: Some(continuations),
        }
    }

    /// Lists the last few events before a position, except heartbeats and printed lines.
    fn events_before(&self, end: usize) -> Vec<Line> {
        let heartbeats = self.heartbeats();
        let mut lines = Vec::new();
        for position in (0..end).rev() {
            if lines.len() == COMMON_EVENTS {
                break;
            }
            if !heartbeats[position] && !is_printed(&self.records[position]) {
                lines.push(self.event_line(position));
            }
        }
        lines.reverse();
        lines
    }

    /// Says how the earlier run's record at `left` differs from this run's record at `right`. The
    /// text continues a sentence.
    fn describe_difference(
        &self,
        earlier: &Inquiry<'_>,
        left: usize,
        right: usize,
        names: &[String; 2],
    ) -> String {
        let [old_name, new_name] = names;
        let (old, new) = (&earlier.records[left], &self.records[right]);
        let (old_text, new_text) = (earlier.event_line(left).text, self.event_line(right).text);
        let (old_place, new_place) = (earlier.place(left), self.place(right));

        // The events differ visibly.
        if old_text != new_text {
            let mut text = format!(
                ". Next, {old_name} has “{old_text}” ({old_place}), but {new_name} has \
                 “{new_text}” ({new_place})."
            );
            if old.at.node == new.at.node && old.event.action() == new.event.action() {
                text += &describe_changed_words([&old_text, &new_text], names);
            }
            return text;
        }

        // The events look the same, but happen at different times.
        let both = format!(". Both have “{new_text}” next ({new_place} in {new_name})");
        if old.t_ns != new.t_ns {
            let gap = match earlier.printed_time(left).abs_diff(self.printed_time(right)) {
                0 => "less than 0.1 ms".to_owned(),
                gap => self.format_duration(gap),
            };
            let direction = if new.t_ns > old.t_ns { "later" } else { "earlier" };
            return format!("{both}, but {new_name} has it {gap} {direction}.");
        }

        // Only details differ, so name the fields.
        let mut changes = Vec::new();
        for ((name, old), (_, new)) in self.all_fields(old).into_iter().zip(self.all_fields(new)) {
            if old != new {
                changes.push(format!("{name} is {old} in {old_name} and {new} in {new_name}"));
            }
        }
        if changes.is_empty() {
            changes.push("the records differ in their numbers or contents".to_owned());
        }
        format!("{both}, but {}.", changes.join("; "))
    }

    /// Returns the ID and the time of a record: `s1#7 at 0.3087 s`.
    fn place(&self, position: usize) -> String {
        format!("{} at {}", self.records[position].at, self.time(position))
    }

    /// Returns the fields of a record's body and state, and its cause.
    fn all_fields(&self, record: &Record) -> Vec<(String, String)> {
        let mut fields = crate::fields::describe(&record.event, &self.subjects);
        let cause = record.cause.map_or("none".to_owned(), |cause| cause.to_string());
        fields.push(("the cause".to_owned(), cause));
        if let Ok(serde_json::Value::Object(state)) = serde_json::to_value(record.state) {
            for (name, value) in &state {
                fields.push((format!("the server's {name}"), crate::fields::format_value(value)));
            }
        }
        fields
    }

    /// Lists the first different event, and the following ones except heartbeats.
    fn continuation(&self, name: &str, start: Option<usize>, length: usize) -> Answer {
        let title = format!("Then in {name}");
        let Some(start) = start else {
            return Answer { title, conclusion: "The trace ends.".to_owned(), lines: Vec::new() };
        };
        let heartbeats = self.heartbeats();
        let later = (start + 1..self.records.len()).filter(|index| !heartbeats[*index]);
        let mut lines = vec![Line { is_setback: true, ..self.event_line(start) }];
        lines.extend(later.take(length.saturating_sub(1)).map(|index| self.event_line(index)));
        Answer { title, conclusion: String::new(), lines }
    }

    fn event_line(&self, position: usize) -> Line {
        let text = match self.records[position].at.node {
            Node::Run | Node::Net => self.phrase(position),
            node => format!("{node} {}", self.phrase(position)),
        };
        self.line(position, escape_control(&text))
    }

    /// Returns whether each record belongs to a heartbeat.
    pub(crate) fn heartbeats(&self) -> Vec<bool> {
        let mut heartbeats = Heartbeats::default();
        let mut marks = vec![false; self.records.len()];
        for (position, record) in self.records.iter().enumerate() {
            heartbeats.mark(position, record, self.causes[position], &mut marks);
        }
        marks
    }
}
