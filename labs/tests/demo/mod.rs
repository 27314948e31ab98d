//! Demos: their recordings match their scripts, and their texts fit a terminal.

use labs::demo::{
    ClusterView, Implementation, Recording, STORIES, Story, StoryFiles, offered, pages,
};
use scenario::RaftMode;
use std::process::{Command, Stdio};
use tracecheck::Verdict;

/// Returns the whole text of a demo.
fn text(files: &StoryFiles, color: bool) -> String {
    pages(files, color).expect("the demo is valid").join("\n")
}

fn story(files: &StoryFiles) -> Story {
    Story::parse(files.script).expect("the script is valid")
}

fn faulty_run(files: &StoryFiles) -> (Story, Recording) {
    let story = Story::parse_for(Implementation::Faulty, files.script).expect("it is valid");
    let recording = Recording::read(files.faulty, &story, story.ignored_rule.as_deref());
    (story, recording.expect("the trace matches the script"))
}

#[test]
fn only_the_faulty_implementation_breaks_the_rule() {
    for files in &STORIES {
        let story = story(files);
        let (faulty_story, faulty) = faulty_run(files);
        let broken = faulty.broken_rule.as_ref().expect("a rule is broken");
        assert_eq!(broken.violation.rule.id, story.rule, "{}", files.name);
        let correct =
            Recording::read(files.correct, &story, None).expect("the trace matches the script");
        assert_eq!(correct.verdicts.failed().next(), None, "{}", files.name);
        let verdict = correct.verdicts.get(&story.rule);
        assert!(matches!(verdict, Some(Verdict::Pass(1..))), "{}: {verdict:?}", files.name);
        // The script continues past the rule violation, so that the correct implementation has
        // something to show.
        assert_eq!(correct.lines.len(), story.lines().count() + 1);
        assert!(broken.line < correct.lines.len() - 1, "{}", files.name);
        assert!(faulty.lines[..=broken.line] != correct.lines[..=broken.line], "{}", files.name);
        // The demo compares the two runs at that step, so they must get there in the same way.
        let mut pairs = faulty_story.lines().zip(story.lines()).take(broken.line);
        assert_eq!(pairs.find(|(faulty, correct)| faulty != correct), None, "{}", files.name);
    }
}

#[test]
fn the_faulty_run_plays_on_to_the_harm() {
    for files in &STORIES {
        let (story, faulty) = faulty_run(files);
        let broken = faulty.broken_rule.as_ref().expect("a rule is broken");
        assert!(faulty.is_complete, "{}", files.name);
        assert!(faulty.lines[broken.line + 1..].concat().len() > 1, "{}", files.name);
        assert_eq!(story.lines().last().map(|line| line.verb()), Some("expect"), "{}", files.name);
        // A deposed leader that goes on violates no safety property.
        assert_eq!(story.harm_rule.is_none(), files.name == "one-way-cut", "{}", files.name);

        let text = text(files, false);
        let headings = [" is broken =", "-- faulty impl", " the harm =", "-- the correct impl"];
        let positions = headings.map(|heading| text.rfind(heading).expect(heading));
        assert!(positions.is_sorted(), "{}: {positions:?}", files.name);
    }
}

#[test]
fn a_student_plays_exactly_the_correct_run() {
    let steps = |text: &str| labs::step::Script::parse(text).expect("it is a script").text();
    for files in &STORIES {
        let correct = Implementation::Correct.script(files.script);
        assert_eq!(steps(files.script), steps(&correct), "{}", files.name);
    }
}

#[test]
fn demos_fit_a_terminal_and_work_without_colour() {
    for files in &STORIES {
        let plain = text(files, false);
        let is_too_wide = |line: &&str| line.chars().count() > 80;
        assert_eq!(plain.lines().find(is_too_wide), None, "{}", files.name);
        assert!(!plain.contains('\x1b'), "{}", files.name);
        let colored = text(files, true);
        assert!(colored.contains('\x1b'), "{}", files.name);
        let stripped = anstream::adapter::strip_str(&colored).to_string();
        let stripped: Vec<&str> = stripped.lines().map(str::trim_end).collect();
        assert!(
            stripped == plain.lines().collect::<Vec<_>>(),
            "{}: the text differs without colours",
            files.name
        );
    }
}

