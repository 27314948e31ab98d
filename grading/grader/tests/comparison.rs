//! Tests of which code counts as equal.

use crate::intake::ELECTION;
use crate::support::kit;
use grader::comparison::{Fingerprint, Fingerprinter, Solution};
use labs::files::Files;
use labs::student_files::{CORE_DIR, OWN_CORE, PYTHON_CORE};
use mutator::regions;
use std::sync::LazyLock;

pub(crate) static SOLUTION: LazyLock<Solution> = LazyLock::new(|| kit().solution());
const REFERENCE: Option<Fingerprint> = Some(Fingerprint::Reference);

pub(crate) fn source(path: &str) -> String {
    String::from_utf8_lossy(&SOLUTION.files[path]).into_owned()
}

pub(crate) fn file(path: &str, text: &str) -> Files {
    Files::from([(path.to_owned(), text.into())])
}

fn fingerprint(lab: &str, files: &Files) -> Option<Fingerprint> {
    Fingerprinter::new(&SOLUTION).of_part(lab, files).expect("the solution is valid")
}

/// Checks lines such as `A <same> B` and `A <other> B`. Each side replaces `@` in the template.
fn assert_table(path: &str, template: &str, table: &[&str]) {
    let mut fingerprinter = Fingerprinter::new(&SOLUTION);
    let mut of = |code: &str| {
        let files = file(path, &template.replace('@', code));
        fingerprinter.of_part("lab2a", &files).expect("the solution is valid").expect(code)
    };
    for line in table {
        let (left, right) =
            line.split_once(" <same> ").or(line.split_once(" <other> ")).expect(line);
        assert_eq!(of(left) == of(right), line.contains("<same>"), "{line}");
    }
}

#[test]
fn rust_is_equal_apart_from_comments_layout_and_local_names() {
    let table = [
        "let x = f(a, b); x <same> /** Mine. */ let y = f(\na, // First.\nb,\n); y",
        "let term = a; Reply { term } <same> let t = a; Reply { term: t }",
        "let Args { ref term, .. } = a; term <same> let Args { term: ref t, .. } = a; t",
        "f(|x| x, |x| x.x) <same> f(|y| { y }, |z| z.x)",
        "let a = a + 1; a <same> let next = a + 1; next",
        "if let Some(b) = a { b } else { b } <same> if let Some(c) = a { c } else { b }",
        "match a { X => return, Y(y) => y } <same> match a { X => { return; } Y(z) => { z } }",
        "'o: for x in a { break 'o } <same> 'p: for y in a { break 'p; }",
        "let x = a; assert!(x, \"{x:?}\") <same> let y = a; assert!(y, \"{y:?}\")",
        "let x = a; vec![x.x; x] <same> let y = a; vec![y.x; y]",
        "matches!(a, X(x) if x > 1) <same> matches!(a, X(y) if y > 1)",
        "\"crash s1\n# Why.\n\" <same> \"\n  crash  s1\"",
        "a } fn unused() { 1 <same> a",
        "a < b <other> b < a",
        "min(a, b) <other> max(a, b)",
        "a.term <other> a.index",
        "if a { f(); g(); } <other> if a { f(); } g();",
        "match a { None => 1, _ => 2 } <other> match a { other => 1, _ => 2 }",
        "let (X(c, d) | Y(c, d)) = a; c <other> let (X(d, c) | Y(c, d)) = a; c",
        "helper() } fn helper() { 1 <other> helper() } fn helper() { 2",
        "N } const N: u8 = 1; fn f() { <other> N } const N: u8 = 2; fn f() {",
    ];
    assert_table(ELECTION, "fn on_vote(a: A, b: B) { @ }", &table);
}

#[test]
fn python_is_equal_apart_from_comments_layout_and_local_names() {
    let table = [
        "x = f(a, 'b') <same> '''Mine.'''\n  y = f(\na, # First.\n\"b\",\n)",
        "if a: f(); return <same> if a:\n\n      f()\n# Done.\n      return",
        "return a and b <same> return (\n a\n and b\n)",
        "return a and b <same> return a \\\r\n and b",
        "term: int = a; f(term=term).term <same> t: int = a; f(term=t).term",
        "for x, y in a: f(f'{x.y} x') <same> for v, w in a: f(f'{v.y} x')",
        "f([x for x in a]); g(lambda x: x) <same> f([y for y in a]); g(lambda z: z)",
        "a < b <other> b < a",
        "f(key=min) <other> f(key=max)",
        "f('#1') <other> f('#2')",
        "x = (a or b) and a <other> x = a or b and a",
        "if a:\n    f()\n    g() <other> if a:\n    f()\n  g()",
        "self.h()\n def h(self): return 1 <other> self.h()\n def h(self): return 2",
        "return N\nN = 1 <other> return N\nN = 2",
    ];
    assert_table(PYTHON_CORE, "class Raft:\n def on_vote(self, a, b):\n  @\n", &table);
}

