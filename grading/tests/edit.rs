//! Tests which refactorings leave edits intact, and the message for each edit that does not apply.

use grading::edit::{self, Edit};
use labs::files::Files;
use xxhash_rust::xxh3::xxh3_64;

const CORE: &str = "
/// How many.
const MOST: u64 = 3;

pub struct Core {
    /// In the current term.
    vote: Option<u64>,
}

impl Core {
    fn on_vote(&mut self, args: Args) -> bool {
        let free = self.vote.is_none(); // or its own
        free && self.log(args.term, args.index) && free
    }
}

mod inner {
    trait Log { fn last(&self) -> u64 { 0 } }
}

fn on_vote() {}
";

fn files(sources: &[(&str, &str)]) -> Files {
    sources.iter().map(|(path, text)| ((*path).to_owned(), text.as_bytes().to_vec())).collect()
}

fn edit(item: &str, old: &str, new: &str) -> Edit {
    Edit { item: item.to_owned(), old: old.to_owned(), new: new.to_owned(), package: None }
}

/// Returns `CORE` after the edit.
fn apply_edit(item: &str, old: &str, new: &str) -> anyhow::Result<String> {
    let mut texts = edit::apply(&[edit(item, old, new)], &files(&[("raft/src/core.rs", CORE)]))?;
    Ok(texts.remove("raft/src/core.rs").expect("it is the only file"))
}

#[test]
fn an_edit_changes_its_fragment_and_nothing_else() {
    for (item, old, new, before, after) in [
        ("Core::on_vote", "self.vote.is_none()", "true", "self.vote.is_none()", "true"),
        ("Core::on_vote", "args.term,args . index,", "1", "args.term, args.index", "1"),
        ("Core::on_vote", "&& free", "", "&& free\n", "\n"),
        ("Core", "vote: Option<u64>,", "vote: u64,", "Option<u64>", "u64"),
        ("MOST", "3", "4", "3", "4"),
        ("Log::last", "0", "1", "{ 0 }", "{ 1 }"),
        ("on_vote", "{}", "{ on_vote() }", "fn on_vote() {}", "fn on_vote() { on_vote() }"),
    ] {
        assert_eq!(
            apply_edit(item, old, new).expect(item),
            CORE.replacen(before, after, 1),
            "{item}: {old}"
        );
    }
}

#[test]
fn edits_apply_after_a_byte_order_mark_or_shebang() {
    for prefix in ["\u{feff}", "#!/usr/bin/env rust\n"] {
        let text = format!("{prefix}{CORE}");
        let files = files(&[("raft/src/core.rs", &text)]);
        let edited = edit::apply(&[edit("MOST", "3", "4")], &files).expect("the edit applies");
        assert_eq!(edited["raft/src/core.rs"], text.replacen('3', "4", 1));
    }
}

#[test]
fn an_edit_may_replace_a_whole_file() {
    let source = "fn other() {}\n";
    assert_eq!(apply_edit("raft/src/core.rs", "", source).expect("the edit applies"), source);
    // Unless it targets a whole file, an edit must specify what it replaces.
    let error =
        format!("{:#}", apply_edit("Core::on_vote", "", source).expect_err("`old` is required"));
    assert!(error.contains("`old` is empty"), "{error}");
}

#[test]
fn an_edit_finds_its_function_in_any_file() {
    let workspace_with = |path: &str| files(&[("raft/src/lib.rs", "mod core;"), (path, CORE)]);
    for path in ["raft/src/core/election.rs", "kvserver/src/new/home.rs"] {
        let texts = edit::apply(&[edit("Core::on_vote", "free &&", "")], &workspace_with(path))
            .expect("the edit applies");
        assert!(texts.keys().eq([path]), "{texts:?}");
    }
    let result =
        edit::apply(&[edit("Core", "Option", "")], &workspace_with("raft/tests/labs/main.rs"));
    assert!(
        result.is_err_and(|error| format!("{error:#}").contains("has this name")),
        "tests are not edited"
    );
}

#[test]
fn an_edit_ignores_the_projects_of_other_packages() {
    let paths = ["labs/projects/one/src/lib.rs", "labs/projects/two/src/lib.rs"];
    let workspace = files(&paths.map(|path| (path, CORE)));
    let edit = Edit { package: Some("two".to_owned()), ..edit("Core::on_vote", "free &&", "") };
    let texts = edit::apply(&[edit], &workspace).expect("the edit applies");
    assert!(texts.keys().eq([paths[1]]), "{texts:?}");
}

