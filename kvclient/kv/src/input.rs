//! Reads files and standard input, up to a limit.

use crate::Failure;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Reads a file, or standard input for `-`. Fails as soon as it has read more than `limit` bytes.
pub(crate) fn read_input(file: &Path, limit: usize) -> Result<Vec<u8>, Failure> {
    let is_stdin = file == Path::new("-");
    let result = if is_stdin {
        read_past_limit(io::stdin(), limit)
    } else {
        File::open(file).and_then(|file| read_past_limit(file, limit))
    };
    let cause = match result {
        Ok(bytes) if bytes.len() <= limit => return Ok(bytes),
        Ok(_) => format!("it is too large; the limit is {limit} bytes. Split the value"),
        Err(error) => error.to_string(),
    };
    let name = if is_stdin { "standard input".to_owned() } else { file.display().to_string() };
    Err(Failure::Usage(format!("cannot read {name}: {cause}")))
}

/// Reads at most one byte more than `limit`, which is enough to detect that the input is too large.
fn read_past_limit(input: impl Read, limit: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(limit as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}
