//! Compares the ordered collections that the judge uses with those of the standard library.

use raftlab_types::sorted::{SortedMap, sort_short};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use std::collections::BTreeMap;

#[test]
fn a_sorted_map_behaves_like_a_btree_map() {
    let mut random = Pcg64Mcg::seed_from_u64(1);
    let mut map = SortedMap::<u8, u32>::default();
    let mut expected = BTreeMap::new();
    for value in 0..5_000 {
        let key = random.random_range(0..40);
        match random.random_range(0..8) {
            0..=2 => assert_eq!(map.insert(key, value), expected.insert(key, value)),
            3 | 4 => assert_eq!(
                map.get_or_insert_with(key, || value),
                expected.entry(key).or_insert(value)
            ),
            5 | 6 => assert_eq!(map.remove(&key), expected.remove(&key)),
            _ => assert_eq!(map.pop_first(), expected.pop_first()),
        }
        assert_eq!(map.get(&key), expected.get(&key));
        let end = key + random.random_range(0..10);
        let copy_pair = |(key, value): (&u8, &u32)| (*key, *value);
        assert!(map.iter().copied().eq(expected.iter().map(copy_pair)));
        assert!(map.range(key..end).copied().eq(expected.range(key..end).map(copy_pair)));
        assert!(map.range(..=end).copied().eq(expected.range(..=end).map(copy_pair)));
    }
}

#[test]
fn short_lists_are_sorted() {
    let mut random = Pcg64Mcg::seed_from_u64(2);
    for length in 0..30 {
        let mut items: Vec<u8> = (0..length).map(|_| random.random_range(0..10)).collect();
        let mut expected = items.clone();
        expected.sort_unstable();
        sort_short(&mut items);
        assert_eq!(items, expected);
    }
}
