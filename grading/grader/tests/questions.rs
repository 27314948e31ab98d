//! The questions and tasks of interviews.

use grader::grades::gradebook::{Member, Row};
use grader::grades::store::Store;
use grader::interview::question::{Question, tasks};
use grader::interview::stored_questions::{QuestionCache, cache_path, load, save};
use labs::error::CliError;
use std::path::Path;

fn question(text: String) -> Question {
    Question { text, ..Question::default() }
}

#[test]
fn questions_are_reused_for_the_same_cache_key() {
    let folder = tempfile::tempdir().expect("a folder");
    let out = folder.path();
    let store = Store { path: folder.path().to_owned() };
    save(&store, out, "alice", "lab2b 1", &[question("What next?".to_owned())])
        .expect("the questions can be stored");
    let loaded = load(out, "alice", "lab2b 1").expect("the questions were stored");
    assert_eq!(loaded[0].text, "What next?");
    assert!(
        load(out, "alice", "lab2b 2").is_none(),
        "questions for a different submission were loaded"
    );
    assert!(load(out, "bob", "lab2b 1").is_none());

    let text = std::fs::read_to_string(cache_path(out, "alice")).expect("the file exists");
    for damaged in [&text[..text.len() / 2], &text.replace("What next?", "What text?"), ""] {
        std::fs::write(cache_path(out, "alice"), damaged).expect("the file can be overwritten");
        assert!(load(out, "alice", "lab2b 1").is_none(), "{damaged}");
    }
}

/// Generates questions for a class, stopping at the first student for whom generation fails.
/// Returns all questions and the students who got new ones.
fn ask(out: &Path, stopped_at: &str) -> (Vec<String>, Vec<&'static str>) {
    let store = Store { path: out.to_owned() };
    let ids = ["alice", "bob", "carol"];
    let member_with = |id: &&str| Member { id: (*id).to_owned(), ..Member::default() };
    let rows =
        ids.iter().map(|id| Row { member: member_with(id), ..Row::default() }).collect::<Vec<_>>();
    let mut cache = QuestionCache::load(&store, out, &rows, |row| row.member.id.clone());
    let mut texts = Vec::new();
    let mut new = Vec::new();
    for (row, id) in ids.into_iter().enumerate() {
        let questions = cache.get_or_create(row, id, |used_keys| {
            if id == stopped_at {
                return Err(CliError::failed("the command was interrupted"));
            }
            new.push(id);
            // All students have the same code here, so their questions differ only because used
            // ones are skipped.
            let mut questions = (0..).map(|number| question(format!("Question {number}")));
            let question = questions
                .find(|candidate| used_keys.insert(candidate.key()))
                .expect("the iterator is infinite");
            Ok(Ok(vec![question]))
        });
        let Ok(Ok(questions)) = questions else { break };
        texts.extend(questions.into_iter().map(|question| question.text));
    }
    (texts, new)
}

#[test]
fn an_interrupted_command_produces_the_same_questions() {
    let [interrupted_dir, fresh_dir] = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
    assert_eq!(ask(interrupted_dir.path(), "bob").1, ["alice"]);
    let (texts, new) = ask(interrupted_dir.path(), "nobody");
    assert_eq!(new, ["bob", "carol"], "new questions were created for alice");
    assert_eq!(texts, ask(fresh_dir.path(), "nobody").0);
    assert_eq!(texts, ["Question 0", "Question 1", "Question 2"]);
}

#[test]
fn every_part_has_a_task() {
    let list = labs::student_files::StudentFiles::load(testkit::workspace_root());
    for part in list.expect("it is valid").parts {
        let part = part.lab;
        // An instructor's own labs need none.
        if part.starts_with("lab") && part != "lab0" {
            assert!(!tasks(&part).is_empty(), "{part}");
        }
    }
}
