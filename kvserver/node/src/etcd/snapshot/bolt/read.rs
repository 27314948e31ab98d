//! Reads a bbolt database that is in memory. Every offset is checked, and `None` means that the
//! file is corrupted.

use super::layout::*;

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
    read_uint(file, PAGE_HEADER_BYTES, 4) == Some(MAGIC as usize)
}

fn slice(bytes: &[u8], offset: usize, length: usize) -> Option<&[u8]> {
    bytes.get(offset..)?.get(..length)
}

fn read_uint(bytes: &[u8], offset: usize, length: usize) -> Option<usize> {
    slice(bytes, offset, length)?
        .iter()
        .rev()
        .try_fold(0_usize, |sum, byte| sum.checked_mul(256)?.checked_add(usize::from(*byte)))
}

impl<'a> Database<'a> {
    pub(crate) fn open(file: &'a [u8]) -> Option<Database<'a>> {
        let read_meta = |offset: usize| {
            let (meta, stored_checksum) =
                slice(file, offset + PAGE_HEADER_BYTES, META_BYTES + 8)?.split_at(META_BYTES);
            let is_known = read_uint(meta, 0, 4)? == MAGIC as usize
                && read_uint(meta, 4, 4)? == VERSION as usize;
            (is_known && stored_checksum == checksum(meta).to_le_bytes()).then_some(meta)
        };

        // bbolt falls back to the other header if one is invalid. A snapshot would then silently
        // lack its last writes.
        let first = read_meta(0)?;
        let page_size = read_uint(first, 8, 4).filter(|size| PAGE_SIZES.contains(size))?;
        let meta =
            [read_meta(page_size)?, first].into_iter().max_by_key(|meta| read_uint(meta, 48, 8))?;
        let file = file.get(..read_uint(meta, 40, 8)?.checked_mul(page_size)?)?;
        Some(Database { file, page_size, root: read_uint(meta, 16, 8)? })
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
        match read_uint(value, 0, 8)? {
            0 => self.entries(value.get(BUCKET_HEADER_BYTES..)?),
            root => self.entries(self.page(root)?),
        }
    }

    fn page(&self, id: usize) -> Option<&'a [u8]> {
        let page = self.file.get(id.checked_mul(self.page_size)?..)?;
        page.get(..(read_uint(page, 12, 4)? + 1).checked_mul(self.page_size)?)
            .filter(|page| read_uint(page, 0, 8) == Some(id))
    }

    fn entries(&self, root: &'a [u8]) -> Option<Vec<Entry<'a>>> {
        let mut entries = Vec::<Entry<'a>>::new();
        let mut pending = vec![root];
        // In a valid tree, no page occurs twice.
        let mut pages_left = self.file.len() / self.page_size;

        while let Some(page) = pending.pop() {
            let elements =
                (0..read_uint(page, 10, 2)?).map(|index| PAGE_HEADER_BYTES + index * ELEMENT_BYTES);
            match u16::try_from(read_uint(page, 8, 2)?).ok()? {
                BRANCH_PAGE => {
                    for offset in elements.rev() {
                        pages_left = pages_left.checked_sub(1)?;
                        pending.push(self.page(read_uint(page, offset + 8, 8)?)?);
                    }
                }
                LEAF_PAGE => {
                    for offset in elements {
                        let key_offset = offset.checked_add(read_uint(page, offset + 4, 4)?)?;
                        let key = slice(page, key_offset, read_uint(page, offset + 8, 4)?)?;
                        if entries.last().is_some_and(|(previous, _)| *previous >= key) {
                            return None;
                        }
                        entries.push((
                            key,
                            slice(page, key_offset + key.len(), read_uint(page, offset + 12, 4)?)?,
                        ));
                    }
                }
                _ => return None,
            }
        }
        Some(entries)
    }
}
