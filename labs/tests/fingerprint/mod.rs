//! Tests which source changes affect the fingerprint.

use labs::files::Files;
use labs::fingerprint::{code, hash_files, kit, packages, significant_lines, tokens};

const SOURCE: &str = "//! A module.\n/// Votes.\npub fn vote(term: u64) -> bool { term > 1 } // why\n";

fn files(path: &str, text: &str) -> Files {
    Files::from([("raft/src/core/mod.rs".to_owned(), b"mod x;".to_vec()), (path.to_owned(), text.into())])
}

#[test]
fn comments_documentation_and_layout_do_not_change_the_fingerprint() {
    let tokens_of = |text: &str| tokens(text).expect("Rust");
    let equivalent =
        "#![doc = \"Another.\"]\n\n/** Long. */ pub fn vote(term: u64)\n-> bool {\n    /* so */ term > 1\n}";
    assert_eq!(tokens_of(SOURCE), tokens_of(equivalent));
    for other in [
        SOURCE.replace("> 1", ">= 1"),
        SOURCE.replace("pub ", ""),
        format!("#[inline]\n{SOURCE}"),
        format!("#[doc(hidden)]\n{SOURCE}"),
        SOURCE.replace("{ term > 1 }", "{ { term > 1 } }"),
    ] {
        assert_ne!(tokens_of(SOURCE), tokens_of(&other), "{other}");
    }
    assert_eq!(significant_lines("# why\nservers s1\n\n  # more\nreal s1  \n"), "servers s1\nreal s1\n");
}

#[test]
fn only_code_that_affects_runs_changes_the_fingerprint() {
    let code = |path: &str, text: &str| code(&files(path, text)).expect("a fingerprint");
    let baseline = code("README.md", "");
    for path in [
        "labs/src/run.rs",
        "labrpc/src/tcp.rs",
        "labrpc/src/real/disk.rs",
        "raft/benches/x.rs",
        "raft/src/x.md",
    ] {
        assert_eq!(code(path, SOURCE), baseline, "{path}");
    }
    let scripts = "raft/tests/labs/scripts/a.script";
    for path in [
        "raft/src/a.rs",
        "kvclient/src/a.rs",
        "kvserver/tests/labs/a.rs",
        "tracecheck/src/a.rs",
        "labs/scenario/src/a.rs",
        "labrpc/sim/src/a.rs",
        "labrpc/tokio/src/a.rs",
        scripts,
    ] {
        assert_ne!(code(path, SOURCE), baseline, "{path}");
    }
    assert_ne!(code("raft/src/a.rs", SOURCE), code("raft/src/b.rs", SOURCE), "a file's name counts");
    assert_eq!(code(scripts, "# a\nreal s1\n"), code(scripts, "# b\nreal s1\n"));
}

/// Fingerprints are stored in files that users keep: soak reports and shrunk runs.
#[test]
fn fingerprints_are_stable() {
    let sources = files("raft/tests/labs/lab2a.rs", SOURCE);
    assert_eq!(code(&sources).expect("valid Rust"), "0f6c194dcffd514cae5792a4bf32373e");
    assert_eq!(kit(&sources).expect("valid Rust"), "c467f466385b3dd717d37686ec0c23a1");
}

#[test]
fn packages_with_scenarios_are_found() {
    let mut sources = files("raft/tests/labs/main.rs", SOURCE);
    sources.insert("kvserver/tests/labs/main.rs".to_owned(), SOURCE.into());
    sources.insert("labrpc/tests/main.rs".to_owned(), SOURCE.into());
    assert_eq!(packages(&sources), ["kvserver", "raft"]);
}

#[test]
fn invalid_sources_are_reported_by_name() {
    let error =
        hash_files(&files("raft/src/a.rs", "fn vote( {"), |_| true).expect_err("the source is invalid");
    let message = format!("{error:#}");
    assert!(message.starts_with("raft/src/a.rs is not valid Rust: "), "{message}");
}
