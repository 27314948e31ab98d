//! Generated blocks of a page: a marker line that names the block, followed by a fenced code block
//! or a table.

const MARKER_PREFIX: &str = "<!-- made: ";

/// Returns the page with each block replaced by the result of `generate`. If `generate` returns
/// `None`, the block is left unchanged.
pub(super) fn replace<E>(
    text: &str,
    mut generate: impl FnMut(&str) -> Result<Option<String>, E>,
) -> Result<String, E> {
    let mut out = String::with_capacity(text.len());
    let mut lines = text.split_inclusive('\n').peekable();
    // A marker inside a fenced code block is just part of that block.
    let mut in_code_block = false;
    while let Some(line) = lines.next() {
        out.push_str(line);
        in_code_block ^= line.starts_with("```");
        if in_code_block {
            continue;
        }
        let block_name =
            line.trim_end().strip_prefix(MARKER_PREFIX).and_then(|rest| rest.strip_suffix(" -->"));
        let Some(block_name) = block_name else { continue };
        let is_fenced = lines.peek().is_some_and(|line| line.starts_with("```"));
        let mut old = String::new();
        while let Some(line) = lines.next_if(|line| is_fenced || !line.trim().is_empty()) {
            let is_closing_fence = is_fenced && !old.is_empty() && line.starts_with("```");
            old.push_str(line);
            if is_closing_fence {
                break;
            }
        }
        out.push_str(&generate(block_name)?.unwrap_or(old));
    }
    Ok(out)
}
