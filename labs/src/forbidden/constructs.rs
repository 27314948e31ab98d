//! Finds keywords, attributes and types that server code must not contain.
//!
//! Because of soundness bugs in the compiler, two patterns can transmute between arbitrary types
//! without `unsafe`: nested references with different lifetimes (rust-lang/rust#25860, #84591
//! and #100051), and a blanket-implemented trait whose associated type is chosen by a `dyn`
//! (rust-lang/rust#57893).

use super::Findings;
use super::advice::Advice;
use super::names::{is_path_separator, is_punct, name, unraw};
use proc_macro2::{Delimiter, Group, Ident, Span, TokenStream, TokenTree};
use std::collections::BTreeSet;

/// The words of types without mutable state. A `static` of such a type is a constant table.
const IMMUTABLE_TYPES: &[&str] = &[
    "bool", "char", "str", "f32", "f64", "u8", "u16", "u32", "u64", "u128", "usize", "i8", "i16",
    "i32", "i64", "i128", "isize", "Option", "Duration", "std", "core", "time", "static",
];
/// Attributes that affect the linker or the runtime environment.
const LINKER_ATTRIBUTES: &[&str] = &[
    "no_mangle",
    "export_name",
    "link_section",
    "link_name",
    "link",
    "global_allocator",
    "used",
    "panic_handler",
    "no_main",
    "no_std",
];
const ORDINARY_RUST_HINT: &str = "ordinary Rust is enough here";

/// Reports the forbidden constructs in a file.
pub(super) fn scan(tokens: &TokenStream, findings: &mut Findings) {
    let mut traits = Traits::default();
    scan_tokens(tokens, findings, &mut traits);
    for (name, span) in &traits.with_assoc_type {
        if traits.blanket_traits.contains(name) {
            let problem = format!(
                "`dyn {name}` sets an associated type of a blanket-implemented trait, which allows \
                 conversion between arbitrary types"
            );
            findings.forbid(*span, problem, ORDINARY_RUST_HINT);
        }
    }
}

#[derive(Default)]
struct Traits {
    /// The traits in `impl<T> Name for T`.
    blanket_traits: BTreeSet<String>,
    /// The traits in `dyn Name<…, Output = …>`, with their locations.
    with_assoc_type: Vec<(String, Span)>,
}

fn scan_tokens(tokens: &TokenStream, findings: &mut Findings, traits: &mut Traits) {
    let tokens: Vec<TokenTree> = tokens.clone().into_iter().collect();
    for (index, token) in tokens.iter().enumerate() {
        let before = &tokens[..index];
        let rest = &tokens[index + 1..];
        match token {
            TokenTree::Group(group) => {
                // `#[…]` or `#![…]`, but not `vec![…]`.
                let sign = before.iter().rev().find(|token| !is_punct(Some(token), '!'));
                if group.delimiter() == Delimiter::Bracket && is_punct(sign, '#') {
                    check_attribute(group, findings);
                }
                scan_tokens(&group.stream(), findings, traits);
            }
            TokenTree::Ident(word) => check_keyword(word, before, rest, findings, traits),
            TokenTree::Punct(punct) if punct.as_char() == '&' => {
                check_nested_reference(punct.span(), rest, findings)
            }
            TokenTree::Punct(_) | TokenTree::Literal(_) => {}
        }
    }
}

fn check_keyword(
    word: &Ident,
    before: &[TokenTree],
    rest: &[TokenTree],
    findings: &mut Findings,
    traits: &mut Traits,
) {
    let span = word.span();
    let is_lifetime = is_punct(before.last(), '\'');

    match word.to_string().as_str() {
        "unsafe" => {
            let problem = "`unsafe` can change any memory, including memory used by the tests";
            findings.forbid(span, problem, ORDINARY_RUST_HINT);
        }
        "extern" => findings.forbid(
            span,
            "`extern` calls code outside Rust or renames a crate",
            "import with `use`",
        ),
        "static" if !is_lifetime && !is_constant_table(rest) => {
            let advice = Advice::SharedState.text(findings.code);
            findings.forbid(span, "`static` creates state that all servers share", advice);
        }
        "mod" if is_punct(rest.get(1), ';') => {
            let name = rest[0].to_string();
            let problem = format!("`mod {name};` includes another file, which is not submitted");
            findings.forbid(span, problem, "write the module in this file as `mod name { … }`");
        }
        "dyn" => {
            if let Some(name) = trait_with_assoc_type(rest) {
                traits.with_assoc_type.push((name, span));
            }
        }
        "impl" if is_punct(rest.first(), '<') => {
            if let Some(name) = blanket_impl_trait(rest) {
                traits.blanket_traits.insert(name);
            }
        }
        _ => {}
    }
}

