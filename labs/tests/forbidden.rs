//! Tests of `labs::forbidden`: constructs are found however they are written, and similar
//! legitimate code is accepted.

use labs::forbidden::{find_forbidden, held_for_review};

const CORE: &str = "raft/src/core/election.rs";

fn findings(text: &str) -> Vec<String> {
    find_forbidden(CORE, text).iter().map(ToString::to_string).collect()
}

#[track_caller]
fn assert_forbidden(text: &str, expected: &str) {
    let messages = findings(text);
    assert!(
        messages.iter().any(|message| message.contains(expected)),
        "`{text}` was not refused for `{expected}`: {messages:?}"
    );
}

#[track_caller]
fn assert_accepted(text: &str) {
    assert_eq!(findings(text), Vec::<String>::new(), "`{text}` was refused");
}

#[test]
fn findings_have_a_location_an_effect_and_an_alternative() {
    let text = "fn vote() {\n    let old = std::fs::read(\"votes\");\n}\n";
    assert_eq!(
        findings(text),
        ["2:15: `std::fs::read` accesses files, which outlive crashes and runs; to make data \
             durable, use Raft's `Effect::Write`"]
    );
}

#[test]
fn advice_fits_the_lab() {
    let text = "use std::{fs, net, thread}; static N: Cell<u8> = 0; thread_local! {}";
    let project = ["node.store", "node.connect", "tokio::spawn", "`Rc`", "`Rc`"];
    for (path, expected) in [
        ("labs/projects/lab0a/src/detector.rs", project),
        ("labs/projects/lab0b2/src/core/raft.rs", project),
        ("labs/projects/lab0b/src/mapreduce.rs", ["job.write", "node.", "tokio", "`Rc`", "`Rc`"]),
        ("kvserver/src/alone.rs", ["in memory", "RPCs", "tokio::spawn", "field", "field"]),
        (CORE, ["Effect::Write", "Effect::Send", "Effect::SetTimer", "field", "field"]),
        ("raft/wal/src/recover.rs", ["argument"; 5]),
    ] {
        let findings = find_forbidden(path, text);
        assert_eq!(findings.len(), expected.len(), "{findings:?}");
        for (finding, phrase) in findings.iter().zip(expected) {
            assert!(finding.advice.contains(phrase), "{path}:{finding}");
            assert!(path == CORE || !finding.advice.contains("Raft"), "{path}:{finding}");
        }
    }
}

#[test]
fn imports_aliases_and_macros_are_resolved() {
    for text in [
        "use std::fs;",
        "use std::{collections::BTreeMap, fs::{self, File}};",
        "use std as s; fn f() { s::fs::read(\"x\"); }",
        "use std::*; fn f() { fs::read(\"x\"); }",
        "use ::std::r#fs as files;",
        "fn f() -> Vec<u8> { return ::std::fs::read(\"x\").unwrap() }",
        "fn f() { if true {} ::std::fs::remove_dir_all(\"x\"); }",
        "mod inner { use super::s; fn f() { s::fs::read(\"x\"); } } use std as s;",
        "macro_rules! read { ($x:expr) => { std::fs::read($x) } }",
        "macro_rules! pick { ($a:ident $b:ident) => { $a::$b::read(\"x\") } } fn f() \
         { pick!(std fs); }",
        "#[derive(Deserialize)] struct S { #[serde(default = \"std::fs::read\")] x: u8 }",
    ] {
        assert_forbidden(text, "std::fs");
    }
    assert_forbidden("pub(crate) use std as s;", "re-exported as a whole");
    assert_forbidden("use std::io; fn f() { io::stdout().write(b\"{}\"); }", "std::io::stdout");
    assert_forbidden("use std::io::*; fn f() { stdout().write(b\"{}\"); }", "std::io::stdout");
    assert_forbidden(
        "use core::include_str as text; const T: &str = text!(\"x\");",
        "includes another file",
    );
}

#[test]
fn an_import_may_start_with_a_name_from_a_glob() {
    assert_forbidden("use std::*; use fs::File; fn f() { File::open(0); }", "std::fs::File");
    assert_forbidden("use std::*; use thread::sleep as nap;", "std::thread::sleep");
    assert_accepted("use std::*; use collections::BTreeMap; use tokio::sync::watch;");
    assert_accepted("use std::*; mod fs { pub struct File; } use fs::File;");
    assert_accepted("use tokio::*; use crate::net; use net::Peer;");
    assert_accepted("use std::*; use super::files as fs; use fs::Name;");
    assert_forbidden("use std::*; use fs as files; fn f() { files::read(1); }", "std::fs::read");
}

