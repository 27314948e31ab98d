//! Writes a bbolt database in one pass. The pages are laid out first, and encoded one at a time.
//!
//! A *bucket* is a named B+ tree of keys and values. The root bucket maps each name to the root
//! page of its tree. A tree's node has one *element* per entry or child, and may take several
//! pages.

use super::layout::*;
use std::ops::Range;

const PAGE_SIZE: usize = 4096;
/// The free list follows the two headers, and the trees follow it.
const FREELIST_ID: u64 = 2;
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
        if index < self.len { Some((self.entry)(index)) } else { None }
    }
}

impl FromIterator<Entry> for Bucket {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Bucket {
        let entries = Vec::from_iter(entries);
        Bucket { len: entries.len(), entry: Box::new(move |index| entries[index].clone()) }
    }
}

enum TreeNode {
    /// Some entries of the bucket at this position in [`Writer::buckets`].
    Leaf {
        bucket: usize,
        entries: Range<usize>,
    },
    Branch(Vec<Child>),
}

/// A node with the pages that it occupies.
struct PlacedNode {
    pages: Range<u64>,
    node: TreeNode,
}

/// A node as its parent refers to it.
#[derive(Clone)]
struct Child {
    first_key: Vec<u8>,
    page: u64,
}

/// A database whose layout is known.
pub(crate) struct Writer {
    /// The last one is the root bucket.
    buckets: Vec<Bucket>,
    nodes: Vec<PlacedNode>,
    root: u64,
}

impl Writer {
    /// Lays out these buckets, which must be sorted by name.
    pub(crate) fn new(buckets: Vec<(&str, Bucket)>) -> Writer {
        let mut writer = Writer { buckets: Vec::new(), nodes: Vec::new(), root: 0 };
        let mut root_entries = Vec::new();
        for (name, bucket) in buckets {
            let root = writer.add_tree(bucket);
            let sequence = 0;
            let header = [root, sequence].map(u64::to_le_bytes).concat();
            root_entries.push((name.as_bytes().to_vec(), header));
        }
        writer.root = writer.add_tree(Bucket::from_iter(root_entries));
        writer
    }

    fn page_count(&self) -> u64 {
        self.nodes.last().map_or(FIRST_TREE_PAGE, |last| last.pages.end)
    }

