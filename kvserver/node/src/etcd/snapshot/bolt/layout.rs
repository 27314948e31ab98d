//! The constants of bbolt's file format, and the positions of the fields in its structures.
//!
//! A file consists of pages. Two *meta* pages are its headers. The others form B+ trees of branch
//! and leaf pages, each with one *element* per child or entry. A *bucket* is a named tree.

pub(super) const MAGIC: u32 = 0xED0C_DAED;
pub(super) const VERSION: u32 = 2;

/// A page starts with its ID (8 bytes), its kind (2), its number of elements (2), and the number of
/// further pages that it occupies (4).
pub(super) const PAGE_HEADER_BYTES: usize = 16;
/// A leaf's element has flags, the offset of its key, and the sizes of key and value (4 bytes
/// each). A branch's element has the offset and size of its key, and a page ID. Offsets are
/// relative to the element.
pub(super) const ELEMENT_BYTES: usize = 16;
/// A bucket's value has the ID of its root page and a sequence number. If the ID is 0, the page
/// follows.
pub(super) const BUCKET_HEADER_BYTES: usize = 16;
/// The part of a header that its checksum covers: magic number, version, page size, flags (4 bytes
/// each), root bucket, page ID of the free list, number of pages, and transaction ID (8 bytes
/// each).
pub(super) const META_BYTES: usize = 56;

/// The position of a little-endian number in one of these structures.
#[derive(Clone, Copy)]
pub(super) struct Field {
    pub(super) offset: usize,
    pub(super) length: usize,
}

pub(super) const PAGE_ID: Field = Field { offset: 0, length: 8 };
pub(super) const PAGE_KIND: Field = Field { offset: 8, length: 2 };
pub(super) const PAGE_ELEMENT_COUNT: Field = Field { offset: 10, length: 2 };
pub(super) const PAGE_OVERFLOW: Field = Field { offset: 12, length: 4 };

pub(super) const LEAF_KEY_OFFSET: Field = Field { offset: 4, length: 4 };
pub(super) const LEAF_KEY_SIZE: Field = Field { offset: 8, length: 4 };
pub(super) const LEAF_VALUE_SIZE: Field = Field { offset: 12, length: 4 };
pub(super) const BRANCH_CHILD: Field = Field { offset: 8, length: 8 };
pub(super) const BUCKET_ROOT: Field = Field { offset: 0, length: 8 };

pub(super) const META_MAGIC: Field = Field { offset: 0, length: 4 };
pub(super) const META_VERSION: Field = Field { offset: 4, length: 4 };
pub(super) const META_PAGE_SIZE: Field = Field { offset: 8, length: 4 };
pub(super) const META_ROOT: Field = Field { offset: 16, length: 8 };
pub(super) const META_PAGE_COUNT: Field = Field { offset: 40, length: 8 };
pub(super) const META_TRANSACTION: Field = Field { offset: 48, length: 8 };

pub(super) const BRANCH_PAGE: u16 = 0x01;
pub(super) const LEAF_PAGE: u16 = 0x02;
pub(super) const META_PAGE: u16 = 0x04;
pub(super) const FREELIST_PAGE: u16 = 0x10;
/// The flag of a leaf's element whose value is a bucket.
pub(super) const BUCKET_FLAG: u32 = 0x01;

/// Returns the checksum of a header: FNV-1a.
pub(super) fn checksum(meta: &[u8]) -> u64 {
    meta.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
    })
}
