//! Edits individual cells of an existing table. Encoding, delimiter, quotes, line endings and order
//! are preserved.
//!
//! The parser records where each cell is, and the text around it is kept. The `csv` crate reads and
//! writes cells, but does not report their positions.

use std::cmp::Reverse;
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

/// The positions of a row's cells in the text, including quotes. A row has at least one cell.
type Cells = Vec<Range<usize>>;

/// A parsed table.
#[derive(Clone, Debug)]
pub struct Table {
    encoding: Encoding,
    text: String,
    delimiter: char,
    rows: Vec<Cells>,
    /// The new contents of cells, by row and then column. `text` itself never changes.
    changes: BTreeMap<usize, BTreeMap<usize, String>>,
}

impl Table {
    /// Parses a file with a common delimiter for which `is_valid` accepts the result. Of several,
    /// the one that gives the most cells wins.
    pub fn read(bytes: &[u8], is_valid: impl Fn(&Table) -> bool) -> Option<Table> {
        let (encoding, text) = decode(bytes);
        let parse_with = |delimiter| {
            let rows = split(&text, delimiter);
            Table { encoding, text: text.clone(), delimiter, rows, changes: BTreeMap::new() }
        };
        let tables = [',', ';', '\t', '|', ':'].into_iter().map(parse_with).filter(is_valid);
        tables.min_by_key(|table| Reverse(table.rows.iter().map(Vec::len).sum::<usize>()))
    }

    /// Returns the text with the edits applied.
    fn text(&self) -> String {
        let mut text = String::with_capacity(self.text.len());
        let mut position = 0;
        for (row, changes) in &self.changes {
            let cells = &self.rows[*row];
            let mut last_column = cells.len() - 1;
            let row_end = cells[last_column].end;
            for (column, new) in changes {
                let range = cells.get(*column).cloned().unwrap_or(row_end..row_end);
                text.push_str(&self.text[position..range.start]);
                position = range.end;

                // Spreadsheets can omit the empty cells at the end of a row.
                while last_column < *column {
                    text.push(self.delimiter);
                    last_column += 1;
                }
                if self.text[range].starts_with('"') || new.contains([self.delimiter, '"', '\n']) {
                    text.push_str(&format!("\"{}\"", new.replace('"', "\"\"")));
                } else {
                    text.push_str(new);
                }
            }
        }
        text + &self.text[position..]
    }

    /// Returns the number of rows.
    pub fn row_count(&self) -> usize {
        self.rows.len()
    }

    /// Returns the cells of a row.
    pub fn row(&self, row: usize) -> Vec<String> {
        (0..self.rows[row].len()).map(|column| self.cell(row, column)).collect()
    }

    /// Returns the original contents of a cell without quotes; empty if there is no such cell.
    pub fn cell(&self, row: usize, column: usize) -> String {
        let Some(range) = self.rows.get(row).and_then(|row| row.get(column)) else {
            return String::new();
        };
        let cell = self.text[range.clone()].trim_start_matches('\u{feff}');
        match cell.strip_prefix('"') {
            Some(quoted) => quoted.strip_suffix('"').unwrap_or(quoted).replace("\"\"", "\""),
            None => cell.trim().to_owned(),
        }
    }

    /// Replaces the contents of a cell in an existing row, which is extended if it is too short.
    pub fn set(&mut self, row: usize, column: usize, new: &str) {
        self.changes.entry(row).or_default().insert(column, new.to_owned());
    }

    /// Returns the decimal separator of the numbers in these columns, if any has one.
    pub fn decimal_separator(&self, columns: &[usize]) -> Option<&'static str> {
        let mut cells = Vec::new();
        for column in columns {
            cells.extend((0..self.row_count()).map(|row| self.cell(row, *column)));
        }
        [".", ","]
            .into_iter()
            .find(|separator| cells.iter().any(|cell| is_decimal(cell, separator)))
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
fn is_decimal(cell: &str, separator: &str) -> bool {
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
fn split(text: &str, delimiter: char) -> Vec<Cells> {
    let mut rows = Vec::new();
    let mut row = Cells::new();
    let mut cell_start = 0;
    let mut is_quoted = false;

    let mut chars = text.char_indices();
    while let Some((offset, ch)) = chars.next() {
        // `\r\n` is a single line break.
        let is_line_break = ch == '\n' || ch == '\r';
        let mut end = offset + ch.len_utf8();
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
            row.push(cell_start..offset);
            cell_start = end;
            if is_line_break {
                rows.push(std::mem::take(&mut row));
            }
        }
    }

    // The last row may have no line break.
    if cell_start < text.len() || !row.is_empty() {
        row.push(cell_start..text.len());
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
