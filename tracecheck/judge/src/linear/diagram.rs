//! Formats an explanation as a table: the operations, with bars that show their real-time
//! intervals, and the closest valid order.

use super::explain::Explanation;
use super::history::Operation;
use super::sentence::{format_call, operation_name, quote};
use crate::cells::{self, ellipsize, pad, wrap};
use crate::wording::{join_and, join_or};
use raftlab_types::sorted::distinct;
use tracecheck_schema::KvOutcome;

/// Above this number of operations, only the smallest conflicting set and the end of the order are
/// shown.
const MAX_COMPLETE_ROWS: usize = 12;
/// The maximum number of rows. Beyond this, only the last operations in the smallest conflicting
/// set are shown.
const MAX_ROWS: usize = 40;
/// The minimum width of the bars.
const MIN_BAR_WIDTH: usize = 20;

impl Explanation {
    /// Formats the operations as a table with bars that show how they overlap. Operations in the
    /// smallest conflicting set are marked with `>`. Lines are at most `width` terminal cells wide.
    pub fn picture(&self, width: usize) -> String {
        let shows_all = self.operations.len() <= MAX_COMPLETE_ROWS;
        let rows =
            self.operations.iter().zip(&self.needed).filter(|(_, needed)| shows_all || **needed);
        let (mut operations, mut needed): (Vec<&Operation>, Vec<bool>) = rows.unzip();
        let hidden = operations.len().saturating_sub(MAX_ROWS);
        operations.drain(..hidden);
        needed.drain(..hidden);

        let cells: Vec<[String; 4]> = operations.iter().map(|operation| cells(operation)).collect();
        let max_width_of =
            |column: usize| cells.iter().map(|row| cells::width(&row[column])).max().unwrap_or(0);
        let widths: Vec<usize> = (0..4).map(max_width_of).collect();
        let padding = widths.iter().filter(|size| **size > 0).count() * 2 + 2;

        // If the lines are too long, the call and the result share the space left by the other
        // columns.
        let available =
            width.saturating_sub(widths[0] + widths[3] + padding + MIN_BAR_WIDTH).max(16);
        let answer_width = widths[2].min((available / 3).max(available.saturating_sub(widths[1])));
        let call_width = widths[1].min(available.saturating_sub(answer_width));
        let used = widths[0] + widths[3] + answer_width + call_width + padding;
        let scale = Scale::new(&operations, width.saturating_sub(used).clamp(MIN_BAR_WIDTH, 60));

        let mut text =
            if hidden > 0 { format!("  ({hidden} earlier operations)\n") } else { String::new() };

        for ((operation, row), needed) in operations.iter().zip(&cells).zip(needed) {
            let mut line = String::from(if needed { "> " } else { "  " });
            for (cell, size) in row.iter().zip([widths[0], call_width, answer_width, widths[3]]) {
                if size > 0 {
                    line += &(pad(&ellipsize(cell, size), size) + "  ");
                }
            }
            line += &scale.bar(operation);
            text += line.trim_end();
            text.push('\n');
        }

        text
    }

    /// Formats the closest valid order, one operation per line, and lists the operations that it
    /// omits.
    pub fn nearest(&self, width: usize) -> String {
        let mut text = String::new();
        let mut add = |head: &str, words: &str| {
            for (index, part) in
                wrap(words, width.saturating_sub(head.chars().count())).iter().enumerate()
            {
                let blank = " ".repeat(head.chars().count());
                text += &format!("{}{part}\n", if index == 0 { head } else { &blank });
            }
        };

        let left: Vec<String> =
            self.left_out.iter().map(|index| operation_name(&self.operations[*index])).collect();
        match (&self.order[..], &left[..]) {
            ([], _) => add("", "None of these operations can be ordered."),
            (_, [] | [_, _, _, _, ..]) => {
                add("", "The closest valid order does not include the other operations:")
            }
            _ => add("", &format!("The closest valid order does not include {}:", join_and(&left))),
        }

        let hidden = self.order.len().saturating_sub(MAX_COMPLETE_ROWS);
        if hidden > 1 {
            add("     ", &format!("({hidden} operations)"));
        }
        for (number, index) in (1..).zip(&self.order).skip(if hidden > 1 { hidden } else { 0 }) {
            let [client, call, answer, _] = cells(&self.operations[*index]);
            add(&format!("{number:>3}. "), &format!("{client} {call}: {answer}"));
        }

        let values: Vec<String> =
            self.could_find.iter().take(4).map(|value| quote(value)).collect();
        if let ([_], 1..=3, false) = (&left[..], self.could_find.len(), self.order.is_empty()) {
            let values = join_or(&values);
            add("", &format!("To fit into this order, it would have had to observe {values}."));
        }

        if self.others > 0 {
            let others = match self.others {
                1 => {
                    "One other write to the key may have taken effect at any time; this".to_owned()
                }
                count => format!(
                    "{count} other writes to the key may have taken effect at any time; this"
                ),
            };
            add("", &format!("{others} does not resolve the contradiction."));
        }

        if self.is_last_part {
            add(
                "",
                "The contradiction exists regardless of what happened before these operations.",
            );
        }

        if !self.minimal {
            add(
                "",
                "A smaller set of operations may be sufficient, but the search for one reached its \
                 limit.",
            );
        }

        text
    }
}

/// Formats an operation as four columns: client, call, result and lines.
fn cells(operation: &Operation) -> [String; 4] {
    let answer = match &operation.outcome {
        KvOutcome::Value { value } => quote(value),
        other => other.to_string(),
    };
    let lines = match (operation.invoked_at, operation.returned_at) {
        (0, _) => String::new(),
        (from, 0) => format!("line {from}"),
        (from, to) => format!("lines {from}-{to}"),
    };
    [format!("c{}", operation.client), format_call(&operation.call), answer, lines]
}

/// Maps real time to columns. Each invocation and each return has its own column if there is enough
/// space.
struct Scale {
    times: Vec<u64>,
    width: usize,
}

impl Scale {
    fn new(operations: &[&Operation], available: usize) -> Scale {
        let times = operations
            .iter()
            .flat_map(|operation| [Some(operation.invoked), operation.returned])
            .flatten()
            .collect();
        Scale { times: distinct(times), width: available }
    }

    fn column(&self, time: u64) -> usize {
        let column = self.times.partition_point(|other| *other < time);
        let last = self.times.len().saturating_sub(1).max(1);
        // Short bars are enough when there are only a few operations.
        let available = self.width.min(last * 4 + 1);
        column * (available - 1) / last
    }

    fn bar(&self, operation: &Operation) -> String {
        let from = self.column(operation.invoked);
        let has_outcome = operation.outcome != (KvOutcome::Unknown {});
        let (to, end) = match operation.returned.filter(|_| has_outcome) {
            Some(returned) => (self.column(returned), '┤'),
            None => (self.column(u64::MAX).max(from + 2).min(self.width), '▶'),
        };
        let bar = "─".repeat(to.saturating_sub(from + 1));
        if to == from {
            format!("{}│", " ".repeat(from))
        } else {
            format!("{}├{bar}{end}", " ".repeat(from))
        }
    }
}
