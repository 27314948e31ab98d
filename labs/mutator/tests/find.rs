//! Tests which changes are found in a function, and that each of them stays within that function.

use mutator::{Kind, Names, bodies, find};

/// Returns the changed bodies of the only function in a file.
fn mutated_bodies(text: &str) -> Vec<String> {
    let mut names = Names::default();
    names.read(
        "struct Server { commit: u64, applied: u64, log: Log } enum Role \
         { Leader, Follower, At(u64) }",
    );
    let body = &bodies(text).expect("the text is valid Rust")[0];
    let result = find(text, &names).expect("the text is valid Rust");
    result.mutants.iter().map(|mutant| mutant.body(text, body)).collect()
}

fn assert_has_mutants(text: &str, expected: &[&str]) {
    let mutated = mutated_bodies(text);
    for expected_body in expected {
        assert!(
            mutated.iter().any(|body| body == expected_body),
            "{expected_body} is missing in {mutated:#?}"
        );
    }
}

#[test]
fn comparison_boundaries_are_shifted() {
    assert_has_mutants(
        "fn f(a: u64, b: u64) -> bool { a < b }",
        &[
            "{ a <= b }",
            "{ a >= b }",
            "{ a == b }",
            "{ b < b }",
            "{ a < a }",
            "{ return true; a < b }",
        ],
    );
}

#[test]
fn conditions_are_dropped_and_negated() {
    assert_has_mutants(
        "fn f(&mut self) { if self.is_up() && let Some(x) = self.next() { self.go(x); } }",
        &[
            "{ if let Some(x) = self.next() { self.go(x); } }",
            "{ if !self.is_up() && let Some(x) = self.next() { self.go(x); } }",
            "{ if self.is_up() && let Some(x) = self.next() {  } }",
            "{  }",
        ],
    );
    assert_has_mutants(
        "fn f(&self) { if self.up() { g() } else { h() } }",
        &[
            "{ if true { g() } else { h() } }",
            "{ if !(self.up()) { g() } else { h() } }",
            "{ if self.up() { g() } }",
        ],
    );
}

#[test]
fn statements_are_removed_swapped_and_skipped() {
    assert_has_mutants(
        "fn f(&mut self) { let a = g(); self.x = a; h(a); }",
        &[
            "{ let a = g();  h(a); }",
            "{ let a = g(); h(a); self.x = a; }",
            "{ let a = g(); return; self.x = a; h(a); }",
        ],
    );
}

#[test]
fn names_are_replaced_by_others_of_the_same_type() {
    assert_has_mutants(
        "fn f(&self, a: u64, b: &u64, c: bool) -> Role { g(a, self.commit, Role::Leader) }",
        &[
            "{ g(b, self.commit, Role::Leader) }",
            "{ g(a, self.applied, Role::Leader) }",
            "{ g(a, self.commit, Role::Follower) }",
            "{ g(a + 1, self.commit, Role::Leader) }",
        ],
    );
    let mutated = mutated_bodies("fn f(&self, a: u64, c: bool) { g(a, self.commit) }");
    assert!(
        !mutated.iter().any(|body| body.contains("g(c") || body.contains("self.log")),
        "{mutated:#?}"
    );
}

#[test]
fn match_arms_get_the_body_of_a_neighbour() {
    assert_has_mutants(
        "fn f(x: u8) -> u8 { match x { 0 => g(), 1 if h(x) => i(), _ => 7 } }",
        &[
            "{ match x { 0 => i(), 1 if h(x) => i(), _ => 7 } }",
            "{ match x { 0 => g(), 1 if h(x) => g(), _ => 7 } }",
            "{ match x { 0 => g(), 1 => i(), _ => 7 } }",
            "{ match x { 0 => g(), 1 if h(x) => i(), _ => 8 } }",
        ],
    );
}

#[test]
fn changes_without_effect_are_skipped() {
    let assert_absent = |text: &str, unwanted: &[&str]| {
        let mutated = mutated_bodies(text);
        assert!(mutated.iter().all(|body| !unwanted.contains(&body.as_str())), "{mutated:#?}");
    };
    assert_absent("fn f(a: u64) -> bool { a == 0 }", &["{ a <= 0 }", "{ a >= 0 }"]);
    assert_absent("fn f(a: u64) -> bool { a > 0 }", &["{ a >= 0 }"]);
    assert_absent("fn f() -> bool { g(); false }", &["{ g(); return false; false }"]);
    assert_absent(
        "fn f() -> Result<(), E> { g()?; Ok(()) }",
        &["{ g()?; return Ok(Default::default()); Ok(()) }"],
    );
    assert_absent("fn f() { assert_eq!(a, b); g(); }", &["{  g(); }"]);
    assert_has_mutants(
        "fn f() -> bool { g(); false }",
        &["{ g(); return true; false }", "{ return false; g(); false }"],
    );
}

