//! Tests of typical submissions.

use super::{
    CODE, ELECTION, assert_note, extract_file, extract_folder, files, gzip, student_file_list, tar,
    zip,
};
use labs::student_files::OWN_CORE;

#[test]
fn the_tree_may_be_at_any_depth() {
    for path in [
        ELECTION,
        "my-raft/raft/src/core/election.rs",
        "core/election.rs",
        "src/core/election.rs",
        "election.rs",
        "lab 2/Election.rs",
        "Raft\\Src\\Core\\Election.rs",
        "election (1).rs",
        "election-2.rs",
        "election.rs.txt",
        "./raft//src/core/election.rs",
    ] {
        for archive in [zip(&[(path, CODE)]), gzip(&tar(&[(path, CODE)])), tar(&[(path, CODE)])] {
            let extracted = extract_file("lab.zip", &archive);
            assert_eq!(files(&extracted), [ELECTION], "{path}: {extracted:?}");
            assert_eq!(extracted.files[ELECTION], CODE);
            assert_eq!(extracted.review_reason, None);
            let mut list = student_file_list();
            list.parts.retain(|part| !part.standalone);
            assert_eq!(extracted.missing.len(), list.files().len() - 1);
        }
    }
}

#[test]
fn lab_0_is_expected_only_from_those_who_have_it() {
    const DETECTOR: &str = "labs/projects/lab0a/src/detector.rs";
    const MAPREDUCE: &str = "labs/projects/lab0b/src/mapreduce.rs";
    let extracted =
        extract_folder(&[(ELECTION, CODE), ("labs/projects/swim/src/detector.rs", CODE)]);
    assert_eq!(files(&extracted), [ELECTION]);
    assert!(extracted.notes.is_empty() && !extracted.missing.contains(&DETECTOR.to_owned()));

    let extracted = extract_folder(&[("detector.rs", CODE)]);
    assert_eq!(files(&extracted), [DETECTOR]);
    assert!(extracted.missing.contains(&MAPREDUCE.to_owned()));
}

#[test]
fn a_core_in_python_replaces_the_rust_files_of_lab_2() {
    const PYTHON: &str = "raft/src/python/raft.py";
    let source = b"from raftkit import Core\n";
    for path in [PYTHON, "raft.py", "lab2/Raft (1).py", "raft.py.txt"] {
        let extracted = extract_folder(&[(path, source), (ELECTION, CODE)]);
        assert_eq!(files(&extracted), [PYTHON], "{path}");
        assert!(!extracted.missing.contains(&ELECTION.to_owned()));
    }

    let extracted = extract_folder(&[("scripts/raft.py", b"plot()\n"), (ELECTION, CODE)]);
    assert_eq!(files(&extracted), [ELECTION]);
}

#[test]
fn the_released_python_solution_is_recognized_in_any_layout() {
    use labs::student_files::PYTHON_CORE;
    let kit = crate::support::kit();
    let solution = std::fs::read_to_string(kit.root.join(PYTHON_CORE)).expect("it exists");
    let is_solution = |lab: &str, source: &str| {
        // After lab 2, a Python student's tree also has the released Rust files.
        let mut files = kit.reference.clone();
        files.insert(PYTHON_CORE.to_owned(), source.into());
        kit.is_solution(lab, &files)
    };

    let disguised = solution.replace("    ", "\t").replace(")\n", ")  # mine\r\n");
    assert!(is_solution("lab2a", &disguised) && is_solution("lab2d", &disguised));
    let own = solution.replace("self.term += 1", "self.term = self.term + 1");
    assert!(!is_solution("lab2a", &own) && is_solution("lab2b", &own));
}

#[test]
fn only_listed_files_are_extracted() {
    let extracted = extract_folder(&[
        (ELECTION, CODE),
        ("raft/src/driver.rs", b"mine"),
        ("raft/src/core/helpers.rs", b"mine"),
        ("raft/build.rs", b"mine"),
        ("Cargo.toml", b"mine"),
        (".cargo/config.toml", b"mine"),
    ]);
    assert_eq!(files(&extracted), [ELECTION]);
    assert_eq!(extracted.ignored, ["raft/src/core/helpers.rs"]);
    assert!(extracted.notes.is_empty(), "{extracted:?}");
}

#[test]
fn kit_files_are_not_mistaken_for_student_files() {
    let kit_files: &[(&str, &[u8])] = &[
        ("tracecheck/src/read.rs", b"kit"),
        ("labrpc/src/tcp/server.rs", b"kit"),
        ("labs/scenario/src/commands/machine.rs", b"kit"),
    ];
    let workspace = extract_folder(&[&[(ELECTION, CODE)], kit_files].concat());
    assert_eq!(files(&workspace), [ELECTION], "{workspace:?}");
    let single_crate =
        extract_folder(&[("src/core/election.rs", CODE), ("tests/labs/explore/server.rs", b"kit")]);
    assert_eq!(files(&single_crate), [ELECTION], "{single_crate:?}");
}

#[test]
fn the_copy_in_the_most_complete_tree_counts() {
    let extracted = extract_folder(&[
        ("backup/raft/src/core/election.rs", b"old"),
        ("work/raft/src/core/election.rs", b"new"),
        ("work/raft/src/core/replication.rs", b"new"),
        ("older/raft/src/core/snapshot.rs", b"kept"),
    ]);
    assert_eq!(extracted.files[ELECTION], b"new");
    assert_eq!(extracted.files["raft/src/core/snapshot.rs"], b"kept");
    assert_note(
        &extracted.notes,
        "`work/raft/src/core/election.rs` was used, not `backup/raft/src/core/election.rs`",
    );
}

