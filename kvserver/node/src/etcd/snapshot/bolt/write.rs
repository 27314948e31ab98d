//! Writes a bbolt database in one pass. The pages are laid out first, and encoded one at a time.

use super::layout::*;
use std::ops::Range;

const PAGE_SIZE: usize = 4096;
/// The pages before the trees: two headers and the free list.
const FIRST_TREE_PAGE: u64 = 3;
/// The maximum number of children of a branch. They fit one page, because keys are short.
const MAX_CHILDREN: usize = 100;

/// A key and its value.
type Entry = (Vec<u8>, Vec<u8>);

/// The entries of a bucket, in key order. They are encoded on demand, to save memory.
pub(crate) struct Bucket {
    pub(crate) len: usize,
    pub(crate) entry: Box<dyn Fn(usize) -> Entry + Send>,
}

impl Bucket {
    fn get(&self, index: usize) -> Option<Entry> {
        (index < self.len).then(|| (self.entry)(index))
    }
}

impl FromIterator<Entry> for Bucket {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Bucket {
        let entries = Vec::from_iter(entries);
        Bucket { len: entries.len(), entry: Box::new(move |index| entries[index].clone()) }
    }
}

enum TreeNode {
    /// The position of a bucket, and a range of its entries.
    Leaf(usize, Range<usize>),
    /// The first key and the page of each child.
    Branch(Vec<(Vec<u8>, u64)>),
}

/// A database whose layout is known.
pub(crate) struct Writer {
    /// The last one is the root bucket.
    buckets: Vec<Bucket>,
    /// Each node with its pages.
    nodes: Vec<(Range<u64>, TreeNode)>,
    root: u64,
}

impl Writer {
    /// Lays out these buckets, which must be sorted by name.
    pub(crate) fn new(buckets: Vec<(&str, Bucket)>) -> Writer {
        let mut writer = Writer { buckets: Vec::new(), nodes: Vec::new(), root: 0 };
        let add_bucket = |(name, bucket): (&str, Bucket)| {
            let root = writer.add_tree(bucket);
            (name.as_bytes().to_vec(), [root, 0].map(u64::to_le_bytes).concat())
        };
        let headers = buckets.into_iter().map(add_bucket).collect();
        writer.root = writer.add_tree(headers);
        writer
    }

    fn page_count(&self) -> u64 {
        self.nodes.last().map_or(FIRST_TREE_PAGE, |(pages, _)| pages.end)
    }

    /// Returns the size of the file in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.page_count() * PAGE_SIZE as u64
    }

    fn add_node(&mut self, node: TreeNode, bytes: usize) -> u64 {
        let id = self.page_count();
        self.nodes.push((id..id + (PAGE_HEADER_BYTES + bytes).div_ceil(PAGE_SIZE) as u64, node));
        id
    }

    /// Returns the tree's root page.
    fn add_tree(&mut self, bucket: Bucket) -> u64 {
        let entry_size = |(key, value): Entry| ELEMENT_BYTES + key.len() + value.len();
        let mut level = Vec::new();
        let mut start = 0;
        // An empty bucket also has a leaf.
        while start < bucket.len || level.is_empty() {
            let mut end = start;
            let mut bytes = 0;
            while let Some(entry_bytes) = bucket.get(end).map(entry_size)
                && (end == start || PAGE_HEADER_BYTES + bytes + entry_bytes <= PAGE_SIZE)
            {
                (end, bytes) = (end + 1, bytes + entry_bytes);
            }

            let first_key = bucket.get(start).unwrap_or_default().0;
            level.push((
                first_key,
                self.add_node(TreeNode::Leaf(self.buckets.len(), start..end), bytes),
            ));
            start = end;
        }
        self.buckets.push(bucket);

        while level.len() > 1 {
            // bbolt panics when it rebalances a branch with a single child, so the children are
            // spread evenly.
            let count = level.len();
            let branch_count = level.len().div_ceil(MAX_CHILDREN);
            let add_branch = |index: usize| {
                let children = level
                    [index * count / branch_count..(index + 1) * count / branch_count]
                    .to_vec();
                let bytes = children.iter().map(|(key, _)| ELEMENT_BYTES + key.len()).sum();
                (children[0].0.clone(), self.add_node(TreeNode::Branch(children), bytes))
            };
            level = (0..branch_count).map(add_branch).collect();
        }
        level[0].1
    }

    /// Returns the file in pieces.
    pub(crate) fn into_chunks(self) -> impl Iterator<Item = Vec<u8>> + Send {
        let free_list = pad_to_pages(&(2..3), page_header(&(2..3), FREELIST_PAGE, 0));
        [self.meta(0), self.meta(1), free_list].into_iter().chain((0..self.nodes.len()).map(
            move |index| {
                let (pages, node) = &self.nodes[index];
                pad_to_pages(pages, self.encode(pages, node))
            },
        ))
    }

    fn meta(&self, id: u64) -> Vec<u8> {
        let mut meta = [MAGIC, VERSION, PAGE_SIZE as u32, 0].map(u32::to_le_bytes).concat();
        meta.extend([self.root, 0, 2, self.page_count(), id].map(u64::to_le_bytes).concat());
        let pages = id..id + 1;
        let sum = checksum(&meta).to_le_bytes().to_vec();
        pad_to_pages(&pages, [page_header(&pages, META_PAGE, 0), meta, sum].concat())
    }

    fn encode(&self, pages: &Range<u64>, node: &TreeNode) -> Vec<u8> {
        let mut data = Vec::new();
        let data_offset = |count: usize, index: usize, data: &[u8]| {
            ((count - index) * ELEMENT_BYTES + data.len()) as u32
        };

        let mut page;
        match node {
            TreeNode::Leaf(bucket, range) => {
                let flags = if bucket + 1 == self.buckets.len() { BUCKET_FLAG } else { 0 };
                page = page_header(pages, LEAF_PAGE, range.len());
                for (index, (key, value)) in
                    range.clone().map(&self.buckets[*bucket].entry).enumerate()
                {
                    let element = [
                        flags,
                        data_offset(range.len(), index, &data),
                        key.len() as u32,
                        value.len() as u32,
                    ];
                    page.extend(element.map(u32::to_le_bytes).as_flattened());
                    data.extend(key);
                    data.extend(value);
                }
            }
            TreeNode::Branch(children) => {
                page = page_header(pages, BRANCH_PAGE, children.len());
                for (index, (key, child)) in children.iter().enumerate() {
                    page.extend(
                        [data_offset(children.len(), index, &data), key.len() as u32]
                            .map(u32::to_le_bytes)
                            .as_flattened(),
                    );
                    page.extend(child.to_le_bytes());
                    data.extend(key);
                }
            }
        }

        page.append(&mut data);
        page
    }
}

fn page_header(pages: &Range<u64>, kind: u16, count: usize) -> Vec<u8> {
    let overflow = (pages.end - pages.start - 1) as u32;
    [
        &pages.start.to_le_bytes()[..],
        &kind.to_le_bytes(),
        &(count as u16).to_le_bytes(),
        &overflow.to_le_bytes(),
    ]
    .concat()
}

fn pad_to_pages(pages: &Range<u64>, mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.resize((pages.end - pages.start) as usize * PAGE_SIZE, 0);
    bytes
}
