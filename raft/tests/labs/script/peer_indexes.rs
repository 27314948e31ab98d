//! Extracts nextIndex and matchIndex from a leader's fields.
//!
//! Decision: the values are read from the core's `Debug` output, so this works for any design.
//! Rejected: a method on the core, which every student would have to implement just for the
//! `cargo labs step` page; values derived from messages, which would hide the bug that the student
//! is looking for.

use raft::core::{Index, Server};
use scenario::debug_text;
use std::collections::BTreeMap;
use std::fmt::Debug;

/// Each server's nextIndex and matchIndex, keyed by the variable's name in Figure 2.
pub(crate) type PeerIndexes = BTreeMap<&'static str, BTreeMap<String, Index>>;

/// Finds these indexes in a core. It looks for a field named `next…` or `match…` that contains, or
/// is contained in, a map keyed by server name.
pub(crate) fn find_peer_indexes(core: &dyn Debug) -> PeerIndexes {
    let mut indexes = PeerIndexes::new();
    for_each_number(&format!("{core:?}"), &mut Vec::new(), &mut |names, number| {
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
fn for_each_number<'a>(
    text: &'a str,
    names: &mut Vec<&'a str>,
    visit: &mut dyn FnMut(&[&str], u64),
) {
    if let Ok(number) = text.parse() {
        visit(names, number);
    }
    for item in debug_text::parse(text).map(|value| value.items).unwrap_or_default() {
        let field = debug_text::split_field(item);
        names.push(field.map_or("", |field| field.name));
        for_each_number(field.map_or(item, |field| field.value), names, visit);
        names.pop();
    }
}
