//! The backup file format. A backup contains the complete state of a store at one revision,
//! including its leases and history.
//!
//! The file starts with a header line, followed by the data as the servers send it. It ends with a
//! marker, the length and a CRC-32, so truncated and modified files are detected.

use crc32fast::Hasher;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};

/// The first line of a backup.
const HEADER: &[u8] = b"raftlab store backup, form 1\n";
/// The marker before the length and the checksum.
const END_MARKER: &[u8; 8] = b"\xff\xff\xff\xffend\n";
/// The size of the marker, the length (8 bytes) and the checksum (4 bytes).
const TRAILER_BYTES: u64 = 20;

/// Writes a backup file.
pub struct Writer<W: Write> {
    out: W,
    length: u64,
    hasher: Hasher,
}

impl<W: Write> Writer<W> {
    /// Starts a backup.
    ///
    /// # Errors
    /// Returns an error if writing to `out` fails.
    pub fn begin(mut out: W) -> io::Result<Writer<W>> {
        out.write_all(HEADER)?;
        Ok(Writer { out, length: 0, hasher: Hasher::new() })
    }

    /// Appends bytes.
    ///
    /// # Errors
    /// Returns an error if writing to `out` fails.
    pub fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.length += bytes.len() as u64;
        self.hasher.update(bytes);
        self.out.write_all(bytes)
    }

    /// Writes the trailer, without which the file is not a valid backup.
    ///
    /// # Errors
    /// Returns an error if writing to `out` fails.
    pub fn finish(mut self) -> io::Result<W> {
        self.out.write_all(END_MARKER)?;
        self.out.write_all(&self.length.to_le_bytes())?;
        self.out.write_all(&self.hasher.finalize().to_le_bytes())?;
        self.out.flush()?;
        Ok(self.out)
    }
}

/// Returns whether a file that starts with these bytes claims to be a backup.
pub fn has_header(start: &[u8]) -> bool {
    start.starts_with(HEADER)
}

/// Verifies a backup and returns a reader for its data.
///
/// # Errors
/// Returns an error if the file cannot be read, is not a backup, or is truncated or modified.
pub fn open(mut file: impl Read + Seek) -> io::Result<impl Read> {
    let file_length = file.seek(SeekFrom::End(0))?;
    file.seek(SeekFrom::Start(0))?;
    let data_start = HEADER.len() as u64;
    let mut header = [0; HEADER.len()];
    if file_length < data_start || file.read_exact(&mut header).is_err() || header != HEADER {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "not a backup file. `kv backup` and `etcdctl snapshot save` create backups; use `kv \
             import` to load an export",
        ));
    }

    // Verify all data before the caller restores any of it.
    let length = file_length.checked_sub(data_start + TRAILER_BYTES).ok_or_else(corrupted_error)?;
    let checksum = compute_checksum((&mut file).take(length))?;
    let mut trailer = Vec::new();
    file.seek(SeekFrom::Start(data_start + length))?;
    (&mut file).take(TRAILER_BYTES).read_to_end(&mut trailer)?;
    if trailer != [&END_MARKER[..], &length.to_le_bytes(), &checksum.to_le_bytes()].concat() {
        return Err(corrupted_error());
    }

    file.seek(SeekFrom::Start(data_start))?;
    Ok(file.take(length))
}

fn compute_checksum(data: impl Read) -> io::Result<u32> {
    let mut hasher = Hasher::new();
    let mut reader = BufReader::with_capacity(1 << 20, data);
    loop {
        let bytes = reader.fill_buf()?;
        if bytes.is_empty() {
            return Ok(hasher.finalize());
        }
        hasher.update(bytes);
        let count = bytes.len();
        reader.consume(count);
    }
}

fn corrupted_error() -> io::Error {
    let reason = "the backup is truncated or corrupted. Use another copy";
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Cursor;

    fn backup(parts: &[&[u8]]) -> Vec<u8> {
        let mut writer = Writer::begin(Vec::new()).expect("writing to memory cannot fail");
        for part in parts {
            writer.push(part).expect("writing to memory cannot fail");
        }
        writer.finish().expect("writing to memory cannot fail")
    }

    #[test]
    fn truncated_and_modified_backups_are_rejected() {
        for parts in [&[&b"one"[..], b"", b"two"][..], &[]] {
            let intact_backup = backup(parts);
            let mut data = Vec::new();
            open(Cursor::new(&intact_backup))
                .expect("the backup is complete")
                .read_to_end(&mut data)
                .expect("reading from memory cannot fail");
            assert_eq!(data, parts.concat());
            for length in 0..intact_backup.len() {
                assert!(
                    open(Cursor::new(&intact_backup[..length])).is_err(),
                    "accepted a backup truncated after {length} bytes"
                );
                let mut corrupted = intact_backup.clone();
                corrupted[length] ^= 1;
                assert!(
                    open(Cursor::new(corrupted)).is_err(),
                    "accepted a backup modified at byte {length}"
                );
            }
        }
    }
}
