//! The script of a demo: a metadata header followed by scenes.
//!
//! Blocks are separated by blank lines. The first block is the header: the title, followed by
//! `key: value` lines. Every other block is a scene: its comments are the narration, and its other
//! lines are steps in the language of lab 2's scripted scenarios.
//!
//! A scene whose narration starts with `faulty:` or `correct:` is only for that implementation. The
//! steps of a faulty scene start with `#>`. That makes them comments, so students who play the
//! script with their own code get the correct run.
//!
//! A demo is recorded with the Raft of the paper if its script allows that, so that one recording
//! serves every course. Lines with the guard `prevote:` are only for playing it with other cores.

use anyhow::{Context, bail};
use scenario::RaftMode;
use std::collections::BTreeMap;

/// The keywords that start cluster setup lines. These lines take no time.
const SETUP_KEYWORDS: [&str; 8] =
    ["servers", "real", "voters", "mode", "disk", "replicate", "durable", "max_entries"];

/// The keys allowed in the header.
const HEADER_KEYS: [&str; 9] =
    ["rule", "wrong", "mutant", "mode", "without", "harm", "harm-rule", "paper", "lab"];

/// One of the two implementations that play a demo.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Implementation {
    /// The one with the bug.
    Faulty,
    /// The reference solution.
    Correct,
}

impl Implementation {
    /// Returns `faulty` or `correct`.
    pub fn name(self) -> &'static str {
        match self {
            Implementation::Faulty => "faulty",
            Implementation::Correct => "correct",
        }
    }

    /// Returns the script that this implementation plays: a demo's script without the scenes of
    /// the other one.
    pub fn script(self, text: &str) -> String {
        let (own_tag, other_tag) = match self {
            Implementation::Faulty => ("# faulty:", "# correct:"),
            Implementation::Correct => ("# correct:", "# faulty:"),
        };
        let mut script = String::new();
        for block in blocks(text).iter().filter(|block| !block[0].starts_with(other_tag)) {
            for line in block {
                if let Some(narration) = line.strip_prefix(own_tag) {
                    script.push_str(&format!("#{narration}\n"));
                } else {
                    script.push_str(&format!("{}\n", line.strip_prefix("#> ").unwrap_or(line)));
                }
            }
            script.push('\n');
        }
        script
    }
}

/// A parsed demo script, with the scenes of one implementation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Story {
    /// The title, for example `Figure 8: replication to a majority is not enough`.
    pub title: String,
    /// The rule that the faulty implementation breaks.
    pub rule: String,
    /// The bug, described in one sentence.
    pub bug: String,
    /// The source of the faulty implementation.
    pub bug_source: BugSource,
    /// The rules that the faulty implementation breaks earlier, but that this demo is not about,
    /// separated by spaces. They are not checked.
    pub ignored_rule: Option<String>,
    /// What the end of the faulty run shows.
    pub harm: String,
    /// The rule that states the harm, if there is one. The faulty run breaks it after `rule`.
    pub harm_rule: Option<String>,
    /// The relevant section of the paper.
    pub paper_section: String,
    /// The lab test that covers this bug.
    pub lab: String,
    /// The scenes, in order. The first may have no steps.
    pub scenes: Vec<Scene>,
}

/// The source of a faulty implementation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BugSource {
    /// The planted bug with this name in `grading/mutants`.
    Mutant(String),
    /// One of lab 4B's unsafe modes. It replaces the script's `mode safe` line.
    Mode(String),
}

/// A scene of a demo.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scene {
    /// The text shown before the steps.
    pub narration: String,
    /// The steps.
    pub lines: Vec<Line>,
}

/// A step or an expectation in a script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The text of the line, for example `deliver s1->s2 vote`.
    pub text: String,
    /// The reason for an expectation.
    pub reason: Option<String>,
}

impl Line {
    /// Returns the first word of the line.
    pub fn verb(&self) -> &str {
        self.text.split_whitespace().next().unwrap_or_default()
    }
}

