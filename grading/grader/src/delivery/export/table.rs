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

/// New contents for a cell.
#[derive(Clone, Debug)]
struct Edit {
    /// The position of the cell in the original text.
    range: Range<usize>,
    /// The replacement, including any quotes.
    text: String,
}

/// A parsed table.
#[derive(Clone, Debug)]
pub struct Table {
    encoding: Encoding,
    text: String,
    delimiter: char,
    rows: Vec<Line>,
    /// The edits, by the position at which their cells start. `text` itself never changes.
    changes: BTreeMap<usize, Edit>,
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
        for edit in self.changes.values() {
            text.push_str(&self.text[position..edit.range.start]);
            text.push_str(&edit.text);
            position = edit.range.end;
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
        match cell.strip_prefix('"') {
            Some(quoted) => quoted.strip_suffix('"').unwrap_or(quoted).replace("\"\"", "\""),
            None => cell.trim().to_owned(),
        }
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
            let text = format!("{quote}{}{quote}", new.replace('"', "\"\""));
            self.changes.insert(range.start, Edit { range: range.clone(), text });
        }
    }

    /// Returns whether the numbers in the file use decimal commas.
    pub fn has_decimal_commas(&self) -> bool {
        let cells: Vec<String> = (0..self.row_count()).flat_map(|row| self.row(row)).collect();
        cells.iter().any(|cell| is_decimal(cell, ','))
            && !cells.iter().any(|cell| is_decimal(cell, '.'))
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

/// Returns whether a cell is a number with this decimal separator.
fn is_decimal(cell: &str, separator: char) -> bool {
    let Some((integer, fraction)) = cell.split_once(separator) else { return false };
    [integer, fraction]
        .iter()
        .all(|digits| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Decodes the text. A byte order mark is kept.
fn decode(bytes: &[u8]) -> (Encoding, String) {
    if bytes.starts_with(b"\xff\xfe")
        && let Some(text) = decode_utf16(bytes, u16::from_le_bytes)
    {
        return (Encoding::Utf16Little, text);
    }
    if bytes.starts_with(b"\xfe\xff")
        && let Some(text) = decode_utf16(bytes, u16::from_be_bytes)
    {
        return (Encoding::Utf16Big, text);
    }
    match std::str::from_utf8(bytes) {
        Ok(text) => (Encoding::Utf8, text.to_owned()),
        Err(_) => (Encoding::Bytes, bytes.iter().map(|byte| char::from(*byte)).collect()),
    }
}

/// Decodes UTF-16 with the byte order of `to_unit`; `None` if it is invalid.
fn decode_utf16(bytes: &[u8], to_unit: fn([u8; 2]) -> u16) -> Option<String> {
    if !bytes.len().is_multiple_of(2) {
        return None;
    }
    let units: Vec<u16> = bytes.chunks_exact(2).map(|pair| to_unit([pair[0], pair[1]])).collect();
    String::from_utf16(&units).ok()
}

/// Returns the positions of the cells of each row.
fn split(text: &str, delimiter: char) -> Vec<Line> {
    let mut rows = Vec::new();
    let mut row = Line { number: 1, cells: Vec::new() };
    let mut line_number = 1;
    let mut cell_start = 0;
    let mut is_quoted = false;

    let mut chars = text.char_indices();
    while let Some((offset, ch)) = chars.next() {
        // Count the lines, also inside quotes. `\r\n` is a single line break.
        let is_line_break = ch == '\n' || ch == '\r';
        let mut end = offset + ch.len_utf8();
        if is_line_break {
            line_number += 1;
        }
        if text[offset..].starts_with("\r\n") {
            chars.next();
            end += 1;
        }

        if is_quoted {
            // Only a quote has a meaning here: it closes the quoted section.
            is_quoted = ch != '"';
        } else if ch == '"' {
            is_quoted = opens_quote(&text[cell_start..offset]);
        } else if ch == delimiter || is_line_break {
            row.cells.push(cell_start..offset);
            cell_start = end;
            if is_line_break {
                rows.push(row);
                row = Line { number: line_number, cells: Vec::new() };
            }
        }
    }

    // The last row may have no line break.
    if cell_start < text.len() || !row.cells.is_empty() {
        row.cells.push(cell_start..text.len());
        rows.push(row);
    }
    rows
}

/// Returns whether a quote opens a quoted section, given the text of its cell `before` it. It does
/// at the start of a cell and, in a quoted cell, as the second half of a doubled quote.
fn opens_quote(before: &str) -> bool {
    let before = before.trim_start_matches('\u{feff}');
    before.is_empty() || (before.starts_with('"') && before.ends_with('"'))
}
