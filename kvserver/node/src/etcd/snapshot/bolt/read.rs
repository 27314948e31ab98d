//! Reads a bbolt database that is in memory. Every offset is checked, and `None` means that the
//! file is corrupted.

use super::layout::*;
use std::cmp::max_by_key;

/// bbolt uses the page size of the machine that created the file.
const PAGE_SIZES: [usize; 5] = [4096, 8192, 16_384, 32_768, 65_536];

/// A key and its value.
pub(crate) type Entry<'a> = (&'a [u8], &'a [u8]);

pub(crate) struct Database<'a> {
    file: &'a [u8],
    page_size: usize,
    root: usize,
}

/// Whether a file with these first bytes is a bbolt database.
pub(crate) fn has_magic(file: &[u8]) -> bool {
    let meta = file.get(PAGE_HEADER_BYTES..).unwrap_or_default();
    read_uint(meta, META_MAGIC) == Some(MAGIC as usize)
}

fn slice(bytes: &[u8], offset: usize, length: usize) -> Option<&[u8]> {
    bytes.get(offset..)?.get(..length)
}

fn read_uint(bytes: &[u8], field: Field) -> Option<usize> {
    slice(bytes, field.offset, field.length)?
        .iter()
        .rev()
        .try_fold(0_usize, |sum, byte| sum.checked_mul(256)?.checked_add(usize::from(*byte)))
}

/// Returns the header in the page at this offset, if its version and checksum are valid.
fn read_meta(file: &[u8], offset: usize) -> Option<&[u8]> {
    let bytes = slice(file, offset + PAGE_HEADER_BYTES, META_BYTES + size_of::<u64>())?;
    let (meta, stored_checksum) = bytes.split_at(META_BYTES);
    let is_valid = read_uint(meta, META_MAGIC)? == MAGIC as usize
        && read_uint(meta, META_VERSION)? == VERSION as usize
        && stored_checksum == checksum(meta).to_le_bytes();
    if is_valid { Some(meta) } else { None }
}

/// Returns the entry of a leaf's element. `element` extends to the end of the page.
fn read_entry(element: &[u8]) -> Option<Entry<'_>> {
    let key_offset = read_uint(element, LEAF_KEY_OFFSET)?;
    let key = slice(element, key_offset, read_uint(element, LEAF_KEY_SIZE)?)?;
    let value = slice(element, key_offset + key.len(), read_uint(element, LEAF_VALUE_SIZE)?)?;
    Some((key, value))
}

impl<'a> Database<'a> {
    pub(crate) fn open(file: &'a [u8]) -> Option<Database<'a>> {
        // Require both headers. bbolt falls back to the other one if one is invalid, but a snapshot
        // would then silently lack its last writes.
        let first = read_meta(file, 0)?;
        let page_size =
            read_uint(first, META_PAGE_SIZE).filter(|size| PAGE_SIZES.contains(size))?;
        let second = read_meta(file, page_size)?;

        // Use the one with the later transaction.
        let meta = max_by_key(second, first, |meta| read_uint(meta, META_TRANSACTION));
        let size = read_uint(meta, META_PAGE_COUNT)?.checked_mul(page_size)?;
        Some(Database { file: file.get(..size)?, page_size, root: read_uint(meta, META_ROOT)? })
    }

    pub(crate) fn has_bucket(&self, name: &str) -> Option<bool> {
        Some(self.entries(self.page(self.root)?)?.iter().any(|(key, _)| *key == name.as_bytes()))
    }

    /// Returns the entries of a bucket in key order. A bucket that does not exist is empty.
    pub(crate) fn bucket(&self, name: &str) -> Option<Vec<Entry<'a>>> {
        let buckets = self.entries(self.page(self.root)?)?;
        let Some((_, value)) = buckets.into_iter().find(|(key, _)| *key == name.as_bytes()) else {
            return Some(Vec::new());
        };
        match read_uint(value, BUCKET_ROOT)? {
            // A small bucket is stored inline, after its header.
            0 => self.entries(value.get(BUCKET_HEADER_BYTES..)?),
            root => self.entries(self.page(root)?),
        }
    }

    /// Returns a page, together with the further pages that it occupies.
    fn page(&self, id: usize) -> Option<&'a [u8]> {
        let page = self.file.get(id.checked_mul(self.page_size)?..)?;
        if read_uint(page, PAGE_ID)? != id {
            return None;
        }
        let page_count = read_uint(page, PAGE_OVERFLOW)? + 1;
        page.get(..page_count.checked_mul(self.page_size)?)
    }

    /// Returns the entries of a tree, depth first. Their keys must be in ascending order.
    fn entries(&self, root: &'a [u8]) -> Option<Vec<Entry<'a>>> {
        let mut entries = Vec::<Entry<'a>>::new();
        let mut pending = vec![root];
        // In a valid tree, no page occurs twice.
        let mut pages_left = self.file.len() / self.page_size;

        while let Some(page) = pending.pop() {
            let count = read_uint(page, PAGE_ELEMENT_COUNT)?;
            let offsets = (0..count).map(|index| PAGE_HEADER_BYTES + index * ELEMENT_BYTES);
            match u16::try_from(read_uint(page, PAGE_KIND)?).ok()? {
                BRANCH_PAGE => {
                    // Push the last child first, so that the first one is visited next.
                    for offset in offsets.rev() {
                        pages_left = pages_left.checked_sub(1)?;
                        let child = read_uint(page.get(offset..)?, BRANCH_CHILD)?;
                        pending.push(self.page(child)?);
                    }
                }
                LEAF_PAGE => {
                    for offset in offsets {
                        let (key, value) = read_entry(page.get(offset..)?)?;
                        if entries.last().is_some_and(|(previous, _)| *previous >= key) {
                            return None;
                        }
                        entries.push((key, value));
                    }
                }
                _ => return None,
            }
        }
        Some(entries)
    }
}