impl Story {
    /// Parses a script, with the scenes of the correct implementation.
    ///
    /// # Errors
    ///
    /// Returns an error if a header key is missing or unknown.
    pub fn parse(text: &str) -> anyhow::Result<Story> {
        Story::parse_for(Implementation::Correct, text)
    }

    /// Like [`Story::parse`], with the scenes of this implementation.
    pub fn parse_for(implementation: Implementation, text: &str) -> anyhow::Result<Story> {
        let script = implementation.script(text);
        let mut blocks = blocks(&script).into_iter();
        let mut story = parse_header(&blocks.next().unwrap_or_default())?;
        story.scenes = blocks.map(|block| parse_scene(&block)).collect();
        Ok(story)
    }

    /// Returns all lines, in order.
    pub fn lines(&self) -> impl Iterator<Item = &Line> {
        self.scenes.iter().flat_map(|scene| &scene.lines)
    }

    /// Returns the Raft with which the demo is recorded.
    pub fn raft(&self) -> RaftMode {
        let has_pre_votes = self.lines().any(|line| line.text.contains(" prevote"));
        if has_pre_votes || !RaftMode::Paper.has_test(&self.lab) {
            RaftMode::Thesis
        } else {
            RaftMode::Paper
        }
    }
}

/// Splits a script at its blank lines. No block is empty.
fn blocks(text: &str) -> Vec<Vec<&str>> {
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let blocks = lines.split(|line| line.is_empty()).filter(|block| !block.is_empty());
    blocks.map(<[&str]>::to_vec).collect()
}

fn parse_header(block: &[&str]) -> anyhow::Result<Story> {
    let mut lines = block.iter().filter_map(|line| line.strip_prefix('#')).map(str::trim);
    let title = lines.next().context("the script has no title")?.to_owned();

    let mut fields: BTreeMap<&str, String> = BTreeMap::new();
    let mut last_key = None;
    for line in lines {
        if let Some((key, value)) = line.split_once(": ")
            && HEADER_KEYS.contains(&key)
        {
            fields.insert(key, value.to_owned());
            last_key = Some(key);
        } else if let Some(key) = last_key {
            // A value may continue on the next line.
            fields.entry(key).or_default().push_str(&format!(" {line}"));
        } else {
            bail!("unknown key in the script header: `{line}`");
        }
    }

    let mode = fields.remove("mode");
    let ignored_rule = fields.remove("without");
    let harm_rule = fields.remove("harm-rule");
    let mut take_field =
        |key: &str| fields.remove(key).with_context(|| format!("the script header has no `{key}`"));
    Ok(Story {
        title,
        rule: take_field("rule")?,
        bug: take_field("wrong")?,
        bug_source: match mode {
            Some(mode) => BugSource::Mode(mode),
            None => BugSource::Mutant(take_field("mutant")?),
        },
        ignored_rule,
        harm: take_field("harm")?,
        harm_rule,
        paper_section: take_field("paper")?,
        lab: take_field("lab")?,
        scenes: Vec::new(),
    })
}

fn parse_scene(block: &[&str]) -> Scene {
    let mut scene = Scene::default();
    for line in block {
        // The text after `#` continues the narration.
        let (code, comment) = line.split_once('#').unwrap_or((line, ""));
        if !scene.narration.is_empty() && !comment.is_empty() {
            scene.narration.push(' ');
        }
        scene.narration.push_str(comment.trim());

        // The rest is a step, with an optional guard, and an optional reason after `--`.
        if code.starts_with("prevote:") {
            continue;
        }
        let code = code.strip_prefix("vote:").unwrap_or(code);
        let (text, reason) = code.split_once("--").unwrap_or((code, ""));
        let reason = reason.trim();
        let line = Line {
            text: text.trim().to_owned(),
            reason: if reason.is_empty() { None } else { Some(reason.to_owned()) },
        };
        if !line.text.is_empty() && !SETUP_KEYWORDS.contains(&line.verb()) {
            scene.lines.push(line);
        }
    }
    scene
}
