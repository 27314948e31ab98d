//! Random files are either read exactly as written or rejected. Nothing is silently dropped.

use super::files::entries;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use serde_json::{Value, json};

const FILE_COUNT: u64 = 500;

/// Returns a random string of at most `max_len` characters from `alphabet`.
fn random_text(random: &mut Pcg64Mcg, alphabet: &[char], max_len: usize) -> String {
    (0..random.random_range(0..=max_len))
        .map(|_| alphabet[random.random_range(0..alphabet.len())])
        .collect()
}

fn pairs(random: &mut Pcg64Mcg) -> Vec<(String, String)> {
    let alphabet = ['a', 'é', '"', ',', ';', '\t', ' ', '\n', '=', '{'];
    let random_pair = |n| {
        (format!("{n}{}", random_text(random, &alphabet, 4)), random_text(random, &alphabet, 6))
    };
    (0..4).map(random_pair).collect()
}

#[test]
fn csv_from_other_programs_is_read_correctly() {
    for seed in 0..FILE_COUNT {
        let mut random = Pcg64Mcg::seed_from_u64(seed);
        let pairs = pairs(&mut random);
        let mut csv = csv::WriterBuilder::new()
            .delimiter([b',', b';', b'\t'][seed as usize % 3])
            .from_writer(Vec::new());
        csv.write_record(["key", "value"]).expect("writing to memory cannot fail");
        for (key, value) in &pairs {
            csv.write_record([key, value]).expect("writing to memory cannot fail");
        }
        let file = csv.into_inner().expect("writing to memory cannot fail");
        assert_eq!(entries(&file), Ok(pairs), "{}", String::from_utf8_lossy(&file));
    }
}

#[test]
fn csv_data_is_never_silently_dropped() {
    let mut count = 0;
    for seed in 0..40 * FILE_COUNT {
        let mut random = Pcg64Mcg::seed_from_u64(seed);
        let file = format!(
            "key,value\n{}",
            random_text(&mut random, &['a', 'b', 'a', '"', ',', ' ', '\n', '\r'], 12)
        );
        let Ok(entries) = entries(file.as_bytes()) else { continue };
        count += u32::from(!entries.is_empty());
        let count_letters = |text: &str| text.chars().filter(|c| matches!(c, 'a' | 'b')).count();
        let letter_count: usize =
            entries.iter().map(|(key, value)| count_letters(key) + count_letters(value)).sum();
        assert_eq!(letter_count, count_letters(&file[10..]), "{file}");
    }
    assert!(count > 1_000, "only {count} files were valid");
}

#[test]
fn consul_and_etcd_exports_are_decoded() {
    for seed in 0..FILE_COUNT {
        let mut random = Pcg64Mcg::seed_from_u64(seed);
        let pairs = pairs(&mut random);
        let encode_or_null = |value: &str| {
            if value.is_empty() { Value::Null } else { STANDARD.encode(value).into() }
        };
        let map_pairs = |entry: &dyn Fn(&str, &str) -> Value| -> Value {
            pairs.iter().map(|(key, value)| entry(key, value)).collect()
        };
        let exported = map_pairs(
            &|key, value| json!({"key": key, "flags": 0, "value": STANDARD.encode(value)}),
        );
        let response = map_pairs(
            &|key, value| json!({"LockIndex": 0, "Key": key, "Flags": 0, "Value": encode_or_null(value), "CreateIndex": 8, "ModifyIndex": 9}),
        );
        let kvs = map_pairs(&|key, value| {
            let mut entry = json!({"key": STANDARD.encode(key), "create_revision": 2, "mod_revision": 3, "version": 2});
            if !value.is_empty() {
                entry["value"] = STANDARD.encode(value).into();
            }
            entry
        });
        let header = json!({"cluster_id": 14841639068965178418u64, "member_id": 1, "revision": 5, "raft_term": 2});
        for file in [exported, response, json!({"header": header, "kvs": kvs, "count": 4})] {
            assert_eq!(entries(file.to_string().as_bytes()), Ok(pairs.clone()), "{file}");
            assert_eq!(entries(format!("{file:#}").as_bytes()), Ok(pairs.clone()), "{file}");
        }
        // Other values that look like base64 are not decoded.
        let plain = map_pairs(&|key, value| json!({"key": key, "value": STANDARD.encode(value)}));
        let encoded = pairs.iter().map(|(key, value)| (key.clone(), STANDARD.encode(value)));
        assert_eq!(entries(plain.to_string().as_bytes()), Ok(encoded.collect()));

        let bytes: [u8; 4] = random.random();
        if std::str::from_utf8(&bytes).is_err() {
            let file =
                json!([{"key": "photo", "flags": 0, "value": STANDARD.encode(bytes)}]).to_string();
            let error = entries(file.as_bytes()).expect_err(&file).to_string();
            assert!(error.starts_with("the value of \"photo\" is not valid UTF-8"), "{error}");
        }
    }
}
