//! Tests of the interface that a student's file must expose to the kit.

use labs::signatures::{interface, missing};

const STUB: &str = "\
pub(crate) struct Core { pub(crate) term: u64, votes: u8 }
impl Core {
    pub(crate) fn vote(&mut self, from: u8, out: &mut Vec<u8>) -> bool { todo() }
    fn helper(&self) {}
}
pub(crate) async fn wait(ms: u64) {}
impl Drop for Core { fn drop(&mut self) {} }
";

/// Returns the items that the stub exposes and this text lacks.
fn missing_items(text: &str) -> Vec<String> {
    let read = |text| interface(text).expect("valid Rust");
    missing(&read(STUB), &read(text))
}

#[test]
fn argument_names_layout_and_private_items_do_not_matter() {
    assert_eq!(missing_items(STUB), Vec::<String>::new());
    let edited = STUB
        .replace(
            "from: u8, out: &mut Vec<u8>",
            "\n        who: u8,\n        effects: &mut Vec<u8>,\n    ",
        )
        .replace("votes: u8", "granted: Vec<u8>, more: bool")
        .replace("fn helper(&self)", "fn other(&mut self, x: u8)")
        + "pub(crate) fn mine() {}\n";
    assert_eq!(missing_items(&edited), Vec::<String>::new());
}

#[test]
fn each_difference_is_reported() {
    let without_wait = STUB.replace("pub(crate) async fn wait(ms: u64) {}\n", "");
    assert_eq!(
        missing_items(&without_wait),
        ["`wait` is missing: `pub(crate) async fn wait(ms: u64)`"]
    );
    for (from, to, expected) in [
        (
            "from: u8,",
            "from: u16,",
            "`Core::vote` must be declared as `pub(crate) fn vote(&mut self, from: u8, out: &mut \
             Vec<u8>) -> bool`, but is ",
        ),
        ("-> bool", "-> Option<bool>", "`Core::vote` must be declared as "),
        (
            "async fn wait",
            "fn wait",
            "`wait` must be declared as `pub(crate) async fn wait(ms: u64)`, but is `pub(crate) fn \
             wait(ms: u64)`",
        ),
        (
            "term: u64",
            "term: u32",
            "`Core.term` must be declared as `pub(crate) term: u64`, but is ",
        ),
        ("pub(crate) fn vote", "pub(super) fn vote", "`Core::vote` must be declared as "),
        ("Drop for", "Clone for", "`impl Drop for Core` is missing: `impl Drop for Core`"),
    ] {
        let missing = missing_items(&STUB.replace(from, to));
        assert!(
            missing.len() == 1 && missing[0].starts_with(expected),
            "{from} -> {to}: {missing:?}"
        );
    }
}

#[test]
fn wider_visibility_and_the_files_documentation_do_not_matter() {
    for text in
        [STUB.replace("pub(crate)", "pub"), format!("//! Votes.\n#![allow(unused)]\n{STUB}")]
    {
        assert_eq!(missing_items(&text), Vec::<String>::new());
    }
}

#[test]
fn unfinished_code_causes_no_panic() {
    let words = Vec::from_iter(
        "pub (crate) fn struct impl for é : , ; < > # ! [] {} {pub} /**é*/".split(' '),
    );
    let mut random = labrpc_sim::Stream::new(0, "words");
    for _ in 0..5000 {
        let text =
            [(); 6].map(|()| words[random.draw(0..=words.len() as u64 - 1) as usize]).join(" ");
        assert!(interface(&text).is_ok(), "{text}");
    }
}
