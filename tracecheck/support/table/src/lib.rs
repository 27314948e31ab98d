//! Plain-text tables for all command-line programs. This is a separate crate so that `kv` and
//! `kvserver` can use it without building the judge.

use unicode_width::UnicodeWidthStr;

const GAP: &str = "  ";

/// The alignment and the width of a column. Widths are in terminal cells.
#[derive(Clone, Copy, Debug)]
pub struct Column {
    is_right_aligned: bool,
    min_width: usize,
    max_width: usize,
}

/// A column for text.
pub const LEFT: Column = Column { is_right_aligned: false, min_width: 0, max_width: usize::MAX };
/// A column for numbers.
pub const RIGHT: Column = Column { is_right_aligned: true, ..LEFT };

impl Column {
    /// Makes the column at least this wide.
    #[must_use]
    pub const fn at_least(self, min_width: usize) -> Column {
        Column { min_width, ..self }
    }

    /// Lets longer cells exceed the column instead of widening it.
    #[must_use]
    pub const fn at_most(self, max_width: usize) -> Column {
        Column { max_width, ..self }
    }
}

/// Returns one line for each row. The last of `columns` also applies to any further ones.
///
/// The last cell of a short row may exceed its column. The last cell of any row may have several
/// lines, which are indented to its column.
pub fn render(columns: &[Column], rows: &[impl AsRef<[String]>]) -> String {
    let widths = widths(columns, rows);
    let mut text = String::new();
    for row in rows {
        let mut line = String::new();
        for (index, cell) in row.as_ref().iter().enumerate() {
            let padding = " ".repeat(widths[index].saturating_sub(cell.width()));
            let cell = cell.replace('\n', &format!("\n{}", " ".repeat(line.width())));
            if column(columns, index).is_right_aligned {
                line.extend([&padding, &cell, GAP]);
            } else {
                line.extend([&cell, &padding, GAP]);
            }
        }
        text.extend([line.trim_end(), "\n"]);
    }
    text
}

/// Returns where the last column begins, so that the caller can wrap its text.
pub fn last_column_offset(columns: &[Column], rows: &[impl AsRef<[String]>]) -> usize {
    widths(columns, rows).iter().rev().skip(1).map(|width| width + GAP.len()).sum()
}

fn column(columns: &[Column], index: usize) -> Column {
    columns.get(index).or(columns.last()).copied().unwrap_or(LEFT)
}

/// Returns the width of each column: that of its widest cell, except those that may exceed it.
fn widths(columns: &[Column], rows: &[impl AsRef<[String]>]) -> Vec<usize> {
    let count = rows.iter().map(|row| row.as_ref().len()).max().unwrap_or(0);
    let mut widths: Vec<usize> = (0..count).map(|index| column(columns, index).min_width).collect();
    for row in rows {
        let row = row.as_ref();
        for (index, cell) in row.iter().enumerate() {
            let ends_short_row = row.len() < count && index + 1 == row.len();
            if !ends_short_row && cell.width() <= column(columns, index).max_width {
                widths[index] = widths[index].max(cell.width());
            }
        }
    }
    widths
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(text: &[&str]) -> Vec<Vec<String>> {
        text.iter().map(|row| row.split('|').map(str::to_owned).collect()).collect()
    }

    #[test]
    fn columns_are_aligned_in_terminal_cells() {
        let rows = rows(&["name|n|note", "名前|100|one\ntwo", "e\u{301}|7|"]);
        let columns = [LEFT, RIGHT.at_least(4), LEFT];
        let expected = "name     n  note\n名前   100  one\n            two\ne\u{301}        7\n";
        assert_eq!(render(&columns, &rows), expected);
        assert_eq!(last_column_offset(&columns, &rows), 12);
    }

    #[test]
    fn long_cells_and_short_rows_do_not_widen_a_column() {
        let rows = rows(&["a|b|c", "too long|b|c", "s1|down"]);
        assert_eq!(render(&[LEFT.at_most(5)], &rows), "a   b  c\ntoo long  b  c\ns1  down\n");
    }
}