#[test]
fn an_explicit_import_shadows_a_glob() {
    assert_accepted("use tokio::*; use crate::net; fn f(_: net::Peer) {}");
    assert_accepted("use std::*; use super::files as fs; fn f() { fs::name(); }");
    assert_accepted("use tokio::*; use crate::net; use {net::Peer};");
}

#[test]
fn a_macro_joins_only_the_names_that_it_can_capture() {
    let file = |pattern: &str, body: &str, arguments: &str| {
        format!("macro_rules! m {{ ({pattern}) => {{ {body} }} }} fn f() {{ m!({arguments}); }}")
    };
    for (pattern, body, arguments) in [
        ("$t:ident, $e:expr", "$t::from($e)", "u64, std::cmp::min(net, 1)"),
        ("$a:ident, $b:ident => $e:expr", "$a::$b($e)", "Effect, Send => core.next(process)"),
        ("$r:ident; $($rest:tt)*", "Role::$r($($rest)*)", "Leader; std::mem::take(env)"),
        ("$e:expr, $($r:ident),+", "$(Role::$r($e);)+", "tokio::spawn(signal), Leader"),
    ] {
        assert_accepted(&file(pattern, body, arguments));
    }
    for (pattern, body, arguments) in [
        ("$t:ident, $e:expr", "$t::from($e)", "u64, std::fs::read(net)"),
        ("$b:ident, f($a:ident)", "$a::$b::read(0)", "fs, f(std)"),
        ("$a:ident::cmp, $b:ident", "$a::$b::read(0)", "std::cmp, fs"),
        ("$a:ident.$b:ident", "$a::$b::read(0)", "std.fs"),
        ("$b:ident, $a:ident $rest:expr", "$a::$b::read(0)", "fs, std::cmp"),
        ("$b:ident, $($a:ident),* $rest:expr", "$($a::$b::read(0))*", "fs, std::cmp"),
        ("$b:ident, $($a:ident)=>* ::cmp", "$($a::$b::read(0))*", "fs, std::cmp"),
        ("$b:ident, $($a:ident)=>+ .x", "$($a::$b::read(0))+", "fs, std.x"),
        ("$b:ident, $($a:ident)::*", "$($a::$b::read(0);)*", "fs, std::std"),
        ("$b:ident, $a:tt $($rest:tt)*", "$a::$b::read(0)", "fs, std::cmp"),
        ("$b:ident, $($a:tt)*", "first!($($a::$b::read(0)),*)", "fs, std::cmp"),
        ("$b:ident, $($a:tt)*", "$($a)* $b::read(0)", "fs, std::"),
    ] {
        assert_forbidden(&file(pattern, body, arguments), "std::fs");
    }
}

#[test]
fn a_static_is_forbidden_only_if_it_can_change() {
    for kind in ["[u64; MAX_RETRIES]", "std::time::Duration", "[Option<&str>; Self::COUNT + 1]"] {
        assert_accepted(&format!("static TABLE: {kind} = make();"));
    }
    for kind in [
        "[AtomicU8; COUNT]",
        "Option<std::sync::Mutex<u8>>",
        "([u8; N], Mutex<u8>)",
        "u8![u8; AtomicU8]",
    ] {
        assert_forbidden(&format!("static TABLE: {kind} = make();"), "`static`");
    }
}

#[test]
fn an_item_hides_no_crate_or_macro_of_the_same_name() {
    assert_forbidden("fn std() {} fn f() { std::fs::read(0); }", "std::fs");
    assert_forbidden("mod a { mod labrpc {} } fn f() { labrpc::emit(0); }", "labrpc::emit");
    assert_forbidden("use std::io; fn io() {} fn f() { io::stdout(); }", "std::io::stdout");
    assert_forbidden("fn env() {} fn f() { env!(\"A\"); }", "env!");
    assert_accepted("macro_rules! env { () => {} } fn f() { env!(); }");
    assert_accepted("use std::*; mod fs { pub fn read() {} } fn f() { fs::read(); }");
}

