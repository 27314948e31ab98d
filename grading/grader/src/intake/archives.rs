//! Detects archives by their magic bytes, regardless of their names.

/// The number of bytes needed to recognize an archive.
pub(super) const HEADER_BYTES: usize = 512;

/// The format of an archive or compressed file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ArchiveFormat {
    Zip,
    Tar,
    Gzip,
    /// An unsupported format, with its name.
    Unsupported(&'static str),
}

/// The magic bytes of unsupported archive formats.
const UNSUPPORTED_FORMATS: [(&[u8], &str); 6] = [
    (b"Rar!\x1a\x07", "a RAR archive"),
    (b"7z\xbc\xaf\x27\x1c", "a 7z archive"),
    (b"\xfd7zXZ\0", "compressed with xz"),
    (b"BZh", "compressed with bzip2"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd"),
    (b"\x1f\x9d", "compressed with compress"),
];

/// File name extensions of archives.
const EXTENSIONS: [&str; 12] = [
    ".tar.gz", ".tar.xz", ".tar.bz2", ".tar.zst", ".zip", ".tar", ".tgz", ".txz", ".tbz2", ".rar",
    ".7z", ".gz",
];

/// Documents that are internally zip archives, but never contain a student's code.
const DOCUMENT_EXTENSIONS: [&str; 10] =
    [".docx", ".xlsx", ".pptx", ".odt", ".ods", ".odp", ".epub", ".pages", ".numbers", ".jar"];

/// Returns whether the file name has a document extension.
pub(super) fn is_document(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    DOCUMENT_EXTENSIONS.iter().any(|extension| name.ends_with(extension))
}

/// Detects the format from a file's first bytes; `None` if it is not an archive.
pub(super) fn detect_format(prefix: &[u8]) -> Option<ArchiveFormat> {
    let find_unsupported = || UNSUPPORTED_FORMATS.iter().find(|(mark, _)| prefix.starts_with(mark));
    if [&b"PK\x03\x04"[..], b"PK\x05\x06", b"PK\x07\x08"]
        .iter()
        .any(|mark| prefix.starts_with(mark))
    {
        Some(ArchiveFormat::Zip)
    } else if prefix.starts_with(b"\x1f\x8b") {
        Some(ArchiveFormat::Gzip)
    } else if is_tar(prefix) {
        Some(ArchiveFormat::Tar)
    } else {
        find_unsupported().map(|(_, name)| ArchiveFormat::Unsupported(name))
    }
}

/// Returns whether these are the first bytes of a tar archive. The oldest format has no magic
/// number, but all have a header checksum.
fn is_tar(prefix: &[u8]) -> bool {
    const CHECKSUM_RANGE: std::ops::Range<usize> = 148..156;
    let Some(header) = prefix.get(..HEADER_BYTES) else { return false };
    let checksum = header[CHECKSUM_RANGE].iter().filter(|byte| (b'0'..=b'7').contains(byte));
    let checksum = checksum.fold(0, |sum, digit| sum * 8 + u64::from(digit - b'0'));
    let other_bytes_sum = header[..CHECKSUM_RANGE.start]
        .iter()
        .chain(&header[CHECKSUM_RANGE.end..])
        .map(|byte| u64::from(*byte))
        .sum::<u64>();
    // An empty archive consists of zeros.
    checksum == other_bytes_sum + 8 * u64::from(b' ') || (checksum == 0 && other_bytes_sum == 0)
}

/// Returns the length of an archive's file name extension; `None` for other names.
pub(super) fn extension_len(name: &str) -> Option<usize> {
    let name = name.to_ascii_lowercase();
    EXTENSIONS.iter().find(|extension| name.ends_with(*extension)).map(|extension| extension.len())
}