#[test]
fn each_solved_part_is_recognized_and_no_stubs_are() -> anyhow::Result<()> {
    let kit = kit();
    let mut fingerprinter = Fingerprinter::new(&SOLUTION);
    for part in &kit.student_files.parts {
        let mut files = Files::new();
        for path in &part.files {
            let text = source(path);
            let mut others = regions::find(&text).expect("the markers are valid");
            others.retain(|region| region.lab != part.lab);
            let text = regions::replace_bodies(&text, &others, |region, _| regions::stub(region));
            files.extend(file(path, &format!("\u{feff}{}", text.replace('\n', "\r\n"))));
        }
        assert_eq!(fingerprinter.of_part(&part.lab, &files)?, REFERENCE, "{}", part.lab);
        assert_eq!(fingerprinter.of_part(&part.lab, &kit.starter)?, None, "{}", part.lab);
        assert_eq!(fingerprinter.of_part(&part.lab, &Files::new())?, None, "{}", part.lab);
    }

    let labs = ["lab2a", "lab2b", "lab2c", "lab2d"];
    for solved in labs {
        let text = starter::python::with_stubs(&source(PYTHON_CORE), &[solved.to_owned()])?;
        for lab in labs {
            let expected = if lab == solved { REFERENCE } else { None };
            assert_eq!(fingerprinter.of_part(lab, &file(PYTHON_CORE, &text))?, expected, "{lab}");
        }
    }
    Ok(())
}

#[test]
fn a_renamed_solution_is_noted_but_not_withheld() {
    for path in [ELECTION, PYTHON_CORE] {
        let files = file(path, &source(path).replace("free", "unbound"));
        assert_eq!(fingerprint("lab2a", &files), REFERENCE, "{path}");
        assert!(!SOLUTION.is_copied_in("lab2a", &files), "{path}");
    }
}

#[test]
fn an_open_core_is_compared_as_a_whole() -> anyhow::Result<()> {
    let stubs = kit().for_files(&file(OWN_CORE, ""))?.starter;
    assert_eq!(fingerprint("lab2a", &stubs), None);

    let own = |code: &str| fingerprint("lab2a", &file(OWN_CORE, code)).expect(code);
    assert_eq!(own("fn step(a: A) { f(a) } fn f() { 1 }"), own("fn f() {1} fn step(b: A) {f(b)}"));
    assert_ne!(own("fn step() { f() } fn f() { 1 }"), own("fn step() { f() } fn f() { 2 }"));

    for (lab, name) in [("lab2a", "election"), ("lab2b", "replication")] {
        let module = source(&format!("{CORE_DIR}{name}.rs"));
        let files = file(OWN_CORE, &format!("mod {name} {{\n{module}}}"));
        assert!(fingerprint(lab, &files) == REFERENCE && SOLUTION.is_copied_in(lab, &files));
    }
    Ok(())
}

#[test]
fn a_python_solution_that_is_commented_out_is_not_a_copy() {
    let solution = source(PYTHON_CORE);
    for text in [format!("'''\n{solution}'''\n"), solution.replace('\n', "\n# ")] {
        assert!(!SOLUTION.is_copied_in("lab2a", &file(PYTHON_CORE, &text)));
    }
}

#[test]
fn no_nesting_overflows_the_stack() {
    let mut fingerprinter = Fingerprinter::new(&SOLUTION);
    let nestings = [("(", ")"), ("{", "}"), ("m!(", ")"), ("!", ""), ("return ", ""), ("", "+a")];
    for (open, close) in nestings.into_iter().chain([("&", ""), ("V<", "")]) {
        // The first counts are just within the limit, for brackets and for other tokens.
        for count in [90, 2_400, 4_900, 50_000] {
            let code = format!("{}a{}", open.repeat(count), close.repeat(count));
            for body in [format!("let a: {code};"), code] {
                let files = file(ELECTION, &format!("fn on_vote() {{ {body} }}"));
                assert_ne!(fingerprinter.of_part("lab2a", &files).expect("it runs"), REFERENCE);
            }
        }
    }
    for [open, close] in [["(", ")"], ["[", "]"]] {
        let code = open.repeat(100_000) + &close.repeat(100_000);
        assert!(!SOLUTION.is_copied_in("lab2a", &file(ELECTION, &code)));
    }
}

#[test]
fn any_text_can_be_read_as_python() {
    let pieces = "def on_vote|(|)|[|]|:|=|;|,|'|\"|'''|f|{|}|\\|#|\n|\r| |é|…|for |lambda |if |x";
    let pieces = Vec::from_iter(pieces.split('|'));
    let mut fingerprinter = Fingerprinter::new(&SOLUTION);
    for seed in 0..5_000_u32 {
        let random = xxhash_rust::xxh3::xxh3_128(&seed.to_le_bytes()).to_le_bytes();
        let text = random.map(|byte| pieces[usize::from(byte) % pieces.len()]).concat();
        let mut of = |header: &str| {
            let files = file(PYTHON_CORE, &format!("{header}def on_vote(x):\n {text}"));
            fingerprinter.of_part("lab2a", &files).expect("it runs")
        };
        assert_eq!(of(""), of("# It's mine (\n\n"), "{text:?}");
    }
}

#[test]
fn the_solution_of_lab_0_is_recognized_with_and_without_tarpc_semantics() {
    let line = "node.use_tarpc_semantics();";
    for lab in ["lab0a", "lab0b"] {
        for replacement in [line, ""] {
            let paths = &SOLUTION.list.part(lab).expect("the part exists").files;
            let edit = |path: &String| file(path, &source(path).replace(line, replacement));
            let files: Files = paths.iter().flat_map(edit).collect();
            assert!(SOLUTION.is_copied_in(lab, &files), "{lab} with `{replacement}`");
            assert_eq!(fingerprint(lab, &files), REFERENCE, "{lab} with `{replacement}`");
        }
    }
}