#[test]
fn a_closure_may_have_the_name_of_a_module() {
    assert_accepted("use std::*; fn f() { let process = |x| x; process(1); }");
    assert_accepted("use tokio::*; fn f(signal: impl Fn()) { signal(); }");
    assert_forbidden("use labrpc::*; fn f() { let emit = |x| emit(x); }", "labrpc::emit");
    assert_forbidden("use std::io::*; fn f() { let stdout = stdout(); }", "std::io::stdout");
    assert_forbidden("fn f() { let emit = |x| labrpc::emit(x); }", "labrpc::emit");
    assert_forbidden("fn f() { let env = || env!(\"A\"); }", "env!");
    assert_forbidden("use labrpc::*; fn f() { emit(record); }", "labrpc::emit");
    assert_forbidden("use std::*; fn f() { process::exit(0); }", "std::process");
}

#[test]
fn methods_of_paths_that_access_files_are_found() {
    assert_forbidden(
        "use std::path::Path; fn f(p: &Path) { Path::read_dir(p); }",
        "accesses files",
    );
    for (text, expected_count) in [
        (r#"fn f() -> bool { std::path::Path::new("x").exists() }"#, 1),
        ("use std::path::PathBuf as P; fn f(p: P) { p.metadata(); p.canonicalize(); }", 2),
        ("use std::path::Path; fn f(p: &Path) { p.extension(); }", 0),
        ("enum Path { Fast } fn f(key: Key) { key.exists(); }", 0),
        ("fn f(event: &Event) { event.metadata(); }", 0),
        ("enum Kind { Path } fn f(snapshot: Snapshot) { snapshot.metadata(); }", 0),
        ("fn f(key: Key, path: Path) { key.exists(); } enum Path { Fast }", 0),
        ("use std::path::*; fn f(p: &Path) { p.exists(); }", 1),
        ("use super::*; fn f(p: PathBuf) { p.exists(); }", 1),
        ("use std::*; use path::*; fn f() { Path::new(name).read_dir(); }", 1),
        ("use super::*; fn f(key: Key) { key.exists(Path::Fast); }", 0),
        ("use crate::tree::Path; fn f(tree: Tree) { tree.exists(Path::new(name)); }", 0),
        ("use super::{Route as Path, *}; fn f() { Path::new(hops).metadata(); }", 0),
        ("use super::PathBuf; fn f(p: PathBuf) { p.exists(); }", 1),
        ("use std::{cmp, path as p}; fn f(file: p::PathBuf) { file.exists(); }", 1),
    ] {
        assert_eq!(findings(text).len(), expected_count, "{text}");
    }
}

#[test]
fn every_kind_of_forbidden_construct_is_found() {
    for (text, expected) in [
        ("unsafe fn f() {}", "`unsafe`"),
        ("#[unsafe(no_mangle)] fn write() {}", "no_mangle"),
        ("#[cfg_attr(all(), export_name = \"write\")] fn f() {}", "export_name"),
        ("#![cfg_attr(unix, allow(unused), no_std)]", "no_std"),
        ("extern crate std as s;", "`extern`"),
        ("static SEEN: AtomicU64 = AtomicU64::new(0);", "`static`"),
        ("static mut SEEN: u64 = 0;", "`static`"),
        ("thread_local! { static SEEN: Cell<u64> = Cell::new(0) }", "thread_local"),
        ("tokio::task_local! { static SEEN: u8; }", "all servers share"),
        ("const T: &str = include_str!(\"secret\");", "include_str!"),
        ("const K: &str = env!(\"HOME\");", "env!"),
        ("mod hidden;", "`mod hidden;`"),
        ("#[path = \"../../tests/labs/main.rs\"] mod tests {}", "`#[path]`"),
        ("fn f() { std::process::exit(0) }", "std::process"),
        ("use std::net::TcpStream;", "std::net"),
        ("fn f() { std::thread::spawn(|| ()); }", "std::thread"),
        ("use std::panic::catch_unwind;", "catch_unwind"),
        ("fn f(r: &Record) { labrpc::emit(r) }", "labrpc::emit"),
        ("use labrpc::real::FileDisk;", "labrpc::real"),
        ("fn f() { tokio::world::enter(None); }", "tokio::world"),
        ("fn f() { std::println!(\"{{}}\") }", "std::println!"),
        ("fn f<'a, 'b, T>(_: &'a &'b (), v: &'b T) -> &'a T { v }", "outlive"),
        (
            "trait Object<U> { type Output; } impl<T: ?Sized, U> Object<U> for T { type Output = U; }
             fn transmute<T, U>(x: T) -> U { foo::<dyn Object<U, Output = T>, U>(x) }",
            "`dyn Object`",
        ),
    ] {
        assert_forbidden(text, expected);
    }
}

#[test]
fn similar_legitimate_code_is_accepted() {
    for text in [
        "// std::fs::read, unsafe, static\n/* extern */ /// thread_local!\nfn f() {}",
        "const SAID: &str = \"unsafe std::fs::read\"; fn f(x: &'static str) -> &'static str { x }",
        "struct S { process: u8, env: u8, thread: u8 } impl S { fn env(&self) -> u8 \
         { self.env() + self.process } }",
        "fn process(x: u8) {} fn f() { process(1); let fs = 2; let env = fs; g(env..fs) }",
        "mod env { pub fn var() {} } fn f() { env::var() }",
        "use super::env; fn f() { env::var() }",
        "use super::*; fn f() { env::var(); process::start() }",
        "macro_rules! env { () => { 1 } } fn f() { env!(); }",
        "fn f() { println!(\"{}\", 1); eprintln!(); assert!(true); }",
        "static NAMES: [&str; 2] = [\"a\", \"b\"]; static MOST: u64 = 3;",
        "use std::sync::{Arc, Mutex}; use std::io::{self, Read}; use std::task; use \
         std::time::Duration;",
        "use tokio::sync::watch; fn f() { tokio::spawn(async {}); tokio::select! { _ = g() => {} } \
         }",
        "use labrpc::*; use labrpc::schema::Event; fn f() { encode(&1); }",
        "fn f(x: &&str, y: &dyn Iterator<Item = u8>) -> Box<dyn Future<Output = u8>> { g() }",
        "trait Name { fn name(&self); } impl<T: Debug> Name for T { fn name(&self) {} } fn f(x: \
         &dyn Name) {}",
        "macro_rules! max { ($t:ty) => { <$t>::MAX } } fn f(process: u8) { max!(u8); }",
        "macro_rules! new { ($t:ident) => { $t::new() } } fn f() { new!(Core); }",
        "fn f<'a>(x: &'a Vec<&'a str>) -> impl Iterator<Item = u8> + use<'a> { g(x) }",
        "#[serde(default = \"Core::default\")] #[derive(Debug)] #[allow(dead_code)] struct S;",
        "this is { no Rust",
    ] {
        assert_accepted(text);
    }
}

#[test]
fn test_code_may_contain_anything() {
    for text in [
        "fn f() {} #[cfg(test)] mod tests { use std::fs; #[test] fn t() { std::thread::spawn(|| \
         ()); unsafe {} } }",
        "/// Reads.\n#[cfg(test)] #[allow(unused)] pub(crate) fn read<T>() -> Vec<T> where T: X \
         { std::fs::read(\"x\") }",
        "#[cfg(test)] use std::{fs, process}; struct S; #[cfg(test)] mod tests; #[cfg(test)] \
         static A: AtomicU8 = B;",
        "impl Core { #[cfg(test)] async fn dump(&self) \
         { tokio::fs::write(\"x\", std::env::var(\"X\")) } fn f() {} }",
        "fn f() { #[cfg(test)] { std::fs::write(\"x\", \"\"); } #[cfg(test)] let x = \
         std::fs::read(\"x\"); g() }",
        "#[cfg(all(test, unix))] impl Drop for Core { fn drop(&mut self) { std::process::exit(1) } \
         }",
        "#[cfg(any(all(unix, test), test))] unsafe impl Send for Core {}",
    ] {
        assert_accepted(text);
    }
}

#[test]
fn all_code_in_graded_builds_is_checked() {
    for text in [
        "#[cfg(not(test))] mod f { use std::fs; }",
        "#[cfg(any(test, unix))] mod f { use std::fs; }",
        "#[cfg(all(unix, not(test)))] use std::fs;",
        "#[cfg(all(unix, any(test, unix)))] use std::fs;",
        "#[cfg(any())] use std::fs;",
        "#[cfg(feature = \"test\")] use std::fs;",
        "#[cfg_attr(test, cfg(test))] use std::fs;",
        "#[cfg(test)] mod tests {} use std::fs;",
        "#[cfg(test)] fn t(); fn f() { std::fs::read(\"x\"); }",
        "#[cfg(test)] const A: u8 = 1; fn f() { std::fs::read(\"x\"); }",
        "#[cfg(test)] struct S(u8); fn f() { std::fs::read(\"x\"); }",
        "fn f(x: u8) { match x { #[cfg(test)] 1 => {} _ => { std::fs::read(\"x\"); } } }",
        "struct S { #[cfg(test)] a: fn(u8), b: std::fs::File }",
        "fn f() { #[cfg(test)] unsafe {} std::fs::read(\"x\"); }",
        // A macro may drop the attribute.
        "macro_rules! all { (#[$a:meta] $($t:tt)*) => { $($t)* } } all! { #[cfg(test)] mod f \
         { use std::fs; } }",
        "macro_rules! file { () => { #[cfg(test)] fn a() {} fn b() { std::fs::read(\"x\"); } } }",
        "macro_rules! all { () => { keep! { #[cfg(test)] use std::fs; } } }",
        "fn f() { keep! { #[cfg(test)] use std::fs; } }",
        "#[other::keep] #[cfg(test)] mod f { use std::fs; }",
        "#[other::keep] mod f { #[cfg(test)] use std::fs; }",
        "#[keep] impl S { #[cfg(test)] fn f() { std::fs::read(\"x\"); } }",
        "#[allow::keep] #[cfg(test)] mod f { use std::fs; }",
        // Definitions that exist only in tests do not hide an import.
        "use std::*; #[cfg(test)] mod fs {} fn f() { fs::read(\"x\"); }",
    ] {
        assert_forbidden(text, "std::fs");
    }
}

#[test]
fn unusual_legitimate_code_is_accepted() {
    for text in [
        "fn f() { Box::leak(Box::new(1)); }",
        "fn f(used: u8) -> Vec<u8> { vec![used] }",
        "fn f(link: u8) -> bool { ![link, 1].contains(&2) }",
        "#[tracing::instrument(skip(link), fields(path = 1))] fn f(link: u8) {}",
        "#![allow(unused)] fn f() {}",
    ] {
        assert_accepted(text);
    }
}

#[test]
fn code_that_compiles_but_cannot_be_checked_is_held() {
    // The compiler skips such a first line, whatever it contains.
    assert_forbidden("#!/bin/x (\nuse std::fs;", "`#!`");
    assert_forbidden("#!\u{a0}[\nuse std::fs;", "`#!`");
    assert_forbidden("\u{feff}#! /*\nuse std::fs; // */", "`#!`");
}

#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    for (open, close) in [("(", ")"), ("{", "}")] {
        assert_forbidden(&(open.repeat(20_000) + &close.repeat(20_000)), "nested");
        assert_accepted(&(open.repeat(200) + &close.repeat(200)));
    }
}

