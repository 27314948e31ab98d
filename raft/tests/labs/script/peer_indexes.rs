//! Extracts nextIndex and matchIndex from a leader's fields.
//!
//! Decision: the values are read from the core's `Debug` output, so this works for any design.
//! Rejected: a method on the core, which every student would have to implement just for the
//! `cargo labs step` page; values derived from messages, which would hide the bug that the student
//! is looking for.

use raft::core::{Index, Server};
use std::collections::BTreeMap;
use std::fmt::Debug;

/// Each server's nextIndex and matchIndex, keyed by the variable's name in Figure 2.
pub(crate) type PeerIndexes = BTreeMap<&'static str, BTreeMap<String, Index>>;

/// Finds these indexes in a core. It looks for a field named `next…` or `match…` that contains, or
/// is contained in, a map keyed by server name.
pub(crate) fn find_peer_indexes(core: &dyn Debug) -> PeerIndexes {
    let mut indexes = PeerIndexes::new();
    for_each_number(&format!("{core:?}"), |names, number| {
        let server = names.iter().rev().find_map(|name| parse_server(name));
        let index = names.iter().rev().find_map(|name| figure_2_name(name));
        if let (Some(server), Some(index)) = (server, index) {
            indexes.entry(index).or_default().insert(server.to_string(), number);
        }
    });
    indexes
}

/// An external core's servers are numbers. In Rust, a number could be a position instead.
fn parse_server(name: &str) -> Option<Server> {
    match name.parse() {
        Ok(number) if scenario::external::is_active() => Some(Server(number)),
        _ => name.parse().ok(),
    }
}

fn figure_2_name(name: &str) -> Option<&'static str> {
    match name {
        _ if name.starts_with("next") => Some("nextIndex"),
        _ if name.starts_with("match") => Some("matchIndex"),
        _ => None,
    }
}

/// Calls `visit` for each number in a value's `Debug` output, passing the names of all enclosing
/// fields and keys.
fn for_each_number(text: &str, mut visit: impl FnMut(&[&str], u64)) {
    // For each open bracket, the name of the current field or key.
    let mut names = vec![""];
    let mut start = 0;
    let mut quoted = false;
    let mut escaped = false;
    for (offset, c) in text.char_indices() {
        // Skip strings, which may contain brackets and commas.
        if quoted {
            quoted = escaped || c != '"';
            escaped = !escaped && c == '\\';
            continue;
        }
        if c == '"' {
            quoted = true;
            continue;
        }

        let word = text[start..offset].trim();
        match c {
            ':' | '=' => *names.last_mut().expect("there is an open bracket") = word,
            '{' | '(' | '[' => names.push(""),
            ',' | '}' | ')' | ']' => {
                if let Ok(number) = word.parse() {
                    visit(&names, number);
                }
                if c != ',' {
                    names.pop();
                }
                if names.is_empty() {
                    return;
                }
            }
            _ => continue,
        }
        start = offset + 1;
    }
}
