//! Tests regions: what a stub replaces, and which markers are rejected.

use mutator::regions::{Region, find, replace_bodies, stub};

/// Returns the file with a stub in place of every region.
fn with_stubs(text: &str) -> String {
    let regions = find(text).unwrap_or_else(|error| panic!("{}: {}", error.line, error.message));
    replace_bodies(text, &regions, |region, _| stub(region))
}

fn error(text: &str) -> (usize, String) {
    let error = find(text).expect_err("the marker is invalid");
    (error.line, error.message)
}

#[test]
fn only_the_body_is_replaced() {
    let text = "\
use x::Y;   // two  spaces

impl Core {
    /// Says hello.
    // region lab2a: say hello (§5.2)
    #[inline]
    pub(crate) fn hello<T: Into<String>>(&mut self, who: T) -> Option<String>
    where
        T: Clone,
    {
        let brace = \"}\"; // }
        /* } */
        let other = '}'; let raw = r#\"}\"#;
        if true { None } else { Some(who.into()) }
    }

    fn kept() { /* region lab2a: no */ }
}
";
    let expected = "\
use x::Y;   // two  spaces

impl Core {
    /// Says hello.
    // region lab2a: say hello (§5.2)
    #[inline]
    pub(crate) fn hello<T: Into<String>>(&mut self, who: T) -> Option<String>
    where
        T: Clone,
    {
        labrpc::not_implemented!(\"lab2a: hello: say hello (§5.2)\")
    }

    fn kept() { /* region lab2a: no */ }
}
";
    assert_eq!(with_stubs(text), expected);
}

#[test]
fn nested_functions_are_supported() {
    let text = "\
// region lab1: outer
fn outer() { fn inner() { 1; } inner() }
mod m { trait T { // region lab1: default
fn default(&self) -> u8 { 2 } fn required(&self); } }
fn given() {
    // region lab1: within
    async fn within() { 3; }
}
";
    let expected = "\
// region lab1: outer
fn outer() {
    labrpc::not_implemented!(\"lab1: outer: outer\")
}
mod m { trait T { // region lab1: default
fn default(&self) -> u8 {
    labrpc::not_implemented!(\"lab1: default: default\")
} fn required(&self); } }
fn given() {
    // region lab1: within
    async fn within() {
        labrpc::not_implemented!(\"lab1: within: within\")
    }
}
";
    // A marker must be on a line of its own: the one after `trait T {` is an ordinary comment.
    let expected =
        expected.replace("{\n    labrpc::not_implemented!(\"lab1: default: default\")\n}", "{ 2 }");
    assert_eq!(with_stubs(text), expected);
}

#[test]
fn descriptions_are_escaped_and_wrapped() {
    let text = "// region lab2a: say \"{}\" and \\n\nfn a() {}\n";
    assert!(
        with_stubs(text).contains(r#"("lab2a: a: say \"{}\" and \\n")"#),
        "{}",
        with_stubs(text)
    );
    let long_marker = format!("// region lab2a: {}\nfn a() {{}}\n", "word ".repeat(30));
    assert!(
        with_stubs(&long_marker).contains("not_implemented!(\n        \"lab2a: a: word"),
        "{}",
        with_stubs(&long_marker)
    );
}

#[test]
fn line_endings_and_comments_are_preserved() {
    let text = "// regional\r\n// region lab2a: go\r\nfn a() {\r\n    1;\r\n}\r\n// end\r\n";
    let expected = "// regional\r\n// region lab2a: go\r\nfn a() {\n    \
                    labrpc::not_implemented!(\"lab2a: a: go\")\n}\r\n// end\r\n";
    assert_eq!(with_stubs(text), expected);
    // Replacing a stub again has no effect.
    assert_eq!(with_stubs(expected), expected);
}

#[test]
fn selected_regions_can_be_replaced() {
    let text = "// region lab2a: one\nfn one() { 1; }\n// region lab2b: two\nfn two() { 2; }\n";
    let regions = find(text).expect("both markers are valid");
    let lab2b_regions: Vec<&Region> =
        regions.iter().filter(|region| region.lab == "lab2b").collect();
    let out = replace_bodies(text, lab2b_regions, |region, _| stub(region));
    assert!(out.contains("fn one() { 1; }") && out.contains("lab2b: two: two"), "{out}");
}

#[test]
fn a_marker_needs_a_function() {
    let expected = "no function directly below this marker";
    for text in [
        "fn a() {}\n// region lab2a: nothing follows\n",
        "\n// region lab2a: a type follows\nstruct S;\nfn a() {}\n",
        "trait T {\n// region lab2a: no body\nfn a(&self);\n}\nfn b() {}\n",
    ] {
        let (line, message) = error(text);
        assert!(line == 2 && message.starts_with(expected), "{line}: {message}");
    }
}

#[test]
fn a_body_has_only_one_marker() {
    let two_markers = "// region lab2a: one\n// region lab2b: two\nfn a() {}\n";
    assert_eq!(
        error(two_markers),
        (
            2,
            "`a` already belongs to the region on line 1; a function can have only one marker"
                .to_owned()
        )
    );
    let nested_markers =
        "// region lab2a: one\nfn a() {\n    // region lab2a: two\n    fn b() {}\n}\n";
    assert_eq!(
        error(nested_markers),
        (
            3,
            "`b` already belongs to the region on line 1; a function can have only one marker"
                .to_owned()
        )
    );
}

#[test]
fn a_marker_needs_a_lab_and_a_description() {
    for text in
        ["// region\nfn a() {}\n", "// region lab2a\nfn a() {}\n", "// region lab2a:\nfn a() {}\n"]
    {
        let expected = "invalid marker; expected `// region lab2a: What the student has to write.`";
        assert_eq!(error(text), (1, expected.to_owned()));
    }
    assert!(error("// region lab2a: x\nfn a( {}\n").1.starts_with("invalid Rust: "));
}
