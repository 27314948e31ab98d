//! The spans and the published state of a user's own protocol.

use rustc_hash::FxHashMap;
use tracecheck_schema::{Event, Record, Stamp};

/// Returns the index of each record that is inside a span, with that of the outermost span's start.
pub(super) fn outermost_spans(records: &[Record]) -> Vec<(usize, usize)> {
    let mut roots: FxHashMap<Stamp, usize> = FxHashMap::default();
    let mut spans = Vec::new();
    for (index, record) in records.iter().enumerate() {
        match &record.event {
            Event::SpanStart { parent, .. } => {
                let root = parent.and_then(|parent| roots.get(&parent).copied()).unwrap_or(index);
                roots.insert(record.at, root);
                spans.push((index, root));
            }
            Event::Logged { span: Some(span), .. } | Event::SpanEnd { span, .. } => {
                if let Some(root) = roots.get(span) {
                    spans.push((index, *root));
                }
            }
            _ => {}
        }
    }
    spans
}

/// Returns the index and the fields of each Published record. Values are text, because JavaScript
/// rounds large numbers.
pub(super) fn published_fields(records: &[Record]) -> Vec<(usize, Vec<(String, String)>)> {
    let mut published = Vec::new();
    for (index, record) in records.iter().enumerate() {
        if let Event::Published { fields } = &record.event {
            let texts = fields.iter().map(|(name, value)| (name.clone(), text_of(value)));
            published.push((index, texts.collect()));
        }
    }
    published
}

/// Returns a string without its quotes, and any other value as JSON.
fn text_of(value: &serde_json::Value) -> String {
    match value.as_str() {
        Some(text) => text.to_owned(),
        None => value.to_string(),
    }
}

/// Whether a record shows that the run is of a user's own protocol. A Raft server may log too.
pub(super) fn is_from_own_protocol(record: &Record) -> bool {
    matches!(record.event, Event::NodeStart {} | Event::RpcSend { .. } | Event::Published { .. })
}
