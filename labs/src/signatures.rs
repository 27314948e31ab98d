//! Extracts the interface that a source file exposes to other files: its visible functions, structs
//! and fields, and the traits that its types implement.
//!
//! Students write whole files in crates whose other files belong to the kit. The two are compatible
//! if the student's file exposes the same items, with the same types, as the kit's stub. Types are
//! compared by their spelling, so a difference is only a hint, and never decides points.

use anyhow::anyhow;
use proc_macro2::{Delimiter, Group, Punct, Spacing, TokenStream, TokenTree};
use std::collections::BTreeMap;

/// The signature of each visible item in a file, by name.
pub type Interface = BTreeMap<String, Signature>;

/// The signature of one item.
#[derive(Clone, Debug)]
pub struct Signature {
    /// The source text, on one line.
    pub text: String,
    /// The tokens that must match. Argument names are omitted.
    types: String,
    visibility: Visibility,
}

/// Where an item can be used. A wider visibility than the stub's does no harm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Visibility {
    Module,
    Crate,
    Public,
}

/// Returns the items that this file exposes.
///
/// # Errors
/// Returns an error if the text is not valid Rust.
pub fn interface(text: &str) -> anyhow::Result<Interface> {
    let tokens: TokenStream = text.parse().map_err(|error| anyhow!("{error}"))?;
    let mut interface = Interface::new();
    add_items(text, tokens, "", &mut interface);
    Ok(interface)
}

/// Returns a message for each item in `required` that `actual` lacks or declares with different
/// types.
pub fn missing(required: &Interface, actual: &Interface) -> Vec<String> {
    let mut messages = Vec::new();
    for (name, signature) in required {
        match actual.get(name) {
            Some(other)
                if other.types == signature.types && other.visibility >= signature.visibility => {}
            Some(other) => messages.push(format!(
                "`{name}` must be declared as `{}`, but is `{}`",
                signature.text, other.text
            )),
            None => messages.push(format!("`{name}` is missing: `{}`", signature.text)),
        }
    }
    messages
}

/// Adds the items among these tokens. `owner` is the prefix of function and field names, for
/// example `Core::` or `Core.`.
fn add_items(file: &str, tokens: TokenStream, owner: &str, interface: &mut Interface) {
    let mut item = Vec::new();
    let mut angle_depth = 0;

    // Collect tokens until a body, a semicolon or a comma ends the item. An extra semicolon ends
    // the last one.
    for token in tokens.into_iter().chain([TokenTree::Punct(Punct::new(';', Spacing::Alone))]) {
        let character = if let TokenTree::Punct(punct) = &token { punct.as_char() } else { ' ' };
        match &token {
            TokenTree::Group(body) if body.delimiter() == Delimiter::Brace => {
                add_item(file, &item, Some(body), owner, interface);
                item.clear();
            }
            // A comma ends a field unless it is between `<` and `>`.
            _ if character == ';' || character == ',' && angle_depth == 0 => {
                add_item(file, &item, None, owner, interface);
                item.clear();
                angle_depth = 0;
            }
            _ => {
                if character == '<' {
                    angle_depth += 1;
                } else if character == '>' && !ends_with_arrow(&item) {
                    angle_depth -= 1;
                }
                item.push(token);
            }
        }
    }
}

/// Adds an item if it is visible to other files. `head` is the item without its body.
fn add_item(
    file: &str,
    head: &[TokenTree],
    body: Option<&Group>,
    owner: &str,
    interface: &mut Interface,
) {
    let head = without_attributes(head);
    let words: Vec<String> = head.iter().map(ToString::to_string).collect();
    let (Some(first), Some(last)) = (head.first(), head.last()) else { return };
    let text = one_line(&file[first.span().byte_range().start..last.span().byte_range().end]);
    let members = body.map(Group::stream).unwrap_or_default();
    let function = name_after(&words, "fn");

    let name = if words[0] == "impl" {
        // An inherent impl contributes only its functions. A trait impl is an item itself.
        if position_of(&words, "for").is_none() {
            add_items(file, members, &format!("{}::", words[words.len() - 1]), interface);
            return;
        }
        text.clone()
    } else if words[0] != "pub" {
        return;
    } else if let Some(name) = function {
        format!("{owner}{name}")
    } else if let Some(name) = name_after(&words, "struct") {
        // Students' own state is optional.
        if name == "OwnState" {
            return;
        }
        add_items(file, members, &format!("{name}."), interface);
        name.clone()
    } else if let Some(colon) = position_of(&words, ":") {
        // A field or a constant has its name before the colon.
        format!("{owner}{}", words[colon - 1])
    } else {
        return;
    };

    // Compare the rest of the head, but only the types of a function's arguments.
    let (visibility, rest) = split_visibility(head);
    let types = rest.iter().map(|token| match token {
        TokenTree::Group(arguments) if function.is_some() => types_of(arguments),
        token => token.to_string(),
    });
    interface
        .insert(name, Signature { text, types: types.collect::<Vec<_>>().join(" "), visibility });
}

/// Skips attributes and documentation: `#[…]`, and `#![…]` before a file's first item.
fn without_attributes(head: &[TokenTree]) -> &[TokenTree] {
    let start = head.iter().position(|token| matches!(token, TokenTree::Ident(_)));
    &head[start.unwrap_or(head.len())..]
}

/// Splits the head of a visible item after its `pub`, `pub(…)` or `impl`.
fn split_visibility(head: &[TokenTree]) -> (Visibility, &[TokenTree]) {
    match head {
        [_, TokenTree::Group(scope), rest @ ..] if scope.stream().to_string() == "crate" => {
            (Visibility::Crate, rest)
        }
        [_, TokenTree::Group(_), rest @ ..] => (Visibility::Module, rest),
        _ => (Visibility::Public, &head[1..]),
    }
}

fn name_after<'a>(words: &'a [String], keyword: &str) -> Option<&'a String> {
    words.get(position_of(words, keyword)? + 1)
}

fn position_of(words: &[String], word: &str) -> Option<usize> {
    words.iter().position(|other| other == word)
}

/// Returns a function's argument types, without names or a trailing comma.
fn types_of(arguments: &Group) -> String {
    let mut types = Vec::new();
    let mut argument = Vec::new();
    for token in arguments.stream() {
        // The name ends at a single colon. In a path's `::`, the first colon is joined to the
        // second, and the second follows one that has been collected.
        let is_unjoined =
            matches!(&token, TokenTree::Punct(punct) if punct.spacing() == Spacing::Alone);
        match token.to_string().as_str() {
            ":" if is_unjoined && !argument.iter().any(|word| word == ":") => argument.clear(),
            "," => types.append(&mut argument),
            word => argument.push(word.to_owned()),
        }
    }
    types.append(&mut argument);
    types.join(" ")
}

/// Returns whether the next `>` belongs to `->`.
fn ends_with_arrow(tokens: &[TokenTree]) -> bool {
    tokens.last().is_some_and(|last| last.to_string() == "-")
}

/// Normalizes whitespace. Removes the trailing commas that rustfmt adds when it breaks long lists
/// into lines.
fn one_line(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    words.join(" ").replace("( ", "(").replace(", )", ")").replace(" )", ")")
}
