//! The backup file format. A backup contains the complete state of a store at one revision,
//! including its leases and history.
//!
//! The file starts with a header line, followed by the data as the servers send it. It ends with a
//! marker, the length and a CRC-32, so truncated and modified files are detected.

use crc32fast::Hasher;
use std::io::{self, Read, Seek, SeekFrom, Write};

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
    let invalid = |reason: &str| io::Error::new(io::ErrorKind::InvalidData, reason.to_owned());
    let mut title = [0; HEADER.len()];
    let length = file.seek(SeekFrom::End(0))?;
    file.seek(SeekFrom::Start(0))?;
    if length < HEADER.len() as u64 || file.read_exact(&mut title).is_err() || title != HEADER {
        return Err(invalid(
            "not a backup file. `kv backup` and `etcdctl snapshot save` create backups; use `kv \
             import` to load an export",
        ));
    }
    let cut = "the backup is truncated or corrupted. Use another copy";
    let length =
        length.checked_sub(HEADER.len() as u64 + TRAILER_BYTES).ok_or_else(|| invalid(cut))?;
    let mut hasher = Hasher::new();
    let mut content = io::BufReader::with_capacity(1 << 20, (&mut file).take(length));
    loop {
        let bytes = io::BufRead::fill_buf(&mut content)?;
        if bytes.is_empty() {
            break;
        }
        hasher.update(bytes);
        let read = bytes.len();
        io::BufRead::consume(&mut content, read);
    }
    drop(content);
    let mut trailer = Vec::new();
    file.seek(SeekFrom::Start(HEADER.len() as u64 + length))?;
    (&mut file).take(TRAILER_BYTES).read_to_end(&mut trailer)?;
    if trailer
        != [&END_MARKER[..], &length.to_le_bytes(), &hasher.finalize().to_le_bytes()].concat()
    {
        return Err(invalid(cut));
    }
    file.seek(SeekFrom::Start(HEADER.len() as u64))?;
    Ok(file.take(length))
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
            let mut binary_entries = Vec::new();
            open(Cursor::new(&intact_backup))
                .expect("the backup is complete")
                .read_to_end(&mut binary_entries)
                .expect("reading from memory cannot fail");
            assert_eq!(binary_entries, parts.concat());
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
