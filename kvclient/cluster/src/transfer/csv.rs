//! Reads CSV files with one key/value pair per row.
//!
//! - A header names the `key` and `value` columns, and may name others. Without a header, there
//!   must be exactly two columns.
//! - Only these other named columns are ignored. A row with more cells than the header is an error.
//! - The first line determines the delimiter: comma, semicolon or tab. If it is ambiguous, the user
//!   must specify it. Guessing was rejected, because part of a value could end up in a key.
//! - A file that is not declared as CSV must look like CSV (see [`FormatEvidence`]), because many
//!   other formats also have one comma per line.

use crate::transfer::limit::{EntryLimit, TooLarge};
use crate::transfer::quotes::QuoteChecker;
use crate::transfer::{ETCD_EXPORT_HINT, Entry, EntryError, ReadError};
use csv::ByteRecord;
use std::fmt::Display;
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

/// The delimiters that are detected.
const DELIMITERS: [u8; 3] = [b',', b';', b'\t'];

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
    #[error("the header is not the first row. Remove the rows above it, or add a header there")]
    LateHeader,
    #[error("the header has more than one `key` or `value` column. Rename the other")]
    RepeatedColumn,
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
    /// Its line number.
    line: u64,
    /// Whether a `sep=` line precedes it.
    has_delimiter_line: bool,
}

/// Reads the first row, and determines the delimiter unless the user has specified it.
fn read_first_row<E>(
    input: &mut impl BufRead,
    delimiter: Option<u8>,
    limit: EntryLimit,
) -> Result<FirstRow, ReadError<E>> {
    let mut line = 0;
    let bytes = read_line(input, &mut line, limit)?;

    // Spreadsheets declare the delimiter on a separate line.
    if let [b's', b'e', b'p', b'=', declared] = *bytes.trim_ascii_end() {
        let bytes = read_line(input, &mut line, limit)?;
        let delimiter = delimiter.unwrap_or(declared);
        return Ok(FirstRow { bytes, delimiter, line, has_delimiter_line: true });
    }

    let delimiter = match delimiter {
        Some(delimiter) => delimiter,
        None => find_delimiter(&bytes).map_err(|error| invalid(line, error))?,
    };
    Ok(FirstRow { bytes, delimiter, line, has_delimiter_line: false })
}

/// Passes the entry in each row to `on_entry`.
pub(crate) fn read<E>(
    mut input: impl BufRead,
    delimiter: Option<u8>,
    evidence: FormatEvidence,
    limit: EntryLimit,
    mut on_entry: impl FnMut(Entry) -> Result<(), ReadError<E>>,
) -> Result<(), ReadError<E>> {
    let FirstRow { bytes: first_row, delimiter, line: first_line, has_delimiter_line } =
        read_first_row(&mut input, delimiter, limit)?;

    let first_cells = parse_row(&first_row, delimiter);
    let header_columns = parse_header(&first_cells);
    let is_repeated = |title| columns_named(&first_cells, title).count() > 1;
    if header_columns.is_some() && (is_repeated("key") || is_repeated("value")) {
        return Err(invalid(first_line, ColumnError::RepeatedColumn));
    }
    // A header or a `sep=` line proves that the file is CSV.
    let is_certain = header_columns.is_some() || has_delimiter_line;
    // With `key, value`, the space is part of the delimiter.
    let has_leading_spaces =
        header_columns.is_some() && first_cells.iter().skip(1).all(|cell| cell.starts_with(b" "));

    // Parse from the first row again, and check the quotes on the way.
    let mut text =
        QuoteChecker::new(Cursor::new(first_row).chain(input), delimiter, first_line, limit);
    if header_columns.is_none() {
        text.reject_leading_spaces(if is_certain || evidence == FormatEvidence::Declared {
            LEADING_SPACE_MESSAGE
        } else {
            MAYBE_NOT_CSV_MESSAGE
        });
    }

    let mut rows = builder(delimiter).from_reader(text);
    let mut row = ByteRecord::new();
    if header_columns.is_some() {
        rows.read_byte_record(&mut row).map_err(ReadError::invalid)?;
    }
    while rows.read_byte_record(&mut row).map_err(ReadError::invalid)? {
        let line = rows.get_ref().row_line;
        // Spreadsheet exports can contain empty rows.
        if used_columns(&row) == 0 {
            continue;
        }

        let columns =
            key_value_columns(&row, header_columns, used_columns(&first_cells), delimiter)
                .map_err(|error| invalid(line, error))?;
        let key = cell_text(&row, columns.key, has_leading_spaces);
        let value = cell_text(&row, columns.value, has_leading_spaces);
        let (Some(key), Some(value)) = (key, value) else {
            return Err(invalid(line, "not valid UTF-8 or UTF-16. Save the file as UTF-8"));
        };
        if !is_certain && !evidence.accepts_key(&key) {
            return Err(invalid(line, MAYBE_NOT_CSV_MESSAGE));
        }
        if key.is_empty() {
            return Err(invalid(line, EntryError::NoKey));
        }
        on_entry(Entry { key, value })?;
    }
    Ok(())
}

fn invalid<E>(line: u64, reason: impl Display) -> ReadError<E> {
    ReadError::Invalid(format!("line {line}: {reason}"))
}

/// Reads the next line that is not an empty row, and advances `number` to it.
fn read_line<E>(
    input: &mut impl BufRead,
    number: &mut u64,
    limit: EntryLimit,
) -> Result<Vec<u8>, ReadError<E>> {
    loop {
        *number += 1;
        let mut line = Vec::new();
        input
            .take(limit.bytes() as u64)
            .read_until(b'\n', &mut line)
            .map_err(ReadError::invalid)?;
        if line.len() == limit.bytes() {
            return Err(invalid(*number, TooLarge(limit)));
        }
        let consists_of = |delimiter| line.trim_ascii().iter().all(|byte| *byte == delimiter);
        if line.is_empty() || !DELIMITERS.into_iter().any(consists_of) {
            return Ok(line);
        }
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
        None if parse_header(row).is_some() => Err(ColumnError::LateHeader),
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
    let key = columns_named(row, "key").next()?;
    Some(Columns { key, value: columns_named(row, "value").next()? })
}

fn columns_named(row: &ByteRecord, title: &str) -> impl Iterator<Item = usize> {
    (0..row.len()).filter(|column| row[*column].trim_ascii().eq_ignore_ascii_case(title.as_bytes()))
}

/// Detects the delimiter in this line.
fn find_delimiter(line: &[u8]) -> Result<u8, ColumnError> {
    let rows = DELIMITERS.map(|delimiter| (delimiter, parse_row(line, delimiter)));
    if let Some((delimiter, _)) = rows.iter().find(|(_, row)| parse_header(row).is_some()) {
        return Ok(*delimiter);
    }

    // Only the first one can be assumed: any other could move part of the value into the key.
    let candidates = rows.iter().filter(|(_, row)| row.len() > 1);
    let &(first, _) =
        candidates.min_by_key(|(_, row)| row[0].len()).ok_or(ColumnError::NoDelimiter)?;
    let precedes_quote = line.windows(2).any(|pair| pair == [first, b'"']);
    let another_fits = rows.iter().any(|(other, row)| *other != first && used_columns(row) == 2);
    if another_fits && !precedes_quote { Err(ColumnError::AmbiguousDelimiter) } else { Ok(first) }
}