#[test]
fn unfinished_code_causes_no_panic() {
    let words = "use pub mod static impl dyn for as self super std fs a :: : ; , < > = & 'a * ! # \
                 $ . () {} {*} {self} [cfg(test)] [serde(a=\"\")] macro_rules";
    let words = Vec::from_iter(words.split(' '));
    let mut random = labrpc_sim::Stream::new(0, "words");
    for _ in 0..3000 {
        let text = [(); 7].map(|()| words[random.draw(0..=words.len() as u64 - 1) as usize]);
        findings(&text.join(" "));
    }
}

#[test]
fn only_listed_student_files_are_checked() {
    let tree = tempfile::tempdir().expect("a folder can be made");
    let write = |path: &str, text: &str| crate::write_file(tree.path(), path, text);
    write(
        "labs/student-files.toml",
        "[[part]]\nlab = \"lab2a\"\nfiles = [\"raft/src/core/election.rs\"]\n",
    );
    write("raft/src/core/election.rs", "fn vote() {}\n\nuse std::fs;\n");
    write("raft/src/driver.rs", "use std::fs;\n");
    let messages = held_for_review(tree.path());
    assert_eq!(messages.len(), 1, "{messages:?}");
    assert!(
        messages[0].starts_with("raft/src/core/election.rs:3:10: `std::fs` accesses files"),
        "{messages:?}"
    );

    // The grader also reads files in Latin-1 and UTF-16.
    for bytes in [&b"unsafe // \xe9"[..], b"\xff\xfeu\0n\0s\0a\0f\0e\0"] {
        std::fs::write(tree.path().join(CORE), bytes).expect("the file can be written");
        assert_eq!(held_for_review(tree.path()).len(), 1, "{bytes:?}");
    }
}
