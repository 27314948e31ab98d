//! Edits individual cells of an existing table. Encoding, delimiter, quotes, line endings and order
//! are preserved.
//!
//! The parser records where each cell is, and the text around it is kept. The `csv` crate reads and
//! writes cells, but does not report their positions.

use std::collections::BTreeMap;
use std::ops::Range;

/// The text encoding of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    Utf8,
    /// UTF-16, little-endian, with a byte order mark.
    Utf16Little,
    Utf16Big,
    /// An unknown single-byte code page. Each byte is decoded as one character and written back
    /// unchanged.
    Bytes,
}

/// A row: its line number, and the positions of its cells in the text, including quotes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Line {
    number: u64,
    cells: Vec<Range<usize>>,
}

/// A parsed table.
#[derive(Clone, Debug)]
pub struct Table {
    encoding: Encoding,
    text: String,
    delimiter: char,
    rows: Vec<Line>,
    changes: BTreeMap<usize, (Range<usize>, String)>,
}

impl Table {
    /// Parses a file with the first common delimiter for which `is_valid` accepts the result.
    pub fn read(bytes: &[u8], is_valid: impl Fn(&Table) -> bool) -> Option<Table> {
        let (encoding, text) = decode(bytes);
        let parse_with = |delimiter| {
            let rows = split(&text, delimiter);
            Table { encoding, text: text.clone(), delimiter, rows, changes: BTreeMap::new() }
        };
        [',', ';', '\t', '|'].into_iter().map(parse_with).find(is_valid)
    }

    /// Returns the text with the edits applied.
    pub fn text(&self) -> String {
        let mut text = String::with_capacity(self.text.len());
        let mut position = 0;
        for (range, new) in self.changes.values() {
            text.push_str(&self.text[position..range.start]);
            text.push_str(new);
            position = range.end;
        }
        text + &self.text[position..]
    }

    /// Returns the number of rows.
    pub fn row_count(&self) -> usize {
        self.rows.len()
    }

    /// Returns the cells of a row.
    pub fn row(&self, row: usize) -> Vec<String> {
        (0..self.rows[row].cells.len()).map(|column| self.cell(row, column)).collect()
    }

    /// Returns the contents of a cell without quotes; empty if there is no such cell.
    pub fn cell(&self, row: usize, column: usize) -> String {
        let Some(range) = self.rows.get(row).and_then(|row| row.cells.get(column)) else {
            return String::new();
        };
        let cell = self.text[range.clone()].trim_start_matches('\u{feff}');
        let quoted = cell.strip_prefix('"').map(|cell| cell.strip_suffix('"').unwrap_or(cell));
        quoted.map_or_else(|| cell.trim().to_owned(), |cell| cell.replace("\"\"", "\""))
    }

    /// Returns the row that contains this line.
    pub fn row_of_line(&self, line: u64) -> Option<usize> {
        // Other parsers may count a preceding empty line as part of the row.
        self.rows
            .iter()
            .position(|row| row.number >= line && row.cells.iter().any(|cell| !cell.is_empty()))
    }

    /// Replaces the contents of a cell. Does nothing if the row is too short.
    pub fn set(&mut self, row: usize, column: usize, new: &str) {
        if let Some(range) = self.rows.get(row).and_then(|row| row.cells.get(column)) {
            let was_quoted = self.text[range.clone()].starts_with('"');
            let quote =
                if was_quoted || new.contains([self.delimiter, '"', '\n']) { "\"" } else { "" };
            let new = format!("{quote}{}{quote}", new.replace('"', "\"\""));
            self.changes.insert(range.start, (range.clone(), new));
        }
    }

    /// Returns whether the numbers in the file use decimal commas.
    pub fn has_decimal_commas(&self) -> bool {
        let is_number = |cell: &str, separator| {
            cell.split_once(separator).is_some_and(|(integer, rest)| {
                let is_digits =
                    |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
                is_digits(integer) && is_digits(rest)
            })
        };
        let cells = || (0..self.row_count()).flat_map(|row| self.row(row));
        cells().any(|cell| is_number(&cell, ',')) && !cells().any(|cell| is_number(&cell, '.'))
    }

    /// Returns the encoded file with the edits applied.
    pub fn bytes(&self) -> Vec<u8> {
        let text = self.text();
        match self.encoding {
            Encoding::Utf8 => text.into_bytes(),
            Encoding::Utf16Little => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            Encoding::Utf16Big => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            Encoding::Bytes => text.chars().map(|ch| ch as u8).collect(),
        }
    }
}

/// Decodes the text. A byte order mark is kept.
fn decode(bytes: &[u8]) -> (Encoding, String) {
    let decode_utf16 = |join: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.chunks_exact(2).map(|pair| join([pair[0], pair[1]])).collect();
        String::from_utf16(&units).ok().filter(|_| bytes.len().is_multiple_of(2))
    };
    let utf16 = match bytes {
        [0xff, 0xfe, ..] => {
            decode_utf16(u16::from_le_bytes).map(|text| (Encoding::Utf16Little, text))
        }
        [0xfe, 0xff, ..] => decode_utf16(u16::from_be_bytes).map(|text| (Encoding::Utf16Big, text)),
        _ => None,
    };
    utf16.unwrap_or_else(|| match std::str::from_utf8(bytes) {
        Ok(text) => (Encoding::Utf8, text.to_owned()),
        Err(_) => (Encoding::Bytes, bytes.iter().map(|byte| char::from(*byte)).collect()),
    })
}

/// Returns the positions of the cells of each row.
fn split(text: &str, delimiter: char) -> Vec<Line> {
    let mut rows = Vec::new();
    let mut row = Line { number: 1, cells: Vec::new() };
    let mut start = 0;
    let mut is_quoted = false;
    let mut number = 1;
    let mut chars = text.char_indices().peekable();
    while let Some((offset, ch)) = chars.next() {
        let is_line_end = ch == '\n' || ch == '\r';
        let starts_crlf = ch == '\r' && chars.peek().is_some_and(|(_, next)| *next == '\n');
        number += u64::from(is_line_end && !starts_crlf);
        if ch == '"' && (is_quoted || text[start..offset].trim_matches('\u{feff}').is_empty()) {
            // A doubled quote closes the quoted section and immediately reopens it.
            is_quoted = !is_quoted;
        } else if ch == '"' && text[start..offset].ends_with('"') {
            is_quoted = true;
        } else if !is_quoted && ch == delimiter {
            row.cells.push(start..offset);
            start = offset + ch.len_utf8();
        } else if !is_quoted && is_line_end {
            row.cells.push(start..offset);
            if starts_crlf {
                chars.next();
                number += 1;
            }
            start = chars.peek().map_or(text.len(), |(next, _)| *next);
            rows.push(std::mem::replace(&mut row, Line { number, cells: Vec::new() }));
        }
    }
    if start < text.len() || !row.cells.is_empty() {
        row.cells.push(start..text.len());
        rows.push(row);
    }
    rows
}