#[test]
fn demos_of_the_paper_show_no_extension() {
    let stories = offered(RaftMode::Paper).expect("the scripts are valid");
    let names = Vec::from_iter(stories.iter().map(|files| files.name));
    assert_eq!(names, ["figure8", "lost-vote", "snapshot"]);
    for files in &stories {
        let shown = [&text(files, false), files.faulty, files.correct].concat();
        let shown = shown.to_lowercase().replace('-', "");
        for word in ["prevote", "precandidate", "quorum check"] {
            assert!(!shown.contains(word), "{} has `{word}`", files.name);
        }
    }
}

/// To accept a change, run `RAFTLAB_UPDATE_GOLDEN=1 cargo test -p labs demo`, and review the diff.
#[test]
fn demo_text_matches_the_golden_file() {
    let files = STORIES.iter().find(|files| files.name == "lost-vote").expect("the story");
    let path = testkit::workspace_root().join("labs/tests/demo/lost-vote.txt");
    let actual = text(files, false);
    if std::env::var_os("RAFTLAB_UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, &actual).expect("it can be written");
    }
    let expected = std::fs::read_to_string(&path).expect("the expected text");
    let first_difference =
        actual.lines().zip(expected.lines()).position(|(left, right)| left != right);
    assert_eq!(
        actual,
        expected,
        "first difference in line {:?}",
        first_difference.map(|index| index + 1)
    );
}

#[test]
fn server_views_include_logs_snapshots_and_disks() {
    let files = STORIES.iter().find(|files| files.name == "snapshot").expect("the story");
    let recording = Recording::read(files.correct, &story(files), None).expect("a trace");
    let mut views = ClusterView::new(&recording.header);
    let mut seen = Vec::new();
    for line in &recording.lines {
        for record in line {
            views.update(record);
        }
        let first = views.lines()[0].clone();
        if seen.last() != Some(&first) {
            seen.push(first);
        }
    }
    let expected = [
        "s1  follower        t0  vote -                              disk t0 vote -",
        "s1  follower of s2  t1  vote -   log 1 1 1 1    commit 0    disk t0 vote -",
        "s1  follower of s2  t1  vote -   log 1 1 1 1    commit 0    disk t1 vote -",
        "s1  follower of s2  t1  vote -   log [2] 1 1    commit 2    disk t1 vote -",
        "s1  down                                                    disk t1 vote -",
        "s1  follower        t1  vote -   log [2] 1 1    commit 2    disk t1 vote -",
        "s1  candidate       t2  vote s1  log [2] 1 1    commit 2    disk t1 vote -",
        "s1  candidate       t2  vote s1  log [2] 1 1    commit 2    disk t2 vote s1",
        "s1  leader          t2  vote s1  log [2] 1 1 2  commit 2    disk t2 vote s1",
    ];
    assert_eq!(seen, expected);
}

