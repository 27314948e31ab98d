//! Reads CSV files with one key/value pair per row.
//!
//! - A header names the `key` and `value` columns, and may name others. Without a header, there
//!   must be exactly two columns.
//! - Only these other named columns are ignored. A row with more cells than the header is an error.
//! - The first line determines the delimiter: comma, semicolon or tab. If it is ambiguous, the user
//!   must specify it. Guessing was rejected, because part of a value could end up in a key.
//! - A file that is not declared as CSV must look like CSV (see [`FormatEvidence`]), because many
//!   other formats also have one comma per line.

use crate::transfer::limit::{MAX_ENTRY_BYTES, TooLarge};
use crate::transfer::quotes::QuoteChecker;
use crate::transfer::{ETCD_EXPORT_HINT, Entry, ReadError};
use csv::ByteRecord;
use std::io::{BufRead, Cursor, Read};

/// The evidence that a file is CSV if its first line is neither a header nor `sep=`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FormatEvidence {
    /// The user has declared the format.
    Declared,
    /// There is no evidence.
    None,
    /// Every key is a single word, and no unquoted cell starts with a space. Configuration files,
    /// source code and prose do not look like this.
    SingleWordKeys,
}

impl FormatEvidence {
    /// Returns whether this row is consistent with the evidence.
    fn accepts_key(self, key: &str) -> bool {
        let is_word_char = |c: char| c.is_alphanumeric() || "-_./\"".contains(c);
        match self {
            FormatEvidence::Declared => true,
            FormatEvidence::None => false,
            FormatEvidence::SingleWordKeys => key.chars().all(is_word_char),
        }
    }
}

const MAYBE_NOT_CSV_MESSAGE: &str = "the file may not be CSV. Add the header `key,value`, or \
                                     specify the delimiter, for example `--delimiter ,`";

const LEADING_SPACE_MESSAGE: &str =
    "the cell starts with a space. Remove the space, or quote the cell to keep it";

/// Why a row cannot be split into a key and a value.
#[derive(Debug, thiserror::Error)]
enum ColumnError {
    #[error(
        "expected {expected} columns as in the header, but found {found}; quote values that \
         contain {}",
        delimiter_name(*delimiter)
    )]
    MoreThanHeader { expected: usize, found: usize, delimiter: u8 },
    #[error(
        "expected {expected} columns as in the header, but found {found}; quote values that span \
         several lines"
    )]
    FewerThanHeader { expected: usize, found: usize },
    #[error(
        "expected 2 columns, a key and a value, but found {found}; quote values that contain {}",
        delimiter_name(*delimiter)
    )]
    MoreThanTwoColumns { found: usize, delimiter: u8 },
    #[error("expected 2 columns, a key and a value, but found {found}")]
    FewerThanTwoColumns { found: usize },
    #[error(
        "expected JSON, or a key and a value separated by a comma, a semicolon or a tab. \
         {ETCD_EXPORT_HINT}"
    )]
    NoDelimiter,
    #[error("the delimiter between key and value is ambiguous. Specify it with --delimiter")]
    AmbiguousDelimiter,
}

/// The indexes of the key and value cells in a row.
#[derive(Clone, Copy)]
struct Columns {
    key: usize,
    value: usize,
}

/// The first row of a file, which determines how the others are read.
struct FirstRow {
    bytes: Vec<u8>,
    delimiter: u8,
    /// Its line number: 2 after a `sep=` line, otherwise 1.
    line: u64,
    /// Whether a `sep=` line precedes it.
    has_delimiter_line: bool,
}

/// Reads the first row, and determines the delimiter unless the user has specified it.
fn read_first_row<E>(
    input: &mut impl BufRead,
    delimiter: Option<u8>,
) -> Result<FirstRow, ReadError<E>> {
    let bytes = read_line(input, 1)?;

    // Spreadsheets declare the delimiter on a separate line.
    if let [b's', b'e', b'p', b'=', declared] = *bytes.trim_ascii_end() {
        let bytes = read_line(input, 2)?;
        let delimiter = delimiter.unwrap_or(declared);
        return Ok(FirstRow { bytes, delimiter, line: 2, has_delimiter_line: true });
    }

    let delimiter = match delimiter {
        Some(delimiter) => delimiter,
        None => find_delimiter(&bytes).map_err(|error| invalid(1, &error.to_string()))?,
    };
    Ok(FirstRow { bytes, delimiter, line: 1, has_delimiter_line: false })
}