/// Returns the trait's name if the tokens after `dyn` set an associated type: `Name<Output = …>`.
fn trait_with_assoc_type(rest: &[TokenTree]) -> Option<String> {
    let start = rest.iter().position(|token| is_punct(Some(token), '<'))?;
    let mut arguments = rest[start..].iter().take_while(|token| !is_punct(Some(token), '>'));
    if !arguments.any(|token| is_punct(Some(token), '=')) {
        return None;
    }
    name(rest[..start].last()?)
}

/// Returns the trait's name if this is a blanket impl: `impl<T: …> Name<…> for T`.
fn blanket_impl_trait(rest: &[TokenTree]) -> Option<String> {
    // Find the implementing type, which follows `for`.
    let body_index = rest.iter().position(
        |token| matches!(token, TokenTree::Group(group) if group.delimiter() == Delimiter::Brace),
    )?;
    let for_index =
        rest[..body_index].iter().position(|token| name(token).as_deref() == Some("for"))?;
    let subject = name(rest.get(for_index + 1)?)?;

    // Find the `>` that ends the impl's parameters. The trait's name follows it.
    let mut depth = 0;
    let mut end_of_parameters = 0;
    for (index, token) in rest[..for_index].iter().enumerate() {
        if is_punct(Some(token), '<') {
            depth += 1;
        } else if is_punct(Some(token), '>') {
            depth -= 1;
        }
        if depth == 0 {
            end_of_parameters = index;
            break;
        }
    }

    // The type must be one of the parameters, with nothing after it but a `where` clause.
    let is_parameter =
        rest[..end_of_parameters].iter().filter_map(name).any(|word| word == subject);
    let is_complete = rest.get(for_index + 2).and_then(name).is_none_or(|next| next == "where");
    if !is_parameter || !is_complete {
        return None;
    }
    name(rest.get(end_of_parameters + 1)?)
}

/// Returns whether a `static` is a constant table: not `mut`, and made of plain values.
fn is_constant_table(rest: &[TokenTree]) -> bool {
    // Expect `NAME: TYPE =`. In a `static mut`, the second token is the name instead of the colon.
    let has_colon = is_punct(rest.get(1), ':') && !is_path_separator(&rest[1..]);
    let mut type_tokens = rest.iter().take_while(|token| !is_punct(Some(token), '=')).skip(1);
    has_colon && type_tokens.all(is_plain_type)
}

/// Returns whether this part of a type names only [`IMMUTABLE_TYPES`].
fn is_plain_type(token: &TokenTree) -> bool {
    match token {
        TokenTree::Ident(word) => IMMUTABLE_TYPES.iter().any(|name| word == name),
        // The length of an array, after `;`, may name any constant.
        TokenTree::Group(group) => {
            let tokens = group.stream().into_iter();
            tokens
                .take_while(|token| !is_punct(Some(token), ';'))
                .all(|token| is_plain_type(&token))
        }
        // A macro may expand to any type.
        TokenTree::Punct(punct) => punct.as_char() != '!',
        TokenTree::Literal(_) => true,
    }
}

/// Finds `&'a &'b`, with or without `mut`.
fn check_nested_reference(span: Span, rest: &[TokenTree], findings: &mut Findings) {
    // After the first `&`, the longest form has these tokens: ' a mut & ' b mut.
    const MAX_TOKENS: usize = 7;
    let words = rest.iter().take(MAX_TOKENS).map(ToString::to_string);
    let words: Vec<String> = words.filter(|word| word != "mut").collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    if let ["'", outer, "&", "'", inner, ..] = words[..]
        && outer != inner
        && inner != "static"
    {
        let problem = format!("`&'{outer} &'{inner}` can make a reference outlive its value");
        findings.forbid(span, problem, "omit the lifetimes, or pass only the inner reference");
    }
}

fn check_attribute(group: &Group, findings: &mut Findings) {
    let tokens: Vec<TokenTree> = group.stream().into_iter().collect();
    for (index, token) in tokens.iter().enumerate() {
        match token {
            // Only `#[cfg_attr(…, no_mangle)]` and `#[unsafe(no_mangle)]` contain other attributes.
            TokenTree::Ident(word) if ["cfg_attr", "unsafe"].contains(&unraw(word).as_str()) => {
                if let Some(TokenTree::Group(inner)) = tokens.get(index + 1) {
                    check_attribute(inner, findings);
                }
            }
            TokenTree::Ident(word)
                if word == "path" && index == 0 && is_punct(tokens.get(1), '=') =>
            {
                let problem = "`#[path]` includes another file, which is not submitted";
                findings.forbid(word.span(), problem, "move its contents into this file");
            }
            TokenTree::Ident(word)
                if LINKER_ATTRIBUTES.iter().any(|name| word == name)
                    && !is_punct(tokens.get(index + 1), ':') =>
            {
                let problem = format!("`{word}` replaces part of the program that runs the tests");
                findings.forbid(word.span(), problem, "remove the attribute");
            }
            _ => {}
        }
    }
}