#[test]
fn recordings_of_other_scripts_are_rejected() {
    let [other, figure8, ..] = STORIES;
    let truncated_trace = &figure8.correct[..figure8.correct.len() - 400];
    let stopped_trace = figure8.faulty.replace(r#""completed":true"#, r#""completed":false"#);
    let other_harm = figure8.script.replace("harm-rule: L7", "harm-rule: E6");
    let other_rule = figure8.script.replace("# rule: L3", "# rule: L7");
    let cases = [
        (
            StoryFiles { script: other_rule.leak(), ..figure8 },
            "the faulty implementation does not break L7",
        ),
        (
            StoryFiles { faulty: stopped_trace.leak(), ..figure8 },
            "the faulty run stops before the end of its script",
        ),
        (
            StoryFiles { script: other_harm.leak(), ..figure8 },
            "the faulty implementation does not go on to break E6",
        ),
        (
            StoryFiles { correct: figure8.faulty, ..figure8 },
            "the correct implementation breaks a rule",
        ),
        (
            StoryFiles { faulty: other.faulty, ..figure8 },
            "the faulty implementation does not break L3",
        ),
        (StoryFiles { correct: truncated_trace, ..figure8 }, "is cut off"),
        (
            StoryFiles { script: "# title\n# rule: L3\n", ..figure8 },
            "the script header has no `wrong`",
        ),
        (StoryFiles { script: "", ..figure8 }, "the script has no title"),
    ];
    for (files, expected) in cases {
        let message = pages(&files, false).expect_err("the demo is invalid").to_string();
        let blames_kit = message.starts_with("the demo figure8 is corrupt: ")
            && message.ends_with("This is a bug in the kit");
        assert!(blames_kit && message.contains(expected), "{message}");
    }
    // A script without its last scene does not match its recordings.
    let (shortened_script, _) = figure8.script.rsplit_once("\n\n").expect("scenes");
    let shortened_script: &'static str = shortened_script.to_owned().leak();
    let message = pages(&StoryFiles { script: shortened_script, ..figure8 }, false)
        .expect_err("the demo is invalid")
        .to_string();
    assert!(message.contains("the trace continues after the last line of the script"), "{message}");
}

#[test]
fn demos_refer_to_existing_tests() {
    let root = testkit::workspace_root();
    let tests = ["lab2a", "lab2b", "lab2c", "lab2d", "lab4b"]
        .map(|lab| root.join(format!("raft/tests/labs/{lab}.rs")));
    let tests = tests.map(|path| std::fs::read_to_string(path).expect("the scenarios")).concat();
    for files in &STORIES {
        let lab = story(files).lab;
        assert!(tests.contains(&format!("\"{lab}\"")), "{lab}");
    }
    let mut demos_on_disk: Vec<String> = std::fs::read_dir(root.join("labs/demos"))
        .expect("the stories")
        .map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned())
        .collect();
    let kinds = ["right.jsonl", "script", "wrong.jsonl"];
    let mut expected: Vec<String> = STORIES
        .iter()
        .flat_map(|files| kinds.map(|kind| format!("{}.{kind}", files.name)))
        .collect();
    demos_on_disk.sort();
    expected.sort();
    assert_eq!(demos_on_disk, expected, "a demo without recordings, or one that is not listed");
}

#[test]
fn the_demo_command_runs_end_to_end() {
    let run_demo = |arguments: &[&str]| {
        let mut command = Command::new(testkit::built_program("labs"));
        let output =
            command.arg("demo").args(arguments).stdin(Stdio::null()).output().expect("it starts");
        let to_text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (output.status.code(), to_text(&output.stdout), to_text(&output.stderr))
    };
    let (code, listing, _) = run_demo(&[]);
    let lists_all =
        STORIES.iter().all(|files| listing.contains(&format!("\n  {:<17}", files.name)));
    assert!(code == Some(0) && lists_all, "{listing}");
    let (code, stdout, _) = run_demo(&["figure8"]);
    let figure8 = STORIES.iter().find(|files| files.name == "figure8").expect("the story");
    assert_eq!((code, stdout), (Some(0), text(figure8, false)), "waits for a key, or uses colours");
    let (code, _, stderr) = run_demo(&["figure9"]);
    assert_eq!(
        (code, stderr.as_str()),
        (Some(2), "error: unknown demo `figure9`; did you mean figure8?\n")
    );
    let (code, _, stderr) = run_demo(&["x"]);
    let expected = "error: unknown demo `x`; known demos: one-way-cut, figure8, lost-vote, \
                    snapshot, no-joint, no-noop-barrier and early-vote\n";
    assert_eq!((code, stderr.as_str()), (Some(2), expected));
    let (code, _, stderr) = run_demo(&["figure8", "--auto", "-1"]);
    assert!(
        code == Some(2) && stderr.contains("expected a whole number of milliseconds"),
        "{stderr}"
    );
}
