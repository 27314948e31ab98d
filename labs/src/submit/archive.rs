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

// The signatures that start the three kinds of records.
const LOCAL_HEADER: &[u8] = b"PK\x03\x04";
const DIRECTORY_HEADER: &[u8] = b"PK\x01\x02";
const DIRECTORY_END: &[u8] = b"PK\x05\x06";

/// Returns the archive: the files, a directory of them, and the location of that directory. The
/// field order is that of PKWARE's APPNOTE.TXT, section 4.3.
pub(super) fn zip(files: &Files) -> Vec<u8> {
    let mut archive = Vec::new();
    let mut directory = Vec::new();
    for (path, bytes) in files {
        let offset = archive.len() as u32;
        let description = describe_file(path, bytes);

        archive.extend(LOCAL_HEADER);
        archive.extend(&description);
        archive.extend(path.as_bytes());
        archive.extend(bytes);

        directory.extend(DIRECTORY_HEADER);
        put_u16(&mut directory, VERSION); // version made by
        directory.extend(&description);
        put_u16(&mut directory, 0); // comment length
        put_u16(&mut directory, 0); // disk number
        put_u16(&mut directory, 0); // internal attributes
        put_u32(&mut directory, 0); // external attributes
        put_u32(&mut directory, offset);
        directory.extend(path.as_bytes());
    }

    let directory_offset = archive.len() as u32;
    archive.extend(&directory);

    archive.extend(DIRECTORY_END);
    put_u16(&mut archive, 0); // number of this disk
    put_u16(&mut archive, 0); // disk with the directory
    put_u16(&mut archive, files.len() as u16); // files on this disk
    put_u16(&mut archive, files.len() as u16); // files in total
    put_u32(&mut archive, directory.len() as u32);
    put_u32(&mut archive, directory_offset);
    put_u16(&mut archive, 0); // comment length
    archive
}

/// Returns the fields that a file's local header and its directory header share.
fn describe_file(path: &str, bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    put_u16(&mut out, VERSION); // version needed to extract
    put_u16(&mut out, UTF8_NAMES); // flags
    put_u16(&mut out, 0); // no compression
    put_u16(&mut out, 0); // time of day
    put_u16(&mut out, DATE);
    put_u32(&mut out, crc32fast::hash(bytes));
    put_u32(&mut out, bytes.len() as u32); // compressed size
    put_u32(&mut out, bytes.len() as u32); // original size
    put_u16(&mut out, path.len() as u16);
    put_u16(&mut out, 0); // extra field length
    out
}

fn put_u16(out: &mut Vec<u8>, value: u16) {
    out.extend(value.to_le_bytes());
}

fn put_u32(out: &mut Vec<u8>, value: u32) {
    out.extend(value.to_le_bytes());
}
