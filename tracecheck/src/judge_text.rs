//! Judges a trace that is in memory as text.

use crate::Verdicts;
use crate::cli::checker::Checker;
use crate::read::{Problem, ReadError, Reader};
use tracecheck_schema::Header;

/// Judges a complete in-memory trace in JSON Lines format.
///
/// # Errors
///
/// Returns an error if the text is not a trace. A trace with an incomplete last line is judged as
/// truncated.
pub fn judge_text(text: &str) -> Result<(Header, Verdicts), ReadError> {
    let (header, mut reader) = Reader::open(text.as_bytes())?;
    let mut checker = Checker::new(&header, reader.declared_events(), "FILE", false)
        .waiving(&reader.headers[0].waived)
        .doubting(reader.order_doubt.take());
    while let Some(next) = reader.next_record() {
        // Only `check` splits concatenated files into their processes.
        if let Some(second) = reader.headers.get(1) {
            return Err(ReadError { line: second.line, problem: Problem::SecondHeader });
        }
        match next {
            Ok((line, record)) => checker.push(line, record),
            Err(error) if error.is_cut() => {
                return Ok((header, checker.finish(true, &[]).verdicts));
            }
            Err(error) => return Err(error),
        }
    }
    Ok((header, checker.finish(false, &[]).verdicts))
}
