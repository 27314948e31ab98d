//! Generated blocks of a page: a marker line that names the block, followed by a fenced code block
//! or a table.

use std::iter::Peekable;

const MARKER_PREFIX: &str = "<!-- made: ";

/// Returns the page with each block replaced by the result of `generate`. If `generate` returns
/// `None`, the block is left unchanged.
pub(crate) fn replace<E>(
    text: &str,
    mut generate: impl FnMut(&str) -> Result<Option<String>, E>,
) -> Result<String, E> {
    let mut out = String::with_capacity(text.len());
    let mut lines = text.split_inclusive('\n').peekable();
    // A marker inside a fenced code block is just part of that block.
    let mut in_code_block = false;
    while let Some(line) = lines.next() {
        out.push_str(line);
        if is_fence(line) {
            in_code_block = !in_code_block;
        }
        if in_code_block {
            continue;
        }
        let block_name =
            line.trim_end().strip_prefix(MARKER_PREFIX).and_then(|rest| rest.strip_suffix(" -->"));
        let Some(block_name) = block_name else { continue };
        let current = take_block(&mut lines);
        out.push_str(&generate(block_name)?.unwrap_or(current));
    }
    Ok(out)
}

/// Consumes the block that follows a marker: a code block with its fences, or else a table, which
/// ends before the next empty line.
fn take_block<'a>(lines: &mut Peekable<impl Iterator<Item = &'a str>>) -> String {
    let mut block = String::new();
    if let Some(opening_fence) = lines.next_if(|line| is_fence(line)) {
        block.push_str(opening_fence);
        for line in lines {
            block.push_str(line);
            if is_fence(line) {
                break;
            }
        }
    } else {
        while let Some(row) = lines.next_if(|line| !line.trim().is_empty()) {
            block.push_str(row);
        }
    }
    block
}

fn is_fence(line: &str) -> bool {
    line.starts_with("```")
}
