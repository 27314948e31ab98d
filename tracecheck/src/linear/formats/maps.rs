//! Histories that consist of EDN or JSON maps: one map per line, or a single vector of maps
//! spanning any number of lines.

use super::edn::{Edn, EdnError, Parser};
use super::event::Event;
use super::{EventSink, LoadError};
use serde_json::Value;

/// Parses the value that starts at this offset, and returns it along with its end offset.
type ParseFn = fn(&str, usize) -> Result<(Edn, usize), EdnError>;

/// Reads Jepsen's `history.edn` and Knossos' vectors.
pub(super) fn read_edn(text: &str, on_event: EventSink<'_>) -> Result<Option<u64>, LoadError> {
    read_events(text, parse_edn, on_event)
}

/// Reads the same maps as JSON objects.
pub(super) fn read_json(text: &str, on_event: EventSink<'_>) -> Result<Option<u64>, LoadError> {
    read_events(text, parse_json, on_event)
}

fn parse_edn(text: &str, offset: usize) -> Result<(Edn, usize), EdnError> {
    let mut parser = Parser::new(text, offset);
    let value = parser.value()?;
    Ok((value, parser.offset))
}

fn parse_json(text: &str, offset: usize) -> Result<(Edn, usize), EdnError> {
    let mut values = serde_json::Deserializer::from_str(&text[offset..]).into_iter::<Value>();
    match values.next() {
        Some(Ok(value)) => Ok((json_to_edn(value), offset + values.byte_offset())),
        Some(Err(error)) if !error.is_eof() => {
            // Strip the position from the error, because it is relative to the start of the object.
            let error = error.to_string();
            let error = error.split(" at line ").next().unwrap_or_default();
            Err(EdnError::Invalid(format!("is not JSON: {error}")))
        }
        _ => Err(EdnError::UnexpectedEnd),
    }
}

fn json_to_edn(value: Value) -> Edn {
    match value {
        Value::Null => Edn::Nil,
        Value::Bool(value) => Edn::Word(value.to_string()),
        Value::Number(number) => Edn::Word(number.to_string()),
        Value::String(text) => Edn::Text(text),
        Value::Array(values) => Edn::List(values.into_iter().map(json_to_edn).collect()),
        Value::Object(fields) => {
            let pairs =
                fields.into_iter().map(|(name, value)| (Edn::Keyword(name), json_to_edn(value)));
            Edn::Map(pairs.collect())
        }
    }
}

/// Calls `on_event` with every event and its line number. Returns the number of the last line if
/// that line is truncated.
fn read_events(
    text: &str,
    parse: ParseFn,
    on_event: EventSink<'_>,
) -> Result<Option<u64>, LoadError> {
    let mut parser = Parser::new(text, 0);
    let mut line = 1;
    let mut counted_offset = 0;
    let mut closing_bracket = None;
    loop {
        // Skip to the next value, and count the lines up to it.
        let skipped = parser.skip();
        line += text[counted_offset..parser.offset].matches('\n').count() as u64;
        counted_offset = parser.offset;
        skipped.map_err(|error| LoadError::from_edn_error(line, &error))?;
        if parser.rest().is_empty() {
            // The text is truncated if it ends inside a vector.
            return Ok(if closing_bracket.is_some() { Some(line) } else { None });
        }

        // Consume the brackets of a vector or a list around the maps.
        let next = parser.rest().chars().next();
        if closing_bracket.is_none() && matches!(next, Some('[' | '(')) {
            closing_bracket = Some(if next == Some('[') { ']' } else { ')' });
            parser.offset += 1;
            continue;
        }
        if next == closing_bracket {
            closing_bracket = None;
            parser.offset += 1;
            continue;
        }

        let (value, end) = match parse(text, parser.offset) {
            Ok(parsed) => parsed,
            // The last map may be truncated, but if more follow, the problem is a missing bracket.
            Err(EdnError::UnexpectedEnd) if !has_more_maps(parser.rest()) => return Ok(Some(line)),
            Err(error) => return Err(LoadError::from_edn_error(line, &error)),
        };
        on_event(line, Event::from_map(line, &value.untagged())?)?;
        parser.offset = end;
    }
}

/// Whether a later line of this text starts a map or a tagged record.
fn has_more_maps(text: &str) -> bool {
    ["\n{", "\n {", "\n #", "\n#"].iter().any(|start| text.contains(start))
}
