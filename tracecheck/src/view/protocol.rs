//! The spans and the published state of a user's own protocol.

use rustc_hash::FxHashMap;
use tracecheck_schema::{Event, Record, Stamp};

/// Returns the index of each record that is inside a span, with that of the outermost span's start.
pub(super) fn outermost_spans(records: &[Record]) -> Vec<(usize, usize)> {
    let mut roots: FxHashMap<Stamp, usize> = FxHashMap::default();
    let root = |(index, record): (usize, &Record)| match &record.event {
        Event::SpanStart { parent, .. } => {
            let root = parent.and_then(|parent| roots.get(&parent).copied()).unwrap_or(index);
            roots.insert(record.at, root);
            Some((index, root))
        }
        Event::Logged { span: Some(span), .. } | Event::SpanEnd { span, .. } => {
            Some((index, *roots.get(span)?))
        }
        _ => None,
    };
    records.iter().enumerate().filter_map(root).collect()
}

/// Returns the index and the fields of each Published record. Values are text, because JavaScript
/// rounds large numbers.
pub(super) fn published_fields(records: &[Record]) -> Vec<(usize, Vec<(String, String)>)> {
    let text_of =
        |value: &serde_json::Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let fields = |(index, record): (usize, &Record)| match &record.event {
        Event::Published { fields } => Some((
            index,
            fields.iter().map(|(name, value)| (name.clone(), text_of(value))).collect(),
        )),
        _ => None,
    };
    records.iter().enumerate().filter_map(fields).collect()
}