#[test]
fn a_complete_copy_produces_one_note() {
    let student_files = student_file_list();
    let mut both_copies = Vec::new();
    for file in student_files.files() {
        both_copies.extend([
            (format!("lab/{file}"), CODE),
            (format!("lab copy/{file}"), &b"// Old.\n"[..]),
        ]);
    }
    let both_copies: Vec<(&str, &[u8])> =
        both_copies.iter().map(|(path, bytes)| (path.as_str(), *bytes)).collect();
    let extracted = extract_folder(&both_copies);
    assert!(extracted.files.values().all(|bytes| bytes == CODE));
    let [note] = &extracted.notes[..] else { panic!("expected one note: {extracted:?}") };
    let prefix = format!(
        "The submission contains several versions of {} files. For example, `lab/kvclient",
        both_copies.len() / 2
    );
    assert!(note.starts_with(&prefix), "{note}");
}

#[test]
fn documents_are_not_read_as_archives() {
    let extracted = extract_folder(&[
        (ELECTION, CODE),
        ("report.docx", b"PK\x03\x04"),
        ("slides.pptx", b"PK\x03\x04"),
    ]);
    assert!(extracted.notes.is_empty() && extracted.review_reason.is_none(), "{extracted:?}");
}

#[test]
fn ambiguous_single_files_are_identified_by_their_region_markers() {
    let snapshot = "raft/src/core/snapshot.rs";
    let with_marker = extract_folder(&[("snapshot.rs", b"    // region lab2d: keep it\n")]);
    assert_eq!(files(&with_marker), [snapshot]);
    let unknown = extract_folder(&[("snapshot.rs", b"fn f() {}\n"), ("election.rs", CODE)]);
    assert_eq!(files(&unknown), [ELECTION]);
    assert_note(
        &unknown.notes,
        "`snapshot.rs` was ignored, because it could be kvserver/src/snapshot.rs or \
         raft/src/core/snapshot.rs",
    );
}

#[test]
fn text_is_normalized_to_utf8_and_lf_without_changing_the_code() {
    let code = "// é\r\nlet a = \"x\r\ny\";\r\n";
    let plain = "// é\nlet a = \"x\ny\";\n";
    let utf16: Vec<u8> =
        "\u{feff}".chars().chain(code.chars()).flat_map(|ch| (ch as u16).to_le_bytes()).collect();
    let with_bom = format!("\u{feff}{code}");
    for bytes in [code.as_bytes(), with_bom.as_bytes(), &utf16, plain.as_bytes()] {
        let extracted = extract_folder(&[("election.rs", bytes)]);
        assert_eq!(String::from_utf8_lossy(&extracted.files[ELECTION]), plain);
        assert!(extracted.notes.is_empty());
    }
    let latin = extract_folder(&[("election.rs", b"fn f() {}\n// \xe9\n")]);
    assert_eq!(latin.files[ELECTION], "fn f() {}\n// \u{fffd}\n".as_bytes());
    assert_note(&latin.notes, "line 2, contains invalid UTF-8");
}

#[test]
fn reads_nested_archives_and_skips_metadata() {
    let inner = zip(&[("raft-lab/raft/src/core/election.rs", CODE)]);
    let outer_zip = zip(&[
        ("hand in/lab2.zip", &inner),
        ("__MACOSX/raft-lab/raft/src/core/._election.rs", b"\0\x05\x16\x07"),
        ("__MACOSX/election.rs", b"\0\x05\x16\x07"),
        (".DS_Store", b"\0"),
        ("target/debug/build/x/election.rs", b"generated"),
        ("report.pdf", b"%PDF"),
    ]);
    let extracted = extract_file("alice.zip", &outer_zip);
    assert_eq!(extracted.files[ELECTION], CODE);
    assert!(extracted.notes.is_empty(), "{extracted:?}");
    // One nested archive is common. Deeper ones are ignored.
    let deeply_nested = extract_file("alice.zip", &zip(&[("a.zip", &outer_zip)]));
    assert!(deeply_nested.files.is_empty() && deeply_nested.review_reason.is_some());
    // The format is recognized by content, not by name.
    assert_eq!(files(&extract_file("alice.rar", &inner)), [ELECTION]);
    assert_eq!(files(&extract_folder(&[("lab.tar.gz", &inner)])), [ELECTION]);
}

#[test]
fn an_empty_file_counts_as_missing() {
    let extracted =
        extract_folder(&[("raft/src/core/election.rs", b" \n"), ("raft/src/core/read.rs", CODE)]);
    assert!(extracted.missing.contains(&ELECTION.to_owned()));
    assert_note(&extracted.notes, "election.rs is empty");
}

#[test]
fn a_submission_without_student_files_is_held_for_review() {
    let extracted = extract_folder(&[("essay.txt", b"Dear teacher")]);
    let reason = extracted.review_reason.expect("a submission without lab files needs review");
    assert!(reason.contains("contains none of the lab files"));
}

/// This file selects the open style, regardless of its location and of any other files.
#[test]
fn custom_core_replaces_guided_files_in_a_submission() {
    for path in [OWN_CORE, "own_core.rs", "core/own_core (1).rs"] {
        let extracted =
            extract_folder(&[(path, CODE), ("raft/src/core/election.rs", b"// Given up.\n")]);
        assert_eq!(files(&extracted), [OWN_CORE], "{extracted:?}");
        assert!(
            extracted.review_reason.is_none()
                && !extracted.missing.iter().any(|file| file == ELECTION),
            "{extracted:?}"
        );
    }
}