/// Passes the entry in each row to `on_entry`.
pub(crate) fn read<E>(
    mut input: impl BufRead,
    delimiter: Option<u8>,
    evidence: FormatEvidence,
    mut on_entry: impl FnMut(Entry) -> Result<(), ReadError<E>>,
) -> Result<(), ReadError<E>> {
    let FirstRow { bytes: first_row, delimiter, line: first_line, has_delimiter_line } =
        read_first_row(&mut input, delimiter)?;

    // A header or a `sep=` line proves that the file is CSV.
    let first_cells = parse_row(&first_row, delimiter);
    let header_columns = parse_header(&first_cells);
    let is_certain = header_columns.is_some() || has_delimiter_line;
    // With `key, value`, the space is part of the delimiter.
    let has_leading_spaces =
        header_columns.is_some() && first_cells.iter().skip(1).all(|cell| cell.starts_with(b" "));

    // Parse from the first row again, and check the quotes on the way.
    let mut text = QuoteChecker::new(Cursor::new(first_row).chain(input), delimiter, first_line);
    if header_columns.is_none() {
        text.reject_leading_spaces(if is_certain || evidence == FormatEvidence::Declared {
            LEADING_SPACE_MESSAGE
        } else {
            MAYBE_NOT_CSV_MESSAGE
        });
    }

    let mut rows = builder(delimiter).from_reader(text);
    for (index, row) in rows.byte_records().enumerate() {
        // The reader stops after an error, so one in the header must be reported too.
        let row = row.map_err(|error| ReadError::Invalid(error.to_string()))?;
        let line = first_line - 1 + row.position().map_or(0, csv::Position::line);
        let is_header = index == 0 && header_columns.is_some();
        // Spreadsheet exports can contain empty rows.
        if is_header || used_columns(&row) == 0 {
            continue;
        }

        let columns =
            key_value_columns(&row, header_columns, used_columns(&first_cells), delimiter)
                .map_err(|error| invalid(line, &error.to_string()))?;
        let key = cell_text(&row, columns.key, has_leading_spaces);
        let value = cell_text(&row, columns.value, has_leading_spaces);
        let (Some(key), Some(value)) = (key, value) else {
            return Err(invalid(line, "not valid UTF-8 or UTF-16. Save the file as UTF-8"));
        };
        if !is_certain && !evidence.accepts_key(&key) {
            return Err(invalid(line, MAYBE_NOT_CSV_MESSAGE));
        }
        let entry =
            Entry::from_file(key, value).map_err(|error| invalid(line, &error.to_string()))?;
        on_entry(entry)?;
    }
    Ok(())
}

fn invalid<E>(line: u64, reason: &str) -> ReadError<E> {
    ReadError::Invalid(format!("line {line}: {reason}"))
}

fn read_line<E>(input: &mut impl BufRead, number: u64) -> Result<Vec<u8>, ReadError<E>> {
    let mut line = Vec::new();
    match input.take(MAX_ENTRY_BYTES as u64).read_until(b'\n', &mut line) {
        Ok(MAX_ENTRY_BYTES) => Err(invalid(number, &TooLarge.to_string())),
        Ok(_) => Ok(line),
        Err(error) => Err(ReadError::Invalid(error.to_string())),
    }
}

/// Returns a cell without the space that belongs to the delimiter, or `None` if it is not UTF-8.
fn cell_text(row: &ByteRecord, column: usize, has_leading_spaces: bool) -> Option<String> {
    let mut cell = &row[column];
    if has_leading_spaces && column > 0 {
        cell = cell.strip_prefix(b" ").unwrap_or(cell);
    }
    String::from_utf8(cell.to_vec()).ok()
}

/// Returns the indexes of the key and value cells in a row, or an error if data would be lost.
/// `expected` is the number of columns in the header.
fn key_value_columns(
    row: &ByteRecord,
    header_columns: Option<Columns>,
    expected: usize,
    delimiter: u8,
) -> Result<Columns, ColumnError> {
    let found = used_columns(row);
    match header_columns {
        Some(_) if found > expected => {
            Err(ColumnError::MoreThanHeader { expected, found, delimiter })
        }
        Some(Columns { key, value }) if row.len() <= key.max(value) => {
            Err(ColumnError::FewerThanHeader { expected, found: row.len() })
        }
        Some(columns) => Ok(columns),
        None if found > 2 => Err(ColumnError::MoreThanTwoColumns { found, delimiter }),
        None if row.len() < 2 => Err(ColumnError::FewerThanTwoColumns { found }),
        None => Ok(Columns { key: 0, value: 1 }),
    }
}

fn delimiter_name(delimiter: u8) -> String {
    match delimiter {
        b',' => "a comma".to_owned(),
        b';' => "a semicolon".to_owned(),
        b'\t' => "a tab".to_owned(),
        other => format!("`{}`", char::from(other).escape_debug()),
    }
}

fn builder(delimiter: u8) -> csv::ReaderBuilder {
    let mut builder = csv::ReaderBuilder::new();
    builder.delimiter(delimiter).flexible(true).has_headers(false);
    builder
}

/// Parses the first row.
fn parse_row(bytes: &[u8], delimiter: u8) -> ByteRecord {
    let mut row = ByteRecord::new();
    // Reading from memory cannot fail, and the parser accepts any input.
    let _ = builder(delimiter).from_reader(bytes).read_byte_record(&mut row);
    row
}

/// Returns the number of columns up to the last non-empty cell.
fn used_columns(row: &ByteRecord) -> usize {
    row.iter().rposition(|cell| !cell.trim_ascii().is_empty()).map_or(0, |last| last + 1)
}

/// Returns the indexes of the key and value columns if this row is a header.
fn parse_header(row: &ByteRecord) -> Option<Columns> {
    let column_of =
        |title: &[u8]| row.iter().position(|cell| cell.trim_ascii().eq_ignore_ascii_case(title));
    Some(Columns { key: column_of(b"key")?, value: column_of(b"value")? })
}

/// Detects the delimiter in this line.
fn find_delimiter(line: &[u8]) -> Result<u8, ColumnError> {
    let mut with_two_columns = Vec::new();
    let mut with_more_columns = None;
    let mut with_empty_value = None;
    for delimiter in [b',', b';', b'\t'] {
        let row = parse_row(line, delimiter);
        if parse_header(&row).is_some() {
            return Ok(delimiter);
        }
        match used_columns(&row) {
            2 => with_two_columns.push(delimiter),
            3.. if with_more_columns.is_none() => with_more_columns = Some(delimiter),
            1 if row.len() > 1 => with_empty_value = Some(delimiter),
            _ => {}
        }
    }

    match with_two_columns[..] {
        [delimiter] => Ok(delimiter),
        // If there are more columns, parsing the row will return a better error.
        [] => with_more_columns.or(with_empty_value).ok_or(ColumnError::NoDelimiter),
        _ => Err(ColumnError::AmbiguousDelimiter),
    }
}
