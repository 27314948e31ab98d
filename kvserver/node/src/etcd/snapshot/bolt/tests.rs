//! Writes random databases and reads them back. `kvserver/tests/etcd` checks both directions
//! against etcd.

use super::{Database, Writer};
use fastrand::Rng;

type Entries = Vec<(Vec<u8>, Vec<u8>)>;

fn random_entries(rng: &mut Rng, count: u32) -> Entries {
    let mut random_value = || {
        let max_length = if rng.u8(..20) == 0 { 10_000 } else { 1_500 };
        vec![rng.u8(..); rng.usize(..max_length)]
    };
    (0..count).map(|key| (key.to_be_bytes().to_vec(), random_value())).collect()
}

fn write(buckets: &[(&'static str, Entries)]) -> Vec<u8> {
    let to_bucket = |(name, entries): (_, Entries)| (name, entries.into_iter().collect());
    let writer = Writer::new(buckets.iter().cloned().map(to_bucket).collect());
    let size = writer.size();
    let file = writer.into_chunks().collect::<Vec<_>>().concat();
    assert_eq!(file.len() as u64, size);
    file
}

fn read(file: &[u8], name: &str) -> Option<Entries> {
    let entries = Database::open(file)?.bucket(name)?;
    Some(entries.into_iter().map(|(key, value)| (key.to_vec(), value.to_vec())).collect())
}

#[test]
fn buckets_of_any_size_round_trip() {
    let mut rng = Rng::with_seed(1);
    for count in [0, 1, 5, 400, 1_500] {
        let buckets = [("a", random_entries(&mut rng, count)), ("b", random_entries(&mut rng, 3))];
        let file = write(&buckets);
        for (name, entries) in buckets.into_iter().chain([("missing", Vec::new())]) {
            assert_eq!(read(&file, name), Some(entries), "{count} entries");
        }
    }
}

#[test]
fn corrupted_files_never_cause_a_panic_or_an_endless_loop() {
    let mut rng = Rng::with_seed(2);
    let original = write(&[("a", random_entries(&mut rng, 20))]);
    let mut rejected_count = 0;
    for _ in 0..3_000 {
        assert_eq!(read(&original[..rng.usize(..original.len())], "a"), None);
        // The structure is at the start of each page.
        let mut file = original.clone();
        let offset = rng.usize(..original.len() / 4096) * 4096 + rng.usize(..80);
        file[offset] = if rng.bool() { rng.u8(..16) } else { rng.u8(..) };
        rejected_count += usize::from(read(&file, "a").is_none());
    }
    assert!(rejected_count > 1_000, "only {rejected_count} were rejected");
}
