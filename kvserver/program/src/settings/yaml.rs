//! Parses YAML into a tree of strings with line numbers.
//!
//! Values remain exactly as written, so `no`, `1e3` and `010` are not converted. Each setting
//! parses its own value.

use saphyr_parser::{Event, Parser, ScalarStyle, Span};

#[derive(Debug)]
pub(crate) struct YamlNode {
    pub(crate) line: usize,
    pub(crate) value: YamlValue,
}

#[derive(Debug)]
pub(crate) enum YamlValue {
    Null,
    Text(String),
    List(Vec<YamlNode>),
    /// The entries in file order.
    Map(Vec<MapEntry>),
}

#[derive(Debug)]
pub(crate) struct MapEntry {
    /// The line of the key.
    pub(crate) line: usize,
    pub(crate) key: String,
    pub(crate) node: YamlNode,
}

/// An error in a file.
pub(crate) struct LineError {
    pub(crate) line: usize,
    pub(crate) message: String,
}

impl LineError {
    pub(crate) fn new(line: usize, message: impl Into<String>) -> LineError {
        LineError { line, message: message.into() }
    }
}

/// Parses a file with a single document.
pub(crate) fn parse(text: &str) -> Result<YamlNode, LineError> {
    let mut reader = Reader { parser: Parser::new_from_str(text), text };
    loop {
        match reader.next()? {
            (Event::StreamStart | Event::DocumentStart(_) | Event::Nothing, _) => {}
            (Event::StreamEnd, span) => {
                return Ok(YamlNode { line: span.start.line(), value: YamlValue::Null });
            }
            (event, span) => {
                let node = reader.parse_node(event, span)?;
                reader.expect_end()?;
                return Ok(node);
            }
        }
    }
}

struct Reader<'a> {
    parser: Parser<'a, saphyr_parser::StrInput<'a>>,
    text: &'a str,
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Result<(Event<'a>, Span), LineError> {
        match self.parser.next_event() {
            Some(Ok(event)) => Ok(event),
            Some(Err(error)) => Err(self.explain_error(error.marker().line(), error.info())),
            None => Ok((Event::StreamEnd, Span::default())),
        }
    }

    /// Checks that the document ends here, and that no other one follows.
    fn expect_end(&mut self) -> Result<(), LineError> {
        let (first, _) = self.next()?;
        let (second, span) = self.next()?;
        if first == Event::DocumentEnd && second == Event::StreamEnd {
            return Ok(());
        }
        let message = "the file contains more than one document. Remove the second one";
        Err(LineError::new(span.start.line(), message))
    }

    /// Returns a clearer message for the most common causes, tabs and non-breaking spaces, because
    /// the parser reports only the resulting error.
    fn explain_error(&self, line: usize, message: &str) -> LineError {
        let begins_with_tab =
            |text: &str| text[..text.len() - text.trim_start().len()].contains('\t');
        // Both are harmless in comments, and so is a tab on an otherwise empty line.
        let lines = || {
            let lines = self.text.lines().take(line);
            lines.map(|text| text.split('#').next().unwrap_or(text).trim_end_matches([' ', '\t']))
        };
        if let Some(line_index) = lines().position(begins_with_tab) {
            return LineError::new(line_index + 1, "the line is indented with a tab. Use spaces");
        }
        if let Some(line_index) = lines().position(|line| line.contains('\u{a0}')) {
            let message = "the line contains a non-standard space, probably copied from a web \
                           page. Replace it";
            return LineError::new(line_index + 1, message);
        }
        LineError::new(line, format!("invalid YAML: {message}"))
    }

    /// Parses the rest of the node that starts with this event.
    fn parse_node(&mut self, start: Event<'a>, span: Span) -> Result<YamlNode, LineError> {
        let line = span.start.line();
        let value = match start {
            Event::Scalar(text, ScalarStyle::Plain, ..)
                if matches!(&*text, "" | "~" | "null" | "Null" | "NULL") =>
            {
                YamlValue::Null
            }
            Event::Scalar(text, ..) => YamlValue::Text(text.into_owned()),
            Event::SequenceStart(..) => self.parse_list()?,
            Event::MappingStart(..) => self.parse_map()?,
            _ => return Err(LineError::new(line, "YAML aliases (*name) are not supported")),
        };
        Ok(YamlNode { line, value })
    }

    /// Parses the items of a list, up to its end.
    fn parse_list(&mut self) -> Result<YamlValue, LineError> {
        let mut list = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd, _) => return Ok(YamlValue::List(list)),
                (event, span) => list.push(self.parse_node(event, span)?),
            }
        }
    }

    /// Parses the keys and values of a map, up to its end.
    fn parse_map(&mut self) -> Result<YamlValue, LineError> {
        let mut map: Vec<MapEntry> = Vec::new();
        loop {
            let (event, span) = self.next()?;
            if event == Event::MappingEnd {
                return Ok(YamlValue::Map(map));
            }

            let line = span.start.line();
            let YamlValue::Text(key) = self.parse_node(event, span)?.value else {
                return Err(LineError::new(line, "expected a name"));
            };
            if let Some(first) = map.iter().find(|entry| entry.key == key) {
                let message = format!("duplicate {key}; first set on line {}", first.line);
                return Err(LineError::new(line, message));
            }

            let (event, span) = self.next()?;
            map.push(MapEntry { line, key, node: self.parse_node(event, span)? });
        }
    }
}
