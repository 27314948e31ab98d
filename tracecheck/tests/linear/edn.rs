//! Random EDN values and randomly corrupted histories.

use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use tracecheck::linear::formats::{Format, load, value};

/// Returns a random value in two forms: with arbitrary formatting, and in its shortest form.
fn random_value(random: &mut Pcg64Mcg, depth: u32) -> (String, String) {
    let unchanged = |text: &str| (text.to_owned(), text.to_owned());
    let (written, normalized) = match random.random_range(0..if depth == 0 { 7 } else { 12 }) {
        0 => unchanged("nil"),
        1 => {
            unchanged([":a", ":a.b/c-d", "sym", "true", "1/2", "-0.5e3"][random.random_range(0..6)])
        }
        2 => ("+17N".to_owned(), "17".to_owned()),
        3 => unchanged("\"a b; #{\""),
        4 => ("\"\\u0041\\ud83d\\ude00\"".to_owned(), "\"A😀\"".to_owned()),
        5 => ("\\newline".to_owned(), "\"\\n\"".to_owned()),
        6 => unchanged("\"\\\\ \\\" é\""),
        kind => {
            let count = random.random_range(0..4);
            let mut items: Vec<(String, String)> =
                (0..count).map(|_| random_value(random, depth - 1)).collect();
            let written = |items: &[(String, String)]| {
                items.iter().fold(String::new(), |text, (written, _)| text + written + " ")
            };
            let join_normalized = |items: &[(String, String)]| {
                items
                    .iter()
                    .map(|(_, normalized)| normalized.as_str())
                    .collect::<Vec<_>>()
                    .join(" ")
            };
            match kind {
                7 => (format!("({})", written(&items)), format!("[{}]", join_normalized(&items))),
                8 => (format!("[{}]", written(&items)), format!("[{}]", join_normalized(&items))),
                // Sets are sorted when parsed, so use a single item to keep the order fixed.
                9 => {
                    items.truncate(1);
                    (
                        format!("#{{{}}}", written(&items)),
                        format!("#{{{}}}", join_normalized(&items)),
                    )
                }
                10 => {
                    items.truncate(1);
                    let key = if items.is_empty() { "" } else { ":k " };
                    (
                        format!("{{{key}{}}}", written(&items)),
                        format!("{{{key}{}}}", join_normalized(&items)),
                    )
                }
                _ => {
                    let (written, normalized) = random_value(random, depth - 1);
                    (format!("#my/tag {written}"), format!("#my/tag {normalized}"))
                }
            }
        }
    };
    let before = ["", " ", ",\n", "; ] \" }\n", "#_ ignored ", "#_ #_ 1 [2 #{3}] ", "^{:line 3} "];
    (before[random.random_range(0..before.len())].to_owned() + &written, normalized)
}

#[test]
fn formatting_does_not_change_values() {
    for seed in 0..3_000 {
        let (written, normalized) = random_value(&mut Pcg64Mcg::seed_from_u64(seed), 4);
        // Wrapping the value in a list keeps strings distinct from words.
        assert_eq!(
            value(&format!("[{written}]")),
            format!("[{normalized}]"),
            "seed {seed}: {written}"
        );
    }
}

/// Any input yields either a history or a one-line error.
#[test]
fn damaged_histories_never_panic() {
    let histories = [
        "[{:process 1, :type :invoke, :f :cas, :value [1 [2 3]], :time 5}\n \
         {:process 1, :type :ok, :f :cas, :value [1 [2 3]], :time 4}]\n",
        "{\"process\":1,\"type\":\"invoke\",\"f\":\"read\",\"value\":null}\n\
         {\"process\":1,\"type\":\"ok\",\"f\":\"read\",\"value\":\"a\\u00e9\"}\n",
        "INFO  jepsen.util - 1\t:invoke\t:read\tnil\n2024-08-10 07:24:27,635{GMT}\tINFO\t[a] b: \
         1\t:ok\t:read\t\"é\"\n",
        "{\"TracerIdentity\":\"a\",\"TraceID\":7,\"Tag\":\"Get\",\"Body\":{\"Key\":\"x\"},\"VectorClock\":{\"a\":1}}\n",
    ];
    let formats = [
        None,
        Some(Format::Edn),
        Some(Format::Json),
        Some(Format::Jepsen),
        Some(Format::Tracing),
        Some(Format::Raftlab),
    ];
    let mut accepted = 0;
    let mut rejected = 0;
    for seed in 0..4_000 {
        let mut random = Pcg64Mcg::seed_from_u64(seed);
        let mut bytes = histories[random.random_range(0..histories.len())].as_bytes().to_vec();
        for _ in 0..random.random_range(0..4) {
            let offset = random.random_range(0..bytes.len().max(1)).min(bytes.len());
            match random.random_range(0..4) {
                0 => _ = bytes.drain(offset..(offset + 1).min(bytes.len())),
                1 => bytes.insert(offset, b"[]{}()#\\\":;^_\0\n 9"[random.random_range(0..17)]),
                2 => bytes.push(random.random_range(0..=255)),
                _ => bytes.truncate(offset),
            }
        }
        match load(&bytes[..], formats[random.random_range(0..formats.len())]) {
            Ok(_) => accepted += 1,
            Err(error) => {
                rejected += 1;
                assert_eq!(error.to_string().lines().count(), 1, "seed {seed}: {error}");
            }
        }
    }
    assert!(accepted > 200 && rejected > 200, "{accepted} and {rejected}");
}
