//! Finds the words of a valid line that have no effect, such as `s3` in `crash s2 s3`.
//!
//! This is separate from parsing, because graded scripts with such words must keep passing. The
//! *arguments* of a line are its words after the first.

use super::message::Topic;
use super::step::Step;

/// Returns the first surplus argument of a line that configures the cluster.
pub(super) fn in_setting<'a>(verb: &str, arguments: &[&'a str]) -> Option<&'a str> {
    match verb {
        "servers" | "real" | "voters" => None,
        "disk" => find(arguments, 1, &["term=", "vote=", "log=", "snapshot="]),
        "mode" | "committed" | "max_entries" | "max_chunk" => find(arguments, 1, &[]),
        _ => find(arguments, 0, &[]),
    }
}

/// Returns the first surplus argument of a step.
pub(super) fn in_step<'a>(step: &Step, arguments: &[&'a str]) -> Option<&'a str> {
    match step {
        Step::Cut(_) | Step::Heal(_) | Step::Settle(_) | Step::Elect(..) => None,
        Step::Propose(..) | Step::Snapshot(..) => None,
        Step::Restart(_) => find(arguments, 1, &[]),
        Step::Timeout(..)
        | Step::Transfer(..)
        | Step::Given(..)
        | Step::Joined(..)
        | Step::Retry(_) => find(arguments, 2, &[]),
        Step::Change(..) => find(arguments, 1, &["voters=", "learners="]),
        Step::Sync(..) => find(arguments, 1, &["writes="]),
        Step::Crash(..) => find(arguments, 1, &["keep="]),

        Step::Deliver(_) | Step::Repeat(_) | Step::Drop(_) | Step::Fail(_) | Step::TimeOut(_) => {
            let has_position = arguments.get(2).is_some_and(|word| word.parse::<usize>().is_ok());
            find(arguments, if has_position { 3 } else { 2 }, &[])
        }
        Step::DeliverAll(_) | Step::DropAll(_) | Step::FailAll(_) => find(arguments, 2, &["all"]),
        Step::Ask(request) => find(arguments, 2, request_keys(request.link.topic?)),
        Step::Answer { link, .. } => {
            let is_vote = matches!(link.topic, Some(Topic::Vote | Topic::PreVote));
            find(arguments, if is_vote { 3 } else { 2 }, &["term="])
        }

        // The parser has already rejected unknown conditions.
        Step::ExpectServer { .. } => find_repeated(arguments),
        Step::Exchange { .. } => find_repeated(arguments.get(4..)?),
        Step::ExpectAnswer { .. } => find(arguments, 2, &["term="]),
        Step::ExpectRequest { .. } => find(arguments, 3, &["log="]),
        Step::ExpectNothing { .. } => find(arguments, 3, &[]),
    }
}

fn request_keys(topic: Topic) -> &'static [&'static str] {
    match topic {
        Topic::PreVote | Topic::Vote => &["term=", "log="],
        Topic::Append | Topic::Heartbeat | Topic::Entries => {
            &["term=", "prev=", "entries=", "commit="]
        }
        Topic::Install => &["term=", "log=", "data=", "offset=", "done"],
        Topic::TimeoutNow => &["term="],
    }
}

/// Skips the positional arguments, and returns an argument whose key is unknown or repeated.
fn find<'a>(arguments: &[&'a str], positional: usize, keys: &[&str]) -> Option<&'a str> {
    let named = arguments.get(positional..)?;
    let unknown = named.iter().copied().find(|word| !keys.contains(&key_of(word)));
    unknown.or_else(|| find_repeated(named))
}

fn find_repeated<'a>(words: &[&'a str]) -> Option<&'a str> {
    for (position, word) in words.iter().enumerate() {
        if words[..position].iter().any(|earlier| key_of(earlier) == key_of(word)) {
            return Some(word);
        }
    }
    None
}

/// Returns `term=` for `term=3`, and `done` for `done`.
fn key_of(word: &str) -> &str {
    word.split_inclusive('=').next().unwrap_or(word)
}