#[test]
fn edits_apply_in_order() {
    let edits = [edit("Core::on_vote", "args.term", "later"), edit("Core::on_vote", "later", "0")];
    let texts =
        edit::apply(&edits, &files(&[("raft/src/core.rs", CORE)])).expect("both edits apply");
    assert_eq!(texts["raft/src/core.rs"], CORE.replace("args.term", "0"));
}

#[test]
fn invalid_edits_are_rejected() {
    for (item, old, new, expected) in [
        (
            "Core::on_vot",
            "free",
            "",
            "edit 1, in `Core::on_vot`: no function, type or constant has this name; did you mean \
             Core::on_vote",
        ),
        (
            "Core::on_vote",
            "args.terms",
            "0",
            "edit 1, in `Core::on_vote`: `args.terms` does not occur in this item; copy `old` \
             again from raft/src/core.rs",
        ),
        (
            "Core::on_vote",
            "free",
            "true",
            "`free` occurs 3 times; include more of the surrounding code in `old` and `new`, from \
             raft/src/core.rs",
        ),
        (
            "Core::on_vote",
            "self.log(",
            "",
            "`old` is incomplete: brackets and quotes must be balanced",
        ),
        ("Core::on_vote", "free", "(", "`new` is incomplete"),
        ("Core::on_vote", " // free", "", "`old` is empty; set it to the code to be replaced"),
        ("Core::on_vote", "args . term", "args.term", "`new` is identical to `old`"),
    ] {
        let error = format!("{:#}", apply_edit(item, old, new).expect_err(expected));
        assert!(error.contains(expected), "{expected}\n{error}");
    }
}

/// A seeded random number generator.
struct Rng {
    state: u64,
}

impl Rng {
    fn next_below(&mut self, limit: usize) -> usize {
        self.state = xxh3_64(&self.state.to_le_bytes());
        (self.state % limit as u64) as usize
    }

    fn calls(&mut self, max_calls: usize) -> Vec<String> {
        let calls = 1 + self.next_below(max_calls);
        (0..calls)
            .map(|_| {
                format!(
                    "{} ( {} ) ;",
                    ["f", "g"][self.next_below(2)],
                    ["x", "x , y"][self.next_below(2)]
                )
            })
            .collect()
    }

    /// Returns the same tokens with different whitespace, comments and trailing commas.
    fn random_layout(&mut self, calls: &[String]) -> String {
        let mut text = String::new();
        for token in calls.iter().flat_map(|call| call.split(' ')) {
            let comma = if token == ")" && self.next_below(2) == 0 { "," } else { "" };
            text.extend([["", " ", "\n", " // f(x);\n"][self.next_below(4)], comma, token]);
        }
        text
    }
}

/// Returns the code without insignificant characters.
fn normalize(text: &str) -> String {
    let lines = text.lines().map(|line| line.split("//").next().unwrap_or_default());
    lines.collect::<String>().replace(' ', "").replace(",)", ")")
}

/// Across many random functions, fragments and layouts, an edit replaces exactly the one matching
/// fragment.
#[test]
fn layout_does_not_matter() {
    let mut replaced_count = 0;
    for seed in 0..500 {
        let mut rng = Rng { state: seed };
        let body = rng.calls(6);
        let fragment = rng.calls(2);
        let source = format!("fn main() {{ {} }}", rng.random_layout(&body));
        let old = rng.random_layout(&fragment);
        let positions: Vec<usize> =
            (0..body.len()).filter(|index| body[*index..].starts_with(&fragment)).collect();
        let result =
            edit::apply(&[edit("main", &old, "new();")], &files(&[("a/src/main.rs", &source)]));
        match (result.map_err(|error| format!("{error:#}")), &positions[..]) {
            (Ok(texts), [index]) => {
                let mut expected = body.clone();
                expected.splice(*index..index + fragment.len(), ["new();".to_owned()]);
                assert_eq!(
                    normalize(&texts["a/src/main.rs"]),
                    normalize(&format!("fn main() {{ {} }}", expected.concat()))
                );
                replaced_count += 1;
            }
            (Err(error), []) => {
                assert!(error.contains("does not occur in this item"), "seed {seed}: {error}")
            }
            (Err(error), all_matches) if all_matches.len() > 1 => {
                assert!(
                    error.contains(&format!("occurs {} times", all_matches.len())),
                    "seed {seed}: {error}"
                );
            }
            (result, positions) => {
                panic!("seed {seed}: found at {positions:?}: {result:?}\n{source}\n{old}")
            }
        }
    }
    assert!(replaced_count > 100, "only {replaced_count} edits applied, too few to be meaningful");
}
