//! Text files in every encoding that common programs write.

use crate::command::Cli;
use crate::script::Script;
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use std::io::{BufReader, Read};
use tracecheck::text::{Text, decode};

/// Returns `text` in each of the common encodings.
pub(crate) fn encodings(text: &str) -> Vec<(&'static str, Vec<u8>)> {
    let encode_utf16 = |mark: &str, bytes: fn(u16) -> [u8; 2]| {
        format!("{mark}{text}").encode_utf16().flat_map(bytes).collect::<Vec<u8>>()
    };
    vec![
        ("UTF-8", text.into()),
        ("UTF-8 with a byte order mark", format!("\u{feff}{text}").into()),
        ("UTF-16", encode_utf16("\u{feff}", u16::to_le_bytes)),
        ("UTF-16, big-endian", encode_utf16("\u{feff}", u16::to_be_bytes)),
        ("UTF-16 without a byte order mark", encode_utf16("", u16::to_le_bytes)),
        ("UTF-16 without a byte order mark, big-endian", encode_utf16("", u16::to_be_bytes)),
        ("Windows line endings", text.replace('\n', "\r\n").into()),
        ("classic Mac line endings", text.replace('\n', "\r").into()),
    ]
}

#[test]
fn every_encoding_produces_the_same_text() {
    let alphabet = ['a', '\n', 'é', '語', '😀', '\u{10ffff}', '\t', '"'];
    for seed in 0..300 {
        let mut random = Pcg64Mcg::seed_from_u64(seed);
        let count = random.random_range(0..40);
        let text: String =
            (0..count).map(|_| alphabet[random.random_range(0..alphabet.len())]).collect();
        let text = format!("x{text}");
        for (name, bytes) in encodings(&text).into_iter().take(6) {
            // The bytes may arrive in chunks of any size.
            let mut input =
                Text::new(BufReader::with_capacity(random.random_range(1..9), &bytes[..]));
            let mut output = String::new();
            input.read_to_string(&mut output).expect("the text is valid");
            assert_eq!(output, text, "seed {seed}, {name}");
            assert_eq!(decode(&bytes).expect("the text is valid"), text, "seed {seed}, {name}");
        }
    }
}

#[test]
fn invalid_bytes_are_rejected_with_a_line_number() {
    for bytes in [&b"a\nb\ncaf\xe9\n"[..], b"\xff\xfea\0\n\0b\0\n\0\0\xdc\n\0"] {
        let error = decode(bytes).expect_err("the bytes are not valid text").to_string();
        assert!(error.starts_with("line 3 is not valid UTF-8 or UTF-16"), "{error}");
    }
    assert_eq!(decode(b"").expect("an empty file is valid text"), "");
}

#[test]
fn histories_and_traces_are_read_in_every_encoding() {
    let cli = Cli::new();
    let trace = Script::started(3).election(1, 2, 1).heartbeat(1, 2, 1).end().text();
    let valid = "{:process 0, :type :invoke, :f :write, :value \"é\"}\n\
                 {:process 0, :type :ok, :f :write, :value \"é\"}\n";
    let invalid = format!("{valid}{}", valid.replace("write", "read").replace('é', "ü"));
    for (command, text, code) in [
        ("check", trace.as_str(), 0),
        ("log", &trace, 0),
        ("linearizable", valid, 0),
        ("linearizable", &invalid, 1),
    ] {
        for (name, bytes) in encodings(text) {
            let output = cli.run(&[command, &cli.file("file", bytes)]);
            assert_eq!(
                (output.code, output.err.as_str()),
                (code, ""),
                "{command}, {name}: {}",
                output.out
            );
        }
    }
    let (_, half) = encodings(&trace).swap_remove(2);
    let output = cli.run(&["check", &cli.file("half", &half[..half.len() - 31])]);
    assert_eq!(output.code, 3, "{}", output.err);
}
