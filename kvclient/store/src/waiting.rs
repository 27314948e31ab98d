//! Finds the watchers to wake when a key changes. Each *waiter* waits for a key or a range of keys.
//!
//! A treap is a binary search tree whose nodes also have random priorities, with the highest at the
//! root, which keeps it balanced. Each node knows the highest end of the ranges below it, so a
//! search can skip subtrees that end before the key.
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

impl End {
    /// Whether a range with this end extends past `key`.
    fn is_after(&self, key: &Bytes) -> bool {
        match self {
            End::Before(end) => key < end,
            End::Unbounded => true,
        }
    }
}

type Tree<T> = Option<Box<Node<T>>>;

/// Nodes are sorted by `start`, and none has a higher priority than its parent.
#[derive(Debug)]
struct Node<T> {
    start: Bytes,
    end: End,
    /// The highest end in this subtree.
    max_end: End,
    priority: u64,
    waiter: T,
    left: Tree<T>,
    right: Tree<T>,
}

impl<T> Node<T> {
    /// Recomputes `max_end` after a child has changed, and returns the node as a tree.
    fn updated(mut self: Box<Self>) -> Tree<T> {
        let ends = self.left.iter().chain(&self.right).map(|child| &child.max_end);
        self.max_end = ends.fold(&self.end, Ord::max).clone();
        Some(self)
    }
}

/// Splits a tree into the nodes that start at or before `key`, and the others.
fn split<T>(tree: Tree<T>, key: &Bytes) -> (Tree<T>, Tree<T>) {
    let Some(mut node) = tree else { return (None, None) };
    if node.start <= *key {
        let (before, after) = split(node.right.take(), key);
        node.right = before;
        (node.updated(), after)
    } else {
        let (before, after) = split(node.left.take(), key);
        node.left = after;
        (before, node.updated())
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

/// Removes the waiters for which `is_selected` returns true, and passes them to `on_removed`. With
/// a key, considers only the waiters whose range contains it. Returns how many it removed.
fn remove<T>(
    tree: &mut Tree<T>,
    key: Option<&Bytes>,
    is_selected: &impl Fn(&T) -> bool,
    on_removed: &mut impl FnMut(T),
) -> usize {
    // Skip a subtree whose ranges all end before the key.
    let Some(node) = tree else { return 0 };
    if key.is_some_and(|key| !node.max_end.is_after(key)) {
        return 0;
    }
    let mut count = remove(&mut node.left, key, is_selected, on_removed);

    // Skip this node and its right subtree if they start after the key.
    if key.is_none_or(|key| node.start <= *key) {
        count += remove(&mut node.right, key, is_selected, on_removed);
        let contains_key = key.is_none_or(|key| node.end.is_after(key));
        if contains_key && is_selected(&node.waiter) {
            // Replace the node with its joined subtrees.
            let node = tree.take().expect("the tree is not empty");
            *tree = join(node.left, node.right);
            on_removed(node.waiter);
            return count + 1;
        }
    }

    // The node stays, but its subtrees may have lost their highest end.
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
        // Remove abandoned waiters whenever the number has doubled, which amortizes the search.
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
        let start = keys.first().clone();
        let max_end = end.clone();
        // A hash of a counter is random enough to balance the tree, and is deterministic.
        let priority = BuildHasherDefault::<DefaultHasher>::new().hash_one(self.added);

        let (before, after) = split(self.tree.take(), &start);
        let node = Node { start, end, max_end, priority, waiter, left: None, right: None };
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
