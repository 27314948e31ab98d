//! Writes a zip file without compression.
//!
//! Rejected: the `zip` crate, which would slow down every student's first build for the sake of a
//! few small files.

use crate::files::Files;

/// Version 1.0 of the format.
const VERSION: u16 = 10;
/// The flag for names in UTF-8.
const UTF8_NAMES: u16 = 1 << 11;
/// 1 January 1980. With a fixed date, the same files give the same archive.
const DATE: u16 = 0x21;

/// Returns the archive. The field order is that of PKWARE's APPNOTE.TXT, section 4.3.
pub(super) fn zip(files: &Files) -> Vec<u8> {
    let short =
        |values: &[u16]| Vec::from_iter(values.iter().flat_map(|value| value.to_le_bytes()));
    let long = |values: &[u32]| Vec::from_iter(values.iter().flat_map(|value| value.to_le_bytes()));

    let mut entries = Vec::new();
    let mut directory = Vec::new();
    for (path, bytes) in files {
        let size = bytes.len() as u32;
        let header = [
            short(&[VERSION, UTF8_NAMES, 0, 0, DATE]),
            long(&[crc32fast::hash(bytes), size, size]),
            short(&[path.len() as u16, 0]),
        ]
        .concat();

        directory.extend([b"PK\x01\x02", &short(&[VERSION])[..], &header].concat());
        directory.extend([short(&[0; 3]), long(&[0, entries.len() as u32])].concat());
        directory.extend(path.as_bytes());
        entries.extend([b"PK\x03\x04", &header[..], path.as_bytes(), bytes].concat());
    }

    let count = files.len() as u16;
    let counts = short(&[0, 0, count, count]);
    let location = long(&[directory.len() as u32, entries.len() as u32]);
    [&entries[..], &directory, b"PK\x05\x06", &counts, &location, &short(&[0])].concat()
}
