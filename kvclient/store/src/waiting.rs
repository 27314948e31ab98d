//! Tracks waiters for key changes.
//!
//! Decision: an interval tree, balanced as a treap. Reason: a write visits only the waiters that it
//! wakes and the paths to them. Rejected: a map by prefix, which cannot index arbitrary ranges.

use crate::{Bytes, Keys};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// The minimum threshold for removing abandoned waiters.
const MIN_CLEANUP_THRESHOLD: usize = 64;

/// The exclusive end of a range.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Before(Bytes),
    Unbounded,
}

type Tree<T> = Option<Box<Node<T>>>;

/// Nodes are sorted by `first`, and none has a higher priority than its parent.
#[derive(Debug)]
struct Node<T> {
    first: Bytes,
    end: End,
    /// The highest end in this subtree.
    max_end: End,
    priority: u64,
    waiter: T,
    left: Tree<T>,
    right: Tree<T>,
}

impl<T> Node<T> {
    fn updated(mut self: Box<Self>) -> Tree<T> {
        let ends = self.left.iter().chain(&self.right).map(|child| &child.max_end);
        self.max_end = ends.fold(&self.end, Ord::max).clone();
        Some(self)
    }
}

/// Splits a tree into the nodes that start at or before `key`, and the others.
fn split<T>(tree: Tree<T>, key: &Bytes) -> (Tree<T>, Tree<T>) {
    let Some(mut node) = tree else { return (None, None) };
    let other;
    if node.first <= *key {
        (node.right, other) = split(node.right.take(), key);
        (node.updated(), other)
    } else {
        (other, node.left) = split(node.left.take(), key);
        (other, node.updated())
    }
}

/// Joins two trees. No node in `left` may start after a node in `right`.
fn join<T>(left: Tree<T>, right: Tree<T>) -> Tree<T> {
    match (left, right) {
        (Some(mut left), Some(right)) if left.priority > right.priority => {
            left.right = join(left.right.take(), Some(right));
            left.updated()
        }
        (left @ Some(_), Some(mut right)) => {
            right.left = join(left, right.left.take());
            right.updated()
        }
        (left, right) => left.or(right),
    }
}

/// Removes the selected waiters, of those for `key` if it is given. Returns how many it removed.
fn remove<T>(
    tree: &mut Tree<T>,
    key: Option<&Bytes>,
    is_selected: &impl Fn(&T) -> bool,
    removed: &mut impl FnMut(T),
) -> usize {
    let reaches = |end: &End| !matches!((end, key), (End::Before(end), Some(key)) if end <= key);
    let Some(node) = tree.as_mut().filter(|node| reaches(&node.max_end)) else { return 0 };
    let mut count = remove(&mut node.left, key, is_selected, removed);
    if key.is_none_or(|key| node.first <= *key) {
        count += remove(&mut node.right, key, is_selected, removed);
        if let Some(node) = tree.take_if(|node| reaches(&node.end) && is_selected(&node.waiter)) {
            *tree = join(node.left, node.right);
            removed(node.waiter);
            return count + 1;
        }
    }
    if count > 0 {
        *tree = tree.take().and_then(Node::updated);
    }
    count
}

/// The waiters, each for a key or a range. A waiter is removed when it is notified.
#[derive(Debug)]
pub struct Waiters<T> {
    tree: Tree<T>,
    count: usize,
    /// The number of waiters ever added, from which priorities are derived.
    added: u64,
    /// Abandoned waiters are removed when the number of waiters reaches this threshold.
    cleanup_at: usize,
}

impl<T> Default for Waiters<T> {
    fn default() -> Self {
        Waiters { tree: None, count: 0, added: 0, cleanup_at: MIN_CLEANUP_THRESHOLD }
    }
}

impl<T> Waiters<T> {
    /// Returns the number of waiters.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether there are no waiters.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Adds a waiter for changes to these keys. `is_abandoned` returns whether a waiter has been
    /// abandoned.
    pub fn wait(&mut self, keys: &Keys, waiter: T, is_abandoned: impl Fn(&T) -> bool) {
        if self.count >= self.cleanup_at {
            self.count -= remove(&mut self.tree, None, &is_abandoned, &mut drop);
            self.cleanup_at = MIN_CLEANUP_THRESHOLD.max(2 * self.count);
        }
        self.count += 1;
        self.added += 1;

        let end = match keys {
            Keys::One(key) => End::Before([key, &[0][..]].concat().into()),
            Keys::Range(_, end) => End::Before(end.clone()),
            Keys::From(_) => End::Unbounded,
        };
        let (first, max_end) = (keys.first().clone(), end.clone());
        let priority = BuildHasherDefault::<DefaultHasher>::new().hash_one(self.added);
        let (before, after) = split(self.tree.take(), &first);
        let node = Node { first, end, max_end, priority, waiter, left: None, right: None };
        self.tree = join(join(before, Some(Box::new(node))), after);
    }

    /// Removes and returns all waiters.
    pub fn take_all(&mut self) -> impl Iterator<Item = T> + use<T> {
        let mut all = Vec::new();
        remove(&mut std::mem::take(self).tree, None, &|_| true, &mut |waiter| all.push(waiter));
        all.into_iter()
    }

    /// Removes the waiters for this key and passes each to `notify`.
    pub fn take(&mut self, key: &Bytes, mut notify: impl FnMut(T)) {
        self.count -= remove(&mut self.tree, Some(key), &|_| true, &mut notify);
    }
}