    /// Returns the size of the file in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.page_count() * PAGE_SIZE as u64
    }

    /// Assigns pages to a node whose elements take `bytes`. Returns the first one.
    fn add_node(&mut self, node: TreeNode, bytes: usize) -> u64 {
        let id = self.page_count();
        let length = (PAGE_HEADER_BYTES + bytes).div_ceil(PAGE_SIZE) as u64;
        self.nodes.push(PlacedNode { pages: id..id + length, node });
        id
    }

    /// Lays out a bucket's tree from the leaves up. Returns its root page.
    fn add_tree(&mut self, bucket: Bucket) -> u64 {
        let mut level = self.add_leaves(&bucket);
        self.buckets.push(bucket);
        while level.len() > 1 {
            level = self.add_branches(&level);
        }
        level[0].page
    }

    /// Lays out the leaves of the next bucket. An empty bucket also has one.
    fn add_leaves(&mut self, bucket: &Bucket) -> Vec<Child> {
        let mut leaves = Vec::new();
        let mut start = 0;
        while start < bucket.len || leaves.is_empty() {
            // Take as many entries as fit into a page, but at least one.
            let mut end = start;
            let mut bytes = 0;
            while let Some((key, value)) = bucket.get(end) {
                let entry_bytes = ELEMENT_BYTES + key.len() + value.len();
                if end > start && PAGE_HEADER_BYTES + bytes + entry_bytes > PAGE_SIZE {
                    break;
                }
                end += 1;
                bytes += entry_bytes;
            }

            let (first_key, _) = bucket.get(start).unwrap_or_default();
            let leaf = TreeNode::Leaf { bucket: self.buckets.len(), entries: start..end };
            leaves.push(Child { first_key, page: self.add_node(leaf, bytes) });
            start = end;
        }
        leaves
    }

    /// Lays out the parents of these nodes. The children are spread evenly, because bbolt panics
    /// when it rebalances a branch with a single child.
    fn add_branches(&mut self, level: &[Child]) -> Vec<Child> {
        let branch_count = level.len().div_ceil(MAX_CHILDREN);
        let mut branches = Vec::new();
        for index in 0..branch_count {
            let start = index * level.len() / branch_count;
            let end = (index + 1) * level.len() / branch_count;
            let children = &level[start..end];

            let bytes = children.iter().map(|child| ELEMENT_BYTES + child.first_key.len()).sum();
            let page = self.add_node(TreeNode::Branch(children.to_vec()), bytes);
            branches.push(Child { first_key: children[0].first_key.clone(), page });
        }
        branches
    }

    /// Returns the file in pieces.
    pub(crate) fn into_chunks(self) -> impl Iterator<Item = Vec<u8>> + Send {
        let pages = FREELIST_ID..FIRST_TREE_PAGE;
        let free_list = pad_to_pages(&pages, page_header(&pages, FREELIST_PAGE, 0));
        let first_pages = [self.meta(0), self.meta(1), free_list];
        let tree_pages = (0..self.nodes.len()).map(move |index| self.encode_node(index));
        first_pages.into_iter().chain(tree_pages)
    }

    /// Encodes the header in page `id`, which also serves as its transaction ID.
    fn meta(&self, id: u64) -> Vec<u8> {
        let flags = 0;
        let root_sequence = 0;
        let mut meta = [MAGIC, VERSION, PAGE_SIZE as u32, flags].map(u32::to_le_bytes).concat();
        for number in [self.root, root_sequence, FREELIST_ID, self.page_count(), id] {
            meta.extend(number.to_le_bytes());
        }

        let pages = id..id + 1;
        let sum = checksum(&meta).to_le_bytes().to_vec();
        pad_to_pages(&pages, [page_header(&pages, META_PAGE, 0), meta, sum].concat())
    }

    fn encode_node(&self, index: usize) -> Vec<u8> {
        let PlacedNode { pages, node } = &self.nodes[index];
        let bytes = match node {
            TreeNode::Leaf { bucket, entries } => self.encode_leaf(pages, *bucket, entries.clone()),
            TreeNode::Branch(children) => encode_branch(pages, children),
        };
        pad_to_pages(pages, bytes)
    }

    /// Encodes a leaf: its header, its elements, and then their keys and values.
    fn encode_leaf(&self, pages: &Range<u64>, bucket: usize, entries: Range<usize>) -> Vec<u8> {
        let is_root_bucket = bucket + 1 == self.buckets.len();
        let flags = if is_root_bucket { BUCKET_FLAG } else { 0 };
        let count = entries.len();

        let mut page = page_header(pages, LEAF_PAGE, count);
        let mut data = Vec::new();
        for (index, (key, value)) in entries.map(&self.buckets[bucket].entry).enumerate() {
            let offset = data_offset(count - index, &data);
            for number in [flags, offset, key.len() as u32, value.len() as u32] {
                page.extend(number.to_le_bytes());
            }
            data.extend(key);
            data.extend(value);
        }
        page.append(&mut data);
        page
    }
}

/// Encodes a branch: its header, its elements, and then their keys.
fn encode_branch(pages: &Range<u64>, children: &[Child]) -> Vec<u8> {
    let mut page = page_header(pages, BRANCH_PAGE, children.len());
    let mut data = Vec::new();
    for (index, child) in children.iter().enumerate() {
        page.extend(data_offset(children.len() - index, &data).to_le_bytes());
        page.extend((child.first_key.len() as u32).to_le_bytes());
        page.extend(child.page.to_le_bytes());
        data.extend(&child.first_key);
    }
    page.append(&mut data);
    page
}

/// Returns the distance from an element to its key. In between are the remaining elements, starting
/// with this one, and the data of the earlier ones.
fn data_offset(remaining_elements: usize, earlier_data: &[u8]) -> u32 {
    (remaining_elements * ELEMENT_BYTES + earlier_data.len()) as u32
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
