//! Removes code under `#[cfg(test)]`, such as the student's own tests. Graded builds do not compile
//! it, because they build the student's files as libraries and the tests as separate programs.
//!
//! Everything that a build without `test` may compile is retained. This includes unrecognized items
//! and all macro input, because a macro may drop the attribute and keep the item.

use super::names::is_punct;
use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};

/// Built-in attributes that either do not pass the item to a macro, or do so only after `cfg` has
/// been applied.
const BUILTIN_ATTRIBUTES: &[&str] =
    &["allow", "cfg", "deny", "derive", "doc", "expect", "forbid", "inline", "must_use", "warn"];

/// Returns the items or statements, excluding those that exist only in tests.
pub(super) fn strip(tokens: TokenStream) -> TokenStream {
    let tokens: Vec<TokenTree> = tokens.into_iter().collect();
    let mut output = Vec::new();
    let mut rest = &tokens[..];
    while let Some((token, after)) = rest.split_first() {
        let (attributes, item) = split_attributes(rest);
        let builtin_count = attributes.iter().take_while(|attribute| is_builtin(attribute)).count();
        let is_for_tests =
            attributes[..builtin_count].iter().any(|attribute| is_test_only(attribute));
        let attribute_length = rest.len() - item.len();

        if is_for_tests && let Some(length) = item_length(item) {
            // Drop the item with its attributes.
            rest = &item[length..];
        } else if builtin_count < attributes.len() {
            // Copy the whole item, because an attribute that is not built in may be a macro.
            let length = attribute_length + item_length(item).unwrap_or(item.len());
            output.extend_from_slice(&rest[..length]);
            rest = &rest[length..];
        } else if !attributes.is_empty() {
            // Copy the attributes, and continue with the item.
            output.extend_from_slice(&rest[..attribute_length]);
            rest = item;
        } else {
            // Copy one token. A block is stripped in turn, unless it is the input of a macro.
            output.push(match token {
                TokenTree::Group(group) if is_block(token) && !ends_with_macro_name(&output) => {
                    Group::new(Delimiter::Brace, strip(group.stream())).into()
                }
                _ => token.clone(),
            });
            rest = after;
        }
    }
    output.into_iter().collect()
}

/// Returns whether the tokens end with `name!` or `macro_rules! name`.
fn ends_with_macro_name(tokens: &[TokenTree]) -> bool {
    match tokens {
        [.., punct, TokenTree::Ident(_)] | [.., punct] => is_punct(Some(punct), '!'),
        [] => false,
    }
}

/// Splits the tokens into the leading attributes and the rest.
fn split_attributes(mut tokens: &[TokenTree]) -> (Vec<Vec<TokenTree>>, &[TokenTree]) {
    let mut attributes = Vec::new();
    while let [punct, TokenTree::Group(group), rest @ ..] = tokens
        && is_punct(Some(punct), '#')
        && group.delimiter() == Delimiter::Bracket
    {
        attributes.push(group.stream().into_iter().collect());
        tokens = rest;
    }
    (attributes, tokens)
}

fn is_builtin(attribute: &[TokenTree]) -> bool {
    attribute.first().is_some_and(|name| is_one_of(name, BUILTIN_ATTRIBUTES))
        && !attribute.get(1).is_some_and(|next| is_punct(Some(next), ':'))
}

fn is_test_only(attribute: &[TokenTree]) -> bool {
    match attribute {
        [name, TokenTree::Group(condition)] if is_word(name, "cfg") => {
            needs_test(&condition.stream().into_iter().collect::<Vec<_>>())
        }
        _ => false,
    }
}

/// Returns whether the condition can hold only if `test` is set.
fn needs_test(condition: &[TokenTree]) -> bool {
    match condition {
        [name] | [name, TokenTree::Punct(_)] => is_word(name, "test"),
        [name, TokenTree::Group(list), ..] => {
            let list: Vec<TokenTree> = list.stream().into_iter().collect();
            let mut parts =
                list.split(|token| is_punct(Some(token), ',')).filter(|part| !part.is_empty());
            if is_word(name, "all") {
                parts.any(needs_test)
            } else {
                is_word(name, "any") && !list.is_empty() && parts.all(needs_test)
            }
        }
        _ => false,
    }
}

/// Returns the number of tokens in the item or statement that starts here; `None` if its kind is
/// not recognized.
fn item_length(tokens: &[TokenTree]) -> Option<usize> {
    // Skip `pub` or `pub(…)`.
    let visibility_length = match tokens {
        [word, TokenTree::Group(_), ..] if is_word(word, "pub") => 2,
        [word, ..] if is_word(word, "pub") => 1,
        _ => 0,
    };
    let item = &tokens[visibility_length..];

    // A block is a single token. Simple declarations end with a semicolon.
    match item {
        [first, ..] if is_block(first) => return Some(visibility_length + 1),
        [first, ..] if is_one_of(first, &["use", "type", "let"]) => {
            return length_until(tokens, is_semicolon);
        }
        [first, _, colon, ..]
            if is_one_of(first, &["const", "static"]) && is_punct(Some(colon), ':') =>
        {
            return length_until(tokens, is_semicolon);
        }
        _ => {}
    }

    // The other items can have qualifiers, and end with their body if they have one.
    let qualifier_count =
        item.iter().take_while(|token| is_one_of(token, &["async", "const", "unsafe"])).count();
    match &item[qualifier_count..] {
        [first, ..] if is_one_of(first, &["impl", "trait"]) => length_until(tokens, is_block),
        [first, TokenTree::Ident(_), ..] if is_one_of(first, &["fn", "mod", "struct", "enum"]) => {
            length_until(tokens, |token| is_semicolon(token) || is_block(token))
        }
        _ => None,
    }
}

/// Returns the number of tokens up to and including the first that `is_last` accepts.
fn length_until(tokens: &[TokenTree], is_last: fn(&TokenTree) -> bool) -> Option<usize> {
    Some(tokens.iter().position(is_last)? + 1)
}

fn is_semicolon(token: &TokenTree) -> bool {
    is_punct(Some(token), ';')
}

fn is_block(token: &TokenTree) -> bool {
    matches!(token, TokenTree::Group(group) if group.delimiter() == Delimiter::Brace)
}

fn is_word(token: &TokenTree, word: &str) -> bool {
    matches!(token, TokenTree::Ident(name) if name == word)
}

fn is_one_of(token: &TokenTree, words: &[&str]) -> bool {
    words.iter().any(|word| is_word(token, word))
}
