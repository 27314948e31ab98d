//! The faults of a Jepsen history, as records. Jepsen calls its fault injector the *nemesis*.
//!
//! A fault names no server of ours, so it is a line that the network prints.

use std::collections::BTreeMap;
use tracecheck_judge::wording::{ellipsize, escape_control};
use tracecheck_schema::{Event, Node, Record};

const PREFIX: &str = "nemesis: ";
/// The value of a partition lists every link.
const MAX_LABEL_CHARS: usize = 100;

/// An action of the nemesis, between the positions of two records. They are equal unless it is a
/// `start…` with a matching `stop…`.
pub struct Period {
    pub from: usize,
    pub to: usize,
    pub label: String,
}

/// Returns the event for an action: its `:f`, followed by its value if it has one.
pub fn event(action: &str) -> Event {
    Event::Printed { by: Node::Net, line: format!("{PREFIX}{action}") }
}

/// The inverse of [`event`].
pub fn action(event: &Event) -> Option<&str> {
    let Event::Printed { by: Node::Net, line } = event else { return None };
    line.strip_prefix(PREFIX)
}

pub fn periods(records: &[Record]) -> Vec<Period> {
    let mut periods: Vec<Period> = Vec::new();
    let mut started: BTreeMap<&str, usize> = BTreeMap::new();
    for (position, record) in records.iter().enumerate() {
        let Some(action) = action(&record.event) else { continue };
        let function = action.split(' ').next().unwrap_or_default();
        if let Some(fault) = function.strip_prefix("start") {
            started.entry(fault).or_insert(periods.len());
        } else if let Some(index) = function.strip_prefix("stop").and_then(|it| started.remove(it))
        {
            periods[index].to = position;
        }
        let label = ellipsize(&escape_control(action), MAX_LABEL_CHARS);
        periods.push(Period { from: position, to: position, label });
    }
    periods
}