#[test]
fn macros_with_expressions_are_changed_and_others_reported() {
    assert_has_mutants(
        "fn f(a: u64) -> Vec<u64> { vec![a.max(3)] }",
        &["{ vec![a.min(3)] }", "{ vec![a] }", "{ vec![a.max(4)] }"],
    );
    let unsupported = "fn f(a: u64) -> bool {\n    matches!(a, x if x > 2)\n}";
    assert_eq!(
        find(unsupported, &Names::default()).expect("the text is valid Rust").not_covered,
        [2]
    );
}

#[test]
fn every_change_to_the_solution_stays_within_one_function() {
    let root = testkit::workspace_root();
    let mut kinds = std::collections::BTreeMap::<Kind, usize>::new();
    for path in [
        "raft/src/core/election.rs",
        "raft/src/core/membership.rs",
        "kvclient/src/clerk.rs",
        "raft/wal/src/recover.rs",
    ] {
        let text = std::fs::read_to_string(root.join(path)).expect("the file exists");
        let all_bodies = bodies(&text).expect("the text is valid Rust");
        for mutant in find(&text, &Names::default()).expect("the text is valid Rust").mutants {
            *kinds.entry(mutant.kind).or_default() += 1;
            let body = &all_bodies[mutant.body].bytes;
            assert!(body.start < mutant.at.start && mutant.at.end < body.end, "{path}: {mutant:?}");
            let mutated_body = mutant.body(&text, &all_bodies[mutant.body]);
            assert!(mutant.apply(&text).contains(&mutated_body), "{path}: {mutant:?}");
            let without_spaces = |text: &str| text.split_whitespace().collect::<String>();
            assert_ne!(
                without_spaces(&mutated_body),
                without_spaces(&text[body.clone()]),
                "{path}: {mutant:?}"
            );
        }
    }
    assert_eq!(kinds.len(), 10, "not every kind of change occurs: {kinds:?}");
}

/// Editors on Windows write a byte-order mark, and scripts start with a shebang line. syn strips
/// both before it parses the file.
#[test]
fn changes_are_applied_correctly_after_a_byte_order_mark_or_shebang() {
    let code = "/// é\nfn f(a: u64) -> bool { if a > 1 { g(); } a < 2 }\n";
    let mutate = |text: &str| -> Vec<String> {
        let result = find(text, &Names::default()).expect("the text is valid Rust");
        result.mutants.iter().map(|mutant| mutant.apply(text)).collect()
    };
    let plain = mutate(code);
    assert!(plain.contains(&code.replace("a < 2", "a <= 2")), "{plain:#?}");
    for prefix in [
        "\u{feff}",
        "#!/usr/bin/env -S cargo run é\n",
        "\u{feff}#!/bin/rust\n",
        "#![allow(unused)]\n",
    ] {
        let text = format!("{prefix}{code}");
        let expected: Vec<String> =
            plain.iter().map(|mutated| format!("{prefix}{mutated}")).collect();
        assert_eq!(mutate(&text), expected, "after {prefix:?}");
        let body = &bodies(&text).expect("the text is valid Rust")[0];
        assert_eq!(&text[body.bytes.clone()], "{ if a > 1 { g(); } a < 2 }");
        let blocks = mutator::program::blocks(&text).expect("the text is valid Rust");
        assert_eq!(&text[blocks[1].clone()], "{ g(); }");
    }
}

#[test]
fn descriptions_omit_comments() {
    let describe = |text: &str| {
        let mutants = find(text, &Names::default()).expect("the text is valid Rust").mutants;
        mutants.iter().map(|mutant| mutant.describe(text)).collect::<Vec<_>>()
    };
    let plain = describe("fn f(&mut self) {\n self.open(\"a://b\");\n self.close();\n}");
    let commented = describe(
        "fn f(&mut self) {\n self.open(\"a://b\"); // first\n // \"why\n self.close();\n}",
    );
    assert_eq!(commented, plain);
    assert!(plain.contains(&"without `self.open(\"a://b\");`".to_owned()), "{plain:#?}");
}

#[test]
fn literals_at_the_limits_of_u64_have_one_neighbor() {
    assert_eq!(mutated_bodies("fn f() -> u64 { 0 }"), ["{  }", "{ 1 }"]);
    assert_eq!(
        mutated_bodies("fn f() -> u64 { 18_446_744_073_709_551_615 }"),
        ["{  }", "{ 18446744073709551614 }"]
    );
}

/// Each version would have its own closure type, so they could not share a function.
#[test]
fn functions_with_opaque_return_types_are_not_mutated() {
    for output in ["impl Iterator<Item = u64>", "Option<impl Fn() -> u64>"] {
        let text = format!("fn f(a: u64) -> {output} {{ g(|| a + 1) }} fn g() -> Simple {{ 1 }}");
        let result = find(&text, &Names::default()).expect("the text is valid Rust");
        assert_eq!(Vec::from_iter(result.mutants.iter().map(|mutant| mutant.body)), [1; 3]);
    }
}
