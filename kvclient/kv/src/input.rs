//! Reads files and standard input, up to a limit.

use crate::Failure;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// Reads a file, or standard input for `-`. Fails as soon as it has read more than `limit` bytes.
pub(crate) fn read_input(file: &Path, limit: usize) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let mut read = |input: &mut dyn io::Read| input.take(limit as u64 + 1).read_to_end(&mut bytes);
    let (result, from) = if file == Path::new("-") {
        (read(&mut io::stdin()), "standard input".to_owned())
    } else {
        (File::open(file).and_then(|mut file| read(&mut file)), file.display().to_string())
    };
    let cause = match result {
        Ok(length) if length <= limit => return Ok(bytes),
        Ok(_) => format!("it is too large; the limit is {limit} bytes. Split the value"),
        Err(error) => error.to_string(),
    };
    Err(Failure::Usage(format!("cannot read {from}: {cause}")))
}
