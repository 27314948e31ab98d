//! Tests the starters of a kit that an instructor has edited or extended.

use crate::standalone::text;
use crate::starter::{course_root, workspace};
use labs::files::Files;
use labs::student_files::{self, StudentFiles};
use scenario::line::Listed;
use starter::course::Course;
use starter::{Handout, generate, python};

const LOG: &str = "raft/src/log.rs";
const PAGE: &str = "labs/book/src/start.md";
const REGION: &str = "// region lab2b: append\nfn append() {}\n";

fn starter(changes: &[(&str, &str)]) -> anyhow::Result<Files> {
    generate(workspace(changes).path(), &Handout::default())
}

#[test]
fn a_marker_that_would_withhold_nothing_is_an_error() {
    for code in [
        "// solution lab2b:add\nstruct Secret;\n// end of solution\n",
        "// solution lab2b\nstruct Secret;\n// end of solution\n",
        "//region lab2b: add\nfn secret() {}\n",
        "/// region lab2a: add\nfn secret() {}\n",
        "// Region: lab2b: add\nfn secret() {}\n",
        "// fields lab2b add\nstruct A {\n    secret: u8,\n}\n",
        "// fields lab2c: add\nstruct A {\n    secret: u8,\n}\n",
        "mod a {\n    // fields lab2b: add\n    struct A {\n        secret: u8,\n    }\n}\n",
        "// fields lab2b: add\nstruct A(Secret);\nfn provided() {\n    1;\n}\n",
    ] {
        let error = starter(&[(LOG, &format!("{REGION}{code}"))]).expect_err(code).to_string();
        assert!(error.starts_with(LOG) && error.contains("withholds nothing"), "{error}");
    }
}

#[test]
fn a_misspelled_python_marker_is_an_error() {
    for marker in [
        "    #region lab2a: task",
        "# region lab2a: task",
        "\t# region lab2a: task",
        "    # Region lab2a: task",
        "    ## region: lab2a: task",
    ] {
        let source = format!("class Raft:\n{marker}\n    def f(self):\n        \"\"\"Do.\"\"\"\n");
        let error = python::regions(&source).expect_err(marker).to_string();
        assert!(error.contains("raft.py:2:"), "{error}");
    }
}

#[test]
fn a_copy_of_the_python_solution_stays_private() -> anyhow::Result<()> {
    for path in ["raft/src/python/raft_BACKUP_412.py", "raft/src/python/raft copy.py"] {
        assert!(!starter(&[(path, "secret()\n")])?.contains_key(path), "{path}");
    }
    Ok(())
}

#[test]
fn a_comment_does_not_end_a_python_solution() {
    for comment in ["#        print(1)", "    # print(1)"] {
        let source = format!(
            "class Raft:\n    # region lab2a: task\n    def f(self):\n        \"\"\"Do.\"\"\"\n        \
             first()\n{comment}\n        secret()\n\n    # Provided.\n    def g(self): pass\n"
        );
        let stubs = python::with_stubs(&source, &[]).expect("it is valid");
        assert!(!stubs.contains("secret") && stubs.contains("\n\n    # Provided."), "{stubs}");
    }
}

#[test]
fn files_saved_on_windows_give_the_same_starter() -> anyhow::Result<()> {
    let code = format!("//! Log.\n\n{REGION}// fields lab2b: add\nstruct A {{\n    a: u8,\n}}\n");
    let page = "a\n<!-- without starter -->\nb\n<!-- end -->\nc\n";
    for (path, unix) in [(LOG, &*code), (PAGE, page), ("raft/src/python/serve.py", "a\nb\n")] {
        let expected = text(&starter(&[(path, unix)])?, path);
        for windows in [unix.replace('\n', "\r\n"), format!("\u{feff}{unix}")] {
            assert_eq!(text(&starter(&[(path, &windows)])?, path), expected);
        }
    }
    Ok(())
}

#[test]
fn a_page_in_another_encoding_is_converted_or_rejected() -> anyhow::Result<()> {
    let folder = workspace(&[]);
    let starter_with = |page: &[u8]| {
        std::fs::write(folder.path().join(PAGE), page)?;
        generate(folder.path(), &Handout::default())
    };
    let page = "\u{feff}für<!-- without starter -->42<!-- end -->\r\n";
    for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
        let bytes = Vec::from_iter(page.encode_utf16().flat_map(to_bytes));
        assert_eq!(text(&starter_with(&bytes)?, PAGE), "für\n");
    }
    let error = starter_with(b"a\nf\xfcr").expect_err("it is Latin-1").to_string();
    assert!(error.starts_with(&format!("{PAGE}, line 2 is not valid UTF-8")), "{error}");
    Ok(())
}

