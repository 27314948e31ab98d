//! The secret scripts that a student has added to a prebuilt starter. Its test program cannot be
//! compiled again, so it reads them when it starts.

use crate::{script, secret};
use raftlab_cargo::Layout;
use scenario::{Run, Scenario};
use std::fs;
use std::sync::LazyLock;

/// The source by which `labs` recognizes a secret test.
const SOURCE: &str = "your course's secret tests";

static SCRIPTS: LazyLock<Vec<Published>> = LazyLock::new(read_scripts);

struct Published {
    name: String,
    path: String,
    sentence: String,
    text: String,
}

/// Returns a test for each script that is not compiled in.
pub(crate) fn scenarios() -> Vec<Scenario> {
    let compiled = secret::scenarios();
    let added = SCRIPTS.iter().filter(|added| compiled.iter().all(|test| test.name != added.name));
    added.map(to_scenario).collect()
}

fn to_scenario(script: &'static Published) -> Scenario {
    Scenario {
        name: &script.name,
        part: script.name.split('_').next().unwrap_or_default(),
        sentence: &script.sentence,
        source: SOURCE,
        points: 1,
        rules: &[],
        seeded: false,
        run: play_running,
    }
}

fn play_running(_seed: u64) -> Run {
    let running = SCRIPTS.iter().find(|script| Some(script.name.as_str()) == scenario::running());
    let Published { name, path, text, .. } = running.expect("the harness names the running test");
    script::play(name, SOURCE, Some(path), text)
}

fn read_scripts() -> Vec<Published> {
    let root = raftlab_cargo::workspace_root();
    if Layout::of(root) == Layout::Source {
        return Vec::new();
    }

    let mut scripts = Vec::new();
    for entry in fs::read_dir(root.join(Layout::SECRET_TESTS_DIR)).into_iter().flatten().flatten() {
        let file = entry.file_name().to_string_lossy().into_owned();
        let Some(name) = file.strip_suffix(".script") else { continue };
        let path = format!("{}/{file}", Layout::SECRET_TESTS_DIR);
        match tracecheck::text::read(entry.path()) {
            Ok(text) => {
                let sentence = first_comment(&text);
                scripts.push(Published { name: name.to_owned(), path, sentence, text });
            }
            Err(error) => eprintln!("warning: cannot read {path}: {error}"),
        }
    }
    scripts.sort_by(|left, right| left.name.cmp(&right.name));
    scripts
}

fn first_comment(text: &str) -> String {
    let comment = text.trim_start().lines().map_while(|line| line.strip_prefix('#'));
    let lines: Vec<&str> = comment.map(str::trim).take_while(|line| !line.is_empty()).collect();
    lines.join(" ")
}
