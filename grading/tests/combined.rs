//! Tests which mutants can be combined in one program.

use grading::combined::changed_bodies;
use grading::corpus;
use grading::edit::Sources;

const ORIGINAL: &str = "\
/// How many.
const COUNT: u32 = 3;

struct Counter { by: u32 }

impl Counter {
    fn next(&self, from: u32) -> u32 {
        fn inner() -> u32 { 0 }
        from + self.by + inner()
    }
    const fn twice() -> u32 { 2 * COUNT }
}

fn main() {
    println!(\"{} {}\", Counter { by: 1 }.next(5), Counter::twice());
}
";

fn edited_source(old: &str, new: &str) -> String {
    assert!(ORIGINAL.contains(old));
    ORIGINAL.replacen(old, new, 1)
}

#[test]
fn only_changes_to_function_bodies_are_combined() {
    let next = edited_source("self.by", "2");
    let body = "{\n        fn inner() -> u32 { 0 }\n        from + 2 + inner()\n    }";
    assert_eq!(changed_bodies(ORIGINAL, &next), Some(vec![(0, body)]));
    let inner = edited_source("{ 0 }", "{ 7 }");
    assert_eq!(
        changed_bodies(ORIGINAL, &inner).map(|bodies| bodies.len()),
        Some(1),
        "a nested function belongs to the outer one"
    );
    assert_eq!(changed_bodies(ORIGINAL, ORIGINAL), Some(vec![]));
    for (old, new) in [
        ("3;", "4;"),
        ("by: u32 }", "by: u32, more: u32 }"),
        ("from: u32)", "mut from: u32)"),
        ("2 * COUNT", "COUNT"),
        ("fn main", "fn other() {}\n\nfn main"),
    ] {
        assert_eq!(changed_bodies(ORIGINAL, &edited_source(old, new)), None, "{new}");
    }
}

/// A mutant that cannot be combined needs a separate build, which takes as long as ten runs. With
/// many such mutants, the daily matrix would creep up to half an hour.
#[test]
fn nearly_all_mutants_can_be_combined() {
    let files = crate::files();
    let mutants = corpus::mutants(&files).expect("the mutants are valid");
    let sources = Sources::parse(&files).expect("the sources are valid Rust");
    let separate_mutants = mutants.iter().filter(|mutant| {
        let texts = sources.apply(&mutant.edits).expect("the edits apply");
        texts.iter().any(|(path, text)| {
            changed_bodies(&String::from_utf8_lossy(&files[path]), text).is_none()
        })
    });
    let separate_mutants: Vec<&str> = separate_mutants.map(|mutant| mutant.id.as_str()).collect();
    assert!(
        10 * separate_mutants.len() < mutants.len(),
        "too many mutants change more than function bodies: {separate_mutants:?}"
    );
}