#[test]
fn a_passage_for_staff_is_hidden_however_its_markers_are_spaced() -> anyhow::Result<()> {
    for (page, expected) in [
        ("a<!--without starter-->42<!--end-->", "a"),
        ("a<!--  without  starter  -->42<!-- end -->", "a"),
        ("<!-- within a week -->a", "<!-- within a week -->a"),
        ("<!-- with lab2a -->a<!-- with course -->b<!-- end -->c<!-- end -->", "ac"),
    ] {
        assert_eq!(text(&starter(&[(PAGE, page)])?, PAGE), expected);
    }
    for page in [
        "<!-- witout starter -->42<!-- end -->",
        "<!-- without starter -->42",
        "<!-- with staff -->42<!-- end -->",
        "<!-- with solution -->42<!-- end -->",
    ] {
        assert!(starter(&[(PAGE, page)]).is_err(), "{page}");
    }
    Ok(())
}

/// Returns the starter of a course with the `listed` part, in a kit with the added lab `name`.
fn with_added_lab(name: &str, listed: &str) -> anyhow::Result<Files> {
    let project = format!("labs/projects/{name}");
    let list = format!(
        "[[part]]\nlab = '{name}'\nfiles = ['{project}/src/lib.rs']\n\
         [[part]]\nlab = 'lab2a'\nfiles = ['raft/src/election.rs']\n"
    );
    let folder = workspace(&[
        ("Cargo.toml", "[workspace]\nmembers = ['raft', 'labs/projects/*']\n"),
        (student_files::PATH, &list),
        (&format!("{project}/Cargo.toml"), &format!("[package]\nname = '{name}'\n")),
        (&format!("{project}/src/lib.rs"), &REGION.replace("lab2b", name)),
        (&format!("{project}/tests/labs.rs"), "fn main() {}\n"),
        (&format!("labs/book/src/{name}.md"), "# Added\n"),
        ("labs/book/src/SUMMARY.md", &format!("- [Start](start.md)\n- [Added]({name}.md)\n")),
    ]);
    let course =
        Course::parse(&format!("parts = ['{listed}']"), &StudentFiles::parse(&list)?, Vec::new())?;
    generate(folder.path(), &Handout { course: Some(&course), ..Handout::default() })
}

#[test]
fn an_added_lab_has_its_tests_in_either_of_cargos_layouts() -> anyhow::Result<()> {
    assert!(with_added_lab("gossip", "gossip")?.contains_key("labs/projects/gossip/tests/labs.rs"));
    Ok(())
}

#[test]
fn a_course_can_name_a_lab_of_several_words() -> anyhow::Result<()> {
    let list = StudentFiles::parse("[[part]]\nlab = 'two_phase'\nfiles = []\n")?;
    let test = Listed {
        name: "two_phase_01_faults".to_owned(),
        part: "two_phase".to_owned(),
        sentence: String::new(),
        source: String::new(),
        points: 1,
        rules: Vec::new(),
        seeded: true,
    };
    for name in ["two_phase", "two-phase"] {
        let text = format!(
            "parts = ['{name}']\npoints.{name} = 30\ndeadline.{name} = 2026-10-01T23:59:00Z"
        );
        let rubric = Course::parse(&text, &list, vec![test.clone()])?.rubric;
        assert_eq!(rubric.points_for(&test), 30.0);
        assert!(rubric.deadlines.contains_key("two_phase"));
    }
    Ok(())
}

#[test]
fn the_readme_runs_the_tests_of_an_added_lab() -> anyhow::Result<()> {
    for name in ["gossip", "transactions"] {
        let readme = text(&with_added_lab(name, name)?, "README.md");
        assert!(readme.contains(&format!("\ncargo test -p {name} {name}_01 ")), "{readme}");
    }
    Ok(())
}

#[test]
fn an_omitted_lab_has_no_files_and_no_entry_in_the_summary() -> anyhow::Result<()> {
    for name in ["gossip", "lab7"] {
        let files = with_added_lab(name, "lab2a")?;
        assert_eq!(files.keys().find(|path| path.contains(name)), None);
        assert_eq!(text(&files, "labs/book/src/SUMMARY.md"), "- [Start](start.md)\n");
    }
    Ok(())
}

#[test]
fn the_readme_states_the_exact_grace_period() -> anyhow::Result<()> {
    let list = StudentFiles::load(course_root())?;
    for grace in ["59 seconds", "1 minute", "15 minutes"] {
        let mut course = Course::parse("parts = ['lab2a']", &list, Vec::new())?;
        course.rubric.grace = grace.parse()?;
        let handout = Handout { course: Some(&course), ..Handout::default() };
        let readme = text(&generate(workspace(&[]).path(), &handout)?, "README.md");
        assert!(readme.contains(&format!("grace period of {grace}.")), "{readme}");
    }
    Ok(())
}
