//! Parses the words in a script line. Each function returns `None` if a word is invalid.

use super::message::Topic;
use super::step::{Expected, LinkSet, ScriptedRequest, Selector};
use raft::core::{
    Entry, Hard, Index, Log, Membership, NotLeader, Role, Saved, Server, Snap, Term, Timer,
};

/// Returns the name of a role in scripts.
pub fn role_word(role: Role) -> &'static str {
    match role {
        Role::Follower => "follower",
        Role::PreCandidate => "precandidate",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
    }
}

fn parse_role(word: &str) -> Option<Role> {
    let roles = [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader];
    roles.into_iter().find(|role| role_word(*role) == word)
}

/// Returns a role phrased to follow "is" in a report.
pub fn role_name(role: Role) -> &'static str {
    match role {
        Role::Follower => "a follower",
        Role::PreCandidate => "a pre-candidate",
        Role::Candidate => "a candidate",
        Role::Leader => "the leader",
    }
}

/// Returns the name of a timer in scripts.
pub fn timer_word(timer: Timer) -> &'static str {
    match timer {
        Timer::Election => "election",
        Timer::Heartbeat => "heartbeat",
        Timer::Quorum => "quorum",
        Timer::CatchUp => "catch-up",
        Timer::Transfer => "transfer",
    }
}

pub fn timer(word: &str) -> Option<Timer> {
    [Timer::Election, Timer::Heartbeat, Timer::Quorum, Timer::CatchUp, Timer::Transfer]
        .into_iter()
        .find(|timer| timer_word(*timer) == word)
}

/// Finds `key=text` among the words and returns the text.
pub fn value<'a>(words: &[&'a str], key: &str) -> Option<&'a str> {
    words.iter().find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
}

/// Parses an optional `key=number`. Returns `Some(None)` if the key is absent.
pub fn number<T: std::str::FromStr>(words: &[&str], key: &str) -> Option<Option<T>> {
    match value(words, key) {
        Some(number) => Some(Some(number.parse().ok()?)),
        None => Some(None),
    }
}

/// Parses `s1->s2` with an optional topic and position, where 1 is the oldest matching message.
pub fn selector(words: &[&str]) -> Option<Selector> {
    let (from, to) = words.first()?.split_once("->")?;
    let topic = match words.get(1) {
        None => None,
        Some(word) => Some(Topic::from_word(word)?),
    };
    let position = match words.get(2).map(|word| word.parse::<usize>()) {
        Some(Ok(ordinal)) => ordinal.checked_sub(1)?,
        Some(Err(_)) | None => 0,
    };
    Some(Selector { from: from.parse().ok()?, to: to.parse().ok()?, topic, position })
}

/// Parses `s1->s2`, or `s1` for all links to and from that server.
pub fn link_set(word: &str) -> Option<LinkSet> {
    match word.split_once("->") {
        Some((from, to)) => Some(LinkSet::Link(from.parse().ok()?, to.parse().ok()?)),
        None => Some(LinkSet::Around(word.parse().ok()?)),
    }
}

/// Parses `key=index:term`, which defaults to (0, 0).
pub fn entry_at(words: &[&str], key: &str) -> Option<(Index, Term)> {
    match value(words, key) {
        None => Some((0, 0)),
        Some(pair) => {
            let (index, term) = pair.split_once(':')?;
            Some((index.parse().ok()?, term.parse().ok()?))
        }
    }
}

pub fn scripted_request(words: &[&str]) -> Option<ScriptedRequest> {
    Some(ScriptedRequest {
        link: selector(words.get(..2)?)?,
        term: number(words, "term")??,
        last: entry_at(words, "log")?,
        prev: entry_at(words, "prev")?,
        entries: parse_terms(value(words, "entries").unwrap_or(""))?,
        commit: number(words, "commit")?.unwrap_or(0),
        data: value(words, "data").unwrap_or("").to_owned(),
        offset: number(words, "offset")?.unwrap_or(0),
        done: words.contains(&"done"),
    })
}

/// Parses a list of entry terms, such as "1,1,2". The list may be empty.
fn parse_terms(text: &str) -> Option<Vec<Term>> {
    text.split(',').filter(|term| !term.is_empty()).map(|term| term.parse().ok()).collect()
}

pub fn parse_granted(word: &str) -> Option<bool> {
    match word {
        "granted" | "accepted" => Some(true),
        "refused" => Some(false),
        _ => None,
    }
}

/// Parses `voters=s1,s2 learners=s3`, where the learners are optional.
pub fn members(words: &[&str]) -> Option<Membership> {
    let parse_servers = |key| {
        let names = value(words, key).unwrap_or("").split(',').filter(|name| !name.is_empty());
        names.map(|name| name.parse().ok()).collect::<Option<Vec<Server>>>()
    };
    let voters = parse_servers("voters")?;
    if voters.is_empty() {
        return None;
    }
    Some(Membership::of(voters).with_learners(parse_servers("learners")?))
}

/// Parses a server's name, or `none`.
fn server_or_none(word: &str) -> Option<Option<Server>> {
    if word == "none" { Some(None) } else { word.parse().ok().map(Some) }
}

/// Parses the contents of a disk.
pub fn parse_saved(words: &[&str]) -> Option<Saved> {
    let terms = parse_terms(value(words, "log").unwrap_or(""))?;
    let entries = terms.into_iter().zip(1..).map(|(term, index)| entry(term, index)).collect();
    let vote = server_or_none(value(words, "vote").unwrap_or("none"))?;
    let term = number(words, "term")?.unwrap_or(0);
    let mut log = Log::of(entries);
    let snap = match number(words, "snapshot")? {
        None => None,
        Some(0) => return None,
        Some(index) => {
            let term = log.term_at(index)?;
            log.compact((index, term));
            Some(Snap { index, term, data: format!("upto{index}").into_bytes() })
        }
    };
    Some(Saved { hard: Hard { term, vote }, snap, log })
}

pub fn parse_expected(words: &[&str]) -> Option<Expected> {
    let mut expected = Expected::default();
    for word in words {
        let (key, value) = word.split_once('=')?;
        match key {
            "role" => expected.role = Some(parse_role(value)?),
            "term" => expected.term = Some(value.parse().ok()?),
            "vote" => expected.vote = Some(server_or_none(value)?),
            "leader" => expected.leader = Some(server_or_none(value)?),
            "log" => expected.log = Some(parse_terms(value)?),
            "last" => expected.last = Some(value.parse().ok()?),
            "commit" => expected.commit = Some(value.parse().ok()?),
            "snapshot" => expected.snapshot = Some(value.parse().ok()?),
            "answered" => {
                expected.answered = Some(match value.split_once(':') {
                    Some((index, term)) => Ok((index.parse().ok()?, term.parse().ok()?)),
                    None => Err(NotLeader { leader: server_or_none(value)? }),
                });
            }
            "armed" => expected.armed = Some(timer(value)?),
            "timer" => expected.timer = Some(timer(value)?),
            _ => return None,
        }
    }
    Some(expected)
}

/// Returns the entry that a script identifies by its term and index. Its command is the same on
/// every server.
pub fn entry(term: Term, index: Index) -> Entry {
    Entry { term, command: Some(format!("t{term} i{index}").into_bytes()) }
}
